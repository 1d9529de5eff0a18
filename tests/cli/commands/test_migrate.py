"""`af migrate`, in a project with a model and an SQLite database."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.conftest import Af

MAIN = """
from app_framework import Application
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

class Base(DeclarativeBase): ...

class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)

app = Application("shop", sources=[Base.metadata])
"""


@pytest.fixture
def project(af: Af, folder: Path, installed: Callable[..., Path]) -> Af:
    """The folder of the project."""
    installed("web", "sql")
    (folder / "main.py").write_text(MAIN)
    (folder / "application.yml").write_text("sql: {url: 'sqlite:///shop.db'}\n")
    return af


def tables(folder: Path) -> set[str]:
    with sqlite3.connect(folder / "shop.db") as connection:
        found = {name for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}
    connection.close()
    return found


@pytest.mark.slow
def test_a_migration_is_written_run_and_undone(project: Af, folder: Path) -> None:
    assert project("migrate").output == "No migrations to apply.\n"
    assert project("migrate", "status").output == "There are no migrations.\n"
    written = project("migrate", "new", "the orders")
    assert written.output.startswith("migrations/")
    assert "_the_orders.py\nReview it before you apply it." in written.output
    assert "missing: " in project("migrate", "status", "main:app").output
    assert "CREATE TABLE orders" in project("migrate", "sql").output
    assert project("migrate", "main:app").output.endswith("(the orders)\n")
    assert "orders" in tables(folder)
    assert "done: " in project("migrate", "status").output
    assert project("migrate", "check").exit_code == 0
    assert project("migrate", "down", "base").exit_code == 0
    assert "orders" not in tables(folder)


def test_a_difference_is_the_exit_code_1(project: Af) -> None:
    done = project("migrate", "check")
    assert done.exit_code == 1
    assert "Models and tables differ: add table orders." in done.output
    assert "Run `af migrate new TEXT`." in done.output


def test_a_database_with_tables_is_taken_over(project: Af, folder: Path) -> None:
    with sqlite3.connect(folder / "shop.db") as connection:
        connection.execute("CREATE TABLE orders (id INTEGER NOT NULL PRIMARY KEY)")
    connection.close()
    assert project("migrate", "adopt").output.endswith("All migrations are marked as applied.\n")
    assert project("migrate", "check").exit_code == 0


@pytest.mark.slow
def test_another_database_is_named(project: Af) -> None:
    done = project("migrate", "--database", "crm")
    assert done.exit_code == 1
    assert "There is no database 'crm' in sql.databases." in done.output
    setting = "--sql.databases.crm.url=sqlite:///crm.db"
    assert project("migrate", "--database", "crm", setting).output == "No migrations to apply.\n"


def test_without_an_address_the_setting_is_named(project: Af, folder: Path) -> None:
    (folder / "application.yml").write_text("")
    assert "sql.url is not set." in project("migrate").output


def test_drops_are_announced_and_no_file_is_overwritten(project: Af, folder: Path) -> None:
    with sqlite3.connect(folder / "shop.db") as connection:
        connection.executescript("CREATE TABLE orders (id INTEGER PRIMARY KEY, note TEXT); CREATE TABLE old (a INT)")
    connection.close()
    text = 'fix """ C:\\new'
    warnings = project("migrate", "new", text).stderr
    assert "warning: This migration drops the column orders.note with all its data." in warnings
    assert "warning: This migration drops the table old with all its data." in warnings
    assert project("migrate").output.endswith(f"({text})\n")  # neither has values
    assert project("migrate", "new", text).stderr == ""
    assert len(list((folder / "migrations").glob("*.py"))) == 2


@pytest.mark.slow
def test_two_heads_are_merged(project: Af, folder: Path) -> None:
    assert "nothing to merge" in project("migrate", "merge").stderr
    (folder / "migrations").mkdir()
    for name in ("left", "right"):
        script = f"revision, down_revision = {name!r}, None\ndef upgrade(): pass\n"
        (folder / "migrations" / f"{name}.py").write_text(script)
    merged = folder / project("migrate", "merge").stdout.strip()
    assert "'left'" in merged.read_text()
    assert "'right'" in merged.read_text()
    assert project("migrate").output.count("done: ") == 3


@pytest.mark.promise
@pytest.mark.parametrize("words", [[], ["status"], ["sql"]], ids=str)
def test_without_an_application_and_a_folder_nothing_succeeds(project: Af, folder: Path, words: list[str]) -> None:
    (folder / "main.py").unlink()
    done = project("migrate", *words)
    assert (done.exit_code, "MODULE:app" in done.output) == (1, True)


@pytest.mark.slow
def test_a_configured_folder_must_exist_until_a_migration_creates_it(project: Af, folder: Path) -> None:
    (folder / "application.yml").write_text("sql: {url: 'sqlite:///shop.db', migrations: changes}\n")
    done = project("migrate")
    assert (done.exit_code, "sql.migrations names the folder" in done.output) == (1, True)
    assert project("migrate", "new", "the orders").exit_code == 0
    assert project("migrate").exit_code == 0
    assert "orders" in tables(folder)
