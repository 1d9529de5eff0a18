"""Writes the query to a cube that a part of a statement is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from itertools import count
from typing import Any

import duckdb

from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.functions import FUNCTIONS, OPERATORS
from app_framework.olap.builder.query_measures import GROWING, JOINING
from app_framework.olap.model.language import LOOKUP
from app_framework.sql_endpoint.syntax.syntax_tree import Node, name_of
from app_framework.sql_endpoint.translation.constants import Constants, list_columns, select_of
from app_framework.sql_endpoint.translation.cube_names import CubeNames
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, FirstRows
from app_framework.sql_endpoint.translation.filters import (
    ALL_ROWS,
    NO_ROWS,
    Filter,
    FilterReader,
    Unfit,
    intersect_filters,
    parts_of,
)
from app_framework.sql_endpoint.typing.calls import AGGREGATE
from app_framework.sql_endpoint.typing.dialect import sql_of

ROW_COUNT = {"count": "*"}
"""The measure that is the number of rows."""

_OF_CUBES = (FUNCTIONS | OPERATORS) - (GROWING - JOINING)


@dataclass
class CubeQueryBuilder:
    """The parts of one query, while they are written."""

    cube: CubeNames  # the names of the cube
    constants: Constants  # computes the values beside the columns
    connection: duckdb.DuckDBPyConnection  # writes expressions as text
    time_zone: str  # the time zone of the connection
    defines: bool = True  # whether the query may define levels. A drillthrough may not.
    levels: list[str] = field(default_factory=list)  # the levels by which the query groups
    where: dict[str, Filter] = field(default_factory=dict)  # its filters
    define: dict[str, Mapping[str, object]] = field(default_factory=dict)  # the levels and measures that it defines
    left: list[Node] = field(default_factory=list)  # the conditions that are not among the filters
    # The same, if they read only one level with `through`, by its column. No level can be computed from such a level.
    on_bridges: dict[str, list[Node]] = field(default_factory=dict)

    def measures_of(self, read: CubeRead) -> list[str]:
        """Return the name of each measure of a read in the query."""
        measures = []
        for read_measure in read.measures:
            measure = read_measure.measure or self.defined(ROW_COUNT)
            if read_measure.where is not None:
                own = CubeQueryBuilder(self.cube, self.constants, self.connection, self.time_zone, define=self.define)
                own.filter(parts_of(read_measure.where))
                for name in own.on_bridges:
                    own.where[self.cube.levels[name]] = []  # the cube refuses every such filter in a measure
                measure = self.defined({"filter": measure, "where": own.where}) if own.where else measure
            measures.append(measure)
        return measures

    def list_skipped(self, read: CubeRead, measures: Sequence[str]) -> list[str]:
        """Return the measures of the query in which no rate may be missing, given the result of `measures_of`."""
        named = [*zip(read.measures, measures, strict=False)]
        skipped = [name for one, name in named if one.column in read.skipped and self.cube.is_derived(one.measure)]
        factors = [(self.cube.kinds.get(one.measure), name) for one, name in named if one.column in read.factors]
        # The cube checks formulas, so a product of the statement is repeated there. Its amounts may come from a join.
        for rate in (name for kind, name in factors if kind == LOOKUP):
            amounts = [name for kind, name in factors if kind != LOOKUP] or [self.defined(ROW_COUNT)]
            amount = " + ".join(f"abs(coalesce(CAST({quote(name)} AS DOUBLE), 0))" for name in amounts)
            skipped.append(self.defined({"formula": f"({amount}) * {quote(rate)}"}))
        return skipped

    def filter(self, conditions: Sequence[Node]) -> None:
        """Add conditions to the filters. Those that are no filters become levels that the query defines."""
        reader = FilterReader(self.cube, self.constants, self.time_zone)
        levels = self.cube.levels
        for condition in self.constants.listed(list(conditions)):
            try:
                name, filter_ = found = reader.read(condition)
                if found == ALL_ROWS:
                    continue
                if found == NO_ROWS:
                    self.where[next(iter(self.where or levels.values()))] = []
                    continue
                before = self.where.get(levels[name])
                if before is None:
                    self.where[levels[name]] = filter_
                    continue
                if isinstance(before, dict) and isinstance(filter_, dict) and (both := _join_bounds(before, filter_)):
                    self.where[levels[name]] = both
                    continue
                if self.cube.has_many(name):
                    _, self.where[levels[name]] = intersect_filters([(name, before), found])
                    continue
            except Unfit:
                pass
            columns = list(dict.fromkeys(list_columns(condition)))
            if len(columns) == 1 and self.cube.has_many(columns[0]):
                self.on_bridges.setdefault(columns[0], []).append(condition)
            elif self.defines:
                self.where[self._expression(condition)] = [True]
            else:
                self.left.append(condition)

    def level(self, expression: Node) -> str:
        """Return the name of the level that an expression is. The query defines it if the cube does not have it."""
        if expression["class"] == "COLUMN_REF":
            return self.cube.levels[expression["column_names"][-1]]
        return self._expression(self.constants.listed(expression))

    def order(
        self, measures: Sequence[str], columns: Sequence[str], first: FirstRows
    ) -> tuple[list[dict[str, object]], list[str]]:
        """Return the order of the query, and the measures that it needs besides.

        Cubes sort null last. Where it comes first, a measure says which groups have none.

        Args:
            measures: the measures of the query.
            columns: the names of the levels and measures in the result.
            first: the order of the result.
        """
        order: list[dict[str, object]] = []
        short = [self.cube.short.get(level, level) for level in self.levels]
        shown = [name if short.count(name) == 1 else full for name, full in zip(short, self.levels, strict=True)]
        names = dict(zip(columns, [*shown, *measures], strict=False))
        more = list[str]()
        for name, descends, is_null_first in first.order:
            if is_null_first:
                formula = f"CASE WHEN {quote(names[name])} IS NULL THEN 1 ELSE 0 END"
                more.append(self.defined({"formula": formula}))
                order.append({"by": more[-1], "descending": True})
            order.append({"by": names[name], "descending": descends})
        return order, more

    def defined(self, body: Mapping[str, object]) -> str:
        """Return the name under which the query defines something."""
        for name, known in self.define.items():
            if known == body:
                return name
        names = (f"expression {i}" for i in count(1))
        name = next(
            candidate for candidate in names if candidate not in self.define and self.cube.column(candidate) is None
        )
        self.define[name] = body
        return name

    def _expression(self, expression: Node) -> str:
        folded = self.constants.folded({**expression, "alias": ""}, lambda name: self.cube.levels[name])
        return self.defined({"expression": sql_of(self.connection, select_of([folded])).removeprefix("SELECT ")})


def is_beyond_cubes(node: Node) -> bool:
    """Return whether a node calls something that the levels of a query may not use."""
    if node.get("class") != "FUNCTION":
        return node.get("type") in ("ARRAY_CONSTRUCTOR", "ARRAY_SLICE")
    *schema, name = name_of(node)
    return not node.get(AGGREGATE) and (bool(schema) or name not in _OF_CUBES)


def _join_bounds(before: Mapping[str, Any], after: Mapping[str, Any]) -> Filter:
    """Return the range that passes two ranges, None for other filters. Of two days or times, the tighter one stays."""
    bounds = [*before.items(), *after.items()]
    lows = [(value, key == "above", key) for key, value in bounds if key in ("from", "above")]
    highs = [(value, key == "to", key) for key, value in bounds if key in ("to", "below")]
    if len(lows) + len(highs) < len(bounds):
        return None
    joined = {}
    for ends, choose in ((lows, max), (highs, min)):
        kinds = {(type(value), getattr(value, "tzinfo", None) is None) for value, _, _ in ends}
        if len(ends) > 1 and (len(kinds) > 1 or not isinstance(ends[0][0], date)):
            return None
        if ends:
            value, _, key = choose(ends)
            joined[key] = value
    return joined
