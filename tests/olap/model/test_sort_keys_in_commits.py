"""A commit is refused exactly if it gives a member two sort keys. Mostly, only its own rows are read to find out."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence

import pytest

from app_framework.database import Database, Insert, InvalidRowsError, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.olap import Cube, CubeDefinition, delete_where

TABLES = [
    Table("sales", columns={"id": "int", "name": "text", "shelf": "int"}, key="id"),
    Table("shelves", columns={"id": "int", "place": "int"}, key="id"),
]


@pytest.fixture
def database() -> Iterator[Database]:
    with Database.open(tables=TABLES, references=["sales.shelf -> shelves.id"], inline=True) as opened:
        dimensions = {"Item": {"levels": [{"name": {"column": "name", "order": {"by": "shelves.place"}}}]}}
        Cube.of(CubeDefinition.of("c", base="sales", dimensions=dimensions, measures={"n": {"count": "*"}}), opened)
        yield opened


@pytest.mark.slow
def test_exactly_the_commits_with_two_sort_keys_are_refused(database: Database) -> None:
    chance, sales, places = random.Random(1), dict[int, tuple[str, int]](), dict[int, int]()
    for _ in range(200):
        key, name, number = chance.randrange(4), chance.choice("ab"), chance.randrange(3)
        sale = Insert("sales", [{"id": key, "name": name, "shelf": number}]), {**sales, key: (name, number)}, places
        shelf = Insert("shelves", [{"id": key, "place": number}]), sales, {**places, key: number}
        others = {other: row for other, row in sales.items() if other != key}
        deletion = delete_where(database.tables["sales"], {"id": key}), others, places
        change, new_sales, new_places = chance.choice([sale, sale, sale, shelf, deletion])
        pairs = {(member, new_places.get(at)) for member, at in new_sales.values()}
        if len(pairs) == len(dict(pairs)):
            database.commit([change])
            sales, places = new_sales, new_places
        else:
            with pytest.raises(InvalidRowsError, match="several sort keys"):
                database.commit([change])


def test_new_facts_are_checked_without_the_others(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    checks: list[str] = []
    rows = Cursor.rows

    def record(cursor: Cursor, sql: str, parameters: Sequence[object] = (), rows_max: int | None = None) -> object:
        checks.extend([sql] if "SELECT DISTINCT" in sql else [])
        return rows(cursor, sql, parameters, rows_max)

    monkeypatch.setattr(Cursor, "rows", record)
    for key, name in enumerate("aab"):
        database.commit([Insert("sales", [{"id": key, "name": name}])])
    assert ['"#from" >' in sql for sql in checks] == [False, True, True]
