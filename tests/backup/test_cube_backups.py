"""Backups of the rows of a node, and of what operators decide about distributed cubes at run time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.boot import ApplicationContext, Environment
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.database import Database, Insert
from app_framework.distribution import Distribution
from app_framework.distribution.backup.content import CubeRegistry
from app_framework.distribution.protocol.subjects import token
from app_framework.olap import CubeQuery
from app_framework.testing import DistributionTestHelper
from app_framework.testing.virtual_time import until
from tests.backup.scenarios import WORLD
from tests.distribution.configured_node import CUBES, RUNNER


@asynccontextmanager
async def node(folder: Path) -> AsyncIterator[ApplicationContext]:
    """Start a node with a data cube of two regions, and a query cube over it."""
    settings = {"app.data-dir": folder, "database.path": ":memory:"}  # each start inserts the rows
    async with RUNNER.yaml(CUBES + WORLD).properties(settings).start() as context:
        rows = [{"region": "north", "revenue": 1}, {"region": "south", "revenue": 2}]
        await asyncio.to_thread(context[Database].commit, [Insert("sales", rows)])
        yield context


def registry(context: ApplicationContext) -> CubeRegistry:
    distribution = context[Distribution]
    return CubeRegistry(distribution.store, distribution.cluster, has_cubes=True)


async def until_total(context: ApplicationContext, total: int) -> None:
    """Wait until the query cube responds with a total."""
    world = context[Distribution].query_cubes["world"]
    while (await world.query(CubeQuery(measures=["revenue"]))).rows != [(total,)]:  # noqa: ASYNC110
        await asyncio.sleep(0.02)


async def back_up(folder: Path) -> Path:
    """Return the backup of a node whose data cube has a masked member."""
    async with node(folder / "former") as context:
        await context[Distribution].data_cubes["sales"].mask("region", ["south"])
        await until_total(context, 1)
        content = await registry(context).write(None, folder / "cubes.json")
        assert content.facts == {"data cubes": 1, "masked members": 1}
        again = await registry(context).write(content.position, folder / "again.json")
        assert again.is_empty
    return folder / "cubes.json"


@pytest.mark.slow
def test_masks_are_restored_into_another_running_cluster_and_hold_after_a_restart(tmp_path: Path) -> None:
    async def scenario() -> None:
        backup = await back_up(tmp_path)
        async with node(tmp_path / "new") as context:
            await until_total(context, 3)
            backup.write_text(backup.read_text().replace(token("Cluster"), token("Former")))
            assert await registry(context).restore(backup) == []
            await until_total(context, 1)
        async with node(tmp_path / "new") as context:
            await until_total(context, 1)

    asyncio.run(asyncio.wait_for(scenario(), 300))


@pytest.mark.slow
def test_a_data_cube_that_joins_after_the_restore_has_the_masks_from_its_first_result_on(tmp_path: Path) -> None:
    async def scenario() -> None:
        backup = await back_up(tmp_path)
        (tmp_path / "new").mkdir()
        store = LocalConsensusStore(tmp_path / "new" / "distribution.db")
        (note,) = await CubeRegistry(store, "Cluster", has_cubes=False).restore(backup)
        assert "have not joined this cluster yet: test/sales" in note
        await store.close()
        async with node(tmp_path / "new") as context:
            cube = context[Distribution].data_cubes["sales"]
            assert (cube.state, cube.masks) == ("joined", {"Region.Region.region": ("south",)})
            await until_total(context, 1)

    asyncio.run(asyncio.wait_for(scenario(), 300))


@pytest.mark.slow
def test_a_restored_data_cube_is_stopped_if_it_was(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with node(tmp_path / "former") as context:
            await context[Distribution].data_cubes["sales"].stop_distribution()
            await registry(context).write(None, tmp_path / "cubes.json")
        async with node(tmp_path / "new") as context:
            await registry(context).restore(tmp_path / "cubes.json")
            await until(lambda: context[Distribution].data_cubes["sales"].state == "stopped")

    asyncio.run(asyncio.wait_for(scenario(), 300))


@pytest.mark.slow
def test_masks_that_exist_are_preserved_and_named(tmp_path: Path) -> None:
    async def scenario() -> None:
        backup = await back_up(tmp_path)
        async with node(tmp_path / "new") as context:
            cube = context[Distribution].data_cubes["sales"]
            await cube.mask("region", ["north"])
            (note,) = await registry(context).restore(backup)
            assert "keep the masks and the state that they have here: test/sales" in note
            assert cube.masks == {"Region.Region.region": ("north",)}
            await cube.roll_over("region", mask=["south"], unmask=["north"])
            assert await registry(context).restore(backup) == []

    asyncio.run(asyncio.wait_for(scenario(), 300))


@pytest.mark.parametrize("has_cubes", [True, False])
def test_without_a_response_of_the_store_a_node_with_cubes_still_tries(has_cubes: bool) -> None:
    """So a missing backup is reported, and is not taken for nothing to back up."""

    async def scenario() -> None:
        store = LocalConsensusStore(None)
        await store.close()
        assert await CubeRegistry(store, "", has_cubes=has_cubes).is_empty() is not has_cubes

    asyncio.run(scenario())


@pytest.mark.slow
def test_a_node_that_does_not_know_its_cluster_still_backs_up_its_own_rows(
    distribution: DistributionTestHelper, tmp_path: Path
) -> None:
    settings = {
        "database": {"path": "shop.duckdb", "tables": {"sales": {"columns": {"id": "int"}}}},
        "backup": {"to": str(tmp_path / "backups"), "full": "* * * * *", "incremental": ""},
    }
    a, b = distribution.cluster(Application("shop"), 2, properties=settings)
    distribution.advance(62)
    folder = Path(str(b[Environment].get("app.data-dir")))
    for node in (a, b):
        distribution.kill(node)
    for copy in folder.glob("cluster/snapshot.json*"):
        copy.unlink()
    distribution.start(b)
    b.client.post("/database/tables/sales/rows", json=[{"id": 1}]).raise_for_status()
    assert b.client.get("/databases").status_code == 503
    before = {*tmp_path.glob("backups/**/nodes/b/*")}
    distribution.advance(62)
    assert {*tmp_path.glob("backups/**/nodes/b/*")} > before
