"""Applications with a relational database on simulated nodes."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import httpx
import pytest
from fastapi import APIRouter
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import Application, Autowired
from app_framework.sql.database import read_address
from app_framework.testing import DistributionTestHelper, fresh_database, postgres

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("sql_starter")]

COUNT = text("UPDATE counter SET n = n + 1 RETURNING n")
router = APIRouter()


@router.post("/def")
def count(session: Autowired[Session], hold_s: float = 0.05) -> int:
    number = session.scalar(COUNT)
    time.sleep(hold_s)
    return number


@router.post("/async")
async def count_later(session: Autowired[AsyncSession], hold_s: float = 0.05) -> int:
    number = await session.scalar(COUNT)
    await asyncio.sleep(hold_s)
    return number


app = Application("counter", sources=[router])


def create_counter(address: str) -> dict[str, str]:
    with create_engine(read_address(address), poolclass=NullPool).begin() as connection:
        connection.execute(text("CREATE TABLE counter AS SELECT 0 AS n"))
    return {"sql.url": address}


@pytest.fixture(params=["sqlite", "postgresql"])
def properties(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[dict[str, str]]:
    if request.param == "sqlite":
        yield create_counter(f"sqlite:///{tmp_path}/counter.db")
    else:
        with postgres() as server, fresh_database(server) as address:
            yield create_counter(address)


def test_nodes_wait_for_each_others_locks_and_lose_them_when_killed(
    properties: dict[str, str], distribution: DistributionTestHelper
) -> None:
    a, b, c = nodes = distribution.cluster(app, properties=properties)
    answers = distribution.together(*[partial(n.client.post, path) for n in nodes for path in ("/def", "/async")])
    assert sorted(each.json() for each in answers) == [1, 2, 3, 4, 5, 6]

    for expected, (victim, path) in enumerate([(b, "/def"), (c, "/async")], 7):
        for _ in range(2):  # one request holds the lock, and one waits for it
            with pytest.raises(httpx.ReadTimeout):
                victim.client.post(path, params={"hold_s": 600}, timeout=0.5)
        distribution.kill(victim)
        distribution.advance(1)
        assert a.client.post(path).json() == expected


def test_chaos_on_sqlite_replays(tmp_path: Path) -> None:
    def run(name: str) -> str:
        with DistributionTestHelper(seed=3) as distribution:
            nodes = distribution.cluster(app, properties=create_counter(f"sqlite:///{tmp_path}/{name}.db"))
            numbers = []

            def work(path: str) -> None:
                with suppress(httpx.TransportError):
                    numbers.append(distribution.random.choice(nodes).client.post(path).raise_for_status().json())

            distribution.chaos("25s", [partial(work, "/def"), partial(work, "/async")], faults=["kill"])
            assert len(set(numbers)) == len(numbers) > 20
            assert distribution.unsimulated == ()
            return distribution.history

    assert run("first") == run("second")
