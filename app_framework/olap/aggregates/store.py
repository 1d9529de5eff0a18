"""The aggregates of one cube. They are made and updated in the background, and found for each query."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from app_framework.database import Database, OverloadedError
from app_framework.database.errors import EngineError, ResultTooLargeError
from app_framework.database.versions.history import DataView
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.aggregates.advisor import Advice, Adviser
from app_framework.olap.aggregates.aggregate import (
    Aggregate,
    AggregateRequirement,
    AggregateRows,
    AggregateShape,
    Step,
    covers,
    groups_later,
    groups_now,
    groups_of_groups,
    groups_of_rows,
    requirements_of,
    step_to,
    write_step,
)
from app_framework.olap.aggregates.limits import AggregateLimits
from app_framework.olap.errors import TooLargeError
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.dimension import Condition
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.plan import QueryPlan, plan_members

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.database.engine.scratch import ScratchTable

REST = 4
"""After an update of aggregates, the next one waits for this many times as long as the update took."""

_log = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class _Kept:
    """An aggregate with the number of its readers. After it is retired, its table is dropped when nothing reads it."""

    aggregate: Aggregate
    later: str
    renewed: str
    chosen: bool = False
    hits: int = 0
    readers: int = 0
    retired: bool = False


class _CommitUnderwayError(Exception):
    """Raised when a running commit hides the changes since an aggregate was made. A later query tries again."""


class AggregateStore:
    """The aggregates of one cube.

    A query of the newest version is answered from the smallest aggregate that covers it. The aggregate may be older if
    since then only rows of the base table were added or removed. Added rows are grouped and merged with it, and removed
    rows are subtracted from exact numbers. A query of an outdated aggregate also starts its update in the background.
    Neither commits nor queries wait for updates.

    For a large cube, the store records the levels that queries need together. After a number of queries that had to
    read rows, it chooses the aggregates again, unless the model declares them.

    Args:
        model: the model of the cube.
        database: has its rows.
        limits: the limits on the cost of aggregates.

    Attributes:
        refused: the reason for each aggregate that could not be kept, by its levels.
        limits: the limits on the cost of aggregates.
        advice: the advice for the last choice of aggregates; None if there was no choice.
    """

    def __init__(self, model: CubeModel, database: Database, limits: AggregateLimits | None = None) -> None:
        self.refused: dict[frozenset[str], str] = {}
        self.advice: Advice | None = None
        self._model = model
        self._database = database
        self.limits = limits or AggregateLimits()
        self._base = model.joins.base.name
        self._measures = tuple(m for m in model.measures.values() if isinstance(m, AggregateMeasure))
        self._adviser = Adviser(model, self.limits)
        self._misses = 0
        self._kept: list[_Kept] = []
        self._retired: list[_Kept] = []
        self._lock = threading.Lock()
        self._advancing = False
        self._choosing = False
        self._declared_wait = False  # whether the declared aggregates still have to be built
        self._rests_until_s = 0.0
        self._closed = False
        self._stop_watching = database.when_reopened(self._rebuild)

    def __iter__(self) -> Iterator[Aggregate]:
        return iter([kept.aggregate for kept in self._kept])

    def __len__(self) -> int:
        return len(self._kept)

    def shape(self, levels: Iterable[str]) -> AggregateShape:
        """Return the shape of an aggregate with some levels, and with the parts of every measure that has parts.

        Raises:
            QueryError: a name is not a level, or is ambiguous.
        """
        found = [plan_members(self._model, name, None).keys[0].level for name in levels]
        return AggregateShape.of(dict.fromkeys(each for level in found for each in level.of_rows), self._measures)

    def keep_declared(self) -> None:
        """Start to build the aggregates that the model declares. If the queue is full, the next query tries again."""
        shapes = [AggregateShape.of(levels, self._measures) for levels in self._model.keeping.levels]
        self._declared_wait = not self._submit(lambda cursor: self._try_build(cursor, shapes, chosen=False))

    def build(self, *shapes: AggregateShape) -> PendingResult[None]:
        """Build and keep aggregates with these shapes. Wait for the result.

        Raises:
            OverloadedError: too many jobs are waiting.
            TooLargeError, EngineError: raised by the result if one of them cannot be kept.
        """
        return self._database.submit_background(lambda cursor: self._build(cursor, shapes))

    def advise(self) -> PendingResult[Advice]:
        """Find the aggregates that would be useful for the queries so far. Wait for the result."""
        return self._database.submit_background(self._advise)

    def choose(self) -> PendingResult[Advice]:
        """Keep the aggregates that are useful for the queries so far, and drop earlier choices. Wait for the result."""
        return self._database.submit_background(self._choose_anew)

    def advance(self) -> PendingResult[None]:
        """Update every aggregate to the newest version. Wait for the result."""
        return self._database.submit_background(self._advance)

    def drop(self) -> PendingResult[None]:
        """Drop all aggregates. The result waits until those without readers are removed."""
        with self._lock:
            self._replace(self._kept, [])
        return self._database.submit_background(self._drop_retired)

    def close(self) -> None:
        """Stop keeping aggregates. Each one is removed after the last query that reads it."""
        self._stop_watching()
        with self._lock:
            self._closed = True
            self._replace(self._kept, [])
        self._submit(self._drop_retired)

    def _rebuild(self) -> None:
        """Forget tables that were lost with the engine, and build them again."""
        with self._lock:
            gone, self._kept, self._retired = self._kept, [], []
        for chosen in (False, True):
            shapes = [kept.aggregate.shape for kept in gone if kept.chosen is chosen]
            self._submit(partial(self._try_build, shapes=shapes, chosen=chosen))

    @contextmanager
    def routed(
        self, plan: QueryPlan, view: DataView, among: Collection[Aggregate] | None = None
    ) -> Iterator[QueryPlan]:
        """Yield the plan with aggregates as row sources of the cuboids that they cover. They exist during the block.

        A read with several statements passes the aggregates from before its first one as `among`, because its
        transaction does not see later tables.
        """
        with ExitStack() as within:
            if plan.measured:
                members = (
                    (level, within.enter_context(self.routed(each, view, among))) for level, each in plan.measured
                )
                plan = replace(plan, measured=tuple(members))
            chosen = self._choose(plan, view, among)
            try:
                yield replace(plan, facts={cuboid: rows for cuboid, (_, rows) in chosen.items()}) if chosen else plan
            finally:
                self._release([kept for kept, _ in chosen.values()])

    def _choose(
        self, plan: QueryPlan, view: DataView, among: Collection[Aggregate] | None
    ) -> dict[Cuboid, tuple[_Kept, AggregateRows]]:
        chosen: dict[Cuboid, tuple[_Kept, AggregateRows]] = {}
        due = False
        with self._lock:
            for cuboid, need in requirements_of(plan):
                covering = [kept for kept in self._kept if covers(kept.aggregate.shape, need)]
                self._note(need, missed=not covering)
                for kept in (each for each in covering if among is None or any(each.aggregate is one for one in among)):
                    step = self._step(kept.aggregate, view)
                    due |= step.is_due
                    if (rows := _readable(kept, step, need, plan.tree.rule)) is not None:
                        chosen[cuboid] = kept, rows
                        kept.hits += 1
                        kept.readers += 1
                        break
            reconsider = self._model.keeping.automatic and self._misses >= self.limits.questions
        if self._declared_wait and not self._closed:
            self.keep_declared()
        if due:
            self._advance_soon()
        if reconsider:
            self._choose_soon()
        return chosen

    def _note(self, need: AggregateRequirement, *, missed: bool) -> None:
        """Record a query, unless no aggregate can answer it."""
        self._misses += self._adviser.note(need) and missed

    def _step(self, aggregate: Aggregate, view: DataView) -> Step:
        # The tables are replaced by those of another version or branch.
        if view.sources:
            return Step.BACK
        versions = self._database.versions
        # A version that is not published yet may not be able to read removed rows of older versions.
        oldest = versions[0] if view.version <= versions[-1] else view.version
        return step_to(view.version, aggregate, self._base, self._database.changes, oldest)

    def _release(self, read: Sequence[_Kept]) -> None:
        with self._lock:
            for kept in read:
                kept.readers -= 1
            over = any(kept.retired and not kept.readers for kept in read)
        if over:
            self._submit(self._drop_retired)

    def _advance_soon(self) -> None:
        """Start an update, unless one has ended recently. Otherwise, frequent commits would cause permanent updates."""
        with self._lock:
            if self._advancing or time.monotonic() < self._rests_until_s:
                return
            self._advancing = True
        if not self._submit(self._advance):
            self._advancing = False

    def _choose_soon(self) -> None:
        with self._lock:
            if self._choosing or self._closed:
                return
            self._choosing = True
        if not self._submit(self._choose_in_turn):
            self._choosing = False

    def _submit(self, job: Callable[[Cursor], None]) -> bool:
        """Submit a background job. If the queue is full or closed, return False, and a later query tries again."""
        with suppress(OverloadedError, ServiceUnavailableError):
            self._database.submit_background(job)
            return True
        return False

    def _choose_in_turn(self, cursor: Cursor) -> None:
        try:
            if self._adviser.base_rows(cursor) >= self.limits.rows_min:
                self._choose_anew(cursor)
        finally:
            self._choosing = False
            self._misses = 0

    def _advise(self, cursor: Cursor, *, decays: bool = False) -> Advice:
        with self._lock:
            asked = self._adviser.asked(decays=decays)
            declared = [kept.aggregate for kept in self._kept if not kept.chosen]
        return self._adviser.advise(cursor, asked, declared, self.refused.keys())

    def _choose_anew(self, cursor: Cursor) -> Advice:
        advice = self.advice = self._advise(cursor, decays=True)
        wanted = [frozenset(choice.levels) for choice in advice.choices]
        with self._lock:
            self._replace([kept for kept in self._kept if kept.chosen and kept.aggregate.shape.names not in wanted], [])
        shapes = [self.shape(choice.levels) for choice in advice.choices]
        self._try_build(cursor, shapes, chosen=True)
        return advice

    def _try_build(self, cursor: Cursor, shapes: Iterable[AggregateShape], *, chosen: bool) -> None:
        """Build aggregates. Record the reasons why some cannot be kept."""
        for shape in _finest_first(shapes):
            with self._refusing(shape):
                self._build(cursor, [shape], chosen=chosen)

    @contextmanager
    def _refusing(self, shape: AggregateShape) -> Iterator[None]:
        """If an aggregate cannot be kept, drop it and record the reason."""
        try:
            yield
        except (EngineError, ResultTooLargeError, TooLargeError) as error:
            if isinstance(error, EngineError) and error.kind == "interrupted":
                raise
            with self._lock:
                self.refused[shape.names] = str(error)
                self._replace([kept for kept in self._kept if kept.aggregate.shape.names == shape.names], [])
            _log.warning("aggregate %s of cube %r is not kept: %s", shape, self._model.name, error)

    def _build(self, cursor: Cursor, shapes: Iterable[AggregateShape], *, chosen: bool = False) -> None:
        for shape in _finest_first(shapes):
            same = [kept for kept in self._kept if kept.aggregate.shape.names == shape.names]
            if covering := [kept for kept in same if kept.aggregate.shape.covers(shape)]:
                # Once it is requested by name, a later choice must not drop it.
                covering[0].chosen &= chosen
                continue
            made = self._make(cursor, shape, partial(self._of_rows, shape))
            made.chosen = chosen
            with self._lock:
                self.refused.pop(shape.names, None)
                self._replace(same, [made])
        self._drop_retired(cursor)

    def _of_rows(self, shape: AggregateShape, _: ScratchTable) -> str:
        return groups_of_rows(shape, self._model.joins)

    def _advance(self, cursor: Cursor) -> None:
        """Update the aggregates to the newest version, the finest first, because others can be computed from them."""
        begun_s = time.monotonic()
        try:
            for kept in sorted(self._kept, key=lambda kept: -len(kept.aggregate.shape.levels)):
                with self._refusing(kept.aggregate.shape), suppress(_CommitUnderwayError):
                    self._advance_one(cursor, kept)
            self._drop_retired(cursor)
        finally:
            self._rests_until_s = time.monotonic() + REST * (time.monotonic() - begun_s)
            self._advancing = False

    def _advance_one(self, cursor: Cursor, kept: _Kept) -> None:
        old, changes = kept.aggregate, self._database.changes
        if not step_to(self._database.version, old, self._base, changes).is_due:
            return

        def source(table: ScratchTable) -> str:
            step = step_to(table.version, old, self._base, changes, table.oldest)
            if step is Step.BACK:
                raise _CommitUnderwayError
            return write_step(step, old, self._model.joins)

        made = self._make(cursor, old.shape, source)
        made.hits, made.chosen = kept.hits, kept.chosen
        with self._lock:
            if kept.retired:
                self._retired.append(made)
            else:
                self._replace([kept], [made])

    def _make(self, cursor: Cursor, shape: AggregateShape, source: Callable[[ScratchTable], str]) -> _Kept:
        """Make an aggregate from the smallest other one that covers it and is up to date, else from `source`."""
        rows_max = self.limits.rows_max
        with self._database.scratch(cursor) as table:
            finer = self._finer(shape, table.version)
            sql = groups_of_groups(shape, finer.table, finer.shape) if finer else source(table)
            cursor.execute(f"CREATE TABLE {table.name} AS FROM ({sql}) LIMIT {rows_max + 1}")
            rows = int(str(cursor.rows(f"SELECT count(*) FROM {table.name}")[0][0]))
            if rows > rows_max:
                raise TooLargeError(rows_max)
        tables = frozenset(join.table.name for join in self._model.joins.needed(shape.joins))
        made = Aggregate(self._model.name, shape, table.name, table.version, rows, tables)
        return _Kept(made, groups_later(made, self._model.joins), groups_now(made, self._model.joins))

    def _finer(self, shape: AggregateShape, version: int) -> Aggregate | None:
        """Return the smallest other aggregate of a version from which a shape can be computed."""
        view = DataView(version)
        return next(
            (
                other
                for other in self
                if other.shape.names > shape.names
                and other.shape.covers(shape)
                and self._step(other, view) is Step.NONE
            ),
            None,
        )

    def _replace(self, old: Sequence[_Kept], new: Sequence[_Kept]) -> None:
        """Replace aggregates, and sort them from small to large. The caller has the lock."""
        old = tuple(old)
        gone = [*old, *new] if self._closed else [*old]
        for kept in gone:
            kept.retired = True
        self._retired += gone
        self._kept = sorted(
            [*(kept for kept in (*self._kept, *new) if not kept.retired)], key=lambda k: k.aggregate.rows
        )

    def _drop_retired(self, cursor: Cursor) -> None:
        """Drop the tables of retired aggregates without readers."""
        with self._lock:
            gone = [kept for kept in self._retired if not kept.readers]
            self._retired = [kept for kept in self._retired if kept.readers]
        for kept in gone:
            cursor.execute(f"DROP TABLE {kept.aggregate.table}")

    def describe(self) -> dict[str, object]:
        """Return the aggregates with their sizes and numbers of reads, as JSON."""
        return {
            "aggregates": [
                {
                    "levels": [level.full_name for level in kept.aggregate.shape.levels],
                    "measures": sorted(kept.aggregate.shape.answers),
                    "rows": kept.aggregate.rows,
                    "version": kept.aggregate.version,
                    "hits": kept.hits,
                    "chosen": kept.chosen,
                }
                for kept in self._kept
            ],
            "advice": self.advice and self.advice.to_json(),
            "refused": [{"levels": sorted(levels), "reason": reason} for levels, reason in self.refused.items()],
        }

    def __repr__(self) -> str:
        return f"<AggregateStore {self._model.name!r} {len(self)} aggregates>"


def _readable(kept: _Kept, step: Step, need: AggregateRequirement, rule: Condition | None) -> AggregateRows | None:
    """Return the row source for a query's needs, None if the query must read the rows."""
    if step.is_readable:
        return AggregateRows(kept.aggregate, kept.later if step is Step.MERGE else "", rule=rule)
    if step is Step.RENEW and all(measure.name in kept.aggregate.shape.exact for measure in need.measures):
        return AggregateRows(kept.aggregate, renewed=kept.renewed, rule=rule)
    return None


def _finest_first(shapes: Iterable[AggregateShape]) -> list[AggregateShape]:
    """Return shapes with many levels first, because coarser aggregates can be computed from finer ones."""
    return sorted(shapes, key=lambda shape: -len(shape.levels))
