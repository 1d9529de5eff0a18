"""Round trips: change the models, write a migration on one database, and run it on both while they have rows.

The reference is a database that SQLAlchemy has created from the same models.
"""

from __future__ import annotations

import asyncio
import enum
import random
import re
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql
from sqlmodel import AutoString

from app_framework.sql import MigrationError, Migrations
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.testing import fresh_database
from tests.sql.migrations.projects import allow_data_loss

SYSTEMS = ("sqlite", "postgresql")
CONVENTION = {
    "ix": "ix_%(column_0_label)s",
    "uq": "uq_%(table_name)s_%(column_0_N_name)s",
    "fk": "fk_%(table_name)s_%(column_0_name)s_%(referred_table_name)s_with_a_name_longer_than_postgresql_keeps",
    "pk": "pk_%(table_name)s",
}
TOKEN = uuid.UUID("12345678-1234-5678-1234-567812345678")
Size = enum.Enum("Size", ["small", "large"])


class Utc(sa.TypeDecorator[datetime]):
    impl = sa.DateTime(timezone=True)
    cache_ok = True


class Guid(sa.TypeDecorator[str]):
    impl = sa.CHAR
    cache_ok = True

    def load_dialect_impl(self, dialect: sa.Dialect) -> Any:
        return dialect.type_descriptor(postgresql.UUID() if dialect.name == "postgresql" else sa.CHAR(32))


class Numeral(sa.types.UserDefinedType[int]):
    cache_ok = True

    def get_col_spec(self, **_: object) -> str:
        return "INT8"


@dataclass(frozen=True)
class Change:
    """Parts of the table `customers` before and after a change. They get a name for their column `c`."""

    before: Callable[[str], list[Any]]
    after: Callable[[str], list[Any]]
    value: object = None  # that of the first row before the change
    becomes: object = ...  # its value afterwards, if that is another one
    only_on_postgresql: bool = False  # SQLite stores the same before and after


def column(*arguments: Any, **named: Any) -> Callable[[str], list[Any]]:
    return lambda c: [
        sa.Column(
            c, *(each(c) if callable(each) and not isinstance(each, type) else each for each in arguments), **named
        )
    ]


def number(*parts: Callable[[str], Any]) -> Callable[[str], list[Any]]:
    return lambda c: [sa.Column(c, sa.Integer), *(each(c) for each in parts)]


def state(*values: str, **named: Any) -> Callable[[str], sa.Enum]:
    return lambda c: sa.Enum(*values, name=f"{c}_state", **named)


def refers(**named: Any) -> Callable[[str], sa.ForeignKey]:
    return lambda _: sa.ForeignKey("countries.id", **named)


def check(condition: str, *, named: bool = False) -> Callable[[str], sa.CheckConstraint]:
    return lambda c: sa.CheckConstraint(condition.format(c=c), name=f"{c}_is_valid" if named else None)


def index(*elements: str, where: str | None = None, **named: Any) -> Callable[[str], sa.Index]:
    def make(c: str) -> sa.Index:
        condition = {f"{each}_where": sa.text(where.format(c=c)) for each in SYSTEMS if where}
        return sa.Index(f"{c}_index", *(sa.text(each.format(c=c)) for each in elements), **condition, **named)

    return make


def nothing(_: str) -> list[Any]:
    return []


CHANGES = {
    "optional": Change(column(sa.String, nullable=False, default="x"), column(sa.String), "a"),
    "required": Change(
        column(sa.String), column(sa.String, nullable=False, default="it's :a 100%"), None, "it's :a 100%"
    ),
    "decorator": Change(nothing, column(Utc, server_default=sa.text("now()"), index=True)),
    "decorator_by_dialect": Change(nothing, column(Guid)),
    "user_defined": Change(nothing, column(Numeral)),
    "sqlmodel": Change(nothing, column(AutoString(20), nullable=False, default=""), None, ""),
    "pickle": Change(nothing, column(sa.PickleType)),
    "interval": Change(nothing, column(sa.Interval)),
    "boolean": Change(nothing, column(sa.Boolean, nullable=False, server_default=sa.true()), None, True),
    "boolean_text": Change(nothing, column(sa.Boolean, nullable=False, server_default="false"), None, False),
    "boolean_number": Change(nothing, column(sa.Boolean, server_default=sa.text("0")), None, False),
    "now": Change(nothing, column(sa.DateTime, nullable=False, server_default=sa.func.now())),
    "moment": Change(nothing, column(sa.DateTime, nullable=False, default=datetime.now)),
    "uuid": Change(nothing, column(sa.Uuid, nullable=False, unique=True, default=uuid.uuid4)),
    "money": Change(nothing, column(sa.Numeric(8, 2), nullable=False, default=Decimal("1.5")), None, Decimal("1.5")),
    "json": Change(
        nothing, column(sa.JSON().with_variant(postgresql.JSONB, "postgresql"), nullable=False, default=list), None, []
    ),
    "json_default": Change(nothing, column(sa.JSON, server_default='{"a":1}'), None, {"a": 1}),
    "jsonb": Change(column(sa.JSON), column(sa.JSON().with_variant(postgresql.JSONB, "postgresql")), [1], ..., True),
    "zone": Change(column(sa.DateTime), column(sa.DateTime(timezone=True)), None, ..., True),
    "default": Change(column(sa.Integer, server_default="-1"), column(sa.Integer, server_default=sa.text("1 + 1")), 7),
    "no_default": Change(column(sa.String, server_default="a%b"), column(sa.String), "x"),
    "comment": Change(column(sa.Integer), column(sa.Integer, comment="it's new"), 1, ..., True),
    "longer": Change(column(sa.String(5)), column(sa.String(50)), "abc"),
    "limited": Change(column(sa.String), column(sa.String(50)), "abc"),
    "to_number": Change(column(sa.String, server_default="1"), column(sa.Integer, server_default="1"), "12", 12),
    "to_decimal": Change(column(sa.Integer), column(sa.Numeric(10, 2)), 3, Decimal(3)),
    "to_timestamp": Change(
        column(sa.Date), column(sa.DateTime), date(2024, 2, 3), datetime.fromisoformat("2024-02-03")
    ),
    "to_uuid": Change(column(sa.String), column(sa.Uuid), str(TOKEN), TOKEN),
    "to_boolean": Change(column(sa.Integer), column(sa.Boolean), 1, True),
    "to_enum": Change(column(sa.String, server_default="a"), column(state("a", "b"), server_default="a"), "b"),
    "enum": Change(
        nothing, column(lambda c: sa.Enum(Size, name=f"{c}_size"), nullable=False, default=Size.large), None, Size.large
    ),
    "enum_value": Change(column(state("a", "c")), column(state("a", "b", "c", "d")), "c", ..., True),
    "enum_value_used": Change(
        column(state("a"), server_default="a"), column(state("a", "it's"), server_default="it's"), "a"
    ),
    "enum_value_removed": Change(
        lambda c: [
            *column(state("a", "b", "gone"), server_default="a")(c),
            check("{c} <> 'a' OR id > 1")(c),
            index("id", where="{c} = 'b'")(c),
        ],
        lambda c: [
            *column(state("b", "a"), server_default="a")(c),
            check("{c} <> 'a' OR id > 1")(c),
            index("id", where="{c} = 'b'")(c),
        ],
        "b",
    ),
    "enum_checked": Change(
        column(state("a", create_constraint=True)), column(state("a", "b", create_constraint=True)), "a"
    ),
    "enum_as_text": Change(
        column(state("a", "c", native_enum=False, create_constraint=True)),
        column(state("a", "b", "c", native_enum=False, create_constraint=True)),
        "a",
    ),
    "dropped_enum": Change(column(state("a"), index=True), nothing, "a"),
    "dropped_key": Change(column(sa.Integer, refers(), unique=True), nothing, 1),
    "unique": Change(column(sa.Integer), column(sa.Integer, unique=True), 1),
    "not_unique": Change(column(sa.Integer, unique=True), column(sa.Integer), 1),
    "unique_pair": Change(number(), number(lambda c: sa.UniqueConstraint("id", c)), 1),
    "unique_index": Change(column(sa.Integer, index=True), column(sa.Integer, index=True, unique=True), 1),
    "check": Change(number(), number(check("{c} > 0")), 1),
    "check_of_column": Change(nothing, column(sa.Integer, check("{c} BETWEEN 1 AND 5"))),
    "check_changed": Change(number(check("{c} IN (1, 2)", named=True)), number(check("{c} IN (1, 3)", named=True)), 1),
    "check_removed": Change(number(check("{c} != 0")), number(), 1),
    "check_like": Change(column(sa.String), column(sa.String, check("{c} LIKE '%@%'")), "a@b"),
    "index_expression": Change(number(index("abs({c})")), number(index("abs({c})", "id DESC")), 1),
    "index_condition": Change(
        number(index("{c}", where="{c} > 0")), number(index("{c}", where="{c} > 1", unique=True)), 1
    ),
    "key": Change(column(sa.Integer), column(sa.Integer, refers(deferrable=True, initially="DEFERRED")), 1),
    "key_action": Change(column(sa.Integer, refers()), column(sa.Integer, refers(ondelete="set null")), 1),
    "computed": Change(nothing, column(sa.Integer, lambda _: sa.Computed("id * 2", persisted=True)), None, 2),
    "recomputed": Change(
        *(column(sa.Integer, lambda _, n=n: sa.Computed(f"id * {n}", persisted=True), index=True) for n in (2, 3)),
        ...,
        3,
    ),  # type: ignore[call-arg,arg-type]
}


def make_models(parts: list[Any], schema: str | None, convention: Any, *, is_changed: bool) -> sa.MetaData:
    """Return customers with their orders. After the change, tables that refer to each other have replaced another."""
    models = sa.MetaData(schema=schema, naming_convention=convention)

    def table(name: str, *others: Any) -> None:
        sa.Table(name, models, sa.Column("id", sa.Integer, primary_key=True), *others)

    table("countries")
    table("customers", *parts)
    table("orders", sa.Column("customer", sa.ForeignKey("customers.id", ondelete="CASCADE"), nullable=False))
    if is_changed:
        table("teams", sa.Column("lead", sa.ForeignKey("members.id")), sa.Column("size", sa.Enum(Size)))
        table("members", sa.Column("team", sa.ForeignKey("teams.id")), sa.Column("size", sa.Enum(Size)))
    else:
        table("notes", sa.Column("customer", sa.ForeignKey("customers.id"), index=True), sa.Column("at", Utc))
    return models


@pytest.fixture
def databases(server: str, tmp_path: Path) -> Iterator[dict[str, SqlDatabase]]:
    """An empty database of each system, and one for the reference."""
    with ExitStack() as stack:
        addresses = {name: stack.enter_context(fresh_database(server)) for name in ("postgresql", "reference")}
        addresses["sqlite"] = f"sqlite:///{tmp_path}/test.db"
        found = {
            name: SqlDatabase(DatabaseSettings("sql", read_address(each), slow_s=0)) for name, each in addresses.items()
        }
        yield found
        for each in found.values():
            each.engine.dispose()


def describe(engine: sa.Engine, schema: str | None) -> dict[str, object]:
    """Return what PostgreSQL knows about the tables, without the defaults, which have several spellings."""
    inspector = sa.inspect(engine)
    found: dict[str, object] = {"enums": sorted((each["name"], each["labels"]) for each in inspector.get_enums("*"))}  # type: ignore[attr-defined]
    for name in set(inspector.get_table_names(schema)) - {"alembic_version", "af_migrations"}:
        for each in inspector.get_columns(name, schema):
            found[f"{name}.{each['name']}"] = (
                repr(each["type"]),
                each["nullable"],
                each["comment"],
                bool(each["default"]),
            )
        for kind in ("indexes", "unique_constraints", "check_constraints", "foreign_keys"):
            found |= {f"{name} {kind} {each['name']}": each for each in getattr(inspector, f"get_{kind}")(name, schema)}
    return found


def run_round_trip(
    databases: dict[str, SqlDatabase], folder: Path, names: list[str], author: str, schema: str | None, convention: Any
) -> None:
    changes = {name: CHANGES[name] for name in names}
    before, after = (
        make_models(
            [part for name, each in changes.items() for part in getattr(each, side)(f"c_{name}")],
            schema,
            convention,
            is_changed=side == "after",
        )
        for side in ("before", "after")
    )
    prefix = f"{schema}." if schema else ""
    engines = {name: databases[name].engine for name in SYSTEMS}
    engines["sqlite"] = engines["sqlite"].execution_options(schema_translate_map={schema: None})

    def call(system: str, models: sa.MetaData, method: str, *arguments: str) -> Any:
        return asyncio.run(getattr(Migrations(databases[system], folder, [models]), method)(*arguments))

    def read(system: str, models: sa.MetaData) -> dict[str, Any]:
        with engines[system].connect() as connection:
            orders, customers = (models.tables[f"{prefix}{each}"] for each in ("orders", "customers"))
            assert connection.execute(orders.select().order_by("id")).all() == [(1, 1), (2, 1)]
            return dict(connection.execute(customers.select()).mappings().one())

    call(author, before, "create", "first")
    row = {f"c_{name}": each.value for name, each in changes.items() if each.before(name) and each.value is not ...}
    for system in SYSTEMS:
        call(system, before, "upgrade")
        assert call(system, before, "compare_models") == []
        with engines[system].begin() as connection:
            connection.execute(before.tables[f"{prefix}countries"].insert(), {"id": 1})
            connection.execute(before.tables[f"{prefix}customers"].insert(), {"id": 1, **row})
            connection.execute(before.tables[f"{prefix}orders"].insert(), [{"id": n, "customer": 1} for n in (1, 2)])
        with pytest.raises(MigrationError, match="differ") as refusal:
            call(system, after, "check")
        for name, each in changes.items():
            if system == "postgresql" or not each.only_on_postgresql:
                assert f"c_{name}" in f"{refusal.value}", (system, name)
    second = call(author, after, "create", "second")
    print(second.read_text())
    upgrade = second.read_text().partition("def downgrade")[0]
    guarded = re.findall(r"refuse_data_loss\('customers', 'c_(\w+)'", upgrade)
    assert sorted(guarded) == sorted(name for name in names if name.startswith("dropped_"))
    allow_data_loss(second)
    for system in SYSTEMS:
        assert "CREATE TABLE" in call(system, after, "statements")
        call(system, after, "upgrade")
        assert call(system, after, "compare_models") == []
        found = read(system, after)
        for name, each in changes.items():
            if each.after(name) and (expected := each.value if each.becomes is ... else each.becomes) is not None:
                assert found[f"c_{name}"] == expected, (system, name)
    with databases["reference"].engine.begin() as connection:
        connection.exec_driver_sql(f"CREATE SCHEMA IF NOT EXISTS {schema or 'public'}")
        for table in after.tables.values():  # PostgreSQL refuses this default, which migrations translate
            if "c_boolean_number" in table.c:
                table.c.c_boolean_number.server_default.arg = sa.false()  # type: ignore[union-attr]
        after.create_all(connection)
    assert describe(engines["postgresql"], schema) == describe(databases["reference"].engine, schema)
    for system in SYSTEMS:
        call(system, after, "downgrade", "-1")
    max(folder.glob("*_second.py")).unlink()
    allow_data_loss(max(folder.glob("*_first.py")))
    for system in SYSTEMS:
        assert call(system, before, "compare_models") == []
        found = read(system, before)
        for name, each in changes.items():
            if each.before(name) and each.after(name) and each.value not in (None, ...):
                assert found[f"c_{name}"] == each.value, (system, name)
        call(system, before, "downgrade", "base")
    assert describe(engines["postgresql"], schema) == {"enums": []}


@pytest.mark.slow
@pytest.mark.parametrize("author", ["sqlite", pytest.param("postgresql", marks=pytest.mark.acceptance)])
def test_all_changes_at_once_run_on_both_databases(
    databases: dict[str, SqlDatabase], tmp_path: Path, author: str
) -> None:
    run_round_trip(databases, tmp_path / "migrations", list(CHANGES), author, None, None)


@pytest.mark.acceptance
@pytest.mark.parametrize("seed", range(12))
def test_generated_changes_run_on_both_databases(databases: dict[str, SqlDatabase], tmp_path: Path, seed: int) -> None:
    """With and without a schema and a naming convention."""
    names = random.Random(seed).sample(list(CHANGES), 16)
    schema, convention = "shop" if seed & 2 else None, CONVENTION if seed & 4 else None
    run_round_trip(databases, tmp_path / "migrations", names, SYSTEMS[seed % 2], schema, convention)
