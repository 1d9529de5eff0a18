"""Expressions with their types, and the templates from which they are written."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from app_framework.database.bounds.tokens import STATEMENT_PARTS, BoundExceededError, check_written_out
from app_framework.sql_endpoint.errors import INVALID_ARGUMENT, TOO_LARGE, SqlError
from app_framework.sql_endpoint.syntax.syntax_tree import CHECKED, Node, nodes
from app_framework.sql_endpoint.typing.dialect import serialized
from app_framework.sql_endpoint.typing.sql_types import SqlType

if TYPE_CHECKING:
    import duckdb


@dataclass(frozen=True, slots=True)
class TypedValue:
    """An expression in DuckDB's dialect, with the type that it has in PostgreSQL."""

    node: Node
    type: SqlType
    text: str | None = None  # the value of a constant
    items: tuple[TypedValue, ...] | None = None  # the values of an array or a row that lists them
    unrounded: Node | None = None  # for an inexact numeric, the double with which arithmetic goes on
    is_from_float: bool = False  # whether an inexact numeric is the cast of a float, whose digits are all known
    row_scale: Callable[[], Node] | None = None  # writes the scale in each row, if that varies and is known
    parameter: int = 0  # the number of a parameter that has no value yet


class CopyBudget:
    """Copies expressions that are needed twice. Nested copies would grow exponentially, so their size is limited."""

    def __init__(self) -> None:
        self.given = 0  # the expressions in the statement
        self._copied = 0

    def copy(self, part: Any) -> Any:
        """Return a copy of a part of a tree.

        Raises:
            SqlError: too much has been copied.
        """
        found = self._copy(part)
        try:
            check_written_out(self.given + self._copied, self.given, STATEMENT_PARTS)
        except BoundExceededError as error:
            raise SqlError(str(error), TOO_LARGE) from None
        return found

    def _copy(self, part: Any) -> Any:
        if isinstance(part, dict):
            self._copied += "class" in part
            return {key: self._copy(value) for key, value in part.items()}
        return [self._copy(item) for item in part] if isinstance(part, list) else part


_PARSED: dict[str, Node] = {}
"""The trees of templates. They are fixed texts of this package, so their number is small."""


class Templates:
    """Writes expressions from SQL in which `$1`, `$2` and so on stand for other expressions.

    `refuse('reason')` fails for the rows that reach it. It becomes a cast that cannot succeed, which cubes have too.
    """

    def __init__(self, connection: duckdb.DuckDBPyConnection, budget: CopyBudget) -> None:
        self.budget = budget
        self._connection = connection

    def fill(self, template: str, *arguments: Node) -> Node:
        """Return the expression of a template."""
        used: set[int] = set()

        def filled(part: Any) -> Any:
            if isinstance(part, list):
                return [filled(item) for item in part]
            if not isinstance(part, dict):
                return part
            if part.get("class") != "PARAMETER":
                return {key: filled(value) for key, value in part.items()}
            place = int(part["identifier"]) - 1
            if place in used:
                return self.budget.copy(arguments[place])
            used.add(place)
            return arguments[place]

        found: Node = filled(_PARSED.get(template) or self._parse(template))
        return found

    def _parse(self, template: str) -> Node:
        sql = re.sub(r"refuse\('([^']*)'\)", rf"CAST('{INVALID_ARGUMENT}\1' AS INTEGER)", template)
        parsed = json.loads(serialized(self._connection, f"SELECT {sql}"))
        found: Node = parsed["statements"][0]["node"]["select_list"][0]
        for node in nodes(found):
            node.pop("query_location", None)
            node.pop("query_location_length", None)
            if node.get("class") == "FUNCTION":
                node[CHECKED] = True
        _PARSED[template] = found
        return found
