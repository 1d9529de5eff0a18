"""Cubes over a `Distributed` table with two shards equal local cubes, also in the long-term releases of ClickHouse."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from uuid import UUID

import pytest

from app_framework.olap import Drillthrough, Manager
from tests.engines.one_table import asked, over
from tests.engines.server_process import Server
from tests.engines.shards import VERSIONS, address, distribute, start_shards
from tests.engines.twins import ENGINE_ZONE, Twins, start_twins

pytestmark = [pytest.mark.slow, pytest.mark.processes]


@pytest.fixture(scope="module", params=VERSIONS)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with start_shards(request.param, tmp_path_factory.mktemp("shards")) as started:
        yield started


@pytest.fixture(scope="module")
def twins(server: Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    def create(name: str, file: Path) -> None:
        if name == "sales":
            distribute(server, name, f"SELECT * REPLACE toTimeZone(paid, '{ENGINE_ZONE}') AS paid FROM file('{file}')")
        else:
            server.client.command(f"CREATE TABLE twins.{name} ORDER BY tuple() AS SELECT * FROM file('{file}')")

    with start_twins(tmp_path_factory.mktemp("twins"), {"url": address(server)}, create, "timestamptz") as started:
        yield started


def test_trees_and_times_are_equal(twins: Twins) -> None:
    twins.check_trees_and_times()


@pytest.mark.acceptance
def test_expressions_over_levels_are_equal(twins: Twins) -> None:
    twins.check_expressions()


@pytest.mark.acceptance
def test_generated_queries_have_equal_results(twins: Twins) -> None:
    twins.check_questions(1, 40)


@pytest.mark.acceptance
def test_generated_statements_have_equal_results(twins: Twins) -> None:
    twins.check_statements(1, 60)


def test_a_level_of_uuids_has_totals_filters_and_rows(server: Server) -> None:
    ids = [UUID(int=1), UUID(int=2)]
    rows = f"SELECT toUUID(arrayJoin({[*map(str, ids)]})) AS id, 1 AS v"
    distribute(server, "ids", rows)
    with over({"engine": "w/twins.ids"}, url=address(server)).run() as context:
        assert {*asked(context, levels=["id"], totals="grand")} == {(None, 2), (ids[0], 1), (ids[1], 1)}
        assert asked(context, levels=["id"], where={"id": str(ids[1])}) == [(ids[1], 1)]
        with context[Manager].cube("c").drillthrough_sync(Drillthrough(columns=["id"], order=[{"by": "id"}])) as read:
            assert [*read] == [(str(each),) for each in ids]
