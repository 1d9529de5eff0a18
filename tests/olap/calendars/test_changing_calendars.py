"""A result along time depends on the model and the rows of its version, not on the rows at the start."""

import json
import random
from datetime import date, timedelta

import pytest

from app_framework import Application
from app_framework.database import Database, DatabaseLimits, Insert, ModelError, Table
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, delete_where
from app_framework.olap.execution.dated_members import MemberReader
from app_framework.security.cube_rules import ReadablePart

DAYS = [date(2025, 1, 1) + timedelta(n) for n in range(120)]
TABLES = {
    "sales": {"key": "id", "columns": {"id": "int", "k": "int", "shop": "text", "v": "int"}},
    "jours": {"key": "k", "columns": {"k": "int", "d": "date", "season": "text"}},
}
REFERENCES = ["sales.k -> jours.k"]
MODEL = {
    "dimensions": {
        "Time": {"date": "jours.d", "levels": ["year", "month", "date"]},
        "Season": ["jours.season"],
        "Shop": ["shop"],
    },
    "measures": {
        "total": {"sum": "v"},
        "to_date": {"cumulative": "total", "level": "date", "partition": "year"},
        "stock": {"closing": "total", "level": "date"},
    },
}
SPRING = {"measures": ["to_date"], "levels": ["year", "month"], "where": {"season": "spring"}}
AS_CALENDAR, AS_ORDERS = [3, 4], [1, 2]


def spell(day):
    return int(f"{day:%Y%m%d}")


def list_rows(key=spell):
    return {
        "jours": [{"k": key(day), "d": str(day), "season": "spring" if day.month > 2 else "winter"} for day in DAYS],
        "sales": [{"id": day.month, "k": key(day), "shop": "N", "v": 1} for day in DAYS if day.day == 1],
    }


def fill(database, key=spell, branch="master"):
    return database.commit([Insert(*each) for each in list_rows(key).items()], branch=branch).version


def build(database, **more):
    return Cube.of(CubeDefinition.of("c", base="sales", **MODEL, **more), database)


def ask(cube, **more):
    return [row[-1] for row in cube.query_sync(CubeQuery(**SPRING | more)).rows]


@pytest.fixture
def database():
    tables = [Table(name, **table) for name, table in TABLES.items()]
    with Database.open(tables=tables, references=REFERENCES, limits=DatabaseLimits(pool_size=1)) as database:
        yield database


@pytest.mark.slow
def test_each_version_and_branch_has_the_calendar_of_its_own_rows(database):
    early = build(database)
    part = early.readable(ReadablePart(hide=frozenset({"stock"})))
    database.create_branch("plan").result()
    fill(database, branch="plan")
    filled = fill(database)
    assert ask(early) == ask(part) == AS_CALENDAR
    assert ask(early, measures=["own"], define={"own": MODEL["measures"]["to_date"]}) == AS_CALENDAR
    fill(database, date.toordinal)  # two rows for each day
    for cube in (early, part, build(database)):
        assert ask(cube) == AS_ORDERS
        assert ask(cube, version=filled) == ask(cube, branch="plan") == AS_CALENDAR


@pytest.mark.slow
def test_a_calendar_that_changes_between_plan_and_reading_is_refused(database, monkeypatch):
    cube = build(database)
    plan = cube.plan
    with monkeypatch.context() as late:
        late.setattr(cube, "plan", lambda query: (plan(query), fill(database))[0])
        with pytest.raises(ServiceUnavailableError, match="Send it again"):
            ask(cube)
    assert ask(cube) == AS_CALENDAR


@pytest.mark.slow
@pytest.mark.parametrize("key", [spell, date.toordinal])
def test_a_declaration_replaces_the_guess(database, caplog, key):
    declared, denied = build(database, calendars=["jours"]), build(database, calendars=[])
    assert not caplog.messages
    build(database)
    assert "'jours' is empty" in caplog.text
    fill(database, key)
    assert (ask(declared), ask(denied)) == (AS_CALENDAR, AS_ORDERS)
    assert declared.fingerprint != denied.fingerprint
    caplog.clear()
    build(database)
    assert ("`calendars: [jours]`" in caplog.text) == (key is not spell)


@pytest.mark.parametrize(("value", "reason"), [(["jour"], "Did you mean: jours"), ("jours", "a list of tables")])
def test_a_wrong_declaration_is_refused(database, value, reason):
    with pytest.raises(ModelError, match=reason):
        build(database, calendars=value)


@pytest.mark.slow
def test_a_query_cube_learns_of_a_calendar_that_is_filled_later(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    world = {"applications": {"shop": {"distributing-levels": ["shop"]}}}
    configuration = {
        "database": {"tables": TABLES, "references": REFERENCES},
        "schemas": {"S": {"base": "sales", "cubes": {"c": MODEL}}},
        "distribution": {"data-cubes": {"c": {"application": "shop"}}, "query-cubes": {"world": world}},
    }
    (tmp_path / "application.yml").write_text(json.dumps(configuration))
    nodes = distribution.cluster(Application("shop"), nodes=2)
    for node in nodes:
        node.client.post("/database/tables/jours/rows", json=list_rows()["jours"]).raise_for_status()
    nodes[1].client.post("/database/tables/sales/rows", json=list_rows()["sales"]).raise_for_status()
    distribution.advance(1)
    for node in nodes:
        assert [row[-1] for row in node.client.post("/cubes/world/query", json=SPRING).json()["rows"]] == AS_CALENDAR


@pytest.mark.slow
def test_a_cached_calendar_follows_commits_without_reading_all_facts(database, monkeypatch):
    fill(database)
    cube, chance, scans, read = build(database), random.Random(5), [], MemberReader.read
    queries = [CubeQuery([name], ["year", "month", "date"]) for name in ("to_date", "stock")]
    for query in queries:
        cube.query_sync(query)
    monkeypatch.setattr(MemberReader, "read", lambda self, among=(): scans.append(not among) or read(self, among))
    for _ in range(16):
        row = {"id": chance.randint(1, 4), "k": chance.choice([*map(spell, DAYS[::30]), None])}
        upsert = Insert("sales", [{**row, "v": chance.choice([None, 2, 3])}])
        database.commit([chance.choice([upsert, upsert, delete_where(database.tables["sales"], {"id": row["id"]})])])
        scans.clear()
        answers = [*map(cube.query_sync, queries)]
        assert not any(scans)
        assert answers == [*map(Cube(cube.model, database).query_sync, queries)]
