"""A node stores only its parts of a placed table, and loads them again when they change."""

import hashlib
from dataclasses import replace

import pytest

from app_framework.database import Database, Insert, Source, Table
from app_framework.database.errors import ModelError, ReadOnlyTableError
from app_framework.database.model.parts import Layout, TableParts
from app_framework.files.settings import FileSettings


def place(node, nodes="abc", by=("id",)):
    layout = Layout(tuple(nodes), 2)
    return TableParts(layout, layout.list_parts(node), by, "its CSV files", is_followed=False, digest="")


def find_part(text, count):
    return int(hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()[:8], 16) % count + 1


@pytest.fixture
def orders(tmp_path):
    (tmp_path / "orders.csv").write_text("id,amount\n" + "".join(f"{n},1\n" for n in range(60)))
    return Table("orders", Source.of(csv=tmp_path / "orders.csv"), key="id")


def test_the_hash_is_fixed_and_the_same_in_wider_types():
    uuid = "0a000000-0000-0000-0000-00000000000b"
    cases = [
        ("2000000000", "2000000000", ["int", "bigint", "hugeint", "decimal(12,0)", "decimal(20,4)", "double"]),
        ("-100", "-100", ["tinyint", "float", "decimal(5,2)"]),
        ("'-0.0'", "0", ["int", "decimal(2,2)", "decimal(5,2)", "float", "double"]),
        ("-0.5", "-0.5", ["decimal(1,1)", "decimal(9,4)"]),
        ("0.1::float", "0.10000000149011612", ["float", "double"]),
        ("'1970-01-02'", "86400000000", ["date", "timestamp_s", "timestamp_ms", "timestamp", "timestamp_ns"]),
        ("'1970-01-02 01:00:00+01'", "86400000000", ["timestamptz"]),
        (f"'{uuid}'", uuid, ["uuid", "varchar"]),
        ("'é'", "é", ["enum('é')", "varchar"]),
        ("[1, 20]", "1;20", ["int[]", "double[]"]),
        ("NULL", "", ["int", "varchar", "date", "double"]),
    ]
    parts = place("", nodes=map(str, range(30_000)), by=())
    with Database.open() as database:
        for value, text, types in cases:
            for row in (f"SELECT CAST({value} AS {kind}) AS id" for kind in types):
                part = parts.write_part({"id": database.describe(row)[0]})
                assert database.query(f"SELECT {part} FROM ({row})") == [(find_part(text, 30_000),)], row


@pytest.mark.slow
def test_a_stored_table_follows_every_change_of_its_placement(orders, tmp_path):
    for parts in (None, place("a"), place("a"), place("b"), place("b", "abcd"), place("x"), None):
        with Database.open(tmp_path / "db", tables=[replace(orders, parts=parts)]) as database:
            own = [(n,) for n in range(60) if not parts or find_part(str(n), len(parts.layout.nodes)) in parts.own]
            assert database.query("SELECT id FROM orders ORDER BY id") == own


@pytest.mark.slow
@pytest.mark.parametrize("branch", ["master", "plan"])
def test_placing_a_table_never_drops_written_rows(orders, tmp_path, branch):
    with Database.open(tmp_path / "db", tables=[orders]) as database:
        if branch != "master":
            database.create_branch(branch).result()
        database.commit([Insert("orders", [{"id": 99}])], branch=branch)
        version = database.version
    with pytest.raises(ModelError, match="written rows" if branch == "master" else "branch 'plan'"):
        Database.open(tmp_path / "db", tables=[replace(orders, parts=place("a"))])
    with Database.open(tmp_path / "db", tables=[orders]) as database:
        assert database.version == version

    reloaded = replace(orders, source=replace(orders.source, reload="on-start"), parts=place("a"))
    if branch != "master":
        with pytest.raises(ModelError, match=r"discard=orders@plan$"):
            Database.open(tmp_path / "db", tables=[reloaded])
        with Database.open(tmp_path / "db") as database:
            database.delete_branch(branch).result()
    else:
        with pytest.raises(ModelError, match=r"discard=orders$"):
            Database.open(tmp_path / "db", tables=[reloaded])
    with Database.open(tmp_path / "db", tables=[reloaded], discard=["orders"]) as database:
        assert "parts 1, 3 of 3" in repr(database.tables["orders"])
        with pytest.raises(ReadOnlyTableError, match="Write to its source: its CSV files"):
            database.commit([Insert("orders", [{"id": 99}])])


@pytest.mark.slow
def test_the_same_file_read_in_another_way_has_another_digest(orders):
    def read_digest(**changes):
        with Database.open(tables=[replace(orders, parts=place("a"), **changes)]) as database:
            return database.tables["orders"].parts.digest

    assert read_digest() == read_digest(columns={"id": "decimal(30,2)"}) != read_digest(columns={"id": "varchar"})
    assert read_digest() != read_digest(settings=FileSettings(null_values=("none",)))
