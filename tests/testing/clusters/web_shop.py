"""An application that was written for FastAPI alone, with everything that such applications use."""

import asyncio
import random
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from time import monotonic, sleep

import anyio.from_thread
import httpx
from fastapi import BackgroundTasks, Depends, FastAPI, Request
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import StreamingResponse

from app_framework import Application

EVENTS: list[str] = []
LOCK = threading.Lock()
LOCAL = threading.local()
POOL = ThreadPoolExecutor(1)


@asynccontextmanager
async def lifespan(app: FastAPI):
    async def count_seconds():
        while True:
            await asyncio.sleep(1)
            app.state.seconds += 1

    app.state.seconds = 0
    counting = asyncio.create_task(count_seconds())
    async with httpx.AsyncClient(timeout=3) as http:
        yield {"http": http}
    counting.cancel()
    POOL.shutdown()


class Counting:
    def __init__(self, app):
        self.app, self.count = app, 0

    async def __call__(self, scope, receive, send):
        self.count += 1
        await self.app({**scope, "count": self.count}, receive, send)


api = FastAPI(lifespan=lifespan)
api.add_middleware(GZipMiddleware, minimum_size=10)
api.add_middleware(Counting)


@api.middleware("http")
async def add_duration(request: Request, call_next):
    began = time.perf_counter()
    response = await call_next(request)
    response.headers["X-Duration"] = f"{time.perf_counter() - began:.3f}"
    return response


def session():
    try:
        yield uuid.uuid4().hex
    finally:
        time.sleep(0.1)


@api.get("/now")
def now(token: str = Depends(session)):
    chance = [token, random.random(), random.Random().random(), random.SystemRandom().random()]
    return {"time": time.time(), "date": datetime.now(UTC), "monotonic": monotonic(), "chance": chance}


@api.get("/state")
async def state(request: Request):
    return {"seconds": request.app.state.seconds, "requests": request.scope["count"]}


@api.post("/locked/{name}")
def locked(name: str):
    LOCAL.name = name
    with LOCK:
        sleep(10)
    return LOCAL.name


@api.get("/threads")
async def threads():
    def nested():
        time.sleep(2)
        return POOL.submit(time.sleep, 3).result()

    await asyncio.gather(asyncio.to_thread(nested), asyncio.to_thread(nested))


@api.get("/loops")
def loops():
    return [asyncio.run(asyncio.sleep(0, "own")), anyio.from_thread.run(asyncio.sleep, 5, "node's")]


@api.post("/later/{name}")
async def later(name: str, tasks: BackgroundTasks):
    def work():
        try:
            time.sleep(5)
            EVENTS.append(f"{name} done")
        finally:
            EVENTS.append(f"{name} cleaned")

    tasks.add_task(work)


@api.get("/ticks")
async def ticks():
    async def tick():
        while True:
            yield f"{int(time.monotonic())}\n"
            await asyncio.sleep(60)

    return StreamingResponse(tick(), media_type="text/event-stream")


@api.get("/ask")
async def ask(url: str, request: Request):
    try:
        return (await request.state.http.get(url)).status_code
    except httpx.TransportError as error:
        return type(error).__name__


@api.get("/broken")
def broken():
    raise LookupError("no such thing")


app = Application("web-shop", sources=[api])
