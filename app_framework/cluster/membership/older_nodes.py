"""Refusal of nodes whose release is too old to share a cluster with this one.

Responses to greetings and join requests name their release only since 0.7. Older nodes name it in their heartbeats.
So the release is checked in three places:

- Before a node joins, it reads `GET /api/cluster` of its peer. Then nothing has to be undone, but a login may hide it.
- A node that enters a cluster with such members listens to their heartbeats before it votes or sends its own.
- A running node ignores the heartbeats of an older one, and the side that does not have the cluster stops.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import wait_briefly
from app_framework._internal.text.json_text import write
from app_framework.cluster.errors import OlderNodeError, brief
from app_framework.cluster.membership.heartbeat import Heartbeat
from app_framework.cluster.membership.releases import OLDEST_PEER, is_too_old, own_version, read_version
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework._internal.clock import Clock
    from app_framework.cluster.identity import NodeIdentity
    from app_framework.cluster.membership.calls import NodeCalls
    from app_framework.cluster.membership.heartbeat import HeartbeatMonitor
    from app_framework.cluster.membership.status import ClusterStatus
    from app_framework.cluster.state.timings import ClusterRules
    from app_framework.messaging.bus import Message
    from app_framework.messaging.messenger import Messenger

_logger = logging.getLogger("app_framework.cluster.older_nodes")

FIRST_HEARTBEAT_S = 5.0
"""The time that the messenger of a starting node gets to reach the others."""
PULSES_HEARD = 3
"""The number of periods of the heartbeats after which a node has heard from all running nodes."""


def check_release(joining: str, url: str, version: str) -> None:
    """Refuse to join the node at a URL if its version is too old. An empty version is not known yet.

    Raises:
        OlderNodeError: it is too old.
    """
    if version and is_too_old(version):
        raise _explain(joining, f"the node at {url}", version)


async def listen_for_older_nodes(
    messenger: Messenger, identity: NodeIdentity, rules: ClusterRules, *, is_new: bool
) -> None:
    """Receive a heartbeat of every running member, without taking part in the cluster.

    Args:
        messenger: the connection to the cluster.
        identity: this node in that cluster.
        rules: the times of the cluster.
        is_new: whether the cluster has just admitted this node. Then a refusal takes that back.

    Raises:
        OlderNodeError: a running member is too old.
    """
    received: dict[str, tuple[Heartbeat, str]] = {}
    any_received = asyncio.Event()

    async def receive(message: Message) -> None:
        if heartbeat := Heartbeat.from_bytes(message.data, message.headers):
            received[heartbeat.id] = heartbeat, read_version(message.headers)
            any_received.set()

    subscription = await messenger.subscribe(f"{identity.subject}.pulse", receive)
    try:
        await wait_briefly(any_received, FIRST_HEARTBEAT_S)
        await asyncio.sleep(PULSES_HEARD * rules.pulse_s)
    finally:
        await subscription.unsubscribe()
    older = {node: version for node, (last, version) in received.items() if is_too_old(version) and not last.stopping}
    if not older:
        return
    leader = next((last for last, _ in received.values() if last.state == "LEADER"), None)
    if is_new and leader is not None:
        await _withdraw(messenger, identity, leader, rules.command_timeout_s)
    raise _explain(identity.name, f"node {min(older)!r}", older[min(older)])


async def _withdraw(messenger: Messenger, identity: NodeIdentity, leader: Heartbeat, timeout_s: float) -> None:
    """Deregister this node, which the cluster would otherwise miss for ever."""
    request = write({"what": "deregister", "node": identity.name, "op_id": secrets.token_hex(8)}).encode()
    try:
        await messenger.request(f"{identity.subject_of(leader.uid)}.ask", request, timeout_s=timeout_s)
    except (FrameworkError, UserError) as error:
        _logger.warning("this node is still registered, so run 'af cluster deregister' for it: %s", brief(error))


class OlderNodeWatch:
    """Separates a running node from an older one that has appeared in its cluster.

    Args:
        name: the name of this node.
        status: the state of the cluster.
        heartbeats: the heartbeats that this node accepts.
        calls: sends orders to other nodes.
        clock: the source of times.
        rules: the times of the cluster.
        give_way: stops this node with an error.
    """

    def __init__(
        self,
        name: str,
        status: ClusterStatus,
        heartbeats: HeartbeatMonitor,
        calls: NodeCalls,
        *,
        clock: Clock,
        rules: ClusterRules,
        give_way: Callable[[OlderNodeError], None],
    ) -> None:
        self._name = name
        self._status = status
        self._heartbeats = heartbeats
        self._calls = calls
        self._clock = clock
        self._rules = rules
        self._give_way = give_way
        self._logged: dict[str, str] = {}
        """The last process of each older node that the log has named."""
        self._admitted: set[str] = set()

    def note_admission(self, node: str) -> None:
        """Note that this leader has admitted a node. That is taken back if its first heartbeat shows an older one."""
        self._admitted.add(node)

    async def refuse(self, heartbeat: Heartbeat, version: str) -> None:
        """Stop the sender of a heartbeat if the cluster goes on without older nodes, and otherwise this node."""
        registry = self._status.registry
        if registry is None or registry.member(heartbeat.id) is None or heartbeat.stopping:
            return
        if self._clock.monotonic_s() < self._heartbeats.listening_since_s + PULSES_HEARD * self._rules.pulse_s:
            return  # this node does not know yet who else is there
        if not self._has_cluster():
            self._give_way(_explain(self._name, f"node {heartbeat.id!r}", version))
            return
        if self._logged.get(heartbeat.id) != heartbeat.nonce:
            self._logged[heartbeat.id] = heartbeat.nonce
            _logger.error("%s. That node is being stopped", _explain(heartbeat.id, "it", version))
        order = {"what": "stop", "term": max(heartbeat.term, self._status.election.state.term)}
        with suppress(FrameworkError, UserError):  # its next heartbeat brings another order
            await self._calls.call(heartbeat.uid, "order", order, timeout_s=self._rules.command_timeout_s)
            if heartbeat.id in self._admitted and heartbeat.id not in self._heartbeats.last:
                self._admitted.remove(heartbeat.id)
                await self._calls.ask_leader("deregister", {"node": heartbeat.id, "op_id": secrets.token_hex(8)})

    def _has_cluster(self) -> bool:
        """Return whether this node and those whose heartbeats it accepts have the leader, or most votes."""
        accepted = {self._name, *self._heartbeats.heard()}
        votes = self._status.quorum().votes
        own_votes = sum(count for node, count in votes.items() if node in accepted)
        return self._status.leader_id() in accepted or 2 * own_votes > sum(votes.values())


def _explain(joining: str, older: str, version: str) -> OlderNodeError:
    return OlderNodeError(joining, older, version, own=own_version(), oldest=OLDEST_PEER)
