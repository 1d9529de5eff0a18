"""Generated histories: a branch has the rows of a simple model, and aggregates of master give its exact results."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
from pyarrow import csv

from app_framework.database import Database, DatabaseLimits, Delete, Insert, Source, Table
from app_framework.database.commits import key_index
from app_framework.database.model.keys import with_keys
from app_framework.database.versions import branches, hidden_keys
from app_framework.files.settings import FileSettings
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.optimizer import statistics
from tests.olap.aggregates.live_shop import COLUMNS, DIMENSIONS, LEVELS, MEASURES, REFERENCES, TABLES, LiveShop

CUBE = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates=[LEVELS, ["item"]])
Rows = dict[tuple[str, Any], Any]
"""Rows by their table and key. None stands for a deleted one."""


@dataclass
class ModelBranch:
    base: Rows
    own: Rows = field(default_factory=dict)

    def list_rows(self, table: str) -> list[dict[str, Any]]:
        return [row for (name, _), row in (self.base | self.own).items() if name == table and row]

    def insert(self, change: Any) -> None:
        self.own |= {(change.table, row["id"]): row for row in change.rows}


def write_somewhere(shop: LiveShop, database: Database, model: dict[str, ModelBranch]) -> None:
    name, change = shop.random.choice(["master", "master", "frozen", "following"]), shop.change()
    if name != "master" and (name not in model or shop.random.random() < 0.1):
        if name in model:
            database.delete_branch(name).result()
        database.create_branch(name, follow=name == "following").result()
        model[name] = ModelBranch(model["master"].own if name == "following" else dict(model["master"].own))
    if isinstance(change, Insert):
        model[name].insert(change)
    else:
        keys = [row["id"] for row in model[name].list_rows(change.table) if shop.random.random() < 0.1]
        model[name].own |= {(change.table, key): None for key in keys}
        change = Delete(change.table, with_keys(database.tables[change.table], [[str(key)] for key in keys]))
    database.commit([change], branch=name)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 100))])
def test_results_of_branches(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 2:  # as in a large table
        monkeypatch.setattr(key_index, "INDEXED_ROWS_MIN", 0)
        monkeypatch.setattr(statistics, "ROWS_MIN", 0)
        for module in (branches, hidden_keys):
            monkeypatch.setattr(module, "IDS_MAX", 2)
    shop, model, tables, hits = LiveShop(seed), {"master": ModelBranch({})}, [*TABLES], 0
    for place, first in enumerate(shop.fill()):
        model["master"].insert(first)
        csv.write_csv(pa.Table.from_pylist(first.rows), file := tmp_path / f"{first.table}.csv")
        # Of two equal huge numbers, each looks like the sum of all other rows.
        tables[place] = replace(tables[place], source=Source.of(csv=file, settings=FileSettings(skip_totals=False)))
    limits = DatabaseLimits(threads=1, versions_kept=2)
    for _ in range(2):
        with Database.open(tmp_path / "a.duckdb", tables=tables, references=REFERENCES, limits=limits) as database:
            cube = Cube.of(CUBE, database)
            for step in range(10):
                if step % 4 == 0:
                    cube.aggregates.advance().result()
                for _ in range(shop.random.choice([1, 2, 5])):
                    write_somewhere(shop, database, model)
                for name in sorted(model.keys() - {"master"}):
                    shop.replace_rows({table: model[name].list_rows(table) for table in COLUMNS})
                    shop.record(0)
                    for query in ({"measures": ["lines", "units"], "levels": LEVELS, "where": {}}, shop.make_query()):
                        shop.check(query, 0, cube.query_sync(CubeQuery.parse({**query, "branch": name})).rows)
            hits += sum(each["hits"] for each in cube.aggregates.describe()["aggregates"])
    assert hits


@pytest.mark.slow
def test_a_key_counts_once_while_master_and_the_branch_rewrite_it() -> None:
    with Database.open(tables=TABLES, references=REFERENCES, limits=DatabaseLimits(versions_kept=1)) as database:
        database.commit([Insert("sales", [{"id": key, "n": 1} for key in range(8)])])
        database.create_branch("plan", follow=True).result()
        cube = Cube.of(CUBE, database)
        with ThreadPoolExecutor(2) as readers:
            answers = [readers.submit(cube.query_sync, CubeQuery(["units"], branch="plan")) for _ in range(60)]
            for step, answer in enumerate(answers[::2]):
                database.commit([Insert("sales", [{"id": step % 8, "n": 1}])], branch="master" if step % 3 else "plan")
                answer.result()
        assert {answer.result().rows[0] for answer in answers} == {(8,)}


@pytest.mark.parametrize("follow", [True, False])
def test_a_branch_corrects_the_calendar_of_master(follow: bool) -> None:
    measures = {"lines": {"count": "*"}, "to_date": {"cumulative": "lines", "level": "date"}}
    model = CubeDefinition.of("c", base="t", dimensions={"T": {"date": "day", "levels": ["date"]}}, measures=measures)
    with Database.open(tables=[Table("t", columns={"id": "int", "day": "date"}, key="id")]) as database:
        database.commit([Insert("t", [{"id": day, "day": f"2026-01-0{day}"} for day in (1, 3)])])
        database.create_branch("plan", follow=follow).result()
        database.commit([Insert("t", [{"id": 1, "day": "2026-01-04"}])], branch="plan")
        database.commit([Insert("t", [{"id": 5, "day": "2026-01-05"}])])
        cube = Cube.of(model, database)
        cube.query_sync(CubeQuery(["to_date"], ["date"]))
        rows = cube.query_sync(CubeQuery(["to_date"], ["date"], branch="plan")).rows
        assert [(day.day, lines) for day, lines in rows] == [(3, 1), (4, 2), (5, 3)][: 3 if follow else 2]
