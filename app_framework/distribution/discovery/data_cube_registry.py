"""Registry of the data cubes that a query cube knows.

It follows which data cubes join, commit, stop sending heartbeats and leave. The pure functions `liveness.step`,
`Topology.joined` and `required_data_cubes.required_by` decide, and the registry carries out what follows. Each
query keeps the `View` with which it began.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.recent import RecentValues
from app_framework._internal.result_warnings import BEHIND, REFUSED
from app_framework.database.commits.commit_listener import CommitFeed, CommitNews
from app_framework.database.errors import ModelError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digest_reader import DigestReader
from app_framework.distribution.checks.digests import weigh
from app_framework.distribution.checks.fact_audit import FactAudit
from app_framework.distribution.checks.uncounted_rows import UncountedRows
from app_framework.distribution.discovery.contribution_validator import DUPLICATE_MEMBER, Refusal
from app_framework.distribution.discovery.liveness import (
    AnnouncementReceived,
    ContributionVersion,
    Discovered,
    Event,
    FailQueries,
    Fetch,
    FetchFailed,
    Lost,
    Peer,
    Refused,
    Retry,
    step,
)
from app_framework.distribution.discovery.required_data_cubes import (
    CubeRecord,
    QueryCubeRecord,
    RequirementRecord,
    RequirementsWatch,
    write_requirement,
)
from app_framework.distribution.discovery.view import (
    MEMBERS_LISTED_MAX,
    Differences,
    Topology,
    UnreadCube,
    View,
    distributing_levels,
    why_undiscovered,
)
from app_framework.distribution.discovery.write_tracker import WriteTracker
from app_framework.distribution.errors import (
    InvalidContributionError,
    PartTooLargeError,
    StaleDeltaError,
    TooManyMembersError,
)
from app_framework.distribution.placement.copies import find_faults
from app_framework.distribution.protocol.contribution import Announcement, Contribution, DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, QueryCubeContext
from app_framework.distribution.querying.routing import sort_members
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging.beacon import Beacon
from app_framework.messaging.errors import MessengerError
from app_framework.olap.query import member_json
from app_framework.olap.scenarios.level import BRANCH_LEVEL

if TYPE_CHECKING:
    from app_framework.distribution.checks.digests import Contradiction
    from app_framework.distribution.discovery.write_record import WriteRecord
    from app_framework.distribution.model.federated_model import FederatedModel
    from app_framework.distribution.querying.routing import DistributingLevel, Members
    from app_framework.distribution.serving.contribution_publisher import Published
    from app_framework.messaging.bus import Message, Subscription
    from app_framework.olap.partial.query import Restriction, Table

_logger = logging.getLogger("app_framework.distribution.data_cube_registry")  # the name that `logging.level` knows
CHECKS_PER_SUSPECT_TIME = 4
"""The number of checks for silent data cubes within `suspect_s`."""

SILENT = "it sends no heartbeat"
DIGEST_BYTES_CACHED = 128 << 20
COMPARISONS_CACHED = 1_000

MakeModel = Callable[[Topology], "FederatedModel"]


class DataCubeRegistry:
    """The data cubes of one query cube, with everything that the query cube knows of them.

    Args:
        context: the query cube.
        topology: the topology without data cubes.
        federated: the federated model of that topology. The registry closes it.
        make_model: makes the federated model of a topology.
        required: by application, the nodes that must have joined before the first result.

    Attributes:
        context: the query cube.
        view: the state that a query sees if it begins now.
        peers: the liveness of each data cube, by id.
        announced: the last announcement of each data cube, by id.
        beacon: notes when each data cube was heard, by id.
        client: sends requests to the data cubes.
        feed: reports every admitted version.
        digests: the digests that data cubes have sent.
        contradictions: the results of comparisons of joined tables.
        writes: knows which data cubes have lost or missed writes.
        audit: compares replicas, and checks missed writes.
        changed_s: the time at which a joined table was last seen to change.
        required_before: the ids of the data cubes that were required when the query cube started.
        taking_part: the ids of the data cubes that took part at that time, and have not left since.
        is_restricted: whether queries see only a part of the rows, so that the known members are not theirs.
        closed_parts: the parts of a cube with `parts` that do not exist for these queries.
    """

    is_restricted = False
    closed_parts: frozenset[str] = frozenset()

    def __init__(
        self,
        context: QueryCubeContext,
        topology: Topology,
        federated: FederatedModel,
        *,
        make_model: MakeModel,
        required: Mapping[str, Sequence[str]],
    ) -> None:
        self.context = context
        self.peers: dict[str, Peer] = {}
        self.announced: dict[str, Announcement] = {}
        self.beacon = Beacon[str](context.messenger, context.limits.heartbeat_s, context.limits.suspect_s)
        self.feed = CommitFeed()
        self.digests: RecentValues[object, Table] = RecentValues(DIGEST_BYTES_CACHED, weigh)
        self.contradictions: RecentValues[object, Contradiction] = RecentValues(COMPARISONS_CACHED)
        self.changed_s = -math.inf
        self._unfetched: set[str] = set()
        self.required_before: frozenset[str] = frozenset()
        self.taking_part: frozenset[str] = frozenset()
        self.view = View(0, topology, federated)
        self.client = DataCubeClient(context, lambda id_: self._apply(id_, Lost()))
        self._query_cube = context.name
        self._tasks = BackgroundTasks(f"query cube {context.name!r}", expected=(MessengerError,))
        self.writes = WriteTracker(context, self._tasks, self._show_lacking)
        self.audit = FactAudit(self, self.writes, self._tasks, self._show_differences)
        self._requirements = RequirementsWatch(
            context, topology.gate.applications, required, self._requirements_changed, self.writes.note_entry
        )
        self._admission = Admission(self, make_model)
        self._reading: dict[int, int] = {}
        self._old_models: list[tuple[int, FederatedModel]] = []
        self._warned: frozenset[str] = frozenset()
        self._change_event = asyncio.Event()
        self._fetch_slots = asyncio.Semaphore(context.limits.discovery_concurrency)
        self._fetching: dict[str, asyncio.Task[None]] = {}
        self._subscription: Subscription | None = None

    def routed_by(self, where: Sequence[Restriction]) -> Sequence[Restriction]:
        """Return the conditions that decide which data cubes are queried: those of the query."""
        return where

    @property
    def uneven_rules(self) -> tuple[str, ...]:
        """A sentence for each cube whose cube rules differ between nodes."""
        return self._requirements.uneven_rules

    # -- life ----------------------------------------------------------------------------------------------------------

    async def open(self) -> None:
        """Read the required data cubes, subscribe to announcements and request them.

        Raises:
            ServiceUnavailableError: the required data cubes cannot be read now.
        """
        await self._requirements.read()
        self.required_before = frozenset(self.view.required)
        self.taking_part = frozenset(id_ for id_, cube in self._requirements.cubes.items() if cube.state == "joined")
        self._subscription = await self.context.messenger.subscribe(self.context.subjects.announcements, self._receive)
        self._tasks.start(self._requirements.follow(), "watch of the required data cubes")
        self._tasks.start(self._tick(), "liveness")
        await self.context.messenger.publish(self.context.subjects.announcement_requests)

    async def close(self) -> None:
        """Stop. Running queries fail."""
        if self._subscription is not None:
            await self._subscription.unsubscribe()  # first, because an announcement can start a task
        await self.writes.close()
        await self._tasks.stop()
        for peer in tuple(self.peers):
            self.client.fail_queries(peer)
        self.feed.close()
        for _, federated in self._old_models:
            federated.close()
        self.view.federated.close()

    # -- for queries ---------------------------------------------------------------------------------------------------

    @contextmanager
    def reading(self) -> Iterator[View]:
        """Provide the current view to a query, and keep its federated model open until the query ends."""
        view = self.view.newest
        self._reading[view.serial] = self._reading.get(view.serial, 0) + 1
        try:
            yield view
        finally:
            self._reading[view.serial] -= 1
            if not self._reading[view.serial]:
                del self._reading[view.serial]
                self._close_old_models()
                self._notify()

    @property
    def usable(self) -> frozenset[str]:
        """The ids of the data cubes that can be queried now."""
        return frozenset(id_ for id_, peer in self.peers.items() if peer.phase == "active")

    def is_heard(self, data_cube: str) -> bool:
        """Return whether a data cube sends heartbeats."""
        return data_cube in self.announced and self.peers[data_cube].phase != "suspect"

    def arriving(self, view: View) -> list[str]:
        """Return the nodes of data cubes that are being discovered, if their application has no other data cube yet."""
        discovering = {id_ for id_, peer in self.peers.items() if peer.phase == "discovering"}
        new = [self.announced[id_] for id_ in discovering - view.published.keys() if id_ in self.announced]
        return sorted({cube.node for cube in new if cube.application not in view.topology.applications})

    def why_not(self, data_cube: str) -> str:
        """Return the reason why a data cube cannot be queried now."""
        if self._has_placement:
            _, faults = find_faults(self)
            if faults:
                return "; ".join(f"{node} {fault}" for node, fault in faults.items())
            return "a branch of a placed table must be created on each of its nodes, and is lost with a disk"
        record = self.view.required.get(data_cube)
        peer = self.peers.get(data_cube)
        if record is not None and record.is_awaited:
            peer = self._find_awaited_peer(record)
        if peer is not None and peer.refused:
            return f"it is refused in its present state: {peer.refused}"
        if data_cube in self.view.published:
            return SILENT
        return why_undiscovered([record] if record else [])

    def _find_awaited_peer(self, record: RequirementRecord) -> Peer | None:
        """Return the data cube that a required node has announced. The record names only node and application."""
        for id_, announced in self.announced.items():
            if announced.node == record.node and announced.application == record.application and id_ in self.peers:
                return self.peers[id_]
        return None

    @property
    def _has_placement(self) -> bool:
        return self.view.topology.gate.placement is not None

    async def has_changed(self, view: View, data_cubes: Collection[str], timeout_s: float) -> bool:
        """Wait until one of some data cubes has another contribution than in a view. Return whether it has in time."""

        def differs(id_: str) -> bool:
            return _find_contribution(self.view.newest, id_) != _find_contribution(view, id_)

        return await self.wait_until(lambda: any(map(differs, data_cubes)), timeout_s)

    def list_peers(self) -> list[QueryCubeRecord]:
        """Return the records of this query cube on all nodes."""
        return self._requirements.list_peers()

    def list_data_cubes(self, applications: Collection[str]) -> set[DataCubeId]:
        """Return the data cubes of some applications, also those that have left and may return."""
        known: list[CubeRecord | RequirementRecord] = [*self._requirements.list_cubes(), *self.view.required.values()]
        return {
            DataCubeId(record.node, record.cube)
            for record in known
            if record.cube and record.application in applications
        }

    def knows_version(self, node: str, branch: str, version: int) -> bool:
        """Return whether results have the rows of a version of a node, or warn that they lack them."""
        applications = self.view.topology.gate.applications
        records = [record for record in self._requirements.cubes.values() if record.node == node]
        joined = {record.id for record in records if record.state == "joined" and record.application in applications}
        announced = {id_ for id_, announcement in self.announced.items() if announcement.node == node}
        if data_cubes := joined | announced:
            return all(self.has_reached(id_, branch, version) for id_ in data_cubes)
        # The node has left, or has only tables for lookups.
        return bool(records) or any(peer.node == node for peer in self.list_peers())

    def has_reached(self, data_cube: str, branch: str, version: int) -> bool:
        """Return the same as `knows_version` for one data cube."""
        if data_cube in self.view.unread:  # results warn that they lack its commits
            return True
        known = self.view.refused.get(data_cube) or _find_contribution(self.view, data_cube)
        if known is None:
            return False
        # Master and branches share one sequence of versions, and a contribution has all commits up to that of master.
        branch_versions = [*known.branches.values()] if branch == BRANCH_LEVEL else [known.branches.get(branch, 0)]
        return max([known.version, *branch_versions]) >= version

    def report_change(self) -> None:
        """Let the continuous queries of all branches run again."""
        self.feed.tell({self._create_news(branch) for branch in (MASTER, *self.view.newest.topology.branches)})

    # -- announcements -------------------------------------------------------------------------------------------------

    async def _receive(self, message: Message) -> None:
        try:
            announcement = Announcement.parse(message.data)
        except InvalidContributionError as error:
            _logger.warning("%s", error)
            return
        if announcement.application not in self.view.topology.gate.applications:
            return
        id_ = str(announcement.id)
        if announcement.stored is not None:
            self.writes.note_stored(announcement.id, announcement.stored)
        known = self.view.published.get(id_)
        self._requirements.note_announced(_record_announcement(announcement))
        if announcement.takes_part:
            if not is_over(self._requirements.cubes.get(id_), announcement.turn):  # else it was sent before it left
                self._note_taking_part(id_, announcement)
        elif known is None or known.turn <= announcement.turn:
            self._leave(announcement.node, announcement.cube)
            self._forget_requirement(announcement.node, announcement.cube, announcement.turn)

    def _note_taking_part(self, id_: str, announcement: Announcement) -> None:
        """Apply the announcement of a data cube that takes part."""
        before = self.announced.get(id_)
        self.announced[id_] = announcement
        if before is not None and before.trouble and not announcement.trouble:
            self._retry_refused()
        if announcement.state:
            self.beacon.hear(id_)
            self._apply(id_, AnnouncementReceived(announcement.stamp))
        else:  # it has not been able to read its members yet
            if self._has_placement:  # a copy that still loads cannot be queried, but is not dead
                self.beacon.hear(id_)
                self._apply(id_, Lost())
            self.peers.setdefault(id_, Peer("refused"))
        if announcement.trouble and self.peers[id_].refused != announcement.trouble:
            self.peers[id_] = replace(self.peers[id_], refused=announcement.trouble)
        self._note_unread(id_)

    def _forget_requirement(self, node: str, cube: str, turn: int) -> None:
        """Record in the background that a data cube is no longer required."""
        self._tasks.start(self._requirements.forget(node, cube, turn), "leaving")

    def _note_unread(self, id_: str) -> None:
        """Let results warn that they may lack commits of a data cube, because its contribution cannot be read."""
        unread = self._find_unread(id_)
        if unread != self.view.unread.get(id_):
            all_unread = _without(self.view.unread, [id_])
            if unread is not None:
                all_unread[id_] = unread
            self.show(unread=all_unread)
            self.report_change()

    def _find_unread(self, id_: str) -> UnreadCube | None:
        announced = self.announced.get(id_)
        peer = self.peers.get(id_)
        if announced is None or peer is None:
            return None
        if announced.trouble or (peer.refused and id_ not in self.view.refused):
            return UnreadCube(announced.node, announced.application, REFUSED)
        if id_ in self._unfetched:
            return UnreadCube(announced.node, announced.application, BEHIND)
        return None

    def _show_lacking(self, lacking: Mapping[str, WriteRecord]) -> None:
        if lacking != self.view.lacking:
            self.show(lacking=lacking)
            self.report_change()

    def _show_differences(self, differences: Differences) -> None:
        if differences != self.view.differences:
            self.show(differences=differences)
            self.report_change()

    def _requirements_changed(self, required: Mapping[str, RequirementRecord], cubes: Mapping[str, CubeRecord]) -> None:
        """Apply a change of the required data cubes, and of those that left."""
        for id_ in tuple(self.peers):
            known = self.view.published.get(id_) or self.announced.get(id_)
            if known is not None and is_over(cubes.get(id_), known.turn):
                self._leave(cubes[id_].node, cubes[id_].cube)
        if self._has_placement:  # queries need parts, and no particular node
            return
        for id_ in required:
            self.peers.setdefault(id_, Peer())
        gone = [id_ for id_, peer in self.peers.items() if peer.phase == "required" and id_ not in required]
        for id_ in gone:
            del self.peers[id_]
        if gone:
            self._retry_refused()
        masks = {id_: cube.masks for id_, cube in cubes.items() if cube.masks}
        if dict(required) != dict(self.view.required) or masks != self.view.masks:
            self.show(required=dict(required), masks=masks)
        if gone:
            self.report_change()

    def _leave(self, node: str, cube: str) -> None:
        data_cube = DataCubeId(node, cube)
        id_ = str(data_cube)
        self.client.fail_queries(id_)
        self.peers.pop(id_, None)
        self.announced.pop(id_, None)
        self.beacon.forget(id_)
        self.taking_part -= {id_}
        self._cancel_fetch(id_)
        if id_ in self.view.published or id_ in self.view.required:
            topology = self.view.topology.left(data_cube)
            self.show(
                topology=topology,
                federated=self._admission.federated_model_of(topology),
                published=_without(self.view.published, [id_]),
                required=_without(self.view.required, [id_]),
            )
            _logger.info("data cube '%s' has left query cube %r", id_, self._query_cube)
        self._admission.forget([id_])
        self._unfetched.discard(id_)
        self._note_unread(id_)
        self.report_change()
        self._retry_refused()

    async def _tick(self) -> None:
        """Look for silent data cubes, and begin the work that is due."""
        while True:
            await asyncio.sleep(self.context.limits.suspect_s / CHECKS_PER_SUSPECT_TIME)
            for id_ in filter(self.beacon.is_silent, tuple(self.peers)):
                self._apply(id_, Lost())
            self.writes.save_due(self.is_heard)
            self.audit.start_due()

    def _warn_unless_stopping(self, message: str, *arguments: object) -> None:
        """Log that a data cube is out of reach. When all nodes stop together, one may miss that another has left."""
        _logger.log(logging.DEBUG if self.context.is_node_stopping() else logging.WARNING, message, *arguments)

    def _apply(self, id_: str, event: Event) -> None:
        before = self.peers.get(id_)
        if before is None and not isinstance(event, AnnouncementReceived):
            return  # it has left
        before = before or Peer()
        after, effects = step(before, event)
        self.peers[id_] = after
        for effect in effects:
            if isinstance(effect, FailQueries):
                self._warn_unless_stopping("data cube '%s' does not respond to query cube %r", id_, self._query_cube)
                self.client.fail_queries(id_)
            elif isinstance(effect, Fetch):
                self._cancel_fetch(id_)
                self._fetching[id_] = self._tasks.start(self._fetch(id_, effect), f"discovery of '{id_}'")
        if after.phase != before.phase:
            self._notify()
            if (before.phase == "suspect" or after.phase in ("suspect", "active")) and id_ in self.view.published:
                # Continuous queries fail from now on, or can be answered again, also if its version is the same.
                self.report_change()
        if isinstance(event, Lost) and after.phase == "refused":
            self.client.fail_queries(id_)  # for its digests
        if isinstance(event, Discovered | Refused):
            self._unfetched.discard(id_)
            self._note_unread(id_)

    def _cancel_fetch(self, id_: str) -> None:
        """Cancel the running fetch, unless it is the one that calls this."""
        fetching = self._fetching.pop(id_, None)
        if fetching is not None and fetching is not asyncio.current_task():
            fetching.cancel()

    # -- contributions -------------------------------------------------------------------------------------------------

    async def _fetch(self, id_: str, fetch: Fetch) -> None:
        try:
            published = self._advance_version(id_, fetch.stamp) or await self.newest(id_)
            await self._accept(id_, published)
        except (InvalidContributionError, TooManyMembersError, PartTooLargeError) as error:
            # It would be the same again, until the data cube announces another one.
            _logger.error("the contribution of data cube '%s' cannot be used: %s", id_, error)
            self._apply(id_, Refused(fetch.stamp, str(error)))
        except (UserError, FrameworkError) as error:
            self._warn_unless_stopping("the contribution of data cube '%s' could not be fetched: %s", id_, error)
            self._unfetched.add(id_)
            self._note_unread(id_)
            self._apply(id_, FetchFailed())

    def _advance_version(self, id_: str, stamp: ContributionVersion) -> Published | None:
        """Return the known contribution at a later version if only rows have changed, so that nothing is fetched."""
        known = self.view.published.get(id_)
        if known is None or known.stamp.incarnation != stamp.incarnation or known.stamp.state != stamp.state:
            return None
        announced = self.announced.get(id_)
        unchanged_since = announced.unchanged_since if announced and announced.stamp == stamp else 0
        later = replace(known.contribution, version=stamp.version, unchanged_since=unchanged_since)
        return replace(known, contribution=later)

    async def newest(self, id_: str) -> Published:
        """Fetch the newest contribution of a data cube."""
        data_cube = self.announced[id_].id
        async with self._fetch_slots:
            known = self.view.published.get(id_)
            try:
                return await self.client.contribution(data_cube, known.contribution if known else None)
            except StaleDeltaError:
                return await self.client.contribution(data_cube, None)

    async def _accept(self, id_: str, published: Published) -> None:
        """Admit a contribution or refuse it."""
        before = _find_contribution(self.view.newest, id_)
        if before is not None and before.joined != published.contribution.joined:
            self.changed_s = asyncio.get_running_loop().time()
        outcome = await self._admission.admit(published)
        if isinstance(outcome, str):
            branch_members = await self._admission.read_branches(published)
            if self._admission.is_waiting(published):
                self._refuse(id_, published, outcome, branch_members)
            else:
                self._apply(id_, FetchFailed())
            return
        for admitted in outcome:
            self._note_admitted(admitted)
        if id_ not in {admitted.id for admitted in outcome}:
            self._apply(id_, FetchFailed())
        if any(admitted.has_other_changes for admitted in outcome):
            self._retry_refused()

    def _note_admitted(self, admitted: Admitted) -> None:
        """Report a new contribution to continuous queries, and confirm it to its data cube if that waits for it."""
        was_refused = self.peers[admitted.id].refused is not None
        self._apply(admitted.id, Discovered(admitted.published.stamp))
        self.feed.tell({self._create_news(branch) for branch in self._list_changed_branches(admitted)})
        if was_refused or admitted.has_new_masks:
            self._tasks.start(self._acknowledge(admitted, self.view), f"masks of '{admitted.id}'")

    def _retry_refused(self) -> None:
        """Fetch refused contributions once more, because the reason may be gone."""
        for id_ in tuple(self.peers):
            self._apply(id_, Retry())

    def _refuse(self, id_: str, published: Published, reason: str, branch_members: BranchMembers) -> None:
        if self.peers.get(id_, Peer()).refused != reason:
            _logger.error("%s", reason)
        if self.view.refused.get(id_) != published.contribution:
            # Masked members may have moved to it, so queries and other refusals depend on it.
            self.show(
                refused={**self.view.refused, id_: published.contribution},
                branch_members={**self.view.branch_members, **branch_members},
            )
            self.report_change()
            self._retry_refused()
        self._apply(id_, Refused(published.stamp, reason))
        record = self.view.required.get(id_)
        if record is not None and record.turn < published.turn:
            # It had left, has returned, and does not fit any more. The other data cubes continue to answer without it.
            self._forget_requirement(record.node, record.cube, record.turn)
        # While an earlier contribution is in use, the data cube is notified that its newest masks are not.
        used = {"masks_version": published.masks_version, "not_masked": reason} if self.peers[id_].known else {}
        self._tasks.start(self.client.report(published.contribution.id, refused=reason, **used), f"refusal of '{id_}'")

    def is_gone(self, published: Published) -> bool:
        """Return whether a data cube left or restarted since this contribution was fetched."""
        id_ = str(published.contribution.id)
        contribution = published.contribution
        announced = self.announced.get(id_)
        if announced is None or announced.incarnation != contribution.incarnation:
            return True
        return is_over(self._requirements.cubes.get(id_), published.turn)

    # -- view ----------------------------------------------------------------------------------------------------------

    def show(self, **changes: Any) -> None:
        """Replace parts of the current view."""
        before = self.view
        self.view = replace(before, serial=before.serial + 1, **changes)
        if self.view.federated is not before.federated:
            self._old_models.append((before.serial, before.federated))
            self._close_old_models()
            self._warn()
        self._notify()

    def _warn(self) -> None:
        """Log the problems of the query cube's own measures and of its cube rules.

        Nothing is logged while an application is missing, because its measures may solve them.
        """
        if not self.view.topology.is_complete:
            return
        sections = {str(problem): problem.path[0] for problem in self.view.federated.problems}
        for problem in sorted(sections.keys() - self._warned):
            is_of_rule = sections[problem] == "security"
            summary = "has a cube rule that does not fit" if is_of_rule else "lacks one of its own measures"
            _logger.warning("query cube %r %s: %s", self._query_cube, summary, problem)
        self._warned = frozenset(sections)

    def _close_old_models(self) -> None:
        """Close the federated models that no query uses any more."""
        oldest = min(self._reading, default=self.view.serial)
        for serial, federated in tuple(self._old_models):
            if serial < oldest:
                self._old_models.remove((serial, federated))
                federated.close()

    def _notify(self) -> None:
        self._change_event.set()
        self._change_event = asyncio.Event()

    async def wait_until(self, condition: Callable[[], bool], timeout_s: float | None) -> bool:
        """Wait for a condition on the view or the peers, and return whether it holds in time."""
        try:
            async with asyncio.timeout(timeout_s):
                while not condition():
                    await self._change_event.wait()
        except TimeoutError:
            return False
        return True

    def _list_changed_branches(self, admitted: Admitted) -> set[str]:
        """Return the branches, including master, in which a new contribution may change results."""
        after = admitted.published.contribution
        all_branches = {MASTER, *self.view.topology.branches}
        if admitted.before is None:
            return all_branches | after.branches.keys()
        before = admitted.before.contribution
        names = before.branches.keys() | after.branches.keys()
        changed = {name for name in names if before.branches.get(name) != after.branches.get(name)}
        if before.version != after.version or before.masks != after.masks or before.behind != after.behind:
            changed |= all_branches
        return changed

    def _create_news(self, branch: str) -> CommitNews:
        versions = [self.view.newest.version_of(id_, branch) for id_ in self.view.published]
        return CommitNews(branch, max(versions, default=0), None)

    async def _find_differing(self, admitted: Admitted, view: View) -> list[object]:
        """Return the members that a data cube has just masked, and whose new owner has other rows."""
        if admitted.before is None or view.topology.gate.data_overlap:
            return []
        cube = admitted.published.contribution
        former_masks = admitted.before.contribution.masks
        deadline_s = asyncio.get_running_loop().time() + self.context.limits.mask_s / 2
        reader = DigestReader(self, deadline_s)
        members: list[object] = []
        for level in view.topology.applications[cube.application].levels:
            newly_masked = cube.masks.get(level, frozenset()).difference(former_masks.get(level, ()))
            differing = await UncountedRows(reader, view).find_differing(cube, level, newly_masked)
            members += map(member_json, sort_members(differing))
        if members:
            _logger.warning(
                "data cube '%s' has masked %d members whose new owner has other rows", cube.id, len(members)
            )
        return members[:MEMBERS_LISTED_MAX]

    async def _acknowledge(self, admitted: Admitted, view: View) -> None:
        """Confirm masks to a data cube after all queries that did not know them have ended."""
        serial = self.view.serial
        published = admitted.published
        differing = await self._find_differing(admitted, view)
        await self.wait_until(lambda: min(self._reading, default=serial) >= serial, None)
        contribution = published.contribution
        not_masked = None
        application = self.view.topology.applications.get(contribution.application)
        if application and (undivided := sorted(contribution.masks.keys() - set(application.levels))):
            not_masked = f"its data cubes are not divided by {', '.join(map(repr, undivided))}"
        await self.client.report(
            contribution.id, masks_version=published.masks_version, not_masked=not_masked, differing=differing
        )

    def __repr__(self) -> str:
        peers = ", ".join(f"{id_} {peer.phase}" for id_, peer in self.peers.items())
        return f"<DataCubeRegistry of {self._query_cube!r}: {peers}>"


def _find_contribution(view: View, data_cube: str) -> Contribution | None:
    return view.published[data_cube].contribution if data_cube in view.published else None


def _record_announcement(announcement: Announcement) -> CubeRecord:
    return CubeRecord(
        announcement.node,
        announcement.cube,
        announcement.application,
        "joined" if announcement.takes_part else "stopped",
        announcement.turn,
    )


def _without[T](by_id: Mapping[str, T], ids: Collection[str]) -> dict[str, T]:
    return {id_: value for id_, value in by_id.items() if id_ not in ids}


BranchMembers = dict[tuple[str, str], Mapping[str, "Members"]]


@dataclass(frozen=True, slots=True)
class Admitted:
    """An admitted contribution, and the one of the same data cube that was used before it."""

    published: Published
    before: Published | None

    @property
    def id(self) -> str:
        """The id of the data cube."""
        return str(self.published.contribution.id)

    @property
    def has_other_changes(self) -> bool:
        """True if anything but the rows has changed."""
        return self.before is None or self.before.state != self.published.state

    @property
    def has_new_masks(self) -> bool:
        """True if the data cube is new, or has changed its masks."""
        return self.before is None or self.before.masks_version != self.published.masks_version


class Admission:
    """Admits contributions of data cubes to one query cube.

    A contribution that fits is recorded in the consensus store and only then used for queries. One that does not fit
    waits, and the earlier one of its data cube stays in use. Rows that move are on two data cubes for a while, and the
    new one only fits when the old one gives them up. So both are admitted together, and no result lacks the rows.
    """

    def __init__(self, registry: DataCubeRegistry, make_model: MakeModel) -> None:
        self._registry = registry
        self._make_model = make_model
        self._waiting: dict[str, Published] = {}
        self._one_by_one = asyncio.Lock()

    async def admit(self, published: Published) -> list[Admitted] | str:
        """Admit a contribution, if necessary together with refused ones, or return why it is refused.

        Raises:
            ServiceUnavailableError: the decision cannot be stored now, or the members on branches could not be fetched.
        """
        self._add_waiting(published)
        if refusal := await self._check_new_masks(published):
            return str(refusal)
        async with self._one_by_one:
            if self._waiting.get(str(published.contribution.id)) is not published:
                return []  # it was admitted together with another one, or there is a newer one
            together = self._check_claims(published) or self._find_fitting(published)
            if isinstance(together, Refusal):
                if self._has_equal_rights(together):
                    await self._store(self._create_record(published))
                return str(together)
            branch_members: BranchMembers = {}
            for candidate in together:
                branch_members |= await self._fetch_branch_members(candidate)
            records = [self._create_record(candidate) for candidate in together if not candidate.contribution.edition]
            for record in records:
                if self._has_changed(record):
                    await self._store(record)
            return self._make_visible(together, branch_members)

    async def _store(self, record: RequirementRecord) -> None:
        context = self._registry.context
        await write_requirement(context.store, context.subjects, context.name, record)

    async def read_branches(self, refused: Published) -> BranchMembers:
        """Return the members on the branches of a refused commit, because queries read them anyway."""
        known = self._registry.view.published.get(str(refused.contribution.id))
        is_read = known is not None and known.stamp.incarnation == refused.stamp.incarnation
        return await self._fetch_branch_members(refused) if is_read and refused.contribution.branches else {}

    def is_waiting(self, published: Published) -> bool:
        """Return whether the data cube of a refused contribution has not been admitted meanwhile."""
        return str(published.contribution.id) in self._waiting

    def forget(self, data_cubes: Collection[str]) -> None:
        """Forget the waiting contributions of data cubes that have left or were admitted."""
        self._waiting = _without(self._waiting, data_cubes)
        refused = self._registry.view.refused
        if refused.keys() & data_cubes:
            self._registry.show(refused=_without(refused, data_cubes))

    def federated_model_of(self, topology: Topology) -> FederatedModel:
        """Return the federated model of a topology. It is the current one if nothing visible has changed.

        Raises:
            ModelError: the applications cannot be merged to one cube.
        """
        before = self._registry.view.topology
        same = topology.published_models == before.published_models and topology.differences == before.differences
        if same and _compute_digests(topology) == _compute_digests(before):
            return self._registry.view.federated
        return self._make_model(topology)

    def _check_claims(self, published: Published) -> Refusal | None:
        """Return the refusal of a new data cube with members of a required one that is not discovered yet."""
        new = published.contribution
        view = self._registry.view
        if str(new.id) in view.required or view.topology.gate.data_overlap:
            return None
        for record in view.undiscovered:
            if record.application != new.application:
                continue
            masks = view.masks.get(record.id, {})
            for level, recorded in (record.members or {}).items():
                offered = frozenset(map(member_json, new.answered(level, record.labels)))
                if duplicates := offered.intersection(recorded).difference(masks.get(level, ())):
                    return view.topology.gate.duplicate(new, DataCubeId(record.node, record.cube), level, duplicates)
        return None

    def _has_equal_rights(self, refusal: Refusal) -> bool:
        """Return whether a refused data cube took part before this query cube knew the one with the same members.

        Then it is unknown which of the two counts, so both are required.
        """
        registry = self._registry
        return (
            refusal.code == DUPLICATE_MEMBER
            and str(refusal.data_cube) in registry.taking_part - registry.view.required.keys()
            and str(refusal.other) not in registry.required_before
        )

    async def _check_new_masks(self, published: Published) -> Refusal | None:
        """Fetch the newest contributions of the other data cubes if more members are masked: they may have moved there.

        Returns:
            The refusal of the masks if an admitted data cube cannot read its newest members.

        Raises:
            MessengerError, RemoteError: an admitted data cube sends heartbeats, but not its contribution.
        """
        contribution = published.contribution
        registry = self._registry
        before = _find_contribution(registry.view, str(contribution.id)) or contribution
        if contribution.masks_at_most(before.masks):
            return None
        for id_, announced in tuple(registry.announced.items()):
            if announced.application != contribution.application or announced.id == contribution.id:
                continue
            await self._fetch_newer(id_)
            if announced.trouble and id_ in registry.view.published:
                reason = f"its masked members may be on '{id_}', whose newest members are not known:"
                return Refusal(contribution.id, registry.context.name, "NOT_TAKEN_OVER", reason, announced.trouble)
        return None

    async def _fetch_newer(self, id_: str) -> None:
        """Let the newest contribution of a data cube wait for its admission, unless it is in use already."""
        registry = self._registry
        try:
            if registry.is_heard(id_):
                newest = await registry.newest(id_)
                known = registry.view.published.get(id_)
                if known is None or newest.stamp != known.stamp:
                    self._add_waiting(newest)
        except UserError, FrameworkError:
            # Without heartbeats, queries that need it are refused.
            if id_ in registry.view.published and registry.is_heard(id_):
                raise

    def _add_waiting(self, published: Published) -> None:
        """Keep a contribution until it is admitted, unless a newer one is known."""
        id_ = str(published.contribution.id)
        waiting = self._waiting.get(id_)
        in_use = self._registry.view.published.get(id_)
        if not _is_older(published, waiting) and not _is_older(published, in_use):
            self._waiting[id_] = published

    def _make_visible(self, several: Sequence[Published], branch_members: BranchMembers) -> list[Admitted] | str:
        """Make admitted contributions visible.

        Data cubes may leave or change while the decision is stored, so this uses the view of now.
        """
        view = self._registry.view
        if any(map(self._registry.is_gone, several)):
            return []  # the next announcement causes another attempt
        topology = self._join(view.topology, several)
        if isinstance(topology, Refusal):
            return str(topology)
        try:
            federated = self.federated_model_of(topology)
        except ModelError as error:
            return str(error)
        new = {str(published.contribution.id): published for published in several}
        records = {
            id_: self._create_record(published, topology)
            for id_, published in new.items()
            if not published.contribution.edition
        }
        unchanged = view.published.keys() - new.keys()
        unchanged_members = {
            (id_, branch): held for (id_, branch), held in view.branch_members.items() if id_ in unchanged
        }
        self._registry.show(
            topology=topology,
            federated=federated,
            published={**view.published, **new},
            required={**view.required, **records},
            branch_members=unchanged_members | branch_members,
        )
        self.forget([*new])
        return [Admitted(published, view.published.get(id_)) for id_, published in new.items()]

    def _join(self, topology: Topology, several: Sequence[Published]) -> Topology | Refusal:
        """Return a topology in which these contributions replace the earlier ones of their data cubes."""
        if len(several) > 1:
            for published in several:
                topology = topology.left(published.contribution.id)
        for published in several:
            record = self._registry.view.required.get(str(published.contribution.id))
            is_required = record is not None and record.turn == published.turn
            joined = topology.joined(published.contribution, required=is_required)
            if isinstance(joined, Refusal):
                return joined
            topology = joined
        return topology

    def _find_fitting(self, published: Published) -> Sequence[Published] | Refusal:
        """Return the contributions that have to be admitted together, this one included, or the reason for none.

        Each further one is the newest of a data cube that conflicts in its earlier state, or that has members which the
        others give up.
        """
        together = {str(published.contribution.id): published}
        first_conflict: Refusal | None = None
        while (conflict := self._find_conflict(together)) is not None:
            first_conflict = first_conflict or conflict
            other = str(conflict.other)
            if other in together or other not in self._waiting:
                return first_conflict.because_of(conflict)
            together[other] = self._waiting[other]
        return tuple(together.values())

    def _find_conflict(self, together: Mapping[str, Published]) -> Refusal | None:
        """Return why some contributions cannot be admitted without a further one, None if they can."""
        before = self._registry.view.topology
        after = self._join(before, tuple(together.values()))
        if isinstance(after, Refusal):
            return after
        others = _without(self._waiting, together)
        return after.lost(before, (published.contribution for published in others.values()))

    async def _fetch_branch_members(self, published: Published) -> BranchMembers:
        """Return the members that a data cube holds on its branches. Only those of changed branches are fetched."""
        levels = [level.name for level in self._list_levels(published)]
        if not levels:
            return {}
        view = self._registry.view.newest
        contribution = published.contribution
        id_ = str(contribution.id)
        before = _find_contribution(view, id_)
        members: BranchMembers = {}
        for branch, version in contribution.branches.items():
            is_unchanged = before is not None and before.branches.get(branch) == version
            known = view.branch_members.get((id_, branch)) if is_unchanged else None
            members[id_, branch] = known or await self._registry.client.members(contribution, levels, branch, version)
        return members

    def _list_levels(self, published: Published, topology: Topology | None = None) -> Sequence[DistributingLevel]:
        """Return the distributing levels of a data cube."""
        if topology is None:
            alone = self._join(self._registry.view.topology, [published])
            topology = self._registry.view.topology if isinstance(alone, Refusal) else alone
        name = published.contribution.application
        return distributing_levels(topology.applications[name], topology.gate.applications[name])

    def _create_record(self, published: Published, topology: Topology | None = None) -> RequirementRecord:
        """Return the record that makes a data cube a required one."""
        contribution = published.contribution
        labels = {level.name: level.label for level in self._list_levels(published, topology)}
        return RequirementRecord(
            contribution.id.node,
            contribution.id.cube,
            contribution.application,
            published.turn,
            contribution.incarnation,
            contribution.version,
            self._list_recorded_members(contribution, labels),
            labels,
            tuple(sorted({*contribution.published_model.measure, *contribution.published_model.levels})),
        )

    def _list_recorded_members(
        self, contribution: Contribution, levels: Collection[str]
    ) -> Mapping[str, tuple[object, ...]]:
        """Return the members of each level as a record has them. They are sorted again only if they have changed."""
        view = self._registry.view
        id_ = str(contribution.id)
        before = _find_contribution(view, id_)
        stored = view.required.get(id_)
        is_unchanged = before is not None and all(before.held(level) is contribution.held(level) for level in levels)
        if is_unchanged and stored is not None and stored.members is not None:
            return stored.members
        return {level: tuple(sorted(map(member_json, contribution.held(level)), key=repr)) for level in levels}

    def _has_changed(self, record: RequirementRecord) -> bool:
        """Return whether the stored record of a data cube has to be written again."""
        written = self._registry.view.required.get(record.id)
        return written is None or replace(written, version=record.version) != record

    def __repr__(self) -> str:
        return f"<Admission to {self._registry.context.name!r}, {len(self._waiting)} waiting>"


def is_over(record: CubeRecord | None, turn: int) -> bool:
    """Return whether a data cube has left since the given turn."""
    if record is None or record.turn < turn:
        return False
    return record.turn > turn or record.state != "joined"


def _is_older(published: Published | None, other: Published | None) -> bool:
    """Return whether a contribution is an earlier one of the same running data cube."""
    if published is None or other is None or published.stamp.incarnation != other.stamp.incarnation:
        return False
    versions = (published.contribution.version, published.masks_version)
    return versions < (other.contribution.version, other.masks_version)


def _compute_digests(topology: Topology) -> list[str]:
    """Return digests of the published models. They include captions and formats, which equality ignores."""
    return [published_model.digest for published_model in topology.published_models.values()]
