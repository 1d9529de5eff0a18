"""PostgreSQL's dialect: reads a statement into the tree of DuckDB's parser, in functions and types that DuckDB has."""

from __future__ import annotations

import json
from array import array
from collections.abc import Callable
from itertools import accumulate
from typing import TYPE_CHECKING, cast

from app_framework.sql_endpoint.errors import READ_ONLY, TOO_LARGE, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import column_name
from app_framework.sql_endpoint.syntax.syntax_tree import NESTED_TOO_DEEPLY, Node, limited_nesting, place_of
from app_framework.sql_endpoint.syntax.words import quoted_names, shown, with_hidden_keywords
from app_framework.sql_endpoint.typing.function_rules import function_rule, table_function_rule
from app_framework.sql_endpoint.typing.type_rules import array_comparison_rule, cast_rule, collation_rule

if TYPE_CHECKING:
    import duckdb


def parse(connection: duckdb.DuckDBPyConnection, sql: str) -> Node:
    """Return the tree of one statement that reads rows.

    Args:
        connection: any connection to DuckDB whose setting `integer_division` is on.
        sql: a `SELECT`, `WITH`, `VALUES` or `TABLE` statement in PostgreSQL's dialect.

    Raises:
        SqlError: the statement has a mistake, changes something, or uses a part of the dialect that is not supported.
    """
    with limited_nesting():
        parsed, text = json.loads(_serialized(connection, sql)), sql
        if parsed["error"] and (text := with_hidden_keywords(sql)) != sql:
            parsed = json.loads(shown(_serialized(connection, text)))
        if parsed["error"]:
            raise _refusal(parsed, text)
        if len(parsed["statements"]) != 1:
            raise SqlError("Send one statement at a time.")
        return _StatementTranslation(text).of(parsed)


def _serialized(connection: duckdb.DuckDBPyConnection, sql: str) -> str:
    ((answer,),) = connection.execute("SELECT json_serialize_sql(?)", [sql]).fetchall()
    return cast(str, answer)


def sql_of(connection: duckdb.DuckDBPyConnection, parsed: Node) -> str:
    """Return the text of a tree in DuckDB's dialect."""
    with limited_nesting():
        ((answer,),) = connection.execute("SELECT json_deserialize_sql(?)", [json.dumps(parsed)]).fetchall()
    return cast(str, answer)


def _refusal(parsed: Node, sql: str) -> SqlError:
    if parsed["error_type"] == "not implemented":
        return SqlError("Only statements that read rows are possible.", READ_ONLY)
    message = parsed["error_message"]
    if message.startswith("Max expression depth"):
        return SqlError(NESTED_TOO_DEEPLY, TOO_LARGE)
    where = parsed.get("position")
    position = _position(sql.encode(), int(where)) if where else 0
    return SqlError(f"{message[:1].upper()}{message[1:]}.", position=position)


def _position(statement: bytes, offset: int) -> int:
    """Return the number of a character from the offset of its first byte."""
    return len(statement[:offset].decode(errors="ignore")) + 1


_CALLS_WITHOUT_BRACKETS = ("current_catalog", "current_role", "current_schema", "current_user", "session_user", "user")


class _StatementTranslation:
    """Replaces what only PostgreSQL has in the tree of a statement."""

    def __init__(self, sql: str) -> None:
        self._statement = sql.encode()
        self._is_ascii = sql.isascii()
        # The number of characters before each byte. Counting them for each node would take quadratic time.
        begins = () if self._is_ascii else (byte & 0xC0 != 0x80 for byte in self._statement)
        self._characters = array("I", accumulate(begins, initial=0))
        self._quoted_names = quoted_names(sql)

    def of(self, node: Node) -> Node:
        """Return a node in DuckDB's dialect. The nodes below it are replaced in place."""
        if node.get("class") == "COLUMN_REF":
            found = self._column(node)
        else:
            names = [self._missing_name(each) for each in node.get("select_list", ())]
            # a function in the place of a table returns rows by itself, so it needs no rule
            self._replace_below(node["function"] if node.get("type") == "TABLE_FUNCTION" else node)
            for item, name in zip(node.get("select_list", ()), names, strict=False):
                item["alias"] = name or self._folded(item["alias"])
            found = self._by_rule(node)
        if not self._is_ascii and (place := place_of(node)) is not None:
            found["query_location"] = self._characters[min(place, len(self._statement))]
        return found

    def _replace_below(self, node: Node) -> None:
        for key, value in node.items():
            if isinstance(value, dict):
                node[key] = self.of(value)
            elif isinstance(value, list):
                for place, each in enumerate(value):
                    if isinstance(each, dict):
                        value[place] = self.of(each)
                    elif isinstance(each, list):  # a row of VALUES
                        value[place] = [self.of(item) if isinstance(item, dict) else item for item in each]

    def _by_rule(self, node: Node) -> Node:
        try:
            if node.get("type") == "TABLE_FUNCTION":
                return table_function_rule(node)
            return _RULES.get(node.get("class", ""), _unchanged)(node)
        except SqlError as error:
            if not error.position and (place := place_of(node)) is not None:
                error.position = _position(self._statement, place)
            raise

    def _column(self, node: Node) -> Node:
        """Return a column, or the call of a function that PostgreSQL writes without brackets."""
        name = node["column_names"][-1].lower()
        is_quoted = self._statement.startswith(b'"', place_of(node) or 0)
        is_call = len(node["column_names"]) == 1 and name in _CALLS_WITHOUT_BRACKETS and not is_quoted
        return tree.replaced(node, tree.call(name)) if is_call else node

    def _folded(self, name: str) -> str:
        """Return a name as PostgreSQL reads it: in lower case without quotes."""
        return name if name in self._quoted_names else name.lower()

    def _missing_name(self, item: Node) -> str:
        is_named = item["alias"] or item["class"] == "STAR" or place_of(item) is None
        is_column = item["class"] == "COLUMN_REF" and item["column_names"][-1].lower() not in _CALLS_WITHOUT_BRACKETS
        return "" if is_named or is_column else column_name(item, self._statement)


def _unchanged(node: Node) -> Node:
    return node


def _parameter_rule(node: Node) -> Node:
    if not node["identifier"].isdecimal():
        raise SqlError(f"Parameters are numbers, such as $1, not ${node['identifier']}.")
    return node


_RULES: dict[str, Callable[[Node], Node]] = {
    "CAST": cast_rule,
    "COLLATE": collation_rule,
    "FUNCTION": function_rule,
    "WINDOW": function_rule,
    "PARAMETER": _parameter_rule,
    "SUBQUERY": array_comparison_rule,
}
