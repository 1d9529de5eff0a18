"""Snapshots, limits and rights of a cube over PostgreSQL, directly and through PgBouncer."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import psycopg
import pytest
from sqlalchemy import make_url

from app_framework.boot import ApplicationContext, Status
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.connection import open_engine
from app_framework.engines.engine import CellEngine, EngineSettings
from app_framework.engines.errors import EngineAwayError, EngineUnavailableError
from app_framework.engines.health import EngineHealth
from app_framework.engines.postgresql import transaction
from app_framework.engines.statements import EngineStatements
from app_framework.engines.translation import EngineQuery
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.engines.one_table import asked, over, runner
from tests.engines.postgresql.databases import ForeignDatabase
from tests.sql.pgbouncer import run_pgbouncer

pytestmark = pytest.mark.slow
SLEEPING = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"
WAITING = "SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
SHOPS = {
    "database.tables.shops": {"source": {"engine": "w/shops"}, "key": "id"},
    "database.references": ["facts.id -> shops.id"],
}


@pytest.fixture(scope="module", params=["direct", "pgbouncer"])
def address(request: pytest.FixtureRequest, database: ForeignDatabase) -> Iterator[str]:
    if request.param == "direct":
        yield database.address
    else:
        with run_pgbouncer(database.address) as pooled:
            yield pooled


@pytest.fixture(autouse=True)
def _tables(database: ForeignDatabase) -> None:
    database.execute("""
        DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC;
        CREATE TABLE facts AS SELECT i AS id, 1 AS v FROM generate_series(1, 3) AS i;
        CREATE TABLE shops AS SELECT id, 'shop ' || id AS name FROM facts;
        CREATE VIEW slow AS SELECT facts.* FROM facts, pg_sleep(600)""")


def facts(address: str, table: str = "facts", dimensions: object = None, **engine: object) -> ContextRunner:
    return over({"engine": f"w/{table}"}, dimensions, url=address, **engine)


def wait_until(is_done: Callable[[], object]) -> None:
    until_s = time.monotonic() + 60
    while not is_done():
        assert time.monotonic() < until_s


def after_each_statement(monkeypatch: pytest.MonkeyPatch, work: Callable[[], object]) -> None:
    run = transaction.Transaction.run

    def run_and_work(self: transaction.Transaction, query: EngineQuery, *more: Any) -> Any:
        rows = run(self, query, *more)
        if "pg_catalog" not in query.text:
            work()
        return rows

    monkeypatch.setattr(transaction.Transaction, "run", run_and_work)


@pytest.mark.promise
def test_the_statements_of_a_result_read_one_snapshot(
    database: ForeignDatabase, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with facts(address, dimensions={"Id": ["id"], "Lacking": [{"band": "sign(id)"}]}).run() as context:
        after_each_statement(
            monkeypatch, lambda: database.execute("INSERT INTO facts SELECT max(id) + 1, 1 FROM facts")
        )
        define = {"by_id": {"per": ["id"], "of": "n", "aggregate": "sum"}}
        assert asked(context, measures=["n", "by_id"], define=define, levels=["band"]) == [(1, 3, 3)]
        ((before,),) = database.execute("SELECT count(*) FROM facts")
        assert before > 4, "there were several statements"
        with context[Manager].cube("c").drillthrough_sync(Drillthrough()) as rows:
            assert database.execute("SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction'") == []
            assert rows.count == len([*rows]) == before


@pytest.mark.parametrize("reload", ["TRUNCATE facts", "DROP TABLE facts CASCADE; CREATE TABLE facts (id int, v int)"])
def test_a_table_that_is_reloaded_meanwhile_is_never_seen_empty(
    database: ForeignDatabase, address: str, reload: str
) -> None:
    with facts(address).run() as context, ThreadPoolExecutor() as pool, database.connect() as job:
        job.execute(f"{reload}; INSERT INTO facts VALUES (1, 1), (2, 1)")
        result = pool.submit(asked, context)
        wait_until(lambda: database.execute(WAITING))
        job.commit()
        assert result.result() == [(2,)]


def test_a_reload_between_two_statements_is_refused(database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    with facts(database.address, dimensions={"Shop": ["shops.name"]}).properties(SHOPS).run() as context:
        reloads = ["TRUNCATE facts; INSERT INTO facts VALUES (1, 1)"]
        after_each_statement(monkeypatch, lambda: reloads and database.execute(reloads.pop()))
        with pytest.raises(EngineUnavailableError, match="facts was replaced during the query"):
            asked(context, levels=["name"])
        assert asked(context, levels=["name"]) == [("shop 1", 1)]


def test_a_repeated_key_is_noticed_at_once_unless_an_index_forbids_it(
    database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    application = facts(database.address, dimensions={"Shop": ["shops.name"]}, refresh="1h").properties(SHOPS)
    with application.run() as context:
        assert len(asked(context, levels=["name"])) == 3
        database.execute("INSERT INTO shops VALUES (2, 'again')")
        with pytest.raises(EngineUnavailableError, match="has id 2 twice"):
            asked(context, levels=["name"])
        with pytest.raises(EngineUnavailableError, match="has a key twice"):
            context[Manager].cube("c").readable(ReadablePart(({"name": "shop 1"},))).query_sync(CubeQuery(["n"]))
    database.execute("DELETE FROM shops WHERE name = 'again'; ALTER TABLE shops ADD PRIMARY KEY (id)")
    with application.run() as context:
        statements: list[None] = []
        after_each_statement(monkeypatch, lambda: statements.append(None))
        assert (len(asked(context, levels=["name"])), len(statements)) == (3, 1)


@pytest.mark.parametrize(
    "change",
    [
        "CREATE TABLE built AS TABLE shops; DROP TABLE shops; ALTER TABLE built RENAME TO shops",
        "ALTER TABLE shops DROP CONSTRAINT shops_pkey",
    ],
)
def test_a_key_is_counted_again_as_soon_as_its_index_is_gone(
    database: ForeignDatabase, address: str, change: str
) -> None:
    application = facts(address, dimensions={"Shop": ["shops.name"]}, refresh="1h").properties(SHOPS)
    for has_duplicate in (False, True):
        database.execute("ALTER TABLE shops ADD PRIMARY KEY (id)")
        with application.run() as context:
            rows = asked(context, levels=["name"])
            database.execute(change)
            if not has_duplicate:
                assert asked(context, levels=["name"]) == rows
                continue
            database.execute("INSERT INTO shops VALUES (2, 'again')")
            ruled = context[Manager].cube("c").readable(ReadablePart(({"name": "shop 1"},)))
            with pytest.raises(EngineUnavailableError, match="has a key twice"):
                ruled.query_sync(CubeQuery(["n"]))


def test_a_zone_is_set_by_the_name_that_the_server_has(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """No server has the first name, like new ones that lack Asia/Calcutta. The zone may change in a transaction."""
    monkeypatch.setattr(transaction, "find_current_name", lambda zone: zone.replace("Former", "Kolkata"))
    show = EngineQuery("SELECT current_setting('TimeZone')", {})
    for zones in (["Asia/Former", "Asia/Former"], ["UTC", "Asia/Former"]):
        with (
            closing(transaction.Connections(EngineSettings("w", address))) as connections,
            closing(transaction.Transaction(connections)) as reading,
        ):
            shown = [reading.run(show, 30, zone)[0][0].as_py() for zone in zones]
        assert shown == [zone.replace("Former", "Kolkata") for zone in zones]


def test_a_column_with_a_new_type_is_refused(database: ForeignDatabase) -> None:
    with facts(database.address, refresh="1ms").run() as context:
        database.execute("DROP VIEW slow; ALTER TABLE facts ALTER v TYPE numeric(5,2); UPDATE facts SET v = 0.25")
        with pytest.raises(EngineUnavailableError, match=r"column 'v' of table 'facts' .* has another type"):
            asked(context, measures=["total"])
        assert asked(context) == [(3,)]


def test_a_migration_that_the_snapshot_does_not_see_is_refused(
    database: ForeignDatabase, address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(EngineStatements, "version", 1)
    database.execute("DROP VIEW slow; ALTER TABLE facts ADD exact numeric(5,2) DEFAULT 0.25")
    with facts(address).run() as context, ThreadPoolExecutor() as pool, database.connect() as job:
        job.execute("ALTER TABLE facts DROP v; ALTER TABLE facts RENAME exact TO v")  # which rewrites nothing
        result = pool.submit(asked, context, measures=["total"])
        wait_until(lambda: database.execute(WAITING))
        job.commit()
        with pytest.raises(EngineUnavailableError, match="column 'v' of table 'facts' was int32"):
            result.result()


def test_the_server_ends_a_statement_with_its_time(database: ForeignDatabase, address: str) -> None:
    with closing(open_engine(EngineSettings("w", address))) as engine:
        engine.ping()
        with pytest.raises(QueryTimeoutError):
            engine.run(EngineQuery("SELECT count(*) FROM slow", {}), 0.5, "Asia/Kolkata")
        assert database.execute(SLEEPING) == []
        engine.ping()
    with psycopg.connect(address.replace("+psycopg", ""), autocommit=True) as other:
        for _ in range(3):  # a pooler lends its connections in turn
            assert other.execute("SHOW statement_timeout").fetchall() == [("0",)]
            assert other.execute("SHOW TimeZone").fetchall() == [("Asia/Tokyo",)]


def test_a_caller_who_leaves_cancels_the_statement_and_frees_its_connection(
    database: ForeignDatabase, address: str
) -> None:
    async def ask_and_leave(context: ApplicationContext) -> None:
        task = asyncio.ensure_future(context[Manager].query("c", CubeQuery(["n"], timeout="10m")))
        await asyncio.to_thread(wait_until, lambda: database.execute(SLEEPING))
        assert (await context[EngineHealth].health()).status == Status.UP
        with pytest.raises(EngineUnavailableError, match="all 1 connections are busy"):
            await asyncio.to_thread(context[CellEngine].run, EngineQuery("SELECT 1", {}), 0.1, "UTC")
        task.cancel()

    with facts(address, "slow", connections=1).run() as context:
        context.call(ask_and_leave(context))
        wait_until(lambda: not database.execute(SLEEPING))
        assert asked(context, where={"id": []}) == [(0,)]


def test_a_server_that_hangs_does_not_keep_the_caller(
    database: ForeignDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    if "host=" not in database.address:
        pytest.skip("needs a server of its own: unset APP_TEST_SQL_URL")
    monkeypatch.setattr(transaction, "GRACE_S", 0.2)
    with closing(open_engine(EngineSettings("w", database.address, connections_max=1))) as engine:
        pid = engine.run(EngineQuery("SELECT pg_backend_pid()", {}), 60, "UTC")[0][0].as_py()
        os.kill(pid, signal.SIGSTOP)
        try:
            with pytest.raises(EngineAwayError, match="has not answered in time"):
                engine.run(EngineQuery("SELECT 1", {}), 0.2, "UTC")
            assert engine.run(EngineQuery("SELECT 1", {}), 60, "UTC").num_rows == 1
        finally:
            os.kill(pid, signal.SIGCONT)


def test_connections_that_the_server_has_ended_are_replaced(database: ForeignDatabase) -> None:
    ours = "FROM pg_stat_activity WHERE application_name = 'app-framework engine' AND datname = current_database()"
    with facts(database.address).run() as context:
        assert database.execute(f"SELECT pg_terminate_backend(pid, 60000) {ours}")
        assert asked(context) == [(3,)]
    wait_until(lambda: not database.execute(f"SELECT 1 {ours}"))


def test_a_view_cannot_write(database: ForeignDatabase) -> None:
    database.execute("""
        CREATE FUNCTION clear() RETURNS int LANGUAGE sql AS 'DELETE FROM shops; SELECT 1';
        CREATE VIEW writing AS SELECT id, clear() AS v FROM facts""")
    with facts(database.address, "writing").run() as context, pytest.raises(EngineUnavailableError, match="read-only"):
        asked(context, measures=["total"])


def test_row_level_security_is_refused_unless_it_is_wanted(database: ForeignDatabase) -> None:
    role = f"reader_{make_url(database.address).database}"
    database.execute(f"""
        CREATE ROLE {role} LOGIN PASSWORD 'secret'; ALTER TABLE facts ADD salary int;
        GRANT SELECT (id, v) ON facts TO {role};
        ALTER TABLE facts ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON facts USING (id = 1)""")
    address = make_url(database.address).set(username=role).render_as_string()
    assert "`row-security: apply`" in " ".join(str(facts(address, password="secret").fails().analysis).split())
    accepting = facts(address, password="secret", **{"row-security": "apply"})
    with accepting.run() as context, context[Manager].cube("c").drillthrough_sync(Drillthrough()) as rows:
        assert [*rows] == [(1, 1)]


def test_errors_are_explained_at_the_start(database: ForeignDatabase, server: str) -> None:
    def explain(application: ContextRunner) -> str:
        return " ".join(str(application.fails().analysis).split())

    assert 'relation "fakts" does not exist' in explain(facts(database.address, "fakts"))
    assert "which PostgreSQL does not know" in explain(facts(database.address, **{"max-rows-read": 5}))
    assert "write `sslmode`" in explain(facts(f"{database.address}&sslmod=disable"))
    other = {"engines.w": {"url": "chdb://memory", "connections": 2}}
    assert "`connections`, which ClickHouse does not know" in explain(runner.properties(other))
    ForeignDatabase(server).execute("CREATE DATABASE windows TEMPLATE template0 ENCODING 'WIN1252' LOCALE 'C'")
    try:
        assert "encoding WIN1252" in explain(facts(make_url(server).set(database="windows").render_as_string(False)))
    finally:
        ForeignDatabase(server).execute("DROP DATABASE windows WITH (FORCE)")
