"""Migrations: written from models, run once by the nodes that start, and compared with the tables."""

from __future__ import annotations

import importlib
import sqlite3
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from sqlalchemy import Column, Engine, ForeignKey, Integer, MetaData, String, Table, create_engine, event, inspect, text
from sqlalchemy.exc import OperationalError

from app_framework import Application
from app_framework.boot import ApplicationContext
from app_framework.sql import MigrationError, Migrations
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import read_address
from app_framework.sql.migrations.locks import LOCKS
from app_framework.testing import ContextRunner, fresh_database
from app_framework.testing.nodes.real_process import wait_until
from tests.sql.conftest import MARIADB
from tests.sql.migrations.projects import empty as empty, runner

pytestmark = pytest.mark.slow


def models(*columns: str, **info: str) -> MetaData:
    """The tables `shops` and `orders`, which has further columns."""
    found = MetaData(info=info)
    Table("shops", found, Column("id", Integer, primary_key=True))
    Table(
        "orders",
        found,
        Column("id", Integer, primary_key=True),
        Column("shop", ForeignKey("shops.id"), index=True),
        *(Column(name, String(50), nullable=True) for name in columns),
    )
    return found


def write(address: str, folder: Path, found: MetaData, message: str) -> Path:
    """Write a migration from the difference between models and tables."""
    with runner(address, folder, found).run() as context:
        return context.call(context[Migrations].create(message))


def tables(context: ApplicationContext) -> set[str]:
    return set(inspect(context[Engine]).get_table_names()) - {"af_migrations"}


def test_a_start_runs_what_was_written_from_the_models(empty: str, tmp_path: Path) -> None:
    folder = tmp_path / "migrations"
    first = write(empty, folder, models(), "orders of shops")
    assert first.parent == folder
    assert first.name.endswith("_orders_of_shops.py")
    with runner(empty, folder, models()).run() as context:
        assert tables(context) == {"alembic_version", "orders", "shops"}
        context.call(context[Migrations].check())
        assert context.call(context[Migrations].missing()) == []
    write(empty, folder, models("discount"), "add a discount")
    with runner(empty, folder, models("discount")).run() as context:
        context.call(context[Migrations].check())
        context.call(context[Migrations].downgrade("-1"))
        with pytest.raises(MigrationError, match="lacks 1 migration, so it cannot be compared"):
            context.call(context[Migrations].check())
        context.call(context[Migrations].downgrade("base"))
        assert tables(context) == {"alembic_version"}


def test_a_model_without_a_migration_is_named(empty: str, tmp_path: Path) -> None:
    write(empty, tmp_path / "migrations", models(), "orders")
    with runner(empty, tmp_path / "migrations", models("discount")).run() as context:
        with pytest.raises(MigrationError, match=r"models and tables differ: add column orders\.discount\. Run `af"):
            context.call(context[Migrations].check())
        with pytest.raises(MigrationError, match="nonsense"):
            context.call(context[Migrations].downgrade("nonsense"))


def test_a_start_can_refuse_a_database_that_lacks_migrations(empty: str, tmp_path: Path) -> None:
    write(empty, tmp_path / "migrations", models(), "orders")
    runs = runner(empty, tmp_path / "migrations")
    failure = runs.properties({"sql.migrate": "check"}).fails()
    assert "The database is missing 1 migration: " in failure.description
    assert failure.action == "Run `af migrate`, or set `sql.migrate: on-start`."
    with runs.properties({"sql.migrate": "never"}).run() as context:
        assert "orders" not in tables(context)


def test_without_models_nothing_is_compared(sqlite_address: str, tmp_path: Path) -> None:
    """Every table would be dropped."""
    with runner(sqlite_address, tmp_path / "migrations").run() as context:
        for work in (context[Migrations].check(), context[Migrations].create("drop all")):
            with pytest.raises(MigrationError, match=r"Scan the models, or list `Base\.metadata`"):
                context.call(work)


def test_the_next_migration_needs_the_earlier_ones(sqlite_address: str, tmp_path: Path) -> None:
    write(sqlite_address, tmp_path / "migrations", models(), "orders")
    runs = runner(sqlite_address, tmp_path / "migrations", models("discount")).properties({"sql.migrate": "never"})
    with runs.run() as context, pytest.raises(MigrationError, match="lacks 1 migration, so it cannot be compared"):
        context.call(context[Migrations].create("too early"))


def test_the_statements_of_missing_migrations_can_be_read(empty: str, tmp_path: Path) -> None:
    write(empty, tmp_path / "migrations", models(), "orders")
    with runner(empty, tmp_path / "migrations").properties({"sql.migrate": "never"}).run() as context:
        assert "CREATE TABLE orders" in context.call(context[Migrations].statements())
        assert tables(context) <= {"alembic_version"}
        context.call(context[Migrations].upgrade())
        assert context.call(context[Migrations].statements()) == ""


def test_a_database_with_tables_is_taken_over(empty: str, tmp_path: Path) -> None:
    """They stay as they are, and an empty database gets the same ones."""
    folder = tmp_path / "migrations"
    with runner(empty, folder, models()).run() as context:
        migrations = context[Migrations]
        with pytest.raises(MigrationError, match="models and tables differ"):
            context.call(migrations.adopt())
        models().create_all(context[Engine])
        written = context.call(migrations.adopt())
        assert written is not None
        assert context.call(migrations.missing()) == []
        with pytest.raises(MigrationError, match="nothing to adopt"):
            context.call(migrations.adopt())
    with runner(f"sqlite:///{tmp_path}/new.db", folder, models()).run() as context:
        context.call(context[Migrations].check())


ONCE = """
import sqlalchemy as sa
from alembic import op
revision, down_revision = "once", None
def upgrade():
    op.create_table("runs", sa.Column("id", sa.Integer))
    op.execute("INSERT INTO runs VALUES (1)")
    if op.get_bind().dialect.name == "postgresql":
        op.execute("SELECT pg_sleep(0.3)")
        with op.get_context().autocommit_block():
            op.create_index("runs_id", "runs", ["id"], postgresql_concurrently=True)
"""


def count_runs(address: str, folder: Path) -> int:
    """Start a node, and return how often the migration has run."""
    with runner(address, folder).run() as context, context[Engine].connect() as connection:
        return connection.scalar(text("SELECT count(*) FROM runs"))


def test_nodes_that_start_together_run_each_migration_once(empty: str, tmp_path: Path) -> None:
    """Also one that creates an index concurrently, which waits for all other transactions."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE)
    together = threading.Barrier(2)

    def start() -> int:
        together.wait()
        return count_runs(empty, folder)

    with ThreadPoolExecutor(2) as nodes:
        assert [each.result() for each in [nodes.submit(start), nodes.submit(start)]] == [1, 1]


@pytest.mark.parametrize("empty", ["postgresql", MARIADB], indirect=True)
def test_a_node_starts_while_another_one_finishes_the_first_migration(empty: str, tmp_path: Path) -> None:
    """MySQL and MariaDB refuse to read a table that is newer than the snapshot of the transaction."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE.partition("    if op.get_bind()")[0])
    engine = create_engine(read_address(empty))
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE alembic_version (version_num VARCHAR(32) PRIMARY KEY)"))
    engine.dispose()
    others: list[Future[int]] = []
    is_first = threading.Lock()

    def let_other_node_start(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        if "FROM alembic_version" in statement and is_first.acquire(blocking=False):
            with ThreadPoolExecutor(1) as node:
                others.append(node.submit(count_runs, empty, folder))

    event.listen(Engine, "after_cursor_execute", let_other_node_start)
    try:
        assert [count_runs(empty, folder), others[0].result()] == [1, 1]
    finally:
        event.remove(Engine, "after_cursor_execute", let_other_node_start)


@pytest.mark.parametrize("empty", [MARIADB], indirect=True)
@pytest.mark.parametrize("migrate", ["on-start", "check"])
def test_a_node_starts_while_another_one_creates_the_record(empty: str, tmp_path: Path, migrate: str) -> None:
    """MariaDB refuses to describe a table that is being created, instead of waiting for it."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE)
    assert count_runs(empty, folder) == 1
    take_lock = text(LOCKS["mysql"][0])
    engine = create_engine(read_address(empty), isolation_level="AUTOCOMMIT")
    with engine.connect() as gate, engine.connect() as other, ThreadPoolExecutor(1) as thread:
        other.execute(text("RENAME TABLE af_migrations TO earlier"))
        assert other.scalar(take_lock)
        assert gate.scalar(text("SELECT GET_LOCK(DATABASE(), 0)"))

        def create_record() -> None:
            other.execute(text("CREATE TABLE af_migrations SELECT * FROM earlier WHERE GET_LOCK(DATABASE(), 60)"))
            other.execute(text("DO RELEASE_ALL_LOCKS()"))

        def open_gate(_connection: object, _cursor: object, statement: str, *_: object) -> None:
            if statement == take_lock.text:
                gate.execute(text("DO RELEASE_ALL_LOCKS()"))

        creation = thread.submit(create_record)
        is_waiting = text("SELECT count(*) FROM information_schema.processlist WHERE state = 'User lock'")
        wait_until(lambda: gate.scalar(is_waiting))
        event.listen(Engine, "after_cursor_execute", open_gate)
        try:
            with runner(empty, folder).properties({"sql.migrate": migrate}).run() as context:
                assert context.call(context[Migrations].missing()) == []
        finally:
            event.remove(Engine, "after_cursor_execute", open_gate)
            gate.execute(text("DO RELEASE_ALL_LOCKS()"))
        creation.result()
    engine.dispose()
    assert count_runs(empty, folder) == 1


def test_a_record_that_cannot_be_read_stops_the_start(empty: str, tmp_path: Path) -> None:
    """The second read, with the lock, must not hide an error that has nothing to do with other nodes."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE)
    engine = create_engine(read_address(empty))
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE af_migrations (id INTEGER)"))
    assert "version_table" in runner(empty, folder).fails().description
    assert inspect(engine).get_table_names() == ["af_migrations"]
    engine.dispose()


def test_a_database_that_cannot_be_reached_is_tried_once(sqlite_address: str, tmp_path: Path) -> None:
    """A second attempt, with the lock, would double the timeout."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE)
    attempts = []

    def refuse_connection(*arguments: object) -> None:
        attempts.append(arguments)
        raise sqlite3.OperationalError("unable to open database file")

    with runner(sqlite_address, folder).run() as context:
        context[Engine].dispose()
        event.listen(context[Engine], "do_connect", refuse_connection)
        with pytest.raises(OperationalError, match="cannot be reached now"):
            context.call(context[Migrations].missing())
        assert len(attempts) == 1


def test_a_start_does_not_wait_for_ever_for_the_lock(server: str, tmp_path: Path) -> None:
    """Its process ends, although a thread was waiting."""
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "once.py").write_text(ONCE)
    with fresh_database(server) as address:
        engine = create_engine(read_address(address))
        with engine.connect() as other:
            other.execute(text(LOCKS["postgresql"][0]))
            failure = runner(address, folder).properties({"app.lifecycle.start-timeout": "1s"}).fails()
        engine.dispose()
    assert "sql_database" in failure.description


def test_a_migration_that_fails_leaves_nothing(empty: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    folder = tmp_path / "migrations"
    folder.mkdir()
    (folder / "fails.py").write_text(ONCE.partition("    if op.get_bind()")[0] + "    op.execute('SELECT nothing')\n")
    failure = runner(empty, folder).fails()
    assert "nothing" in failure.description
    with runner(empty, tmp_path / "none").run() as context:
        if empty.startswith("mysql"):  # it cannot, and says so
            assert "cannot roll back changes of tables" in caplog.text
            assert tables(context) == {"alembic_version", "runs"}
        else:
            assert tables(context) <= {"alembic_version"}


def test_an_earlier_version_starts_on_a_later_database(
    sqlite_address: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Nodes are upgraded one after the other, and one may be restarted."""
    folder = tmp_path / "migrations"
    write(sqlite_address, folder, models(), "orders")
    later = write(sqlite_address, folder, models("discount"), "add a discount")
    with runner(sqlite_address, folder).run():
        later.unlink()
    with runner(sqlite_address, folder).run() as context:
        assert "orders" in tables(context)
    assert "It belongs to a later version" in caplog.text


def test_each_database_has_its_models_and_its_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a setting, the folders are beside the module of the application."""
    (tmp_path / "shop_of_migrations.py").write_text(
        "from app_framework import Application\napp = Application('shop')\n"
    )
    monkeypatch.syspath_prepend(str(tmp_path))
    app: Application = importlib.import_module("shop_of_migrations").app
    sys.modules.pop("shop_of_migrations")
    found = (models(), MetaData(info={"database": "crm"}))
    Table("customers", found[1], Column("id", Integer, primary_key=True))
    urls = {"sql.url": f"sqlite:///{tmp_path}/main.db", "sql.databases.crm.url": f"sqlite:///{tmp_path}/crm.db"}
    runs = ContextRunner.of(app).sources(*found)._with(auto=(SqlAutoConfiguration,)).properties(urls)
    with runs.run() as context:
        written = [context.call(context.get(Migrations, name).create("first")) for name in ("sql", "crm")]
    assert [each.parent for each in written] == [tmp_path / "migrations", tmp_path / "migrations" / "crm"]
    assert "customers" in written[1].read_text()
    assert "customers" not in written[0].read_text()
