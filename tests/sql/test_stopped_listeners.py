"""A stop waits for the listeners of every transaction, and what is committed stays a success."""

import asyncio
from pathlib import Path

import httpx
import pytest
from fastapi import APIRouter
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import Autowired, after_commit, component, scheduled
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_too_slow", [False, True], ids=["in time", "too slow"])
@pytest.mark.parametrize("caller", ["request", "schedule", "task"])
def test_a_stop_waits_for_a_listener_or_logs_it(
    caller: str, is_too_slow: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    journal: list[str] = []
    has_begun = asyncio.Event()
    tasks: list[asyncio.Task[None]] = []

    @component
    class Orders:
        def __init__(self, session: AsyncSession) -> None:
            self._session = session

        async def place(self) -> None:
            await self._session.execute(text("CREATE TABLE orders (id int)"))
            await self.confirm()
            await self.count()

        async def place_alone(self) -> None:
            async with transaction(new=True):
                await self.place()

        @scheduled(every="1h")
        async def place_on_schedule(self) -> None:
            if caller == "schedule":
                await self.place_alone()

        @after_commit
        async def confirm(self) -> None:
            has_begun.set()
            await asyncio.sleep(600 if is_too_slow else 0.4)  # longer than a stop that does not wait
            journal.append("confirmed")

        @after_commit
        async def count(self) -> None:
            journal.append("counted")

    router = APIRouter()

    @router.post("/orders")
    async def order(orders: Autowired[Orders]) -> None:
        if caller == "request":
            await orders.place()
        elif caller == "task":
            tasks.append(asyncio.create_task(orders.place_alone()))

    settings = {"server.port": 0, "sql.url": f"sqlite:///{tmp_path / 'shop.db'}"}
    if is_too_slow:
        settings["app.lifecycle.timeout-per-phase"] = "3s" if caller == "request" else "1s"

    async def order_and_stop() -> int:
        runner = ContextRunner(sources=[Orders, router])
        runner = runner.auto(WebAutoConfiguration, SecurityAutoConfiguration, SqlAutoConfiguration)
        context = runner.properties(settings).start()
        await context.start()
        async with httpx.AsyncClient(timeout=60) as client:
            response = asyncio.create_task(client.post(f"{context.addresses['http']}/orders"))
            await has_begun.wait()
            if caller != "request":
                await response
            await asyncio.wait([stop := asyncio.create_task(context.stop())], timeout=30)
            assert stop.done()
            return (await response).status_code

    assert asyncio.run(order_and_stop()) == 200
    errors = " ".join(record.getMessage() for record in caplog.records if record.levelname == "ERROR")
    if is_too_slow:
        assert journal == []
        assert "confirm was interrupted" in errors
        assert "count was dropped" in errors
    else:
        assert (journal, errors) == (["confirmed", "counted"], "")
