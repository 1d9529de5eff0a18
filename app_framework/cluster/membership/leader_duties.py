"""Regular work of the leader: it checks the members and the voters, and takes the next step."""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Mapping
from typing import Any

from app_framework._internal.clock import Clock
from app_framework._internal.concurrency.background import wait_briefly
from app_framework.cluster.errors import brief
from app_framework.cluster.membership.session import ClusterSession
from app_framework.cluster.membership.store_migration import StoreMigration
from app_framework.cluster.state.registry import Command, CommandType, Registry, VoteServer
from app_framework.cluster.state.supervisor import supervise
from app_framework.cluster.state.voters import (
    AddVoter,
    EvacuateVoter,
    ForgetVoter,
    MoveStoreLeader,
    Observation,
    RemoveVoter,
    ScaleStore,
    StartVoter,
    Step,
    VotersComplete,
    Wait,
    next_step,
    tolerates,
    wanted_voters,
)
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError

_logger = logging.getLogger("app_framework.cluster.leader_duties")

CHECK_S = 1.0
START_POLL_S = 0.25
UNSETTLED_S = 0.1
SETTLED_S = 5.0
EVACUATE_AGAIN_S = 5.0
MOVE_RETRY_S = 2.0
COMMAND_TIMEOUT_S = 10.0


class LeaderDuties:
    """The leader's work in one session."""

    def __init__(self, session: ClusterSession, clock: Clock) -> None:
        self._session = session
        self._clock = clock
        self._seen: Observation | None = None
        self._checked_s = -1e9
        self._settled = False
        self._waiting = ""
        self._finished_term = 0
        self._evacuating = ("", -1e9)

    async def run(self) -> None:
        """Do the work whenever this node leads, until cancelled."""
        while True:
            if self._session.leads:
                try:
                    await self._once()
                except (ServiceUnavailableError, MessengerError, TimeoutError) as error:
                    _logger.debug("retrying leader duties: %s", error)
                except (FrameworkError, UserError) as error:
                    _logger.warning("retrying leader duties: %s", brief(error))
                except Exception:  # a leader must not stop working because of one fault
                    _logger.exception("leader duties failed, retrying")
                    await asyncio.sleep(SETTLED_S)
            delay_s = UNSETTLED_S if self._session.leads and not self._settled else CHECK_S
            await wait_briefly(self._session.leader_event, delay_s)
            self._session.leader_event.clear()

    async def _once(self) -> None:
        session = self._session
        if self._finished_term != session.election.state.term:
            self._seen = None
            self._settled = False
            await session.log.finish()
            self._finished_term = session.election.state.term
        await self._supervise_members()
        registry = session.registry
        if registry is None or not session.leads:
            return
        if session.me.identity.place == "sqlite":
            await self._migrate_if_possible(registry)
        elif not self._settled or self._clock.monotonic_s() - self._checked_s >= SETTLED_S:
            await self._check_voters(registry)

    async def _supervise_members(self) -> None:
        session = self._session
        registry = session.registry
        rules = session.rules.supervisor
        if registry is None:
            return
        proposals = supervise(
            registry,
            session.heartbeats.reports(),
            # Followers receive heartbeats too. A new leader still listens for a while before it calls a node silent.
            watching_since_s=max(
                session.election.since_s - (rules.inactive_s - rules.active_s),
                session.heartbeats.listening_since_s,
            ),
            now_s=self._clock.monotonic_s(),
            voting=self._voting(registry),
            rules=rules,
        )
        for proposal in proposals:
            await session.log.execute(proposal.command(secrets.token_hex(8)))
            _logger.info("%s", proposal)
            self._settled = False

    def _voting(self, registry: Registry) -> frozenset[str] | None:
        if self._session.me.identity.place == "sqlite":
            return frozenset({registry.founder})
        if self._seen is None:
            return None
        if not self._session.backend.manages_servers:
            return frozenset(voter.id for voter in wanted_voters(registry, self._session.rules.voters_max))
        return frozenset(
            server.node for server in registry.servers if server.kind == "voter" and server.name in self._seen.group
        )

    async def _migrate_if_possible(self, registry: Registry) -> None:
        """Move the metadata to voting servers as soon as three machines may vote. Until then it stays in SQLite."""
        self._session.election.tolerates = 0
        self._settled = True
        enough = len(wanted_voters(registry, self._session.rules.voters_max)) >= 3
        if not enough or not self._session.me.identity.has_metadata:
            return
        try:
            await StoreMigration(self._session, self._clock).run()
        except (FrameworkError, OSError) as error:
            _logger.warning("the cluster metadata stays in SQLite for now: %s", brief(error))
            await asyncio.sleep(MOVE_RETRY_S)
        self._settled = False

    async def _check_voters(self, registry: Registry) -> None:
        self._checked_s = self._clock.monotonic_s()
        session = self._session
        try:
            seen = await session.backend.observe([server.name for server in registry.servers])
        except FrameworkError:
            session.election.tolerates = 0
            raise
        first = self._seen is None
        self._seen = seen
        if not session.backend.manages_servers:
            active = [voter for voter in wanted_voters(registry, session.rules.voters_max) if voter.status == "ACTIVE"]
            session.election.tolerates = max(0, len(active) - 1)
            self._settled = True
            return
        session.election.tolerates = tolerates(registry, seen)
        step = next_step(registry, seen, session.rules.voters_max)
        self._settled = isinstance(step, (VotersComplete, MoveStoreLeader)) and not first
        await self._take(step, registry)

    async def _take(self, step: Step, registry: Registry) -> None:
        if not isinstance(step, Wait):
            self._waiting = ""
        match step:
            case AddVoter(node=node, kind=kind, reason=reason):
                word = "witness-" if kind == "witness" else ""
                name = f"{node}-{word}{registry.servers_named + 1}"
                await self._command("server_add", reason, name=name, node=node, kind=kind)
                _logger.info("adding a %s on node %s (NATS server %s): %s", kind, node, name, reason)
            case StartVoter(server=server):
                await self._start(server, registry)
            case ScaleStore(replicas=replicas):
                await self._session.backend.scale(replicas)
                _logger.info("replicating the cluster state to %d servers", replicas)
                _log_step("scaling")
            case MoveStoreLeader(server=name):
                await self._session.backend.move_leader(name)
                _logger.info("moving the primary copy of the cluster state to the leader's NATS server %s", name)
            case EvacuateVoter(server=name):
                await self._evacuate(name)
            case RemoveVoter(server=name, node=node):
                _log_step("evacuated")
                await self._send_command(node, registry, "drop", server=name)
                await self._session.backend.remove(name)
                _log_step("removed")
            case ForgetVoter(server=name, reason=reason):
                await self._command("server_remove", reason, name=name)
                _logger.info("removed NATS server %s from the quorum: %s", name, reason)
            case Wait(reason=reason) if reason != self._waiting:
                self._waiting = reason
                _logger.info("waiting before the next change to the quorum: %s", reason)

    async def _evacuate(self, name: str) -> None:
        """Request the evacuation of a server once, and again only after a while.

        Each request begins the move again.
        """
        now_s = self._clock.monotonic_s()
        if self._evacuating[0] != name or now_s - self._evacuating[1] >= EVACUATE_AGAIN_S:
            self._evacuating = (name, now_s)
            await self._session.backend.evacuate(name)
        await asyncio.sleep(2 * UNSETTLED_S)

    async def _start(self, server: VoteServer, registry: Registry) -> None:
        routes = [
            other_server.route
            for other_server in registry.servers
            if other_server.route and other_server.name != server.name
        ]
        response = await self._send_command(
            server.node, registry, "run", server=server.name, kind=server.kind, routes=routes
        )
        if response is None or response["route"] == server.route:
            await asyncio.sleep(START_POLL_S)  # unreachable, or not yet seen by the other servers
        else:
            await self._command(
                "server_add",
                "it runs",
                name=server.name,
                node=server.node,
                kind=server.kind,
                route=str(response["route"]),
            )
            _logger.info("started NATS server %s", server.name)

    async def _command(self, type_: CommandType, reason: str, **args: Any) -> None:
        await self._session.log.execute(Command(secrets.token_hex(8), type_, args, reason))

    async def _send_command(self, node: str, registry: Registry, what: str, **order: Any) -> Mapping[str, Any] | None:
        """Send a command to a node. Returns None if it cannot be reached."""
        member = registry.member(node)
        if member is None:
            return None
        body = {"what": what, "term": self._session.election.state.term, **order}
        try:
            return await self._session.calls.call(member.uid, "order", body, timeout_s=COMMAND_TIMEOUT_S)
        except (MessengerError, UserError) as error:
            _logger.info("node %s did not %s its voting server: %s", node, what, brief(error))
            return None


def _log_step(step: str) -> None:
    _logger.debug("migration of the cluster metadata reached step: %s", step)
