"""The tables and columns that the names in a `SELECT` can mean."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from app_framework.errors import did_you_mean, near_matches
from app_framework.sql_endpoint.errors import UNKNOWN_COLUMN, UNKNOWN_TABLE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.sql_types import SqlType

AMBIGUOUS_COLUMN = "42702"


@dataclass(frozen=True, slots=True)
class RowMeasure:
    """A measure that is read outside an aggregate. It may be null there, so it can only be shown."""

    name: str
    is_aggregable: bool = True  # whether an aggregate over it still reaches the cube
    is_computed: bool = False  # whether an expression has been made of it
    position: int = 0

    def refuse(self, clause: str) -> SqlError:
        """Return the error for a clause that needs its value."""
        hints = {"WHERE": "Use HAVING MEASURE(…) to filter groups by a measure.", "FILTER": "Filter by levels."}
        hint = hints.get(clause, f"A measure has a value only for a group: write MEASURE({self.name}) with GROUP BY.")
        return SqlError(f"{self.name!r} is a measure, which {clause} cannot read.", UNSUPPORTED, hint, self.position)


@dataclass(slots=True)
class ScopeColumn:
    """A column of a table in `FROM`."""

    name: str
    type: SqlType
    node: Node  # the expression that reads it
    measure: RowMeasure | None = None


@dataclass(frozen=True, slots=True)
class ScopeTable:
    """A table in `FROM`."""

    name: str  # in the statement, in lower case
    alias: str  # in the typed tree, where no other table has it
    columns: Sequence[ScopeColumn]
    cube: str = ""
    hidden: Sequence[ScopeColumn] = ()  # the columns that `*` leaves out
    positions: frozenset[str] = frozenset()  # the levels of elements of a cube


@dataclass(frozen=True, slots=True)
class NamedQuery:
    """A query of `WITH`."""

    name: str  # in the typed tree, where no other query has it
    columns: Sequence[tuple[str, SqlType, RowMeasure | None]]


@dataclass(slots=True)
class Scope:
    """The names of one `SELECT`."""

    outer: Scope | None = None
    queries: Mapping[str, NamedQuery] = field(default_factory=dict)
    tables: list[ScopeTable] = field(default_factory=list)
    columns: list[ScopeColumn] = field(default_factory=list)  # those of `*`, in which USING has made one of two
    measures: list[RowMeasure] = field(default_factory=list)  # those that the present expression reads
    groups: set[str] = field(default_factory=set)  # the keys of the numerics in GROUP BY without a fixed scale
    has_intervals: bool = False  # whether it groups or aggregates intervals
    is_row_by_row: bool = True  # whether it has no aggregate, window, set or random value so far

    def find(self, path: Sequence[str]) -> ScopeColumn | None:
        """Return the column that a name means here or in a query around, None if there is none."""
        *before, name = path
        table = self.table(before[-1]) if before else None
        if before:
            return (find_column(table.columns, name) or find_column(table.hidden, name)) if table else None
        found = find_column(self.columns, name) or find_column([e for t in self.tables for e in t.hidden], name)
        return found or (self.outer.find(path) if self.outer else None)

    def table(self, name: str) -> ScopeTable | None:
        """Return a table of this query or of one around it."""
        found = next((table for table in self.tables if table.name == name.casefold()), None)
        return found or (self.outer.table(name) if self.outer else None)

    def unknown(self, path: Sequence[str]) -> SqlError:
        """Return the error for a name that means nothing."""
        *before, name = path
        if before:
            table = self.table(before[-1])
        elif len(self.tables) == 1:
            table = self.tables[0]
        else:
            table = None
        if before and table is None:
            return SqlError(f"There is no table {before[-1]!r} in FROM.", UNKNOWN_TABLE)
        candidates = table.columns if table else self.columns
        suggestion = did_you_mean(near_matches(name, [candidate.name for candidate in candidates]))
        if table is not None and name.casefold() in table.positions:
            text = f"Level {name!r} of cube {table.cube!r} is no column, because it would turn arrays into numbers."
            return SqlError(text, UNKNOWN_COLUMN, "Read whole arrays, or send a cube query.")
        if table is not None and table.cube:
            return SqlError(f"Cube {table.cube!r} has no column {name!r}.", UNKNOWN_COLUMN, suggestion)
        return SqlError(f"There is no column {'.'.join(path)!r}.", UNKNOWN_COLUMN, suggestion)

    def take_measure(self) -> RowMeasure | None:
        """Return a measure that the last expression reads outside of aggregates, and forget all of them."""
        found = min(self.measures, key=lambda measure: measure.is_aggregable, default=None)
        self.measures.clear()
        return found

    def refuse_measures(self, clause: str) -> None:
        """Refuse the last expression if it reads a measure outside of aggregates."""
        if (found := self.take_measure()) is not None:
            raise found.refuse(clause)


def find_column(columns: Sequence[ScopeColumn], name: str) -> ScopeColumn | None:
    """Return the column with a name. The case matters only if it tells columns apart.

    Raises:
        SqlError: several columns have the name.
    """
    folded = name.casefold()
    found = [column for column in columns if column.name == name] or [e for e in columns if e.name.casefold() == folded]
    if len(found) > 1:
        raise SqlError(f"The column name {name!r} is ambiguous.", AMBIGUOUS_COLUMN, "Write its table before it.")
    return found[0] if found else None
