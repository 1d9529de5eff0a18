"""Generated histories: every result, cached or from an aggregate, equals plain SQL for the version that it names."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

from app_framework import Application
from app_framework.database import Database, DatabaseLimits
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.versions import holds, snapshot
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.olap.http.answer_cache import AnswerCache
from app_framework.testing import Client, ContextRunner, DistributionTestHelper
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.content.http_headers import ARROW
from tests.olap.aggregates.live_model import MODEL
from tests.olap.aggregates.live_shop import DIMENSIONS, LEVELS, MEASURES, REFERENCES, TABLES, LiveShop

SEEDS = [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 100))]
pytestmark = [pytest.mark.slow, pytest.mark.parametrize("seed", SEEDS)]


def build_aggregates(cube: Any) -> None:
    cube.aggregates.build(*map(cube.aggregates.shape, [LEVELS, ["item"]])).result()


def count_hits(cube: Any) -> int:
    return sum(each["hits"] for each in cube.aggregates.describe()["aggregates"])


def post(client: Any, cube: str, query: dict[str, Any], *, as_arrow: bool) -> tuple[int, list[Any]]:
    response = client.post(f"/cubes/{cube}/query", json=query, headers={"Accept": ARROW} if as_arrow else {})
    assert response.status_code == 200, response.text
    if not as_arrow:
        return max(response.json()["versions"].values()), response.json()["rows"]
    table = pa.ipc.open_stream(response.content).read_all()
    assert table.schema.metadata[b"versions"].decode() == response.headers["x-versions"]
    rows = [[*row.values()] for row in table.drop_columns("grouping").to_pylist()]
    return max(json.loads(response.headers["x-versions"]).values()), rows


def test_results_of_a_node(seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(holds, "HELD_ROWS_MAX", 4 if seed % 2 else 1000)
    (tmp_path / "application.yml").write_text(json.dumps(MODEL))
    runner = ContextRunner([WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]).directory(tmp_path)
    with runner.properties({"server.enabled": False}).run() as context, Client(context) as client:
        shop, database, cube = LiveShop(seed), context[Database], context[Manager].cube("sales")
        shop.record(first := database.commit(shop.fill()).version)
        build_aggregates(cube)
        dashboard = [{"measures": ["units"], "levels": [], "where": {}}, *(shop.make_query() for _ in range(3))]
        for _ in range(25):
            for _ in range(shop.random.choice([1, 1, 1, 5])):
                shop.record(database.commit([shop.change()]).version)
            older = {**shop.make_query(), "version": max(first, shop.random.choice(database.versions))}
            for i, query in enumerate([*dashboard, shop.make_query(), older]):
                version, rows = post(client, "sales", query, as_arrow=(i + seed) % 2 == 0)
                assert version == query.get("version", database.version)
                shop.check(query, version, rows)
        assert count_hits(cube) > 20
        assert context[AnswerCache].hits


def test_results_during_commits(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot, "QUIET_S", seed % 2)  # with 0, reads begin without a transaction
    shop = LiveShop(seed)
    queries = [shop.make_query() for _ in range(50)]
    with Database.open(tables=TABLES, references=REFERENCES, limits=DatabaseLimits(versions_kept=1)) as database:
        shop.record(database.commit(shop.fill()).version)
        cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES), database)
        build_aggregates(cube)
        with ThreadPoolExecutor(2) as readers:
            answers = [readers.submit(cube.query_sync, CubeQuery.parse(query)) for query in queries * 2]
            for answer in answers[::2]:
                shop.record(database.commit([shop.change()]).version)
                answer.result()
        for query, answer in zip(queries * 2, answers, strict=True):
            shop.check(query, answer.result().versions["local"], answer.result().rows)
        assert count_hits(cube)


def test_results_and_members_of_a_query_cube(seed: int, distribution: DistributionTestHelper) -> None:
    facts = {**MODEL, "distribution": {"data-cubes": {"sales": {"application": "shop"}}}}
    office = {"distribution": {"query-cubes": {"world": {"applications": {"shop": {}}}}}}
    data, front = distribution.cluster(Application("shop"), nodes={"a": facts, "q": office})
    shop, database, cube = LiveShop(seed), data.context[Database], data.context[Manager].cube("sales")
    shop.record(data.run(lambda: database.commit(shop.fill())).version)
    data.run(lambda: build_aggregates(cube))
    dashboard = [shop.make_query() for _ in range(2)]
    distribution.until(lambda: front.client.post("/cubes/world/query", json=dashboard[0]).is_success)
    for _ in range(20):
        for _ in range(shop.random.choice([1, 1, 1, 5])):
            shop.record(data.run(lambda: database.commit([shop.change()])).version)
        distribution.advance(0.1)
        for i, query in enumerate([*dashboard, shop.make_query()]):
            version, rows = post(front.client, "world", query, as_arrow=i == 0)
            assert version == database.version
            shop.check(query, version, rows)
        for level in LEVELS:
            members = front.client.get("/cubes/world/members", params={"level": level}).json()["members"]
            shop.check({"measures": [], "levels": [level], "where": {}}, database.version, zip(members))
    assert count_hits(cube)
    data.run(lambda: (cube.aggregates.advance().result(), database.create_branch("plan").result()))
    data.run(lambda: database.commit([shop.replace_sale()], branch="plan"))
    shop.record(0)
    distribution.advance(0.1)
    hits, query = count_hits(cube), {"measures": ["units"], "levels": ["item"], "where": {}, "branch": "plan"}
    shop.check(query, 0, post(front.client, "world", query, as_arrow=False)[1])
    assert count_hits(cube) > hits


def test_each_version_of_commits_that_share_a_transaction(seed: int) -> None:
    shop = LiveShop(seed)
    with Database.open(tables=TABLES, references=REFERENCES) as database:
        database.commit(shop.fill())
        cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES), database)
        build_aggregates(cube)
        for _ in range(3):
            changes = []
            for step in range(8):
                changes.append(shop.change())
                shop.record(step)
            pending = [database.submit_commit([change]) for change in changes]
            for step, commit in enumerate([each.result() for each in pending]):
                query = shop.make_query()
                shop.check(query, step, cube.query_sync(CubeQuery.parse({**query, "version": commit.version})).rows)
