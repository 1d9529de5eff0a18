"""Distinct counts over windows, from cells with lists or bitmaps of their values.

The cells of all groupings get one place each, in the order of their windows. So the windows that have a cell follow
each other, and a value in several cells of a window is counted once.

A union of the lists for each window would read every value as often as there are windows around it. Instead, each value
is added at the first cell whose window has it, and removed after the last one. A running total of both is the count.

Bitmaps are merged by numpy, ten times as fast as in a window of the engine. This happens between two statements: a
statement that calls Python itself can wait for ever for others.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.tabular.quoting import quote

PLACE = quote("#place")
"""The column with the place of a cell."""
_FROM = quote("#from")
_TOTAL = quote("#total")
_NUMBER = quote("#number")
_EVERYTHING = "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING"
_PLACES = 2**32
"""The distance between the first places of two partitions, which is more than a partition has cells."""


def place_in(order: str) -> str:
    """Write the place of a cell, from the partition and the order of its window."""
    return f"min({_NUMBER}) OVER ({order} {_EVERYTHING}) * {_PLACES} + row_number() OVER ({order})"


def with_places(cells: str, place: str, values: Iterable[str]) -> str:
    """Write the cells with their places, and without the columns of values, which would be copied with every window."""
    numbered = f"SELECT * EXCLUDE ({', '.join(values)}), row_number() OVER () AS {_NUMBER} FROM {cells}"
    return f"SELECT *, {place} AS {PLACE}\nFROM ({numbered})"


def places_around(placed: str, first: str, last: str) -> str:
    """Write the places of the first and the last cell in the window of each cell."""
    return f"SELECT {PLACE}, {first} AS first, {last} AS last FROM {placed}"


def reached(around: str) -> str:
    """Write the places of the first and the last cell whose windows have each cell."""
    return f"""SELECT c.{PLACE}, begins.place AS first, ends.place AS last
FROM {around} AS c
ASOF JOIN (SELECT last, min({PLACE}) AS place, min(first) AS first FROM {around} GROUP BY last) AS begins
  ON c.{PLACE} <= begins.last
ASOF JOIN (SELECT first, max({PLACE}) AS place FROM {around} GROUP BY first) AS ends ON c.{PLACE} >= ends.first
WHERE begins.first <= c.{PLACE}"""


def counted_values(cells: str, reach: str, values: str) -> str:
    """Write the number of distinct values from each place on, until the next place of the table.

    Args:
        cells: the cells joined with their places.
        reach: the table of `reached`.
        values: the column with the lists.
    """
    return f"""WITH found AS (
  SELECT unnest({values}) AS value, r.* FROM {cells} JOIN {reach} AS r USING ({PLACE})
), counting AS MATERIALIZED (
  SELECT first, least(last, lead(first) OVER (PARTITION BY value ORDER BY {PLACE}) - 1) AS last FROM found
), steps AS (
  SELECT first AS place, count(*) AS change FROM counting WHERE first <= last GROUP BY first
  UNION ALL SELECT last + 1, -count(*) FROM counting WHERE first <= last GROUP BY last
)
SELECT place AS {_FROM}, CAST(sum(sum(change)) OVER (ORDER BY place) AS BIGINT) AS {_TOTAL} FROM steps GROUP BY place"""


def bitmaps_around(cells: str, around: str, bitmaps: str) -> str:
    """Write the cells in order, each with its bitmap, and the places of the first and the last cell in its window."""
    columns = f"{PLACE}, r.first, r.last, CAST({bitmaps} AS BLOB) AS bitmap"
    return f"SELECT {columns} FROM {cells} JOIN {around} AS r USING ({PLACE}) ORDER BY {PLACE}"


def total_join(placed: str, counted: str) -> str:
    """Write the join of cells with the table of `counted_values`."""
    return f"ASOF LEFT JOIN {counted} ON {placed}.{PLACE} >= {counted}.{_FROM}"


def total_of(counted: str) -> str:
    """Write the count of a cell."""
    return f"coalesce({counted}.{_TOTAL}, 0)"
