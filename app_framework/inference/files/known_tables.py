"""Recognises the tables of an earlier day among today's files, whose names may suggest other ones."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework.inference.files.file_groups import DataFile, columns_of

SIMILARITY_MIN = 0.5
"""The share of their columns that a table and some files must have in common."""


@dataclass(frozen=True, slots=True)
class KnownTable:
    """A table as it was opened earlier."""

    name: str
    format: str
    columns: frozenset[str]  # as the heads of its files have them; empty if those were not read
    sheets: tuple[str, ...] = ()
    file: str = ""  # the path of one of its files, which identifies it if its columns are not known
    is_used: bool = True  # whether a model, a correction or a view may rely on its name and its columns


@dataclass(frozen=True, slots=True)
class EarlierNames:
    """The names on which stored corrections and views rely."""

    words: frozenset[str] = frozenset()  # all words in them, in lower case
    own_fields: tuple[str, ...] = ()


NO_NAMES = EarlierNames()


def match_tables(groups: Sequence[Sequence[DataFile]], known: Sequence[KnownTable]) -> dict[int, KnownTable]:
    """Return the known table for each group of files that continues one, by the position of the group."""
    pairs = [(_rate_match(group, table), place, table) for place, group in enumerate(groups) for table in known]
    matches: dict[int, KnownTable] = {}
    for similarity, place, table in sorted(pairs, key=lambda pair: -pair[0]):
        if similarity >= SIMILARITY_MIN and place not in matches and table not in matches.values():
            matches[place] = table
    return matches


def measure_similarity(first: frozenset[str], second: frozenset[str]) -> float:
    """Return the share of all columns that both sets have."""
    return len(first & second) / max(1, len(first | second))


def _rate_match(group: Sequence[DataFile], table: KnownTable) -> float:
    if group[0].format != table.format:
        return 0.0
    has_same_sheets = group[0].sheets == table.sheets
    if not table.columns:
        return float(has_same_sheets and any(file.path == table.file for file in group))
    # Columns that later files have added do not count against the earlier files.
    sets = {columns_of(group), *(file.head.columns for file in group if file.head)}
    similarity = max(measure_similarity(columns, table.columns) for columns in sets)
    return similarity if has_same_sheets else similarity * 0.99
