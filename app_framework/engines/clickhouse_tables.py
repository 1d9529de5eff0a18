"""The tables and views behind a table of ClickHouse, and the rows that `FINAL` merges in them."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import sqlglot
from sqlglot import exp
from sqlglot.errors import SqlglotError

from app_framework.engines.errors import EngineUnavailableError

_log = logging.getLogger(__name__)
BY_PARTITION = "do_not_merge_across_partitions_select_final"
VIEWS_MAX = 100
"""The largest number of names behind one table that are looked up."""
_SETTING = "`source.merge-across-partitions`"
_TABLES = (
    "SELECT database, name, engine, create_table_query, as_select FROM system.tables WHERE match(name, {name: String})"
    " AND if({database: String} = '', database = currentDatabase(), match(database, {database: String}))"
)
_NAME = r"(`[^`]+`|\w+)\.(`[^`]+`|\w+)"  # the server writes a table with its database
_TEXT = r"'((?:[^'\\]|\\.)*)'"
_CLAUSE = r" (PARTITION BY|PRIMARY KEY|ORDER BY|SAMPLE BY|TTL|SETTINGS|COMMENT|DEFINER|SQL SECURITY|AS)\b"


@dataclass(frozen=True, slots=True)
class Definition:
    """A table or view, as `system.tables` describes it."""

    database: str
    name: str
    engine: str
    statement: str  # its CREATE statement. Only this has the engine and the keys of a materialized view
    select: str  # the query of a view
    is_decided: bool  # whether a view above it has settings for `FINAL`, which outweigh ours


def find_definitions(table: exp.Table, ask: Callable[[str, Mapping[str, str]], Sequence[Any]]) -> Iterator[Definition]:
    """Yield a table and all that it reads, as far as the user may see them. `ask` returns the rows of a query."""
    wanted = [(_match_exactly(table.db), _match_exactly(table.name), False)]
    for _, (database, name, is_decided) in zip(range(VIEWS_MAX), wanted, strict=False):  # the list grows
        for row in ask(_TABLES, {"database": database, "name": name}):
            found = Definition(row[0], row[1], row[2], row[3], row[4] if row[2] == "View" else "", is_decided)
            yield found
            decides = is_decided or bool(re.search(rf"SETTINGS [^()]*\b({BY_PARTITION} =|final = 0)", found.select))
            read = dict.fromkeys((*source, decides) for source in _find_read(found))
            wanted += [source for source in read if source not in wanted]


def _find_read(table: Definition) -> list[tuple[str, str]]:
    """Return patterns for the databases and names of the tables that have the rows of a table."""
    if table.engine == "Merge":
        merged = re.findall(rf"ENGINE = Merge\((REGEXP\()?{_TEXT}\)?, {_TEXT}", table.statement.replace("\\\\", "\\"))
        return [(database if is_pattern else _match_exactly(database), name) for is_pattern, database, name in merged]
    names = [
        *re.findall(rf"(?:FROM|JOIN|IN|,) {_NAME}", table.select),
        *re.findall(rf"^CREATE MATERIALIZED VIEW [^(]*? TO {_NAME}", table.statement),
        *re.findall(rf"ENGINE = (?:Distributed\([^,]+, |Buffer\(|Alias\(){_TEXT}, {_TEXT}", table.statement),
    ]
    return [(_match_exactly(database.strip("`")), _match_exactly(name.strip("`"))) for database, name in names]


def _match_exactly(name: str) -> str:
    return name and f"^{re.escape(name)}$"


def merges_across_partitions(table: str, definitions: Sequence[Definition]) -> bool:
    """Return how a table without the setting is read.

    Sums stay in their partitions, as in ClickHouse's merges. A new version of a row may have moved to another one.

    Raises:
        EngineUnavailableError: it reads tables of both kinds.
    """
    summed: list[str] = []
    replaced: list[str] = []
    for definition in definitions:
        kinds = "(Summing|Aggregating|Graphite)|Replacing|Collapsing|Coalescing"
        match = re.search(rf" ENGINE = \w*(?:{kinds})MergeTree(.*)", definition.statement)
        if match and not definition.is_decided and _has_keys_in_several_partitions(match[2]):
            (summed if match[1] else replaced).append(f"{definition.database}.{definition.name}")
    if summed and replaced:
        raise EngineUnavailableError(
            f"{table!r} reads {summed[0]}, whose sums belong to their partitions, and {replaced[0]}, whose rows may "
            f"move between partitions. Set {_SETTING} for both, or read one through a view that sets {BY_PARTITION}"
        )
    if replaced:
        _warn_once(table, replaced[0])
    return not summed


def _has_keys_in_several_partitions(clauses: str) -> bool:
    """Return whether the sorting key of a table leaves the partition of a row open."""
    words = re.split(_CLAUSE, clauses.partition(" AS SELECT ")[0])
    keys = dict(reversed([*zip(words[1::2], words[2::2], strict=True)]))
    if "PARTITION BY" not in keys:
        return False
    try:
        partition, order = (
            sqlglot.parse_one(text, read="clickhouse").unnest()
            for text in (keys["PARTITION BY"], keys.get("ORDER BY") or keys.get("PRIMARY KEY", "()"))
        )
    except SqlglotError:
        return True
    known = order.expressions if isinstance(order, exp.Tuple) else [order]
    return any(isinstance(part, exp.Column) and part not in known for part in partition.walk(prune=known.__contains__))


@lru_cache(maxsize=1_000)  # each cube reads its tables anew
def _warn_once(table: str, replaced: str) -> None:
    _log.warning(
        "rows of %s with the same sorting key count as one even in different partitions, where ClickHouse never merges"
        " them. For %r, set %s to true if updates move rows between partitions, or to false to keep them apart",
        replaced,
        table,
        _SETTING,
    )
