"""Random rows for the tables of a model, with nulls, equal values and keys that other tables do not have."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random

from app_framework._internal.tabular.quoting import quote
from app_framework.database import Database, Insert

WORDS = ("hot", "cold", "tea", "cup", "North", "EUR", "USD", "ann")
CALENDAR = ["date_key", "day", "retail_year", "week"]
"""The columns of the calendar table on the page about models."""
PARENT = "parent_id"

NULLS = 0.05
"""The part of the values outside keys that is null."""

VALUES: Mapping[str, Callable[[Random], object]] = {
    "boolean": lambda chance: chance.random() < 0.5,
    "integer": lambda chance: chance.randint(-3, 40),
    "decimal": lambda chance: Decimal(chance.randint(-200, 900)) / 100,
    "float": lambda chance: chance.choice([0.1, 1.5, -2.25, 10.0, 33.3]),
    "text": lambda chance: chance.choice(WORDS),
    "date": lambda chance: date(2023, 12, 20) + timedelta(chance.randrange(420)),
    "timestamp": lambda chance: datetime(2024, 12, 31, 22) + timedelta(minutes=chance.randrange(9_999)),  # noqa: DTZ001
    "zoned": lambda chance: datetime(2024, 10, 26, 22, tzinfo=UTC) + timedelta(minutes=chance.randrange(9_999)),
    "array": lambda chance: [chance.choice([1.5, -2.0, None, 4.0]) for _ in range(3)],
}
"""A value for each family of types."""


def fill(database: Database, rows: int, chance: Random) -> None:
    """Insert random rows, with different keys, into the tables of a database that have fewer."""
    for name, table in database.tables.items():
        if PARENT in table.columns:  # random parents and signs would not be a tree
            continue
        if database.query(f"SELECT count(*) FROM {quote(name)}")[0][0] < rows:  # type: ignore[operator]
            database.commit([Insert(name, _rows(database, name, rows, chance))])


def _rows(database: Database, table: str, count: int, chance: Random) -> Sequence[Mapping[str, object]]:
    schema = database.tables[table]
    if [*schema.columns] == CALENDAR:  # random years and weeks would not be a calendar
        days = {key: date(2023, 12, 20) + timedelta(key) for key in range(-352, 376)}
        return [dict(zip(CALENDAR, (key, day, *day.isocalendar()[:2]), strict=True)) for key, day in days.items()]
    found = {}
    for number in range(count):
        row = {
            name: None if name not in schema.key and chance.random() < NULLS else VALUES[column.type.family](chance)
            for name, column in schema.columns.items()
        }
        found[tuple(row[name] for name in schema.key) or number] = row
    return [*found.values()]
