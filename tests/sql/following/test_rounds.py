"""The followed tables of one database show one state of it, or results say that they do not."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database, autoconfigure
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.errors import StaleTableError
from app_framework.database.feeding.refresh import refresh_tables_sync
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import CellSet, CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.sql import follow
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.copying import table_feed
from app_framework.sql.copying.tables import SqlTables
from app_framework.sql.following import group
from app_framework.testing import ContextRunner
from tests.acceptance.processes import running
from tests.sql.copying.copied_tables import rows, until
from tests.sql.following.followed_source import Source, source as source
from tests.sql.pgbouncer import run_pgbouncer
from tests.sql.replication import run_server
from tests.sql.starter import install_sql_starter

TABLES = ("checking", "savings")
TOTAL = 2_000
TRANSFER = (
    "UPDATE checking SET amount = amount - 1 WHERE id = {0}; UPDATE savings SET amount = amount + 1 WHERE id = {0}"
)
BOTH = {"measures": ["in_checking", "in_savings"]}
GATE = "select id, bank, amount from savings where pass_gate(id)"
"""A query that waits at row 10 while another connection has the advisory lock 1."""


@pytest.fixture(autouse=True)
def _waits_are_short(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_feed, "RETRY_S", 0.05)
    monkeypatch.setattr(group, "LOCK_WAIT_MS", 100)


def create_accounts(source: Source) -> None:
    for table in TABLES:
        source.run(f"""
            CREATE TABLE {table} (id int PRIMARY KEY, bank text, amount numeric(9,1));
            INSERT INTO {table} SELECT i, 'ours', 100 FROM generate_series(1, 10) AS i""")
        with source.migration():
            follow(table, key="id")
    source.run("""CREATE FUNCTION pass_gate(id int) RETURNS bool LANGUAGE plpgsql STABLE COST 1000000 AS $$ BEGIN
        IF id = 10 THEN PERFORM pg_advisory_xact_lock_shared(1); END IF; RETURN true; END $$""")


@pytest.fixture
def bank(source: Source) -> Source:
    create_accounts(source)
    return source


def describe_bank(address: str, path: object = ":memory:", **savings: Any) -> dict[str, Any]:
    """Return the settings of an application. The keywords replace those of the source of `savings`."""
    sources = {name: {"sql": f"select * from {name}", "follows": name, "every": "100ms"} for name in TABLES}
    sources["savings"] |= savings
    tables = {name: {"source": sources[name], "key": "id", "columns": {"amount": "integer"}} for name in TABLES}
    parts = {f"{name}_part": {"base": name, "measures": {f"in_{name}": {"sum": "amount"}}} for name in TABLES}
    return {
        "sql": {"url": address},
        "database": {"path": str(path), "tables": tables},
        "schemas": {
            "Bank": {"cubes": {"bank": {"dimensions": {"Bank": ["bank"]}, "parts": parts}}},
            "Savings": {"base": "savings", "cubes": {"savings": {"measures": {"saved": {"sum": "amount"}}}}},
        },
    }


@contextmanager
def run_bank(settings: dict[str, Any], awaited: tuple[str, ...] = TABLES) -> Iterator[ApplicationContext]:
    runner = ContextRunner(auto=[SqlAutoConfiguration, DatabaseAutoConfiguration, OlapAutoConfiguration])
    with runner.properties(settings).run() as context:
        until(lambda: all(get_feed(context, name).state.is_caught_up for name in awaited))
        yield context


def get_feed(context: ApplicationContext, table: str) -> Any:
    return next(feed for feed in context[SqlTables].feeds if feed.table == table)


def query(context: ApplicationContext, **options: Any) -> CellSet:
    return context.call(context[Manager].query("bank", CubeQuery(**BOTH | options)))


def list_marked(cells: CellSet) -> list[str]:
    return [warning["table"] for warning in cells.missing]


def read_sum(context: ApplicationContext, table: str) -> object:
    return rows(context, f"SELECT sum(amount) FROM {table}")[0][0]


def is_settled(context: ApplicationContext, source: Source) -> bool:
    cells = query(context)
    expected = source.run("SELECT (SELECT sum(amount) FROM checking), (SELECT sum(amount) FROM savings)")
    return not cells.partial and [tuple(row) for row in cells.rows] == expected


@contextmanager
def transferring(source: Source, last_id: int = 9) -> Iterator[None]:
    is_over = threading.Event()

    def transfer() -> None:
        random = Random(1)
        with source.connect() as connection:
            while not is_over.wait(0.003):
                connection.execute(TRANSFER.format(random.randint(1, last_id)).encode())

    writer = threading.Thread(target=transfer)
    writer.start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


def check_versions(context: ApplicationContext, count: int, **options: Any) -> None:
    """Query until some versions without a warning were seen. Each must have whole transfers."""
    seen = set()

    def has_enough() -> bool:
        cells = query(context, **options)
        if not cells.partial:
            assert sum(cells.rows[0]) == TOTAL
            seen.add(tuple(cells.versions.values()))
        return len(seen) >= count

    until(has_enough)


@pytest.mark.promise
def test_a_transaction_arrives_in_one_version(bank: Source) -> None:
    with run_bank(describe_bank(bank.address, every="1h")) as context:
        before = context[Database].version
        bank.run(TRANSFER.format(1))
        until(lambda: read_sum(context, "checking") == 999 and context[Database].version > before)
        assert (read_sum(context, "savings"), context[Database].version) == (1_001, before + 1)


@pytest.mark.slow
def test_steady_transfers_keep_their_sum_also_while_tables_are_compared(
    bank: Source, caplog: pytest.LogCaptureFixture
) -> None:
    with run_bank(describe_bank(bank.address, **{"compare-every": "100ms"})) as context, transferring(bank):
        check_versions(context, 8)
        check_versions(context, 4, fresh=True)
    assert "differed" not in caplog.text


@pytest.mark.slow
def test_fresh_is_not_served_by_a_round_that_began_before_it(bank: Source) -> None:
    settings = describe_bank(bank.address, every="1h")
    settings["database"]["tables"]["checking"]["source"]["every"] = "1h"
    with run_bank(settings) as context:
        for number in (1, 2, 3):
            bank.run(TRANSFER.format(number))
            assert tuple(query(context, fresh=True).rows[0]) == (1_000 - number, 1_000 + number)


@pytest.mark.slow
def test_a_locked_table_is_marked_and_stalls_no_other(bank: Source) -> None:
    with run_bank(describe_bank(bank.address, every="1h")) as context, bank.connect() as migration:
        with get_feed(context, "checking")._group.lock:  # no round between the transfer and the lock
            bank.run(TRANSFER.format(1))
            migration.execute("BEGIN; LOCK TABLE savings")
        until(lambda: read_sum(context, "checking") == 999)
        apart = query(context)
        assert list_marked(apart) == ["savings"]
        assert "locked" in get_feed(context, "savings").state.error
        bank.run("UPDATE checking SET amount = amount - 9 WHERE id = 2")
        refresh_tables_sync(context[Database], ["checking"], 30)
        alone = query(context, measures=["in_checking"])
        assert (alone.rows[0][0], alone.partial) == (990, False)
        with pytest.raises(StaleTableError):
            refresh_tables_sync(context[Database], ["savings"], 0.2)
        migration.execute("COMMIT")
        until(lambda: is_settled(context, bank))
        # A slow query may have read this version, and ends only now.
        earlier = CubeQuery(measures=["saved"], version=apart.versions[context.node_name])
        assert list_marked(context.call(context[Manager].query("savings", earlier))) == ["savings"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("harm", "correction"),
    [
        ("UPDATE savings SET amount = 0.5 WHERE id = 5", "UPDATE savings SET amount = 100 WHERE id = 5"),
        (
            "ALTER TABLE savings RENAME amount TO other",
            "ALTER TABLE savings RENAME other TO amount",
        ),
        ("INSERT INTO savings VALUES (1, 'twice', 0)", "DELETE FROM savings WHERE bank = 'twice'"),
        ("ALTER TABLE savings DISABLE TRIGGER USER", "ALTER TABLE savings ENABLE TRIGGER USER"),
    ],
    ids=["value", "column", "key", "triggers"],
)
def test_a_broken_table_is_marked_before_the_others_go_on(
    bank: Source, monkeypatch: pytest.MonkeyPatch, harm: str, correction: str
) -> None:
    bank.run("ALTER TABLE savings DROP CONSTRAINT savings_pkey")
    with run_bank(describe_bank(bank.address, every="1h")) as context:
        behind_at_commits = []

        database = context[Database]
        submit_copy = database.submit_copy

        def note(changes: Any, **options: Any) -> object:
            behind_at_commits.append(({change.table for change in changes}, [*context[Database].behind]))
            return submit_copy(changes, **options)

        monkeypatch.setattr(database, "submit_copy", note)
        bank.run(f"{TRANSFER.format(2)}; {harm}")
        until(lambda: read_sum(context, "checking") == 999)
        assert list_marked(query(context)) == ["savings"]
        assert [behind for tables, behind in behind_at_commits if "checking" in tables][-1] == ["savings"]
        bank.run(correction)
        until(lambda: is_settled(context, bank))


@pytest.mark.slow
def test_a_table_that_is_loaded_again_advances_with_the_others(bank: Source) -> None:
    with run_bank(describe_bank(bank.address)) as context:
        before = context[Database].version
        bank.run("TRUNCATE savings; INSERT INTO savings VALUES (1, 'ours', 2000); DELETE FROM checking")
        until(lambda: read_sum(context, "savings") == TOTAL and not query(context).partial)
        for version in range(before, context[Database].version + 1):
            cells = query(context, version={context.node_name: version})
            assert cells.partial or sum(filter(None, cells.rows[0])) == TOTAL


@pytest.mark.slow
def test_a_first_copy_delays_no_other_table_and_is_read_only_in_step(
    bank: Source, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(autoconfigure, "FIRST_COPY_S", 0)
    with bank.connect() as gate:
        gate.execute("SELECT pg_advisory_lock(1)")
        with run_bank(describe_bank(bank.address, sql=GATE), ("checking",)) as context:
            until(lambda: bank.run("SELECT 1 FROM pg_locks WHERE NOT granted"))
            bank.run(TRANSFER.format(1))
            until(lambda: read_sum(context, "checking") == 999)
            with pytest.raises(ServiceUnavailableError, match="not complete yet"):
                query(context)
            gate.execute("SELECT pg_advisory_unlock(1)")
            until(lambda: get_feed(context, "savings").state.is_complete)
            assert read_sum(context, "savings") == 1_001  # its first snapshot was older


@pytest.mark.slow
def test_a_comparison_stalls_no_table_and_its_repair_loses_no_change(
    bank: Source, caplog: pytest.LogCaptureFixture
) -> None:
    bank.run("CREATE TABLE names AS SELECT 'ours' AS bank")
    joined = "select id, names.bank, amount from savings, names where pass_gate(id)"
    settings = describe_bank(bank.address, sql=joined, **{"compare-every": "100ms"})
    with run_bank(settings) as context, bank.connect() as gate:
        feed = get_feed(context, "savings")
        with feed._group.lock:  # so that the comparison that waits at the gate sees the new name
            gate.execute("SELECT pg_advisory_lock(1)")
            bank.run("UPDATE names SET bank = 'renamed'")
        until(lambda: bank.run("SELECT 1 FROM pg_locks WHERE NOT granted"))
        bank.run(TRANSFER.format(1))
        cells = query(context, fresh=True)
        assert (tuple(cells.rows[0]), cells.partial) == ((999, 1_001), False)
        before = context[Database].version
        gate.execute("SELECT pg_advisory_unlock(1)")
        until(lambda: rows(context, "SELECT DISTINCT bank FROM savings") == [("renamed",)])
        assert (read_sum(context, "savings"), context[Database].version) == (1_001, before + 1)
        now = datetime.now(UTC)
        until(lambda: feed.last_agreement > now)
    assert caplog.text.count("differed from its source") == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_apart", [False, True])
def test_a_start_marks_results_only_while_stored_positions_differ(
    bank: Source, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_apart: bool
) -> None:
    settings = describe_bank(bank.address, tmp_path / "bank.db")
    with run_bank(settings) as context:
        bank.run("UPDATE checking SET bank = 'other' WHERE id = 1")  # only this table stores a new position
        until(lambda: rows(context, "FROM checking WHERE bank = 'other'"))
        if is_apart:
            bank.run(f"{TRANSFER.format(1)}; UPDATE savings SET amount = 0.5 WHERE id = 2")
            until(lambda: read_sum(context, "checking") == 999)
    bank.run("UPDATE savings SET amount = 100 WHERE id = 2")
    monkeypatch.setattr(autoconfigure, "FIRST_COPY_S", 0)
    monkeypatch.setattr(group, "LOCK_WAIT_MS", 60_000)
    with bank.connect() as blocker:
        blocker.execute("BEGIN; LOCK TABLE app_framework.changes")
        with run_bank(settings, ()) as context:
            assert list_marked(query(context)) == ([*TABLES] if is_apart else [])
            blocker.execute("COMMIT")
            until(lambda: is_settled(context, bank))


@pytest.mark.acceptance
def test_transfers_keep_their_sum_on_a_standby() -> None:
    with run_server() as first, run_server(copy_of=first, options=("-R",)) as second:
        primary = Source(first.address)
        create_accounts(primary)
        until(lambda: Source(second.address).run("SELECT 1 FROM pg_proc WHERE proname = 'pass_gate'"))
        with run_bank(describe_bank(second.address, **{"compare-every": "200ms"})) as context:
            with transferring(primary):
                check_versions(context, 20)
            until(lambda: is_settled(context, primary))


@pytest.mark.acceptance
def test_transfers_keep_their_sum_behind_pgbouncer_with_one_connection(bank: Source) -> None:
    with run_pgbouncer(bank.address) as address:
        settings = describe_bank(address, **{"compare-every": "200ms"})
        settings["sql"] |= {"pool-size": 1, "pool-reserve": 0}
        with run_bank(settings) as context:
            with transferring(bank):
                check_versions(context, 20)
            until(lambda: is_settled(context, bank))


@pytest.mark.parametrize(
    "kills", [pytest.param(2, marks=pytest.mark.processes), pytest.param(12, marks=pytest.mark.acceptance)]
)
def test_transfers_keep_their_sum_through_kills(bank: Source, tmp_path: Path, kills: int) -> None:
    path = tmp_path / "bank.db"
    (tmp_path / "application.yml").write_text(json.dumps(describe_bank(bank.address, path)))
    random = Random(kills)
    environ = install_sql_starter(tmp_path)

    def query_versions(count: int) -> None:
        seen = set()

        def has_enough() -> bool:
            response = node.query("bank", **BOTH)
            if response.status_code != 503 and not (cells := response.json())["partial"]:
                assert sum(cells["rows"][0]) == TOTAL
                seen.add(str(cells["versions"]))
            return len(seen) >= count

        until(has_enough)

    with transferring(bank):
        for _ in range(kills):
            with running(tmp_path, environ=environ) as node:  # it ends with SIGKILL, while commits follow each other
                query_versions(random.randint(2, 6))
            node.ready_file.unlink()
            with Database.open(path) as database:
                stored = database.query("SELECT sum(amount) FROM (FROM checking UNION ALL FROM savings)")
            assert stored == [(TOTAL,)]
    with run_bank(describe_bank(bank.address, path)) as context:
        until(lambda: is_settled(context, bank))
