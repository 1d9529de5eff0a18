"""Results of cubes in tests, with methods to read and compare them.

>>> columns = [CellColumn("city", "level", "string"), CellColumn("sold", "measure", "int64")]
>>> result = CubeResult(CellSet("shop", columns, rows=[("Graz", 3), ("Wien", 4)]))
>>> result.cell(city="Graz"), result.table, result == [("Graz", 3), ("Wien", 4)]
(3, {'Graz': 3, 'Wien': 4}, True)
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from typing import Any, TypedDict, Unpack

from app_framework.client.query_document import Names, json_value, names, read_order
from app_framework.database.versions.branches import MASTER
from app_framework.errors import did_you_mean, near_matches
from app_framework.olap.catalog import Catalog
from app_framework.olap.cellset import CellColumn, CellSet, same_value
from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
from app_framework.olap.interfaces import Queryable
from app_framework.olap.manager import Manager
from app_framework.olap.node_cubes import to_answer
from app_framework.olap.query import CubeQuery, Order, Top, Totals, Unavailable

DIFFERENCES_SHOWN_MAX = 20


@dataclass(eq=False)
class ResultMismatchError(AssertionError):
    """Raised when a result is not as expected."""

    expectation: str  # the expectation as a sentence
    result: CubeResult  # the result

    def __str__(self) -> str:
        return f"{self.expectation}\n\n{self.result!r}"


class CellTable(dict[object, object]):
    """Values by coordinates. It is equal to any mapping with the same content. Floats are compared to nine digits."""

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Mapping):
            return NotImplemented
        return self.keys() == other.keys() and all(_same(value, other[key]) for key, value in self.items())

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = None


class CubeResult:
    """The result of a query of a test.

    Two results are equal if columns, rows and grouping are equal. Floats are compared to nine digits. A result can
    also be compared with a list of rows.

    Args:
        cells: the cells of the result.

    Attributes:
        cells: the cells of the result.
    """

    def __init__(self, cells: CellSet) -> None:
        self.cells = cells

    @property
    def columns(self) -> tuple[CellColumn, ...]:
        """The columns: levels, then measures."""
        return self.cells.columns

    @property
    def levels(self) -> tuple[str, ...]:
        """The names of the columns with members."""
        return tuple(column.name for column in self.columns if column.role == "level")

    @property
    def measures(self) -> tuple[str, ...]:
        """The names of the columns with numbers."""
        return tuple(column.name for column in self.columns if column.role == "measure")

    @property
    def rows(self) -> list[tuple[object, ...]]:
        """The rows, totals last."""
        return self.cells.rows

    @property
    def grouping(self) -> list[int]:
        """A number for each row, with a bit for each level that is rolled up in it."""
        return self.cells.grouping

    @property
    def versions(self) -> Mapping[str, int]:
        """The data version of each node that took part."""
        return self.cells.versions

    @property
    def partial(self) -> bool:
        """True if data is missing because its node did not respond."""
        return self.cells.partial

    @property
    def missing(self) -> tuple[Mapping[str, object], ...]:
        """The nodes and members that are missing in a partial result."""
        return self.cells.missing

    @property
    def value(self) -> object:
        """The only number of a result with one row and one measure.

        Raises:
            ResultMismatchError: if the result has more or no numbers.
        """
        if len(self.cells) != 1 or len(self.measures) != 1:
            raise ResultMismatchError("Only an answer with one row and one measure has a `value`.", self)
        return self.rows[0][-1]

    @property
    def table(self) -> CellTable:
        """The measures by coordinates, without totals.

        A single level or measure is a plain value, several are a tuple.
        """
        return self._table(0)

    @property
    def row_totals(self) -> CellTable:
        """The subtotals by the coordinates that are not rolled up, without the grand total."""
        found = CellTable()
        everything = self._all_levels
        for bits in dict.fromkeys(self.grouping):
            if bits not in (0, everything):
                found |= self._table(bits)
        return found

    def column(self, name: str) -> list[object]:
        """Return the values of one column.

        Raises:
            KeyError: if there is no column with this name.
        """
        return self.cells.column(name)

    def to_dicts(self) -> list[dict[str, Any]]:
        """Return each row as a dictionary, as `Answer.to_dicts` does."""
        return to_answer(self.cells).to_dicts()

    def to_objects[T](self, kind: Callable[..., T]) -> list[T]:
        """Return each row as a dataclass or pydantic model, as `Answer.to_objects` does."""
        return to_answer(self.cells).to_objects(kind)

    def __getitem__(self, index: int | str) -> Any:
        """Return a row by its number, or the values of a column by its name."""
        return self.column(index) if isinstance(index, str) else self.rows[index]

    def cell(
        self, coordinates: Mapping[str, object] | None = None, /, *, measure: str | None = None, **levels: object
    ) -> object:
        """Return a number by its coordinates. Levels that are not given are rolled up.

        Args:
            coordinates: members by level, for levels whose names are not valid in Python.
            measure: the name of the measure, if there are several.
            levels: members by level.

        Raises:
            ResultMismatchError: if there is no such row.
        """
        wanted = {**(coordinates or {}), **levels}
        row = self._row(wanted)
        if row is None:
            raise ResultMismatchError(self._no_row(wanted), self)
        return row[self._position(measure)]

    def has_no_value(
        self, coordinates: Mapping[str, object] | None = None, /, *, measure: str | None = None, **levels: object
    ) -> bool:
        """Return whether there is no row at these coordinates, or its value is null. Zero is a value."""
        row = self._row({**(coordinates or {}), **levels})
        if row is None:
            return True
        positions = range(len(self.levels), len(row)) if measure is None else [self._position(measure)]
        return all(row[at] is None for at in positions)

    def total(self, measure: str | None = None) -> object:
        """Return the grand total.

        Raises:
            ResultMismatchError: if the result has no grand total; query with ``totals="grand"``.
        """
        return self.cell({}, measure=measure)

    def difference(self, expected: CubeResult | CellSet | Sequence[Sequence[object]]) -> list[str]:
        """Return the differences to the expected result, one on each line. The list is empty if there are none."""
        if isinstance(expected, CellSet):
            expected = CubeResult(expected)
        if isinstance(expected, CubeResult):
            return [*_compare_columns(self, expected)] or [*_compare_rows(self, expected)]
        return [*_compare_plain_rows(self.rows, expected)]

    def assert_equals(self, expected: CubeResult | CellSet | Sequence[Sequence[object]]) -> None:
        """Compare with another result, or with rows in their order.

        Raises:
            ResultMismatchError: if they differ; the message lists up to about twenty differences.
        """
        if lines := self.difference(expected):
            raise ResultMismatchError("\n".join(["The answers differ:", *clipped(lines)]), self)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, CubeResult | CellSet | list):
            return not self.difference(other)
        return NotImplemented

    __hash__ = None  # type: ignore[assignment]

    def __iter__(self) -> Iterator[tuple[object, ...]]:
        return iter(self.rows)

    def __len__(self) -> int:
        return len(self.cells)

    def __repr__(self) -> str:
        missing = f"\npartial, missing: {[*self.missing]}" if self.partial else ""
        return f"{self.cells!r}{missing}"

    @property
    def _all_levels(self) -> int:
        return (1 << len(self.levels)) - 1

    def _table(self, bits: int) -> CellTable:
        grouped_at = [at for at in range(len(self.levels)) if not bits >> at & 1]
        return CellTable(
            (_plain([row[at] for at in grouped_at]), _plain(row[len(self.levels) :]))
            for row, grouped in zip(self.rows, self.grouping, strict=True)
            if grouped == bits
        )

    def _row(self, wanted: Mapping[str, object]) -> tuple[object, ...] | None:
        for name in wanted:
            if name not in self.levels:
                hint = did_you_mean(near_matches(name, self.levels))
                raise ResultMismatchError(f"There is no level {name!r} in this answer. {hint}".rstrip(), self)
        at = [self.levels.index(name) for name in wanted]
        bits = self._all_levels & ~sum(1 << position for position in at)
        for row, grouped in zip(self.rows, self.grouping, strict=True):
            if grouped == bits and all(map(_is_member, (row[position] for position in at), wanted.values())):
                return row
        return None

    def _position(self, measure: str | None) -> int:
        names = self.measures
        if measure is None and len(names) == 1:
            return len(self.levels)
        if measure not in names:
            hint = did_you_mean(near_matches(measure, names)) if measure else "Name one with `measure=`"
            raise ResultMismatchError(f"The measures of this answer are {', '.join(names)}. {hint}".rstrip(), self)
        return len(self.levels) + names.index(measure)

    def _no_row(self, wanted: Mapping[str, object]) -> str:
        place = ", ".join(f"{name}={member!r}" for name, member in wanted.items())
        rolled_up = [name for name in self.levels if name not in wanted]
        more = f" and {', '.join(rolled_up)} rolled up" if rolled_up else ""
        return (
            f"There is no row with {place}{more}."
            if place
            else f"There is no row with {', '.join(rolled_up)} rolled up. Query with totals."
        )


def clipped(lines: Sequence[str]) -> list[str]:
    """Return the first lines, and the number of omitted ones."""
    rest = len(lines) - DIFFERENCES_SHOWN_MAX
    return [*lines[:DIFFERENCES_SHOWN_MAX], *([f"… and {rest:,} more"] if rest > 0 else [])]


def explain_comparison(operator: str, left: object, right: object) -> list[str] | None:
    """Return the differences between two results for a failed assertion, or None to use pytest's own message."""
    if operator != "==":
        return None
    if not isinstance(left, CubeResult) and isinstance(right, CubeResult):
        left, right = right, left
    if isinstance(left, CubeResult) and isinstance(right, CubeResult | CellSet | list):
        lines = left.difference(right)
    elif isinstance(left, CellTable) and isinstance(right, Mapping):
        lines = [*_compare_tables(left, right)]
    else:
        return None
    return ["the answers differ (found | expected):", *clipped(lines)]


def _plain(values: Sequence[object]) -> object:
    return values[0] if len(values) == 1 else tuple(values)


def _same(a: object, b: object) -> bool:
    if isinstance(a, tuple) and isinstance(b, tuple):
        return len(a) == len(b) and all(map(same_value, a, b))
    return same_value(a, b)


def _is_member(value: object, wanted: object) -> bool:
    if isinstance(value, date) and isinstance(wanted, str):
        return value.isoformat() == wanted
    return same_value(value, wanted)


def _compare_columns(found: CubeResult, expected: CubeResult) -> Iterator[str]:
    if [column.name for column in found.columns] != [column.name for column in expected.columns]:
        names = [", ".join(column.name for column in result.columns) for result in (found, expected)]
        yield f"columns: {names[0]} | {names[1]}"
        return
    for column, expected_column in zip(found.columns, expected.columns, strict=True):
        if column != expected_column:
            yield f"column {column.name}: {_about(column)} | {_about(expected_column)}"


def _about(column: CellColumn) -> str:
    return " ".join([column.role, column.type, *([f"format {column.format}"] if column.format else [])])


def _compare_rows(found: CubeResult, expected: CubeResult) -> Iterator[str]:
    """Compare row by row if both results have the same rows. Otherwise return the rows that only one of them has."""
    found_rows = _placed(found)
    expected_rows = _placed(expected)
    places = [place for place, _ in found_rows]
    others = [place for place, _ in expected_rows]
    if places == others:
        for (place, row), (_, other) in zip(found_rows, expected_rows, strict=True):
            yield from _compare_cells(_where(found, place), found.measures, row, other)
        return
    seen = dict(found_rows)
    known = dict(expected_rows)
    yield from (
        f"only found: {_where(found, place)} {_format_row(found, row)}"
        for place, row in found_rows
        if place not in known
    )
    for place, row in expected_rows:
        if place in seen:
            yield from _compare_cells(_where(found, place), found.measures, seen[place], row)
        else:
            yield f"only expected: {_where(found, place)} {_format_row(found, row)}"
    if set(places) == set(others) and len(places) == len(others):
        first = next(at for at, (a, b) in enumerate(zip(places, others, strict=True)) if a != b)
        yield f"order: row {first} is {_where(found, places[first])} | {_where(found, others[first])}"


_CellKey = tuple[int, tuple[object, ...]]


def _placed(result: CubeResult) -> list[tuple[_CellKey, tuple[object, ...]]]:
    levels = len(result.levels)
    return [
        ((bits, tuple(_make_hashable(member) for member in row[:levels])), row[levels:])
        for row, bits in zip(result.rows, result.grouping, strict=True)
    ]


def _make_hashable(member: object) -> object:
    """Return a member as a dictionary key. NaN is replaced, because it is not equal to itself."""
    return "NaN" if member != member else member


def _where(result: CubeResult, place: _CellKey) -> str:
    bits, members = place
    parts = [
        f"{name}={'(all)' if bits >> at & 1 else repr(member)}"
        for at, (name, member) in enumerate(zip(result.levels, members, strict=True))
    ]
    return ", ".join(parts) or "the total"


def _format_row(result: CubeResult, row: Sequence[object]) -> str:
    return f"({', '.join(f'{name} {value!r}' for name, value in zip(result.measures, row, strict=True))})"


def _compare_cells(
    where: str, measures: Sequence[str], row: Sequence[object], other: Sequence[object]
) -> Iterator[str]:
    for name, value, wanted in zip(measures, row, other, strict=True):
        if not same_value(value, wanted):
            yield f"{where}: {name} {value!r} | {wanted!r}"


def _compare_plain_rows(rows: Sequence[Sequence[object]], expected: Sequence[Sequence[object]]) -> Iterator[str]:
    for at, (row, other) in enumerate(zip(rows, expected, strict=False)):
        if not _same(tuple(row), tuple(other)):
            yield f"row {at}: {tuple(row)!r} | {tuple(other)!r}"
    yield from (f"only found: row {at}: {tuple(rows[at])!r}" for at in range(len(expected), len(rows)))
    yield from (f"only expected: row {at}: {tuple(expected[at])!r}" for at in range(len(rows), len(expected)))


def _compare_tables(found: Mapping[object, object], expected: Mapping[object, object]) -> Iterable[str]:
    for key, value in found.items():
        if key not in expected:
            yield f"only found: {key!r}: {value!r}"
        elif not _same(value, expected[key]):
            yield f"{key!r}: {value!r} | {expected[key]!r}"
    yield from (f"only expected: {key!r}: {value!r}" for key, value in expected.items() if key not in found)


class More(TypedDict, total=False):
    """Further arguments of a query beside measures, levels and filters, as in `CubeQuery`."""

    totals: Totals
    order: str | Mapping[str, object] | Sequence[str | Order | Mapping[str, object]]
    having: Mapping[str, object]
    any: Sequence[Mapping[str, object]]
    define: Mapping[str, object]
    all_members: Names
    time_zone: str | None
    min_version: Mapping[str, int]
    top: Top | Mapping[str, object] | None
    limit: int | None
    offset: int
    branch: str
    version: int | Mapping[str, int] | None
    timeout: float | str
    unavailable: Unavailable


def build_query(
    measures: Names, levels: Names, where: Mapping[str, object] | None, more: Mapping[str, Any]
) -> CubeQuery:
    """Return a query whose arguments may have the short spellings of the client, such as ``order="-revenue"``."""
    fields = {name: value for name, value in more.items() if value is not None}
    fields["order"] = _expand_order(fields.get("order", ()))
    fields["all_members"] = names(fields.get("all_members", ()))
    filters = {
        name: json_value(condition)
        if isinstance(condition, range | set | frozenset) or hasattr(condition, "__array__")
        else condition
        for name, condition in (where or {}).items()
    }
    return CubeQuery(names(measures), names(levels), filters, **fields)


def _expand_order(order: Any) -> list[Order | Mapping[str, object]]:
    terms = [order] if isinstance(order, str | Mapping) else order
    return [read_order(term)[0] if isinstance(term, str) else term for term in terms]


@dataclass(frozen=True, slots=True)
class RowsResult:
    """The rows that a cell counts.

    Args:
        columns: the names of the columns.
        rows: the rows, up to the limit.
        count: the number of all rows that the cell counts.
        versions: the data version of each node that took part.
        missing: the reasons why there may be other rows.
    """

    columns: tuple[str, ...]
    rows: list[tuple[object, ...]]
    count: int
    versions: Mapping[str, int]
    missing: Sequence[Mapping[str, object]] = ()

    @classmethod
    def of(cls, found: RowSet) -> RowsResult:
        """Read all rows and close the row set."""
        with found:
            names = tuple(column.name for column in found.columns)
            return cls(names, list(found), found.count, found.versions, found.missing)


class Asking(ABC):
    """Base class of everything that a test can query."""

    @property
    @abstractmethod
    def cube(self) -> Queryable:
        """The cube that is queried."""

    @abstractmethod
    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine and return its result."""

    def query(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        **more: Unpack[More],
    ) -> CubeResult:
        """Return the result of a query with the arguments of `Cube.query` or of `CubeQuery`."""
        return self.ask(build_query(measures, levels, where, more))

    def ask(self, query: CubeQuery) -> CubeResult:
        """Return the result of a query."""
        return CubeResult(self.wait(self._answer(query)))

    def error(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        **more: Unpack[More],
    ) -> Exception:
        """Return the error with which a query is refused.

        Raises:
            ResultMismatchError: if the query succeeds.
        """
        try:
            answer = self.query(measures, levels, where, **more)
        except Exception as error:  # every error of the product is a valid result of this method
            return error
        raise ResultMismatchError("The query should have been refused, but it was answered:", answer)

    def explain(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        **more: Unpack[More],
    ) -> dict[str, object]:
        """Return how a query is executed: plan, SQL, nodes, bytes."""
        return self._explain(build_query(measures, levels, where, more))

    def drillthrough(
        self,
        coordinates: Mapping[str, object] | None = None,
        columns: Names = (),
        *,
        where: Mapping[str, object] | None = None,
        limit: int | None = None,
        branch: str = MASTER,
        order: str | Mapping[str, object] | Sequence[str | Order | Mapping[str, object]] = (),
        unavailable: Unavailable = "fail",
    ) -> RowsResult:
        """Return the rows that a cell counts."""
        request = Drillthrough(
            coordinates or {},
            names(columns),
            where or {},
            limit,
            branch,
            order=_expand_order(order),
            unavailable=unavailable,
        )
        return self._drill_through(request)

    def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = MASTER,
        unavailable: Unavailable = "fail",
    ) -> tuple[object, ...]:
        """Return the members of a level in their order."""
        return self.wait(
            self._manager.members(
                self.cube.name, level, prefix=prefix, limit=limit, branch=branch, unavailable=unavailable
            )
        )

    def discovery(self) -> dict[str, object]:
        """Return the description of dimensions, hierarchies, levels and measures."""
        return self.cube.discovery()

    @property
    def _manager(self) -> Manager:
        """A manager of the cube, which adds the level `@branch`."""
        return Manager([Catalog("test", [self.cube])])

    async def _answer(self, query: CubeQuery) -> CellSet:
        return await self._manager.query(self.cube.name, query)

    def _explain(self, query: CubeQuery) -> dict[str, object]:
        return self.wait(self._manager.explain(self.cube.name, query))

    def _drill_through(self, request: Drillthrough) -> RowsResult:
        async def read() -> RowsResult:
            return RowsResult.of(await self._manager.drillthrough(self.cube.name, request))

        return self.wait(read())
