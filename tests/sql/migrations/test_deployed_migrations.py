"""Migrations beside other releases: after rollbacks, and while the running release uses the tables."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from sqlalchemy import Column, Engine, Integer, MetaData, NullPool, Table, create_engine, inspect, text

from app_framework.sql import MigrationError, Migrations
from app_framework.sql.database import read_address
from tests.sql.copying.copied_tables import run, until
from tests.sql.migrations.projects import empty as empty, runner

pytestmark = pytest.mark.slow

ENVIRONMENT = """
from alembic import context
from sqlalchemy import NullPool, create_engine
with create_engine(context.config.get_main_option("sqlalchemy.url"), poolclass=NullPool).connect() as connection:
    context.configure(connection=connection, version_table="versions")
    with context.begin_transaction():
        context.run_migrations()
"""
ADD = "op.execute('ALTER TABLE orders ADD tax integer')"
STEP = "op.execute('ALTER TABLE shops ADD city integer')"
BLOCK = "with op.get_context().autocommit_block():"
BODIES = {
    "plain": [STEP, ADD],
    "own env.py": [STEP, ADD],
    "caught": [STEP, f"with suppress(Exception), op.get_bind().begin_nested(): {ADD}"],
    "in autocommit": [STEP, f"{BLOCK} {ADD}"],
    "after autocommit": [f"{BLOCK} {STEP}", ADD],
    "after COMMIT": [STEP, "op.execute('COMMIT')", ADD],
}


@pytest.fixture
def engine(empty: str) -> Engine:
    engine = create_engine(read_address(empty), poolclass=NullPool)
    run(engine, "CREATE TABLE orders (id integer)", "CREATE TABLE shops (id integer)")
    return engine


def write_migration(folder: Path, name: str, parent: str | None, *body: str) -> None:
    (folder / "versions").mkdir(parents=True, exist_ok=True)
    (folder / f"versions/{name}.py").write_text(
        f"from contextlib import suppress\nfrom alembic import op\nrevision, down_revision = {name!r}, {parent!r}\n"
        f"def downgrade(): op.execute('ALTER TABLE orders DROP {name}')\n"
        "def upgrade():\n    " + "\n    ".join(body or [ADD.replace("tax", name)])
    )


def write_release(root: Path, *names: str) -> Path:
    """Return a folder with a chain of migrations, each of which adds its column."""
    for name, parent in zip(names, (None, *names), strict=False):
        write_migration(root / "-".join(names), name, parent)
    return root / "-".join(names)


def call(address: str, folder: Path, method: str = "upgrade", *arguments: str, wait: str = "1m") -> object:
    with runner(address, folder).properties({"sql.migrate": "never", "sql.migration-lock-wait": wait}).run() as context:
        return context.call(getattr(context[Migrations], method)(*arguments))


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("has_environment", [False, True])
def test_a_hotfix_after_a_rollback_fails_with_a_cure(empty: str, tmp_path: Path, has_environment: bool) -> None:
    old, new, hotfix = folders = [write_release(tmp_path, "paid", *rest) for rest in ([], ["remark"], ["tax"])]
    for each in folders if has_environment else ():
        (each / "env.py").write_text(ENVIRONMENT)
    assert (call(empty, new), call(empty, old)) == (["paid", "remark"], [])
    assert call(empty, hotfix, "list_states") == ["done: paid", "missing: tax", "of a later version: remark"]
    assert "Copy the file of remark" in runner(empty, hotfix).fails().action
    write_migration(hotfix, "remark", "paid")
    assert (call(empty, hotfix), call(empty, new)) == (["tax"], [])


def test_a_migration_before_an_applied_one_is_not_done(empty: str, engine: Engine, tmp_path: Path) -> None:
    call(empty, first := write_release(tmp_path, "paid", "remark"))
    rebased = write_release(tmp_path, "paid", "tax", "remark")
    for command in (["upgrade"], ["statements"], ["downgrade", "tax"]):
        with pytest.raises(MigrationError, match=r"tax has not run.*down_revision of remark back to paid"):
            call(empty, rebased, *command)
    call(empty, first, "downgrade", "paid")
    assert (call(empty, rebased), call(empty, rebased)) == (["tax", "remark"], [])
    run(engine, "DROP TABLE shops")
    Table("orders", models := MetaData(), *(Column(each, Integer) for each in ("id", "paid", "tax", "remark")))
    with_baseline = write_release(tmp_path, "id", "paid", "tax", "remark")
    with runner(empty, with_baseline, models).properties({"sql.migrate": "never"}).run() as context:
        context.call(context[Migrations].adopt())
    assert call(empty, with_baseline) == []


def test_nothing_is_guessed_about_a_database_without_a_record(empty: str, engine: Engine, tmp_path: Path) -> None:
    call(empty, new := write_release(tmp_path, "paid", "remark"))
    run(engine, "DROP TABLE af_migrations")
    with runner(empty, old := write_release(tmp_path, "paid")).run() as context:
        assert context.call(context[Migrations].list_states())[0] == "unknown: paid"
        with pytest.raises(MigrationError, match="paid may not have run"):
            context.call(context[Migrations].upgrade())
    assert (call(empty, new), call(empty, old)) == ([], [])


@pytest.mark.parametrize(
    ("empty", "driver", "kind"),
    [
        pytest.param(system, driver, kind, marks=[pytest.mark.acceptance] * (kind != "plain" or "async" in driver))
        for system, drivers in {"postgresql": ["psycopg", "asyncpg"], "mariadb": ["pymysql", "asyncmy"]}.items()
        for driver in drivers
        for kind in (BODIES if system == "postgresql" else ["plain"])
    ],
    indirect=["empty"],
)
def test_a_blocked_migration_lets_others_read_and_names_its_blocker(
    engine: Engine, driver: str, kind: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    write_migration(tmp_path, "tax", None, *BODIES[kind])
    if kind == "own env.py":
        (tmp_path / "env.py").write_text(ENVIRONMENT)
    address = engine.url.set(drivername=f"{engine.name}+{driver}").render_as_string(hide_password=False)
    own_id, limit = ("connection_id", "lock_wait_timeout = 20")
    if engine.name == "postgresql":
        own_id, limit = ("pg_backend_pid", "lock_timeout = '20s'")
    with ThreadPoolExecutor() as pool, engine.connect() as job:
        blocker = job.scalar(text(f"SELECT {own_id}(), count(*) FROM orders"))
        migration = pool.submit(call, address, tmp_path)
        until(lambda: f" {blocker} (" in caplog.text or migration.done())
        run(engine, f"SET {limit}", "SELECT * FROM orders", "SELECT * FROM shops")
        assert not migration.done(), migration.result()
    assert migration.result() == ["tax"]
    run(engine, "SELECT tax, city FROM orders, shops")


@pytest.mark.parametrize("empty", ["postgresql"], indirect=True)
def test_a_migration_that_stays_blocked_gives_up(empty: str, engine: Engine, tmp_path: Path) -> None:
    write_migration(tmp_path, "tax", None, STEP, ADD)
    with engine.connect() as job:
        job.execute(text("SELECT * FROM orders"))
        with pytest.raises(MigrationError, match=r"tax.py:7.*table orders.*idle in transaction.*migration-lock-wait"):
            call(empty, tmp_path, wait="100ms")
    assert len(inspect(engine).get_columns("shops")) == 1
