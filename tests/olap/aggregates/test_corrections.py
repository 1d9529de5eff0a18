"""After small commits, queries correct an aggregate, and nothing reads all rows."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, Table
from app_framework.database.versions import holds, snapshot
from app_framework.database.versions.history import removed_rows
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.aggregates import store
from tests.olap.aggregates.live_shop import DIMENSIONS, LEVELS, MEASURES, REFERENCES, TABLES
from tests.olap.aggregates.sales import scan


@pytest.fixture
def cube(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cube]:
    monkeypatch.setattr(store, "COOLDOWN", 0)
    with Database.open(tables=TABLES, references=REFERENCES, limits=DatabaseLimits(versions_kept=2)) as database:
        sales = [{"id": i, "item": "a", "shop": 1 + i // 99, "n": 1, "price": i, "w": i + 0.5} for i in range(100)]
        database.commit([Insert("sales", sales), Insert("shops", [{"id": 1, "city": "Oslo"}])])
        cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES), database)
        cube.aggregates.build(cube.aggregates.shape(LEVELS)).result()
        yield cube


def delete(cube: Cube, *keys: int) -> None:
    for key in keys:
        cube.database.commit([Delete("sales", Condition("id = ?", [key]))])


def read(cube: Cube, *measures: str, **more: Any) -> list[tuple[object, ...]]:
    return cube.query_sync(CubeQuery(measures=measures, **more)).rows


def built_version(cube: Cube) -> int:
    """Return the version of the aggregate after all updates that queries have started."""
    cube.database.submit_background(lambda _: None).result()
    return next(iter(cube.aggregates)).version


def count_removed(cube: Cube) -> object:
    return cube.database.query(f"SELECT count(*) FROM {removed_rows(cube.database.tables['sales'])}")[0][0]


@pytest.mark.slow
def test_more_commits_than_retained_versions_are_corrected_without_an_update(cube: Cube) -> None:
    built, measures = built_version(cube), ("units", "weight", "heaviest", "latest")
    delete(cube, 0, 1, 2, 3)
    assert scan(cube, *measures).endswith("and removals")
    assert read(cube, *measures) == [(96, 4992, 99.5, 99)]
    assert scan(cube, *measures, version=cube.database.versions[0]).endswith("and removals")
    assert read(cube, *measures, version=cube.database.versions[0]) == [(97, 4995.5, 99.5, 99)]
    assert built_version(cube) == built


@pytest.mark.slow
@pytest.mark.parametrize("outlier", [1e30, math.inf, math.nan])
def test_a_removed_outlier_has_no_lasting_effect(cube: Cube, outlier: float) -> None:
    cube.database.commit([Insert("sales", pa.table({"id": [-1], "item": ["a"], "shop": [1], "w": [outlier]}))])
    cube.aggregates.advance().result()
    delete(cube, -1)
    assert read(cube, "weight") == [(5000,)]
    assert built_version(cube) == cube.database.version


def test_a_group_leaves_with_its_last_row(cube: Cube) -> None:
    built = built_version(cube)
    assert len(read(cube, "units", levels=LEVELS)) == 2
    delete(cube, 99)
    assert scan(cube, "units", levels=LEVELS).endswith("and removals")
    assert [row[-1] for row in read(cube, "units", levels=LEVELS)] == [99]
    assert built_version(cube) == built


def test_a_removed_extreme_is_read_from_rows(cube: Cube) -> None:
    delete(cube, 99)
    assert read(cube, "heaviest", "latest") == [(98.5, 98)]
    assert built_version(cube) == cube.database.version


@pytest.mark.slow
def test_tied_extremes_cause_one_update(cube: Cube) -> None:
    delete(cube, 0)
    assert read(cube, "least") == [(1,)]
    built = built_version(cube)
    delete(cube, 1, 2, 3)
    assert scan(cube, "least").endswith("and removals")
    assert (read(cube, "least"), built_version(cube)) == ([(1,)], built)


@pytest.mark.slow
def test_updates_that_never_help_become_rare(cube: Cube) -> None:
    versions = set()
    for key in range(7):
        delete(cube, key)
        assert read(cube, "spread") == [(0,)]
        versions.add(built_version(cube))
    assert len(versions) == 3


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["CHANGED_ROWS_MAX", "STILL_READS_MAX"])
def test_many_changes_or_an_idle_period_cause_an_update(
    cube: Cube, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    monkeypatch.setattr(store, limit, 2)
    monkeypatch.setattr(snapshot, "QUIET_S", 0)
    delete(cube, 0, 1, 2)
    assert [read(cube, "lines") for _ in range(3)] == [[(97,)]] * 3
    assert built_version(cube) == cube.database.version
    delete(cube, 3)
    assert count_removed(cube) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "value"), [("HELD_ROWS_MAX", 3), ("HELD_MAX_S", -1)])
def test_removed_rows_are_held_within_limits(
    cube: Cube, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    delete(cube, 0, 1, 2, 3)
    assert count_removed(cube) == 4
    monkeypatch.setattr(holds, limit, value)
    delete(cube, 4)
    assert count_removed(cube) == 1
    assert read(cube, "lines") == [(95,)]


def test_a_joined_row_rebuilds_only_if_earlier_facts_use_it(cube: Cube) -> None:
    built = built_version(cube)
    cube.database.commit([Insert("shops", [{"id": 3, "city": "Rome"}]), Insert("cities", [{"id": "Rome"}])])
    assert scan(cube, "lines", levels=["city"]).startswith("Scan aggregate")
    cube.database.commit([Insert("sales", [{"id": 0, "shop": 3}])])
    assert read(cube, "lines", levels=["city"]) == [("Oslo", 98), ("Rome", 1), (None, 1)]
    assert built_version(cube) == built
    cube.database.commit([Insert("shops", [{"id": 2, "city": "Rome"}])])
    assert read(cube, "lines", levels=["city"]) == [("Oslo", 98), ("Rome", 2)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reference", "dimension", "unused", "used"),
    [
        ("facts.k -> other.latest(id)", [{"name": "other.name"}], {"id": 9}, {"id": 4}),
        (
            "facts.k -> other.id",
            {"tree": "other", "parent": "parent", "name": "name", "levels": 2},
            {"id": 9, "parent": 1},
            {"id": 1},
        ),
    ],
)
def test_rows_of_trees_and_latest_rows_rebuild_only_if_they_matter(
    reference: str, dimension: Any, unused: dict[str, int], used: dict[str, int]
) -> None:
    other = Table("other", columns={"id": "int", "parent": "int", "name": "text"}, key="id")
    with Database.open(tables=[Table("facts", columns={"k": "int"}), other], references=[reference]) as database:
        rows = [{"id": 1, "name": "root"}, {"id": 2, "parent": 1, "name": "leaf"}]
        database.commit([Insert("other", rows), Insert("facts", [{"k": 2}, {"k": 5}])])
        definition = CubeDefinition.of("c", base="facts", dimensions={"D": dimension}, measures={"n": {"count": "*"}})
        cube = Cube.of(definition, database)
        levels = [next(iter(cube.model.levels)).full_name]
        cube.aggregates.build(cube.aggregates.shape(levels)).result()
        database.commit([Insert("other", [{**unused, "name": "unused"}])])
        assert scan(cube, "n", levels=levels).startswith("Scan aggregate")
        database.commit([Insert("other", [{**used, "name": "new"}])])
        assert ("new", 1) in read(cube, "n", levels=levels)


@pytest.mark.slow
@pytest.mark.parametrize("follow", [True, False])
def test_a_branch_corrects_the_aggregate_of_master(cube: Cube, follow: bool) -> None:
    cube.database.create_branch("plan", follow=follow).result()
    cube.database.commit([Insert("sales", [{"id": 99, "n": 11}])], branch="plan")
    cube.database.commit([Insert("sales", [{"id": 99, "n": 500, "w": 200}, {"id": 100, "n": 1_000}])])
    for _ in ("an aggregate from before the branch", "a later one"):
        assert scan(cube, "units", branch="plan").endswith("and removals")
        assert read(cube, "units", branch="plan") == [(1_110 if follow else 110,)]
        assert read(cube, "heaviest", branch="plan") == [(98.5,)]
        assert scan(cube, "heaviest").startswith("Scan aggregate")
        cube.aggregates.advance().result()


@pytest.mark.slow
def test_columns_that_no_aggregate_uses_rebuild_none(monkeypatch: pytest.MonkeyPatch) -> None:
    tables = [Table(name, columns=dict.fromkeys(["id", "n", "note"], "int"), key="id") for name in ("sales", "shops")]
    model = {"dimensions": {"Note": ["shops.note"]}, "measures": {"spread": {"variance": "n"}}}
    with Database.open(tables=tables, references=["sales.id -> shops.id"]) as database:
        database.commit([Insert(each.name, [{"id": i, "n": i, "note": 0} for i in (1, 3)]) for each in tables])
        cube = Cube.of(CubeDefinition.of("sales", base="sales", aggregates=[["note"]], **model), database)
        built, statements = built_version(cube), list[str]()
        database.commit([Insert("shops", [{"id": 1, "n": 7, "note": 0}]), Insert("sales", [{"id": 1, "n": 1}])])
        assert scan(cube, "spread", levels=["note"]).startswith("Scan aggregate")
        assert (read(cube, "spread", levels=["note"]), built_version(cube)) == ([(0, 2)], built)
        monkeypatch.setattr(database.engine, "_notice", statements.append)
        cube.aggregates.advance().result()
        assert built_version(cube) > built
        assert statements
        assert not [sql for sql in statements if 'FROM "sales"' in sql]
        database.commit([Insert("shops", [{"id": 1, "n": 7, "note": 1}])])
        assert read(cube, "spread", levels=["note"]) == [(0, None), (1, None)]


@pytest.mark.parametrize("is_built", [True, False])
def test_a_declared_aggregate_returns_once_its_bad_row_is_gone(monkeypatch: pytest.MonkeyPatch, is_built: bool) -> None:
    monkeypatch.setattr(store, "COOLDOWN", 0)
    model = {"dimensions": {"Shop": ["shop"]}, "measures": {"codes": {"sum": "cast(item as int)"}}}
    with Database.open(tables=TABLES) as database:
        database.commit([Insert("sales", [{"id": 1, "item": "7"}, {"id": 2, "item": "1" if is_built else "x"}])])
        cube = Cube.of(CubeDefinition.of("sales", base="sales", aggregates=[["shop"]], **model), database)
        cube.aggregates.advance().result()
        database.commit([Insert("sales", [{"id": 2, "item": "x"}])])
        cube.aggregates.advance().result()
        assert (len(cube.aggregates), len(cube.aggregates.refused)) == (0, 1)
        delete(cube, 2)
        assert read(cube, "codes") == [(7,)]
        assert (built_version(cube), cube.aggregates.refused) == (database.version, {})
