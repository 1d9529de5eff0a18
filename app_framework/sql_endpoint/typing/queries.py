"""The typed pass over a statement: resolves every name, and gives every expression PostgreSQL's type.

Afterwards each table has an alias that no other one has, each column is written with it, and `*`, `USING` and the
positions in `GROUP BY` are written out. Later stages can therefore move expressions without changing their meaning.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, limited_nesting, locate
from app_framework.sql_endpoint.typing.casts import Casts, call_catalogue, check_writable
from app_framework.sql_endpoint.typing.expressions import ExpressionTyper, StatementParameters
from app_framework.sql_endpoint.typing.scales import with_scales_of
from app_framework.sql_endpoint.typing.scopes import AMBIGUOUS_COLUMN, RowMeasure, Scope
from app_framework.sql_endpoint.typing.sources import ResultColumn, SourceTyper, StoredTable, check_width
from app_framework.sql_endpoint.typing.sql_types import (
    CATALOGUE_TYPES,
    INT8,
    RECORD,
    TEXT,
    UNKNOWN,
    SqlType,
    common_type,
)
from app_framework.sql_endpoint.typing.values import CopyBudget, Templates, TypedValue

if TYPE_CHECKING:
    import duckdb

ROW_BY_ROW = "is_row_by_row"
"""The key of a `SELECT` that returns the rows of one table one by one, so that a query around can take it in."""
HAS_INTERVALS = "has_intervals"
"""The key of a `SELECT` that groups or aggregates intervals, which cannot be the members of a level."""


@dataclass(frozen=True, slots=True)
class TypedStatement:
    """The result of the typed pass."""

    tree: Node
    columns: Sequence[SqlType]
    parameters: Sequence[SqlType]
    budget: CopyBudget


def type_statement(
    connection: duckdb.DuckDBPyConnection,
    statement: Node,
    tables: Mapping[str, StoredTable],
    catalogue: Collection[str],
    parameters: StatementParameters,
) -> TypedStatement:
    """Return a statement in DuckDB's dialect, with its types.

    Args:
        connection: parses templates.
        statement: the tree, as `dialect.parse` returns it. It is not changed.
        tables: the cubes, by their names in lower case.
        catalogue: the names of the catalogue's own functions.
        parameters: the types and values of the parameters, as far as they are known.

    Raises:
        SqlError: the statement has an error, or uses something that is not supported.
    """
    budget = CopyBudget()
    casts = Casts(Templates(connection, budget))
    typer = _QueryTyper(casts, tables, catalogue, parameters)
    with limited_nesting():
        query, columns = typer.type_outermost(statement["statements"][0]["node"])
    count = max(typer.expressions.last_parameter, len(parameters.types))
    given = dict(enumerate(parameters.types, 1))
    types = [given.get(number) or casts.parameters.get(number, TEXT) for number in range(1, count + 1)]
    return TypedStatement(tree.statement(query), columns, types, budget)


class _QueryTyper:
    """Types the queries of one statement. It returns new nodes, and leaves the given ones as they are."""

    def __init__(
        self, casts: Casts, tables: Mapping[str, StoredTable], catalogue: Collection[str], given: StatementParameters
    ) -> None:
        self._casts = casts
        self.expressions = ExpressionTyper(casts, catalogue, given, self._subquery)
        self._sources = SourceTyper(casts, self.expressions, tables, self._settled)

    def type_outermost(self, node: Node) -> tuple[Node, list[SqlType]]:
        """Return the outermost query, and the types in which clients receive its columns."""
        query, columns = self._settled(node, Scope())
        for column in columns:
            if column.measure is not None and column.measure.is_computed:
                raise column.measure.refuse("an expression over single rows")
            if RECORD in (column.type, column.type.element):
                check_writable(RECORD)
        for item, column in zip(query.get("select_list", ()), columns, strict=False):
            if column.type.name in CATALOGUE_TYPES:
                shown = tree.replaced(item, call_catalogue(f"{column.type.name}_name", {**item, "alias": ""}))
                item.clear()
                item.update(shown)
        is_select = query["type"] == "SELECT_NODE"
        return query, [TEXT if is_select and column.type.name in CATALOGUE_TYPES else column.type for column in columns]

    def _subquery(self, node: Node, scope: Scope, is_read: bool) -> tuple[Node, list[SqlType]]:
        query, columns = self._settled(node, scope)
        if is_read:
            _refuse_measures(columns, "a subquery in an expression")
        return query, [column.type for column in columns]

    def _settled(self, node: Node, outer: Scope) -> tuple[Node, list[ResultColumn]]:
        """Return a query in which the strings of the select list are texts."""
        query, columns = self._query(node, outer)
        return query, [self._convert(column, TEXT) if column.type == UNKNOWN else column for column in columns]

    def _query(self, node: Node, outer: Scope) -> tuple[Node, list[ResultColumn]]:
        scope = Scope(outer, outer.queries)
        query = {**node, "cte_map": {"map": [self._with(entry, scope) for entry in node["cte_map"]["map"]]}}
        if node["type"] == "SELECT_NODE":
            return query, self._select(query, scope)
        if node["type"] != "SET_OPERATION_NODE" or node["setop_type"] not in ("UNION", "EXCEPT", "INTERSECT"):
            raise SqlError("This kind of query is not supported.", UNSUPPORTED)
        parts = [self._query(child, scope) for child in node["children"]]
        query["children"] = [child_query for child_query, _ in parts]
        columns = self._unite([child_columns for _, child_columns in parts], node["setop_type"])
        if node["setop_type"] != "UNION" or not node["setop_all"]:
            _refuse_measures(columns, node["setop_type"])
        query["modifiers"] = [self._modifier(modifier, scope, columns) for modifier in node["modifiers"]]
        return query, columns

    def _with(self, entry: Node, scope: Scope) -> Node:
        """Return a query of `WITH`, and add it to a scope."""
        name = self._sources.unique_name(entry["key"])
        value = entry["value"]
        node = value["query_node"]
        if node["type"] == "RECURSIVE_CTE_NODE":
            query, columns = self._recursive(node, entry["key"].casefold(), name, scope)
        else:
            query, columns = self._settled(node, scope)
        named = self._sources.name_query(name, columns, value["aliases"])
        scope.queries = {**scope.queries, entry["key"].casefold(): named}
        aliases = self._sources.unique_columns([column_name for column_name, _, _ in named.columns])
        return {**entry, "key": name, "value": {**value, "aliases": aliases, "query_node": query}}

    def _recursive(self, node: Node, written: str, name: str, outer: Scope) -> tuple[Node, list[ResultColumn]]:
        scope = Scope(outer, outer.queries)
        own = {"map": [self._with(entry, scope) for entry in node["cte_map"]["map"]]}
        first, columns = self._settled(node["left"], scope)
        named = self._sources.name_query(name, columns, node["aliases"])
        step, others = self._query(node["right"], Scope(scope, {**scope.queries, written: named}))
        _refuse_measures([*columns, *others], "a recursive query")
        for column, other in zip(columns, others, strict=False):
            kind = common_type([column.type, other.type])
            if (
                kind is not None
                and kind.name == "numeric"
                and (kind.name, kind.scale) != (column.type.name, column.type.scale)
            ):  # DuckDB would round each step
                text = f"Column {column.name!r} of the recursive query gets more digits with each step."
                raise SqlError(text, UNSUPPORTED, "Cast it to the same numeric(p, s) or to float8 in both parts.")
        columns = [
            replace(one, value=replace(one.value, type=with_scales_of(one.type, [one.value, other.value])))
            for one, other in zip(columns, others, strict=False)
        ]
        aliases = self._sources.unique_columns([column_name for column_name, _, _ in named.columns])
        return {**node, "cte_map": own, "cte_name": name, "left": first, "right": step, "aliases": aliases}, columns

    def _unite(self, parts: Sequence[Sequence[ResultColumn]], word: str) -> list[ResultColumn]:
        """Return the columns of a UNION, after converting those of its parts to their common types."""
        if len({len(part) for part in parts}) > 1:
            raise SqlError(f"Each query of {word} must have the same number of columns.")
        found = []
        for same in zip(*parts, strict=True):
            values, kind = self._casts.find_common([part.value for part in same], word)
            columns = [self._convert(replace(c, value=value), kind) for c, value in zip(same, values, strict=True)]
            measure = max((part.measure for part in same if part.measure), key=lambda m: m.is_computed, default=None)
            items = tuple(item for column in columns for item in column.items)
            value = TypedValue(tree.null(), kind)
            found.append(ResultColumn(same[0].name, value, items, measure and replace(measure, is_aggregable=False)))
        return found

    def _convert(self, column: ResultColumn, kind: SqlType) -> ResultColumn:
        """Return a column in another type, and change the items of select lists that it comes from."""
        for item in column.items:
            own = column.value if len(column.items) == 1 else replace(column.value, node={**item, "alias": ""})
            written = _build_select_item(self._casts.convert(own, kind), item["alias"])
            item.clear()
            item.update(written)
        node = {**column.items[0], "alias": ""}
        return replace(column, value=TypedValue(node, kind))

    # SELECT

    def _select(self, query: Node, scope: Scope) -> list[ResultColumn]:
        """Type a copy of a `SELECT`, whose parts are replaced."""
        if query.get("sample"):
            raise SqlError("Samples are not supported.", UNSUPPORTED)
        query["from_table"] = self._sources.source(query["from_table"], scope)
        written = [expanded for item in query["select_list"] for expanded in self._sources.expand(item, scope)]
        check_width(len(written))
        query["where_clause"] = self._clause(query["where_clause"], scope, "WHERE")
        query["group_expressions"] = [self._group(group, written, scope) for group in query["group_expressions"]]
        columns = [self._column(item, scope) for item in written]
        query["select_list"] = [column.items[0] for column in columns]
        query["having"] = self._clause(query["having"], scope, "HAVING")
        query["qualify"] = self._clause(query["qualify"], scope, "QUALIFY")
        query["modifiers"] = [self._modifier(modifier, scope, columns) for modifier in query["modifiers"]]
        is_distinct = any(modifier["type"] == "DISTINCT_MODIFIER" for modifier in query["modifiers"])
        query[HAS_INTERVALS] = scope.has_intervals or (is_distinct and any(e.type.name == "interval" for e in columns))
        passes_rows = (
            scope.is_row_by_row
            and not any(query[part] for part in ("group_sets", "group_expressions", "having", "qualify"))
            and query["aggregate_handling"] == "STANDARD_HANDLING"
            and all(modifier["type"] == "ORDER_MODIFIER" for modifier in query["modifiers"])
        )
        query[ROW_BY_ROW] = passes_rows and query["from_table"]["type"] in ("BASE_TABLE", "SUBQUERY")
        if passes_rows:
            return columns
        return [replace(e, measure=replace(e.measure, is_aggregable=False)) if e.measure else e for e in columns]

    def _clause(self, condition: Node | None, scope: Scope, word: str) -> Node | None:
        found = condition and self.expressions.condition(condition, scope)
        scope.refuse_measures(word)
        return found

    def _column(self, item: Node, scope: Scope) -> ResultColumn:
        value = self._sources.item_value(item, scope)
        measure: RowMeasure | None = scope.take_measure()
        if measure is not None and tree.uncast(value.node)["class"] != "COLUMN_REF":
            measure = replace(measure, is_computed=True)
        name = item["alias"] or self._sources.column_name(item, scope)
        return ResultColumn(name, value, (_build_select_item(value, name),), measure)

    def _group(self, node: Node, items: Sequence[Node], scope: Scope) -> Node:
        """Return the expression that `GROUP BY` means by a position, a column, or a name in the select list."""
        names = node.get("column_names", ())
        if (position := tree.integer_of(node)) is not None:
            node = items[_place(position, len(items), "GROUP BY", node)]
        elif len(names) == 1 and not any(column.name.casefold() == names[0].casefold() for column in scope.columns):
            node = next((item for item in items if item["alias"].casefold() == names[0].casefold()), node)
        value = self._casts.read(self._sources.item_value(node, scope), TEXT)
        scope.refuse_measures("GROUP BY")
        scope.has_intervals |= value.type.name == "interval"
        if value.unrounded or value.row_scale:
            scope.groups.add(tree.key_of(value.node))
        return _build_select_item(value, "")

    def _modifier(self, node: Node, scope: Scope, columns: Sequence[ResultColumn]) -> Node:
        if node["type"] == "ORDER_MODIFIER":
            orders = [
                {**e, "expression": self._key(e["expression"], scope, columns, "ORDER BY")} for e in node["orders"]
            ]
            return {**node, "orders": orders}
        if node["type"] == "DISTINCT_MODIFIER":
            keys = [self._key(target, scope, columns, "DISTINCT ON") for target in node["distinct_on_targets"]]
            _refuse_measures([] if keys else columns, "DISTINCT")
            return {**node, "distinct_on_targets": keys}
        counts = {part: self.expressions.value(node[part], scope) for part in ("limit", "offset") if node.get(part)}
        return {**node, **{part: tree.uncast(self._casts.convert(count, INT8).node) for part, count in counts.items()}}

    def _key(self, node: Node, scope: Scope, columns: Sequence[ResultColumn], clause: str) -> Node:
        """Return an entry of `ORDER BY`: the position of a column of the result, or an expression."""
        position = tree.integer_of(node)
        names = node.get("column_names", ())
        if len(names) == 1:
            places = [n for n, column in enumerate(columns, 1) if column.name == names[0]]
            places = places or [
                n for n, column in enumerate(columns, 1) if column.name.casefold() == names[0].casefold()
            ]
            if len({tree.key_of(columns[n - 1].items[0]) for n in places}) > 1:
                raise SqlError(f"{clause} {names[0]!r} is ambiguous.", AMBIGUOUS_COLUMN, position=locate(node))
            position = places[0] if places else None
        if position is not None:
            _refuse_measures([columns[_place(position, len(columns), clause, node)]], clause)
            return tree.number(position)
        found = _build_select_item(self.expressions.settled(node, scope), "")
        scope.refuse_measures(clause)
        return found


def _build_select_item(value: TypedValue, alias: str) -> Node:
    """Return an item of a select list. A number gets a cast, so that it is nowhere taken for a position."""
    is_bare = value.node["class"] == "CONSTANT" and value.type.family not in ("unknown", "untyped")
    return {**(tree.cast(value.node, value.type.node(), keeps_value=True) if is_bare else value.node), "alias": alias}


def _place(position: int, count: int, clause: str, node: Node) -> int:
    if not 1 <= position <= count:
        raise SqlError(f"{clause} position {position} is not in the select list.", position=locate(node))
    return position - 1


def _refuse_measures(columns: Sequence[ResultColumn], clause: str) -> None:
    for column in columns:
        if column.measure is not None:
            raise column.measure.refuse(clause)
