"""The application that `test_every_server` runs. Its components write what happens to them into `journal.txt`."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path

from fastapi import APIRouter, FastAPI, WebSocket
from fastapi.responses import StreamingResponse

from app_framework import Application, background_task, component
from app_framework.boot import ApplicationContext, Lifecycle
from app_framework.web import Autowired

router = APIRouter()


def record(event: str) -> None:
    with Path("journal.txt").open("a") as journal:
        journal.write(f"{event}\n")


@component
class Rates(Lifecycle):
    def __init__(self) -> None:
        self.is_feed_gone = asyncio.Event()

    async def start(self) -> None:
        if "SHOP_EXITS" in os.environ:
            sys.exit("no licence")
        record("start")

    async def stop(self) -> None:
        record("stop")

    @background_task(max_restarts=0, stop_node=True)
    async def follow(self) -> None:
        await self.is_feed_gone.wait()
        raise ConnectionError("the feed is gone")


@router.post("/fail")
async def fail(rates: Autowired[Rates]) -> None:
    rates.is_feed_gone.set()


@router.post("/stop")
async def stop(context: Autowired[ApplicationContext]) -> None:
    context.request_stop()


@router.get("/events")
async def send_events(padding: int = 0) -> StreamingResponse:
    async def produce() -> AsyncIterator[str]:
        while True:
            yield f"data: {' ' * padding}\n\n"
            await asyncio.sleep(0.05)

    return StreamingResponse(produce(), media_type="text/event-stream")


@router.get("/report")
async def send_report() -> StreamingResponse:
    """Respond until the test, which has seen the stop begin, creates a file."""

    async def produce() -> AsyncIterator[str]:
        yield "begin\n"
        while not await asyncio.to_thread(Path("finish").exists):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        record("report")
        yield "end\n"

    return StreamingResponse(produce())


@router.websocket("/news")
async def send_news(socket: WebSocket) -> None:
    await socket.accept()
    await asyncio.Event().wait()


app = Application("shop", sources=[router, Rates])

outer = FastAPI(openapi_url=None)  # runs no lifespan of what it mounts
outer.mount("/", app)
