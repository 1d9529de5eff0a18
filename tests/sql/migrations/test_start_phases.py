"""A start checks what it can before it migrates, and otherwise says what it has done."""

import json
import sqlite3
from contextlib import closing

import pytest
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import Application, component
from app_framework.database import Database, Insert
from app_framework.testing import ContextRunner
from tests.sql.starter import add_sql_starter

pytestmark = pytest.mark.slow
MIGRATION = '''"""add orders"""
from alembic import op

revision, down_revision = "a1", None


def upgrade():
    op.execute("create table orders (id integer primary key, amount integer)")
'''
NOTES = {"columns": {"id": "bigint", "amount": "bigint"}, "key": "id"}
ORDERS = {"source": {"sql": "select * from orders"}, "key": "id"}


@component
class Repository:
    def __init__(self, session: AsyncSession) -> None: ...


@component
class Prices:
    def __init__(self) -> None:
        raise ValueError("no price list")


@pytest.fixture
def configure(tmp_path):
    (tmp_path / "migrations").mkdir()
    (tmp_path / "migrations" / "a1.py").write_text(MIGRATION)

    def configure(tables, *sources, references=(), **summed):
        document = {
            "server": {"enabled": False},
            "sql": {"url": "sqlite:///shop.db", "migrations": "migrations"},
            "database": {"path": "shop.duckdb", "tables": tables, "references": references},
            "schemas": {
                name: {"base": name, "cubes": {name: {"measures": {"total": {"sum": column}}}}}
                for name, column in summed.items()
            },
        }
        (tmp_path / "application.yml").write_text(json.dumps(document))
        application = Application("shop", sources=[Repository, *sources])
        return add_sql_starter(ContextRunner.of(application)).directory(tmp_path)

    return configure


def is_migrated(folder):
    with closing(sqlite3.connect(folder / "shop.db")) as connection:
        return bool(connection.execute("select 1 from sqlite_master where name = 'orders'").fetchall())


@pytest.mark.parametrize(
    ("tables", "sources", "summed", "mistake"),
    [
        ({"notes": NOTES}, [], {"notes": "amuont"}, "amuont"),
        ({"notes": NOTES}, [Prices], {}, "no price list"),
        ({"notes": NOTES, "orders": ORDERS}, [], {"notes": "amuont", "orders": "amount"}, "amuont"),
        ({"notes": {**NOTES, "key": "di"}, "orders": ORDERS}, [], {}, "'di'"),
        ({"orders": ORDERS}, [], {"orders": {}}, "sum"),
    ],
)
def test_an_error_that_needs_no_migrated_database_is_found_before(
    tmp_path, configure, tables, sources, summed, mistake
):
    description = configure(tables, *sources, **summed).fails().description
    assert mistake in description
    assert "migrated" not in description
    assert not is_migrated(tmp_path)


def test_a_refusal_names_the_migrations_that_have_run(tmp_path, configure):
    runner = configure({"orders": ORDERS}, orders="amuont")
    assert "has migrated the database of `sql`, and this stays: a1 (add orders)." in runner.fails().description
    assert is_migrated(tmp_path)
    assert "migrated" not in runner.fails().description


def test_written_rows_are_protected_before_the_migration_that_creates_their_source(tmp_path, configure, caplog):
    with configure({"orders": NOTES}).properties({"sql.migrate": "never"}).run() as context:
        context[Database].commit([Insert("orders", [{"id": 1}])])
    tables, references = {"orders": ORDERS, "notes": NOTES}, ["notes.id -> orders.id"]
    runner = configure(tables, references=references, notes="orders.amount")
    assert "--database.discard=orders" in runner.fails().description
    assert not is_migrated(tmp_path)
    with caplog.at_level("INFO"), runner.arguments("--database.discard=orders").run() as context:
        assert context[Database].query("FROM orders") == []
    assert caplog.text.count("this start discards the written rows") == 1
    assert "did not succeed" not in caplog.text


def test_a_disposable_file_of_sqlite_begins_empty(tmp_path, configure):
    runner = configure({})
    with runner.run():
        pass
    (tmp_path / "shop.db").unlink()
    assert "set sql.disposable: true" in runner.fails().action
    with runner.properties({"sql.disposable": True}).run():
        assert is_migrated(tmp_path)
