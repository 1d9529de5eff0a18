"""The consensus store lists the required data cubes, and only leaving takes a data cube off that list."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.distribution.discovery.required_data_cubes import (
    CubeRecord,
    RequirementRecord,
    change_cube,
    node_left,
    node_stayed,
    required_by,
    write_requirement,
)
from app_framework.distribution.protocol.subjects import SubjectNames

PLACES = SubjectNames("Cluster")
CUBE = CubeRecord("a", "sales", "app")
RECORD = RequirementRecord(
    "a", "sales", "app", 1, "run-1", 7, {"P.R.region": ("north", None, 3)}, {"P.R.region": "region"}
)


def standing(*changes: object) -> dict[str, RequirementRecord]:
    """Return the required data cubes after one has joined, was admitted, and changed its record."""

    async def run() -> dict[str, RequirementRecord]:
        store = LocalConsensusStore(None)
        await change_cube(store, PLACES, CUBE, lambda record: record)
        await write_requirement(store, PLACES, "world", RECORD)
        for change in changes:
            await change(store)  # type: ignore[operator]
        found = required_by(await store.entries(PLACES.keys), PLACES, "world")
        await store.close()
        return found

    return asyncio.run(run())


async def stop(store: LocalConsensusStore) -> None:
    """Let the data cube leave."""
    await change_cube(store, PLACES, CUBE, lambda record: replace(record, state="stopped"))


async def start(store: LocalConsensusStore) -> None:
    """Let the data cube begin a new turn."""
    await change_cube(store, PLACES, CUBE, lambda record: replace(record, state="joined", turn=record.turn + 1))


def test_an_admitted_data_cube_is_required() -> None:
    """With the members that it held."""
    assert standing() == {"a/sales": RECORD}


def test_a_data_cube_that_left_and_joins_again_is_required_at_once() -> None:
    """No result is smaller between its return and its readmission."""
    assert standing(stop) == {}
    assert standing(stop, start) == {"a/sales": RECORD}


def test_a_node_that_is_removed_from_the_cluster_takes_its_data_cubes_along() -> None:
    """`stop` and `deregister` are a leave."""
    assert standing(lambda store: node_left(store, PLACES, "b")) == {"a/sales": RECORD}
    assert standing(lambda store: node_left(store, PLACES, "a")) == {}


def test_a_removal_does_not_end_what_began_later() -> None:
    """The node was registered again, or its data cube stopped, while another node still wrote that it left."""

    async def scenario() -> None:
        store = LocalConsensusStore(None)
        old = await change_cube(store, PLACES, CUBE, lambda record: record)
        await node_left(store, PLACES, "a")
        left = await change_cube(store, PLACES, CUBE, lambda record: record)
        await node_stayed(store, PLACES, [old])
        stayed = await change_cube(store, PLACES, CUBE, lambda record: record)
        assert (left.state, stayed) == ("left", old)
        for later in (replace(old, state="stopped"), replace(old, state="left", turn=2)):
            await change_cube(store, PLACES, CUBE, lambda _, later=later: later)  # type: ignore[misc]
            await node_stayed(store, PLACES, [old])
            assert await change_cube(store, PLACES, CUBE, lambda record: record) == later
        await store.close()

    asyncio.run(scenario())


def test_an_older_version_does_not_replace_a_newer_one() -> None:
    """Several nodes write the same record, some of them later."""

    def written(record: RequirementRecord) -> dict[str, RequirementRecord]:
        return standing(lambda store: write_requirement(store, PLACES, "world", record))

    assert written(replace(RECORD, version=6, members={})) == {"a/sales": RECORD}
    newer = replace(RECORD, version=8, members={"P.R.region": ("south",)})
    assert written(newer) == {"a/sales": newer}
    restarted = replace(RECORD, version=3, incarnation="run-2")
    assert written(restarted) == {"a/sales": restarted}


def test_members_that_are_too_many_to_write_down_are_unknown_afterwards() -> None:
    """Then a query needs the data cube whatever it asks for."""
    many = replace(RECORD, version=8, members={"P.R.region": tuple(f"{i * 7919:x}" for i in range(60_000))})
    found = standing(lambda store: write_requirement(store, PLACES, "world", many))
    assert found["a/sales"].members is None
