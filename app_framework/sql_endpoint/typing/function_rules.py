"""PostgreSQL's functions and operators in DuckDB's terms."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime

from app_framework.sql_endpoint.errors import INVALID_VALUE, UNKNOWN_FUNCTION, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, name_of, text_of
from app_framework.sql_endpoint.typing.time_formats import time_format

Rule = Callable[[Node, list[Node]], Node]
"""Returns what stands for a call, from the call and its arguments."""

_SETS = ("generate_series", "generate_subscripts", "unnest")
_TABLES = ("pg_available_extensions", "pg_get_keywords")
"""Functions that return many rows, with one column and with several."""


def table_function_rule(node: Node) -> Node:
    """Return a function in the place of a table. Its column has the name that the statement gives to the table."""
    function = _without_schema(node["function"])
    name = name_of(function)[-1]
    if name not in (
        *_SETS,
        *_TABLES,
    ):  # PostgreSQL takes any function for a table, DuckDB only those that return many rows
        item = {**function, "alias": (node["column_name_alias"] or [node["alias"] or name])[0]}
        del node["function"]
        return {**node, "type": "SUBQUERY", "subquery": {"node": tree.select(item)}, "alias": node["alias"] or name}
    is_one_column = name in _SETS and node["with_ordinality"] == "WITHOUT_ORDINALITY"
    names = node["column_name_alias"] or ([node["alias"] or name] if is_one_column else [])
    return {**node, "function": function, "column_name_alias": names, "alias": node["alias"] or name}


def function_rule(node: Node) -> Node:
    """Return a call that has the same value in DuckDB."""
    node = _without_schema(node)
    rule = _FUNCTIONS.get(name_of(node)[-1])
    try:
        return tree.replaced(node, rule(node, arguments_of(node))) if rule else node
    except IndexError:
        raise SqlError(f"The function {name_of(node)[-1]} needs more arguments.", UNKNOWN_FUNCTION) from None


def _without_schema(function: Node) -> Node:
    *schema, name = function["qualified_name"]["path"]
    is_plain = [each.lower() for each in schema] == ["pg_catalog"]
    return {**function, "schema": "", "qualified_name": {"path": [name]}} if is_plain else function


def _renamed(name: str) -> Rule:
    return lambda node, _: {**node, "function_name": name, "qualified_name": {"path": [name]}}


def _comparison(kind: str) -> Rule:
    """Return the rule for a comparison that is written as OPERATOR(pg_catalog.=)."""

    def rule(node: Node, arguments: list[Node]) -> Node:
        return {"class": "COMPARISON", "type": kind, "alias": "", "left": arguments[0], "right": arguments[1]}

    return rule


def _matches(*options: str, is_negated: bool = False) -> Rule:
    def rule(node: Node, arguments: list[Node]) -> Node:
        if len(arguments) == 1:  # ~ before a number turns its bits
            return node
        found = tree.call("regexp_matches", arguments=[*arguments, *map(tree.text, options)])
        return {"class": "OPERATOR", "type": "OPERATOR_NOT", "alias": "", "children": [found]} if is_negated else found

    return rule


def _like(with_escape: str) -> Rule:
    """Return the rule for LIKE: in PostgreSQL, a backslash before a wildcard means the character itself."""

    def rule(node: Node, arguments: list[Node]) -> Node:
        pattern = text_of(arguments[1])
        if pattern is not None and "\\" not in pattern:
            return node
        return {**tree.call(with_escape, arguments=[*arguments, tree.text("\\")]), "is_operator": True}

    return rule


def _refused(reason: str) -> Rule:
    def rule(node: Node, arguments: list[Node]) -> Node:
        raise SqlError(reason, UNSUPPORTED)

    return rule


def _read_time(type_name: str, written: str) -> Rule:
    """Return the rule for a function that reads a time in a format."""

    def rule(node: Node, arguments: list[Node]) -> Node:
        if len(arguments) == 1:  # to_timestamp(seconds)
            return node
        pattern = text_of(arguments[1])
        if pattern is None:
            raise SqlError("The format of a time must be a string.", UNSUPPORTED)
        codes, value = time_format(pattern), text_of(arguments[0])
        if value is None:
            return tree.cast(tree.call("strptime", arguments=[arguments[0], tree.text(codes)]), type_name)
        try:
            time = datetime.strptime(value, codes.replace("%g", "%f"))  # noqa: DTZ007
        except ValueError:
            raise SqlError(f"{value!r} does not have the format {pattern!r}.", INVALID_VALUE) from None
        return tree.cast(tree.text(time.strftime(written)), type_name)

    return rule


def _write_time(node: Node, arguments: list[Node]) -> Node:
    pattern = text_of(arguments[1]) if len(arguments) == 2 else None
    if pattern is None:
        raise SqlError("The format of to_char must be a string.", UNSUPPORTED)
    if not re.search(r"[A-CE-KN-QT-Z]", re.sub(r'FM|TH|EEEE|"[^"]*"', "", pattern), re.IGNORECASE):
        raise SqlError(f"The number format {pattern!r} is not supported.", UNSUPPORTED)
    if pattern in ("Month", "Day"):  # drivers write it for MONTHNAME and DAYNAME; such names have nine characters
        name = tree.call("strftime", arguments=[arguments[0], tree.text(time_format(f"FM{pattern}"))])
        return tree.call("rpad", arguments=[name, tree.number(9), tree.text(" ")])
    return tree.call("strftime", arguments=[arguments[0], tree.text(time_format(pattern))])


def _padded(node: Node, arguments: list[Node]) -> Node:
    """Fill up with spaces if the statement names no other text."""
    return tree.call(name_of(node)[-1], arguments=[*arguments, tree.text(" ")]) if len(arguments) == 2 else node


def _part_of_time(node: Node, arguments: list[Node]) -> Node:
    """Return the seconds of a time with their fraction, which DuckDB leaves away."""
    part = (text_of(arguments[0]) or "").lower()
    divisors = {"second": "1e6", "seconds": "1e6", "milliseconds": "1e3", "millisecond": "1e3"}
    if part not in divisors:
        return node
    whole = tree.call("date_part", arguments=[tree.text("microseconds"), arguments[1]])
    return tree.call("//", arguments=[whole, tree.number(divisors[part])])


def _part_of_text(node: Node, arguments: list[Node]) -> Node:
    """Begin with the first character if a part begins before it, where DuckDB counts from the end."""
    first, length = (_integer(each) for each in (*arguments[1:], {}, {})[:2])
    if text_of(arguments[1]) is not None:
        raise SqlError("substring needs the number of a character, not a pattern.", UNSUPPORTED)
    if first is None or first > 0:
        return node
    if len(arguments) == 2:
        return arguments[0]
    if length is None:
        raise SqlError("substring needs a fixed length if it begins before the first character.", UNSUPPORTED)
    return tree.call("substring", arguments=[arguments[0], tree.number(1), tree.number(max(0, first + length - 1))])


def _integer(node: Node) -> int | None:
    """Return the value of an integer that is written in the statement, None for other expressions."""
    literal = node.get("literal") or {}
    return int(literal["text"]) if literal.get("kind") == "INTEGER" else None


_FUNCTIONS: dict[str, Rule] = {
    "=": _comparison("COMPARE_EQUAL"),
    "<>": _comparison("COMPARE_NOTEQUAL"),
    "!=": _comparison("COMPARE_NOTEQUAL"),
    "<": _comparison("COMPARE_LESSTHAN"),
    ">": _comparison("COMPARE_GREATERTHAN"),
    "<=": _comparison("COMPARE_LESSTHANOREQUALTO"),
    ">=": _comparison("COMPARE_GREATERTHANOREQUALTO"),
    "~": _matches(),
    "~*": _matches("i"),
    "!~": _matches(is_negated=True),
    "!~*": _matches("i", is_negated=True),
    "~~": _like("like_escape"),
    "!~~": _like("not_like_escape"),
    "~~*": _like("ilike_escape"),
    "!~~*": _like("not_ilike_escape"),
    "btrim": _renamed("trim"),
    "char_length": _renamed("length"),
    "character_length": _renamed("length"),
    "every": _renamed("bool_and"),
    "lpad": _padded,
    "rpad": _padded,
    "octet_length": _renamed("strlen"),
    "transaction_timestamp": _renamed("now"),
    "statement_timestamp": _renamed("now"),
    "clock_timestamp": _renamed("now"),
    "current_timestamp": lambda node, _: tree.call("now"),  # with a precision
    "div": lambda node, arguments: tree.call("trunc", arguments=[tree.call("//", arguments=arguments)]),
    "json_build_object": _renamed("json_object"),
    "date_bin": _renamed("time_bucket"),
    "generate_series": lambda node, _: tree.call("unnest", arguments=[node]),
    "date_part": _part_of_time,
    "substring": _part_of_text,
    "substr": _part_of_text,
    "to_char": _write_time,
    "to_date": _read_time("DATE", "%Y-%m-%d"),
    "to_timestamp": _read_time("TIMESTAMP WITH TIME ZONE", "%Y-%m-%d %H:%M:%S.%f"),
    "regexp_full_match": _refused("SIMILAR TO is not supported. Use LIKE or ~."),
    "format": _refused("The function format is not supported. Use || or concat."),
}
"""Rules for functions and operators that DuckDB does not have, or has with another meaning."""
