"""The main table of an inferred cube: the one whose rows it counts, and through which it reaches all others."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Sequence
from graphlib import TopologicalSorter

from app_framework._internal.tabular.quoting import names, quote
from app_framework.inference.column_words import PRICES, has_word
from app_framework.inference.event_dates import has_names, is_named_as_own, list_dates
from app_framework.inference.model import TableRoles
from app_framework.inference.profile import Reader
from app_framework.inference.references import FEW_SHARE, FoundReference, reach_tables
from app_framework.inference.roles import IN_DOUBT, Use

REPEATS_MIN = 1.5
"""The rows of a table for each row that they refer to, from which they look it up rather than add to it."""
CATALOG_SHARE_MIN = 0.25
"""The rows with amounts of their own that a table needs for each row of a catalog without names."""
AMOUNT_MIN = 1_000
"""The median from which any number may be an amount."""


def choose_main_table(reader: Reader, tables: Sequence[TableRoles], references: Sequence[FoundReference]) -> str:
    """Return the table from which most others can be reached, unless it hides most rows of a table with amounts.

    Twenty returns reach their orders, but only twenty of them. If every table hides amounts, choose the one
    that hides the fewest rows.
    """
    ranked = sorted(tables, key=lambda table: (-len(reach_tables(references, table.profile.name)), -table.profile.rows))
    hidden: dict[str, int] = {}
    for candidate in ranked:
        name = candidate.profile.name
        if candidate is ranked[0] or _leads_to_amounts(candidate, tables, references):
            others = (table for table in tables if table is not candidate)
            hidden[name] = sum(_count_hidden_rows(reader, candidate, table, references) for table in others)
            if not hidden[name]:
                break
    return min(hidden, key=hidden.__getitem__)


def _leads_to_amounts(table: TableRoles, tables: Sequence[TableRoles], references: Sequence[FoundReference]) -> bool:
    reached = reach_tables(references, table.profile.name)
    return any(_has_amounts(other) for other in tables if other.profile.name in reached)


def _count_hidden_rows(
    reader: Reader, main: TableRoles, table: TableRoles, references: Sequence[FoundReference]
) -> int:
    """Return the rows with amounts that a main table would hide in another table; 0 unless they are most of them."""
    rows = table.profile.rows
    if not _has_amounts(table):
        return 0
    reached = reach_tables(references, main.profile.name)
    if table.profile.name not in reached:
        # A short table beside a long one, such as a budget, is not what the user came for. It gets a warning.
        is_related = bool(reached & reach_tables(references, table.profile.name))
        is_large = rows > main.profile.rows or (
            is_related and _has_sums(table) and rows >= FEW_SHARE * main.profile.rows
        )
        return rows if is_large or main.profile.name in reach_tables(references, table.profile.name) else 0
    found = count_reached_rows(reader, references, main.profile.name, table.profile.name)
    return 0 if 2 * found >= rows or _is_catalog(main, table, found) else rows - found


def _is_catalog(main: TableRoles, table: TableRoles, found: int) -> bool:
    """Return whether a main table only looks up rows of a table. Sales hide nothing by leaving most products unsold."""
    if any(is_named_as_own(table, role) for role in list_dates(table)):
        return False
    is_named = any(map(has_names, table.profile.columns.values()))
    if _has_amounts(main):
        is_surer = _has_sums(main) and not _has_sums(table)
        return is_named or is_surer or main.profile.rows >= CATALOG_SHARE_MIN * table.profile.rows
    return not _has_sums(table) and (is_named or main.profile.rows >= REPEATS_MIN * found)


def count_reached_rows(reader: Reader, references: Sequence[FoundReference], start: str, goal: str) -> int:
    """Return the number of rows of a table to which references lead from the rows of another."""
    tables = reach_tables(references, start)
    joins = [link.reference for link in references if link.reference.source in tables]
    joins = [join for join in joins if join.source not in reach_tables(references, join.target)]  # without circles
    sources = {name: {join.source for join in joins if join.target == name} for name in tables}
    parts = []
    for name in TopologicalSorter(sources).static_order():
        conditions = [
            f"({names(join.target_columns)}) IN (SELECT ({names(join.source_columns)}) FROM {_name_part(join.source)})"
            for join in joins
            if join.target == name
        ]
        parts.append(f"{_name_part(name)} AS (FROM {quote(name)} WHERE {' OR '.join(conditions) or 'true'})")
    return int(str(reader.rows(f"WITH {', '.join(parts)} SELECT count(*) FROM {_name_part(goal)}")[0][0]))


def _name_part(table: str) -> str:
    return quote(f"#reached {table}")


def _has_sums(table: TableRoles) -> bool:
    return bool(table.having(Use.SUM))


def _has_amounts(table: TableRoles) -> bool:
    """Return whether a table has sums, or averaged numbers that may be amounts, such as salaries."""
    return _has_sums(table) or any(
        has_word(role.column.words, PRICES)
        or role.column.quantiles[1] >= AMOUNT_MIN
        or (role.reason == IN_DOUBT and role.column.digits <= 2)
        for role in table.having(Use.MEAN)
    )
