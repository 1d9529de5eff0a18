"""Creates or deletes a branch on all nodes of a query cube. Each tries it first, so that a refusal changes nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.errors import BranchConflictError, NoSuchBranchError
from app_framework.distribution.discovery.view import check_discovered
from app_framework.distribution.errors import PartlyWrittenError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.forwarding.cube_writer import STEP_S
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, DataCubeFailedError
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.table_write import list_sent_fields
from app_framework.distribution.querying.scatter_gather import all_of
from app_framework.distribution.serving.branch_service import BRANCH, BranchReply, BranchRequest
from app_framework.errors import UserError, near_matches
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError

if TYPE_CHECKING:
    from app_framework.client.cube_writes import BranchChange
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.protocol.table_write import Caller

READINGS_MAX = 20
"""The most readings of the sources for a new branch, in search of a moment without changes."""


@dataclass(frozen=True, slots=True)
class BranchWriter:
    """Forwards one change."""

    registry: DataCubeRegistry
    change: BranchChange
    caller: Caller | None
    frozen: tuple[str, ...] = ()  # see `BranchSteps`

    async def run(self) -> dict[str, int]:
        """Make the change, wait until the queries of this node see it, and return the branch's version by node."""
        if self.registry.is_restricted:
            text = "Cube rules show you only a part of this cube, so you cannot change its branches."
            raise WriteRefusedError(text, "FORBIDDEN")
        name = self.change.name
        is_new = self.change.action == "create"
        cubes = self._list_data_cubes()
        peers = [peer for peer in self.registry.list_peers() if peer.state == "started" and peer.tables]
        nodes = {cube.node for cube in cubes}
        cubes += [DataCubeId(peer.node, peer.name) for peer in peers if peer.node not in nodes]
        steps = BranchSteps(self.registry.client, self.change, self.caller, self.frozen)
        cubes = await steps.try_change(cubes)
        if is_new and not any(cube.node in nodes for cube in cubes):
            raise BranchConflictError(name, "no data cube offers a branch with this name (`concealed-branches`)")
        if not cubes:
            raise NoSuchBranchError(name, near_matches(name, self.registry.view.newest.topology.branches))
        versions = await steps.commit(cubes)
        await await_announcements(self.registry, self.change, versions, cubes)
        return versions

    def _list_data_cubes(self) -> list[DataCubeId]:
        """Return the data cubes, if all of them can take part."""
        view = self.registry.view.newest
        check_discovered(view.undiscovered)
        if placement := view.topology.gate.placement:
            for node in placement.edition.layout.nodes:
                if placement.name_copy(node) not in view.published:
                    raise WriteUnavailableError(node, "it has not offered its parts yet")
        cubes = sorted({**{id_: entry.contribution for id_, entry in view.published.items()}, **view.refused}.items())
        for id_, cube in cubes:
            if not self.registry.is_heard(id_):
                raise WriteUnavailableError(cube.id.node, "it sends no heartbeat")
        return [cube.id for _, cube in cubes]


async def await_announcements(
    registry: DataCubeRegistry, change: BranchChange, nodes: Container[str], cubes: Container[DataCubeId] | None = None
) -> None:
    """Wait briefly until the queries of this node see a change on the data cubes of some nodes, or on some of these."""

    def is_known() -> bool:
        known = registry.view.newest.topology.contributions.values()
        changed = (cube for cube in known if cube.id.node in nodes and (cubes is None or cube.id in cubes))
        return all((change.name in cube.branches) == (change.action == "create") for cube in changed)

    await registry.wait_until(is_known, registry.context.limits.announcement_s)


@dataclass(frozen=True, slots=True)
class BranchSteps:
    """Sends the steps of one change to some nodes."""

    client: DataCubeClient
    change: BranchChange
    caller: Caller | None
    frozen: tuple[str, ...]  # the tables that nodes copy from one source, of which a new branch needs one state

    async def try_change(self, cubes: Sequence[DataCubeId]) -> list[DataCubeId]:
        """Return the cubes to which the change applies, if none refuses it."""
        request = BranchRequest(self.change, self.caller, is_trial=True)
        tried = await all_of(self._send(cube, request) for cube in cubes)
        return [cube for cube, reply in zip(cubes, tried, strict=True) if reply.applies]

    async def commit(self, cubes: Sequence[DataCubeId]) -> dict[str, int]:
        """Make the change, and return the branch's version by node."""
        by_node = {cube.node: cube for cube in cubes}  # the cubes of a node share its branches
        bases = await self._find_bases([*by_node.values()])
        request = BranchRequest(self.change, self.caller, is_trial=False, frozen=self.frozen)
        sending = (self._send(cube, replace(request, base=bases.get(cube))) for cube in by_node.values())
        # A caller that leaves must not stop some of the commits.
        sent = asyncio.gather(*sending, return_exceptions=True)
        results = dict(zip(by_node, await asyncio.shield(sent), strict=True))
        versions = {node: result.version for node, result in results.items() if isinstance(result, BranchReply)}
        errors = {node: result for node, result in results.items() if isinstance(result, BaseException)}
        if not errors:
            return versions
        unknown = [
            n for n, error in errors.items() if getattr(error, "may_have_arrived", not isinstance(error, UserError))
        ]
        if not versions and not unknown:
            raise next(iter(errors.values()))
        hint = f"Delete branch {self.change.name!r} when all nodes answer, which drops the rows written to it."
        raise PartlyWrittenError(versions, sorted(errors.keys() - unknown), sorted(unknown), hint)

    async def _find_bases(self, cubes: Sequence[DataCubeId]) -> dict[DataCubeId, int]:
        """Return a version of each node, all with one state of the sources, if a new branch needs them.

        Nodes share no position in a source. But if all of them read it twice, and none finds a change in the second
        round, each has the rows of the moment between the rounds.
        """
        if not self.frozen or self.change.action != "create" or self.change.follow or len(cubes) == 1:
            return {}
        request = BranchRequest(self.change, self.caller, is_trial=True, frozen=self.frozen)
        before = None
        end_s = loop_time_s() + STEP_S / 4
        for reading in range(READINGS_MAX):
            replies = await all_of(self._send(cube, request) for cube in cubes)
            if before == (changed := [reply.changed for reply in replies]):
                return {cube: reply.version for cube, reply in zip(cubes, replies, strict=True)}
            if reading and loop_time_s() > end_s:
                break
            before = changed
        raise BranchConflictError(
            self.change.name,
            "the rows change too often for all nodes to freeze the same state. Try again, pause the writes to the"
            " source, or create the branch with `follow`",
        )

    async def _send(self, cube: DataCubeId, request: BranchRequest) -> BranchReply:
        try:
            pieces = await self.client.send(cube, BRANCH, write_json(list_sent_fields(request)), STEP_S)
        except RemoteError as error:
            if error.code in ("INTERNAL", "TIMEOUT"):
                raise WriteUnavailableError(cube.node, error.detail, may_have_arrived=True) from error
            raise _BranchRefusedError(error.detail, error.code) from error
        except (MessengerError, DataCubeFailedError) as error:
            may_have_arrived = not isinstance(error, NoRespondersError)
            raise WriteUnavailableError(cube.node, "it does not respond", may_have_arrived) from error
        return read_json(BranchReply, b"".join(pieces), "the reply to a change of a branch")


class _BranchRefusedError(WriteRefusedError):
    """Raised with the refusal of another node, which names the same field as a refusal of this one."""

    field = "branch"
