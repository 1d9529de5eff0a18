"""PostgreSQL's dialect: reads a statement with DuckDB's parser, and restores the names that this parser changes."""

from __future__ import annotations

import json
import re
from array import array
from itertools import accumulate
from typing import TYPE_CHECKING, cast

from app_framework.sql_endpoint.errors import READ_ONLY, TOO_LARGE, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import CALLS_WITHOUT_BRACKETS, column_name
from app_framework.sql_endpoint.syntax.syntax_tree import NESTED_TOO_DEEPLY, Node, limited_nesting, place_of
from app_framework.sql_endpoint.syntax.words import quoted_names, shown, with_hidden_keywords

if TYPE_CHECKING:
    import duckdb


def parse(connection: duckdb.DuckDBPyConnection, sql: str) -> Node:
    """Return the tree of one statement that reads rows.

    Args:
        connection: any connection to DuckDB whose setting `integer_division` is on.
        sql: a `SELECT`, `WITH`, `VALUES` or `TABLE` statement in PostgreSQL's dialect.

    Raises:
        SqlError: the statement has an error, or changes something.
    """
    with limited_nesting():
        parsed = json.loads(serialized(connection, sql))
        text = sql
        if parsed["error"] and (text := with_hidden_keywords(sql)) != sql:
            parsed = json.loads(shown(serialized(connection, text)))
        if parsed["error"]:
            raise _build_refusal(parsed, text)
        if len(parsed["statements"]) != 1:
            raise SqlError("Send one statement at a time.")
        return _StatementTranslation(text).of(parsed)


def serialized(connection: duckdb.DuckDBPyConnection, sql: str) -> str:
    """Return DuckDB's tree of a text as JSON."""
    ((serialized_json,),) = connection.execute("SELECT json_serialize_sql(?)", [sql]).fetchall()
    return cast(str, serialized_json)


def sql_of(connection: duckdb.DuckDBPyConnection, parsed: Node) -> str:
    """Return the text of a tree in DuckDB's dialect."""
    with limited_nesting():
        ((text,),) = connection.execute("SELECT json_deserialize_sql(?)", [json.dumps(parsed)]).fetchall()
    return cast(str, text)


def _build_refusal(parsed: Node, sql: str) -> SqlError:
    if parsed["error_type"] == "not implemented":
        return SqlError("Only statements that read rows are possible.", READ_ONLY)
    message = parsed["error_message"]
    if message.startswith("Max expression depth"):
        return SqlError(NESTED_TOO_DEEPLY, TOO_LARGE)
    where = parsed.get("position")
    position = _locate_character(sql.encode(), int(where)) if where else 0
    return SqlError(f"{message[:1].upper()}{message[1:]}.", position=position)


def _locate_character(statement: bytes, offset: int) -> int:
    """Return the number of a character from the offset of its first byte."""
    return len(statement[:offset].decode(errors="ignore")) + 1


_WORD = re.compile(rb"\w*(\s+varying)?", re.IGNORECASE)
_PRECISION = re.compile(rb"timestamp(?:tz)?\s*\(\s*(\d)\s*\)", re.IGNORECASE)
_FUNCTIONS = {
    "//": "/",
    "count_star": "count",
    "quantile_cont": "percentile_cont",
    "quantile_disc": "percentile_disc",
    "regexp_full_match": "similar_to",
    "trim": "btrim",
}
"""PostgreSQL's names of the functions to which the parser gives DuckDB's."""


class _StatementTranslation:
    """Gives the functions, types and columns in a tree the names that they have in PostgreSQL."""

    def __init__(self, sql: str) -> None:
        self._statement = sql.encode()
        self._is_ascii = sql.isascii()
        # The number of characters before each byte. Counting them for each node would take quadratic time.
        begins = () if self._is_ascii else (byte & 0xC0 != 0x80 for byte in self._statement)
        self._characters = array("I", accumulate(begins, initial=0))
        self._quoted_names = quoted_names(sql)

    def of(self, node: Node) -> Node:
        """Return a node with PostgreSQL's names. The nodes below it are replaced in place."""
        if node.get("class") == "COLUMN_REF":
            found = self._column(node)
        else:
            names = [self._missing_name(item) for item in node.get("select_list", ())]
            self._replace_below(node)
            for item, name in zip(node.get("select_list", ()), names, strict=False):
                item["alias"] = name or self._folded(item["alias"])
            for key in {"aliases", "column_name_alias"} & node.keys():
                node[key] = [self._folded(item) for item in node[key]]
            found = self._renamed(node)
        if not self._is_ascii and (place := place_of(node)) is not None:
            found["query_location"] = self._characters[min(place, len(self._statement))]
        return found

    def _replace_below(self, node: Node) -> None:
        for key, value in node.items():
            if isinstance(value, dict):
                node[key] = self.of(value)
            elif isinstance(value, list):
                for place, element in enumerate(value):
                    if isinstance(element, dict):
                        value[place] = self.of(element)
                    elif isinstance(element, list):  # a row of VALUES
                        value[place] = [self.of(item) if isinstance(item, dict) else item for item in element]

    def _renamed(self, node: Node) -> Node:
        kind = node.get("class")
        if kind == "PARAMETER" and not node["identifier"].isdecimal():
            position = _locate_character(self._statement, place_of(node) or 0)
            raise SqlError(f"Parameters are numbers, such as $1, not ${node['identifier']}.", position=position)
        if kind in ("FUNCTION", "WINDOW", "TYPE"):
            path = node["qualified_name"]["path"]
            place = place_of(node)
            word = _WORD.match(self._statement, place) if place is not None else None
            written = word[0].decode().lower() if word else ""
            if kind == "TYPE" and place is not None and (digits := _PRECISION.match(self._statement, place)):
                node["children"] = [tree.number(int(digits[1]))]  # the parser keeps only seconds, ms, µs or ns
                path[-1] = "timestamp" if path[-1].lower().startswith("timestamp_") else path[-1]
            path[-1] = _name_type(node, written) if kind == "TYPE" else _name_function(node, written)
        return node

    def _column(self, node: Node) -> Node:
        """Return a column, or the call of a function that PostgreSQL writes without brackets."""
        name = node["column_names"][-1].lower()
        is_quoted = self._statement.startswith(b'"', place_of(node) or 0)
        is_call = len(node["column_names"]) == 1 and name in CALLS_WITHOUT_BRACKETS and not is_quoted
        return tree.replaced(node, tree.call(name)) if is_call else node

    def _folded(self, name: str) -> str:
        """Return a name as PostgreSQL reads it: in lower case without quotes."""
        return name if name in self._quoted_names else name.lower()

    def _missing_name(self, item: Node) -> str:
        is_named = item["alias"] or item["class"] == "STAR" or place_of(item) is None
        is_column = item["class"] == "COLUMN_REF" and item["column_names"][-1].lower() not in CALLS_WITHOUT_BRACKETS
        return "" if is_named or is_column else column_name(item, self._statement)


def _name_function(call: Node, written: str) -> str:
    """Return the name of a function or operator. `written` is the word at its place in the statement."""
    name = tree.name_of(call)[-1]
    if name == "date_part" and written == "extract":
        return written
    if name == "regexp_matches" and written not in (name, "pg_catalog"):
        return "~*" if len(call["arguments"]) > 2 and call["arguments"].pop() else "~"
    return _FUNCTIONS.get(name, name)


def _name_type(kind: Node, written: str) -> str:
    """Return the name of a type. The parser has one for `real` and `float`, and one for `char` and `varchar`."""
    name: str = kind["qualified_name"]["path"][-1]
    if name == "FLOAT":
        bits = tree.integer_of(kind["children"][0]) if kind["children"] else None
        return "float4" if written in ("real", "float4") or (bits is not None and bits <= 24) else "float8"
    if name == "VARCHAR" and written in ("char", "character"):
        kind["children"] = kind["children"] or [tree.number(1)]
        return "bpchar"
    return name
