"""An application inside a server that the framework does not own."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import uvicorn
from fastapi import APIRouter, WebSocket
from fastapi.testclient import TestClient

from app_framework.boot import Application, ApplicationContext, Lifecycle, component
from app_framework.errors import FrameworkError
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import Autowired
from app_framework.web.asgi import AsgiApplication, asgi_app


class Greeter:
    """What the handler asks for."""


router = APIRouter()


@router.get("/greet")
async def greet(greeter: Autowired[Greeter]) -> str:
    return "hello"


async def run_lifespan(door: AsgiApplication, inside: list[str]) -> list[dict[str, str]]:
    """Do what uvicorn does: start, serve one request, stop."""
    messages: list[dict[str, str]] = []
    incoming: asyncio.Queue[dict[str, str]] = asyncio.Queue()
    answered = asyncio.Event()

    async def send(message: dict[str, str]) -> None:
        messages.append(message)
        answered.set()

    life = asyncio.create_task(door({"type": "lifespan"}, incoming.get, send))
    await incoming.put({"type": "lifespan.startup"})
    await answered.wait()
    if messages[0]["type"] == "lifespan.startup.complete":
        transport = httpx.ASGITransport(door)
        async with httpx.AsyncClient(transport=transport, base_url="http://127.0.0.1") as client:
            inside.append((await client.get("/greet")).json())
        await incoming.put({"type": "lifespan.shutdown"})
    with contextlib.suppress(FrameworkError):  # a failed start is also raised
        await life
    return messages


def test_the_application_lives_as_long_as_the_lifespan(web: ContextRunner) -> None:
    """Started before the first request, stopped after the last, without a port of its own."""
    inside: list[str] = []
    messages = asyncio.run(run_lifespan(AsgiApplication(web.sources(Greeter, router).start), inside))
    assert [message["type"] for message in messages] == ["lifespan.startup.complete", "lifespan.shutdown.complete"]
    assert inside == ["hello"]


def test_a_failed_start_is_explained(web: ContextRunner) -> None:
    """Description and action, as on the command line."""
    messages = asyncio.run(run_lifespan(AsgiApplication(web.sources(router).start), []))
    assert messages[0]["type"] == "lifespan.startup.failed"
    assert "Greeter" in messages[0]["message"]
    assert "Action:" in messages[0]["message"]


def test_a_server_without_lifespan_gets_an_explanation() -> None:
    """Nothing responds before the application has started."""

    async def ask() -> None:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(asgi_app(Application("shop")))) as client:
            await client.get("http://127.0.0.1/")

    with pytest.raises(FrameworkError, match="lifespan"):
        asyncio.run(ask())


@component
class Visits(Lifecycle):
    """Notes its starts and stops."""

    journal: list[str] = []  # noqa: RUF012 - the tests read it

    def __init__(self) -> None:
        self.count = 0

    async def start(self) -> None:
        self.journal.append("start")

    async def stop(self) -> None:
        self.journal.append("stop")


visited = APIRouter()


@visited.post("/visits")
async def visit(people: list[str], visits: Autowired[Visits]) -> int:
    visits.count += len(people)
    return visits.count


@visited.post("/fail")
async def fail(context: Autowired[ApplicationContext]) -> None:
    context.request_stop(exit_code=1)


@visited.websocket("/echo")
async def echo(socket: WebSocket) -> None:
    await socket.accept()
    await socket.send_text(await socket.receive_text())


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Application]:
    monkeypatch.chdir(tmp_path)
    Visits.journal.clear()
    yield (app := Application("shop", sources=[Visits, visited]))
    with TestClient(app):  # this ends a run without a lifespan
        pass


@pytest.mark.slow
def test_an_application_runs_as_long_as_its_test_client(app: Application) -> None:
    for _ in range(2):
        with TestClient(app) as client:
            assert [client.post("/visits", json=["ada"]).json() for _ in range(2)] == [1, 2]
            assert TestClient(app).post("/visits", json=["bob"]).json() == 3
    assert Visits.journal == ["start", "stop"] * 2


@pytest.mark.slow
def test_without_a_lifespan_the_first_request_starts_it(app: Application) -> None:
    async def post() -> object:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as client:
            return (await client.post("/visits", json=["ada", "bob"])).json()

    client = TestClient(app)
    assert [client.post("/visits", json=["ada"]).json(), asyncio.run(post()), asyncio.run(post())] == [1, 3, 5]
    with client.websocket_connect("/echo") as socket:
        socket.send_text("hello")
        assert socket.receive_text() == "hello"
    with client:
        assert client.post("/visits", json=["ada"]).json() == 1
    assert Visits.journal == ["start", "stop"] * 2


@pytest.mark.slow
def test_a_node_that_fails_refuses_its_test_client_and_leaves_the_process_alone(app: Application) -> None:
    with TestClient(app) as client:
        client.post("/fail")
        asyncio.run(until(lambda: Visits.journal == ["start", "stop"]))
        response = client.get("/actuator/health/liveness")
        assert (response.status_code, response.json()["detail"]) == (503, "the node has stopped")


@pytest.mark.slow
def test_a_lifespan_of_a_test_on_the_main_thread_outlives_a_node_that_fails(app: Application) -> None:
    async def main() -> None:
        incoming: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        outgoing: asyncio.Queue[dict[str, str]] = asyncio.Queue()
        lifespan = asyncio.create_task(app({"type": "lifespan"}, incoming.get, outgoing.put))
        await incoming.put({"type": "lifespan.startup"})
        await outgoing.get()
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as client:
            await client.post("/fail")
        await until(lambda: Visits.journal == ["start", "stop"])
        await incoming.put({"type": "lifespan.shutdown"})
        await lifespan
        assert await outgoing.get() == {"type": "lifespan.shutdown.complete"}

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize("place", ["thread", "task"])
def test_a_server_that_a_test_runs_returns_when_its_node_fails(app: Application, place: str) -> None:
    server = uvicorn.Server(uvicorn.Config(app, port=0, log_config=None))
    other = uvicorn.Server(uvicorn.Config(APIRouter(), port=0, log_config=None))

    async def main() -> None:
        serving_other = asyncio.create_task(other.serve())
        serving = asyncio.create_task(asyncio.to_thread(server.run) if place == "thread" else server.serve())
        try:
            await until(lambda: server.started)
            async with httpx.AsyncClient(trust_env=False) as client:
                await client.post(f"http://127.0.0.1:{server.servers[0].sockets[0].getsockname()[1]}/fail")
            await until(serving.done)
            assert not other.should_exit
        finally:
            server.should_exit = other.should_exit = True
            await asyncio.gather(serving, serving_other)

    asyncio.run(main())
    assert Visits.journal == ["start", "stop"]


@pytest.mark.slow
def test_a_test_client_raises_the_report_of_a_failed_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    client = TestClient(Application("shop", sources=[router]))
    with pytest.raises(FrameworkError, match=r"(?s)Greeter.*Action:"), client:
        pass
    with pytest.raises(FrameworkError, match=r"(?s)Greeter.*Action:"):
        client.get("/greet")


@pytest.mark.processes
def test_the_exit_stops_an_application_without_a_lifespan(tmp_path: Path) -> None:
    script = """if True:
        from collections.abc import Iterator
        from fastapi.testclient import TestClient
        from app_framework import Application, bean

        @bean
        def name() -> Iterator[str]:
            yield "shop"
            print("closed")

        print(TestClient(Application("shop", sources=[name])).get("/actuator/health").status_code)
    """
    done = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert [line for line in done.stdout.splitlines() if line in ("200", "closed")] == ["200", "closed"]
