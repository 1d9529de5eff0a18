"""Tables of the analytic database that copy queries of relational databases."""

from __future__ import annotations

import shutil
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import Engine, MetaData, create_engine, text
from sqlalchemy.pool import NullPool

from app_framework.boot import Status
from app_framework.database import Database, autoconfigure
from app_framework.database.errors import IncompleteTableError
from app_framework.database.feeding import row_copy
from app_framework.sql import Migrations, follow, unfollow
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.copying import table_feed
from app_framework.sql.copying.tables import SqlTables
from app_framework.sql.database import read_address
from app_framework.sql.following.records import remove_old_records
from app_framework.sql.health import SqlHealth, SqlTablesHealth
from app_framework.testing import ContextRunner, fresh_database
from app_framework.testing.application.sql import PostgresServer
from tests.examples import sample
from tests.sql.conftest import MARIADB
from tests.sql.copying.copied_tables import copying, rows, run, runner, until

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _failures_are_repeated_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_feed, "RETRY_S", 0.05)


@pytest.fixture
def _no_wait_for_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    """For tests in which the first copy cannot succeed."""
    monkeypatch.setattr(autoconfigure, "FIRST_COPY_S", 0)


@pytest.fixture
def engine(address: str) -> Iterator[Engine]:
    """The relational database, with 100 orders."""
    engine = create_engine(read_address(address))
    run(
        engine,
        "DROP TABLE IF EXISTS orders",
        "CREATE TABLE orders (id integer PRIMARY KEY, city varchar(20), price numeric(12,2), paid boolean, day date)",
        "INSERT INTO orders WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)"
        " SELECT i, 'Graz', i + 0.25, true, '2026-01-31' FROM n",
    )
    yield engine
    engine.dispose()


on_one_system = pytest.mark.parametrize("address", [*sample(1, ["postgresql", "sqlite"]), MARIADB], indirect=True)
"""For tests of what happens after the rows are read. `make acceptance` runs them on the other system."""


def test_rows_are_copied_with_their_types(address: str, engine: Engine) -> None:
    with copying(address).run() as context:
        database = context[Database]
        types = {name: column.type.name for name, column in database.tables["orders"].columns.items()}
        number = "int32" if engine.name == "postgresql" else "int64"
        assert types == {"id": number, "city": "string", "price": "decimal(12,2)", "paid": "boolean", "day": "date"}
        assert rows(context, "SELECT count(*), sum(price)::VARCHAR, min(day)::VARCHAR, bool_and(paid) FROM orders") == [
            (100, "5075.00", "2026-01-31", True)
        ]


@on_one_system
def test_only_differences_are_committed(address: str, engine: Engine) -> None:
    with copying(address).run() as context:
        database, (feed,) = context[Database], context[SqlTables].feeds
        version, taken = database.version, feed.state.taken
        run(engine, "UPDATE orders SET city = 'Wien' WHERE id = 7", "DELETE FROM orders WHERE id > 98")
        until(lambda: rows(context, "SELECT count(*) FROM orders WHERE city = 'Graz'") == [(97,)])
        assert rows(context, "SELECT count(*) FROM orders") == [(98,)]
        until(lambda: feed.state.taken == taken + 3)
        assert database.version == version + 1


@on_one_system
def test_rows_deleted_while_the_node_was_off_are_gone(address: str, engine: Engine, tmp_path: Path) -> None:
    application = copying(address).properties({"database.path": str(tmp_path / "rows.db")})
    with application.run() as context:
        until(lambda: rows(context, "SELECT count(*) FROM orders") == [(100,)])
    run(engine, "DELETE FROM orders WHERE id <= 40", "INSERT INTO orders (id) VALUES (1000)")
    with application.run() as context:
        until(lambda: context[SqlTables].feeds[0].state.commits)
        assert rows(context, "SELECT count(*), max(id) FROM orders") == [(61, 1000)]


@on_one_system
def test_a_changed_query_fills_the_table_anew(address: str, engine: Engine, tmp_path: Path) -> None:
    path = {"database.path": str(tmp_path / "rows.db")}
    with copying(address).properties(path).run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(100,)]
    with copying(address, "select id, price from orders where id > 90").properties(path).run() as context:
        assert rows(context, "SELECT count(*), sum(price)::VARCHAR FROM orders") == [(10, "957.50")]
        assert list(context[Database].tables["orders"].columns) == ["id", "price"]


@pytest.mark.usefixtures("_no_wait_for_rows")
def test_values_that_a_column_cannot_keep_are_refused(address: str, engine: Engine) -> None:
    with copying(address, columns={"price": "decimal(12,1)"}).run() as context:
        (feed,) = context[SqlTables].feeds
        until(lambda: feed.state.error)
        assert "'price'" in feed.state.error
        assert "1.25" in feed.state.error
        assert context[SqlTablesHealth].health().status == Status.DOWN
        with pytest.raises(IncompleteTableError, match="cannot be copied: column 'price' has a value"):
            context[Database].require_complete(["orders"])
        run(engine, "UPDATE orders SET price = 1.5")
        until(lambda: feed.state.is_complete)
        context[Database].require_complete(["orders"])
        assert rows(context, "SELECT DISTINCT price::VARCHAR FROM orders") == [("1.5",)]


@pytest.mark.usefixtures("_no_wait_for_rows")
def test_only_truth_values_are_read_as_such(sqlite_address: str) -> None:
    """A column of SQLite keeps whatever is written, and SQLAlchemy reads each text as true."""
    engine = create_engine(read_address(sqlite_address))
    run(engine, "CREATE TABLE orders (id integer PRIMARY KEY, paid boolean)", "INSERT INTO orders VALUES (1, 'false')")
    with copying(sqlite_address).run() as context:
        (feed,) = context[SqlTables].feeds
        until(lambda: "'false' is not a boolean" in feed.state.error)
        run(engine, "UPDATE orders SET paid = 0", "INSERT INTO orders VALUES (2, 1)")
        until(lambda: feed.state.is_complete)
        assert rows(context, "SELECT paid FROM orders ORDER BY id") == [(False,), (True,)]
    engine.dispose()


@pytest.mark.parametrize("address", ["postgresql", "sqlite"], indirect=True)  # those of MariaDB always have digits
def test_numbers_without_fixed_digits_keep_them_all(address: str, engine: Engine) -> None:
    run(engine, "DROP TABLE orders", "CREATE TABLE orders (id integer PRIMARY KEY, price numeric)")
    run(engine, "INSERT INTO orders VALUES (1, 1.255)")
    failure = copying(address).fails()
    assert "column 'price' has no fixed number of digits. Set its type in `columns`: decimal(18,4)" in str(failure)
    with copying(address, columns={"price": "decimal(18,4)"}).run() as context:
        assert rows(context, "SELECT price::VARCHAR FROM orders") == [("1.2550",)]
        run(engine, "UPDATE orders SET price = 1.23456")
        until(lambda: "1.23456" in context[SqlTables].feeds[0].state.error)


@pytest.mark.usefixtures("_no_wait_for_rows")
def test_rows_without_a_key_of_their_own_are_refused(address: str, engine: Engine) -> None:
    with copying(address, "select 7 + 0 * id as id from orders", columns={"id": "bigint"}).run() as context:
        until(lambda: context[SqlTables].feeds[0].state.error)
        assert "the key (id) = (7) is in row 1 already" in context[SqlTables].feeds[0].state.error
        run(engine, "DELETE FROM orders WHERE id > 1")
        until(lambda: not context[SqlTables].feeds[0].state.error)
        run(engine, "INSERT INTO orders (id) VALUES (2)")
        until(lambda: "several rows have the key (id) = (7)" in context[SqlTables].feeds[0].state.error)
        assert rows(context, "FROM orders") == [(7,)]


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ({"source": {"sql": "select 1"}}, "table 'orders' follows a query and needs a `key`"),
        ({"source": {"sql": "select 1", "database": "crn"}, "key": "id"}, "there is no database 'crn'"),
        ({"source": {"sql": "select 1", "follows": "orders"}, "key": "id"}, "only PostgreSQL records changes"),
        ({"source": {"sql": "select 1 from missing"}, "key": "id"}, "no such table: missing"),
        ({"source": {"sql": "select 1", "where": "id > 1"}, "key": "id"}, "Write the condition into the query"),
        ({"source": {"sql": "select 1", "compare-every": "5m"}, "key": "id"}, "compare-every needs follows"),
        ({"source": {"csv": "x.csv", "every": "5m"}}, "every and follows describe sql"),
    ],
)
def test_errors_are_refused_at_the_start(sqlite_address: str, table: object, message: str) -> None:
    Path(sqlite_address.removeprefix("sqlite:///")).touch()
    urls = {"sql.url": sqlite_address, "sql.databases.crm.url": sqlite_address}
    assert message in str(runner.properties({**urls, "database.tables.orders": table}).fails().analysis)


def write_export(path: Path, *keys: int) -> None:
    """Replace an SQLite file, as a nightly export does."""
    path.parent.mkdir(exist_ok=True)
    with closing(sqlite3.connect(path.with_suffix(".new"))) as file, file:
        file.execute("CREATE TABLE orders (id integer PRIMARY KEY)")
        file.executemany("INSERT INTO orders VALUES (?)", [(key,) for key in keys])
    path.with_suffix(".new").replace(path)


@pytest.mark.usefixtures("_no_wait_for_rows")
@pytest.mark.parametrize("form", sample(1, ["sqlite:///{}", "sqlite:///file:{}?uri=true"]))
def test_a_missing_sqlite_source_is_not_created(tmp_path: Path, caplog: pytest.LogCaptureFixture, form: str) -> None:
    file = tmp_path / "volume" / "my shop.db"
    application = copying(form.format(file)).properties({"database.path": str(tmp_path / "rows.db")})
    write_export(file, 1)
    with application.run() as context:
        until(lambda: rows(context, "FROM orders") == [(1,)])
    shutil.rmtree(file.parent)
    with application.run() as context:
        until(lambda: context[SqlTables].feeds[0].state.error)
        assert context.call(context[SqlHealth].health()).status == Status.DOWN
        assert rows(context, "FROM orders") == [(1,)]
        assert f"there is no file {file}" in caplog.text
        assert not file.parent.exists()
        write_export(file, 2)
        until(lambda: rows(context, "FROM orders") == [(2,)])
        write_export(file, 3)
        until(lambda: rows(context, "FROM orders") == [(3,)])


def test_a_query_needs_a_relational_database() -> None:
    table = {"source": {"sql": "select 1"}, "key": "id"}
    assert "Set `sql.url`" in str(runner.properties({"database.tables.orders": table}).fails().analysis)


def test_postgres_values_arrive_unchanged(postgres_address: str) -> None:
    values = {
        "id": "'5dbd2c2e-6a3c-4f7e-9d0a-000000000001'::uuid",
        "quoted": "'a \"b\", ''c''\nd'::text",
        "empty": "''::text",
        "missing": "null::text",
        "moment": "'2026-03-29 01:30:00.123456+02'::timestamptz",
        "numbers": "'{1,null,3}'::int[]",
        "words": "'{a,b}'::text[]",
        "exact": "0.1::float8 + 0.2",
        "large": "12345678901234567890.12::numeric(38,2)",
        "hundreds": "12345::numeric(5,-2)",
        "thousandths": "0.00123::numeric(3,5)",
        "prices": "'{1.5,2}'::numeric(8,2)[]",
        "object": "'{\"a\": 1}'::jsonb",
        "percent": "'100 % :x'::text",
    }
    query = "select " + ", ".join(f"{value} as {name}" for name, value in values.items()) + " -- one row;"
    with copying(postgres_address, query.replace("\\n", "\n")).run() as context:
        (found,) = rows(context, "SELECT * REPLACE (moment::VARCHAR AS moment, id::VARCHAR AS id) FROM orders")
    assert found == (
        "5dbd2c2e-6a3c-4f7e-9d0a-000000000001",
        "a \"b\", 'c'\nd",
        "",
        None,
        "2026-03-28 23:30:00.123456+00",
        [1, None, 3],
        "{a,b}",
        0.1 + 0.2,
        Decimal("12345678901234567890.12"),
        Decimal(12300),
        Decimal("0.00123"),
        "{1.50,2.00}",
        '{"a": 1}',
        "100 % :x",
    )


def test_a_copy_can_be_larger_than_its_memory(postgres_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_copy, "MEMORY_BYTES", 150_000_000)
    query = "select i as id, repeat('x', 10000) || i as note from generate_series(1, 16000) as i"
    with copying(postgres_address, query, source={"every": "1h"}).run() as context:
        until(lambda: context[SqlTables].feeds[0].state.is_complete)
        assert rows(context, "SELECT count(*), max(length(note)) FROM orders") == [(16_000, 10_005)]


@pytest.mark.usefixtures("_no_wait_for_rows")
def test_a_node_that_stops_ends_its_query(postgres_address: str) -> None:
    engine = create_engine(postgres_address, isolation_level="AUTOCOMMIT")  # a transaction sees one state of activity
    running = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'COPY%'"
    with copying(postgres_address, "select 1 as id from pg_sleep(600)").run(), engine.connect() as connection:
        until(lambda: connection.scalar(text(running)))
    with engine.connect() as connection:
        until(lambda: not connection.scalar(text(running)))
    engine.dispose()


# -- followed changes --------------------------------------------------------------------------------------------------


@pytest.fixture
def followed(postgres_address: str) -> Iterator[Engine]:
    """A PostgreSQL whose triggers record the changes of 100 orders."""
    engine = create_engine(read_address(postgres_address))
    run(
        engine,
        "DROP TABLE IF EXISTS orders",
        "CREATE TABLE orders (id integer PRIMARY KEY, amount integer)",
        "INSERT INTO orders SELECT i, i FROM generate_series(1, 100) AS i",
    )
    with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
        follow("orders", key="id")
    yield engine
    engine.dispose()


def following(engine: Engine, **further: Any) -> ContextRunner:
    source = {"source": {"follows": "orders"}}
    return copying(engine.url.render_as_string(hide_password=False), **source, **further)


def test_a_followed_table_has_each_change(followed: Engine) -> None:
    with following(followed).run() as context:
        feed = context[SqlTables].feeds[0]
        assert rows(context, "SELECT sum(amount) FROM orders") == [(5050,)]
        run(
            followed,
            "UPDATE orders SET amount = 1000 WHERE id = 100",
            "UPDATE orders SET id = 500 WHERE id = 1",
            "DELETE FROM orders WHERE id = 2",
            "INSERT INTO orders VALUES (200, 200)",
        )
        until(lambda: rows(context, "SELECT sum(amount), max(id) FROM orders") == [(5050 + 900 - 2 + 200, 500)])
        until(lambda: feed.state.taken < 120)
        run(followed, "TRUNCATE orders")
        until(lambda: rows(context, "SELECT count(*) FROM orders") == [(0,)])


def test_a_transaction_that_ends_late_is_not_missed(followed: Engine) -> None:
    with following(followed).run() as context, followed.connect() as late:
        late.execute(text("UPDATE orders SET amount = 0 WHERE id = 1"))
        run(followed, "UPDATE orders SET amount = 0 WHERE id = 2")
        until(lambda: rows(context, "SELECT sum(amount) FROM orders") == [(5048,)])
        late.commit()
        until(lambda: rows(context, "SELECT sum(amount) FROM orders") == [(5047,)])


def test_a_node_continues_with_the_changes_alone(followed: Engine, tmp_path: Path) -> None:
    application = following(followed).properties({"database.path": str(tmp_path / "rows.db")})
    with application.run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(100,)]
    run(followed, "DELETE FROM orders WHERE id = 1", "UPDATE orders SET amount = 0 WHERE id = 2")
    with application.run() as context:
        until(lambda: context[SqlTables].feeds[0].state.commits)
        assert rows(context, "SELECT count(*), sum(amount) FROM orders") == [(99, 5047)]
        assert context[SqlTables].feeds[0].state.taken == 3  # two rows left, and one came


def test_a_node_that_was_away_too_long_compares_all_rows(followed: Engine, tmp_path: Path) -> None:
    application = following(followed).properties({"database.path": str(tmp_path / "rows.db")})
    with application.run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(100,)]
    run(followed, "DELETE FROM orders WHERE id = 1")
    with followed.begin() as connection:
        connection.execute(text("UPDATE app_framework.ended_transactions SET at = at - interval '2 hours'"))
        remove_old_records(connection, 0)
    with followed.begin() as connection:
        connection.execute(text("UPDATE app_framework.ended_transactions SET at = at - interval '2 hours'"))
        remove_old_records(connection, 3_600)
        assert connection.scalar(text("SELECT count(*) FROM app_framework.changes")) == 0
    with application.run() as context:
        until(lambda: context[SqlTables].feeds[0].state.commits)
        assert rows(context, "SELECT count(*) FROM orders") == [(99,)]
        run(followed, "DELETE FROM orders WHERE id = 2")
        until(lambda: rows(context, "SELECT count(*) FROM orders") == [(98,)])


def test_other_users_can_write_and_read(followed: Engine) -> None:
    run(
        followed,
        "CREATE ROLE writer LOGIN",
        "CREATE ROLE reader LOGIN",
        "GRANT SELECT, UPDATE ON orders TO writer",
        "GRANT SELECT ON orders TO reader",
        "GRANT USAGE ON SCHEMA app_framework TO reader",
        "GRANT SELECT ON ALL TABLES IN SCHEMA app_framework TO reader",
    )
    writer, reader = (create_engine(followed.url.set(username=name)) for name in ("writer", "reader"))
    try:
        with following(reader).run() as context:
            run(writer, "UPDATE orders SET amount = 1000 WHERE id = 100")
            until(lambda: rows(context, "SELECT max(amount) FROM orders") == [(1000,)])
    finally:
        writer.dispose()
        reader.dispose()
        run(followed, "DROP OWNED BY writer, reader", "DROP ROLE writer, reader")


def test_records_of_changes_need_no_model(followed: Engine, tmp_path: Path) -> None:
    models = MetaData()
    models.reflect(followed)
    settings = {"sql.url": followed.url.render_as_string(hide_password=False), "sql.migrations": str(tmp_path)}
    with ContextRunner(auto=[SqlAutoConfiguration]).sources(models).properties(settings).run() as context:
        context.call(context[Migrations].check())


def test_a_table_without_triggers_cannot_be_followed(followed: Engine) -> None:
    with followed.begin() as connection, Operations.context(MigrationContext.configure(connection)):
        unfollow("orders")
    message = """nothing records the changes of table 'orders'. Add a migration with `follow("orders", key="id")`"""
    assert message in following(followed).fails().analysis.description


def test_changes_are_recorded_by_the_key_of_the_table(followed: Engine) -> None:
    """With another column, changed rows would not be found."""
    message = """the changes of table 'orders' are recorded by 'id', and the key is 'amount'"""
    assert message in following(followed, key="amount").fails().analysis.description
    renamed = "SELECT id AS number, amount FROM orders"
    address = followed.url.render_as_string(hide_password=False)
    with copying(address, renamed, source={"follows": "orders"}, key="number").run() as context:
        run(followed, "UPDATE orders SET amount = 1000 WHERE id = 100")
        until(lambda: rows(context, "SELECT amount FROM orders WHERE number = 100") == [(1000,)])


def test_a_key_whose_text_has_two_forms_needs_a_cast(followed: Engine) -> None:
    run(followed, "ALTER TABLE orders ALTER id TYPE inet USING ('10.0.0.' || id)::inet")
    assert 'Write `cast("id" as text) as "id"`' in str(following(followed).fails().analysis)
    with following(followed, sql="select cast(id as text) as id, amount from orders").run() as context:
        run(followed, "UPDATE orders SET amount = 0 WHERE amount > 1", "DELETE FROM orders WHERE amount = 1")
        until(lambda: rows(context, "SELECT count(*), sum(amount) FROM orders") == [(99, 0)])


def test_a_restored_database_is_compared_as_a_whole(followed: Engine, server: str, tmp_path: Path) -> None:
    """The numbers of its transactions say nothing about those of the database before."""
    path = {"database.path": str(tmp_path / "rows.db")}
    with following(followed).properties(path).run() as context:
        assert rows(context, "SELECT count(*) FROM orders") == [(100,)]
    with fresh_database(server) as address:
        restored = create_engine(address)
        run(
            restored, "CREATE TABLE orders (id integer PRIMARY KEY, amount integer)", "INSERT INTO orders VALUES (7, 7)"
        )
        with restored.begin() as connection, Operations.context(MigrationContext.configure(connection)):
            follow("orders", key="id")
        with following(restored).properties(path).run() as context:
            until(lambda: context[SqlTables].feeds[0].state.commits)
            assert rows(context, "FROM orders") == [(7, 7)]
        restored.dispose()


@pytest.mark.processes
def test_a_node_works_without_the_server_and_continues_when_it_returns(
    own_server: PostgresServer, tmp_path: Path
) -> None:
    engine = create_engine(read_address(own_server.address), poolclass=NullPool)
    run(engine, "CREATE TABLE orders (id integer PRIMARY KEY)", "INSERT INTO orders VALUES (1)")
    application = copying(own_server.address).properties({"database.path": str(tmp_path / "rows.db")})
    with application.run() as context:
        assert rows(context, "FROM orders") == [(1,)]
        own_server.stop()
        until(lambda: context[SqlTables].feeds[0].state.error)
        assert rows(context, "FROM orders") == [(1,)]
    assert "its database does not respond" in str(copying(own_server.address).fails().analysis)  # it has no rows yet
    with application.run() as context:
        assert rows(context, "FROM orders") == [(1,)]
        own_server.start()
        run(engine, "INSERT INTO orders VALUES (2)")
        until(lambda: rows(context, "SELECT count(*) FROM orders") == [(2,)])


KILLED = """
import asyncio, os, signal, sys, threading, time
from app_framework.database import autoconfigure
from app_framework.database.feeding import row_copy
from app_framework.sql.copying.table_feed import SqlTableFeed
from app_framework.sql.copying.tables import SqlTables
from tests.sql.copying.copied_tables import copying

row_copy.PIECE = 100
counted = SqlTableFeed._count

def count(self, commit):
    counted(self, commit)
    if self.state.commits == int(sys.argv[3]):
        os.kill(os.getpid(), signal.SIGKILL)

async def follow_after_start(self, follow=SqlTableFeed._run):
    await asyncio.to_thread(started.wait)
    await follow(self)

SqlTableFeed._count, started = count, threading.Event()
if not os.path.exists(sys.argv[2]):  # a copy that outlasts the start, because a killed start is undone as a whole
    autoconfigure.FIRST_COPY_S, SqlTableFeed._run = 0, follow_after_start
source = {"source": {"follows": "orders"}}
with copying(sys.argv[1], **source).properties({"database.path": sys.argv[2]}).run() as context:
    print("started", flush=True)
    started.set()
    time.sleep(60)
"""
"""A node that kills itself after some commits."""


@pytest.mark.parametrize("kills", sample(1, [1, 2]))
@pytest.mark.processes
def test_a_killed_node_has_each_row_once(followed: Engine, tmp_path: Path, kills: int) -> None:
    run(followed, "INSERT INTO orders SELECT i, i FROM generate_series(101, 1000) AS i")
    path = str(tmp_path / "rows.db")
    address = followed.url.render_as_string(hide_password=False)

    def run_until_killed(commits: int) -> subprocess.Popen[str]:
        words = [sys.executable, "-c", KILLED, address, path, str(commits)]
        return subprocess.Popen(words, stdout=subprocess.PIPE, text=True)

    with run_until_killed(3) as node:  # in the middle of the first copy, which has 10 commits
        assert node.wait(60) == -signal.SIGKILL
    with Database.open(path) as database:
        assert database.query("SELECT count(*) FROM orders") == [(300,)]
    change = "UPDATE orders SET amount = 0 WHERE id <= 500"
    if kills == 1:
        run(followed, change)
    else:
        with run_until_killed(2) as node:  # after the rest of the copy and one change
            assert node.stdout is not None
            assert node.stdout.readline() == "started\n"
            run(followed, change)
            assert node.wait(60) == -signal.SIGKILL
    run(followed, "DELETE FROM orders WHERE id > 990")
    with following(followed).properties({"database.path": path}).run() as context:
        until(lambda: context[SqlTables].feeds[0].state.commits)
        assert rows(context, "SELECT count(*), count(DISTINCT id), sum(amount) FROM orders") == [(990, 990, 365295)]
        assert kills == 1 or context[SqlTables].feeds[0].state.taken == 10
