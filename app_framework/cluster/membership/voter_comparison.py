"""Comparison of the voters' store with the copy of a node, which finds metadata that a majority has forgotten.

Raft assumes that no disk goes back in time. If most voters return from snapshots of their machines, they continue from
an earlier state and give out its revisions again. Only a node that kept its disk can notice that. So every node records
its start in an entry that is never changed. A copy that has followed the store beyond that revision and lacks the entry
has followed another history. Two histories are never merged: the node stops, and an operator chooses one (`recovery`).
"""

from __future__ import annotations

import asyncio
import heapq
import json
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.membership.lost_decisions import STARTS_RETAINED
from app_framework.cluster.state.registry import KEY
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import change_record
from app_framework.cluster.store.snapshot import VOTER_STARTS, Snapshot
from app_framework.errors import FrameworkError, UserError

_logger = logging.getLogger("app_framework.cluster.voter_comparison")

NEWEST_COMPARED = 4
"""The number of newest entries that are compared, too. Stored copies may be older than any recorded start."""
COMPARE_EVERY_S = 3.0
INTERRUPTED_S = 2 * COMPARE_EVERY_S
"""The time between two comparisons that shows a pause or an outage, during which voters may have been restored."""
RETRY_S = 0.1
UNREACHABLE = (FrameworkError, UserError, OSError)


async def wait_for_fork(store: ConsensusStore, known: Callable[[], Snapshot | None], agreed: asyncio.Event) -> Snapshot:
    """Compare the store with the node's copy regularly, and return the copy once they have different histories.

    Args:
        store: the store of the voters.
        known: returns the copy.
        agreed: set after the first comparison that finds no difference.
    """
    loop = asyncio.get_running_loop()
    compared_s = loop.time()
    while True:
        # Once the store responds again, the node's copy follows it, and another history would mix with its own. So this
        # copy is kept until the result is certain.
        copy = known()
        is_forked = await retry(partial(has_forked, store, copy))
        if not is_forked and loop.time() - compared_s > INTERRUPTED_S:
            is_forked = await retry(partial(has_forked, store, copy, confirms_starts=True))
        if is_forked and copy is not None:
            return copy
        compared_s = loop.time()
        agreed.set()
        await asyncio.sleep(COMPARE_EVERY_S)


async def record_start(store: ConsensusStore, start: str) -> None:
    """Write the entry of a start, and add its revision to the list of starts. The call may be repeated."""
    key = f"{VOTER_STARTS}.{start}"
    with suppress(ConflictError):  # an earlier attempt has written it
        await store.create(key, b"")
    (written,) = await store.read([key])
    dropped: list[str] = []

    def add(entry: Entry | None) -> bytes:
        starts = [*(_read_starts(entry) | ({start: written.revision} if written else {})).items()]
        dropped[:] = [id_ for id_, _ in starts[:-STARTS_RETAINED]]
        return json.dumps(dict(starts[-STARTS_RETAINED:])).encode()

    await change_record(store, VOTER_STARTS, add)
    for id_ in dropped:
        await change_record(store, f"{VOTER_STARTS}.{id_}", lambda _: None)


async def has_forked(store: ConsensusStore, known: Snapshot | None, *, confirms_starts: bool = False) -> bool:
    """Return whether the store has another history than a copy, which was taken before the call.

    Args:
        store: the store of the voters.
        known: the copy.
        confirms_starts: whether to read the starts through the majority. After a pause, the node's own server may still
            respond as the leader, and agree with the copy.
    """
    if known is None:
        return False
    mine = {entry.key: entry.revision for entry in known.entries}
    keys = [*dict.fromkeys([VOTER_STARTS, KEY, *heapq.nlargest(NEWEST_COMPARED, mine, key=mine.__getitem__)])]
    seen = {*mine, *known.deleted}
    own_starts = _read_starts(known.entry(VOTER_STARTS))

    def differs(found: Sequence[Entry | None]) -> bool:
        starts = _read_starts(found[0])
        oldest = max([*starts.values()][: STARTS_RETAINED // 2]) if len(starts) >= STARTS_RETAINED else 0
        return (
            any(revision <= known.followed and f"{VOTER_STARTS}.{id_}" not in seen for id_, revision in starts.items())
            or any(id_ not in starts and revision > oldest for id_, revision in own_starts.items())
            or any(entry.revision < mine.get(entry.key, 0) for entry in found if entry is not None)
        )

    # A former leader may give outdated responses. As a rule, only a difference is worth a confirming write.
    found = await store.read([VOTER_STARTS]) if confirms_starts else [await store.get(key) for key in keys]
    return differs(found) and differs(await store.read(keys))


def _read_starts(entry: Entry | None) -> dict[str, int]:
    """Return the revision of each start by its id, the oldest first."""
    return json.loads(entry.value) if entry is not None else {}


async def retry[T](work: Callable[[], Awaitable[T]]) -> T:
    """Call a function until the store responds."""
    while True:
        try:
            return await work()
        except UNREACHABLE as error:
            _logger.debug("the cluster metadata is compared later: %s", error)
            await asyncio.sleep(RETRY_S)
