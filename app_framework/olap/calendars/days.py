"""A calendar that has been computed, so that the statements of many queries can read it.

Its members are cached as the texts that the engine writes for them. A statement gets each column as one bound value.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.calendars.layout import COUNTS, HAS_FACTS, NUMBER, SIDE, TIME, Calendar, Grain

DAYS_MAX = 40_000
"""The most days of a calendar that is cached, about 110 years. Each statement computes a longer one itself."""
SHIFTS_MAX = FILTERS_MAX = 8
TRUE = "true"
_AS_TEXT = ("integer", "decimal", "float", "text", "boolean", "date", "time", "timestamp", "uuid")
"""The families of types whose values the engine reads back unchanged from its own texts."""
_WITHOUT_SPECIAL_CHARACTERS = ("INTEGER", "BIGINT", "BOOLEAN", "DATE")

Texts = Sequence[str | None]
Bind = Callable[[str], str]
"""Binds a text to a statement, and returns the SQL that stands for it."""


@dataclass(frozen=True)
class DayTable:
    """The rows of a calendar in the order of time, column by column."""

    calendar: Calendar
    valued: tuple[str, ...]  # the measures for which a column says whether they have a value on a day
    columns: Mapping[str, Texts]  # by the SQL of their names
    # the days that recent shifts read for each day
    pairs: RecentValues[Hashable, Mapping[int, Sequence[int]]] = field(default_factory=lambda: RecentValues(SHIFTS_MAX))
    # the days that pass recent filters
    chosen: RecentValues[Hashable, Sequence[int]] = field(default_factory=lambda: RecentValues(FILTERS_MAX))

    @cached_property
    def _packed(self) -> Mapping[str, str]:
        return {name: pack(texts) for name, texts in self.columns.items()}

    def write_table(self, bind: Bind) -> str:
        """Write the query that returns the rows."""
        types = list_columns(self.calendar, self.valued)
        columns = (f"unnest({write_list(bind(self._packed[name]), kind)}) AS {name}" for name, kind in types.items())
        return f"SELECT {', '.join(columns)}"


def can_keep(calendar: Calendar) -> bool:
    """Return whether a calendar has a row for each day or longer period, and members that can be cached as texts."""
    kinds = [level.type for level in calendar.levels]
    keys = [level.order.type for level in calendar.levels if level.order.key]
    is_plain = all(kind is not None and kind.family in _AS_TEXT for kind in (*kinds, *keys))
    return is_plain and calendar.grain is Grain.DAYS


def list_columns(calendar: Calendar, valued: Iterable[str]) -> dict[str, str]:
    """Return the SQL types of the columns of a cached calendar, by the SQL of their names."""
    types = {NUMBER: "BIGINT", TIME: "DATE", HAS_FACTS: "BOOLEAN", COUNTS: "BOOLEAN"}
    if calendar.is_extended:
        types[SIDE] = "INTEGER"
    for level in calendar.levels:
        types[calendar.column(level)] = level.type.sql
        if level.order.key and level.order.type is not None:
            types[calendar.sort_column(level)] = level.order.type.sql
    return types | {valued_column(position): "BOOLEAN" for position, _ in enumerate(valued)}


def valued_column(position: int) -> str:
    """Return the column that says whether a measure has a value on a day, given its position in `DayTable.valued`."""
    return quote(f"#valued {position}")


def pack(values: Iterable[object]) -> str:
    """Return values as one text. The engine reads that many times as fast as a bound list."""
    return json.dumps([*values], separators=(",", ":"))


def write_list(packed: str, kind: str) -> str:
    """Write a list with elements of an SQL type, given the SQL of its packed text."""
    # The engine reads lists faster than JSON, but has other rules for special characters.
    texts = packed if kind in _WITHOUT_SPECIAL_CHARACTERS else f"""from_json({packed}, '["VARCHAR"]')"""
    return f"CAST({texts} AS {kind}[])"
