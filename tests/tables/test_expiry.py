"""Entries expire at one time on every node, although the clocks of the machines differ by an hour."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from app_framework.errors import ServiceUnavailableError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.testing.virtual_time import EPOCH
from tests.examples import sample
from tests.tables.hive import Hive, do, hive, simulate

HOUR_S = 3_600.0
LATE_S = 1.0
"""The time that messages between nodes take at most."""
KINDS: tuple[Mapping[str, Any], ...] = (
    {"copies": 3},
    {"copies": 2, "storage": "disk"},
    {"on_split": "available", "storage": "disk", "copies": 3},
    {"policy": "consensus", "storage": "disk"},
)


async def is_there(tables: KeyedTables, key: str, chance: random.Random) -> bool | None:
    """Read an entry in one of the ways that clients have. Return None if the node cannot respond."""
    try:
        match chance.randrange(3):
            case 0:
                return (await do(tables, "get", key))["entry"] is not None
            case 1:
                return (await tables.read_copy("entries", key))[0]["entry"] is not None
            case _:
                found, missing = await tables.keys("entries", prefix=key, everywhere=True)
                return None if missing else bool(found)
    except ServiceUnavailableError:
        return None


async def live(nodes: Hive, chance: random.Random) -> int:
    """Write, read and expire entries while nodes stop and start, also with another clock. Return the reads."""
    loop, expires_s, reads = asyncio.get_running_loop(), dict[str, tuple[float, float]](), 0
    restart: tuple[float, str] | None = None
    while loop.time() < 50:
        await asyncio.sleep(chance.uniform(0.2, 0.6))
        if restart is None and loop.time() > 6 and chance.random() < 0.2:
            restart = loop.time() + chance.uniform(0.1, 8), chance.choice(sorted(nodes.nodes))
            await nodes.stop(restart[1])
        elif restart is not None and loop.time() > restart[0]:
            nodes.ahead_s[restart[1]] = chance.choice([-HOUR_S, 0, HOUR_S])
            await nodes.start(restart[1])
            restart = None
        tables = chance.choice(sorted(nodes.nodes.items()))[1]
        began_s, lasts_s, key = loop.time(), chance.uniform(1, 15), f"k{len(expires_s)}."
        try:
            await do(tables, "put", key, value=1, **{"expires-in": lasts_s})
        except ServiceUnavailableError:
            continue
        expires_s[key] = began_s + lasts_s, loop.time() + lasts_s
        for one in chance.sample(sorted(expires_s), min(4, len(expires_s))):
            first_s, last_s = expires_s[one]
            asked_s = loop.time()
            found = await is_there(tables, one, chance)
            reads += found is not None
            if asked_s > last_s + LATE_S:
                assert not found, f"{one} expired {asked_s - last_s:.1f} s ago"
            elif loop.time() < first_s - LATE_S:
                assert found is not False, f"{one} expires in {first_s - loop.time():.1f} s"
    return reads


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS, ids=["copies", "disk", "available", "consensus"])
@pytest.mark.parametrize("seed", sample(1, range(2)))
def test_entries_expire_in_time_whoever_owns_them(tmp_path: Path, kind: Mapping[str, Any], seed: int) -> None:
    chance = random.Random(seed)
    ahead_s = {node: chance.choice([-HOUR_S, 0, HOUR_S]) for node in "abc"}

    async def main() -> None:
        async with hive(tmp_path, partitions=2, ahead_s=ahead_s, **kind) as nodes:
            assert await live(nodes, chance) > 100

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS, ids=["copies", "disk", "available", "consensus"])
@pytest.mark.parametrize("step_s", [HOUR_S, -HOUR_S])
def test_entries_stay_when_the_clock_of_a_machine_is_set(
    tmp_path: Path, kind: Mapping[str, Any], step_s: float
) -> None:
    """An operator corrects it while the node runs. Its entries must neither vanish nor stay."""

    async def main() -> None:
        async with hive(tmp_path, partitions=4, ahead_s={"c": -step_s}, **kind) as nodes:
            await asyncio.sleep(15)
            keys = [f"k{number}" for number in range(8)]
            for key in keys:
                await do(nodes.nodes["a"], "put", key, value=1, **{"expires-in": 20})
            nodes.clocks["c"].set(EPOCH)
            for _ in range(10):
                for node in nodes.nodes.values():
                    assert all([(await do(node, "get", key))["entry"] for key in keys])
                await asyncio.sleep(0.2)
            await asyncio.sleep(20)
            for node in nodes.nodes.values():
                assert not any([(await do(node, "get", key))["entry"] for key in keys])

    simulate(main)
