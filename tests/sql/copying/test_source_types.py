"""Each column type of SQLite, PostgreSQL and MariaDB arrives exactly, or is refused with the name of its column."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from sqlalchemy import Engine, NullPool, create_engine, text

from app_framework.database import autoconfigure
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.copying.tables import SqlTables
from app_framework.sql.database import read_address
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.sql.conftest import MARIADB
from tests.sql.copying.copied_tables import copying, rows, run, until

pytestmark = pytest.mark.slow
on_mariadb = pytest.mark.parametrize("address", [MARIADB], indirect=True)

UUID = "5dbd2c2e-6a3c-4f7e-9d0a-000000000001"
# The types in the source | a value | the type in the table | the value there, if it is written in another way
EVERYWHERE = """
bigint | '-9223372036854775808' | BIGINT
decimal(12,2); numeric(12,2) | '-1234567890.12' | DECIMAL(12,2)
double precision | '0.30000000000000004' | DOUBLE
boolean | true | BOOLEAN
char(3); varchar(9); text | 'ä😀%' | VARCHAR
json | '{"a": 1}' | VARCHAR
date | '9999-12-31' | DATE
time | '08:30:00' | TIME
timestamp | '2026-03-29 02:30:00' | TIMESTAMP
"""
EXACT = {
    "sqlite": """
int; integer; tinyint; smallint; mediumint; unsigned big int; int2; int8 | 9223372036854775807 | BIGINT
character(20); varying character(255); nchar(55); native character(70); nvarchar(100); clob | '007' | VARCHAR
real; double; float | 1234567.125 | DOUBLE
datetime | '2026-01-31T01:02:03.456' | TIMESTAMP | 2026-01-31 01:02:03.456
""",
    "postgresql": f"""
smallint | 32767 | SMALLINT
integer | 2147483647 | INTEGER
oid | 4294967295 | BIGINT
real | 1234567.0 | FLOAT
float8 | '-Infinity' | DOUBLE | -inf
money | '1234.56' | VARCHAR | $1,234.56
date | '0044-03-15 BC' | DATE | 0044-03-15 (BC)
timestamp | '0044-03-15 11:00 BC' | TIMESTAMP | 0044-03-15 (BC) 11:00:00
timestamptz | '0044-03-15 11:00+00 BC' | TIMESTAMP WITH TIME ZONE | 0044-03-15 (BC) 11:00:00+00
date | '-infinity' | DATE
date | '12345-01-01' | DATE
time | '24:00:00' | TIME
timetz | '08:30:00+02' | VARCHAR
timestamptz | '2026-03-29 01:30:00.123456+00' | TIMESTAMP WITH TIME ZONE
interval | '1 mon 2 days' | VARCHAR
bit(3); varbit | '010' | VARCHAR
uuid | '{UUID}' | UUID
inet; cidr | '10.0.0.0/8' | VARCHAR
macaddr | '08:00:2b:01:02:03' | VARCHAR
macaddr8 | '08:00:2b:01:02:03:04:05' | VARCHAR
point; tid | '(1,2)' | VARCHAR
line; text[]; numeric[] | '{{1,2,3}}' | VARCHAR
lseg; path | '[(1,2),(3,4)]' | VARCHAR
box | '(3,4),(1,2)' | VARCHAR
polygon | '((1,2),(3,4),(0,0))' | VARCHAR
circle | '<(1,2),3>' | VARCHAR
tsvector; tsquery | 'a' | VARCHAR | 'a'
xml; name | '<a/>' | VARCHAR
jsonb; jsonpath; xid; xid8; "char" | '1' | VARCHAR
int4range; int8range; numrange | '[1,3)' | VARCHAR
daterange; tsrange; tstzrange | 'empty' | VARCHAR
int4multirange | '{{[1,3)}}' | VARCHAR
pg_lsn | '16/B374D848' | VARCHAR
pg_snapshot; txid_snapshot | '10:20:' | VARCHAR
regclass | 'pg_class' | VARCHAR
bigint[] | '{{9223372036854775807,null}}' | BIGINT[] | [9223372036854775807, NULL]
float8[] | '{{0.1,NaN}}' | DOUBLE[] | [0.1, nan]
""",
    "mysql": f"""
tinyint; smallint; mediumint; int; int(1) | -128 | BIGINT
tinyint(1) unsigned; int(5) zerofill; bigint unsigned; bit(9) | 255 | BIGINT
bit | 1 | BOOLEAN | true
bit(64) | 18446744073709551615 | UBIGINT
decimal(38,0); decimal(38,0) unsigned | {"9" * 38} | DECIMAL(38,0)
decimal(5,4) unsigned | 9.9999 | DECIMAL(5,4)
float | 1234567.0 | DOUBLE
float | 123456792.0 | DOUBLE
float | 1.2345678 | DOUBLE
float | 3.4028234663852886e+38 | DOUBLE
float; float(7,2); double(9,2); real | 19.99 | DOUBLE
year | 2155 | SMALLINT
year | 0 | SMALLINT
time(6) | '23:59:59.999999' | TIME
datetime(6); timestamp(6) | '2026-01-31 01:02:03.000004' | TIMESTAMP
date | '0000-00-00' | DATE | None
datetime; datetime(3); timestamp | '0000-00-00 00:00:00' | TIMESTAMP | None
tinytext; mediumtext; longtext; char(36); nchar(2); enum('ä'); text charset latin1; char(2) binary | 'ä' | VARCHAR
set('a','b') | 'a,b' | VARCHAR
uuid | '{UUID}' | UUID
inet4 | '10.0.0.1' | VARCHAR
inet6 | '2001:db8::1' | VARCHAR
""",
}
REFUSED_TYPES = {
    "sqlite": ["blob", "numeric", "any", ""],
    "postgresql": ["bytea", "numeric", "numeric(39,2)"],
    "mysql": [
        *("binary(16)", "varbinary(9)", "tinyblob", "blob", "mediumblob", "longblob", "decimal(65,30)", "geometry"),
        *("point", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon", "geometrycollection"),
    ],
}
REFUSED_VALUES = {
    "sqlite": [("int", "'secret'"), ("date", "2460000.5"), ("text", "x'00'"), ("text", "cast(x'ff' as text)")],
    "postgresql": [("numeric(5,2)", "'NaN'"), ("int[]", "'{{1},{2}}'"), ("timestamp", "'294276-12-31'")],
    "mysql": [
        *(("time", "'24:00:00'"), ("time", "'-00:00:01'"), ("time", "'100:00:00'"), ("date", "'2026-00-15'")),
        *(("boolean", "77"), ("bigint unsigned", "18446744073709551615"), ("datetime", "'0000-00-00 01:00:00'")),
    ],
}


@pytest.fixture
def engine(address: str, monkeypatch: pytest.MonkeyPatch) -> Engine:
    monkeypatch.setattr(autoconfigure, "FIRST_COPY_S", 0)
    return create_engine(read_address(address), poolclass=NullPool)


def create_orders(engine: Engine, *columns: tuple[str, str]) -> None:
    """Create a table with columns c0, c1, … of some types. One row has the values, and one has nulls."""
    declared = ", ".join(f"c{number} {kind} NULL" for number, (kind, _) in enumerate(columns))
    run(
        engine,
        "DROP TABLE IF EXISTS orders",
        f"CREATE TABLE orders (id integer, {declared})",
        f"INSERT INTO orders VALUES (1, {', '.join(value for _, value in columns)})",
        "INSERT INTO orders (id) VALUES (2)",
    )


def read_copy(application: ContextRunner) -> list[tuple[object, str]]:
    """Return the type and the value of each column in the first row."""
    with application.run() as context:
        state = context[SqlTables].feeds[0].state
        until(lambda: state.is_complete or state.error)
        assert not state.error
        values, nulls = rows(context, "SELECT COLUMNS(* EXCLUDE id)::VARCHAR FROM orders ORDER BY id")
        assert set(nulls) == {None}
        kinds = rows(context, "SELECT typeof(COLUMNS(* EXCLUDE id)) FROM orders")[0]
        return list(zip(kinds, map(str, values), strict=True))


def list_addresses(engine: Engine) -> Iterator[str]:
    """Yield the address of the owner, and that of an account with only SELECT over an async driver."""
    yield engine.url.render_as_string(hide_password=False)
    driver = {"sqlite": "aiosqlite", "postgresql": "asyncpg", "mysql": "asyncmy"}[engine.name]
    url = engine.url.set(drivername=f"{engine.name}+{driver}")
    if engine.name != "sqlite":
        url = url.set(username=f"r_{url.database}")
        account = f"{url.username}{'@localhost' if engine.name == 'mysql' else ''}"
        run(engine, f"CREATE USER {account}", f"GRANT SELECT ON orders TO {account}")
    yield url.render_as_string(hide_password=False)


def test_each_type_arrives_exactly_with_any_driver_and_account(engine: Engine) -> None:
    lines = [line.split(" | ") for line in (EVERYWHERE + EXACT[engine.name]).splitlines() if line]
    cases = {
        (kind, value): (kept, other[0] if other else value.strip("'"))
        for kinds, value, kept, *other in lines
        for kind in kinds.split("; ")
    }
    create_orders(engine, *cases)
    for address in list_addresses(engine):
        assert dict(zip(cases, read_copy(copying(address)), strict=True)) == cases


def test_other_types_are_refused_at_the_start(address: str, engine: Engine) -> None:
    kinds = REFUSED_TYPES[engine.name]
    create_orders(engine, *((kind, "null") for kind in kinds))
    description = copying(address).fails().description
    assert [kind for number, kind in enumerate(kinds) if f"column 'c{number}' has" not in description] == []


def ask_failed_cube(address: str, sql: str) -> str:
    """Return the reason that a client gets from a cube over a query that cannot be copied."""
    cube = {"dimensions": {"By": ["id"]}, "measures": {"total": {"sum": "id"}}}
    settings: dict[str, Any] = {
        "sql.url": address,
        "server.enabled": False,
        "database.tables.orders": {"source": {"sql": sql}, "key": "id", "columns": {"id": "bigint"}},
        "schemas.orders": {"base": "orders", "cubes": {"orders": cube}},
    }
    auto = [SqlAutoConfiguration, DatabaseAutoConfiguration, OlapAutoConfiguration, WebAutoConfiguration]
    with ContextRunner(auto=auto).properties(settings).run() as context, Client(context) as client:
        state = context[SqlTables].feeds[0].state
        until(lambda: state.error or state.is_complete)
        assert state.error, rows(context, "SELECT COLUMNS(*)::VARCHAR FROM orders")
        for fresh in (True, False):
            answer = client.post("/cubes/orders/query", json={"measures": ["total"], "fresh": fresh})
            assert (answer.status_code, answer.json()["retryable"]) == (503, False), state.error
            assert "retry-after" not in answer.headers
        return answer.json()["detail"]


def test_the_response_names_the_column_of_a_refused_value_but_not_the_value(address: str, engine: Engine) -> None:
    create_orders(engine, *REFUSED_VALUES[engine.name])
    for number, (_, value) in enumerate(REFUSED_VALUES[engine.name]):
        reason = ask_failed_cube(address, f"select id, c{number} from orders")
        assert f"column 'c{number}' has" in reason
        assert value.strip("'") not in reason


def test_the_response_explains_bad_keys_and_failing_queries(address: str, engine: Engine) -> None:
    create_orders(engine, ("bigint", "-9223372036854775808"))
    assert "the key (id) is null or not unique" in ask_failed_cube(address, "select 0 * id as id from orders")
    assert "the key (id) is null or not unique" in ask_failed_cube(address, "select c0 as id from orders")
    assert "out of range" in ask_failed_cube(address, "select id from orders where c0 is not null and abs(c0) > 0")


def test_a_column_that_is_dropped_later_is_reported(address: str, engine: Engine) -> None:
    create_orders(engine, ("text", "'kept'"))
    with copying(address).run() as context:
        state = context[SqlTables].feeds[0].state
        until(lambda: state.is_complete)
        run(engine, "ALTER TABLE orders DROP COLUMN c0")
        until(lambda: "c0" in state.error)
        assert rows(context, "SELECT c0 FROM orders WHERE id = 1") == [("kept",)]


@on_mariadb
def test_declared_types_keep_what_the_usual_ones_cannot(address: str, engine: Engine) -> None:
    cases = {
        ("time", "'-838:59:59'"): ("VARCHAR", "-838:59:59"),
        ("date", "'2026-00-15'"): ("VARCHAR", "2026-00-15"),
        ("boolean", "77"): ("INTEGER", "77"),
        ("int", "1"): ("BOOLEAN", "true"),
        ("bigint unsigned", str(2**64 - 1)): ("UBIGINT", str(2**64 - 1)),
        ("decimal(65)", "9" * 65): ("VARCHAR", "9" * 65),
        ("timestamp(1)", "from_unixtime(86400.5)"): ("TIMESTAMP WITH TIME ZONE", "1970-01-02 00:00:00.5+00"),
    }
    create_orders(engine, *cases)
    columns = {f"c{number}": kind for number, (kind, _) in enumerate(cases.values())}
    elsewhere = engine.url.update_query_dict({"init_command": "SET time_zone = '+05:00'"}).render_as_string()
    assert read_copy(copying(elsewhere, columns=columns)) == list(cases.values())


@on_mariadb
def test_expressions_have_types_and_any_names(address: str, engine: Engine) -> None:
    create_orders(engine, ("bit(9)", "300"), ("decimal(5,2)", "1.25"))
    sql = "select id, max(c0), sum(c1) as `100% :a``b`, null as nothing from orders group by id -- all"
    assert read_copy(copying(address, sql)) == [("BIGINT", "300"), ("DECIMAL(27,2)", "1.25"), ("VARCHAR", "None")]


@on_mariadb
def test_a_node_that_stops_ends_its_query(address: str, engine: Engine) -> None:
    create_orders(engine, ("int", "600"))
    running = text("SELECT count(*) FROM information_schema.processlist WHERE state = 'User sleep'")
    with engine.connect() as connection:
        with copying(address, "select id, sleep(c0) as slept from orders").run():
            until(lambda: connection.scalar(running))
        until(lambda: not connection.scalar(running))
