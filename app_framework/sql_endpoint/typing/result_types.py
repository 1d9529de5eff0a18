"""PostgreSQL's types of the columns of a result, where DuckDB has none: `name`, `oid`, `regclass` and so on."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

import pyarrow as pa

from app_framework.sql_endpoint.relations import SCHEMAS, relations
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of

CATALOGUE_TYPES = ("regclass", "regproc", "regprocedure", "regtype", "regnamespace", "regrole")
"""Numbers of rows of the catalogue that are shown as names. The catalogue has a function of the same name for each."""

_OPEN = "unknown"
"""The type of constants, which take the type of what is beside them."""

_LONG = "int4"
"""The type of results for which DuckDB has `int8`."""

_SAME_IN_DUCKDB = (
    *("bool", "bytea", "cardinal_number", "float4", "float8", "int2", "int4", "int8", "interval", "numeric", "text"),
)

_DOMAINS = {"character_data": "varchar", "sql_identifier": "name", "time_stamp": "timestamptz", "yes_or_no": "varchar"}

_WRITTEN = (
    *("bpchar", "char", "int2vector", "json", "jsonb", "name", "oid", "oidvector", "sql_identifier", "varchar", "xid"),
)
"""Types in casts for which DuckDB has a more general one."""

_FUNCTIONS = {
    **{each: each for each in CATALOGUE_TYPES},
    **dict.fromkeys(("current_user", "session_user", "current_role", "user", "current_schema"), "name"),
    **dict.fromkeys(("current_database", "current_catalog", "pg_get_userbyid", "pg_encoding_to_char"), "name"),
    **dict.fromkeys(("ascii", "bit_length", "cardinality", "length", "position", "strlen", "strpos"), _LONG),
    **dict.fromkeys(("array_length", "array_lower", "array_position", "array_upper", "generate_subscripts"), _LONG),
    "current_schemas": "_name",
    "json_object": "json",
    "to_regclass": "regclass",
    "to_regtype": "regtype",
}

_SAME_AS_ARGUMENT = (
    *("any_value", "first_value", "greatest", "lag", "last_value", "lead", "least", "max", "min", "nullif"),
)


@dataclass(frozen=True, slots=True)
class ResultColumn:
    """A column of a table or a result."""

    table: str
    name: str  # `*` for all columns of a table that the catalogue does not have
    type: str | None = None  # None if DuckDB's type tells enough


Columns = Sequence[ResultColumn]
Named = Mapping[str, Columns]  # the columns of the queries in WITH


ColumnOids = Sequence[int | None] | None
"""The numbers of the types of a result's columns, None for those of which the Arrow type tells enough."""


def with_oids(columns: pa.Schema, oids: ColumnOids) -> pa.Schema:
    """Return columns with the numbers of their types in the metadata, from where the server sends them."""
    if oids is None:
        return columns
    named = zip(columns, oids, strict=True)
    return pa.schema([field if oid is None else field.with_metadata({"oid": str(oid)}) for field, oid in named])


def result_types(query: Node) -> list[str | None] | None:
    """Return the types of a query's columns, None for those of which DuckDB's type tells enough.

    Numbers of the catalogue that PostgreSQL shows as names are replaced by the names, in place. The result is None if
    the columns are not known before the query runs.
    """
    if query["type"] != "SELECT_NODE":
        columns = _of_query(query, {}, ())
    else:
        items = _items(query, _with(query, {}, ()), ())
        columns = [column for _, column in items]
        if any(each.type in (*CATALOGUE_TYPES, _LONG) for each in columns):
            query["select_list"] = [_shown(item, column) for item, column in items]
    return None if any(each.name == "*" for each in columns) else [_sent(each.type) for each in columns]


def _sent(kind: str | None) -> str | None:
    if kind == _OPEN:
        return None
    return "text" if kind in CATALOGUE_TYPES else _DOMAINS.get(kind or "", kind)


def _shown(item: Node, column: ResultColumn) -> Node:
    """Return an item of a select list in the form in which clients receive it."""
    if column.type in CATALOGUE_TYPES:
        item = tree.call(SCHEMAS["pg_catalog"], f"{column.type}_name", arguments=[{**item, "alias": ""}])
    elif column.type == _LONG:
        item = tree.cast({**item, "alias": ""}, "INTEGER")
    return item if item["class"] == "STAR" else {**item, "alias": column.name}


# Queries and tables


def _of_query(query: Node, named: Named, outer: Columns) -> Columns:
    named = _with(query, named, outer)
    if query["type"] == "SET_OPERATION_NODE":
        return _common([_of_query(each, named, outer) for each in query["children"]])
    if query["type"] == "RECURSIVE_CTE_NODE":
        return _of_query(query["left"], named, outer)
    return [column for _, column in _items(query, named, outer)]


def _with(query: Node, named: Named, outer: Columns) -> Named:
    """Return the columns of the queries that a query can name, those of its own WITH too."""
    for each in query["cte_map"]["map"]:
        columns = _of_query(each["value"]["query_node"], named, outer)
        named = {**named, each["key"].lower(): _under("", each["value"]["aliases"], columns)}
    return named


def _items(query: Node, named: Named, outer: Columns) -> list[tuple[Node, ResultColumn]]:
    """Return the select list with the column of each item. A star becomes the columns for which it stands."""
    source = _of_source(query["from_table"], named, outer)
    found: list[tuple[Node, ResultColumn]] = []
    for item in query["select_list"]:
        if item["class"] != "STAR":
            name = item["alias"] or (item["column_names"][-1] if item["class"] == "COLUMN_REF" else "")
            found.append((item, ResultColumn("", name, _of_expression(item, named, (*source, *outer)))))
            continue
        columns = [each for each in source if item["relation_name"].lower() in ("", each.table)]
        if item["exclude_list"] or item["replace_list"] or any(each.name == "*" for each in columns):
            found.append((item, ResultColumn("", "*")))
        else:
            found += [(tree.column(*filter(None, (each.table, each.name))), each) for each in columns]
    return found


def _of_source(source: Node, named: Named, outer: Columns) -> Columns:
    """Return the columns of a part of FROM."""
    table, names = source["alias"], source.get("column_name_alias", ())
    match source["type"]:
        case "EMPTY":
            return ()
        case "BASE_TABLE":
            *schema, name = name_of(source)
            columns = _of_relation(schema[0], name) if schema else named.get(name, [ResultColumn("", "*")])
            return _under(table or name, names, columns)
        case "SUBQUERY":
            return _under(table, names, _of_query(source["subquery"]["node"], named, outer))
        case "EXPRESSION_LIST":
            return [ResultColumn(table.lower(), f"col{number}", _OPEN) for number in range(len(source["values"][0]))]
        case "TABLE_FUNCTION":
            kind = _of_set(source["function"], named, outer)
            return [ResultColumn(table.lower(), each, kind) for each in names] or [ResultColumn(table.lower(), "*")]
        case "JOIN":
            left = _of_source(source["left"], named, outer)
            right = _of_source(source["right"], named, (*left, *outer))
            if source["ref_type"] == "NATURAL":
                return [ResultColumn("", "*"), *left, *right]
            shared = [each.lower() for each in source["using_columns"]]
            return [*left, *(each for each in right if each.name.lower() not in shared)]
        case _:
            return [ResultColumn(table.lower(), "*")]


def _of_relation(schema: str, name: str) -> Columns:
    original = next(each for each, ours in SCHEMAS.items() if ours == schema)
    columns = relations()[original, name].columns
    return [ResultColumn(name, each, None if kind in _SAME_IN_DUCKDB else kind) for each, kind in columns.items()]


def _under(table: str, names: Sequence[str], columns: Columns) -> Columns:
    """Return columns under the name of a table, with other names for the first of them."""
    all_names = [*names, *(each.name for each in columns[len(names) :])]
    return [ResultColumn(table.lower(), name, each.type) for name, each in zip(all_names, columns, strict=False)]


def _common(queries: Sequence[Columns]) -> Columns:
    """Return the columns of a UNION."""
    if any(each.name == "*" for columns in queries for each in columns):
        return [ResultColumn("", "*")]
    return [replace(same[0], type=_agreed(each.type for each in same)) for same in zip(*queries, strict=False)]


# Expressions


def _of_expression(node: Node, named: Named, visible: Columns) -> str | None:
    match node["class"]:
        case "CONSTANT":
            return _OPEN
        case "COLUMN_REF":
            *table, name = (each.lower() for each in node["column_names"])
            return next(
                (each.type for each in visible if each.name.lower() == name and table in ([], [each.table])), None
            )
        case "POSITIONAL_REFERENCE":
            return visible[node["index"] - 1].type if node["index"] <= len(visible) else None
        case "CAST":
            return _of_type(node["type_expr"])
        case "FUNCTION" | "WINDOW":
            return _of_call(node, named, visible)
        case "CASE":
            results = [*(each["then_expr"] for each in node["case_checks"]), node["else_expr"]]
            return _agreed(_of_expression(each, named, visible) for each in results)
        case "OPERATOR" if node["type"] == "OPERATOR_COALESCE":
            return _agreed(_of_expression(each, named, visible) for each in node["children"])
        case "SUBQUERY" if node["subquery_type"] == "SCALAR":
            return _of_query(node["subquery"]["node"], named, visible)[0].type
        case _:
            return None


def _of_type(kind: Node) -> str | None:
    written: str | None = kind.get("postgres")
    if written in _WRITTEN:
        return written
    element = _of_type(kind["children"][0]) if name_of(kind) == ("list",) and kind["children"] else None
    return f"_{element}" if element else None


def _agreed(types: Iterable[str | None]) -> str | None:
    """Return the type that all of some values have. Constants take the type of the others."""
    found = set(types)
    others = found - {_OPEN}
    return next(iter(others or found)) if len(others) < 2 else None


def _of_call(node: Node, named: Named, visible: Columns) -> str | None:
    name, arguments = name_of(node)[-1], arguments_of(node)
    if name in ("unnest", "generate_series"):
        return _of_set(node, named, visible)
    if name == "list_value" and not arguments:
        return _OPEN
    if arguments and name in _SAME_AS_ARGUMENT:
        return _of_expression(arguments[0], named, visible)
    if arguments and name == "array_agg":
        element = _of_expression(arguments[0], named, visible)
        return f"_{element}" if element and element != _OPEN else None
    return _FUNCTIONS.get(name)


def _of_set(function: Node, named: Named, visible: Columns) -> str | None:
    """Return the type of the values of a function that returns many."""
    name, arguments = name_of(function)[-1], arguments_of(function)
    first = _of_expression(arguments[0], named, visible) if arguments else None
    if name == "unnest":
        return first.removeprefix("_") if first and first.startswith("_") else None
    if name == "generate_series" and (first == _OPEN and arguments[0]["literal"]["kind"] == "INTEGER"):
        return _LONG
    return first if name == "generate_series" and first != _OPEN else _FUNCTIONS.get(name)
