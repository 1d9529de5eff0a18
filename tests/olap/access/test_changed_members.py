"""A cube finds every reader whose rows a commit has changed, and hardly any other."""

import asyncio
import random

import pytest

from app_framework.database import Database, DatabaseLimits, Delete, Insert, Table
from app_framework.database.errors import OverloadedError
from app_framework.database.model.changes import Condition
from app_framework.database.versions import holds
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.access import changed_members
from app_framework.olap.freshness import confirm_same_rows, find_own_rows
from app_framework.security.cube_rules import ReadablePart

TABLES = [
    Table("orders", columns={"id": "int", "shop": "int", "customer": "int", "product": "int", "day": "int"}, key="id"),
    Table("customers", columns={"id": "int", "account": "int", "name": "text"}, key="id"),
    Table("accounts", columns={"id": "int", "tenant": "text"}, key="id"),
    Table("owners", columns={"product": "int", "since": "int", "owner": "text"}, key=["product", "since"]),
    Table("notes", columns={"id": "int"}),
]
REFERENCES = [
    "orders.customer -> customers.id",
    "customers.account -> accounts.id",
    "orders.(product, day) -> owners.(product, latest(since))",
]
SALES = CubeDefinition.of(
    "sales",
    base="orders",
    dimensions={
        "Order": [{"order": "orders.id"}],
        "Shop": ["shop"],
        "Name": ["customers.name"],
        "Tenant": ["accounts.tenant"],
        "Owner": ["owners.owner"],
        "Loud": [{"loud": "upper(accounts.tenant)"}],
    },
    measures={"n": {"count": "*"}},
)
EVERYTHING = CubeQuery(["n"], ["order", "shop", "name", "tenant", "owner"])
RULES = [
    *([{"shop": [shop]}] for shop in range(3)),
    *([{level: [name]}] for level in ("tenant", "owner") for name in "abc"),
    [{"name": ["a", None], "tenant": ["a", "b"]}],
    [{"shop": [2]}, {"owner": ["c"]}],
]


@pytest.fixture
def cube():
    with Database.open(tables=TABLES, references=REFERENCES, limits=DatabaseLimits(versions_kept=2)) as database:
        yield Cube.of(SALES, database)


def restrict(cube, *alternatives):
    reader = cube.readable(ReadablePart(alternatives))
    find_own_rows(reader, EVERYTHING)
    return reader


def put(cube, table, **row):
    return cube.database.commit([Insert(table, [row])]).version


def delete(cube, table, condition):
    return cube.database.commit([Delete(table, Condition(condition))]).version


def find_last_changes(*readers):
    async def find(reader):
        own = find_own_rows(reader, EVERYTHING)
        await own.catch_up(reader.database.version)
        return own.find_last_change(reader.database.version)

    return [asyncio.run(find(reader)) for reader in readers]


def commit_anything(cube, chance):
    table = chance.choice(["orders", "orders", "customers", "accounts", "owners"])
    if chance.random() < 0.25:
        return delete(cube, table, f"{'product' if table == 'owners' else 'id'} = {chance.randrange(3)}")
    row = {}
    for name, column in cube.database.tables[table].columns.items():
        row[name] = chance.choice("abc") if column.type.family == "text" else chance.randrange(3)
    if table == "orders":
        row["id"] = chance.randrange(6)
    return put(cube, table, **row)


def passes(fact, where):
    return all(fact[level] in members for level, members in where.items())


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(2, 12))])
def test_no_generated_change_is_missed(cube, seed):
    chance = random.Random(seed)
    readers = [restrict(cube, *rule) for rule in RULES]
    seen = [[] for _ in readers]
    changed = [0] * len(readers)
    spared = 0
    for _ in range(40):
        before = cube.database.version
        for _ in range(chance.choice([1, 1, 2, 6])):
            version = commit_anything(cube, chance)
            facts = [dict(zip(EVERYTHING.levels, row, strict=False)) for row in cube.query_sync(EVERYTHING).rows]
            for place, rule in enumerate(RULES):
                rows = [fact for fact in facts if any(passes(fact, where) for where in rule)]
                if rows != seen[place]:
                    seen[place] = rows
                    changed[place] = version
        found = find_last_changes(*readers)
        assert [rule for rule, last, real in zip(RULES, found, changed, strict=True) if last < real] == []
        spared += sum(last <= before for last in found)
    assert spared > 50


@pytest.mark.promise
def test_a_row_counts_for_every_member_that_it_had_between_two_searches(cube):
    put(cube, "accounts", id=1, tenant="a")
    put(cube, "customers", id=1, account=1)
    put(cube, "orders", id=1, shop=1, customer=1)
    start = cube.database.version
    guest, visited, other = restrict(cube, {"tenant": "b"}), restrict(cube, {"shop": 2}), restrict(cube, {"shop": 3})
    put(cube, "accounts", id=1, tenant="b")
    moved_back = put(cube, "accounts", id=1, tenant="a")
    put(cube, "orders", id=2, shop=2)
    deleted = delete(cube, "orders", "id = 2")
    for number in range(3):  # more than the retained versions
        put(cube, "orders", id=3, shop=4, day=number)
    put(cube, "notes", id=1)
    assert find_last_changes(guest, visited, other) == [moved_back, deleted, start]


@pytest.mark.promise
@pytest.mark.parametrize(
    "rule",
    [
        [{}],
        [{"shop": {"not": [1]}}],
        [{"tenant": ["a", None]}],
        [{"loud": "A"}],
        [{"shop": 1}, {"tenant": {"prefix": "a"}}],
    ],
)
def test_a_rule_without_a_list_of_plain_members_has_no_own_rows(cube, rule):
    assert find_own_rows(restrict(cube, *rule), EVERYTHING) is None


@pytest.mark.promise
@pytest.mark.parametrize("doubt", ["too many members", "lost version", "error"])
def test_in_doubt_everybody_has_changed(cube, monkeypatch, doubt):
    put(cube, "orders", id=1, shop=1)
    bystander = restrict(cube, {"shop": 9})
    if doubt == "too many members":
        monkeypatch.setattr(changed_members, "MEMBERS_MAX", 2)
    elif doubt == "lost version":
        monkeypatch.setattr(holds, "HELD_ROWS_MAX", 0)
    else:
        monkeypatch.setattr(changed_members._SearchWriter, "write", lambda self: "FROM nowhere")
    for shop in range(2, 7):
        version = put(cube, "orders", id=1, shop=shop)
    assert find_last_changes(bystander) == [version]
    monkeypatch.undo()
    put(cube, "orders", id=1, shop=1)
    assert find_last_changes(bystander) == [version]


def test_a_full_queue_wakes_nobody(cube, monkeypatch):
    start = put(cube, "orders", id=1, shop=1)
    bystander = restrict(cube, {"shop": 9})
    put(cube, "orders", id=1, shop=2)

    def refuse_once(*_):
        monkeypatch.undo()
        raise OverloadedError(1)

    monkeypatch.setattr(Database, "submit_job", refuse_once)
    assert find_last_changes(bystander) == [start]


@pytest.mark.promise
def test_a_result_stays_valid_only_while_the_rows_of_its_reader_are_the_same(cube):
    first, second = restrict(cube, {"shop": 1}), restrict(cube, {"shop": 2})
    old = cube.versions()
    put(cube, "orders", id=1, shop=1)

    def is_valid(reader, query=EVERYTHING):
        return asyncio.run(confirm_same_rows(reader, query, old, cube.versions()))

    assert [is_valid(first), is_valid(second), is_valid(cube)] == [False, True, False]
    assert not is_valid(second, CubeQuery(["n"], branch="plan"))


@pytest.mark.promise
@pytest.mark.parametrize(
    ("table", "row"),
    [("orders", {"customer": 2}), ("customers", {"account": 2}), ("accounts", {"tenant": "b"})],
    ids=["fact", "customer", "account"],
)
def test_a_fact_that_moves_to_another_tenant_is_a_change_for_both(cube, table, row):
    accounts = [{"id": 1, "tenant": "a"}, {"id": 2, "tenant": "b"}]
    customers = [{"id": 1, "account": 1}, {"id": 2, "account": 2}]
    cube.database.commit([Insert("accounts", accounts), Insert("customers", customers)])
    start = put(cube, "orders", id=1, customer=1)
    readers = [restrict(cube, {"tenant": tenant}) for tenant in "abc"]
    moved = put(cube, table, id=1, **row)
    assert find_last_changes(*readers) == [moved, moved, start]
