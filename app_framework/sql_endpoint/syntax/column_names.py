"""PostgreSQL's names of the columns of a result that have no name in the statement."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of, place_of

UNNAMED = "?column?"

MARKERS = ("measure", "agg", "aggregate")
"""The functions that return a measure, whatever its aggregation is. Their column has the name of the measure."""

CALLS_WITHOUT_BRACKETS = (
    *("current_catalog", "current_role", "current_schema", "current_user", "session_user", "user"),
    *("current_date", "current_timestamp", "localtime", "localtimestamp"),
)
"""The functions that the parser takes for columns."""

_CALL = re.compile(rb'(?:"?\w+"?\s*\.\s*)?"?(\w+)"?\s*\(')

_CHAR = re.compile(rb"char(acter)?\b(?!\s+varying)", re.IGNORECASE)

_READ_AS = {
    "count_star": ("count",),
    "date_part": ("date_part", "extract"),
    "quantile_cont": ("percentile_cont",),
    "quantile_disc": ("percentile_disc",),
    "trim": ("trim", "btrim"),
    "row": ("row",),
}
"""The names in a statement of functions to which DuckDB's parser gives other names."""

_NAMED_AS = {"trim": "btrim"}

_TYPES = {
    "integer": "int4",
    "int": "int4",
    "bigint": "int8",
    "smallint": "int2",
    "boolean": "bool",
    "decimal": "numeric",
    "double": "float8",
    "real": "float4",
    **dict.fromkeys(("timestamp_s", "timestamp_ms", "timestamp_us"), "timestamp"),
    "float": "float4",
    "timestamp with time zone": "timestamptz",
    "time with time zone": "timetz",
}


def column_name(node: Node, statement: bytes) -> str:
    """Return the name that PostgreSQL gives to an expression of a select list.

    Args:
        node: the expression, as DuckDB reads it.
        statement: the text of the statement.
    """
    return _name(node, statement)[0] or UNNAMED


def _name(node: Node, statement: bytes) -> tuple[str, bool]:
    """Return a name, and whether it is a good one: that of a column or function, not that of a type."""
    match node["class"]:
        case "COLUMN_REF":
            name = node["column_names"][-1]
            return (name.lower() if name.lower() in CALLS_WITHOUT_BRACKETS else name), True
        case "FUNCTION":
            name = _name_call(node, statement)
            return name, bool(name)
        case "WINDOW":
            return name_of(node)[-1].replace("count_star", "count"), True
        case "CAST":
            return _name_cast(node, statement)
        case "COLLATE":
            return _name(node["child"], statement)
        case "CASE":
            name, is_good = _name(node["else_expr"], statement)
            return (name, True) if is_good else ("case", False)
        case "SUBQUERY":
            return _name_subquery(node, statement)
        case "OPERATOR":
            return _name_operator(node, statement)
        case _:
            return "", False


def _name_call(node: Node, statement: bytes) -> str:
    name = name_of(node)[-1]
    if name == "timezone":
        return name
    measured: list[str] = [
        argument["column_names"][-1] for argument in arguments_of(node) if argument["class"] == "COLUMN_REF"
    ]
    if name in MARKERS and len(measured) == 1:
        return measured[0]
    place = place_of(node)
    written = _CALL.match(statement, place) if place is not None else None
    found = written[1].decode().lower() if written else ""
    if found in _READ_AS.get(name, (name,)):
        return _NAMED_AS.get(found, found)
    if name.startswith("to_") and name.endswith("s"):  # the parser writes to_days for INTERVAL '1' DAY
        return "interval"
    return "" if node["is_operator"] or name.startswith("regexp_") else name


def _name_cast(node: Node, statement: bytes) -> tuple[str, bool]:
    written = _CALL.match(statement, place_of(node) or 0)
    if written and written[1].lower() == b"date":  # the parser reads date(x) as a cast
        return "date", True
    name, is_good = _name(node["child"], statement)
    if is_good:
        return name, True
    kind = node["type_expr"]
    while kind["children"] and name_of(kind)[-1] == "list":
        kind = kind["children"][0]
    found = name_of(kind)[-1]
    if found == "float" and not statement.startswith((b"real", b"REAL", b"float4"), place_of(kind) or 0):
        return "float8", False
    if found == "varchar" and _CHAR.match(statement, place_of(kind) or 0):
        return "bpchar", False
    return _TYPES.get(found, found), False


def _name_subquery(node: Node, statement: bytes) -> tuple[str, bool]:
    if node["subquery_type"] == "EXISTS":
        return "exists", True
    if node["subquery_type"] != "SCALAR":
        return "", False
    place = place_of(node) or 0
    if statement[place : place + 5].lower() == b"array":
        return "array", True
    select = node["subquery"]["node"]
    while "select_list" not in select:
        select = select["children"][0]
    first: Node = select["select_list"][0]
    return (first["alias"], True) if first["alias"] else _name(first, statement)


def _name_operator(node: Node, statement: bytes) -> tuple[str, bool]:
    match node["type"]:
        case "OPERATOR_COALESCE":
            return "coalesce", True
        case "ARRAY_CONSTRUCTOR":
            return "array", True
        case "GROUPING_FUNCTION":
            return "grouping", True
        case "STRUCT_EXTRACT":
            return node["children"][1]["literal"]["text"], True
        case "ARRAY_EXTRACT" | "ARRAY_SLICE":
            return _name(node["children"][0], statement)
        case _:
            return "", False
