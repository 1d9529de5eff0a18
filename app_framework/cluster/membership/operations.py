"""Operations of the cluster: what the leader executes for all nodes, and what each node executes for the leader."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from app_framework.cluster.errors import (
    NoQuorumError,
    OperationRefusedError,
    PlainInviteeError,
    PlainNodeError,
    UnknownNodeError,
    UnreachableNodeError,
    UnstableError,
    WrongClusterError,
)
from app_framework.cluster.identity import OwnServer
from app_framework.cluster.membership.peers import PeerClient, check_signature, signed
from app_framework.cluster.membership.session import ClusterSession
from app_framework.cluster.state.registry import Command, Registry
from app_framework.errors import UserError
from app_framework.messaging.errors import MessengerError
from app_framework.security.secret import ClusterSecret

_logger = logging.getLogger("app_framework.cluster.operations")

ACTIVE_POLL_S = 0.02
STOP_DELAY_S = 0.1
"""Time that a node waits before it stops, so that its response is sent."""


@dataclass(eq=False, repr=False)
class ClusterOperations:
    """Executes changes of the membership when this node leads, and orders of the leader when another node does."""

    session: ClusterSession  # the session of this node
    peers: PeerClient  # the client for calls to other nodes over HTTP
    secret: ClusterSecret | None  # the secret of the cluster
    stop_node: Callable[[], None]  # stops this node

    async def execute_as_leader(self, what: str, args: dict[str, Any]) -> Mapping[str, Any]:
        """Change the membership: admit, register, deregister, stop or tag a node. This node leads."""
        match what:
            case "join":
                return await self._admit(args)
            case "register":
                return await self._register(str(args["url"]))
            case "deregister":
                return await self._deregister(str(args["node"]), str(args["op_id"]))
            case "stop":
                return await self._stop(str(args["node"]), str(args["op_id"]))
            case "tag":
                me = {"node": self.session.me.identity.name}
                command = Command(str(args["op_id"]), "cluster_tag", me, "the cluster gets its first content")
                await self.session.log.execute(command)
                return {}
        raise UserError(f"unknown cluster operation {what!r}")

    async def execute_for_leader(self, what: str, args: dict[str, Any]) -> Mapping[str, Any]:
        """Stop this node, or run or drop one of its voting servers, as the leader has decided."""
        if what != "stop" and self.session.status.divergence:
            raise UserError(self.session.status.divergence)
        match what:
            case "stop":
                self.session.run(self._stop_soon(), "stop")
                return {}
            case "run":
                return await self._run_server(str(args["server"]), str(args["kind"]), tuple(args["routes"]))
            case "drop":
                return await self._drop_server(str(args["server"]))
        raise UserError(f"unknown command of the leader {what!r}")

    async def _admit(self, args: Mapping[str, Any]) -> Mapping[str, Any]:
        """Make the calling node a member, and return everything that it needs to enter."""
        session = self.session
        node = str(args["node"])
        registry = session.registry
        wanted = args.get("cluster")
        if wanted and registry is not None and wanted != registry.cluster_id:
            advice = "Correct cluster.id, or the peers it is given"
            raise WrongClusterError(node, registry.cluster_id, str(wanted), advice)
        member = {key: str(args[key]) for key in ("uid", "url", "route", "wants")}
        known = registry.member(node) if registry is not None else None
        reason = "it requests to join" if known is None else "it reports its address"
        command = Command(secrets.token_hex(8), "cluster_register", {"node": node, **member}, reason)
        result = await session.log.execute(command)
        if known is None:
            session.older_nodes.note_admission(node)
        identity = session.me.identity
        return {
            "cluster_id": identity.cluster_id,
            "cluster_uid": identity.cluster_uid,
            "key": "" if self.secret is not None else identity.key,
            "place": identity.place,
            "founder": identity.founder,
            "founder_uid": identity.founder_uid,
            "routes": self._routes_for(node, result),
            "document": self._document(result, node),
        }

    def _routes_for(self, node: str, registry: Registry) -> list[str]:
        """Return the routes by which a new member reaches the others.

        The route of this node is always among them: a founder that has just started is not yet in the registry with it,
        and a member that joins at that moment could never reach the metadata.
        """
        known = [member.route for member in registry.members if member.route and member.id != node]
        return [route for route in dict.fromkeys([self.session.backend.route, *known]) if route]

    async def _register(self, url: str) -> Mapping[str, Any]:
        """Invite the node at a URL, and wait until it is ACTIVE."""
        session = self.session
        registry = session.registry
        known = registry.member(url) if registry is not None else None
        if registry is not None and known is not None and known.status == "ACTIVE":
            return {"document": self._document(registry, known.id)}
        me = session.me
        offer = {"cluster_id": me.identity.cluster_id, "cluster_uid": me.identity.cluster_uid, "leader": me.url}
        invitation = signed(offer, self.secret, "invite")
        # The time is shorter than that of the caller, which may be connected through another node.
        timeout_s = session.rules.command_timeout_s
        began_s = session.clock.monotonic_s()
        await self._check_majority(0.3 * timeout_s)
        try:
            response = await self.peers.call(url, "invite", invitation, timeout_s=0.5 * timeout_s)
        except PlainNodeError as error:
            raise PlainInviteeError(url) from error
        except UnreachableNodeError:
            await self._check_majority(0.3 * timeout_s)  # the node may be healthy and wait for the same majority
            raise
        check_signature(response, self.secret, f"invite/{invitation['nonce']}", url)
        node = str(response["node"])
        deadline_s = began_s + 0.9 * timeout_s
        while session.clock.monotonic_s() < deadline_s:
            member = session.registry.member(node) if session.registry else None
            if session.registry is not None and member is not None and member.status == "ACTIVE":
                return {"document": self._document(session.registry, node)}
            await asyncio.sleep(ACTIVE_POLL_S)
        raise UnstableError(f"node {node!r} was admitted, and has sent no heartbeat yet")

    async def _check_majority(self, timeout_s: float) -> None:
        """Check the majority before inviting a node.

        Without one the invitation would fail, which would not be the node's fault.
        """
        try:
            async with asyncio.timeout(timeout_s):
                await self.session.registry_store.store.barrier()
        except TimeoutError:
            raise NoQuorumError from None

    async def _deregister(self, node: str, op_id: str) -> Mapping[str, Any]:
        session = self.session
        registry = self._registry()
        member = registry.existing(node)
        if session.me.identity.place == "sqlite" and member.id == registry.founder:
            raise OperationRefusedError(
                member.id,
                "it holds the cluster's decisions until a third machine that may vote is there. "
                "Register one first, or deregister the other node",
            )
        document = self._document(registry, member.id)
        if member.id == session.me.identity.name:
            successor = next(
                (
                    other_member.id
                    for other_member in registry.members
                    if other_member.votes and other_member.id != member.id
                ),
                None,
            )
            if successor is None:
                raise OperationRefusedError(member.id, "it is the last voting node; stop it instead")
            command = Command(op_id, "cluster_deregister", {"node": member.id}, "a user requested it")
            await session.registry_store.decide(lambda registry: registry.after(command).released(successor))
            return {"document": document}
        await session.log.execute(Command(op_id, "cluster_deregister", {"node": member.id}, "a user requested it"))
        return {"document": document}

    async def _stop(self, node: str, op_id: str) -> Mapping[str, Any]:
        session = self.session
        registry = self._registry()
        member = registry.existing(node)
        result = await session.log.execute(Command(op_id, "cluster_stop", {"node": member.id}, "a user requested it"))
        document = self._document(result, member.id)
        if member.id == session.me.identity.name:
            session.run(self._stop_soon(), "stop")
            return {"document": document}
        with contextlib.suppress(MessengerError, UserError):  # the node may have stopped already
            order = {"what": "stop", "term": session.election.state.term}
            await session.calls.call(member.uid, "order", order, timeout_s=session.rules.command_timeout_s)
        return {"document": document}

    def _registry(self) -> Registry:
        registry = self.session.registry
        if registry is None:
            raise NoQuorumError("the registry has not been read yet")
        return registry

    def _document(self, registry: Registry, node: str) -> Mapping[str, Any]:
        found = next((document for document in registry.documents() if document.id == node), None)
        if found is None:
            raise UnknownNodeError(node, tuple(member.id for member in registry.members))
        return found.as_json()

    async def _run_server(self, name: str, kind: str, routes: tuple[str, ...]) -> Mapping[str, Any]:
        """Run a voting server. It is stored in the identity first, so that it runs again after a crash."""
        identity = self.session.me.identity
        server = OwnServer(name, "witness" if kind == "witness" else "voter", routes)
        others = tuple(other_server for other_server in identity.servers if other_server.kind != server.kind)
        known = next((other_server for other_server in identity.servers if other_server.name == name), None)
        place = self.session.backend.quorum_place
        self.session.me.remember(replace(identity, servers=(*others, known or server), place=place))
        ported, route = await self.session.backend.run_server(self.session.me.identity, known or server)
        self.session.me.remember(ported)
        if identity.place == "sqlite":
            self.session.use_place(place)
        return {"route": route}

    async def _drop_server(self, name: str) -> Mapping[str, Any]:
        remaining = tuple(server for server in self.session.me.identity.servers if server.name != name)
        self.session.me.remember(replace(self.session.me.identity, servers=remaining))
        await self.session.backend.drop_servers([server.name for server in remaining])
        return {}

    async def _stop_soon(self) -> None:
        """Stop the node after its response has been sent."""
        await asyncio.sleep(STOP_DELAY_S)
        _logger.info("the cluster stops this node")
        self.stop_node()
