"""Columns that a migration changes while the node runs, and numbers whose type the application declares."""

from __future__ import annotations

import time
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import yaml

from app_framework.boot import ApplicationContext, Status
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.health import EngineHealth
from app_framework.engines.statements import EngineStatements
from app_framework.errors import UserError
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.olap.execution import cube_reader
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.engines.one_table import asked, over, runner
from tests.engines.postgresql.databases import ForeignDatabase

pytestmark = pytest.mark.slow

SHOP = """
engines: {w: {url: "URL", refresh: 1ms}}
database:
  tables:
    lines: {source: {engine: w/shop.lines}, key: id}
    customers: {source: {engine: w/shop.customers}, key: id}
    tags: {source: {engine: w/shop.tags}}
    units: {source: {engine: w/shop.units}, key: id}
    rates: {source: {engine: w/shop.rates}}
  references: [lines.customer -> customers.id, tags.customer -> customers.id, lines.unit -> units.id]
schemas:
  S:
    base: lines
    cubes:
      c:
        dimensions:
          Status: [status]
          Name: [customers.name]
          Reversed: [{backwards: "reverse(note)"}]
          Tag: {through: tags, levels: [tag]}
          Unit: {tree: units, parent: parent, name: title, levels: [unit_1, unit_2]}
          Size: {levels: {size: {per: [status], of: amount}}}
        measures:
          n: {count: "*"}
          amount: {sum: "price * quantity"}
          rate: {lookup: rates.rate, by: {status: status}}
"""
QUERIES: dict[str, dict[str, Any]] = {
    "count": {},
    "status": {"levels": ["status"]},
    "both": {"levels": ["status", "name"]},
    "amount": {"measures": ["amount"]},
    "filter": {"where": {"status": "paid"}},
    "backwards": {"levels": ["backwards"]},
    "tag": {"levels": ["tag"], "totals": "all"},
    "unit": {"levels": ["unit_1"]},
    "size": {"levels": ["size"]},
    "rate": {"measures": ["rate"], "levels": ["status"]},
}
MIGRATIONS = {
    "lines ALTER quantity TYPE numeric(8, 2)": {"amount", "size"},
    "lines DROP status": {"status", "both", "filter", "size", "rate"},
    "lines RENAME note TO remark": {"backwards"},
    "customers DROP status": set(),
    "customers RENAME id TO number": {"both"},
    "tags DROP name": set(),
    "tags DROP tag": {"tag"},
    "units DROP member": set(),
    "units ALTER parent TYPE bigint": {"unit"},
    "rates ALTER rate TYPE numeric(9, 4)": {"rate"},
}
"""Each migration with the queries that read its column."""


@pytest.fixture(scope="module")
def shop(database: ForeignDatabase) -> Iterator[ApplicationContext]:
    create_shop(database)
    with runner.yaml(SHOP.replace("URL", database.address)).run() as context:
        yield context


def create_shop(database: ForeignDatabase) -> None:
    database.execute("""
        DROP SCHEMA IF EXISTS shop CASCADE; CREATE SCHEMA shop; SET search_path = shop;
        CREATE TABLE lines AS SELECT 1 AS id, 1 AS customer, 1 AS unit, 'paid' AS status, 'ab' AS note, 2 AS price,
          3 AS quantity;
        CREATE TABLE customers AS SELECT 1 AS id, 'Ann' AS name, 'new' AS status;
        CREATE TABLE tags AS SELECT 1 AS customer, 'big' AS tag, 'x' AS name;
        CREATE TABLE units AS SELECT 1 AS id, CAST(NULL AS int) AS parent, 'All' AS title, 'x' AS member;
        CREATE TABLE rates AS SELECT 'paid' AS status, 2 AS rate""")


@pytest.mark.parametrize("migration", MIGRATIONS)
def test_a_changed_column_refuses_exactly_the_queries_that_read_it(
    database: ForeignDatabase, shop: ApplicationContext, migration: str
) -> None:
    table, _, column = migration.split()[:3]
    create_shop(database)
    expected = {name: asked(shop, **query) for name, query in QUERIES.items()}
    database.execute(f"ALTER TABLE shop.{migration}")
    for name, query in QUERIES.items():
        if name in MIGRATIONS[migration]:
            with pytest.raises(EngineUnavailableError, match=f"column '{column}' of table '{table}'"):
                asked(shop, **query)
        else:
            assert asked(shop, **query) == expected[name]


def test_a_drillthrough_is_refused_only_with_the_changed_column(
    database: ForeignDatabase, shop: ApplicationContext
) -> None:
    create_shop(database)
    database.execute("ALTER TABLE shop.lines ALTER quantity TYPE numeric(8, 2)")
    cube = shop[Manager].cube("c")
    with cube.drillthrough_sync(Drillthrough(columns=["price"])) as rows:
        assert [*rows] == [(2,)]
    with pytest.raises(EngineUnavailableError, match="column 'quantity'"):
        cube.drillthrough_sync(Drillthrough())


@pytest.fixture
def one_refresh(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stops the clock of `refresh`, in a version for which nothing is cached."""
    monkeypatch.setattr(EngineStatements, "version", time.time_ns())


@pytest.mark.usefixtures("one_refresh")
@pytest.mark.parametrize("migration", [migration for migration in MIGRATIONS if " TYPE " in migration])
def test_a_new_type_is_refused_before_the_next_refresh(
    database: ForeignDatabase, shop: ApplicationContext, migration: str
) -> None:
    table, _, column = migration.split()[:3]
    for name in MIGRATIONS[migration]:
        create_shop(database)
        shop[Manager].cube("c").outside.catalog.expire()
        assert asked(shop, fresh=True) == [(1,)]
        database.execute(f"ALTER TABLE shop.{migration}")
        with pytest.raises(EngineUnavailableError, match=f"column '{column}' of table '{table}' was int32"):
            asked(shop, **QUERIES[name])


@pytest.mark.usefixtures("one_refresh")
def test_an_unused_new_type_refuses_nothing_before_the_next_refresh(
    database: ForeignDatabase, shop: ApplicationContext
) -> None:
    create_shop(database)
    assert asked(shop) == [(1,)]
    database.execute("ALTER TABLE shop.lines ALTER quantity TYPE numeric(8, 2), ALTER status TYPE varchar(9)")
    cube = shop[Manager].cube("c").readable(ReadablePart(({"status": "paid"},)))
    with cube.drillthrough_sync(Drillthrough(columns=["price"])) as rows:
        assert [*rows] == [(2,)]


@pytest.mark.usefixtures("one_refresh")
@pytest.mark.parametrize(
    ("before", "after"), [("numeric(8, 2)", "numeric(10, 4)"), ("date", "timestamp"), ("real", "float8")]
)
def test_a_drillthrough_is_refused_before_the_next_refresh(database: ForeignDatabase, before: str, after: str) -> None:
    database.execute(f"DROP TABLE IF EXISTS numbers; CREATE TABLE numbers (id int, v int, x {before})")
    with over({"engine": "w/numbers"}, url=database.address, connections=1).run() as context:
        database.execute(f"ALTER TABLE numbers ALTER x TYPE {after}")
        with pytest.raises(EngineUnavailableError, match=r"column 'x' of table 'facts' was .* another type"):
            context[Manager].cube("c").drillthrough_sync(Drillthrough())


@pytest.mark.usefixtures("one_refresh")
def test_a_new_collation_is_used_at_the_second_attempt(database: ForeignDatabase, shop: ApplicationContext) -> None:
    create_shop(database)
    assert asked(shop) == [(1,)]
    database.execute("""
        CREATE COLLATION shop.any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        ALTER TABLE shop.lines ALTER status TYPE text COLLATE shop.any_case;
        INSERT INTO shop.lines (id, status) VALUES (2, 'PAID')""")
    with pytest.raises(EngineUnavailableError, match="column 'status' of table 'lines' has just been changed"):
        asked(shop, where={"status": "paid"})
    assert asked(shop, where={"status": "paid"}) == [(1,)]


def test_health_lists_a_changed_column_without_a_query(database: ForeignDatabase, shop: ApplicationContext) -> None:
    create_shop(database)
    assert shop.call(shop[EngineHealth].health()).details == {}
    database.execute("ALTER TABLE shop.lines ALTER quantity TYPE bigint")
    health = shop.call(shop[EngineHealth].health())
    assert health.status == Status.UP
    assert health.details == {"changedColumns": ["lines.quantity was int32 and has another type now, int64"]}


def declare(address: str, columns: dict[str, str], **database: object) -> ContextRunner:
    cube = {
        "dimensions": {"Id": ["id"], "V": ["v"]},
        "measures": {"n": {"count": "*"}, "total": {"sum": "v"}, "twice": {"sum": "v * 2"}, "most": {"max": "v"}},
    }
    settings = {
        "engines": {"w": {"url": address, "refresh": "1ms"}},
        "database": {"tables": {"facts": {"source": {"engine": "w/numbers"}, "columns": columns}}, **database},
        "schemas": {"S": {"base": "facts", "cubes": {"c": cube}}},
    }
    return runner.yaml(yaml.safe_dump(settings))


def create_numbers(database: ForeignDatabase, kind: str = "numeric") -> None:
    database.execute(f"DROP TABLE IF EXISTS numbers; CREATE TABLE numbers (id int, v {kind})")


@pytest.mark.parametrize(
    ("stored", "declared", "fitting", "others"),
    [
        ("numeric", "decimal(6,2)", ["9999.99", "-0.100", "3"], ["0.005", "10000", "-10000", "NaN", "Infinity"]),
        ("numeric(65,30)", "decimal(38,4)", ["1e33", "-0.0001"], ["1e-30", "1e34"]),
        ("numeric", "int32", ["2147483647", "-2147483648"], ["0.5", "2147483648", "NaN"]),
        ("numeric", "double", ["0.1", "1.25"], ["0.10000000000000000001"]),
    ],
)
def test_a_declared_type_has_the_exact_values_or_refuses(
    database: ForeignDatabase, stored: str, declared: str, fitting: list[str], others: list[str]
) -> None:
    create_numbers(database, stored)
    database.execute(f"INSERT INTO numbers SELECT 1, unnest(CAST(ARRAY{fitting} AS numeric[]) || NULL::numeric)")
    values = sorted(map({"double": float, "int32": int}.get(declared, Decimal), fitting))
    with declare(database.address, {"v": declared}).run() as context:
        assert asked(context, levels=["v"]) == [(value, 1) for value in [*values, None]]
        assert asked(context, where={"v": values[0]}) == [(1,)]
        for other in others:
            database.execute(f"DELETE FROM numbers WHERE id = 2; INSERT INTO numbers VALUES (2, '{other}')")
            for query in ({"measures": ["total"]}, {"measures": ["twice"]}, {"levels": ["v"]}):
                with pytest.raises(UserError, match="column 'v' has a value that does not fit"):
                    asked(context, **query)
            with pytest.raises(UserError, match="column 'v' has a value that does not fit"):
                context[Manager].cube("c").drillthrough_sync(Drillthrough())
            assert asked(context, measures=["most"], where={"id": 1}) == [(values[-1],)]


@pytest.mark.parametrize("is_restricted", [False, True])
def test_a_value_that_is_corrected_meanwhile_is_no_internal_error(
    database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch, is_restricted: bool
) -> None:
    create_numbers(database)
    database.execute("INSERT INTO numbers VALUES (1, 0.125)")
    diagnose = cube_reader.diagnose

    def correct_and_diagnose(*arguments: Any) -> Exception:
        database.execute("UPDATE numbers SET v = 1")
        return diagnose(*arguments)

    monkeypatch.setattr(cube_reader, "diagnose", correct_and_diagnose)
    with declare(database.address, {"v": "decimal(6,2)"}).run() as context:
        whole = context[Manager].cube("c")
        cube = whole.readable(ReadablePart(({"id": 1},))) if is_restricted else whole
        with pytest.raises(QueryError, match="a value does not fit" if is_restricted else "column 'v' has a value"):
            cube.query_sync(CubeQuery(["total"]))


def test_the_start_advises_to_declare_a_type(database: ForeignDatabase, caplog: pytest.LogCaptureFixture) -> None:
    create_numbers(database)
    failure = declare(database.address, {"v": "varchar", "id": "int32"}).fails()
    assert "Give it a type in `columns` of the table" in " ".join(str(failure.analysis).split())
    assert "`v: varchar` in `columns` has no effect" in caplog.text
    assert "`id: int32`" not in caplog.text


def test_a_node_with_declared_types_starts_while_the_engine_is_away(database: ForeignDatabase, tmp_path: Path) -> None:
    create_numbers(database)
    path = str(tmp_path / "node.duckdb")
    with declare(database.address, {"v": "decimal(6,2)"}, path=path).run():
        pass
    with declare(f"{database.address}_missing", {"v": "decimal(6,2)"}, path=path).run() as context:
        assert "total" in context[Manager].cube("c").model.measures
