"""A program that runs the shop in one process after the other, each of which ends with SIGKILL at another step.

A step is ``before``, ``after`` or ``committed``, and the start of a statement. The file NAME.survived appears when all
were reached. The shop places orders until there is a file `enough`.
"""

import asyncio
import json
import os
import random
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

import aiosqlite  # noqa: F401 - loaded once for all processes
import psycopg  # noqa: F401
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import Application, component
from app_framework.messaging import on_message
from tests.outbox.shop import OrderPlaced, Orders, invoices


@component
class Invoices:
    @on_message(durable="invoices", attempts=int(os.environ.get("ATTEMPTS", "1000")), backoff=0.01)
    async def bill(self, order: OrderPlaced, session: AsyncSession) -> None:
        if order.customer == "poison":
            die()
        await session.execute(invoices.insert(), dict(order))


def die() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def arm(step: str) -> None:
    moment, _, start = step.partition(" ")

    @sa.event.listens_for(sa.Engine, "before_cursor_execute" if moment == "before" else "after_cursor_execute")
    def watch(connection: sa.Connection, _: object, statement: str, *__: object) -> None:
        if statement.replace("public.", "").startswith(start) and random.random() < 0.5:
            connection.info["is_last"] = moment == "committed" or die()

    @sa.event.listens_for(sa.Pool, "checkin")
    def end(_: object, entry: sa.pool.ConnectionPoolEntry) -> None:
        if entry.info.get("is_last"):
            die()


async def run(app: Application, name: str, settings: dict[str, object], state: str) -> None:
    async with app.context(properties=settings) as context:
        await asyncio.to_thread(Path(f"{name}.{state}").touch)
        while app.name == "shop" and not await asyncio.to_thread(Path("enough").exists):
            customer = f"{name} {int(time.time()) + random.randrange(2)}"  # new keys go on while old claims expire
            for _ in range(3):
                with suppress(sa.exc.DBAPIError):  # PostgreSQL is restarting
                    await context[Orders].place(time.time_ns(), customer)
            await asyncio.sleep(0.15)
        await asyncio.to_thread(Path(f"{name}.finished").touch)
        await asyncio.Event().wait()


def main(name: str, application: str, steps: list[str], settings: dict[str, object]) -> None:
    sources = [Orders] if "messaging.forward" in settings else [Orders, Invoices]
    app = Application(application, sources=sources, exclude=["web", "documents"])
    app.context(properties=settings).prepare()
    for step in steps:
        if not (child := os.fork()):
            arm(step)
            asyncio.run(run(app, name, settings, "started"))
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGKILL
    asyncio.run(run(app, name, settings, "survived"))


if __name__ == "__main__":
    main(*json.loads(sys.argv[1]))
