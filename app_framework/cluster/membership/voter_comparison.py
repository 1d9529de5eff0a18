"""Comparison of the voters' store with the copy of a node, which finds decisions that a majority has forgotten.

Raft assumes that no disk goes back in time. If most voters return from snapshots of their machines, they continue from
an earlier state and give out its revisions again. Only a node that kept its disk can notice that. So every node records
its start in an entry that is never changed. A copy that has followed the store beyond that revision and lacks the entry
has followed another history.
"""

from __future__ import annotations

import asyncio
import heapq
import json
import logging
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from app_framework.cluster.backends.interface import ClusterBackend, QuorumStore
from app_framework.cluster.errors import ConflictError
from app_framework.cluster.membership.conflicts import DECISIONS, EARLIER_DISKS, keep_entries
from app_framework.cluster.membership.lost_decisions import STARTS_KEPT, mark_folders_ahead, restore_lost_entries
from app_framework.cluster.state.registry import KEY
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import change_record
from app_framework.cluster.store.snapshot import PASSING, VOTER_STARTS, Snapshot
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.voter_comparison")

RESTORED = f"{VOTER_STARTS}.restored"
"""The key of the revision up to which lost decisions were restored, so that a second node does not repeat it."""
NEWEST_COMPARED = 4
"""The number of newest entries that are compared, too. Nodes of earlier versions do not record their starts."""
COMPARE_EVERY_S = 3.0
RETRY_S = 0.1
UNREACHABLE = (FrameworkError, UserError, OSError)


class VoterComparison:
    """Records the start of a node, compares the voters' store with its copy, and restores what the store has lost.

    Args:
        node: the name of this node.
        store: the store of the voters.
        backend: the cluster backend.
        known: returns the copy of this node.
        folder: the folder for files with conflicts.

    Attributes:
        done: set while the store has all decisions that this node knows.
    """

    def __init__(
        self, node: str, store: QuorumStore, backend: ClusterBackend, known: Callable[[], Snapshot | None], folder: Path
    ) -> None:
        self.done = asyncio.Event()
        self._node = node
        self._store = store
        self._backend = backend
        self._known = known
        self._folder = folder
        self._start = secrets.token_hex(8)
        self._restored = 0

    async def run(self) -> None:
        """Compare at once and then regularly, until cancelled. The other nodes may go back while this one runs."""
        if not self.done.is_set():
            await _repeat(lambda: record_start(self._store, self._start))
        while True:
            try:
                await self._compare(self._known())
            except UNREACHABLE:
                # Once the store answers again, the copy follows it, and another history would replace the own one.
                await _repeat(partial(self._compare, self._known()))
            self.done.set()
            await asyncio.sleep(COMPARE_EVERY_S)

    async def _compare(self, known: Snapshot | None) -> None:
        since = await find_fork(self._store, known, after=self._restored) if known is not None else None
        if known is None or since is None:
            return
        self.done.clear()
        had = [each for each in known.entries if each.key.partition(".")[0] not in PASSING]
        path = await asyncio.to_thread(keep_entries, self._folder, EARLIER_DISKS, had)
        _logger.error(
            "most voting nodes have started from old snapshots, which lack decisions of the cluster. The decisions "
            "that this node had are saved in %s, and the lost ones are written again", path,
        )  # fmt: skip
        # The servers do not notice that their copies differ, so this one would answer with the lost history.
        await self._backend.replace_copies("its copy has decisions that the other voters have lost")
        await _repeat(lambda: self._restore(known, since))
        await _repeat(lambda: mark_folders_ahead(self._store, known, self._node))
        self._restored = known.revision

    async def _restore(self, known: Snapshot, since: int) -> None:
        await self._store.continue_after(known.revision)
        present = {entry.key: entry for entry in await self._store.entries()}
        restored = int(present[RESTORED].value) if RESTORED in present else 0
        since = restored if restored > since else _narrow_fork(since, known, present)
        if since >= known.revision:
            return
        returned = await restore_lost_entries(self._store, known, present, since)
        _logger.warning("the cluster has %d of its lost decisions again", returned.count)
        if returned.others:
            path = await asyncio.to_thread(keep_entries, self._folder, DECISIONS, returned.others)
            _logger.warning(
                "%d decisions have changed since, and their other values are kept in %s", len(returned.others), path
            )
        await change_record(
            self._store, RESTORED, lambda entry: b"%d" % max(known.revision, int(entry.value) if entry else 0)
        )


async def record_start(store: ConsensusStore, start: str) -> None:
    """Write the entry of a start, and add its revision to the list of starts. The call may be repeated."""
    key = f"{VOTER_STARTS}.{start}"
    with suppress(ConflictError):  # an earlier attempt has written it
        await store.create(key, b"")
    (written,) = await store.read([key])
    dropped: list[str] = []

    def add(entry: Entry | None) -> bytes:
        starts = [*(_starts(entry) | ({start: written.revision} if written else {})).items()]
        dropped[:] = [id_ for id_, _ in starts[:-STARTS_KEPT]]
        return json.dumps(dict(starts[-STARTS_KEPT:])).encode()

    await change_record(store, VOTER_STARTS, add)
    for id_ in dropped:
        await change_record(store, f"{VOTER_STARTS}.{id_}", lambda _: None)


async def find_fork(store: ConsensusStore, known: Snapshot, *, after: int = 0) -> int | None:
    """Return a revision after which the store and a copy have different histories; None if they have the same.

    Args:
        store: the store.
        known: the copy, which was taken before the call.
        after: the revision up to which differences are settled already, unless the store has lost that, too.
    """
    mine = {entry.key: entry for entry in known.entries}
    newest = heapq.nlargest(NEWEST_COMPARED, mine, key=lambda key: mine[key].revision)
    keys = [*dict.fromkeys([VOTER_STARTS, *[RESTORED] * bool(after), KEY, *newest])]

    def differences(found: Sequence[Entry | None]) -> list[int]:
        starts = _starts(found[0])
        unseen = [
            revision
            for id_, revision in starts.items()
            if revision <= known.followed and (key := f"{VOTER_STARTS}.{id_}") not in mine and key not in known.deleted
        ]
        oldest = max([*starts.values()][: STARTS_KEPT // 2]) if len(starts) >= STARTS_KEPT else 0
        forgotten = [
            revision
            for id_, revision in _starts(mine.get(VOTER_STARTS)).items()
            if id_ not in starts and revision > oldest
        ]
        undone = [mine[each.key].revision for each in found if each is not None and _is_undone(each, mine)]
        settled = min(after, int(found[1].value)) if after and found[1] is not None else 0
        return [revision for revision in (*unseen, *forgotten, *undone) if revision > settled]

    # A former leader may give outdated answers. Only a difference is worth the writes that confirm them.
    if not differences([await store.get(key) for key in keys]):
        return None
    confirmed = differences(await store.read(keys))
    return min(confirmed) - 1 if confirmed else None


def _narrow_fork(since: int, known: Snapshot, present: Mapping[str, Entry]) -> int:
    """Return the last revision before the first difference, which the whole content shows more exactly."""
    mine = {entry.key: entry for entry in known.entries}
    shared = max((each.revision for each in known.entries if present.get(each.key) == each), default=0)
    lost = [mine[key].revision for key, each in present.items() if _is_undone(each, mine)]
    lost += [each.revision for each in known.entries if each.key not in present and each.revision > shared]
    lost += [revision for key, revision in known.deleted.items() if key in present and present[key].revision < revision]
    return min([since, *(revision - 1 for revision in lost)])


def _is_undone(present: Entry, mine: Mapping[str, Entry]) -> bool:
    """Return whether the store has an earlier write of an entry than the copy, or another one in the same revision."""
    former = mine.get(present.key)
    if former is None or present.revision > former.revision:
        return False
    # The copy has the registry as this version writes it, which may be other bytes.
    return present.revision < former.revision or (present.key != KEY and present.value != former.value)


def _starts(entry: Entry | None) -> dict[str, int]:
    """Return the revision of each start by its id, the oldest first."""
    return json.loads(entry.value) if entry is not None else {}


async def _repeat(work: Callable[[], Awaitable[None]]) -> None:
    while True:
        try:
            return await work()
        except UNREACHABLE as error:
            _logger.debug("the decisions are compared later: %s", error)
            await asyncio.sleep(RETRY_S)
