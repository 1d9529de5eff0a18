"""The queries of cubes in a statement: one step for each `SELECT` over a cube."""

from __future__ import annotations

from dataclasses import dataclass, field

from app_framework.sql_endpoint.errors import SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.translation.cube_names import CubeNames

GROUPING_SET = "grouping set"
"""The column with the number of the grouping set that a row of a result belongs to."""


class RowsNeededError(SqlError):
    """Raised when a `SELECT` is no query of a cube, but may be computed over its rows."""


@dataclass(frozen=True, slots=True)
class MeasureRead:
    """A measure of the cube in each group."""

    column: str  # its column in the result
    measure: str  # the measure; "" for the number of rows
    where: Node | None = None  # the condition after `FILTER`


@dataclass(frozen=True, slots=True)
class LevelRead:
    """An aggregate of an expression over levels in each group, such as `max(day)`."""

    column: str  # its column in the result
    function: str  # DuckDB's name of the aggregate
    argument: Node  # the expression
    distinct: bool = False
    where: Node | None = None  # the condition after `FILTER`
    weight: str = ""  # for a sum, the measure by which the expression is multiplied
    fraction: float | None = None  # of a percentile


@dataclass(frozen=True, slots=True)
class FirstRows:
    """The first rows of a result in an order. With it, a cube need not return all of its groups."""

    count: int
    order: tuple[tuple[str, bool, bool], ...] = ()  # columns, each with whether it descends, and whether null is first


@dataclass(slots=True)
class CubeRead:
    """A `SELECT` over a cube, whose result becomes a table of the statement around it."""

    table: str  # the name of that table
    cube: CubeNames
    conditions: tuple[Node, ...]  # what every row must pass
    is_grouped: bool = True  # whether groups are read; else the result has rows, with the columns `columns`
    groups: dict[str, Node] = field(
        default_factory=dict
    )  # the columns by which rows are grouped, with their expressions
    measures: list[MeasureRead] = field(default_factory=list)
    levels: list[LevelRead] = field(default_factory=list)
    columns: list[str] = field(default_factory=list)
    null_measures: list[str] = field(default_factory=list)  # those that rows made of the groups show as null
    null_levels: list[str] = field(default_factory=list)  # those of `CubeNames.unshown` that single rows show as null
    added_levels: list[str] = field(default_factory=list)  # those through a bridge whose groups may be added later
    skipped: set[str] = field(default_factory=set)  # the columns of measures whose null would not be seen
    factors: set[str] = field(default_factory=set)  # those of them by which other columns are multiplied or divided
    sets: list[tuple[str, ...]] = field(default_factory=list)  # the groups of each grouping set, if there are several
    first: FirstRows | None = None  # the rows that are enough for the result; None if all are needed
