"""Finds the levels that an engine does not compute like DuckDB."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

import sqlglot
from sqlglot import exp
from sqlglot.tokenizer_core import TokenType

from app_framework._internal.tabular.quoting import quote
from app_framework.engines.conversions import check_constant
from app_framework.engines.errors import UntranslatableError
from app_framework.engines.translation import EngineTable, Translator
from app_framework.olap.model.tree import name_member

if TYPE_CHECKING:
    from app_framework.olap.model.cube_model import CubeModel

LEVELS_CACHED = 500
_QUOTED = r"""'(?:[^']|'')*'|"(?:[^"]|"")*\""""


@dataclass(frozen=True, slots=True)
class LackingLevel:
    """A level, or the key by which it is sorted, that the node has to compute."""

    name: str
    sql: str
    part: str  # the function or operator that the engine lacks
    columns: Mapping[tuple[str, str], str]  # the types of the columns that it reads, by alias and name


class LackingLevels:
    """Tries the levels over the tables of one cube, and remembers the results."""

    def __init__(self, model: CubeModel, translator: Translator) -> None:
        self._translator = translator
        joins = model.joins.joins
        self._types = {
            (join.alias, name): column.type.sql
            for join in joins.values()
            for name, column in join.table.columns.items()
        }
        for hierarchy in model.hierarchies:
            for depth, level in enumerate(hierarchy.levels, 1):
                if hierarchy.tree:
                    self._types[joins[hierarchy.tree.path].alias, name_member(depth)] = level.type.sql
        self._tried = lru_cache(LEVELS_CACHED)(self._try)

    def find(self, model: CubeModel, sql: str) -> list[LackingLevel]:
        """Return those levels of a model that a query has, and the engine lacks."""
        used = {
            part: level.name for level in model.levels for part in (level.sql, level.order.key) if part and part in sql
        }
        return [*filter(None, (self._tried(name, part) for part, name in used.items()))]

    def _try(self, name: str, sql: str) -> LackingLevel | None:
        columns = {column: self._types[column] for column in list_qualified_columns(sql) if column in self._types}
        if not columns:
            return None
        tables = {
            alias: EngineTable("t", {column: kind for (own, column), kind in columns.items() if own == alias})
            for alias, _ in columns
        }
        try:
            select = f"SELECT {sql} AS m FROM {', '.join(map(quote, tables))}"
            self._translator.translate(select, (), tables, check=_check_part)
        except UntranslatableError as error:
            return LackingLevel(name, sql, error.part, columns)
        return None


def list_qualified_columns(sql: str) -> list[tuple[str, str]]:
    """Return the aliases and names of the columns in SQL, which may have syntax that only DuckDB knows."""
    words = sqlglot.tokenize(sql, read="duckdb")
    dots = [place for place, word in enumerate(words[:-1]) if word.token_type == TokenType.DOT]
    return [(words[place - 1].text, words[place + 1].text) for place in dots]


def _check_part(node: exp.Expr) -> None:
    """Refuse what engines compute alike only where the planner writes it. For a level, the node can do it."""
    if isinstance(node, exp.Cast):
        check_constant(node)
    elif isinstance(node, exp.Anonymous) and node.name.lower() == "timezone":
        raise UntranslatableError("timezone")


def replace_parts(sql: str, parts: Mapping[str, str]) -> str:
    """Return a query with other text for some expressions, but not inside of quotes and names.

    >>> replace_parts("f(a), ff(a), 'f(a)', g(f(a))", {"f(a)": "x", "g(f(a))": "y"})
    "x, ff(a), 'f(a)', y"
    """
    pattern = "|".join([*map(re.escape, sorted(parts, key=len, reverse=True)), _QUOTED, r"\w+"])
    return re.sub(pattern, lambda found: parts.get(found[0], found[0]), sql)
