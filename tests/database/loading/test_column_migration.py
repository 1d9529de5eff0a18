"""A table with written rows gets new columns and wider types at the start."""

import json
import subprocess
import sys
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

import pytest

from app_framework import Application
from app_framework.database import Database, Insert, ModelError, Source, Table


@pytest.fixture
def start(tmp_path):
    def start(*others, source=None, **columns):
        return Database.open(tmp_path / "t.duckdb", tables=[Table("t", source, "id", columns), *others])

    return start


def write(database, branch="master", **row):
    return database.commit([Insert("t", [row])], branch=branch).version


def read(database, **at):
    def job(cursor):
        return database.read(cursor, lambda view: cursor.rows(f"FROM {view.sources.get('t', 't')} ORDER BY 1"), **at)

    return database.submit_job(job).result()


def test_versions_and_branches_are_migrated_with_the_table(start):
    with start(id="int", n="int") as database:
        first = write(database, id=1, n=1)
        write(database, id=1, n=2)
        database.create_branch("plan").result()
        write(database, "plan", id=2, n=3)
    with start(id="bigint", note="text", n="decimal(12,2)") as database:
        assert read(database, version=first) == [(1, None, 1)]
        write(database, "plan", id=2**40, note="new", n=0.5)
        assert read(database) == [(1, None, 2)]
        merged = database.fast_forward("plan").result().version
        write(database, id=2**40, note="newer", n=7)
        assert read(database, version=merged) == [(1, None, 2), (2, None, 3), (2**40, "new", 0.5)]
        assert read(database)[2:] == [(2**40, "newer", 7)]


WIDER = [
    ("uinteger", "bigint", 2**32 - 1, 2**32 - 1),
    ("int", "double", -(2**31), -(2**31)),
    ("bigint", "decimal(21,2)", 2**63 - 1, 2**63 - 1),
    ("decimal(4,2)", "decimal(5,3)", Decimal("99.99"), Decimal("99.99")),
    ("float", "double", 0.5, 0.5),
    ("date", "timestamp", date(2025, 1, 2), datetime.fromisoformat("2025-01-02")),
    ("enum('a', 'b')", "enum('c', 'b', 'a')", "a", "a"),
    ("enum('a')", "text", "a", "a"),
    ("uuid", "text", UUID(int=1), str(UUID(int=1))),
    ("int[]", "double[]", [1], [1]),
    ("date", "boolean", None, None),
]
EXACT = [
    ("int", "text", 8010, "8010"),
    ("text", "int", "-12", -12),
    ("text", "date", "2025-01-02", date(2025, 1, 2)),
    ("text", "timestamp", "2025-01-02T10:30:00.000", datetime.fromisoformat("2025-01-02T10:30")),
    ("text", "timestamp", "2025-01-02", datetime.fromisoformat("2025-01-02")),
    ("text", "decimal(9,2)", "1.5", Decimal("1.5")),
    ("text", "decimal(2,2)", "0.5", Decimal("0.5")),
    ("text", "double", "100", 100),
    ("text", "uuid", str(UUID(int=255)).upper(), UUID(int=255)),
    ("text", "enum('a')", "a", "a"),
    ("bigint", "decimal(9,2)", 7, 7),
    ("bigint", "double", 2**53, 2**53),
    ("double", "decimal(38,20)", 0.1, Decimal("0.1")),
    ("timestamp", "date", "2025-01-02T00:00:00", date(2025, 1, 2)),
    ("double[]", "float[]", [0.5], [0.5]),
]
LOSSY = [
    ("bigint", "int", 2**40),
    ("int", "ubigint", -1),
    ("int", "boolean", 2),
    ("bigint", "double", 2**53 + 1),
    ("int", "decimal(4,2)", 100),
    ("decimal(4,2)", "int", 1.5),
    ("double", "decimal(9,2)", 0.125),
    ("text", "int", "01070"),
    ("text", "int", "1.5"),
    ("text", "double", "0.12345678901234567891"),
    ("text", "date", "2025-01-02T10:00:00"),
    ("text", "timestamp", "2025-01-02T10:00:00+02:00"),
    ("timestamp", "date", "2025-01-02T10:00:00"),
    ("text", "enum('a')", "b"),
    ("double[]", "float[]", [0.1]),
]


def pick(changes, position):
    return {f"c{number}": change[position] for number, change in enumerate(changes)}


@pytest.mark.slow
def test_wider_types_keep_all_values(start):
    with start(id="int", **pick(WIDER, 0)) as database:
        write(database, id=1, **pick(WIDER, 2))
    with start(id="int", **pick(WIDER, 1)) as database:
        assert read(database) == [(1, *pick(WIDER, 3).values())]


@pytest.mark.slow
def test_other_types_are_accepted_if_they_hold_all_values_and_a_failed_start_restores_these(start, tmp_path):
    with start(id="int", **pick(EXACT, 0)) as database:
        write(database, id=1, **pick(EXACT, 2))
        database.create_branch("plan").result()
        write(database, "plan", id=2, **pick(EXACT, 2))
        before = read(database, branch="plan")
    converted = Table("t", key="id", columns={"id": "int", **pick(EXACT, 1)})
    Database.open(tmp_path / "t.duckdb", tables=[converted], provisional=True).close()
    with start(id="int", **pick(EXACT, 0)) as database:
        assert read(database, branch="plan") == before
    with start(**converted.columns) as database:
        database.fast_forward("plan").result()
        assert read(database) == [(key, *pick(EXACT, 3).values()) for key in (1, 2)]


@pytest.mark.slow
def test_a_refusal_counts_the_values_that_do_not_fit_and_correcting_them_is_enough(start):
    with start(id="int", zip="text") as database:
        for key, code in enumerate(["8010", "n/a", "n/a"]):
            write(database, id=key, zip=code)
        database.create_branch("plan").result()
        write(database, "plan", id=9, zip="x")
    with pytest.raises(ModelError, match=r"3 of its values, such as 'n/a'.* in master and the branches 'plan'"):
        start(id="int", zip="int")
    with start(id="int", zip="text") as database:
        database.delete_branch("plan").result()
        write(database, id=1, zip="1")
        corrected = write(database, id=2, zip="2")
    with start(id="int", zip="int") as database:
        assert database.versions == (corrected,)
        assert read(database) == [(0, 8010), (1, 1), (2, 2)]


@pytest.mark.slow
def test_an_unwritten_table_reads_a_new_type_from_its_files(start, tmp_path):
    (tmp_path / "t.csv").write_text("id,zip\n1,01070\n")
    source = Source.of(csv=tmp_path / "t.csv", reload="if-changed")
    start(source=source, zip="int").close()
    with start(source=source, zip="text") as database:
        assert read(database) == [(1, "01070")]


@pytest.mark.slow
def test_other_types_are_refused_even_if_only_a_branch_has_values(start):
    with start(id="int", **pick(LOSSY, 0)) as database:
        database.create_branch("plan").result()
        write(database, "plan", id=1, **pick(LOSSY, 2))
    with pytest.raises(ModelError, match="To keep the rows, declare it as bigint again") as raised:
        start(id="int", **pick(LOSSY, 1))
    assert [problem.path[-1] for problem in raised.value.problems] == [*pick(LOSSY, 0)]


@pytest.mark.slow
def test_a_refused_start_changes_no_column(start, caplog):
    with start(id="int", day="date") as database:
        write(database, id=1, day="9999-12-31")
    with pytest.raises(ModelError, match="neither a source nor columns"):
        start(Table("other"), id="bigint", day="date", note="text")
    with pytest.raises(ModelError, match="The table is unchanged"):
        start(id="bigint", day="timestamp_ns")
    with pytest.raises(ModelError, match=r"`sold: {type: date, renamed-from: day}`.*`day: date`"):
        start(id="int", sold="date")
    with start(id="int") as database:
        assert read(database) == [(1, date(9999, 12, 31))]
    assert "keeps column 'day'" in caplog.text


@pytest.mark.slow
def test_a_loaded_table_gets_an_empty_column_only_if_a_reload_would_lose_rows(start, tmp_path):
    (tmp_path / "t.csv").write_text("id,n\n1,2\n")
    source = Source.of(csv=tmp_path / "t.csv", reload="never")
    start(source=source).close()
    with pytest.raises(ModelError, match="discard=t"):
        start(source=source, note="text")
    with start(source=source, n="decimal(21,2)") as database:
        write(database, id=2, n=0.5)
    with start(source=source, note="text") as database:
        assert read(database) == [(1, 2, None), (2, 0.5, None)]


CRASH = """
import os
from app_framework.database import Database, Insert, Table
columns = {"id": "bigint", "note": "text", "n": "double"}
database = Database.open("t.duckdb", tables=[Table(name, key="id", columns=columns) for name in "tu"])
database.commit([Insert(name, [{"id": 2, "note": "new", "n": 0.5}]) for name in "tu"])
os._exit(0)
"""


@pytest.mark.processes
def test_a_migration_survives_a_crash(start, tmp_path):
    with start(Table("u", columns={"id": "int", "n": "int"}), id="int", n="int") as database:
        write(database, id=1, n=1)
    subprocess.run([sys.executable, "-c", CRASH], cwd=tmp_path, check=True)
    with start() as database:
        assert read(database) == [(1, None, 1), (2, "new", 0.5)]
        assert database.query("FROM u") == [(2, "new", 0.5)]


@pytest.fixture
def configure(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def configure(table, **more):
        cube = {"dimensions": {"R": ["region"], "I": ["id"]}, "measures": {"total": {"sum": "amount"}}}
        schemas = {"S": {"base": "sales", "cubes": {"sales": cube}}}
        database = {"path": "shop.duckdb", "tables": {"sales": table}}
        (tmp_path / "application.yml").write_text(json.dumps({"database": database, "schemas": schemas, **more}))

    return configure


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "path"),
    [
        ({"documents": "Shop/Sales"}, "/databases/Shop/docs/Sales/1"),
        ({"table": "entries"}, "/tables/entries/entries/1"),
    ],
)
def test_a_new_column_of_a_followed_source_has_the_values_of_old_rows(distribution, configure, source, path):
    table = {"source": source, "columns": {"id": "text", "region": "text", "amount": "int"}}
    configure(table, documents={"databases": {"Shop": {}}})
    (node,) = distribution.cluster(Application("shop"), nodes=1)
    sale = {"region": "n", "amount": 1, "channel": "web"}
    node.client.put(path, json={"value": sale} if "table" in source else sale).raise_for_status()
    distribution.advance(5)
    distribution.stop(node)
    table["columns"]["channel"] = "text"
    configure(table, documents={"databases": {"Shop": {}}})
    distribution.start(node)
    distribution.advance(15)
    assert node.client.post("/cubes/sales/drillthrough", json={"columns": ["channel"]}).json()["rows"] == [["web"]]


@pytest.mark.slow
def test_a_cluster_is_read_and_written_while_it_is_migrated_node_by_node(distribution, configure):
    world = {"applications": {"shop": {"distributing-levels": ["region"]}}}
    cubes = {"data-cubes": {"sales": {"application": "shop"}}, "query-cubes": {"world": world}}
    configure({"key": "id", "columns": {"id": "int", "region": "text", "amount": "int"}}, distribution=cubes)
    nodes = distribution.cluster(Application("shop"), nodes=2)

    def send(node, to="/cubes/world", **values):
        rows = [{"id": i, "region": "ns"[i], **values} for i in (0, 1) if to != "/database" or node is nodes[i]]
        return node.client.post(f"{to}/tables/sales/rows", json=rows).status_code

    for node in nodes:
        assert send(node, "/database", amount=1) == 200
    columns = {"id": "bigint", "channel": "text", "region": "text", "amount": "decimal(12,2)"}
    configure({"key": "id", "columns": columns}, distribution=cubes)
    for migrated in nodes:
        distribution.stop(migrated)
        distribution.start(migrated)
        distribution.advance(5)
        for amount, node in enumerate(nodes, 2):
            assert send(node, amount=amount) == 200
            if migrated is nodes[0]:
                assert send(node, amount=9, channel="web") == send(node, amount=0.5) == 400
            answer = node.client.post("/cubes/world/query", json={"measures": ["total"], "levels": ["id"]}).json()
            assert [Decimal(total) for _, total in answer["rows"]] == [amount, amount]
            assert not answer["partial"]
    assert send(nodes[0], amount=0.5, channel="web") == 200


@pytest.mark.slow
def test_two_spellings_of_a_key_in_master_and_in_a_following_branch_are_not_merged(tmp_path):
    def open_with(kind):
        return Database.open(tmp_path / "k.duckdb", tables=[Table("t", key="id", columns={"id": kind})])

    with open_with("text") as database:
        database.commit([Insert("t", [{"id": "1.1"}, {"id": "2.50"}])])
        database.create_branch("offer", follow=True).result()
        database.commit([Insert("t", [{"id": "1.10"}])], branch="offer")
    with pytest.raises(ModelError, match=r"2 of its values, such as '1\.1'"):
        open_with("decimal(9,2)")
