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
from app_framework._internal.marks import BEHIND, REFUSED
from app_framework._internal.recent import RecentValues
from app_framework.database.commits.commit_listener import CommitFeed, CommitNews
from app_framework.database.errors import ModelError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.checks.digest_reader import DigestReader
from app_framework.distribution.checks.digests import weigh
from app_framework.distribution.checks.fact_audit import FactAudit
from app_framework.distribution.checks.uncounted_rows import UncountedRows
from app_framework.distribution.discovery.liveness import (
    AnnouncementReceived,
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
from app_framework.distribution.protocol.contribution import (
    DUPLICATE_MEMBER,
    Announcement,
    Contribution,
    DataCubeId,
    Refusal,
)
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
        required: by application, the nodes that must have joined before the first answer.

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
    """

    is_restricted = False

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
        found = {id_ for id_, peer in self.peers.items() if peer.phase == "discovering" and id_ not in view.published}
        return sorted(
            {
                announced.node
                for id_, announced in self.announced.items()
                if id_ in found and announced.application not in view.topology.applications
            }
        )

    def why_not(self, data_cube: str) -> str:
        """Return the reason why a data cube cannot be queried now."""
        if self.view.topology.gate.placement is not None:
            faults = "; ".join(f"{node} {why}" for node, why in find_faults(self)[1].items())
            return faults or "a branch of a placed table must be created on each of its nodes, and is lost with a disk"
        peer = self.peers.get(data_cube)
        record = self.view.required.get(data_cube)
        if record is not None and record.is_awaited:
            ids = [
                id_
                for id_, announced in self.announced.items()
                if (announced.node, announced.application) == (record.node, record.application)
            ]
            peer = next((self.peers[id_] for id_ in ids if id_ in self.peers), None)
        if peer is not None and peer.refused:
            return f"it is refused in its present state: {peer.refused}"
        return SILENT if data_cube in self.view.published else why_undiscovered([record] if record else [])

    async def has_changed(self, view: View, data_cubes: Collection[str], timeout_s: float) -> bool:
        """Wait until one of some data cubes has another contribution than in a view. Return whether it has in time."""
        return await self.wait_until(
            lambda: any(
                _find_contribution(self.view.newest, id_) != _find_contribution(view, id_) for id_ in data_cubes
            ),
            timeout_s,
        )

    def list_peers(self) -> list[QueryCubeRecord]:
        """Return the records of this query cube on all nodes."""
        return self._requirements.list_peers()

    def list_data_cubes(self, applications: Collection[str]) -> set[DataCubeId]:
        """Return the data cubes of some applications, also those that have left and may return."""
        known: list[CubeRecord | RequirementRecord] = [*self._requirements.list_cubes(), *self.view.required.values()]
        return {DataCubeId(each.node, each.cube) for each in known if each.cube and each.application in applications}

    def knows_version(self, node: str, branch: str, version: int) -> bool:
        """Return whether answers have the rows of a version of a node, or say that they lack them."""
        view = self.view
        records = [each for each in self._requirements.cubes.values() if each.node == node]
        ids = {
            each.id
            for each in records
            if each.state == "joined" and each.application in view.topology.gate.applications
        }
        ids |= {id_ for id_, each in self.announced.items() if each.node == node}
        if not ids:  # it has left, or has only tables for lookups
            return bool(records) or any(each.node == node for each in self.list_peers())
        return all(self.has_reached(id_, branch, version) for id_ in ids)

    def has_reached(self, data_cube: str, branch: str, version: int) -> bool:
        """Return the same as `knows_version` for one data cube."""
        known = self.view.refused.get(data_cube) or _find_contribution(self.view, data_cube)
        if known is None or data_cube in self.view.unread:
            return data_cube in self.view.unread
        # Master and branches share one sequence of versions, and a contribution has all commits up to that of master.
        own = [*known.branches.values()] if branch == BRANCH_LEVEL else [known.branches.get(branch, 0)]
        return max([known.version, *own]) >= version

    def report_change(self) -> None:
        """Let the continuous queries of all branches run again."""
        self.feed.tell({self._branch(name) for name in (MASTER, *self.view.newest.topology.branches)})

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
        self._requirements.note_announced(
            CubeRecord(
                announcement.node,
                announcement.cube,
                announcement.application,
                "joined" if announcement.takes_part else "stopped",
                announcement.turn,
            )
        )
        if not announcement.takes_part:
            if known is None or known.turn <= announcement.turn:
                self._leave(announcement.node, announcement.cube)
                self._tasks.start(
                    self._requirements.forget(announcement.node, announcement.cube, announcement.turn), "leaving"
                )
            return
        if is_over(self._requirements.cubes.get(id_), announcement.turn):
            return  # sent before it left
        before = self.announced.get(id_)
        self.announced[id_] = announcement
        if before is not None and before.trouble and not announcement.trouble:
            self._try_again()
        if self.view.topology.gate.placement is not None:  # a copy that still loads is told from a dead one
            self.beacon.hear(id_)
            if not announcement.state:
                self._apply(id_, Lost())
        if announcement.state:
            self.beacon.hear(id_)
            self._apply(id_, AnnouncementReceived(announcement.stamp))
        elif id_ not in self.peers:
            self.peers[id_] = Peer("refused")  # it has not been able to read its members yet
        if announcement.trouble and self.peers[id_].refused != announcement.trouble:
            self.peers[id_] = replace(self.peers[id_], refused=announcement.trouble)
        self._note_unread(id_)

    def _note_unread(self, id_: str) -> None:
        """Let answers say if a data cube may have commits that they lack, because its contribution cannot be read."""
        announced = self.announced.get(id_)
        peer = self.peers.get(id_)
        unread = None
        if announced is not None and peer is not None:
            if announced.trouble or (peer.refused and id_ not in self.view.refused):
                unread = UnreadCube(announced.node, announced.application, REFUSED)
            elif id_ in self._unfetched:
                unread = UnreadCube(announced.node, announced.application, BEHIND)
        if unread != self.view.unread.get(id_):
            others = {name: each for name, each in self.view.unread.items() if name != id_}
            self.show(unread={**others, id_: unread} if unread else others)
            self.report_change()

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
        if self.view.topology.gate.placement is not None:  # queries need parts, and no particular node
            return
        for id_ in required:
            self.peers.setdefault(id_, Peer())
        gone = [id_ for id_, peer in self.peers.items() if peer.phase == "required" and id_ not in required]
        for id_ in gone:
            del self.peers[id_]
        if gone:
            self._try_again()
        masks = {id_: cube.masks for id_, cube in cubes.items() if cube.masks}
        if (dict(required), masks) != (dict(self.view.required), self.view.masks):
            self.show(required=dict(required), masks=masks)

    def _leave(self, node: str, cube: str) -> None:
        data_cube = DataCubeId(node, cube)
        id_ = str(data_cube)
        self.client.fail_queries(id_)
        self.peers.pop(id_, None)
        self.announced.pop(id_, None)
        self.beacon.forget(id_)
        self.taking_part -= {id_}
        self._cancel_fetch(id_)
        published = {name: each for name, each in self.view.published.items() if name != id_}
        required = {name: each for name, each in self.view.required.items() if name != id_}
        if id_ in self.view.published or id_ in self.view.required:
            topology = self.view.topology.left(data_cube)
            self.show(
                topology=topology,
                federated=self._admission.federated_model_of(topology),
                published=published,
                required=required,
            )
            _logger.info("data cube '%s' has left query cube %r", id_, self._query_cube)
        self._admission.forget([id_])
        self._unfetched.discard(id_)
        self._note_unread(id_)
        self.report_change()
        self._try_again()

    async def _tick(self) -> None:
        """Look for silent data cubes, and begin the work that is due."""
        while True:
            await asyncio.sleep(self.context.limits.suspect_s / CHECKS_PER_SUSPECT_TIME)
            for id_ in filter(self.beacon.is_silent, tuple(self.peers)):
                self._apply(id_, Lost())
            self.writes.save_due(self.is_heard)
            self.audit.start_due()

    def _apply(self, id_: str, event: Event) -> None:
        before = self.peers.get(id_)
        if before is None and not isinstance(event, AnnouncementReceived):
            return  # it has left
        before = before or Peer()
        after, effects = step(before, event)
        self.peers[id_] = after
        for effect in effects:
            if isinstance(effect, FailQueries):
                _logger.warning("data cube '%s' does not answer query cube %r", id_, self._query_cube)
                self.client.fail_queries(id_)
            elif isinstance(effect, Fetch):
                self._cancel_fetch(id_)
                self._fetching[id_] = self._tasks.start(self._fetch(id_, effect), f"discovery of '{id_}'")
        if after.phase != before.phase:
            self._notify()
            if "suspect" in (before.phase, after.phase) and id_ in self.view.published:
                # Continuous queries fail from now on, or can be answered again.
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
        known = self.view.published.get(id_)
        try:
            if known is not None and (known.stamp.incarnation, known.state) == (
                fetch.stamp.incarnation,
                fetch.stamp.state,
            ):
                # Only rows have changed, so the members need not be fetched.
                announced = self.announced.get(id_)
                since = announced.unchanged_since if announced and announced.stamp == fetch.stamp else 0
                later = replace(known.contribution, version=fetch.stamp.version, unchanged_since=since)
                published = replace(known, contribution=later)
            else:
                published = await self.newest(id_)
            await self._accept(id_, published)
        except (InvalidContributionError, TooManyMembersError, PartTooLargeError) as error:
            # It would be the same again, until the data cube announces another one.
            _logger.error("the contribution of data cube '%s' cannot be used: %s", id_, error)
            self._apply(id_, Refused(fetch.stamp, str(error)))
        except (UserError, FrameworkError) as error:
            _logger.warning("the contribution of data cube '%s' could not be fetched: %s", id_, error)
            self._unfetched.add(id_)
            self._note_unread(id_)
            self._apply(id_, FetchFailed())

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
        admitted = await self._admission.admit(published)
        if isinstance(admitted, str):
            branch_members = await self._admission.read_branches(published)
            if self._admission.is_waiting(published):
                self._refuse(id_, published, admitted, branch_members)
            else:
                self._apply(id_, FetchFailed())
            return
        for each in admitted:
            refused = self.peers[each.id].refused is not None
            self._apply(each.id, Discovered(each.published.stamp))
            self.feed.tell(self._changed(each.before, each.published))
            if refused or each.before is None or each.before.masks_version != each.published.masks_version:
                self._tasks.start(self._acknowledge(each, self.view), f"masks of '{each.id}'")
        if id_ not in {each.id for each in admitted}:
            self._apply(id_, FetchFailed())
        if any(each.has_other_changes for each in admitted):
            self._try_again()

    def _try_again(self) -> None:
        """Fetch refused contributions once more, because the reason may be gone."""
        for id_ in tuple(self.peers):
            self._apply(id_, Retry())

    def _refuse(self, id_: str, published: Published, reason: str, branch_members: BranchMembers) -> None:
        if self.peers.get(id_, Peer()).refused != reason:
            _logger.error("%s", reason)
        if self.view.refused.get(id_) != published.contribution:
            # Masked members may have moved to it, so answers and other refusals depend on it.
            self.show(
                refused={**self.view.refused, id_: published.contribution},
                branch_members={**self.view.branch_members, **branch_members},
            )
            self.report_change()
            self._try_again()
        self._apply(id_, Refused(published.stamp, reason))
        record = self.view.required.get(id_)
        if record is not None and record.turn < published.turn:
            # It had left, has returned, and does not fit any more. The other data cubes continue to answer without it.
            self._tasks.start(self._requirements.forget(record.node, record.cube, record.turn), "leaving")
        # While an earlier contribution is in use, the data cube is told that its newest masks are not.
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
        if self.view.topology.is_complete:
            problems = {str(each): each.path[0] for each in self.view.federated.problems}
            for problem in sorted(problems.keys() - self._warned):
                of_rule = problems[problem] == "security"
                what = "has a cube rule that does not fit" if of_rule else "lacks one of its own measures"
                _logger.warning("query cube %r %s: %s", self._query_cube, what, problem)
            self._warned = frozenset(problems)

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

    def _changed(self, known: Published | None, published: Published) -> set[CommitNews]:
        after = published.contribution
        before = known.contribution if known is not None else None
        names = {name for name, version in after.branches.items() if not before or before.branches.get(name) != version}
        names |= before.branches.keys() - after.branches.keys() if before else set()
        if before is None or (before.version, before.masks, before.behind) != (
            after.version,
            after.masks,
            after.behind,
        ):
            names |= {MASTER, *self.view.topology.branches}
        return {self._branch(name) for name in names}

    def _branch(self, name: str) -> CommitNews:
        versions = [self.view.newest.version_of(id_, name) for id_ in self.view.published]
        return CommitNews(name, max(versions, default=0), None)

    async def _find_differing(self, admitted: Admitted, view: View) -> list[object]:
        """Return the members that a data cube has just masked, and whose new owner has other rows."""
        cube = admitted.published.contribution
        found = list[object]()
        if admitted.before is None or view.topology.gate.data_overlap:
            return found
        reader = DigestReader(self, asyncio.get_running_loop().time() + self.context.limits.mask_s / 2)
        for level in view.topology.applications[cube.application].levels:
            masked = cube.masks.get(level, frozenset()).difference(admitted.before.contribution.masks.get(level, ()))
            found += map(
                member_json, sort_members(await UncountedRows(reader, view).find_differing(cube, level, masked))
            )
        if found:
            _logger.warning("data cube '%s' has masked %d members whose new owner has other rows", cube.id, len(found))
        return found[:MEMBERS_LISTED_MAX]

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


class Admission:
    """Admits contributions of data cubes to one query cube.

    A contribution that fits is recorded in the consensus store and only then used for answers. One that does not fit
    waits, and the earlier one of its data cube stays in use. Rows that move are on two data cubes for a while, and the
    new one only fits when the old one gives them up. So both are admitted together, and no answer lacks the rows.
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
        id_ = str(published.contribution.id)
        context = self._registry.context
        self._keep(published)
        if unknown := await self._find_masked(published):
            return str(unknown)
        async with self._one_by_one:
            if self._waiting.get(id_) is not published:
                return []  # it was admitted together with another one, or there is a newer one
            together = self._claimed(published) or self._fitting(published)
            if isinstance(together, Refusal):
                if self._has_equal_rights(together):
                    await write_requirement(context.store, context.subjects, context.name, self._record(published))
                return str(together)
            branch_members: BranchMembers = {}
            for each in together:
                branch_members |= await self._branch_members(each)
            records = [self._record(each) for each in together if not each.contribution.edition]
            for record in records:
                if self._has_changed(record):
                    await write_requirement(context.store, context.subjects, context.name, record)
            return self._make_visible(together, branch_members)

    async def read_branches(self, refused: Published) -> BranchMembers:
        """Return the members on the branches of a refused commit, because queries read them anyway."""
        known = self._registry.view.published.get(str(refused.contribution.id))
        is_read = known is not None and known.stamp.incarnation == refused.stamp.incarnation
        return await self._branch_members(refused) if is_read and refused.contribution.branches else {}

    def is_waiting(self, published: Published) -> bool:
        """Return whether the data cube of a refused contribution has not been admitted meanwhile."""
        return str(published.contribution.id) in self._waiting

    def forget(self, data_cubes: Collection[str]) -> None:
        """Forget the waiting contributions of data cubes that have left or were admitted."""
        self._waiting = {id_: each for id_, each in self._waiting.items() if id_ not in data_cubes}
        refused = self._registry.view.refused
        if refused.keys() & data_cubes:
            self._registry.show(refused={id_: each for id_, each in refused.items() if id_ not in data_cubes})

    def federated_model_of(self, topology: Topology) -> FederatedModel:
        """Return the federated model of a topology. It is the current one if nothing visible has changed.

        Raises:
            ModelError: the applications cannot be merged to one cube.
        """
        before = self._registry.view.topology
        same = topology.outlines == before.outlines and topology.differences == before.differences
        if same and _digests(topology) == _digests(before):
            return self._registry.view.federated
        return self._make_model(topology)

    def _claimed(self, published: Published) -> Refusal | None:
        """Return the refusal of a new data cube with members of a required one that is not discovered yet."""
        new = published.contribution
        view = self._registry.view
        claims = () if str(new.id) in view.required or view.topology.gate.data_overlap else view.undiscovered
        for record in claims:
            if record.application == new.application:
                for level, members in (record.members or {}).items():
                    both = frozenset(map(member_json, new.answered(level, record.labels))).intersection(members)
                    if both := both.difference(view.masks.get(record.id, {}).get(level, ())):
                        return view.topology.gate.duplicate(new, DataCubeId(record.node, record.cube), level, both)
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

    async def _find_masked(self, published: Published) -> Refusal | None:
        """Fetch the newest contributions of the other data cubes if more members are masked: they may have moved there.

        Returns:
            The refusal of the masks if an admitted data cube cannot read its newest members.

        Raises:
            MessengerError, RemoteError: an admitted data cube sends heartbeats, but not its contribution.
        """
        contribution = published.contribution
        registry = self._registry
        before = registry.view.published.get(str(contribution.id))
        masks = before.contribution.masks if before else contribution.masks
        if contribution._masks_at_most(masks):
            return None
        for id_, announced in tuple(registry.announced.items()):
            if announced.application != contribution.application or announced.id == contribution.id:
                continue
            try:
                newest = await registry.newest(id_) if registry.is_heard(id_) else None
                known = registry.view.published.get(id_)
                if newest is not None and (known is None or newest.stamp != known.stamp):
                    self._keep(newest)
            except (UserError, FrameworkError):
                # Without heartbeats, queries that need it are refused.
                if id_ in registry.view.published and registry.is_heard(id_):
                    raise
            if announced.trouble and id_ in registry.view.published:
                reason = f"its masked members may be on '{id_}', whose newest members are not known:"
                return Refusal(contribution.id, registry.context.name, "NOT_TAKEN_OVER", reason, announced.trouble)
        return None

    def _keep(self, published: Published) -> None:
        """Keep a contribution until it is admitted, unless a newer one is known."""
        id_ = str(published.contribution.id)
        if not any(_is_older(published, each.get(id_)) for each in (self._waiting, self._registry.view.published)):
            self._waiting[id_] = published

    def _make_visible(self, several: Sequence[Published], branch_members: BranchMembers) -> list[Admitted] | str:
        """Make admitted contributions visible.

        Data cubes may leave or change while the decision is stored, so this uses the view of now.
        """
        view = self._registry.view
        if any(map(self._registry.is_gone, several)):
            return []  # the next announcement causes another attempt
        topology = self._joined(view.topology, several)
        if isinstance(topology, Refusal):
            return str(topology)
        try:
            federated = self.federated_model_of(topology)
        except ModelError as error:
            return str(error)
        admitted = [Admitted(each, view.published.get(str(each.contribution.id))) for each in several]
        required = [each for each in admitted if not each.published.contribution.edition]
        self._registry.show(
            topology=topology,
            federated=federated,
            published={**view.published, **{each.id: each.published for each in admitted}},
            required={**view.required, **{each.id: self._record(each.published, topology) for each in required}},
            branch_members={
                key: held
                for key, held in view.branch_members.items()
                if key[0] in view.published.keys() - {each.id for each in admitted}
            }
            | branch_members,
        )
        self.forget([each.id for each in admitted])
        return admitted

    def _joined(self, topology: Topology, several: Sequence[Published]) -> Topology | Refusal:
        """Return a topology in which these contributions replace the earlier ones of their data cubes."""
        if len(several) > 1:
            for each in several:
                topology = topology.left(each.contribution.id)
        for each in several:
            record = self._registry.view.required.get(str(each.contribution.id))
            required = record is not None and record.turn == each.turn
            joined = topology.joined(each.contribution, required=required)
            if isinstance(joined, Refusal):
                return joined
            topology = joined
        return topology

    def _fitting(self, published: Published) -> Sequence[Published] | Refusal:
        """Return the contributions that have to be admitted together, this one included, or the reason for none.

        Each further one is the newest of a data cube that conflicts in its earlier state, or that has members which the
        others give up.
        """
        together = {str(published.contribution.id): published}
        before = self._registry.view.topology
        first: Refusal | None = None
        while True:
            topology = self._joined(before, tuple(together.values()))
            if isinstance(topology, Refusal):
                problem: Refusal | None = topology
            else:
                waiting = (each.contribution for id_, each in self._waiting.items() if id_ not in together)
                problem = topology.lost(before, waiting)
            if problem is None:
                return tuple(together.values())
            first = first or problem
            other = str(problem.other)
            if other in together or other not in self._waiting:
                return first.because_of(problem)
            together[other] = self._waiting[other]

    async def _branch_members(self, published: Published) -> BranchMembers:
        """Return the members that a data cube holds on its branches. Only those of changed branches are fetched."""
        view = self._registry.view.newest
        contribution = published.contribution
        id_ = str(contribution.id)
        before = view.published.get(str(contribution.id))
        kept: BranchMembers = {}
        levels = [level.name for level in self._levels(published)]
        if levels:
            for branch, version in contribution.branches.items():
                same = before is not None and before.contribution.branches.get(branch) == version
                held = view.branch_members.get((id_, branch)) if same else None
                kept[id_, branch] = held or await self._registry.client.members(contribution, levels, branch, version)
        return kept

    def _levels(self, published: Published, topology: Topology | None = None) -> Sequence[DistributingLevel]:
        """Return the distributing levels of a data cube."""
        if topology is None:
            alone = self._joined(self._registry.view.topology, [published])
            topology = self._registry.view.topology if isinstance(alone, Refusal) else alone
        name = published.contribution.application
        return distributing_levels(topology.applications[name], topology.gate.applications[name])

    def _record(self, published: Published, topology: Topology | None = None) -> RequirementRecord:
        contribution = published.contribution
        view = self._registry.view
        labels = {level.name: level.label for level in self._levels(published, topology)}
        before = view.published.get(str(contribution.id))
        written = view.required.get(str(contribution.id))
        same = before is not None and all(before.contribution.held(each) is contribution.held(each) for each in labels)
        if written is not None and written.members is not None and same:
            members: Mapping[str, tuple[object, ...]] = written.members
        else:
            members = {each: tuple(sorted(map(member_json, contribution.held(each)), key=repr)) for each in labels}
        return RequirementRecord(
            contribution.id.node,
            contribution.id.cube,
            contribution.application,
            published.turn,
            contribution.incarnation,
            contribution.version,
            members,
            labels,
            tuple(sorted({*contribution.outline.measure, *contribution.outline.levels})),
        )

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


def _digests(topology: Topology) -> list[str]:
    """Return digests of the published models. They include captions and formats, which equality ignores."""
    return [outline.digest for outline in topology.outlines.values()]
