"""Queries to a query cube that are followed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from app_framework import Application, background_task, component, on_profile
from app_framework.client import AsyncCubes, ProblemError
from app_framework.database import Database, Insert
from app_framework.distribution import Distribution
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries, FailureMessage
from app_framework.testing import DistributionTestHelper
from app_framework.testing.virtual_time import until
from tests.distribution.configured_node import CUBES, RUNNER

WORLD = """\
  data-cubes: {sales: {application: shops}}
  query-cubes: {world: {applications: {shops: {distributing-levels: [region]}}}}
"""


def test_followers_of_a_query_cube_are_notified_of_commits_and_of_a_stop_and_a_start(tmp_path: Path) -> None:
    """Each result with the versions of the nodes; nothing has to be followed anew."""

    async def scenario() -> None:
        async with RUNNER.yaml(CUBES + WORLD).properties({"app.data-dir": tmp_path}).start() as context:
            world = context[Distribution].query_cubes["world"]

            async def sell(region: str, revenue: int) -> None:
                rows = [{"region": region, "revenue": revenue}]
                await asyncio.to_thread(context[Database].commit, [Insert("sales", rows)])

            await sell("north", 1)
            told: list[AnswerMessage | FailureMessage] = []
            queries = ContinuousQueries(context[Manager])
            follow = queries.follow("world", CubeQuery(measures=["revenue"], levels=["region"]), told.append)

            async def answered(rows: list[tuple[object, ...]]) -> AnswerMessage:
                def is_told() -> bool:
                    follow.delivered()
                    return bool(told) and isinstance(told[-1], AnswerMessage) and told[-1].cells.rows == rows

                await until(is_told)
                last = told[-1]
                assert isinstance(last, AnswerMessage)
                return last

            first = await answered([("north", 1)])
            await sell("south", 2)
            second = await answered([("north", 1), ("south", 2)])
            assert second.versions["test"] > first.versions["test"]
            await world.stop_distribution()
            await until(lambda: isinstance(told[-1], FailureMessage))
            await world.start_distribution()
            await sell("west", 3)
            await answered([("north", 1), ("south", 2), ("west", 3)])
            await queries.close()

    asyncio.run(scenario())


DESK = {
    "database.path": "trades.duckdb",
    "database.tables.trades": {"key": "id", "columns": {"id": "int", "desk": "text", "loss": "int"}},
    "schemas.Risk.base": "trades",
    "schemas.Risk.cubes.desk": {"dimensions": {"Desk": ["desk"]}, "measures": {"loss": {"sum": "loss"}}},
    "distribution.data-cubes.desk.application": "risk",
}
FIRM = {"app.profiles.active": "firm", "distribution.query-cubes.firm.applications.risk.distributing-levels": ["desk"]}


@component(on_profile("firm"))
class Monitor:
    def __init__(self, cubes: AsyncCubes) -> None:
        self.cubes = cubes
        self.seen: list[object] = []

    @background_task
    async def watch(self) -> None:
        async for news in self.cubes["firm"].follow("loss").with_failures():
            self.seen.append(news.code if isinstance(news, ProblemError) else news.rows[0][0])  # type: ignore[union-attr]


@pytest.mark.slow
def test_a_component_learns_of_an_outage_and_of_its_end_without_a_backoff(
    distribution: DistributionTestHelper, caplog: pytest.LogCaptureFixture
) -> None:
    """The data cube returns with the same version, and nobody commits."""
    app = Application("risk", sources=[Monitor])
    east, west, firm = distribution.cluster(app, nodes={"east": DESK, "west": DESK, "firm": FIRM})
    for number, node in enumerate((east, west), 1):
        row = {"id": number, "desk": node.name, "loss": number}
        node.client.post("/database/tables/trades/rows", json=[row]).raise_for_status()
    seen = firm[Monitor].seen
    distribution.until(lambda: seen[-1:] == [3])
    seen.clear()
    caplog.clear()
    distribution.kill(west)
    distribution.advance(40)
    assert seen == ["SERVICE_UNAVAILABLE"]
    assert caplog.text.count("a continuous query of cube 'firm' fails") == 1
    distribution.restart(west)
    distribution.until(lambda: firm.client.post("/cubes/firm/query", json={"measures": ["loss"]}).is_success)
    distribution.advance(0.5)
    assert seen == ["SERVICE_UNAVAILABLE", 3]


@pytest.mark.slow
def test_a_follower_that_begins_before_any_data_cube_waits_for_the_first(distribution: DistributionTestHelper) -> None:
    """A query cube cannot check the query without a model. The task must not end, and wait for its own backoff."""
    app = Application("risk", sources=[Monitor])
    east, firm, _ = distribution.cluster(app, nodes={"east": DESK, "firm": FIRM, "witness": {}})
    east.client.post("/database/tables/trades/rows", json=[{"id": 1, "desk": "east", "loss": 7}]).raise_for_status()
    distribution.kill(east)
    distribution.restart(firm)
    distribution.advance(40)
    assert firm[Monitor].seen == ["SERVICE_UNAVAILABLE"]
    distribution.restart(east)
    distribution.until(lambda: firm.client.post("/cubes/firm/query", json={"measures": ["loss"]}).is_success)
    distribution.advance(0.5)
    assert firm[Monitor].seen == ["SERVICE_UNAVAILABLE", 7]
