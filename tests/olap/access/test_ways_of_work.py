"""Each way of starting work has the user and the transaction that the reference says.

The rows of Ana add up to 1, and those of Gus to 100. They take turns, so that work which keeps its first user shows.
"""

from __future__ import annotations

import asyncio
import json
import threading
from base64 import b64decode
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import Context, copy_context
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path

import pytest
from fastapi import APIRouter, BackgroundTasks, HTTPException, WebSocket
from fastapi.responses import StreamingResponse
from pydantic import BaseModel
from sqlalchemy import Engine, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from websockets.sync.client import connect

from app_framework import (
    Application,
    ApplicationContext,
    Autowired,
    Health,
    Lazy,
    TaskSupervisor,
    after_commit,
    background_task,
    bean,
    component,
    on_event,
    runner,
    scheduled,
)
from app_framework.boot import Endpoint, EndpointRequest, EndpointResponse, Metrics, Stopping
from app_framework.client import AsyncCubes, Cubes
from app_framework.messaging import Messages, Messenger, message, on_message
from app_framework.olap import CubeQuery, Manager
from app_framework.security import Authenticator, Principal, Role
from app_framework.sql import transactional
from app_framework.testing import AsyncClient, Client, ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp
from tests.docs.conftest import announce

pytestmark = pytest.mark.slow

REFERENCE = Path(__file__).parents[3] / "docs" / "reference" / "access-control.md"
SETTINGS = """
server.port: 0
management.endpoints.web.exposure.include: "*"
database.tables.usage.source.csv: usage.csv
schemas.Shop:
  base: usage
  cubes: {usage: {dimensions: {Tenant: [tenant]}, measures: {spend: {sum: cost}}}}
security:
  access-rules:
    - {path: /actuator/prometheus, methods: [GET], role: reader}
    - {path: /actuator/spend, methods: [GET], role: reader}
  cube-rules: [{cube: usage, groups: member, where: {tenant: {user: tenant}}}]
"""
TENANTS = {"ana": "acme", "gus": "globex"}
LOST, WAIT_S = "lost", 30
AFTERWARDS = "its own, and only after a success"
STORED = {"that of the request": [False, True], "its own": [True, True], AFTERWARDS: [False, True]}
"""Whether the row of a way is stored after a request that fails, and after one that succeeds."""
OUTCOMES = {"the user's rows": [1, 100], "all rows": [101, 101], "nothing": [LOST, LOST]}


def read_table():
    """Return what Ana and Gus read, by the examples in the table."""
    lines = REFERENCE.read_text(encoding="utf-8").split("| code | examples | what it reads |\n")[1].split("\n\n")[0]
    rows = [line.replace("`", "").replace("**", "").strip("| ").split(" | ") for line in lines.splitlines()[1:]]
    return {way: OUTCOMES[reads] for _, ways, reads in rows for way in ways.split(", ")}


def read_transactions():
    """Return the transaction of each way that a handler can take."""
    page = (REFERENCE.parents[1] / "how-to" / "use-a-relational-database.md").read_text(encoding="utf-8")
    lines = page.split("| transaction | work |\n")[1].split("\n\n")[0]
    rows = [line.replace("`", "").strip("| ").split(" | ") for line in lines.splitlines()[1:]]
    return {way: transaction for transaction, ways in rows for way in ways.split(", ")}


def describe_refusal(error):
    """Return `LOST` for an error that has the remedy."""
    return LOST if "copy_context().run" in str(error) and "unrestricted()" in str(error) else repr(error)


def attempt(read):
    try:
        return read()
    except Exception as error:
        return describe_refusal(error)


def read_total(manager):
    return attempt(lambda: manager.query_sync("usage", CubeQuery(["spend"])).rows[0][0])


@dataclass
class Happened:
    result: Future


@message("work.noted")
class Noted(BaseModel):
    pass


@message("work.kept")
class Kept(BaseModel):
    pass


@message("work.total")
class Total(BaseModel):
    spend: int | str = 0


@component
class Directory(Authenticator):
    def __init__(self, manager: Lazy[Manager]) -> None:
        self.manager, self.seen = manager, []

    async def authenticate(self, authorization: bytes) -> Principal:
        self.seen.append(read_total(self.manager.get()))
        kind, name = authorization.decode().split()
        name = b64decode(name).decode().split(":")[0] if kind == "Basic" else name
        return Principal.of(name, [Role.WRITER], ["member"], {"tenant": [TENANTS[name]]})

    def session_version(self, name: str) -> str:
        self.seen.append(read_total(self.manager.get()))
        return ""


@component
class SpendEndpoint(Endpoint):
    id = "spend"

    def __init__(self, manager: Manager) -> None:
        self.manager = manager

    def read(self, request: EndpointRequest) -> EndpointResponse:
        return EndpointResponse({"spend": read_total(self.manager)})


@component
class Trail:
    """Stores a row wherever the total is read, while a test has set a name."""

    def __init__(self, session: Session, async_session: AsyncSession) -> None:
        self.session = session
        self.async_session = async_session
        self.name = ""
        self.tasks = []

    def leave(self):
        if self.name and asyncio._get_running_loop():  # a callback on the event loop must not block
            self.tasks.append(asyncio.create_task(self.leave_async()))
        elif self.name:
            transactional(self.session_insert)()

    async def leave_async(self):
        if self.name:
            await transactional(self.async_insert)()

    def session_insert(self):
        self.session.execute(text("INSERT INTO trail VALUES (:name)"), {"name": self.name})

    async def async_insert(self):
        await self.async_session.execute(text("INSERT INTO trail VALUES (:name)"), {"name": self.name})


@component
class Work:
    """Reads the total wherever the framework calls a component."""

    def __init__(
        self, manager: Manager, cubes: AsyncCubes, supervisor: TaskSupervisor, metrics: Metrics, trail: Trail
    ) -> None:
        self.trail = trail
        self.manager, self.cubes = manager, cubes
        self.seen = {way: Future() for way in ("constructor", "@runner", "@scheduled", "@background_task", "the stop")}
        self.result = Future()
        self.orders = asyncio.Queue()
        self.warm_pool, self.cold_pool = ThreadPoolExecutor(1), ThreadPoolExecutor(1)
        self.warm_pool.submit(int).result()  # its thread begins in the start, and the other in Ana's request
        self.note("constructor")
        supervisor.start_task(self.work_off, name="worker")
        metrics.gauge("spend", self.read)

    def read(self):
        self.trail.leave()
        return read_total(self.manager)

    async def query(self):
        await self.trail.leave_async()
        try:
            return (await self.cubes["usage"].query("spend")).value
        except Exception as error:
            return describe_refusal(error)

    def report(self, *_):
        if not self.result.done():
            self.result.set_result(self.read())

    async def report_later(self, *_):
        self.result.set_result(await self.query())

    def note(self, way):
        if not self.seen[way].done():
            self.seen[way].set_result(self.read())

    async def work_off(self):
        while True:
            await self.report_later(await self.orders.get())

    @runner
    def run(self) -> None:
        self.note("@runner")

    @scheduled(every="1h")
    def repeat(self) -> None:
        self.note("@scheduled")

    @background_task
    async def watch(self) -> None:
        self.note("@background_task")

    @on_event
    def stop_work(self, _: Stopping) -> None:
        self.note("the stop")
        self.warm_pool.shutdown()
        self.cold_pool.shutdown()

    @on_event
    def hear(self, event: Happened) -> None:
        event.result.set_result(self.read())

    @after_commit
    async def finish(self) -> None:
        await self.report_later()

    @on_message
    async def receive(self, _: Noted) -> None:
        await self.report_later()

    @on_message(durable="work")
    def keep(self, _: Kept) -> None:
        self.report()

    @on_message
    async def answer(self, _: Total) -> Total:
        return Total(spend=await self.query())


@component
class FactsHealth:
    def __init__(self, work: Work) -> None:
        self.work = work

    def health(self) -> Health:
        self.work.report()
        return Health.up()


@bean
def relay() -> Middleware:
    """Runs the rest of each request in another task."""
    return Middleware(BaseHTTPMiddleware, dispatch=lambda request, call_next: call_next(request))


router = APIRouter()
app = Application("shop", sources=[Directory, SpendEndpoint, Trail, Work, FactsHealth, relay, router])


@app.unit
def read_in_unit(cubes: Autowired[Cubes], trail: Autowired[Trail]):
    trail.leave()
    return attempt(lambda: cubes["usage"].query("spend").value)


@dataclass
class Request:
    """The ways that a handler can take. Each returns the total, or None if `Work.result` gets it."""

    context: ApplicationContext
    work: Work
    tasks: BackgroundTasks
    subjects = count()

    async def follow(self):
        async with self.work.cubes["usage"].follow("spend") as answers:
            return (await answers.next()).value

    async def publish_event(self):
        await self.context.events.publish(Happened(self.work.result))

    async def open_unit(self):
        async with self.context.unit():
            return await self.work.query()

    async def supervise(self):
        runs = count()

        async def fail_once():
            if not next(runs):
                raise OSError("the restart has to keep the user, too")
            await self.work.report_later()

        self.context[TaskSupervisor].start_task(fail_once, name="export", delay=0.001)

    async def subscribe(self):
        messenger, subject = self.context[Messenger], f"work.raw{next(self.subjects)}"
        await messenger.subscribe(subject, self.work.report_later)
        await messenger.publish(subject)

    async def serve(self):
        async def answer(_):
            return json.dumps(await self.work.query()).encode()

        messenger, subject = self.context[Messenger], f"work.raw{next(self.subjects)}"
        await messenger.serve(subject, answer)
        return json.loads((await messenger.request(subject, timeout_s=WAIT_S)).data)

    async def listen(self):
        async def fail(_):
            raise OSError("this becomes an event of the messenger")

        async def cause_event():
            await messenger.subscribe(subject, fail)
            await messenger.publish(subject)

        messenger, subject, result = self.context[Messenger], f"work.raw{next(self.subjects)}", self.work.result
        messenger.listen(lambda _: None if result.done() else result.set_result(self.work.read()))
        await asyncio.create_task(cause_event(), context=Context())

    async def request(self):
        return (await self.context[Messages].request(Total(), Total)).spend

    async def read_everything(self):
        return (await self.work.cubes.unrestricted()["usage"].query("spend")).value

    async def in_pools(self, function):
        pools = self.work.warm_pool, self.work.cold_pool
        (found,) = {await asyncio.wrap_future(pool.submit(function)) for pool in pools}
        return found

    def hand_to_loop(self):
        loop = asyncio.get_running_loop()
        return self.in_pools(lambda: asyncio.run_coroutine_threadsafe(self.work.query(), loop).result())

    async def forget(self, _):
        """Return nothing, because the work has only been started."""


IN_HANDLER = {
    "handler": lambda r: r.work.query(),
    "follow": Request.follow,
    "@on_event": Request.publish_event,
    "@after_commit": lambda r: r.work.finish(),
    "context.run": lambda r: r.context.run(r.work.read),
    "context.unit": Request.open_unit,
    "@app.unit": lambda r: asyncio.to_thread(read_in_unit),
    "BackgroundTasks": lambda r: r.forget(r.tasks.add_task(r.work.report)),
    "asyncio.create_task": lambda r: asyncio.create_task(r.work.query()),
    "supervisor.start_task": Request.supervise,
    "loop.call_later": lambda r: r.forget(asyncio.get_running_loop().call_later(0.001, r.work.report)),
    "asyncio.to_thread": lambda r: asyncio.to_thread(r.work.read),
    "run_in_executor(None)": lambda r: asyncio.get_running_loop().run_in_executor(None, r.work.read),
    "copy_context().run": lambda r: r.in_pools(partial(copy_context().run, r.work.read)),
    "messenger.subscribe": Request.subscribe,
    "messenger.serve": Request.serve,
    "messenger.listen": Request.listen,
    "@on_message": lambda r: r.context[Messages].publish(Noted()),
    "messages.request": Request.request,
    "durable listener": lambda r: r.context[Messages].publish(Kept()),
    "worker task": lambda r: r.work.orders.put(None),
    "unrestricted()": Request.read_everything,
    "Thread": lambda r: r.forget(threading.Thread(target=r.work.report).start()),
    "ThreadPoolExecutor": lambda r: r.in_pools(r.work.read),
    "@app.unit in a thread": lambda r: r.in_pools(read_in_unit),
    "context.call in a thread": lambda r: r.in_pools(lambda: r.context.call(r.work.query())),
    "run_coroutine_threadsafe": Request.hand_to_loop,
    "asyncio.run in a thread": lambda r: r.in_pools(lambda: asyncio.run(r.work.query())),
}


@router.post("/work")
async def take_way(way: str, context: Autowired[ApplicationContext], work: Autowired[Work], tasks: BackgroundTasks):
    found = await IN_HANDLER[way](Request(context, work, tasks))
    assert work.read() in (1, 100), "the request has kept its own user"
    return found


@router.post("/write")
async def write_and_end(way: str, fails: bool, context: Autowired[ApplicationContext], tasks: BackgroundTasks):
    work = context[Work]
    found = await IN_HANDLER[way](Request(context, work, tasks))
    if read_transactions()[way] != AFTERWARDS:
        if found is None:
            await asyncio.wrap_future(work.result)
        await asyncio.gather(*work.trail.tasks)
    if fails:
        raise HTTPException(409)


@router.get("/stream")
def stream(work: Autowired[Work]):
    return StreamingResponse(json.dumps(work.read()) for _ in range(1))


@router.websocket("/socket")
async def talk(socket: WebSocket, work: Autowired[Work]):
    await socket.accept()
    await socket.send_json(await work.query())
    await socket.receive()


def call_handler(way, node, client):
    found = client.post("/work", params={"way": way}).raise_for_status().json()
    return node[Work].result.result(WAIT_S) if found is None else found


def open_socket(node, client):
    address, login = node.addresses["http"].replace("http", "ws"), {"Authorization": client.headers["Authorization"]}
    return connect(f"{address}/socket", additional_headers=login, proxy=None)


def read_socket(node, client):
    with open_socket(node, client) as socket:
        return json.loads(socket.recv(WAIT_S))


def read_gauge(_, client):
    lines = client.get("/actuator/prometheus").raise_for_status().text.splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith("spend"))


def probe(node, client):
    """Return what an indicator reads for a user, and for a probe without a login."""
    found = set()
    for each in (client, Client(node)):
        node[Work].result = Future()
        each.get("/actuator/health")
        found.add(node[Work].result.result(WAIT_S))
    return found.pop() if len(found) == 1 else found


def log_in(node, client):
    """Return what the authenticator reads for the login page, a session, a token, and the next check of a socket."""
    seen = node[Directory].seen
    seen.clear()
    browser = Client(node)
    browser.post("/login", data={"name": client.headers["Authorization"].split()[1], "password": "secret"})
    browser.get("/stream").raise_for_status()
    with open_socket(node, client) as socket:
        socket.recv(WAIT_S)
        checks = len(seen)
        asyncio.run(until(lambda: len(seen) > checks))
    return seen[0] if len(set(seen)) == 1 else seen


def note_stop(node, _):
    """Stop a second node from a thread without a user. The shared one has to go on."""

    async def run():
        context = prepare(node.environment.directory / f"other{next(Request.subjects)}").start()
        await context.start()
        work = context[Work]
        await asyncio.create_task(context.stop(), context=Context())
        return work.seen["the stop"].result(0)

    return asyncio.run(run())


WAYS = {
    **{way: partial(call_handler, way) for way in IN_HANDLER},
    **{
        way: lambda node, _, way=way: node[Work].seen[way].result(WAIT_S)
        for way in ("constructor", "@runner", "@scheduled", "@background_task")
    },
    "WebSocket": read_socket,
    "streaming response": lambda _, client: client.get("/stream").json(),
    "actuator endpoint": lambda _, client: client.get("/actuator/spend").raise_for_status().json()["spend"],
    "gauge": read_gauge,
    "health indicator": probe,
    "Authenticator": log_in,
    "the stop": note_stop,
    # A script has an empty context, but pytest has the one that the plugin gives it.
    "query of a script": lambda node, _: Context().run(node[Cubes]["usage"].query, "spend").value,
    "@app.unit of a job": lambda *_: Context().run(read_in_unit),
    "context.call of a script": lambda node, _: Context().run(node.call, node[Work].query()),
}


def prepare(folder):
    folder.mkdir(exist_ok=True)
    (folder / "application.yml").write_text(SETTINGS)
    (folder / "usage.csv").write_text("tenant,cost\nacme,1\nglobex,100\n")
    return ContextRunner.of(app).directory(folder).properties({"sql.url": f"sqlite:///{folder.as_posix()}/shop.db"})


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        announce(tmp_path_factory.mktemp("starters"), "sql", patch)
        with prepare(tmp_path_factory.mktemp("shop")).run() as context:
            with context[Engine].begin() as connection:
                connection.execute(text("CREATE TABLE trail (name text)"))
            yield context


def test_a_test_reads_everything_on_a_simulated_node(distribution, tmp_path, monkeypatch):
    """This comes first, so that no real node runs beside the simulation."""
    prepare(tmp_path)
    monkeypatch.chdir(tmp_path)
    (simulated,) = distribution.cluster(Application("shop", sources=[Directory]), 1)
    assert simulated.run(simulated[AsyncCubes]["usage"].query("spend")).value == 101
    assert simulated.run(lambda: read_total(simulated[Manager])) == 101


@pytest.mark.parametrize("way", sorted({*WAYS, *read_table()}))
def test_work_reads_what_the_reference_says(node, way):
    found = []
    for name in TENANTS:
        node[Work].result = Future()
        with Client(node, headers={"Authorization": f"Bearer {name}"}) as client:
            found.append(WAYS[way](node, client))
    assert found == read_table()[way]


@pytest.mark.parametrize("way", sorted({*IN_HANDLER, *read_transactions()} - {"follow", "unrestricted()"}))
def test_work_has_the_transaction_that_the_reference_says(node, way, monkeypatch):
    def is_stored(name):
        with node[Engine].connect() as connection:
            return name in connection.scalars(text("SELECT name FROM trail")).all()

    for status in (409, 200):
        node[Work].result = Future()
        monkeypatch.setattr(node[Trail], "name", f"{way} {status}")
        with Client(node, token="ana") as client:
            assert client.post("/write", params={"way": way, "fails": status == 409}).status_code == status
    asyncio.run(until(lambda: is_stored(f"{way} 200")))
    assert [is_stored(f"{way} {status}") for status in (409, 200)] == STORED[read_transactions()[way]]


def test_the_event_loop_gives_no_rights_in_the_main_thread(node, tmp_path):
    """This is where `af run` has its loop."""

    async def run():
        async with prepare(tmp_path).start() as context, AsyncClient(context, token="ana") as client:
            for way in ("run_coroutine_threadsafe", "context.call in a thread", "@app.unit in a thread"):
                assert (await client.post("/work", params={"way": way})).json() == LOST
            assert await context[Work].query() == 101

    Context().run(asyncio.run, run())


def test_a_request_gains_no_rights_by_starting_an_application(node, monkeypatch):
    async def start_another(request):
        async with ContextRunner().start():
            return await request.work.query()

    monkeypatch.setitem(IN_HANDLER, "another", start_another)
    assert call_handler("another", node, Client(node, token="ana")) == 1


def test_a_test_reads_everything_in_any_task_of_the_node(node):
    assert asyncio.run_coroutine_threadsafe(node[Work].query(), node[WebApp].loop).result(WAIT_S) == 101
