"""The state machine of continuous queries: a query is rerun after commits while it has followers. It is pure.

One `Watch` stands for one query with all its followers. After a commit that may change the result, the query runs
again. Only one run is active at a time, and commits during a run are combined. Each follower receives the difference
from its last message, as removed and inserted rows. It receives one message at a time, so a slow follower skips
outdated results.

>>> watch, effects = step(Watch(), Subscribed("ana"), now_s=0.0)
>>> effects
(RunQuery(since=None, tables=None),)
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from types import MappingProxyType

from app_framework._internal.backoff import backoff_delay
from app_framework._internal.result_warnings import has_faults
from app_framework._internal.tabular.rows import Row
from app_framework.database.commits.commit_listener import CommitNews
from app_framework.olap.cellset import CellSet

Follower = str
RETRY_S, RETRY_MAX_S = 1.0, 30.0
"""After a temporary failure the query runs again: first after `RETRY_S`, then after twice as long, up to a maximum.

A commit ends this backoff, and so does the return of a data cube, which a query cube reports as a commit.
"""


@dataclass(frozen=True, slots=True)
class FollowerState:
    """One follower of a query."""

    paused: bool = False  # whether the follower wants no messages at present
    busy: bool = False  # whether a message to it is being delivered
    answer: CellSet | None = None  # the result that it has; None if it has none
    version: int = 0  # the newest version for which it knows that its result is true
    failure: Exception | None = None  # the failure that was reported to it
    awaited_runs: int = 0  # the number of runs that must end before its first message


@dataclass(frozen=True, slots=True)
class Watch:
    """A query with all its followers."""

    # The followers by name.
    followers: Mapping[Follower, FollowerState] = field(default_factory=lambda: MappingProxyType({}))
    answer: CellSet | None = None  # the newest result
    version: int = 0  # the newest version for which the result is known to be true
    tables: frozenset[str] | None = None  # the tables that the query reads; None if they are not known
    running: bool = False  # whether the query is running
    news: CommitNews | None = None  # the commits since it last started to run
    next_s: float = 0.0  # the time before which it must not run again
    retry_s: float = 0.0  # after a temporary failure, the time at which it runs again even without a commit
    pace_s: float = 0.0  # the shortest time between two runs
    failure: Exception | None = None  # the reason why there is no newer result
    failures: int = 0  # the number of failures in a row

    @property
    def wanted(self) -> bool:
        """Return whether any follower wants messages."""
        return any(not follower.paused for follower in self.followers.values())


# ---- events ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class FollowerEvent:
    """A change of one follower."""

    follower: Follower


class Subscribed(FollowerEvent):
    """A follower was added."""


class SubscribedToOutdated(Subscribed):
    """A follower was added while the data is newer than the result. It gets that of a run that begins later."""


class Unsubscribed(FollowerEvent):
    """A follower was removed."""


class Paused(FollowerEvent):
    """A follower wants no messages for a while."""


class Resumed(FollowerEvent):
    """A paused follower wants messages again."""


class Delivered(FollowerEvent):
    """The last message to a follower was delivered, as far as the network reports it."""


@dataclass(frozen=True, slots=True)
class Committed:
    """The data of the query's branch has changed."""

    news: CommitNews


@dataclass(frozen=True, slots=True)
class Answered:
    """The query was run. `cells` is the previous result if nothing has changed."""

    cells: CellSet
    version: int
    tables: frozenset[str] | None


@dataclass(frozen=True, slots=True)
class Untouched:
    """The changes up to a version do not affect the result."""

    version: int


@dataclass(frozen=True, slots=True)
class Failed:
    """The query could not be run."""

    error: Exception
    passing: bool


@dataclass(frozen=True, slots=True)
class TimerExpired:
    """The time of a `SetTimer` has come."""


Event = FollowerEvent | Committed | Answered | Untouched | Failed | TimerExpired


# ---- effects ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RunQuery:
    """Run the query, unless the changed rows show that its result is the same."""

    since: int | None = None  # the version of the previous result; None if the query must run
    tables: frozenset[str] | None = None  # the tables that have changed since then


@dataclass(frozen=True, slots=True)
class SetTimer:
    """Send a `TimerExpired` event at a given time."""

    at_s: float


@dataclass(frozen=True, slots=True)
class Skip:
    """Count a commit that did not affect the query."""


@dataclass(frozen=True, slots=True)
class SendAnswer:
    """Send a follower the difference from the result that it has."""

    follower: Follower  # the name of the follower
    before: CellSet | None  # the result that it has; None if it needs the whole result
    after: CellSet  # the newest result
    version: int  # the version for which that result is true


@dataclass(frozen=True, slots=True)
class SendFailure:
    """Send a follower the reason why there is no newer result."""

    follower: Follower
    error: Exception
    passing: bool


Effect = RunQuery | SetTimer | Skip | SendAnswer | SendFailure


def step(watch: Watch, event: Event, now_s: float) -> tuple[Watch, tuple[Effect, ...]]:
    """Return the next state of a watch, and the effects to carry out."""
    skipped: tuple[Effect, ...] = ()
    if isinstance(event, FollowerEvent):
        watch = _apply_follower_event(watch, event)
    elif isinstance(event, Committed):
        before, watch = watch, _record_commit(watch, event.news)
        skipped = (Skip(),) if watch.version > before.version else ()
    elif isinstance(event, Answered | Untouched | Failed):
        skipped = (Skip(),) if isinstance(event, Untouched) else ()
        watch = _finish_run(watch, event, now_s)
    watch, runs = _schedule_run(watch, now_s)
    watch, messages = _send_messages(watch)
    return watch, (*skipped, *runs, *messages)


def _apply_follower_event(watch: Watch, event: FollowerEvent) -> Watch:
    followers = dict(watch.followers)
    known = followers.get(event.follower)
    if isinstance(event, SubscribedToOutdated):
        followers[event.follower] = FollowerState(awaited_runs=2 if watch.running else 1)
    elif isinstance(event, Subscribed):
        followers[event.follower] = FollowerState()
    elif known is None:  # it has left in the meantime
        return watch
    elif isinstance(event, Unsubscribed):
        del followers[event.follower]
    elif isinstance(event, Delivered):
        followers[event.follower] = replace(known, busy=False)
    else:
        followers[event.follower] = replace(known, paused=isinstance(event, Paused))
    return replace(watch, followers=MappingProxyType(followers))


def _record_commit(watch: Watch, news: CommitNews) -> Watch:
    """Record a commit, unless the result already includes it."""
    if news.tables is not None and news.version <= watch.version:
        return watch
    return _drop_irrelevant_news(replace(watch, news=news.after(watch.news)))


def _drop_irrelevant_news(watch: Watch) -> Watch:
    """If the commits changed only tables that the query does not read, mark the result as true for their version."""
    pending = watch.news
    if watch.running or watch.answer is None or watch.failure is not None or pending is None:
        return watch
    if pending.tables is None or watch.tables is None or pending.tables & watch.tables:
        return watch
    return replace(watch, version=pending.version, news=None)


def _finish_run(watch: Watch, event: Answered | Untouched | Failed, now_s: float) -> Watch:
    followers = {
        name: replace(its, awaited_runs=its.awaited_runs - 1) if its.awaited_runs else its
        for name, its in watch.followers.items()
    }
    watch = replace(watch, followers=MappingProxyType(followers), running=False, next_s=now_s + watch.pace_s)
    if isinstance(event, Failed):
        if not event.passing:
            return replace(watch, failure=event.error, failures=0)
        wait_s = backoff_delay(RETRY_S, RETRY_MAX_S, retries=watch.failures)
        return replace(watch, failure=event.error, failures=watch.failures + 1, retry_s=now_s + wait_s)
    if isinstance(event, Answered):
        watch = replace(watch, answer=event.cells, tables=event.tables)
    pending = watch.news
    # The result may include commits that arrived while the query was running.
    if pending is not None and pending.tables is not None and pending.version <= event.version:
        pending = None
    return _drop_irrelevant_news(replace(watch, version=event.version, news=pending, failure=None, failures=0))


def _schedule_run(watch: Watch, now_s: float) -> tuple[Watch, tuple[Effect, ...]]:
    """Run the query if there is a reason and no run is active, or wake up later."""
    failed = watch.failures > 0
    first = watch.answer is None and watch.failure is None
    awaited = any(its.awaited_runs for its in watch.followers.values())
    if watch.running or not watch.wanted or not (first or failed or awaited or watch.news is not None):
        return watch, ()
    due_s = watch.next_s
    if failed and watch.news is None:
        due_s = max(due_s, watch.retry_s)
    if now_s < due_s and not first:
        return watch, (SetTimer(due_s),)
    run = RunQuery()
    if watch.answer is not None and watch.failure is None and watch.news is not None and watch.news.tables is not None:
        run = RunQuery(watch.version, watch.news.tables)
    return replace(watch, running=True, news=None), (run,)


def _send_messages(watch: Watch) -> tuple[Watch, tuple[Effect, ...]]:
    """Send each follower that can receive a message what it does not know yet."""
    followers = dict(watch.followers)
    effects = list[Effect]()
    for name, its in watch.followers.items():
        if its.paused or its.busy or its.awaited_runs:
            continue
        if watch.failure is not None:
            if its.failure is not watch.failure:
                followers[name] = replace(its, failure=watch.failure, busy=True)
                effects.append(SendFailure(name, watch.failure, watch.failures > 0))
        elif watch.answer is not None and (
            its.answer is not watch.answer or its.version != watch.version or its.failure is not None
        ):
            before = its.answer
            followers[name] = FollowerState(busy=True, answer=watch.answer, version=watch.version)
            effects.append(SendAnswer(name, before, watch.answer, watch.version))
    return replace(watch, followers=MappingProxyType(followers)), tuple(effects)


NOISE = 1e-12
"""Sums of doubles differ in their last digits with the order of the rows. Such a difference is not a change."""

Key = tuple[object, ...]


@dataclass(frozen=True, slots=True)
class CellChanges:
    """The changes that turn one result into another.

    To apply them, remove the rows at ``removed``, then insert each of ``rows`` at its place in ``at``, in this order. A
    row with changed numbers is removed and inserted again.
    """

    removed: tuple[int, ...]  # the places of rows in the old result, ascending
    at: tuple[int, ...]  # the places of `rows` in the new result, ascending
    rows: tuple[Row, ...]  # the inserted rows
    grouping: tuple[int, ...]  # the grouping of each of `rows`

    def __len__(self) -> int:
        return max(len(self.removed), len(self.at))


def settled(before: CellSet, after: CellSet) -> CellSet:
    """Return the new result, but with old rows that differ only by noise. Without other changes, return the old result.

    The returned cells differ from the new result by less than `NOISE`, however often this is repeated.
    """
    if before.columns != after.columns or before.missing != after.missing or before.periods != after.periods:
        return after
    known = dict(zip(_keys(before), before.rows, strict=True))
    rows = [
        old if (old := known.get(key)) is not None and _are_alike(old, row, NOISE) else row
        for key, row in zip(_keys(after), after.rows, strict=True)
    ]
    same = len(rows) == len(before.rows) and all(a is b for a, b in zip(rows, before.rows, strict=True))
    if same and before.grouping == after.grouping:
        return before
    return CellSet(
        after.cube,
        after.columns,
        rows=rows,
        grouping=after.grouping,
        versions=after.versions,
        partial=after.partial,
        missing=after.missing,
        elapsed_ms=after.elapsed_ms,
    )


def changes_between(before: CellSet, after: CellSet) -> CellChanges | None:
    """Return the changes from one result to another, None if it is better to send the whole result.

    That is the case if columns or the days of relative periods changed, or more than half of the rows.

    >>> from app_framework.olap.cellset import CellColumn
    >>> columns = [CellColumn("item", "level", "string"), CellColumn("sold", "measure", "int64")]
    >>> rows = [("cup", 1), ("pot", 1), ("tea", 4)]
    >>> changes_between(CellSet("till", columns, rows=rows), CellSet("till", columns, rows=[*rows[1:], ("urn", 2)]))
    CellChanges(removed=(0,), at=(2,), rows=(('urn', 2),), grouping=(0,))
    """
    if before.columns != after.columns or before.periods != after.periods:
        return None
    if before.missing != after.missing or has_faults(after.missing):
        return None
    old = dict(zip(_keys(before), range(len(before)), strict=True))
    unchanged: list[tuple[int, int]] = []
    for place, (key, row) in enumerate(zip(_keys(after), after.rows, strict=True)):
        was = old.get(key)
        if was is not None and _are_alike(before.rows[was], row, 0.0):
            unchanged.append((was, place))
    unchanged = _select_ascending_pairs(unchanged)
    changes = _without(unchanged, before, after)
    return changes if len(changes) * 2 <= max(len(after), 2) else None


def _without(kept: Sequence[tuple[int, int]], before: CellSet, after: CellSet) -> CellChanges:
    stays = {was for was, _ in kept}
    stands = {place for _, place in kept}
    at = tuple(place for place in range(len(after)) if place not in stands)
    return CellChanges(
        tuple(place for place in range(len(before)) if place not in stays),
        at,
        tuple(after.rows[place] for place in at),
        tuple(after.grouping[place] for place in at),
    )


def _keys(cells: CellSet) -> Iterable[Key]:
    """Yield the identity of each row of a result: its rolled-up levels and its members."""
    levels = sum(column.role == "level" for column in cells.columns)
    for row, bits in zip(cells.rows, cells.grouping, strict=True):
        yield (bits, *(_member(value) for value in row[:levels]))


def _member(value: object) -> object:
    """Return a key for a member. Two NaN are never equal in Python, but they are the same member."""
    return type(value) if isinstance(value, float) and math.isnan(value) else value


def _are_alike(old: Row, row: Row, noise: float) -> bool:
    return old is row or old == row or all(_same(a, b, noise) for a, b in zip(old, row, strict=True))


def _same(a: object, b: object, noise: float) -> bool:
    if isinstance(a, float) and isinstance(b, float):
        return math.isclose(a, b, rel_tol=noise) or (math.isnan(a) and math.isnan(b))
    return a == b


def _select_ascending_pairs(pairs: list[tuple[int, int]]) -> list[tuple[int, int]]:
    """Return the largest selection of the pairs that ascends in both numbers. The pairs already ascend in the second.

    >>> _select_ascending_pairs([(2, 0), (0, 1), (1, 2)])
    [(0, 1), (1, 2)]
    """
    if all(a[0] < b[0] for a, b in pairwise(pairs)):
        return pairs
    ends: list[int] = []  # the smallest end among the best chains of each length
    at: list[int] = []
    before: list[int | None] = []
    for index, (was, _) in enumerate(pairs):
        length = bisect_left(ends, was)
        before.append(at[length - 1] if length else None)
        ends[length : length + 1] = [was]
        at[length : length + 1] = [index]
    chain: list[tuple[int, int]] = []
    following: int | None = at[-1]
    while following is not None:
        chain.append(pairs[following])
        following = before[following]
    return chain[::-1]
