"""Resolves the tables in `FROM`: cubes, the catalogue, queries of `WITH`, subqueries, functions and joins."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from app_framework.database.bounds.values import COLUMNS_MAX
from app_framework.errors import did_you_mean, near_matches
from app_framework.sql_endpoint.errors import TOO_LARGE, UNKNOWN_COLUMN, UNKNOWN_TABLE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.relations import SCHEMAS, relations
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import UNNAMED
from app_framework.sql_endpoint.syntax.syntax_tree import CHECKED, Node, locate, name_of
from app_framework.sql_endpoint.typing.casts import Casts, call_catalogue
from app_framework.sql_endpoint.typing.expressions import ExpressionTyper
from app_framework.sql_endpoint.typing.scopes import NamedQuery, RowMeasure, Scope, ScopeColumn, ScopeTable, find_column
from app_framework.sql_endpoint.typing.sql_types import INT8, INTEGERS, SqlType, named_type
from app_framework.sql_endpoint.typing.values import TypedValue

CUBE = "cube"
"""The key of a table that is a cube. Its value is the cube's name in lower case."""
MEASURES = "measures"
"""The key of a subquery in `FROM` that passes on measures of single rows. Its value lists these columns."""

_RESOLVED = "resolved column"
"""The key of a column of `*`, which needs no lookup by its name."""
_SETS = ("generate_series", "unnest")
_CATALOGUE_TABLES = {
    "pg_available_extensions": "name:name default_version:text comment:text",
    "pg_available_extension_versions": "name:name version:text superuser:bool trusted:bool relocatable:bool schema:name"
    " requires:_name comment:text",
    "pg_get_keywords": "word:text catcode:char barelabel:bool catdesc:text baredesc:text",
}
"""The functions of the catalogue that return tables, with their columns."""
_SYSTEM_COLUMNS = (ScopeColumn("xmin", SqlType("xid"), tree.cast(tree.number(1), "UINTEGER")),)
"""The transaction that wrote a row of the catalogue. Tools read it to find what has changed."""

Columns = Sequence[tuple[str, SqlType, RowMeasure | None]]


@dataclass(frozen=True, slots=True)
class StoredTable:
    """A cube as the typed pass sees it."""

    name: str
    columns: Columns
    positions: frozenset[str] = frozenset()  # its levels of elements, which are no columns


@dataclass(frozen=True, slots=True)
class ResultColumn:
    """A column of a query."""

    name: str
    value: TypedValue
    items: tuple[Node, ...]  # the items of select lists that it comes from; a UNION has several
    measure: RowMeasure | None

    @property
    def type(self) -> SqlType:
        """The type of its values."""
        return self.value.type


TypeQuery = Callable[[Node, Scope], tuple[Node, list[ResultColumn]]]


class SourceTyper:
    """Resolves the tables of one statement.

    Args:
        casts: converts values.
        expressions: types conditions and arguments.
        cubes: the cubes that the user may read, by their names in lower case.
        query: types a subquery.
    """

    def __init__(
        self, casts: Casts, expressions: ExpressionTyper, cubes: Mapping[str, StoredTable], query: TypeQuery
    ) -> None:
        self._casts = casts
        self._expressions = expressions
        self._cubes = cubes
        self._query = query
        self._count = 0

    def unique_name(self, name: str) -> str:
        """Return a name for a table that no other table of the statement has."""
        self._count += 1
        return f"{name.lower()[:60]} #{self._count}"

    @staticmethod
    def unique_columns(names: Sequence[str]) -> list[str]:
        """Return the names of a table's columns for DuckDB, which cannot tell them apart by case or position."""
        found: dict[str, str] = {}
        for place, name in enumerate(names, 1):
            unique = name
            while unique.casefold() in found:
                unique = f"{unique} #{place}"
            found[unique.casefold()] = unique
        return list(found.values())

    def name_query(self, name: str, columns: Sequence[ResultColumn], names: Sequence[str]) -> NamedQuery:
        """Return a query of `WITH`, which has other names for its first columns."""
        return NamedQuery(
            name, _rename_columns([(column.name, column.type, column.measure) for column in columns], names)
        )

    def source(self, node: Node, scope: Scope) -> Node:
        """Return a part of `FROM`, and add its tables and columns to a scope."""
        try:
            if node.get("sample") or node.get("at_clause"):
                raise SqlError("Samples are not supported.", UNSUPPORTED)
            match node["type"]:
                case "EMPTY":
                    return dict(node)
                case "BASE_TABLE":
                    return self._table(node, scope)
                case "SUBQUERY":
                    return self._subquery(node, node["subquery"]["node"], scope)
                case "EXPRESSION_LIST":
                    return self._values(node, scope)
                case "TABLE_FUNCTION":
                    return self._function(node, scope)
                case "JOIN" if node["ref_type"] in ("REGULAR", "NATURAL", "CROSS"):
                    return self._join(node, scope)
            raise SqlError("This kind of table is not supported.", UNSUPPORTED)
        except SqlError as error:
            error.position = error.position or locate(node)
            raise

    def _add(self, node: Node, name: str, columns: Columns, scope: Scope, cube: str = "") -> Node:
        """Return a table under a unique alias, and add it to a scope."""
        name = node["alias"] or name
        alias = self.unique_name(name)
        shown = _rename_columns(columns, node.get("column_name_alias") or ())
        stored = (
            [column_name for column_name, _, _ in columns]
            if cube
            else self.unique_columns([column_name for column_name, _, _ in shown])
        )
        own = [
            ScopeColumn(name, kind, tree.column(alias, column), measure)
            for (name, kind, measure), column in zip(shown, stored, strict=True)
        ]
        scope.tables.append(ScopeTable(name.casefold(), alias, own, cube))
        scope.columns += own
        is_stored = node["type"] == "BASE_TABLE" and not node["column_name_alias"] and len(name_of(node)) > 1
        found = {**node, "alias": alias, "column_name_alias": [] if cube or is_stored else stored}
        measures = [column for column, (_, _, measure) in zip(stored, shown, strict=True) if measure]
        return {**found, MEASURES: measures} if measures and not cube else found

    def _table(self, node: Node, scope: Scope) -> Node:
        *schema, name = name_of(node)
        if not schema and (query := scope.queries.get(name.casefold())) is not None:
            return self._add(
                {**node, **tree.table(query.name, node["alias"]), CHECKED: True}, name, query.columns, scope
            )
        if schema in ([], ["public"]) and (cube := self._cubes.get(name.casefold())) is not None:
            table = self._add({**node, CUBE: name.casefold()}, name, cube.columns, scope, cube.name)
            scope.tables[-1] = replace(scope.tables[-1], positions=cube.positions)
            return table
        found = relations().get((schema[-1] if schema else "pg_catalog", name))
        if found is None:
            written = node["qualified_name"]["path"]
            suggestion = did_you_mean(
                near_matches(written[-1], [known_cube.name for known_cube in self._cubes.values()])
            )
            raise SqlError(f"There is no table {'.'.join(written)!r}.", UNKNOWN_TABLE, suggestion)
        stored = {**node, "qualified_name": {"path": [SCHEMAS[found.schema], found.name]}, CHECKED: True}
        table = self._add(
            stored, name, [(column_name, named_type(kind), None) for column_name, kind in found.columns.items()], scope
        )
        scope.tables[-1] = replace(scope.tables[-1], hidden=_SYSTEM_COLUMNS)
        return table

    def _subquery(self, node: Node, written: Node, scope: Scope) -> Node:
        query, columns = self._query(written, scope)  # the parser does not show whether it is LATERAL
        source = tree.subquery(query, node["alias"], node["column_name_alias"])
        return self._add(source, "subquery", [(column.name, column.type, column.measure) for column in columns], scope)

    def _values(self, node: Node, scope: Scope) -> Node:
        if len({len(row) for row in node["values"]}) > 1:
            raise SqlError("The rows of VALUES must all have the same length.")
        rows = [[self._expressions.value(value, scope) for value in row] for row in node["values"]]
        scope.refuse_measures("VALUES")
        columns = [self._casts.unify(values, "VALUES") for values in zip(*rows, strict=True)]
        listed = {**node, "values": [[value.node for value in row] for row in zip(*columns, strict=True)]}
        query = {**tree.select(tree.star()), "from_table": listed}
        named = [(f"column{place}", column[0].type, None) for place, column in enumerate(columns, 1)]
        return self._add(tree.subquery(query, ""), "values", named, scope)

    def _function(self, node: Node, scope: Scope) -> Node:
        call = node["function"]
        name = name_of(node["function"])[-1]
        is_numbered = node["with_ordinality"] != "WITHOUT_ORDINALITY"
        if name in _CATALOGUE_TABLES:
            pairs = (entry.split(":") for entry in _CATALOGUE_TABLES[name].split())
            columns: Columns = [(column, named_type(kind), None) for column, kind in pairs]
            return self._add({**node, "function": call_catalogue(name)}, name, columns, scope)
        if name not in _SETS:  # PostgreSQL takes any function for a table
            if is_numbered:
                raise SqlError(f"{name} does not support WITH ORDINALITY.", UNSUPPORTED)
            query = tree.select({**call, "alias": node["alias"] or name})
            return self._subquery({**node, "alias": node["alias"] or name}, query, scope)
        function, kind = self._expressions.table_function(call, scope)
        scope.refuse_measures("FROM")
        columns = [(node["alias"] or name, kind, None), *([("ordinality", INT8, None)] if is_numbered else [])]
        found = self._add({**node, "function": function}, name, columns, scope)
        if kind.name in INTEGERS:  # DuckDB's series are bigint
            first = scope.tables[-1].columns[0].node
            first.update(tree.cast(dict(first), kind.node(), keeps_value=True))
            del first["column_names"]
        return found

    def _join(self, node: Node, scope: Scope) -> Node:
        start = len(scope.columns)
        left = self.source(node["left"], scope)
        middle = len(scope.columns)
        right = self.source(node["right"], scope)
        sides = scope.columns[start:middle], scope.columns[middle:]
        names = node["using_columns"]
        if node["ref_type"] == "NATURAL":
            names = [column.name for column in sides[0] if find_column(sides[1], column.name)]
        condition = node["condition"] and self._expressions.condition(node["condition"], scope)
        if names or node["ref_type"] == "NATURAL":
            condition, scope.columns[start:] = self._using(names, *sides, node["join_type"], scope)
        scope.refuse_measures("JOIN")
        kind = "REGULAR" if node["ref_type"] == "NATURAL" else node["ref_type"]
        return {**node, "left": left, "right": right, "condition": condition, "using_columns": [], "ref_type": kind}

    def _using(
        self, names: Sequence[str], left: Sequence[ScopeColumn], right: Sequence[ScopeColumn], kind: str, scope: Scope
    ) -> tuple[Node, list[ScopeColumn]]:
        """Return the condition of `USING`, and the columns of the join."""
        conditions = []
        shared = []
        used = set()
        for name in names:
            one = find_column(left, name)
            other = find_column(right, name)
            if one is None or other is None:
                raise SqlError(f"Column {name!r} of USING is not in both tables.", UNKNOWN_COLUMN)
            used |= {id(one), id(other)}
            values = [self._expressions.read_column(column, scope) for column in (one, other, one, other)]
            conditions.append(self._expressions.compare("COMPARE_EQUAL", *values[:2]))
            first, second = self._casts.unify(values[2:], "USING")
            both = tree.operator("OPERATOR_COALESCE", first.node, second.node)
            if kind in ("FULL", "OUTER"):
                value = both
            elif kind == "RIGHT":
                value = second.node
            else:
                value = first.node
            shared.append(ScopeColumn(one.name, first.type, value))
        return tree.all_of(conditions), [*shared, *(column for column in (*left, *right) if id(column) not in used)]

    # Select lists

    def expand(self, item: Node, scope: Scope) -> list[Node]:
        """Return an item of a select list, or the columns for which it stands if it is `*`."""
        if item["class"] != "STAR":
            return [item]
        if any(item.get(key) for key in ("replace_list", "rename_list", "columns", "expr", "qualified_exclude_list")):
            raise SqlError("This form of * is not supported.", UNSUPPORTED, position=locate(item))
        name = item["relation_name"]
        table = scope.table(name) if name else None
        if name and table is None:
            raise SqlError(f"There is no table {name!r} in FROM.", UNKNOWN_TABLE, position=locate(item))
        left_out = {str(excluded).casefold() for excluded in item["exclude_list"]}
        available = table.columns if table else scope.columns
        columns = [column for column in available if column.name.casefold() not in left_out]
        check_width(len(columns))
        return [{"alias": column.name, _RESOLVED: column} for column in columns]

    def item_value(self, item: Node, scope: Scope) -> TypedValue:
        """Return the value of an item that `expand` has returned."""
        if _RESOLVED in item:
            return self._expressions.read_column(item[_RESOLVED], scope)
        return self._expressions.value(item, scope)

    @staticmethod
    def column_name(item: Node, scope: Scope) -> str:
        """Return the name of an item without an alias: that of its column, as its table writes it."""
        path: list[str] | None = item.get("column_names")
        column = scope.find(path) if path else None
        if column:
            return column.name
        if path:
            return path[-1]
        return UNNAMED


def check_width(count: int) -> None:
    """Refuse a query with too many columns."""
    if count > COLUMNS_MAX:
        raise SqlError(f"A query has at most {COLUMNS_MAX:,} columns.", TOO_LARGE)


def _rename_columns(columns: Columns, names: Sequence[str]) -> Columns:
    if len(names) > len(columns):
        raise SqlError(f"The table has {len(columns)} columns, but {len(names)} names are given for them.")
    return [*((name, *column[1:]) for name, column in zip(names, columns, strict=False)), *columns[len(names) :]]
