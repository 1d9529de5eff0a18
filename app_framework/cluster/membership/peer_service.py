"""Responses of a node to other nodes over HTTP, before there is a common messenger."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Protocol, get_args
from urllib.parse import urlsplit

from app_framework.cluster.errors import EncryptionDiffersError, NotLeaderError, UnknownOperationError
from app_framework.cluster.membership.peers import check_signature, signed
from app_framework.cluster.membership.releases import own_version
from app_framework.cluster.state.view import NodeType
from app_framework.errors import UserError
from app_framework.messaging.subject import NODE_NAME
from app_framework.security.secret import ClusterSecret

if TYPE_CHECKING:
    from app_framework.cluster.identity import NodeIdentity
    from app_framework.cluster.membership.session import ClusterSession

JOIN_ARGS = ("node", "uid", "url", "route", "wants", "cluster")


class LocalNode(Protocol):
    """The node on whose behalf the service responds."""

    expects: int
    """The number of new nodes that found a cluster together; 0 if the seeds already have one."""

    @property
    def identity(self) -> NodeIdentity:
        """The identity of the node."""

    @property
    def process(self) -> str:
        """The id of its process."""

    @property
    def is_encrypted(self) -> bool:
        """Whether it encrypts what it sends to others."""

    @property
    def session(self) -> ClusterSession | None:
        """Its session; None while it has no cluster."""

    async def invited_by(self, leader: str, cluster_id: str, cluster_uid: str) -> None:
        """Join the cluster that invites the node."""


class PeerService:
    """The operations of `POST /api/cluster/peer/{operation}`. Each checks that the caller knows the secret."""

    def __init__(self, node: LocalNode, secret: ClusterSecret | None) -> None:
        self._node = node
        self._secret = secret

    async def handle(self, operation: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Handle one call.

        Raises:
            UserError: the call is refused.
        """
        match operation:
            case "join":
                return await self._handle_join(body)
            case "invite":
                return await self._handle_invitation(body)
            case "hello":
                return self._handle_greeting(body)
        raise UnknownOperationError(operation)

    async def _handle_join(self, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Handle a node that requests to become a member. The leader admits it."""
        node = _text(body, "node")
        nonce = _text(body, "nonce")
        check_signature(body, self._secret, "join", node)
        if bool(body.get("encrypted")) != self._node.is_encrypted:
            raise EncryptionDiffersError(node, cluster_encrypts=self._node.is_encrypted)
        if body.get("uid") == self._node.identity.uid:
            return signed({"self": True, "process": self._node.process}, self._secret, f"join/{nonce}")
        session = self._node.session
        if session is None:
            raise NotLeaderError(None)
        args = {key: body.get(key) for key in JOIN_ARGS}
        check_joining(args)
        admission = await session.calls.ask_leader("join", args)
        return signed({**admission, "version": own_version()}, self._secret, f"join/{nonce}")

    def _handle_greeting(self, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Respond to a greeting with the identity of this node, its cluster, and the known URL of the caller."""
        node = _text(body, "node")
        nonce = _text(body, "nonce")
        check_signature(body, self._secret, "hello", node)
        identity = self._node.identity
        session = self._node.session
        caller = session.registry.member(node) if session is not None and session.registry is not None else None
        greeting = {
            "node": identity.name,
            "uid": identity.uid,
            "process": self._node.process,
            "cluster_id": identity.cluster_id,
            "cluster_uid": identity.cluster_uid,
            "caller_url": caller.url if caller is not None and caller.uid == body.get("uid") else "",
            "expects": self._node.expects,
            "encrypted": self._node.is_encrypted,
            "version": own_version(),
        }
        return signed(greeting, self._secret, f"hello/{nonce}")

    async def _handle_invitation(self, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Respond to the invitation of a cluster, and join it."""
        leader = _text(body, "leader")
        nonce = _text(body, "nonce")
        identity = self._node.identity
        check_signature(body, self._secret, "invite", identity.name, invited=True)
        response = signed({"node": identity.name, "uid": identity.uid}, self._secret, f"invite/{nonce}")
        await self._node.invited_by(leader, _text(body, "cluster_id"), _text(body, "cluster_uid"))
        return response


def check_joining(args: Mapping[str, Any]) -> None:
    """Refuse invalid members, because they would stay in the registry for good.

    Raises:
        UserError: a field is missing or invalid.
    """
    if not re.fullmatch(NODE_NAME, str(args["node"])):
        raise UserError(f"{args['node']!r} is not the name of a node: it has letters, digits, '-' and '_', at most 63")
    if not isinstance(args["uid"], str) or not args["uid"]:
        raise UserError("the call has no 'uid'")
    if not isinstance(args["url"], str) or (args["url"] and urlsplit(args["url"]).scheme not in ("http", "https")):
        raise UserError("the call's 'url' is not the URL of a node")
    if not isinstance(args["route"], str):
        raise UserError("the call's 'route' is not host:port")
    if args["wants"] not in get_args(NodeType):
        raise UserError(f"the call's 'wants' is {args['wants']!r}, not voter, watcher or witness")
    if args["cluster"] is not None and not isinstance(args["cluster"], str):
        raise UserError("the call's 'cluster' is not a name")


def _text(body: Mapping[str, Any], key: str) -> str:
    value = body.get(key)
    if not isinstance(value, str) or not value:
        raise UserError(f"the call has no {key!r}")
    return value
