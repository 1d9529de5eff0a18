"""The main table of an inferred cube: the one whose rows it counts, and through which it reaches all others."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Sequence
from graphlib import TopologicalSorter

from app_framework.database.model.quoting import names, quote
from app_framework.inference.column_words import PRICES, has_word
from app_framework.inference.event_dates import is_named_as_own, list_dates
from app_framework.inference.model import TableRoles
from app_framework.inference.profile import Reader
from app_framework.inference.references import FoundReference, reach_tables
from app_framework.inference.roles import IN_DOUBT, Use

REPEATS_MIN = 1.5
"""The rows of a table for each row that they refer to, from which they look it up rather than add to it."""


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
    return any(_has_sums(other) or _has_prices(other) for other in tables if other.profile.name in reached)


def _count_hidden_rows(
    reader: Reader, main: TableRoles, table: TableRoles, references: Sequence[FoundReference]
) -> int:
    """Return the rows with amounts that a main table would hide in another table; 0 unless they are most of them."""
    rows = table.profile.rows
    has_sums = _has_sums(table)
    if not has_sums and not _has_prices(table):
        return 0
    reached = reach_tables(references, main.profile.name)
    if table.profile.name not in reached:
        own = reach_tables(references, table.profile.name)
        if main.profile.name in own:
            return rows if has_sums or rows > main.profile.rows else 0
        # A short table that has nothing to do with the others, such as a budget, is not what the user came for.
        return rows if has_sums and (rows > main.profile.rows or reached & own) else 0
    found = count_reached_rows(reader, references, main.profile.name, table.profile.name)
    if 2 * found >= rows:
        return 0
    # Sales hide nothing of a catalog by leaving most products unsold.
    is_repeated = main.profile.rows >= REPEATS_MIN * found
    is_catalog = not _has_own_date(table) and (is_repeated or (bool(list_dates(main)) and not list_dates(table)))
    if is_catalog and (not has_sums or _has_sums(main) or _has_prices(main)):
        return 0
    return rows - found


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


def _has_prices(table: TableRoles) -> bool:
    """Return whether a table has numbers that may be amounts, although nothing proves that they can be summed."""
    return any(
        has_word(role.column.words, PRICES) or (role.reason == IN_DOUBT and role.column.digits <= 2)
        for role in table.having(Use.MEAN)
    )


def _has_own_date(table: TableRoles) -> bool:
    return any(is_named_as_own(table, role) for role in list_dates(table))
