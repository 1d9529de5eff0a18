"""A table that follows PostgreSQL has the rows of its source, however they change, or says that it does not."""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import psycopg
import pytest
from sqlalchemy.exc import DBAPIError

from app_framework.boot import ApplicationContext, Health, Status
from app_framework.database import Database, Insert
from app_framework.sql import Migrations, follow, unfollow
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.copying import table_feed
from app_framework.sql.copying.table_query import PostgresQuery
from app_framework.sql.following import feed as following_feed
from app_framework.sql.following.checksum import ChecksumQueries
from app_framework.sql.following.records import CopiedChanges, add_running, read_position
from app_framework.sql.health import SqlTablesHealth
from app_framework.testing import ContextRunner, fresh_database
from tests.examples import sample
from tests.sql.copying.copied_tables import copying, rows, until
from tests.sql.following.followed_source import PLAIN, ROWS, Source, await_agreement, feed_of, source as source, started
from tests.sql.pgbouncer import run_pgbouncer
from tests.sql.replication import run_server

SHAPES = {
    "partitioned": f"""
        CREATE TABLE orders (id int PRIMARY KEY, amount int) PARTITION BY RANGE (id);
        CREATE TABLE part PARTITION OF orders FOR VALUES FROM (0) TO (100);
        CREATE TABLE rest PARTITION OF orders DEFAULT PARTITION BY HASH (id);
        CREATE TABLE rest_0 PARTITION OF rest FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE rest_1 PARTITION OF rest FOR VALUES WITH (MODULUS 2, REMAINDER 1); {ROWS}""",
    "plain": f"CREATE TABLE orders (id int PRIMARY KEY, amount int); CREATE VIEW part AS TABLE orders; {ROWS}",
    "parent": f"""
        CREATE TABLE orders (id int PRIMARY KEY, amount int); CREATE TABLE part () INHERITS (orders); {ROWS};
        INSERT INTO part VALUES (2, 2)""",
    "partition": f"""
        CREATE TABLE part (id int PRIMARY KEY, amount int) PARTITION BY RANGE (id);
        CREATE TABLE orders PARTITION OF part DEFAULT; {ROWS}""",
}
"""Tables `orders`, each with another name `part` through which some of its rows can be changed."""


@pytest.fixture(autouse=True)
def _failures_are_repeated_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_feed, "RETRY_S", 0.05)


def health(context: ApplicationContext) -> Health:
    return context[SqlTablesHealth].health()


# -- generated changes -------------------------------------------------------------------------------------------------

WRITES = [
    "INSERT INTO {table} VALUES ({new}, {n})",
    "INSERT INTO orders VALUES ({new}, {n}) ON CONFLICT (id) DO UPDATE SET amount = 0",
    "UPDATE {table} SET amount = {n} WHERE id % 3 = {n} % 3",
    "UPDATE orders SET id = {new} WHERE id = (SELECT max(id) FROM orders)",
    "DELETE FROM {table} WHERE id = (SELECT min(id) FROM {table})",
    "COPY {table} FROM PROGRAM 'echo {new},{n}' (FORMAT csv)",
    "WITH gone AS (DELETE FROM {table} WHERE id % 5 = 1 RETURNING id) INSERT INTO {table} SELECT id, {n} FROM gone",
    "BEGIN; UPDATE orders SET amount = {n}; SAVEPOINT s; DELETE FROM orders; ROLLBACK TO s; COMMIT",
    "TRUNCATE orders; INSERT INTO orders VALUES ({new}, {n})",
]
MERGE = "MERGE INTO orders USING (SELECT 1) AS s ON id > 50 WHEN MATCHED THEN UPDATE SET amount = {n}"
DEFINITIONS = {
    "": [
        "ALTER TABLE {owner} ALTER amount TYPE int USING amount + {n}",
        "ALTER TABLE {owner} ALTER amount TYPE bigint USING amount + 1",
        "ALTER TABLE {owner} DROP amount; ALTER TABLE {owner} ADD amount int DEFAULT {n}",
        "ALTER TABLE {owner} ADD x int DEFAULT {n}, DROP amount; ALTER TABLE {owner} RENAME x TO amount",
        "ALTER TABLE orders DISABLE TRIGGER USER; UPDATE orders SET amount = {n}; {enable}",
    ],
    "partitioned": [
        "TRUNCATE part",
        "DROP TABLE part; CREATE TABLE part PARTITION OF orders FOR VALUES FROM (0) TO (100)",
        """ALTER TABLE orders DETACH PARTITION part; UPDATE part SET amount = {n}; INSERT INTO part VALUES ({new}, 1);
        ALTER TABLE orders ATTACH PARTITION part FOR VALUES FROM (0) TO (100)""",
        """CREATE TABLE p{n} (LIKE orders); INSERT INTO p{n} VALUES (-{n}, 5);
        ALTER TABLE orders ATTACH PARTITION p{n} FOR VALUES FROM (-{n}) TO (-{n} + 1)""",
        "ALTER TABLE part DISABLE TRIGGER USER; UPDATE part SET amount = {n}; {enable}",
    ],
    "parent": [
        "TRUNCATE part",
        "ALTER TABLE part NO INHERIT orders; DELETE FROM part; ALTER TABLE part INHERIT orders",
    ],
}
"""Changes of rows that fire no trigger, by the shape of table that they need."""
ENABLE = """DO $$ DECLARE t record; BEGIN FOR t IN
    SELECT * FROM saved_triggers WHERE oid IN (SELECT oid FROM pg_trigger)
    UNION SELECT oid, tgrelid, tgname, 'A' FROM pg_trigger WHERE tgenabled = 'D' AND tgparentid <> 0 LOOP
    EXECUTE format('ALTER TABLE %s ENABLE %s TRIGGER %I', t.tgrelid::regclass,
        CASE t.tgenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, t.tgname); END LOOP; END $$"""
SAVE_TRIGGERS = "CREATE TABLE saved_triggers AS SELECT oid, tgrelid, tgname, tgenabled FROM pg_trigger"


def generate_changes(shape: str, random: Random, writes: list[str]) -> Iterator[str]:
    """Yield each way to change the rows of a shape of table once, in a random order."""
    definitions = DEFINITIONS[""] + DEFINITIONS.get(shape, [])
    roles = [f"SET LOCAL session_replication_role = {random.choice(['origin', 'replica'])}; {each}" for each in writes]
    unused = iter(random.sample([each for each in range(3, 100) if each % 6 != 1], 40))
    for number, each in enumerate(random.sample(roles + definitions, len(roles + definitions)), 1_000):
        if shape == "plain" and each in definitions:
            each = f"DROP VIEW part; {each}; CREATE VIEW part AS TABLE orders"  # noqa: PLW2901
        table = "orders" if shape == "plain" and "COPY" in each else random.choice(["orders", "part", "part"])
        owner = "part" if shape == "partition" else "orders"
        yield each.format(table=table, owner=owner, new=next(unused), n=number, enable=ENABLE)


def writes_of(source: Source) -> list[str]:
    has_merge = source.run("SELECT current_setting('server_version_num')::int >= 150000") == [(True,)]
    return [*WRITES, MERGE] if has_merge else WRITES


@pytest.mark.parametrize(("shape", "seed"), sample(1, [(shape, seed) for seed in (1, 2, 3) for shape in SHAPES]))
@pytest.mark.slow
def test_every_visible_change_arrives_without_a_comparison(source: Source, shape: str, seed: int) -> None:
    source.create(SHAPES[shape])
    source.run(SAVE_TRIGGERS)
    with started(source.application("select id, amount from orders")) as context:
        for change in generate_changes(shape, Random(seed), writes_of(source)):
            source.run(change)
            until(lambda: source.is_copied(context, "select id, amount from orders"))
        until(lambda: health(context).status == Status.UP and "warnings" not in health(context).details)


@pytest.mark.parametrize(("shape", "seed"), sample(1, [(shape, 4) for shape in reversed(SHAPES)]))
@pytest.mark.slow
def test_with_triggers_off_the_table_agrees_after_one_comparison(source: Source, shape: str, seed: int) -> None:
    source.create(SHAPES[shape])
    with started(source.application(compare_every="100ms")) as context:
        source.run("ALTER TABLE orders DISABLE TRIGGER USER")
        until(lambda: health(context).status == Status.DOWN)
        assert "Run `ALTER TABLE orders ENABLE TRIGGER USER`" in str(health(context).details["reason"])
        for change in generate_changes(shape, Random(seed), writes_of(source)):
            if "TRIGGER" not in change:
                source.run(change)
                await_agreement(context)
                assert source.is_copied(context), change
        source.run("ALTER TABLE orders ENABLE TRIGGER USER")
        until(lambda: health(context).status == Status.UP)
        assert "missed if `session_replication_role` is `replica`" in str(health(context).details["warnings"])


# -- comparisons -------------------------------------------------------------------------------------------------------


def test_a_difference_is_repaired_and_logged(source: Source, caplog: pytest.LogCaptureFixture) -> None:
    source.create(f"{PLAIN}; CREATE TABLE rates AS SELECT 2 AS rate")
    query = "select id, amount * rate as amount from orders, rates"
    with started(source.application(query, compare_every="100ms")) as context:
        source.run("UPDATE rates SET rate = 3")
        await_agreement(context)
        assert source.is_copied(context, query)
        assert (
            caplog.text.count("table 'orders' differed from its source, which has 34 rows, and was copied again") == 1
        )
        context[Database].submit_copy([Insert("orders", [{"id": 1_000, "amount": 1}])]).result()
        await_agreement(context)
        assert source.is_copied(context, query)
        agreed: Any = health(context).details["lastAgreement"]
        assert datetime.fromisoformat(agreed["orders"]) <= datetime.now(UTC)


@pytest.fixture
def full_reads(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The queries of which all rows were read."""
    found, copy = list[str](), PostgresQuery.copy

    def counted(self: PostgresQuery, *arguments: Any) -> None:
        found.extend([] if arguments[-1] else [self.sql])
        copy(self, *arguments)

    monkeypatch.setattr(PostgresQuery, "copy", counted)
    return found


@pytest.mark.acceptance
def test_concurrent_writers_cause_no_difference(source: Source, full_reads: list[str]) -> None:
    source.create()
    is_over = threading.Event()

    def write(first: int) -> None:
        with source.connect() as connection:
            while not is_over.wait(0.002):
                with connection.transaction():
                    connection.execute("UPDATE orders SET amount = amount + 1 WHERE id = %s", [first])
                    connection.execute("INSERT INTO orders VALUES (pg_current_xact_id()::text::int + 1000, 1)")

    writers = [threading.Thread(target=write, args=(first,)) for first in (1, 7)]
    with started(source.application(compare_every="100ms")) as context:
        try:
            for each in writers:
                each.start()
            for _ in range(4):
                await_agreement(context)
        finally:
            is_over.set()
            for each in writers:
                each.join()
        await_agreement(context)
        assert source.is_copied(context)
    assert len(full_reads) == 1


VALUES = {
    ("int2", ""): ["0", "-32768", "10"],
    ("int8", "decimal(30,2)"): ["0", "9223372036854775807", "-100"],
    ("int4", "double"): ["0", "2147483647", "-1"],
    ("numeric(12,2)", ""): ["0", "100", "-0.5", "0.05", "1234567890.12"],
    ("numeric(3,3)", ""): ["0", "0.5", "-0.001"],
    ("numeric(5,0)", "integer"): ["0", "100"],
    ("numeric", "decimal(18,4)"): ["1.50", "1000", "0.000"],
    ("numeric", "double"): ["0.1", "1e30", "NaN"],
    ("numeric", "text"): ["1.50", "1.5"],
    ("float4", ""): ["0.1", "-0", "NaN", "Infinity", "1e-30"],
    ("float8", ""): ["0.1", "-0", "NaN", "-Infinity", "1e300", "0.30000000000000004"],
    ("float4", "double"): ["0.1", "3"],
    ("bool", ""): ["true", "false"],
    ("date", ""): ["2026-01-31", "0001-01-01", "infinity", "-infinity"],
    ("date", "timestamp"): ["1969-12-31", "2026-01-31"],
    ("time", ""): ["00:00", "23:59:59.999999", "24:00"],
    ("timestamp", ""): ["1969-12-31 23:59:59.5", "9999-12-31 23:59:59.999999", "infinity"],
    ("timestamptz", ""): ["2026-03-29 01:30:00.123456+02", "-infinity"],
    ("uuid", ""): ["5DBD2C2E-6A3C-4F7E-9D0A-000000000001"],
    ("text", ""): ["", '","', "Größe 😀\n", "\\N"],
    ("char(5)", ""): ["a", ""],
    ("inet", ""): ["10.0.0.1", "10.0.0.0/8"],
    ("jsonb", ""): ['{"a": [1, null]}', "null"],
    ("interval", ""): ["1 day 2 hours"],
    ("text[]", ""): ["{a,NULL}", "{}"],
    ("int4[]", ""): ["{1,NULL,0}", "{}", "{NULL}"],
    ("float8[]", ""): ["{0.1,1e300}"],
}
"""Values by their type in PostgreSQL, and the declared one."""


@pytest.mark.slow
def test_the_checksum_is_equal_for_equal_values_of_all_types_only(source: Source, full_reads: list[str]) -> None:
    columns = {f"c{number}": kinds for number, kinds in enumerate(VALUES)}
    listed = ", ".join(f"{name} {kind}" for name, (kind, _) in columns.items())
    source.create(f"CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE details (id int, {listed})")
    with source.connect() as connection:
        for number in range(7):
            values = [number, *(each[number] if number < len(each) else None for each in VALUES.values())]
            connection.execute(f"INSERT INTO details VALUES ({', '.join(['%s'] * len(values))})".encode(), values)
    source.run("INSERT INTO orders SELECT id FROM details")
    declared = {name: kept for name, (_, kept) in columns.items() if kept}
    application = source.application("select * from orders join details using (id)", "100ms", columns=declared)
    with started(application) as context:
        await_agreement(context)
        assert len(full_reads) == 1
        for reads, name in enumerate(Random(1).sample([*columns], 4), 2):
            source.run(f"UPDATE details SET {name} = NULL WHERE id = 0")
            await_agreement(context)
            assert len(full_reads) == reads, columns[name]


@pytest.mark.acceptance
def test_a_comparison_that_fails_stops_no_changes(source: Source, monkeypatch: pytest.MonkeyPatch) -> None:
    source.create()
    with started(source.application(compare_every="100ms")) as context:
        with monkeypatch.context() as broken:
            broken.setattr(following_feed, "write_checksums", lambda *_: ChecksumQueries("SELECT 1 / 0", ""))
            until(lambda: "the comparison with the source has failed: division by zero" in str(health(context).details))
            source.run("DELETE FROM orders WHERE id = 1")
            until(lambda: source.is_copied(context))
        until(lambda: health(context).status == Status.UP)


@pytest.mark.acceptance
def test_a_restart_does_not_postpone_the_comparison(source: Source, tmp_path: Path, full_reads: list[str]) -> None:
    source.create()
    application = source.application(compare_every="1h").properties({"database.path": str(tmp_path / "rows.db")})
    with started(application) as context:
        until(lambda: feed_of(context).last_agreement)
        agreed = feed_of(context).last_agreement
    source.run("DELETE FROM orders WHERE id = 1")
    with started(application) as context:
        until(lambda: source.is_copied(context))
        assert (feed_of(context).last_agreement, len(full_reads)) == (agreed, 1)


@pytest.mark.slow
def test_a_table_that_is_rewritten_during_a_look_is_never_empty(
    source: Source, monkeypatch: pytest.MonkeyPatch
) -> None:
    source.create()
    read_keys, pending = following_feed.read_keys, ["ALTER TABLE orders ALTER amount TYPE int USING -amount"]

    def rewrite_after(*arguments: Any) -> object:
        keys = read_keys(*arguments)
        if keys and pending:
            source.run(pending.pop())
        return keys

    monkeypatch.setattr(following_feed, "read_keys", rewrite_after)
    with started(source.application()) as context:
        source.run("UPDATE orders SET amount = 5")
        until(lambda: feed_of(context).state.commits > 1)
        assert rows(context, "SELECT count(*), max(amount) FROM orders") == [(34, -5)]
        assert feed_of(context).state.commits == 2


# -- the catalogue -----------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("objects", "change"),
    sample(
        1,
        [
            ("CREATE VIEW v AS TABLE orders", "CREATE OR REPLACE VIEW v AS SELECT id, 0 AS amount FROM orders"),
            ("CREATE MATERIALIZED VIEW v AS TABLE orders; DELETE FROM orders WHERE id > 50",
             "REFRESH MATERIALIZED VIEW v"),
            ("""CREATE TYPE state AS ENUM ('new'); ALTER TABLE orders ADD state state DEFAULT 'new';
             CREATE VIEW v AS TABLE orders""", "ALTER TYPE state RENAME VALUE 'new' TO 'open'"),
            ("CREATE VIEW v AS TABLE orders", "UPDATE orders SET amount = 0; TRUNCATE app_framework.changes"),
        ],
    ),
)  # fmt: skip
def test_changes_of_what_the_query_reads_arrive(source: Source, objects: str, change: str) -> None:
    source.create(f"{PLAIN}; {objects}")
    with started(source.application("select * from v")) as context:
        source.run(change)
        until(lambda: source.is_copied(context, "select * from v"))


@pytest.mark.acceptance
def test_a_child_without_triggers_is_reported_until_a_start_adds_them(source: Source) -> None:
    source.create()
    with started(source.application()) as context:
        source.run("CREATE TABLE child () INHERITS (orders)")
        until(lambda: health(context).status == Status.DOWN)
        assert "Run `af migrate`" in str(health(context).details["reason"])
    with started(source.application()) as context:
        source.run("INSERT INTO child VALUES (2, 2)")
        until(lambda: source.is_copied(context) and health(context).status == Status.UP)


def test_a_followed_table_can_become_a_partition_of_its_successor(source: Source) -> None:
    source.create()
    source.create("""ALTER TABLE orders RENAME TO old; CREATE TABLE orders (LIKE old) PARTITION BY RANGE (id);
        ALTER TABLE orders ATTACH PARTITION old DEFAULT; DELETE FROM app_framework.changes""")
    source.run("UPDATE old SET amount = 0 WHERE id = 1")
    assert source.run("SELECT source, key FROM app_framework.changes") == [("orders", "1")]
    with source.migration():
        unfollow("orders")
    assert source.run("SELECT tgname FROM pg_trigger WHERE NOT tgisinternal") == []


@pytest.mark.acceptance
def test_a_renamed_table_with_other_keys_does_not_stop_its_successor(source: Source) -> None:
    source.create("CREATE TABLE orders (id text PRIMARY KEY)")
    source.create(f"ALTER TABLE orders RENAME TO old; {PLAIN}")
    with started(source.application(follows="public.orders")) as context:
        source.run("INSERT INTO old VALUES ('a'); DELETE FROM orders WHERE id = 1")
        until(lambda: source.is_copied(context))


@pytest.mark.parametrize(
    ("table", "key", "message"),
    [("v", "id", "v is not an ordinary table"), ("orders", "number", "table orders has no column 'number'")],
)
def test_follow_refuses_what_triggers_cannot_record(source: Source, table: str, key: str, message: str) -> None:
    source.run(f"{PLAIN}; CREATE MATERIALIZED VIEW v AS TABLE orders")
    with pytest.raises(DBAPIError, match=message), source.migration():
        follow(table, key=key)


def test_names_can_have_any_characters(source: Source) -> None:
    source.run('''CREATE TABLE "It's 100% :a ""b""" ("the :key's %s" int PRIMARY KEY)''')
    name, key = 'It\'s 100% :a "b"', "the :key's %s"
    with source.migration():
        follow(name, key=key)
    source.run('''INSERT INTO "It's 100% :a ""b""" VALUES (1)''')
    assert source.run("SELECT source, key FROM app_framework.changes") == [(name, "1")]


# -- writers and rights ------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("shape", sample(1, ["partitioned", "plain"]))
def test_triggers_never_make_a_write_fail(source: Source, shape: str) -> None:
    source.create(SHAPES[shape])
    writes = "INSERT INTO orders VALUES (2, 2); UPDATE orders SET amount = 3; DELETE FROM orders WHERE amount = 3"
    source.run("TRUNCATE orders, app_framework.changes")
    with source.connect() as early:  # its snapshot has the catalogue as it was
        early.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        source.run("ALTER TABLE orders RENAME id TO number")
        early.execute(f"{writes}; COMMIT".encode())
    assert source.run("SELECT DISTINCT key FROM app_framework.changes") == [(None,)]
    failure = source.application("select number as id from orders").fails()
    assert "recorded by column 'id', which no longer exists" in str(failure.analysis)
    for change in ("ALTER TABLE app_framework.changes RENAME key TO other", "DROP TABLE app_framework.changes"):
        source.run(change, writes, f"SET session_replication_role = replica; {writes}; TRUNCATE orders")


def write_without_record(source: Source, writer: psycopg.Connection[Any], statements: str) -> None:
    """Write while the records are locked for longer than the writer waits."""
    with source.connect() as maintenance:
        maintenance.execute("BEGIN; REINDEX TABLE app_framework.changes")
        writer.execute(f"SET lock_timeout = 1; {statements}".encode())
        maintenance.execute("COMMIT")


def await_look(source: Source, context: ApplicationContext, key: int) -> None:
    source.run(f"INSERT INTO orders VALUES ({key}, 0)")
    until(lambda: rows(context, f"FROM orders WHERE id = {key}"))


@pytest.mark.slow
@pytest.mark.promise
def test_a_write_that_the_trigger_cannot_record_arrives(source: Source, full_reads: list[str], tmp_path: Path) -> None:
    """Also if it is committed after the failure was noticed, while the node is stopped and an older writer goes on."""
    source.create()
    application = source.application().properties({"database.path": str(tmp_path / "rows.db")})
    with source.connect() as older, source.connect() as writer:
        older.execute("BEGIN; SELECT pg_current_xact_id()")
        with started(application) as context:
            write_without_record(source, writer, "INSERT INTO orders VALUES (2, 2)")
            until(lambda: source.is_copied(context))
            reads = len(full_reads)
            write_without_record(source, writer, "BEGIN; INSERT INTO orders VALUES (3, 3)")
            until(lambda: len(full_reads) > reads)  # while the writer is later than the end of all snapshots
            await_look(source, context, 1_000)
        writer.execute("COMMIT")
        with started(application) as context:
            until(lambda: source.is_copied(context))
            older.execute("COMMIT")
            await_look(source, context, 1_001)
            reads = len(full_reads)
            await_look(source, context, 1_002)
            assert len(full_reads) == reads


@pytest.mark.slow
def test_triggers_that_hide_their_failures_are_used_until_a_start_replaces_them(source: Source) -> None:
    source.create()
    ((function,),) = source.run("SELECT pg_get_functiondef('app_framework.record_keys'::regproc)")
    source.run(re.sub("PERFORM setval.*", "NULL;", function), "DROP SEQUENCE app_framework.missed_changes")
    with started(source.application().properties({"sql.migrate": "never"})) as context, source.connect() as writer:
        await_look(source, context, 1_000)
        until(lambda: "Run `af migrate`" in str(health(context).details.get("warnings")))
        write_without_record(source, writer, "INSERT INTO orders VALUES (2, 2)")
        with started(source.application()):
            until(lambda: source.is_copied(context) and "warnings" not in health(context).details)
        write_without_record(source, writer, "INSERT INTO orders VALUES (3, 3)")
        until(lambda: source.is_copied(context))


def test_recording_uses_no_transaction_ids_of_its_own(source: Source) -> None:
    """More than 64 subtransactions that write would slow down all snapshots of the server."""
    source.create(SHAPES["partitioned"])
    source.run("UPDATE orders SET amount = 0")
    assert source.run("SELECT count(*), bool_and(xmin = xid(xid)) FROM app_framework.changes") == [(34, True)]


@pytest.mark.slow
@pytest.mark.parametrize("follows", [{}, {"follows": "orders"}])
def test_a_policy_that_hides_rows_is_refused_unless_it_is_accepted(source: Source, follows: dict[str, str]) -> None:
    source.create()
    source.run(
        "CREATE ROLE clerk LOGIN; GRANT USAGE ON SCHEMA public, app_framework TO clerk",
        "GRANT SELECT ON ALL TABLES IN SCHEMA public, app_framework TO clerk",
    )
    address = source.engine.url.set(username="clerk").render_as_string(hide_password=False)
    try:
        with copying(address, source=follows).run() as context:
            until(lambda: source.is_copied(context))
            source.run("ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY small ON orders USING (id < 2)")
            until(lambda: "row-security: apply" in str(health(context).details) or not source.is_copied(context))
            assert source.is_copied(context)
        assert "`row-security: apply`" in " ".join(str(copying(address, source=follows).fails().analysis).split())
        with copying(address, source=follows | {"row-security": "apply"}).run() as context:
            until(lambda: rows(context, "FROM orders") == [(1, 1)])
    finally:
        source.run("DROP OWNED BY clerk; DROP ROLE clerk")


@pytest.mark.acceptance
def test_the_documented_rights_suffice_and_policies_apply(source: Source, caplog: pytest.LogCaptureFixture) -> None:
    source.create()
    source.run(
        "CREATE ROLE analyst LOGIN; GRANT USAGE ON SCHEMA public TO analyst; GRANT SELECT ON orders TO analyst",
        "CREATE PUBLICATION everything FOR ALL TABLES; UPDATE orders SET amount = 0",
        "INSERT INTO app_framework.ended_transactions VALUES (pg_current_xact_id(), now() - interval '2 days')",
    )
    analyst = Source(source.engine.url.set(username="analyst").render_as_string(hide_password=False))
    try:
        with started(analyst.application()) as context:
            until(lambda: "GRANT USAGE ON SCHEMA app_framework" in str(health(context).details))
        source.run("GRANT USAGE ON SCHEMA app_framework TO analyst")
        source.run("GRANT SELECT ON ALL TABLES IN SCHEMA app_framework TO analyst")
        caplog.clear()
        applying = analyst.application().properties({"database.tables.orders.source.row-security": "apply"})
        with started(applying) as context:
            until(lambda: health(context).status == Status.UP)
            assert source.run("SELECT count(*) FROM app_framework.changes") == [(0,)]
            for change in (
                "ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY small ON orders USING (id < 50)",
                "ALTER POLICY small ON orders USING (id < 20 AND amount = 0)",
                "UPDATE orders SET amount = 1 WHERE id = 1",
                "ALTER ROLE analyst BYPASSRLS",
            ):
                source.run(change)
                until(lambda: analyst.is_copied(context))
        assert [
            each.message for each in caplog.records if each.levelno >= logging.WARNING and "took" not in each.msg
        ] == []
    finally:
        source.run("DROP PUBLICATION everything; DROP OWNED BY analyst; DROP ROLE analyst")


@pytest.mark.acceptance
def test_records_from_the_dump_of_a_busier_server_are_ignored(source: Source, full_reads: list[str]) -> None:
    source.create()
    source.run("INSERT INTO app_framework.changes VALUES ('orders', NULL, '4000000000')")
    with started(source.application()) as context:
        for key in (1, 7):
            source.run(f"DELETE FROM orders WHERE id = {key}")
            until(lambda: source.is_copied(context))
    assert len(full_reads) == 1


# -- triggers of version 0.2 -------------------------------------------------------------------------------------------

RELEASED = Path(__file__).with_name("triggers_of_0.2.sql").read_text(encoding="utf-8")
FOUND_BY_RELEASE = (
    "SELECT tgargs FROM pg_trigger WHERE tgrelid = 'orders'::regclass AND starts_with(tgname, 'follow_')"
    " AND tgenabled <> 'D'"
)
"""The query with which nodes of that version look for four triggers, and take the key from the second argument."""


@pytest.mark.slow
@pytest.mark.parametrize("shape", sample(1, ["partitioned", "plain"]))
def test_a_start_upgrades_released_triggers_unless_it_may_not_migrate(source: Source, shape: str) -> None:
    source.run(SHAPES[shape], RELEASED)
    with started(source.application().properties({"sql.migrate": "never"})) as context:
        source.run("DELETE FROM orders WHERE id = 1")
        until(lambda: source.is_copied(context) and "from version 0.2" in str(health(context).details))
        until(lambda: health(context).status == (Status.UP if shape == "plain" else Status.DOWN))
    with started(source.application()) as context:
        source.run("SET session_replication_role = replica; UPDATE part SET amount = 0")
        until(lambda: source.is_copied(context) and health(context).status == Status.UP)
        assert "warnings" not in health(context).details
    assert source.run(FOUND_BY_RELEASE) == [(b"orders\0id\0",)] * 4


@pytest.mark.slow
def test_af_migrate_upgrades_released_triggers_before_it_migrates(source: Source, tmp_path: Path) -> None:
    source.run(PLAIN, RELEASED)
    (tmp_path / "one.py").write_text(
        "from alembic import op\nrevision, down_revision = 'one', None\n\ndef upgrade():\n"
        "    op.alter_column('orders', 'id', new_column_name='number')\n    op.execute('DELETE FROM orders')\n"
    )
    settings = {"sql.url": source.address, "sql.migrations": str(tmp_path), "sql.migrate": "never"}
    with ContextRunner(auto=[SqlAutoConfiguration]).properties(settings).run() as context:
        context.call(context[Migrations].upgrade())
    assert source.run("SELECT key FROM app_framework.changes") == [(None,)]


# -- other servers -----------------------------------------------------------------------------------------------------


@pytest.mark.acceptance
def test_a_standby_yields_each_change_once(full_reads: list[str], caplog: pytest.LogCaptureFixture) -> None:
    with run_server() as first, run_server(copy_of=first, options=("-R",)) as second:
        primary, standby = Source(first.address), Source(second.address)
        primary.create()
        until(lambda: standby.run("SELECT count(*) FROM pg_trigger") == [(5,)])
        with started(standby.application(compare_every="200ms")) as context, primary.connect() as slow:
            slow.execute("BEGIN; INSERT INTO orders VALUES (2, 2)")
            primary.run("INSERT INTO orders VALUES (3, 3)")
            until(lambda: primary.is_copied(context))
            await_agreement(context)
            commits = feed_of(context).state.commits
            await_agreement(context)
            await_agreement(context)
            assert feed_of(context).state.commits == commits
            slow.execute("COMMIT")
            until(lambda: primary.is_copied(context))
    assert len(full_reads) == 1
    assert "old records" not in caplog.text


@pytest.mark.slow
@pytest.mark.promise
def test_a_position_and_its_rows_come_from_one_connection_of_a_pooler() -> None:
    """PgBouncer takes its connections in turn, and each could lead to another standby."""
    with run_server() as first:
        Source(first.address).create()
        with run_server(copy_of=first, options=("-R",)) as second, run_pgbouncer(second.address) as address:
            primary, pooled = Source(first.address), Source(address)
            with pooled.connect() as one, pooled.connect() as other, one.transaction(), other.transaction():
                assert len({client.execute("SELECT pg_backend_pid()").fetchone() for client in (one, other)}) == 2
            with started(pooled.application()) as context, primary.connect() as writer:
                for key in (2, 3):  # a standby would not see the second `nextval`
                    write_without_record(primary, writer, f"INSERT INTO orders VALUES ({key}, 0)")
                    await_look(primary, context, 1_000 + key)
                    until(lambda: primary.is_copied(context))
                assert health(context).status == Status.UP


@pytest.mark.slow
def test_a_standby_that_is_behind_does_not_adopt_the_position_of_another_one() -> None:
    def examine(standby: Source, *earlier: CopiedChanges) -> CopiedChanges:
        with standby.engine.connect() as connection:
            return add_running(connection, read_position(connection)[0], earlier)

    with run_server() as first, ExitStack() as servers:
        primary = Source(first.address)
        primary.create()
        ahead, behind = (
            Source(servers.enter_context(run_server(copy_of=first, options=("-R",))).address) for _ in "ab"
        )
        with primary.connect() as slow:
            slow.execute("BEGIN; INSERT INTO orders VALUES (2, 2)")
            primary.run("INSERT INTO orders VALUES (3, 3)")
            until(lambda: behind.run("SELECT id FROM orders WHERE id = 3"))
            behind.run("SELECT pg_wal_replay_pause()")
            until(lambda: behind.run("SELECT pg_get_wal_replay_pause_state()") == [("paused",)])
            slow.execute("COMMIT")
        until(lambda: ahead.run("SELECT id FROM orders WHERE id = 2"))
        assert examine(behind, examine(ahead)).snapshot == examine(behind).snapshot


@pytest.mark.acceptance
@pytest.mark.parametrize("shape", ["plain", "partitioned"])
def test_a_logical_subscriber_can_be_followed(shape: str) -> None:
    with run_server("wal_level = logical") as server, fresh_database(server.address) as address:
        publisher, subscriber = Source(server.address), Source(address)
        publisher.run(PLAIN, "CREATE PUBLICATION shop FOR TABLE orders")
        publisher.run("SELECT pg_create_logical_replication_slot('shop', 'pgoutput')")
        subscriber.create(f"{SHAPES[shape]}; DELETE FROM orders")
        with started(subscriber.application()) as context:
            subscriber.run(
                f"CREATE SUBSCRIPTION shop CONNECTION '{server.address}' PUBLICATION shop WITH (create_slot = off)"
            )
            for change in (
                "SELECT 1",
                "UPDATE orders SET id = 500 WHERE id = 1",
                "DELETE FROM orders WHERE id < 50",
                "TRUNCATE orders",
            ):
                publisher.run(change)
                until(lambda: publisher.is_copied(context))
            subscriber.run("ALTER TABLE orders ENABLE TRIGGER USER")
            until(lambda: "as it is for its subscription" in str(health(context).details.get("reason")))
        subscriber.run("DROP SUBSCRIPTION shop")


# -- char(n) -----------------------------------------------------------------------------------------------------------

PADDED = """
    CREATE TABLE orders (id char(4) PRIMARY KEY, country char(3));
    INSERT INTO orders VALUES ('a', 'AT'), ('b', 'USA'), ('c', '')"""
UNPADDED = "select id::text, country::text from orders"


@pytest.mark.slow
@pytest.mark.parametrize("follows", [False, True])
def test_a_copy_has_no_padding(source: Source, follows: bool) -> None:
    source.create(PADDED)
    with (source.application() if follows else copying(source.address)).run() as context:
        until(lambda: source.is_copied(context, UNPADDED))
        source.run("UPDATE orders SET country = 'DE' WHERE id = 'a'; DELETE FROM orders WHERE id = 'b'")
        until(lambda: source.is_copied(context, UNPADDED))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "expected_reads"), [("char(3)", 2), ("text", 1)])
def test_only_a_copy_with_stored_padding_is_read_whole_and_only_once(
    source: Source,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    full_reads: list[str],
    kind: str,
    expected_reads: int,
) -> None:
    source.create(f"CREATE TABLE orders (id int PRIMARY KEY, country {kind}); INSERT INTO orders VALUES (1, 'AT')")
    application = source.application().properties({"database.path": str(tmp_path / "rows.db")})
    write_receipt = following_feed.FollowingFeed.write_receipt

    def write_former_receipt(feed: following_feed.FollowingFeed, position: dict[str, object]) -> object:
        return write_receipt(feed, {key: value for key, value in position.items() if key != "is_unpadded"})

    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("app_framework.sql.copying.table_query._select_for_csv", lambda name, _: name)
        earlier_release.setattr(following_feed.FollowingFeed, "write_receipt", write_former_receipt)
        with started(application) as context:
            assert source.is_copied(context)
    for number in (2, 3):
        source.run(f"INSERT INTO orders VALUES ({number}, 'AT')")
        with started(application) as context:
            until(lambda: source.is_copied(context, "select id, country::text from orders"))
    assert len(full_reads) == expected_reads
