"""Migrations on databases that others have made: nothing is lost, and what cannot be kept is refused."""

from __future__ import annotations

import asyncio
import io
import sqlite3
import textwrap
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.autogenerate import produce_migrations, render_python_code
from alembic.config import Config
from alembic.runtime.migration import MigrationContext
from sqlalchemy.dialects import postgresql
from sqlalchemy.orm import registry
from sqlmodel import Field, SQLModel

from app_framework.sql import MigrationError, Migrations
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.sql.migrations.locks import LOCKS
from app_framework.testing import ContextRunner, fresh_database
from tests.sql.migrations.projects import allow_data_loss, empty as empty
from tests.sql.pgbouncer import run_pgbouncer


class Project:
    """A database with a folder of migrations."""

    def __init__(self, address: str, folder: Path) -> None:
        self.address, self.folder = address, folder
        self.engine = sa.create_engine(read_address(address), poolclass=sa.NullPool)
        self.last: Any = None
        folder.mkdir(exist_ok=True)

    def call(self, method: str, *arguments: str, models: sa.MetaData | None = None) -> Any:
        async def run() -> Any:
            database = SqlDatabase(DatabaseSettings("sql", read_address(self.address), pool_size=1, slow_s=0))
            try:
                return await getattr(Migrations(database, self.folder, [models] if models else []), method)(*arguments)
            finally:
                await database.close()

        return asyncio.run(run())

    def sql(self, *statements: str) -> list[Any]:
        with self.engine.begin() as connection:
            found = [connection.exec_driver_sql(each) for each in statements][-1]
            return [tuple(row) for row in found] if found.returns_rows else []

    def add(self, body: str) -> None:
        name = f"m{len(list(self.folder.glob('*.py')))}"
        head = f"import sqlalchemy as sa\nfrom alembic import op\nrevision, down_revision = {name!r}, {self.last!r}\n"
        (self.folder / f"{name}.py").write_text(
            f"{head}def upgrade():\n{textwrap.indent(textwrap.dedent(body), '  ')}\n"
        )
        self.last = name

    def follow(self, models: sa.MetaData) -> str:
        """Write a migration, run it, check the result, and return its code."""
        code: str = self.call("create", "change", models=models).read_text()
        self.call("upgrade")
        assert self.call("compare_models", models=models) == []
        return code


@pytest.fixture
def lite(tmp_path: Path) -> Project:
    return Project(f"sqlite:///{tmp_path}/test.db", tmp_path / "migrations")


@pytest.fixture
def pg(server: str, tmp_path: Path) -> Iterator[Project]:
    with fresh_database(server) as address:
        yield Project(address, tmp_path / "migrations")


@pytest.fixture(params=["lite", pytest.param("pg", marks=pytest.mark.acceptance)])
def each(request: pytest.FixtureRequest) -> Project:
    found: Project = request.getfixturevalue(request.param)
    return found


def things(*parts: Any, **options: Any) -> sa.MetaData:
    return sa.Table("things", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True), *parts, **options).metadata


SHOP = (
    """CREATE TABLE customers (id INTEGER PRIMARY KEY AUTOINCREMENT, -- a comment, with (
        name TEXT NOT NULL COLLATE NOCASE CHECK (name <> ''), [odd name] DECIMAL(5, 2) DEFAULT -1.5, note TEXT)""",
    "CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INT REFERENCES customers ON DELETE CASCADE)",
    "CREATE TABLE log (name TEXT)",
    "CREATE UNIQUE INDEX names ON customers (trim(name)) WHERE id > 0",
    "CREATE TRIGGER logs AFTER INSERT ON customers BEGIN INSERT INTO log VALUES (new.name); END",
    "CREATE VIEW notes AS SELECT note FROM customers",
    "INSERT INTO customers (name) VALUES ('Ada'), ('Bob')",
    "DELETE FROM customers WHERE id = 2",
    "INSERT INTO orders VALUES (1, 1), (2, 1)",
)


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", ", recreate='always', table_args=[sa.CheckConstraint(\"name <> ''\")]"])
def test_a_rebuilt_table_keeps_its_children_triggers_views_and_indexes(lite: Project, options: str) -> None:
    """Version 0.2 wrote such batches."""
    lite.sql(*SHOP)
    lite.add(
        f"with op.batch_alter_table('customers'{options}) as batch_op: batch_op.alter_column('name', nullable=True)"
    )
    with pytest.warns(sa.exc.SAWarning) if options else nullcontext():
        lite.call("upgrade")
    lite.sql("INSERT INTO customers (name) VALUES (NULL)")
    assert lite.sql("SELECT * FROM orders") == [(1, 1), (2, 1)]
    assert lite.sql("SELECT * FROM log") == [("Ada",), ("Bob",), (None,)]
    assert len(lite.sql("SELECT * FROM notes")) == 2
    for name, reason in (("", "CHECK"), (" Ada", "UNIQUE")):
        with pytest.raises(sa.exc.IntegrityError, match=reason):
            lite.sql(f"INSERT INTO customers (name) VALUES ('{name}')")
    if not options:  # Alembic's own rebuild loses collations and AUTOINCREMENT
        assert lite.sql("SELECT id, [odd name] FROM customers WHERE name = 'ADA' OR id > 1") == [(1, -1.5), (3, -1.5)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("op.execute('DELETE FROM customers')", "a foreign key of orders would find nothing in customers for 2 rows"),
        ("op.drop_column('customers', 'note')", "view notes would fail"),
        ("op.drop_column('customers', 'name')", "a trigger of customers would fail"),
        ("op.alter_column('customers', 'name', type_=sa.Integer)", r"m0\.py:5 failed: .* not a valid Integer: 'Ada'"),
        ("op.alter_column('customers', 'name', type_=sa.DateTime)", "not a valid DateTime"),
        ("op.alter_column('customers', 'note', nullable=False)", r"NOT NULL constraint failed: customers\.note"),
        ("op.create_unique_constraint('one', 'orders', ['customer'], sqlite_on_conflict='REPLACE')", "UNIQUE"),
    ],
)
def test_sqlite_rolls_back_what_would_break_something(lite: Project, body: str, reason: str) -> None:
    lite.sql(*SHOP)
    before = lite.sql("SELECT * FROM sqlite_master"), lite.sql("SELECT * FROM customers, orders")
    lite.add(body)
    with pytest.raises(MigrationError, match=reason):
        lite.call("upgrade")
    assert (lite.sql("SELECT * FROM sqlite_master"), lite.sql("SELECT * FROM customers, orders")) == before


@pytest.mark.slow
def test_sessions_have_foreign_keys_after_a_migration_that_tolerates_earlier_orphans(lite: Project) -> None:
    lite.sql(*SHOP, "INSERT INTO orders VALUES (3, 99)")
    lite.add("op.alter_column('orders', 'customer', nullable=False)")
    settings = {"sql.url": lite.address, "sql.migrations": str(lite.folder), "sql.pool-size": 1}
    with (
        ContextRunner([SqlAutoConfiguration]).properties(settings).run() as context,
        context[sa.Engine].connect() as one,
    ):
        assert one.exec_driver_sql("PRAGMA foreign_keys").scalar() == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "value", "new"),
    [
        (sa.Float, "1.5", sa.Integer),
        (sa.Numeric(8, 3), "1.255", sa.Numeric(8, 2)),
        (sa.DateTime, "'2024-01-02 03:04:05'", sa.Date),
        (sa.String, "'abc'", sa.Integer),
        (sa.Enum("a", "b", name="letter"), "'b'", sa.Enum("a", name="letter")),
    ],
)
def test_a_value_that_does_not_fit_its_new_type_is_refused(each: Project, old: Any, value: str, new: Any) -> None:
    each.follow(things(sa.Column("a", old)))
    before = each.sql(f"INSERT INTO things VALUES (1, {value})", "SELECT * FROM things")
    with pytest.raises(MigrationError, match="failed"):
        each.follow(things(sa.Column("a", new)))
    assert each.sql("SELECT * FROM things") == before


LOSSES = {
    "renamed column": (lambda: things(sa.Column("b", sa.Integer)), "column things.a"),
    "computed column": (
        lambda: things(sa.Column("a", sa.Integer, sa.Computed("1", persisted=True))),
        "column things.a",
    ),
    "renamed table": (lambda: sa.Table("others", sa.MetaData(), sa.Column("a", sa.Integer)).metadata, "table things"),
}


def check_loss_is_refused(project: Project, loss: str) -> None:
    make_models, dropped = LOSSES[loss]
    project.follow(things(sa.Column("a", sa.Integer)))
    before = project.sql("INSERT INTO things VALUES (1, NULL), (2, 0)", "SELECT * FROM things")
    migration = project.call("create", "loss", models=make_models())
    refusal = f"drop the {dropped} with its values.*remove this line `refuse_data_loss`"
    with pytest.raises(MigrationError, match=refusal):
        project.call("upgrade")
    with pytest.raises((MigrationError, sa.exc.DBAPIError), match=refusal):
        project.sql(project.call("statements"))
    assert project.sql("SELECT * FROM things") == before
    allow_data_loss(migration)
    project.call("upgrade")
    project.call("check", models=make_models())


@pytest.mark.promise
@pytest.mark.parametrize("loss", LOSSES)
def test_values_are_dropped_only_after_the_guard_is_removed(lite: Project, loss: str) -> None:
    check_loss_is_refused(lite, loss)


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["renamed column", "renamed table"])
def test_each_database_refuses_to_drop_values(empty: str, tmp_path: Path, loss: str) -> None:
    check_loss_is_refused(Project(empty, tmp_path / "migrations"), loss)


@pytest.mark.promise
def test_a_downgrade_drops_values_only_after_the_guard_is_removed(lite: Project) -> None:
    lite.follow(things())
    migration = lite.call("create", "more", models=things(sa.Column("a", sa.Integer)))
    lite.call("upgrade")
    lite.sql("INSERT INTO things VALUES (1, 7)")
    with pytest.raises(MigrationError, match=r"drop the column things\.a with its values"):
        lite.call("downgrade", "-1")
    allow_data_loss(migration)
    with pytest.raises(MigrationError, match="drop the table things with its values"):
        lite.call("downgrade", "base")
    assert lite.sql("SELECT * FROM things") == [(1, 7)]
    lite.call("downgrade", "-1")
    assert lite.sql("SELECT * FROM things") == [(1,)]


@pytest.mark.slow
def test_what_has_no_values_is_dropped_in_both_directions(each: Project) -> None:
    each.follow(things(sa.Column("it's 100% :a", sa.Integer)))
    each.sql("INSERT INTO things VALUES (1, NULL)")
    each.follow(things(sa.Column("b", sa.Integer)))
    each.call("downgrade", "-1")
    each.sql("DELETE FROM things")
    each.call("downgrade", "base")
    assert "CREATE TABLE things" in each.call("statements")  # although the guard has no table to check yet


@pytest.mark.slow
def test_rows_that_a_policy_hides_are_not_dropped(pg: Project) -> None:
    pg.follow(things(sa.Column("a", sa.Integer)))
    pg.sql("INSERT INTO things VALUES (1, 1)", "ALTER TABLE things ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    pg.sql("ALTER TABLE things OWNER TO pg_monitor")  # a role that exists, and is no superuser
    pg.call("create", "less", models=things())
    with pytest.raises(sa.exc.DBAPIError, match="refuse_data_loss"):
        pg.sql("GRANT ALL ON alembic_version TO pg_monitor", "SET ROLE pg_monitor", pg.call("statements"))


def test_the_printed_statements_migrate_sqlite(lite: Project, tmp_path: Path) -> None:
    lite.call("create", "first", models=things())
    statements = lite.call("statements")
    with closing(sqlite3.connect(tmp_path / "test.db")) as connection:
        connection.executescript(statements)
    assert lite.sql("SELECT * FROM things") == []


@pytest.mark.slow
def test_a_required_column_without_a_default_is_announced(each: Project) -> None:
    each.follow(things())
    each.sql("INSERT INTO things VALUES (1)")
    path, warnings = each.call("draft", "more", models=things(sa.Column("a", sa.Integer, nullable=False)))
    assert "things.a is NOT NULL and has no default" in warnings[0]
    with pytest.raises(MigrationError, match=r"(?i)null"):
        each.call("upgrade")
    path.write_text(path.read_text().replace("# rows", "rows").replace("# op.", "op.").replace("...", "7"))
    each.call("upgrade")
    assert each.sql("SELECT * FROM things") == [(1, 7)]


@pytest.mark.slow
def test_a_constraint_keeps_its_name_through_a_rename_on_both_databases(lite: Project, pg: Project) -> None:
    lite.add(
        "op.create_table('old', sa.Column('id', sa.Integer, primary_key=True), sa.Column('a', sa.Text, unique=True))"
    )
    lite.add("op.rename_table('old', 'things'); op.alter_column('things', 'a', new_column_name='b')")
    lite.call("upgrade")
    lite.follow(models := things(sa.Column("b", sa.Text, primary_key=True)))
    pg.call("upgrade")
    pg.call("check", models=models)


def test_sqlite_notes_a_change_that_only_postgresql_needs(lite: Project) -> None:
    lite.follow(things(sa.Column("a", sa.Enum("a", name="letter"))))
    notes = lite.call("compare_models", models=things(sa.Column("a", sa.Enum("a", "b", name="letter"))))
    assert notes == ["On PostgreSQL, they would differ: modify type things.a. Run `af migrate new TEXT`."]


def test_full_text_tables_and_views_of_sqlite_are_left_alone(lite: Project) -> None:
    lite.sql("CREATE VIRTUAL TABLE search USING fts5(a)", "CREATE VIEW totals AS SELECT 1 AS id")
    models = things()
    sa.Table("totals", models, sa.Column("id", sa.Integer))
    code = lite.follow(models)
    assert "search" not in code
    assert "totals" not in code


@pytest.mark.slow
def test_sessions_on_sqlite_find_the_models_of_a_schema(lite: Project) -> None:
    lite.follow(models := things(schema="shop"))
    runner = ContextRunner([SqlAutoConfiguration], sources=[models])
    runner = runner.properties({"sql.url": lite.address, "sql.migrations": str(lite.folder)})
    with runner.run() as context, context[sa.Engine].connect() as connection:
        assert connection.execute(models.tables["shop.things"].select()).all() == []


@pytest.mark.slow
def test_partitions_and_other_schemas_are_left_alone(pg: Project) -> None:
    models = things(
        sa.Column("a", sa.Integer, sa.CheckConstraint("a > 0"), index=True), postgresql_partition_by="RANGE (id)"
    )
    sa.Table("parts", models, sa.Column("thing", sa.ForeignKey("things.id")), schema="shop")
    pg.follow(models)
    pg.sql(
        "CREATE TABLE things_1 PARTITION OF things FOR VALUES FROM (0) TO (9) PARTITION BY RANGE (id)",
        "CREATE TABLE shop.things_1_1 PARTITION OF things_1 DEFAULT",
        "CREATE SCHEMA other CREATE TABLE theirs (a int)",
    )
    assert "op." not in pg.follow(models)
    models.remove(models.tables["shop.parts"])
    assert pg.call("draft", "less", models=models)[1] == [
        "This migration drops the table shop.parts with all its data."
    ]


@pytest.mark.acceptance
def test_what_only_postgresql_has_is_written_and_compared(pg: Project) -> None:
    def make(*values: str) -> sa.MetaData:
        numbers, letter = sa.Sequence("numbers", start=100), sa.Enum(*values, name="letter", schema="kinds")
        return things(
            sa.Column("letters", postgresql.ARRAY(letter), server_default="{a}"),
            sa.Column("letter", letter),
            sa.Column("document", postgresql.JSONB, server_default=sa.text("'{}'::jsonb")),
            sa.Column("number", sa.BigInteger, numbers, server_default=numbers.next_value()),
            sa.Column("serial", sa.Integer, sa.Identity(start=5)),
            sa.Column("during", postgresql.TSRANGE),
            sa.Column("host", postgresql.INET),
            sa.Column("ratio", sa.Float(24)),
            sa.Column("Name", sa.String(9, collation="C"), sa.CheckConstraint("\"Name\" IN ('x', 'y')")),
            sa.Column("at", postgresql.TIMESTAMP(precision=3), server_default=sa.text("timezone('utc', now())")),
            sa.Column("positive", postgresql.DOMAIN("positive", sa.Integer, check="VALUE > 0")),
            postgresql.ExcludeConstraint(("during", "&&")),
            sa.UniqueConstraint("number", deferrable=True, initially="DEFERRED"),
            sa.Index("documents", "document", postgresql_using="gin", postgresql_ops={"document": "jsonb_path_ops"}),
            sa.Index(
                "names",
                sa.func.lower(sa.column("Name")),
                sa.column("at").desc().nulls_last(),
                postgresql_include=["id"],
            ),
            sa.Index("sums", sa.column("id") + sa.column("serial"), sa.text("(document ->> 'a')")),
            sa.Index("patterns", sa.func.upper(sa.column("Name")).label("x"), postgresql_ops={"x": "text_pattern_ops"}),
            comment="All things",
        )

    pg.follow(make("a", "b"))
    assert "text_pattern_ops" in pg.sql("SELECT indexdef FROM pg_indexes WHERE indexname = 'patterns'")[0][0]
    pg.sql("INSERT INTO things (id) VALUES (1)", "CREATE VIEW letters AS SELECT letter FROM things")
    pg.follow(make("a", "b", "c"))
    pg.sql("DROP VIEW letters")
    pg.follow(make("a", "c"))
    assert pg.sql("SELECT letters::text, number, serial FROM things") == [("{a}", 100, 5)]
    pg.sql("DELETE FROM things")
    pg.follow(sa.Table("others", sa.MetaData(), sa.Column("a", sa.Integer)).metadata)


@pytest.mark.acceptance
def test_the_numbers_of_a_key_go_on_when_it_changes(lite: Project, pg: Project) -> None:
    big = sa.BigInteger().with_variant(sa.Integer, "sqlite")
    keys: list[list[Any]] = [[sa.Integer], [big], [big, sa.Identity()], [big, sa.Identity(always=True)], [big]]
    for number, parts in enumerate(keys, 1):
        lite.follow(models := sa.Table("things", sa.MetaData(), sa.Column("id", *parts, primary_key=True)).metadata)
        pg.call("upgrade")
        pg.call("check", models=models)
        assert pg.sql("INSERT INTO things DEFAULT VALUES RETURNING id") == [(number,)]
        assert pg.sql("SELECT data_type::text FROM pg_sequences") == [("bigint" if number > 1 else "integer",)]


def test_models_of_sqlmodel_need_no_import(each: Project) -> None:
    class Base(SQLModel, registry=registry()):
        metadata = sa.MetaData()

    class Hero(Base, table=True):  # type: ignore[call-arg,unused-ignore]
        id: int | None = Field(default=None, primary_key=True)
        name: str = Field(index=True, max_length=20)

    assert "sqlmodel" not in each.follow(Base.metadata)


@pytest.mark.slow
def test_an_own_environment_still_runs_and_names_its_drops(each: Project) -> None:
    command.init(
        Config(each.folder.parent / "alembic.ini", stdout=io.StringIO(), cmd_opts=Namespace(quiet=True)),
        str(each.folder),
    )
    (each.folder / "env.py").write_text(
        "from alembic import context\ngiven = context.config.attributes\n"
        "context.configure(connection=given['connection'], target_metadata=given['models'], render_as_batch=True)\n"
        "with context.begin_transaction():\n    context.run_migrations()\n"
    )
    each.follow(things(sa.Column("a", sa.Integer)))
    each.sql("INSERT INTO things VALUES (1, 1)")
    with pytest.raises(MigrationError, match="refuse_data_loss"):
        each.call("downgrade", "base")
    migration, warnings = each.call("draft", "less", models=things())
    assert "column things.a" in warnings[0]
    with pytest.raises(MigrationError, match="refuse_data_loss"):
        each.call("upgrade")
    allow_data_loss(migration)
    each.call("upgrade")
    each.call("check", models=things())


def test_migrations_of_autogenerate_still_run(each: Project) -> None:
    """Version 0.2 wrote them."""
    first = things(
        sa.Column("name", sa.String(5), index=True),
        sa.Column("flag", sa.Boolean(create_constraint=True)),
        sa.Column("gone", sa.Text, index=True),
        sa.Column("size", sa.Enum("a", name="size")),
    )
    second = things(
        sa.Column("name", sa.String(50), nullable=False),
        sa.Column("flag", sa.Boolean(create_constraint=True), nullable=False),
        sa.Column("size", sa.Enum("a", name="size")),
        sa.Column("at", sa.DateTime, server_default=sa.func.now(), nullable=False),
        sa.Column("parent", sa.ForeignKey("things.id", name="parents", ondelete="CASCADE")),
        sa.UniqueConstraint("name", name="names"),
    )
    for models in (first, second):
        with each.engine.connect() as connection:
            context = MigrationContext.configure(
                connection, opts={"include_name": lambda n, *_: n not in ("alembic_version", "af_migrations")}
            )
            steps = produce_migrations(context, models).upgrade_ops
            assert steps is not None
            is_sqlite = connection.dialect.name == "sqlite"
            code = render_python_code(steps, render_as_batch=is_sqlite, migration_context=context)
        each.add(f"    {code}")
        each.call("upgrade")
        if models is first:
            each.sql("INSERT INTO things VALUES (1, 'Ada', true, 'x', 'a')")
    assert each.call("compare_models", models=second) == []
    assert each.sql("SELECT name FROM things WHERE at IS NOT NULL") == [("Ada",)]


@pytest.mark.slow
def test_after_two_heads_only_the_new_migration_is_missing(each: Project) -> None:
    for number in (111, 222):
        each.last = None
        each.add(f"op.execute('CREATE TABLE t{number} (a int)'); op.execute('DROP TABLE t{number}')")
    each.call("upgrade")
    each.call("create", "both", models=things())
    statements = each.call("statements")
    assert "CREATE TABLE things" in statements
    assert "t111" not in statements
    assert "t222" not in statements
    each.call("upgrade")
    assert len(each.sql("SELECT * FROM alembic_version")) == 1


@pytest.fixture(params=["psycopg", pytest.param("asyncpg", marks=pytest.mark.acceptance)])
def pooled(request: pytest.FixtureRequest, pg: Project) -> Iterator[Project]:
    """The same project behind PgBouncer in transaction mode, which uses its connections in turn."""
    with run_pgbouncer(pg.address, request.param) as address:
        yield Project(address, pg.folder)


@pytest.mark.slow
def test_the_lock_holds_to_the_end_and_no_longer_behind_pgbouncer(pooled: Project, pg: Project) -> None:
    """Also while a migration is outside of its transaction."""
    probe = (
        f"with sa.create_engine({pg.engine.url.render_as_string(False)!r}, poolclass=sa.NullPool).connect() as other: "
        f"assert not other.scalar(sa.text({LOCKS['postgresql'][0]!r}))"
    )
    pooled.add(f"op.execute('CREATE TABLE things (id int PRIMARY KEY, a int DEFAULT 1)')\n{probe}")
    concurrent = "op.execute('CREATE INDEX CONCURRENTLY ix_things_a ON things (a)')"
    pooled.add(f"with op.get_context().autocommit_block():\n  {concurrent}\n  {probe}\n{probe}")
    assert len(pooled.call("upgrade")) == 2
    pooled.call("check", models=things(sa.Column("a", sa.Integer, index=True, server_default="1")))
    assert pg.sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") == [(0,)]


@pytest.mark.slow
def test_each_database_gets_only_the_checks_and_indexes_that_are_meant_for_it(lite: Project, pg: Project) -> None:
    models = things(
        sa.Column("a", sa.Boolean(create_constraint=True, name="a_is_boolean")),
        sa.Index("by_a", "a").ddl_if(dialect="postgresql"),
    )
    lite.follow(models)
    pg.call("upgrade")
    pg.call("check", models=models)
    for project, names in ((lite, ["a_is_boolean"]), (pg, ["by_a"])):
        found = sa.inspect(project.engine)
        assert [each["name"] for each in found.get_indexes("things") + found.get_check_constraints("things")] == names
