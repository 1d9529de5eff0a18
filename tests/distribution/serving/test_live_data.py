"""The work of data cubes and query cubes after a commit follows the change, not the size of the tables."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework import Application
from app_framework.olap import Manager
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.testing import DistributionTestHelper
from tests.olap.aggregates.live_model import MODEL


@pytest.mark.slow
@pytest.mark.parametrize("is_published", [True, False])
def test_small_commits_read_no_table_again(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch, is_published: bool
) -> None:
    published = {
        "data-cubes": {"sales": {"application": "app"}},
        "query-cubes": {"world": {"applications": {"app": {}}}},
    }
    own = {"query-cubes": {"world": {"cubes": ["sales"]}}}
    settings = {**MODEL, "distribution": published if is_published else own}
    (node,) = distribution.cluster(Application("shop"), nodes={"a": settings})

    def write(table: str, **row: object) -> Any:
        version = node.client.post(f"/database/tables/{table}/rows", json=[row]).raise_for_status().json()["version"]
        distribution.settle()
        return version

    def read() -> Any:
        return node.client.post("/cubes/world/query", json={"measures": ["lines"]}).raise_for_status().json()

    write("sales", id=1, item="tea")
    assert read()["rows"] == [[1]]
    monkeypatch.delattr(PartialExecutor, "answer")
    version = write("visits", id=1)
    assert (read()["rows"], read()["versions"]) == ([[1]], {"a": version})
    write("shops", id=1, city="Oslo")
    write("sales", id=1, item="cup", shop=1)
    if not is_published:  # the cubes of the own node list their members on request
        monkeypatch.undo()
    for level, member in (("item", "cup"), ("city", "Oslo")):
        assert node.client.get("/cubes/world/members", params={"level": level}).json()["members"] == [member]


VALUES: dict[str, list[object]] = {
    "utinyint": [0, 7, 255],
    "float": [-0.0, 0.5, 2.25],
    "decimal(30,4)": ["-1.5", "0", "12345678901234567890.1234"],
    "boolean": [False, True, True],
    "time": ["00:00:00", "12:00:00", "23:59:59"],
    "date": ["1900-01-01", "2026-01-01", "2026-01-02"],
    "timestamptz": ["2026-01-01T00:00:00Z", "2026-01-01T00:00:01Z", "2027-01-01T00:00:00+02:00"],
    "uuid": [f"{digit * 8}-0000-0000-0000-000000000000" for digit in "07f"],
}


@pytest.mark.slow
def test_members_and_extremes_of_every_type_follow_upserts(distribution: DistributionTestHelper) -> None:
    columns = {f"c{i}": kind for i, kind in enumerate(VALUES)}
    ordered = [name for name, kind in columns.items() if kind != "uuid"]
    measures = {f"{kind}_{name}": {kind: name} for name in ordered for kind in ("min", "max")}
    measures |= {f"first_{name}": {"first": name, "by": "c0"} for name in ordered}
    measures |= {f"sum_{name}": {"sum": name} for name in ordered[:3]}
    cube = {"dimensions": {name.upper(): [name] for name in ("shop", *columns)}, "measures": measures}
    cubes = {"kept": {**cube, "aggregates": [["shop"]]}, "plain": {**cube, "aggregates": "none"}}
    settings = {
        "database": {"tables": {"facts": {"columns": {"id": "int", "shop": "int", **columns}, "key": "id"}}},
        "schemas": {"S": {"base": "facts", "cubes": cubes}},
        "distribution": {"query-cubes": {"world": {"cubes": ["kept"]}}},
    }
    (node,) = distribution.cluster(Application("shop"), nodes={"a": settings})

    def read(name: str) -> list[object]:
        members = [
            node.client.get(f"/cubes/{name}/members", params={"level": each}).json()["members"] for each in columns
        ]
        return [*members, node.client.post(f"/cubes/{name}/query", json={"measures": [*measures]}).json()["rows"]]

    for places in ({0: 0, 1: 1, 2: 2, 3: 2, 4: 3}, {1: 3}, {2: 1}, {3: 1}, {0: 2, 1: 1, 4: 1}):
        node.run(lambda: node[Manager].cube("kept").aggregates.advance().result())
        rows = [
            {"id": key, **{name: [*VALUES[kind], None][place] for name, kind in columns.items()}}
            for key, place in places.items()
        ]
        node.client.post("/database/tables/facts/rows", json=rows).raise_for_status()
        distribution.advance(0.1)
        assert read("world") == read("plain")
    assert len(node[Manager].cube("kept").aggregates) == 1
