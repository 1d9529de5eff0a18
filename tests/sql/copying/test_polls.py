"""A poll of PostgreSQL parses only the lines that are new, and leaves the table as if it had parsed all."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.database.errors import StaleTableError
from app_framework.database.feeding import new_lines, refresh_queue, row_copy
from app_framework.database.feeding.refresh import refresh_tables_sync
from app_framework.database.model.changes import Condition, Delete
from app_framework.sql.copying import table_query
from app_framework.sql.copying.tables import SqlTables
from tests.examples import sample
from tests.sql.copying.copied_tables import copying, rows, until
from tests.sql.following.followed_source import Source, source as source

ORDERS = "CREATE TABLE orders AS SELECT i AS id, i::numeric(9,2) AS amount FROM generate_series(1, 50) AS i"


@pytest.fixture(autouse=True)
def parsed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of rows that each reading has parsed."""
    counts, read_csv = list[int](), row_copy.RowCopy.read_csv

    def count(self: row_copy.RowCopy, *arguments: Any) -> None:
        read_csv(self, *arguments)
        counts.append(self.count)

    monkeypatch.setattr(row_copy.RowCopy, "read_csv", count)
    monkeypatch.setattr(table_query, "BATCH_BYTES", 100)
    monkeypatch.setattr(refresh_queue, "MIN_INTERVAL_S", 0)
    monkeypatch.setattr(refresh_queue, "FAILURE_BACKOFF_S", 0)
    return counts


@contextmanager
def polling(source: Source, sql: str = "select * from orders", **table: Any) -> Iterator[ApplicationContext]:
    with copying(source.address, sql, source={"every": "1h"}, **table).run() as context:
        until(lambda: context[SqlTables].feeds[0].state.is_complete)
        yield context


def poll(context: ApplicationContext) -> None:
    refresh_tables_sync(context[Database], ["orders"], 60)


@pytest.mark.slow
def test_only_new_lines_are_parsed(source: Source, parsed: list[int]) -> None:
    source.run(ORDERS)
    with polling(source, "select * from orders order by random()") as context:
        version = context[Database].version
        poll(context)
        assert context[Database].version == version
        source.run("UPDATE orders SET amount = 0 WHERE id < 3; DELETE FROM orders WHERE id > 40")
        poll(context)
        poll(context)
        assert source.is_copied(context)
    assert parsed == [50, 0, 2, 0]


KEYS = {
    "uuid": "md5(n::text)::uuid AS id",
    "text": "'a,\"' || chr(10) || n AS id",
    "several": "n % 2 = 0 AS id, date '2026-01-01' + n / 2 AS day",
    "decimal": "(n / 7.0)::numeric(30,5) AS id",
    "zoned": "to_timestamp(n * 0.001) AS id",
    "double": "n / 7.0::float8 AS id",
    "time": "time '00:00' + n * interval '1 ms' AS id",
}
CHANGES = [
    "UPDATE orders SET note = note || chr(13) || chr(10) WHERE n % 7 = {0} % 7",
    "UPDATE orders SET note = CASE WHEN note = '' THEN NULL ELSE '' END WHERE n % 5 = {0} % 5",
    "DELETE FROM orders WHERE n % 11 = {0} % 11",
    "INSERT INTO orders SELECT max(n) + 1, 'new' FROM orders",
    "UPDATE orders SET n = n + 1",
    "SELECT 1",
]


@pytest.mark.slow
@pytest.mark.parametrize("kind", sample(3, [*KEYS]))
def test_generated_changes_arrive_with_each_kind_of_key(source: Source, parsed: list[int], kind: str) -> None:
    source.run("CREATE TABLE orders AS SELECT n, n::text AS note FROM generate_series(1, 200) AS n")
    random = Random(kind)
    key = ["id", "day"] if kind == "several" else "id"
    with polling(source, f"select {KEYS[kind]}, n, note from orders order by random()", key=key) as context:
        for change in random.sample(CHANGES * 2, 2 * len(CHANGES)):
            source.run(change.format(random.randrange(100)))
            poll(context)
            assert rows(context, "SELECT n, note FROM orders ORDER BY n") == source.run("TABLE orders ORDER BY n")
    assert len(parsed) == 1 + 2 * len(CHANGES), "no poll has read twice"


@pytest.mark.acceptance
def test_keys_belong_to_their_lines_in_a_large_table(source: Source, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_query, "BATCH_BYTES", 1 << 18)
    source.run("CREATE TABLE orders AS SELECT i AS id, repeat(md5(i::text), 8) AS x FROM generate_series(1, 600000) i")
    with polling(source, columns={"id": "bigint"}) as context:
        source.run("DELETE FROM orders WHERE id % 1000 = 0")
        poll(context)
        assert rows(context, "SELECT count(*), count_if(id % 1000 = 0) FROM orders") == [(599_400, 0)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "harm",
    [
        "UPDATE orders SET id = 1, amount = 1 WHERE id = 2",  # the repeated line must not hide the missing one
        "INSERT INTO orders VALUES (1, 7)",
        "INSERT INTO orders VALUES (NULL, 7)",
        "UPDATE orders SET amount = -1 WHERE id = 40",  # the statement fails after it has sent rows
    ],
)
def test_a_poll_that_fails_changes_nothing(source: Source, harm: str) -> None:
    source.run(ORDERS)
    with polling(source, "select * from orders where 1 / (amount + 1) > 0") as context:
        before = rows(context, "FROM orders ORDER BY id")
        source.run(harm)
        with pytest.raises(StaleTableError):
            poll(context)
        assert rows(context, "FROM orders ORDER BY id") == before
        source.run(f"DROP TABLE orders; {ORDERS}; DELETE FROM orders WHERE id = 9")
        poll(context)
        assert source.is_copied(context)


def test_rows_that_the_table_has_lost_come_back(source: Source) -> None:
    source.run(ORDERS)
    with polling(source) as context:
        context[Database].submit_copy([Delete("orders", Condition("id = 3"))]).result()
        poll(context)
        assert source.is_copied(context)


@pytest.mark.slow
def test_another_notation_of_equal_values_commits_nothing(source: Source, parsed: list[int]) -> None:
    source.run(ORDERS, "ALTER TABLE orders ALTER amount TYPE numeric")
    with polling(source, columns={"amount": "decimal(9,2)"}) as context:
        version = context[Database].version
        source.run("UPDATE orders SET amount = trim_scale(amount)")
        poll(context)
        assert (context[Database].version, parsed) == (version, [50, 50])


@pytest.mark.slow
def test_equal_lines_of_another_type_are_parsed_again(source: Source) -> None:
    source.run("CREATE TABLE orders AS SELECT 1 AS id, 0.1::float8 AS amount")
    with polling(source) as context:
        source.run("ALTER TABLE orders ALTER amount TYPE float4")
        poll(context)
        assert rows(context, "SELECT amount FROM orders") == source.run("SELECT amount::float8 FROM orders")


@pytest.mark.slow
@pytest.mark.parametrize(("module", "limit"), [(row_copy, "KEYS_MAX"), (new_lines, "LINES_MAX")])
def test_beyond_the_limits_all_rows_are_parsed(
    source: Source, parsed: list[int], monkeypatch: pytest.MonkeyPatch, module: object, limit: str
) -> None:
    monkeypatch.setattr(module, limit, 10)
    source.run(ORDERS)
    with polling(source) as context:
        source.run("DELETE FROM orders WHERE id > 20")
        poll(context)
        assert source.is_copied(context)
        assert parsed[-1] == 20
        source.run("DELETE FROM orders")
        poll(context)
        source.run("INSERT INTO orders VALUES (1, 1)")
        poll(context)
        assert source.is_copied(context)
