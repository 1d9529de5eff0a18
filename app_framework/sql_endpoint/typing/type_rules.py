"""PostgreSQL's types, arrays and collations in DuckDB's terms."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.array_text import array_elements
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of, text_of
from app_framework.sql_endpoint.typing.result_types import CATALOGUE_TYPES

UNKNOWN_TYPE = "42704"

_TEXT = (
    *("text", "varchar", "character varying", "character", "char", "bpchar", "name", "citext", "string"),
    *("sql_identifier", "character_data", "yes_or_no"),
)
_NUMBER = re.compile(r"[+-]?(?=[\d.]{1,37}\Z)\d+(\.(?P<fraction>\d+))?")
"""A number that a decimal of DuckDB can hold."""

_TYPES = {
    **dict.fromkeys(_TEXT, "VARCHAR"),
    **dict.fromkeys(("int2", "smallint"), "SMALLINT"),
    **dict.fromkeys(("int4", "int", "integer"), "INTEGER"),
    **dict.fromkeys(("int8", "bigint"), "BIGINT"),
    **dict.fromkeys(("float4", "real", "float"), "FLOAT"),
    **dict.fromkeys(("float8", "double", "double precision"), "DOUBLE"),
    **dict.fromkeys(("numeric", "decimal"), "DECIMAL"),
    **dict.fromkeys(("bool", "boolean"), "BOOLEAN"),
    **dict.fromkeys(("timestamptz", "timestamp with time zone"), "TIMESTAMP WITH TIME ZONE"),
    **dict.fromkeys(("json", "jsonb"), "JSON"),
    **dict.fromkeys(("oid", "xid", "cid"), "UINTEGER"),
    **dict.fromkeys(("bytea", "blob"), "BLOB"),
    "date": "DATE",
    "time": "TIME",
    "timestamp": "TIMESTAMP",
    "interval": "INTERVAL",
    "uuid": "UUID",
    "cardinal_number": "INTEGER",
    "_text": "VARCHAR[]",
    "int2vector": "SMALLINT[]",
    "oidvector": "INTEGER[]",
}


def cast_rule(node: Node) -> Node:
    """Return a cast to a type of DuckDB, or what it means there."""
    child, kind = node["child"], node["type_expr"]
    name = name_of(kind)[-1]
    written = text_of(child)
    if name == "list":
        return _cast_to_array(node)
    if name in CATALOGUE_TYPES:
        return tree.replaced(node, tree.call(name, arguments=[child]))
    if name in _TEXT and child["class"] == "FUNCTION" and name_of(child)[-1] in CATALOGUE_TYPES:
        return tree.replaced(node, tree.call(f"{name_of(child)[-1]}_name", arguments=arguments_of(child)))
    if name in _TEXT and kind["children"]:  # DuckDB ignores the length
        text = tree.cast(child, "VARCHAR")
        return tree.replaced(node, tree.call("left", arguments=[text, *kind["children"]]))
    if name in ("numeric", "decimal") and not kind["children"]:  # DuckDB would round to three digits
        number = _NUMBER.fullmatch((child.get("literal") or {}).get("text", ""))
        exact = [tree.number(38), tree.number(len(number["fraction"] or ""))] if number else []
        return {**node, "type_expr": {**tree.type_node("DECIMAL" if exact else "DOUBLE"), "children": exact}}
    if name in _ROUNDED:
        return tree.replaced(node, _rounded(child, *_ROUNDED[name]))
    if name == "interval" and written is not None:  # DuckDB reads no plus, and no space behind a minus
        child = tree.text(re.sub(r"\+\s*|(?<=-)\s+", "", written))
    return {**node, "child": child, "type_expr": _type(kind)}


_ROUNDED = {"timestamp_s": ("second", "500 milliseconds"), "timestamp_ms": ("milliseconds", "500 microseconds")}
"""For `timestamp(0)` and `timestamp(3)` in DuckDB: the last part that is kept, and half of it."""


def _rounded(child: Node, part: str, half: str) -> Node:
    """Return a time that is rounded, where DuckDB would cut."""
    later = tree.call("+", arguments=[tree.cast(child, "TIMESTAMP"), tree.cast(tree.text(half), "INTERVAL")])
    return tree.call("date_trunc", arguments=[tree.text(part), later])


def _cast_to_array(node: Node) -> Node:
    child, kind = node["child"], node["type_expr"]["children"][0]
    if name_of(kind)[-1] == "regtype":
        return tree.replaced(node, tree.call("regtype_names", arguments=[child]))
    element, written = _type(kind), text_of(child)
    if written is not None:
        items = [tree.cast(each, element["type_name"]) for each in _items(written)]
        child = {"class": "OPERATOR", "type": "ARRAY_CONSTRUCTOR", "alias": "", "children": items}
    return {**node, "child": child, "type_expr": {**node["type_expr"], "children": [element]}}


def _type(kind: Node) -> Node:
    path = name_of(kind)
    known = _TYPES.get(path[-1])
    if known is None or path[:-1] not in ((), ("pg_catalog",), ("information_schema",)):
        raise SqlError(f"There is no type {'.'.join(path)!r}.", UNKNOWN_TYPE)
    found = {**tree.type_node(known), "postgres": path[-1]}
    return {**found, "children": kind["children"]} if kind["children"] else found


def _items(written: str) -> list[Node]:
    """Return the values of an array such as `{a,"b c",NULL}`."""
    try:
        return [tree.NULL if each is None else tree.text(each) for each in array_elements(written)]
    except ValueError:
        raise SqlError(f"The array {written!r} is not supported.", UNSUPPORTED, "Write ARRAY[…].") from None


def array_comparison_rule(node: Node) -> Node:
    """Write `x = ANY(ARRAY[1, 2])` and `x = ANY('{1,2}')` as `x IN (1, 2)`."""
    array = _unnested(node["subquery"]["node"]) if node["subquery_type"] == "ANY" else None
    if array is None or node["comparison_type"] != "COMPARE_EQUAL":
        return node
    written = text_of(array)
    is_list = written is not None or array.get("type") == "ARRAY_CONSTRUCTOR"
    items = _items(written) if written is not None else array.get("children")
    if not is_list or not items:
        return node
    children = [node["child"], *items]
    return tree.replaced(node, {"class": "OPERATOR", "type": "COMPARE_IN", "alias": "", "children": children})


def _unnested(query: Node) -> Node | None:
    """Return the array of `SELECT unnest(array)`, as which DuckDB's parser reads `ANY(array)`."""
    items = query.get("select_list", ())
    if len(items) != 1 or items[0]["class"] != "FUNCTION" or query["from_table"]["type"] != "EMPTY":
        return None
    return arguments_of(items[0])[0] if name_of(items[0]) == ("unnest",) else None


def collation_rule(node: Node) -> Node:
    """Remove a collation that compares bytes, as DuckDB does without one."""
    name = node["collation"].rpartition(".")[2].lower()
    if name not in ("default", "c", "posix", "ucs_basic"):
        raise SqlError(f"The collation {name!r} is not supported.", UNSUPPORTED)
    return tree.replaced(node, node["child"])
