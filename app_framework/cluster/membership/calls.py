"""Calls between the nodes of one cluster: operations of the leader, and commands of the leader to other nodes."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.cluster.errors import (
    NoQuorumError,
    NotLeaderError,
    NotMemberError,
    RemoteOperationError,
    UnstableError,
)
from app_framework.cluster.membership.status import ClusterStatus
from app_framework.messaging.bus import Subscription
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call

Handler = Callable[[str, dict[str, Any]], Awaitable[Mapping[str, Any]]]

RETRY_DELAY_S = 0.1
RESPONSE_MARGIN_S = 0.5
NO_LEADER = "there is no leader, because no majority of the voting nodes can be reached"
CALL_TIMEOUT_MIN_S = 0.5


class NodeCalls:
    """Sends and handles the calls of one node.

    Args:
        status: the state of the cluster.
        messenger: the connection of the membership service.
        execute_operation: executes operations if this node leads: ``register``, ``deregister``, ``stop``, ``join``.
        execute_command: executes commands of the leader: ``run``, ``drop``, ``stop``.
    """

    def __init__(
        self,
        status: ClusterStatus,
        messenger: Messenger,
        *,
        execute_operation: Handler,
        execute_command: Handler,
    ) -> None:
        self._status = status
        self._election = status.election
        self._registry = status.election.registry
        self._messenger = messenger
        self._execute_operation = execute_operation
        self._execute_command = execute_command

    async def serve(self) -> list[Subscription]:
        """Handle calls until the returned subscriptions end."""
        identity = self._registry.me.identity
        own = identity.subject_of(identity.uid)
        return [
            await self._messenger.serve(f"{own}.ask", self._wrap_handler(self._on_operation)),
            await self._messenger.serve(f"{own}.order", self._wrap_handler(self._on_command)),
        ]

    async def ask_leader(self, what: str, args: Mapping[str, Any], *, forward: bool = True) -> Mapping[str, Any]:
        """Execute an operation on the leader, which may be this node. While the leader changes, try again.

        Raises:
            NotLeaderError: another node leads and `forward` is off, or no node leads.
            NoQuorumError: no majority can be reached.
        """
        deadline_s = self._registry.clock.monotonic_s() + self._registry.rules.command_timeout_s
        while True:
            if self._registry.newest is not None and not self._registry.is_member:
                raise NotMemberError(self._registry.me.identity.name)
            try:
                if self._registry.leads:
                    return await self._execute_operation(what, dict(args))
                if not forward:
                    raise self._status.not_leader()
                return await self._forward(what, args, deadline_s)
            except (NotLeaderError, MessengerError, UnstableError) as error:
                if not forward or self._registry.clock.monotonic_s() >= deadline_s:
                    raise self._final_error(error) from error
            await asyncio.sleep(RETRY_DELAY_S)

    def _final_error(self, error: Exception) -> Exception:
        """Return the error for the caller after the last attempt."""
        identity = self._registry.me.identity
        if isinstance(error, NotLeaderError) and error.leader is not None:
            return error
        if reason := self._election.error:
            return NoQuorumError(reason, "It recovers automatically after that")
        status = self._status
        if status.quorum().is_lost:
            return NoQuorumError("its majority is lost", status.view().advice.rstrip("."))
        if isinstance(error, NotLeaderError) and status.is_electing(status.quorum()):
            return UnstableError("a leader election is in progress")
        if identity.place == "sqlite" and not identity.has_metadata:
            keeper = f"node {identity.founder!r}, which keeps the decisions of two nodes, does not respond"
            return NoQuorumError(keeper, "It recovers automatically when that node is back")
        if isinstance(error, NotLeaderError):
            reason = status.view().storage_error
            return NoQuorumError(reason) if reason else status.no_majority() or NoQuorumError(NO_LEADER)
        return UnstableError(f"the leader {self._election.state.holder or ''} does not respond".replace("  ", " "))

    async def _forward(self, what: str, args: Mapping[str, Any], deadline_s: float) -> Mapping[str, Any]:
        leader_id = self._status.leader_id()
        leader = self._registry.newest.member(leader_id) if self._registry.newest and leader_id else None
        if leader is None:
            raise NotLeaderError(None)
        left_s = max(deadline_s - self._registry.clock.monotonic_s(), CALL_TIMEOUT_MIN_S) + RESPONSE_MARGIN_S
        return await self.call(leader.uid, "ask", {"what": what, **args}, timeout_s=left_s)

    async def call(self, uid: str, service: str, body: Mapping[str, Any], *, timeout_s: float) -> Mapping[str, Any]:
        """Call a service of a node. Its refusal is raised with the same code and text."""
        subject = f"{self._registry.me.identity.subject_of(uid)}.{service}"
        try:
            reply = await self._messenger.request(subject, write(body).encode(), timeout_s=timeout_s)
        except RemoteError as error:
            if error.code == "NOT_LEADER":
                raise NotLeaderError(error.facts.get("leader")) from None
            raise RemoteOperationError(error.code, error.detail) from None
        response: Mapping[str, Any] = json.loads(reply.data)
        return response

    def _wrap_handler(self, act: Handler) -> Callable[[Call], Awaitable[bytes]]:
        async def handle(call: Call) -> bytes:
            body = json.loads(call.data)
            return write(await act(str(body.pop("what")), body)).encode()

        return handle

    async def _on_operation(self, what: str, args: dict[str, Any]) -> Mapping[str, Any]:
        if not self._registry.leads:
            raise self._status.not_leader()
        return await self._execute_operation(what, args)

    async def _on_command(self, what: str, order: dict[str, Any]) -> Mapping[str, Any]:
        if int(order.pop("term")) < self._election.state.term:
            raise UnstableError("there is a newer leader")
        return await self._execute_command(what, order)
