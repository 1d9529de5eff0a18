"""What the session of a request costs: the same row by its key, with a session that the route opens itself."""

from __future__ import annotations

import contextlib
import statistics
import time
from collections.abc import Iterator, Sequence
from functools import partial

from fastapi import APIRouter
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from app_framework import Autowired
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import AsyncClient, ContextRunner, postgres
from app_framework.web.autoconfigure import WebAutoConfiguration
from benchmarks.comparison import Case, Target

BLOCK = 200


class Base(DeclarativeBase):
    """The model of the table."""


class Item(Base):
    """A row with a name."""

    __tablename__ = "items"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]


router = APIRouter()


@router.get("/session/{key}")
async def with_session(key: int, session: Autowired[AsyncSession]) -> str:
    """Read the row in the transaction of the request."""
    return (await session.get_one(Item, key)).name


@router.get("/by-hand/{key}")
async def by_hand(key: int, engine: Autowired[AsyncEngine]) -> str:
    """Read the row in a session of the route."""
    async with async_sessionmaker(engine, expire_on_commit=False).begin() as session:
        return (await session.get_one(Item, key)).name


@contextlib.contextmanager
def relational_request(block: int = BLOCK) -> Iterator[Sequence[Case]]:
    """Both routes of one application in this process, on a server on this machine."""
    auto = [SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration]
    runner = ContextRunner(auto=auto, sources=[router]).properties({"server.enabled": False})
    with postgres() as address, runner.properties({"sql.url": address}).run() as context:
        context.call(_fill(context))
        measure = {path: partial(_p50_ms, context, f"/{path}/1", block) for path in ("session", "by-hand")}
        references = {"the route opens its own session": measure["by-hand"]}
        title = "Route that reads a PostgreSQL row with an injected session"
        yield [Case("session", title, measure["session"], references, Target(1.15))]


async def _fill(context: ApplicationContext) -> None:
    async with context[AsyncEngine].begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with async_sessionmaker(context[AsyncEngine]).begin() as session:
        await session.merge(Item(id=1, name="tea"))


def _p50_ms(context: ApplicationContext, path: str, block: int) -> float:
    async def ask() -> list[float]:
        took_s = []
        async with AsyncClient(context) as client:
            for _ in range(block):
                started = time.perf_counter()
                response = await client.get(path)
                took_s.append(time.perf_counter() - started)
                assert response.json() == "tea"
        return took_s

    return statistics.median(context.call(ask())) * 1000
