"""The verification of a cube: random queries, answered by the cube and by naive statements over its rows."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from random import Random
from threading import Event
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.engine.stand_ins import StandInError
from app_framework.database.errors import QueryTimeoutError
from app_framework.olap.cube import Cube
from app_framework.olap.errors import QueryError
from app_framework.olap.query import CubeQuery
from app_framework.verify.advice import advise
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.comparison import ARRANGEMENT, Difference, compare, compare_arranged
from app_framework.verify.conditions import in_json
from app_framework.verify.gathered_rows import GatheredCube
from app_framework.verify.laws.counterparts import Counterpart, check_laws
from app_framework.verify.laws.pairs import PairLaws
from app_framework.verify.naive_model import TIMES, NaiveLevel
from app_framework.verify.private_copy import PrivateCopy, find_refused_measures
from app_framework.verify.random_queries import QueryGenerator, Topics
from app_framework.verify.raw_rows import RawRows
from app_framework.verify.report import Report
from app_framework.verify.shrinking import smaller
from app_framework.verify.statement import NaiveStatement
from app_framework.verify.steps import QueryDocument, names_in

if TYPE_CHECKING:
    from app_framework.distribution import QueryCube
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.interfaces import Queryable

SECONDS = 60.0
MEMBERS_MAX = 800
"""The most members of a level that queries show and filter."""

CELLS_MAX = 50_000
"""The most cells of a result."""

AGGREGATE_EVERY = 10
"""For one of so many queries, an aggregate is built first. It is run again when the rows have changed."""

AGGREGATE_CELLS_MAX = 20_000
PAIR_EVERY = 5
"""After so many queries, one of the laws for pairs of words is checked."""

ZONE_EVERY = 8
"""After so many queries, they are run in another time zone, if the model has times with a zone."""

OWN_ZONE: Mapping[str, str] = {}
TIME_ZONES = (OWN_ZONE, OWN_ZONE, {"time-zone": "Asia/Kathmandu"}, {"time-zone": "America/Phoenix"})
"""Zones that do not set their clocks back, so equal local times are equal moments."""

STATEMENT_S = 10.0
"""The longest time for one naive statement, so that a single query cannot use up the time of all."""

MEAN_QUERY_S, HURRIED_S = 0.4, 2.0
"""The mean time for a result beyond which a timed verification hurries, and its longest statement then."""

LOADING_S = 60.0
"""The longest time for looking up the columns of the copied rows."""

SHRINKING_S = 20.0
"""The longest time for making a difference smaller."""


Subject = PrivateCopy | GatheredCube


class Verification:
    """Compares a cube with its rows. Use `verify`.

    Args:
        subject: the cube, with the source of its raw rows.
        raw: the raw rows.
        seed: decides the queries.
        seconds: the time for them.
        questions_max: the most queries; None for as many as the time allows.
        stopping: set by another thread to end it early.
    """

    def __init__(
        self, subject: Subject, raw: RawRows, seed: int, seconds: float, questions_max: int | None, stopping: Event
    ) -> None:
        self._subject = subject
        self._raw = raw
        self._stopping = stopping
        self._began = self._asking = time.monotonic()
        self._seconds = seconds
        self._queries_max = questions_max or math.inf
        self._chance = Random(seed)  # noqa: S311 - it chooses the cells that are compared
        self._report = Report(subject.cube.name, seed)
        self._refused = find_refused_measures(subject.cube) if isinstance(subject, PrivateCopy) else {}
        self._report.not_checked |= self._refused
        self._sizes: dict[str, int] = {}
        self._is_hurried = False
        self._time_zone = OWN_ZONE

    def run(self) -> Report:
        """Run queries until one differs or the time is over."""
        try:
            with _skipping_timeouts():
                self._run_queries()
        except NotVerifiedError as reason:
            self._report.not_checked["further questions"] = str(reason)
        self._report.seconds = time.monotonic() - self._began
        return self._report

    def _run_queries(self) -> None:
        self._load()
        topics = self._topics()
        seed = self._report.seed
        self._generator = QueryGenerator(topics, Random(seed))  # noqa: S311
        pairs = PairLaws(self._subject.cube, self._raw, topics, Random(seed), self._query, self._refused)  # noqa: S311
        self._asking = time.monotonic()  # copying the rows takes no time from the queries
        changes = self._subject.changes  # rows are added, and then some are removed
        if not changes:
            self._report.advice = [*advise(self._raw)]
        aggregated: list[QueryDocument] = []  # the queries with an aggregate
        again: list[QueryDocument] = []  # those that are asked again, because the rows have changed
        number = 0
        while not self._stopping.is_set() and (spent := self._spent(number)) < 1:
            if changes and spent > 1 - len(changes) / 3:
                self._change(changes)
                again = aggregated.copy()
            if number % ZONE_EVERY == 0 and self._has_zones():
                self._time_zone = self._chance.choice(TIME_ZONES)
                self._raw.show(self._time_zone.get("time-zone", ""))
            query: QueryDocument = again.pop() if again else self._generator.draw_query()
            if number % AGGREGATE_EVERY == 0:
                self._aggregate(query)
                aggregated.append(query)
            number += 1
            with self._keeping_pace():
                found = self._difference({**query, **self._time_zone}, whole=number % 3 == 0)
            if found:
                found = self._smallest(found)
            elif number % PAIR_EVERY == 0:
                found = self._check_pair(pairs)
            if found:
                self._report.difference = found
                with suppress(EngineError):  # the difference may be that the statement fails
                    self._report.statement = self._subject.explain(self._query(found.question))
                break
        if len(changes) > 1:
            self._change(changes)

    @contextmanager
    def _keeping_pace(self) -> Iterator[None]:
        """Compare fewer rows and laws of a result while a few slow ones would use up the time of all others."""
        is_late = time.monotonic() - self._asking > (self._report.answers + 1) * MEAN_QUERY_S
        self._is_hurried = is_late and self._queries_max == math.inf
        self._raw.limit_time(HURRIED_S if self._is_hurried else STATEMENT_S)
        yield
        self._is_hurried = False
        self._raw.limit_time(STATEMENT_S)

    def _load(self) -> None:
        self._raw.limit_time(LOADING_S)
        self._subject.load(self._raw)
        self._raw.limit_time(STATEMENT_S)

    def _check_pair(self, pairs: PairLaws) -> Difference | None:
        try:
            with _skipping_timeouts():
                return pairs.check_next()
        except QueryError:  # the language refuses this combination
            return None
        except NotVerifiedError as reason:
            self._report.not_checked["a law for pairs of words"] = str(reason)
            return None

    def _change(self, changes: list[Callable[[], None]]) -> None:
        """Make the next change. After the first one, all rows are there, and the model gets advice."""
        changes.pop(0)()
        self._load()
        self._time_zone = OWN_ZONE
        if len(changes) == 1:
            self._report.advice = [*advise(self._raw)]

    def _has_zones(self) -> bool:
        """Return whether results depend on a time zone. Times in measures of the model are in the cube's zone."""
        columns = self._raw.model.columns
        zoned = {name for name, column in columns.items() if column.type and column.type.family == "zoned"}
        statement = NaiveStatement(self._raw, {})
        return bool(zoned) and not any(level.column in zoned for level in statement.fixed_levels(*statement.measures))

    def _spent(self, number: int) -> float:
        """Return the part of the time, or of the queries, that is over."""
        return max(number / self._queries_max, (time.monotonic() - self._asking) / self._seconds)

    def _topics(self) -> Topics:
        """Return what the queries can be about. Levels with too many members are left out."""
        model = self._raw.model
        members = {}
        for level in model.levels.values():
            found = [] if level.reason else self._raw.members(level, MEMBERS_MAX + 1)
            self._sizes[level.name] = len(found)
            if level.reason:
                self._report.not_checked[level.name] = level.reason
            elif len(found) <= MEMBERS_MAX:
                members[level.name] = [in_json(member) for member in found]
        for elements in model.positions:
            self._report.not_checked[elements.level.name] = "its members are positions; the whole arrays are compared"
        measures = [name for name in model.measures if name not in self._refused and self._is_verified(name)]
        kinds: dict[str, list[str]] = {}
        for name in measures:
            kinds.setdefault(model.measures[name].kind, []).append(name)
        most = max(map(len, kinds.values()), default=0)  # each kind is as frequent as the others
        dated = [level for level in model.levels.values() if self._has_calendar(level)]
        calendars = filter(None, (self._raw.calendars.find(level, model.levels.values()) for level in dated))
        times = {level.name for calendar in calendars for level in calendar.levels}
        statement = NaiveStatement(self._raw, {})
        return Topics(
            {name: [level.name for level in levels] for name, levels in model.hierarchies.items()},
            members,
            measures,
            calculated=[names[i % len(names)] for names in kinds.values() for i in range(most)],
            slicing=[first.hierarchy for first in model.slicing],
            dates=[level.name for level in dated if level.family in TIMES],
            periods=[level.name for level in dated if level.family not in TIMES],
            accounts=[name for name in members if name not in times and model.level(name) not in model.slicing],
            trees={name: self._list_nodes(name) for name in model.trees},
            plain=[name for name in measures if not statement.looks_along_time(name)],
        )

    def _list_nodes(self, tree: str) -> list[object]:
        """Return nodes of all depths of a tree, also of levels that are too large for queries."""
        levels = self._raw.model.hierarchies[tree]
        found = (member for level in levels for member in self._raw.members(level, MEMBERS_MAX))
        return [in_json(member) for member in dict.fromkeys(found) if member is not None]

    def _has_calendar(self, level: NaiveLevel) -> bool:
        try:
            return not level.reason and self._raw.calendars.find(level) is not None
        except NotVerifiedError as reason:
            self._report.not_checked[f"measures along {level.name}"] = str(reason)
            return False

    def _is_verified(self, measure: str) -> bool:
        try:
            NaiveStatement(self._raw, {"measures": [measure]}).number(measure, {})
        except NotVerifiedError as reason:
            self._report.not_checked[measure] = str(reason)
            return False
        return True

    def _aggregate(self, document: QueryDocument) -> None:
        """Build an aggregate from which the query can be answered."""
        sliced = [first.name for first in self._raw.model.slicing]
        read = sorted(
            {*cast("list[str]", document["levels"]), *cast("dict[str, object]", document.get("where", {})), *sliced}
        )
        trees = [self._raw.model.hierarchies[name] for name in read if name in self._raw.model.trees]
        read = [name for name in read if name not in self._raw.model.trees]
        sizes = [self._sizes[name] for name in (*read, *(levels[-1].name for levels in trees))]
        read += [level.name for levels in trees for level in levels]
        if read and math.prod(sizes) <= AGGREGATE_CELLS_MAX:
            self._subject.prepare(read)

    def _difference(self, document: QueryDocument, *, whole: bool) -> Difference | None:
        """Return how the result of a query differs from the rows; None if it is equal or not compared."""
        if math.prod(self._sizes[level] for level in cast("list[str]", document["levels"])) > CELLS_MAX:
            return None
        try:
            with _skipping_timeouts():
                found = self._compared(document, whole=whole)
        except QueryError:  # the language refuses this combination
            return None
        except NotVerifiedError as reason:
            self._report.not_checked[_describe_calculation(document)] = str(reason)
            return None
        self._report.answers += found is None
        return found

    def _smallest(self, found: Difference) -> Difference:
        """Leave out parts of a query as long as the result still differs."""
        until = time.monotonic() + SHRINKING_S
        while time.monotonic() < until:
            differing = (self._still(query) for query in smaller(self._raw, found.question))
            less = next((difference for difference in differing if difference), None)
            if less is None:
                break
            found = less
        return found

    def _still(self, document: QueryDocument) -> Difference | None:
        try:
            with _skipping_timeouts():
                return self._compared(document, whole=True)
        except QueryError, NotVerifiedError:
            return None

    def _compared(self, document: QueryDocument, *, whole: bool) -> Difference | None:
        plain = {key: part for key, part in document.items() if key not in ARRANGEMENT}
        try:
            with _skipping_timeouts():
                result = self._subject.cube.query_sync(self._query(plain))
        except EngineError as error:
            return Difference(plain, "", {}, f"fails: {error.reason}", "have an answer", "")
        try:
            found = compare(self._raw, plain, result, self._chance, whole=whole, is_hurried=self._is_hurried)
        except NotVerifiedError:
            if found := check_laws(self._raw, plain, result, self._ask, self._chance):  # they need no naive statement
                return found
            raise
        if found is None and whole:
            found = check_laws(self._raw, plain, result, self._ask, self._chance)
        if found is not None:
            return found
        levels = names_in(document, "levels")
        if not whole or any(self._raw.model.level(name).unordered for name in levels):
            return None
        arranged = document if document.keys() & ARRANGEMENT else {**plain, **self._arrangement(plain, result)}
        return compare_arranged(arranged, result, self._subject.cube.query_sync(self._query(arranged)))

    def _ask(self, other: Counterpart) -> CellSet | None:
        """Return the result of the counterpart of a query; None if it cannot be run."""
        if self._is_hurried and self._chance.randrange(3):
            return None
        cube = self._subject.find_variant(other.variant, self._raw)
        try:
            return None if cube is None else cube.query_sync(self._query(other.question))
        except QueryError:
            return None

    def _arrangement(self, document: QueryDocument, answer: CellSet) -> QueryDocument:
        """Return conditions on measures, an order and limits for a result."""
        levels = names_in(document, "levels")
        # Doubles of two queries may differ in their last digit, so nothing is sorted or selected by them.
        exact = [
            (place, column.name)
            for place, column in enumerate(answer.columns)
            if column.type != "double" and not column.type.endswith("]")
        ]
        details = [row for row, bits in zip(answer.rows, answer.grouping, strict=True) if not bits]
        values = {name: [row[place] for row in details] for place, name in exact if place >= len(levels)}
        order = self._generator.arrangement(document, [name for _, name in exact])
        return order | self._generator.selection(levels, values)

    def _query(self, document: QueryDocument) -> CubeQuery:
        """Parse a query document for the version that the raw rows have."""
        return CubeQuery.parse({**document, "version": self._subject.versions})


@contextmanager
def _skipping_timeouts() -> Iterator[None]:
    """Raise `NotVerifiedError` if the time runs out, which says nothing about a result."""
    try:
        yield
    except (EngineError, QueryTimeoutError) as error:
        if isinstance(error, EngineError) and error.kind != "interrupted":
            raise
        raise NotVerifiedError("the time ran out") from error


def _describe_calculation(document: QueryDocument) -> str:
    """Return the calculation of a query, without its names."""
    define = cast("Mapping[str, Mapping[str, object]]", document.get("define") or {})
    return " and ".join(f"`{' '.join(body)}`" for body in define.values()) or "a filter"


def verify(
    cube: Queryable,
    *,
    seed: int = 1,
    seconds: float = SECONDS,
    questions_max: int | None = None,
    stopping: Event | None = None,
) -> Report:
    """Compare random results of a cube with naive statements over its rows, until one differs or the time is over.

    Args:
        cube: the cube. It answers from a copy of some of its rows.
        seed: decides the queries.
        seconds: the time for it.
        questions_max: the most queries; None for as many as the time allows.
        stopping: set by another thread to end it early.
    """
    if isinstance(cube, Cube) and cube.outside is not None:
        reason = f"its rows are in engine {cube.outside.engine!r}; `af engines check` compares it with DuckDB"
        return Report(cube.name, seed, not_checked={cube.name: reason})
    if not cube.reads_here(None):
        reason = "this node has no current copy of its rows; verify it on a node that has one"
        return Report(cube.name, seed, not_checked={cube.name: reason})
    with ExitStack() as opened:
        try:
            raw = opened.enter_context(closing(RawRows.of(cube)))
            subject = PrivateCopy(cube, seed) if isinstance(cube, Cube) else GatheredCube(cast("QueryCube", cube))
        except (NotVerifiedError, StandInError) as reason:
            return Report(cube.name, seed, not_checked={cube.name: str(reason)})
        opened.callback(subject.close)
        return Verification(subject, raw, seed, seconds, questions_max, stopping or Event()).run()
