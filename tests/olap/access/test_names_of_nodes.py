"""Only the nodes that a user may read decide whether a node of a tree gets its key appended."""

import asyncio
import json
from contextlib import contextmanager

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.security.cube_rules import ReadablePart

TABLES = {
    "accounts": {"key": "id", "columns": {"id": "int", "parent": "int", "title": "text"}},
    "postings": {"columns": {"tenant": "text", "site": "text", "account": "int", "amount": "int"}},
}
REFERENCES = ["postings.account -> accounts.id"]
CUBE = {
    "dimensions": {
        "Tenant": ["tenant"],
        "Site": ["site"],
        "Account": {"tree": "accounts", "parent": "parent", "levels": 2, "name": "title"},
    },
    "measures": {"booked": {"sum": "amount"}, "fees": {"filter": "booked", "where": {"Account": "Fees (5)"}}},
    "aggregates": [["tenant", "account_1", "account_2"]],
}
ACCOUNTS = [
    *[(1, None, "Costs"), (2, 1, "Rent"), (3, 1, "Other"), (4, 1, "Other"), (5, 1, "Fees"), (6, 1, "Cash (6)")],
    *[(11, None, "Costs"), (12, 11, "Rent"), (15, 11, "Fees"), (16, 11, "Cash (16)")],
]
ROWS = {
    "accounts": [dict(zip(("id", "parent", "title"), row, strict=True)) for row in ACCOUNTS],
    "postings": [
        {"tenant": "ab"[id_ > 10], "site": "xy"[id_ % 2], "account": id_, "amount": id_}
        for id_, parent, _ in ACCOUNTS
        if parent
    ],
}
OF_A = ReadablePart(({"tenant": "a"},))
# `Other` is ambiguous among her own nodes, and the model names `Fees (5)`.
SEEN_BY_A = [
    ("Costs", name, id_)
    for name, id_ in [("Cash (6)", 6), ("Fees (5)", 5), ("Other (3)", 3), ("Other (4)", 4), ("Rent", 2)]
]


def assert_own_names(whole, wait):
    own = whole.readable(OF_A)

    def ask(levels=(), measure="booked", cube=own, **more):
        return wait(cube.query(CubeQuery([measure], levels, **more))).rows

    assert ask(["account_1", "account_2"]) == SEEN_BY_A
    assert (
        ask(["account_2"], where={"Account": "Rent"})
        == ask(["account_2"], where={"account_2": "Rent"})
        == [("Rent", 2)]
    )
    assert ask(measure="fees") == [(5,)]
    assert ("Rent (2)", 2) in ask(["account_2"], cube=whole), "users without a rule keep their members"
    # A saved filter has the key. It must work for any node, or its refusal would show that the name is not shared.
    assert ask(["account_2"], where={"account_2": "Rent (2)"}) == [("Rent (2)", 2)]
    assert ask(where={"Account": "Cash (6) (6)"}) == [(6,)]
    for filtered in ("Account", "account_2"):
        for name, value in [("Rent", 2), ("Rent (2)", 2), ("Cash (6) (6)", 6), ("Rent (12)", None)]:
            defined = {"own": {"filter": "booked", "where": {filtered: name}}}
            assert ask(measure="own", define=defined) == [(value,)], (filtered, name)
    with pytest.raises(QueryError, match=r"no node 'Rent \(12\)'"):
        ask(where={"Account": "Rent (12)"})
    assert wait(own.members("account_1")) == ("Costs",)
    cell = Drillthrough({"account_2": "Rent"}, columns=["Account.Account.account_1", "amount"])
    with wait(own.drillthrough(cell)) as rows:
        assert [*map(tuple, rows)] == [("Costs", 2)]


@contextmanager
def open_books():
    with Database.open(
        tables=[Table(name, **body) for name, body in TABLES.items()], references=REFERENCES
    ) as database:
        database.commit([Insert(name, rows) for name, rows in ROWS.items()])
        cube = Cube.of(CubeDefinition.of("books", base="postings", **CUBE), database)
        yield cube
        cube.close()


def start_world(distribution):
    model = {
        "database": {"tables": TABLES, "references": REFERENCES},
        "schemas": {"Books": {"base": "postings", "cubes": {"books": CUBE}}},
    }
    for site in "xy":
        node = distribution.data_node(site, yaml=json.dumps(model), cube="books")
        node.insert("accounts", ROWS["accounts"])
        node.insert("postings", [row for row in ROWS["postings"] if row["site"] == site])
    return distribution.query_node("world", {"app": ["site"]})


@pytest.mark.promise
def test_the_nodes_of_another_tenant_rename_none():
    with open_books() as cube:
        cube.aggregates.advise().result()
        assert_own_names(cube, asyncio.run)


def test_a_name_follows_the_rows_of_the_user():
    with open_books() as cube:
        own = cube.readable(OF_A)
        assert ("Rent", 2) in own.query_sync(CubeQuery(["booked"], ["account_2"])).rows
        before = cube.database.version
        cube.database.commit([Insert("postings", [{"tenant": "a", "account": 12, "amount": 0}])])
        assert ("Rent (2)", 2) in own.query_sync(CubeQuery(["booked"], ["account_2"])).rows
        assert ("Rent", 2) in own.query_sync(CubeQuery(["booked"], ["account_2"], version=before)).rows


@pytest.mark.slow
def test_all_data_cubes_of_a_query_cube_use_the_same_names(distribution):
    world = start_world(distribution)
    assert_own_names(world.cube, world.wait)
