"""Small commits find their rows through an index, for every type of key, and wherever checkpoints move the rows."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import duckdb
import pytest

from app_framework._internal.tabular.rows import Row, whole
from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, InvalidRowsError, Source, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.errors import ResultTooLargeError
from app_framework.database.model.keys import with_keys
from app_framework.olap import delete_where
from tests.examples import sample_combinations

ROWS = 20_000
TEXT = "md5(i::text)"
KEYS = {
    "text": [TEXT],
    "composite": ["(i % 7)::int", "md5((i // 7)::text)", "DATE '2025-01-01' + (i % 2)::int"],
    "uuid": [f"{TEXT}::uuid"],
    "smallint": ["i::smallint"],
    "hugeint": ["i::hugeint << 80"],
    "decimal": ["(i / 100)::decimal(9,2)"],
    "double": ["i / 7"],
    "float": ["(i / 8)::float"],
    "date": ["DATE '1990-01-01' + i::int"],
    "time": ["TIME '00:00:00' + to_seconds(i)"],
    "nanoseconds": ["make_timestamp(i * 1001)::timestamp_ns"],
    "zoned": ["to_timestamp(i)"],
    "boolean": ["i % 2 = 0", "i // 2"],
}


def open_sales(folder: Path, key: Sequence[str], rows: int = ROWS, path: str | Path = ":memory:") -> Database:
    """Open a table with the key k0, k1 and so on, in which `n` numbers the rows. Indexes are built at once."""
    columns = ", ".join(f"{sql} AS k{place}" for place, sql in enumerate(key))
    with duckdb.connect() as connection:
        made = connection.sql(f"SELECT {columns}, i AS n, 0 AS amount FROM range({rows}) AS r(i)")
        types = dict(zip(made.columns, map(str, made.types), strict=True))
        exact = made.select("* REPLACE (k0::decimal(38,0) AS k0)") if types["k0"] == "HUGEINT" else made
        exact.to_parquet(str(folder / "sales.parquet"))
    table = Table("sales", Source.of(parquet=folder / "sales.parquet"), [*types][: len(key)], types)
    return Database.open(path, tables=[table], limits=DatabaseLimits(threads=1), inline=True)


def read_keys(database: Database, *numbers: int) -> list[dict[str, object]]:
    table = database.tables["sales"]
    columns = ", ".join(f"{name}::text" if table.columns[name].type.family == "zoned" else name for name in table.key)
    found = database.query(f"SELECT {columns} FROM sales WHERE n IN (SELECT unnest(?)) ORDER BY n", [[*numbers]])
    assert len(found) == len(numbers)
    return [dict(zip(table.key, row, strict=True)) for row in found]


def upsert(database: Database, *numbers: int, staged: bool = False) -> None:
    rows = [{**key, "n": n, "amount": 1} for key, n in zip(read_keys(database, *numbers), numbers, strict=True)]
    database.commit([Insert("sales", iter(rows) if staged else rows)])


def count_entries(database: Database) -> int:
    sql = "SELECT coalesce(sum(estimated_size), 0) FROM duckdb_tables() WHERE database_name = '#scratch'"
    return whole(database.query(sql)[0][0])


def read_totals(database: Database) -> Row:
    return database.query("SELECT count(*), sum(amount) FROM sales")[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", [each if each in ("text", "composite") else pytest.param(each, marks=pytest.mark.slow) for each in KEYS]
)
def test_rows_are_replaced_and_deleted_by_every_type_of_key(tmp_path: Path, kind: str) -> None:
    with open_sales(tmp_path, KEYS[kind]) as database:
        upsert(database, 1)
        assert count_entries(database) == 0
        upsert(database, 2)
        assert count_entries(database) == ROWS
        upsert(database, 3)
        upsert(database, 0, 2, 3, 9_000)
        upsert(database, 3, 4, ROWS - 1, staged=True)
        assert read_totals(database) == (ROWS, 7)
        table, (new, old, other) = database.tables["sales"], read_keys(database, 3, 5, 6)
        filters = [new, old, old, {**other, "amount": 1}, {**other, "amount": 0}]
        assert database.commit([delete_where(table, each) for each in filters]).rows == (1, 1, 0, 0, 1)
        assert read_totals(database) == (ROWS - 3, 6)


@pytest.mark.slow
def test_a_change_sees_the_rows_of_earlier_changes_in_its_commit(tmp_path: Path) -> None:
    with open_sales(tmp_path, ["i"]) as database:
        upsert(database, 1)
        upsert(database, 2)
        rows = [{"k0": key, "amount": 10} for key in (-1, -2, -3, 5, 6)]
        by_key = delete_where(database.tables["sales"], {"k0": [-1, 5, 7, None]})
        changes = [Insert("sales", rows), Insert("sales", rows), by_key, Delete("sales", Condition("k0 = -2"))]
        assert database.commit(changes).rows == (5, 5, 3, 1)
        assert read_totals(database) == (ROWS - 1, 22)
        with pytest.raises(InvalidRowsError):
            database.commit([*changes, Insert("sales", [{"k0": None}])])
        assert database.commit(changes).rows == (5, 5, 2, 1)
        assert read_totals(database) == (ROWS - 1, 22)


@pytest.mark.slow
def test_keys_with_the_same_hash_stay_apart(tmp_path: Path) -> None:
    with open_sales(tmp_path, [TEXT], 200_000) as database:
        sql = "SELECT min(n), max(n) FROM sales GROUP BY hash(k0) >> 32 HAVING count(*) > 1"
        one, twin = map(whole, database.query(sql)[0])
        for number in (1, 2, one):
            upsert(database, number)
        assert read_totals(database) == (200_000, 3)
        assert read_keys(database, twin)
        upsert(database, one, twin)  # each row is now a candidate for both keys
        assert read_totals(database) == (200_000, 4)
        keys = [[key["k0"]] for key in read_keys(database, 3, twin)]
        assert database.commit([Delete("sales", with_keys(database.tables["sales"], [*keys, *keys]))]).rows == (2,)
        assert read_totals(database) == (199_998, 3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "one", "same"),
    [
        ("decimal(5,2)", "0", "-0.0"),
        ("float", 0.1, 0.1 + 1e-12),
        ("timestamptz", "2025-01-01T01:00:00+01:00", "2025-01-01T00:00:00Z"),
        ("uuid", "A" * 32, "a" * 32),
        ("enum('a', 'b')", "b", "b"),
        ("int[]", [1, 2], (1, 2.0)),
    ],
)
def test_two_spellings_of_a_key_are_one_key(kind: str, one: object, same: object) -> None:
    with Database.open(tables=[Table("t", columns={"id": kind}, key="id")], inline=True) as database:
        database.commit([Insert("t", [{"id": one}]), Insert("t", [{"id": same}])])
        with pytest.raises(InvalidRowsError, match="is in row 1 already"):
            database.commit([Insert("t", [{"id": one}, {"id": same}])])
        assert database.query("SELECT count(*) FROM t") == [(1,)]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["RowId", "checkpoint", "held", "sought", "place"])
def test_a_column_can_have_any_name(name: str) -> None:
    table = Table("t", columns={"id": "int", name: "int"}, key=["id", name])
    with Database.open(tables=[table], inline=True) as database:
        for ids in ([1, 2, 3], [1, 2], [1]):
            database.commit([Insert("t", [{"id": each, name: 0} for each in ids])])
        database.commit([delete_where(database.tables["t"], {"id": 2, name: 0})])
        assert database.query(f"SELECT id, {name} FROM t ORDER BY id") == [(1, 0), (3, 0)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_file", "cause"),
    sample_combinations(
        [True, False], ["CHECKPOINT", "/* now */ force checkpoint", "CALL checkpoint()", "large commit"]
    ),
)
def test_rows_are_found_after_a_checkpoint_has_moved_them(tmp_path: Path, cause: str, is_file: bool) -> None:
    with open_sales(tmp_path, ["i"], 900_000, tmp_path / "a.duckdb" if is_file else ":memory:") as database:
        upsert(database, 1)
        upsert(database, 2)
        (deleted,) = database.commit([Delete("sales", Condition("n BETWEEN 122880 AND 368639 AND n % 3 > 0"))]).rows
        where = 'SELECT rowid FROM "#sales" WHERE n = 300000'
        before = database.query(where)
        if cause == "large commit":
            with duckdb.connect() as other:
                database.commit(
                    [Insert("sales", other.sql("SELECT -1 - range AS k0 FROM range(1000000)").to_arrow_table())]
                )
            database.commit([Delete("sales", Condition("k0 < 0"))])
        else:
            database.query(cause)
        assert database.query(where) != before
        for number in (300_000, 3, 150_000, 899_999):
            upsert(database, number)
        assert read_totals(database) == (900_000 - deleted, 6)


@pytest.mark.slow
def test_the_index_takes_at_most_16_bytes_a_row_and_shrinks_with_its_table(tmp_path: Path) -> None:
    with open_sales(tmp_path, [TEXT], 500_000, tmp_path / "a.duckdb") as database:
        memory = "SELECT memory_usage_bytes FROM duckdb_memory() WHERE tag = 'IN_MEMORY_TABLE'"
        upsert(database, 1)
        before = whole(database.query(memory)[0][0])
        upsert(database, 2)
        assert 0 < whole(database.query(memory)[0][0]) - before <= 12 * 500_000  # a quarter of it may become stale
        database.commit([Delete("sales", Condition("n >= 100000"))])
        upsert(database, 3)
        assert count_entries(database) == 100_000


@pytest.mark.slow
def test_new_rows_are_indexed_too(tmp_path: Path) -> None:
    with open_sales(tmp_path, ["i"]) as database:
        upsert(database, 1)
        upsert(database, 2)
        for first in (ROWS, ROWS + 5_000):
            database.commit([Insert("sales", [{"k0": n, "n": n} for n in range(first, first + 5_000)])])
            upsert(database, first)
            assert count_entries(database) >= first + 5_000
        upsert(database, 3, ROWS + 1, ROWS + 9_999)
        assert read_totals(database) == (ROWS + 10_000, 7)


def test_commits_go_on_without_memory_for_the_index(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    count = Cursor.count

    def count_without_memory(cursor: Cursor, sql: str, parameters: Sequence[object] = ()) -> int:
        if sql.startswith('CREATE TABLE "#scratch"'):
            raise ResultTooLargeError(None)
        return count(cursor, sql, parameters)

    monkeypatch.setattr(Cursor, "count", count_without_memory)
    with open_sales(tmp_path, ["i"]) as database:
        for number in range(5):
            upsert(database, number)
        assert read_totals(database) == (ROWS, 5)
    assert caplog.text.count("cannot index the keys of table 'sales'") == 1
