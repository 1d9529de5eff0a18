"""The rights of a request's user reach components, threads and tasks, and hold for branches and deletions."""

from __future__ import annotations

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

import pytest
from fastapi import APIRouter, BackgroundTasks, WebSocket
from fastapi.responses import StreamingResponse
from pydantic import BaseModel
from websockets.sync.client import connect

from app_framework import Application, Autowired, component
from app_framework.boot import ApplicationContext
from app_framework.client import AsyncCubes, Cubes
from app_framework.messaging import Messages, message, on_message
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.olap.access.reads import READS
from app_framework.security import Principal, Role
from app_framework.testing import Client, ContextRunner
from app_framework.testing.virtual_time import until

MODEL = """
server.port: 0
management.endpoints.web.exposure.include: "*"
database.tables.usage.source.csv: usage.csv
schemas.Shop:
  base: usage
  cubes: {usage: {dimensions: {Tenant: [tenant], Plan: [plan]}, measures: {spend: {sum: cost}}}}
distribution:
  data-cubes: {usage: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [tenant]}}}}
security:
  tokens:
    ana: {token: ana-0123456789abcdef, roles: reader, groups: member, attributes: {tenant: [acme]}}
    gus: {token: gus-0123456789abcdef, roles: reader, groups: member, attributes: {tenant: [globex]}}
    ben: {token: ben-0123456789abcdef, roles: writer, groups: staff}
    eve: {token: eve-0123456789abcdef, roles: writer, groups: [support, finance]}
    zoe: {token: zoe-0123456789abcdef, roles: admin, groups: [staff, finance]}
  access-rules:
    - {path: /ask/**, role: anyone}
    - {path: /database/branches/raises/**, role: admin}
    - {path: /database/tables/usage/**, methods: [GET], groups: finance}
    - {path: /database/tables/usage/delete, groups: [support, staff]}
  cube-rules:
    - {cube: usage, groups: member, where: {tenant: {user: tenant}}}
    - {cube: world, groups: member, where: {tenant: {user: tenant}}}
    - {cube: usage, groups: support, hide: [plan]}
    - {cube: world, groups: support, hide: [plan]}
    - {cube: usage, groups: staff}
    - {cube: world, groups: staff}
"""
both_cubes = pytest.mark.parametrize("cube", ["usage", "world"])
router = APIRouter()


@message("spend.total")
class Total(BaseModel):
    spend: int = 0


@component
class Reports:
    """Keeps everything that a constructor can get of cubes."""

    def __init__(self, cubes: AsyncCubes, blocking: Cubes, manager: Manager, messages: Messages) -> None:
        self.cubes, self.blocking, self.manager, self.messages = cubes, blocking, manager, messages
        self.kept = {
            name: (cubes[name], cube) for each in manager.catalogs.values() for name, cube in each.cubes.items()
        }
        self.answered = asyncio.Event()
        self.later: list[asyncio.Task] = []

    @on_message
    async def count(self, _: Total) -> Total:
        return Total(spend=(await asyncio.to_thread(self.blocking["usage"].query, "spend")).value)


@dataclass
class Ways:
    """Each method reads the total in another way."""

    of: Reports
    context: ApplicationContext
    cube: str = "usage"
    branch: str = "master"

    @property
    def _query(self):
        return CubeQuery(["spend"], branch=self.branch)

    def _block(self):
        return self.of.blocking[self.cube].query("spend", branch=self.branch).value

    async def kept(self):
        return (await self.of.kept[self.cube][0].query("spend", branch=self.branch)).value

    async def kept_of_manager(self):
        return (await self.of.kept[self.cube][1].query(self._query)).rows[0][0]

    async def manager(self):
        return (await self.context[Manager].query(self.cube, self._query)).rows[0][0]

    async def batch(self):
        first, _ = await self.of.manager.query_all([(self.cube, self._query)] * 2)
        if isinstance(first, Exception):
            raise first
        return first.rows[0][0]

    async def level(self):
        return (await self.of.cubes[self.cube].query("spend", where={"@branch": self.branch})).value

    async def rows(self):
        found = await self.of.cubes[self.cube].drillthrough(columns=["cost"], branch=self.branch)
        return sum(row[0] for row in found.rows)

    async def members(self):
        found = await self.of.cubes[self.cube].members("tenant", branch=self.branch)
        return sum({"acme": 1, "globex": 100}[each] for each in found)

    async def follow(self):
        async with self.of.cubes[self.cube].follow("spend", branch=self.branch) as answers:
            return (await answers.next()).value

    async def task(self):
        return await asyncio.create_task(self.kept())

    async def thread(self):
        return await asyncio.to_thread(self._block)

    async def executor(self):
        return await asyncio.get_running_loop().run_in_executor(None, self._block)

    async def unit(self):
        return await self.context.run(self._block)

    async def pool(self):
        with ThreadPoolExecutor(1) as pool:
            return await asyncio.wrap_future(pool.submit(contextvars.copy_context().run, self._block))

    async def _bare_pool(self):
        with ThreadPoolExecutor(1) as pool:
            calls = [self._block, lambda: self.of.manager.query_sync(self.cube, self._query)]
            found = await asyncio.gather(*(asyncio.wrap_future(pool.submit(c)) for c in calls), return_exceptions=True)
            return [*map(str, found)]

    async def _everything(self):
        return [
            (await self.of.cubes.unrestricted()[self.cube].query("spend")).value,
            (await asyncio.to_thread(self.of.blocking.unrestricted()[self.cube].query, "spend")).value,
            (await self.of.manager.unrestricted().query(self.cube, self._query)).rows[0][0],
            (await self.of.messages.request(Total(), Total)).spend,
            await self.kept(),
        ]

    async def _delete(self, column="card"):
        return (await self.of.cubes[self.cube].delete("usage", {column: "x"}, branch=self.branch)).rows

    async def _delete_tenant(self):
        return await self._delete("tenant")

    async def _delete_in_manager(self, column="card"):
        return (await self.of.kept[self.cube][1].delete("usage", {column: "x"}, branch=self.branch)).rows

    async def _delete_tenant_in_manager(self):
        return await self._delete_in_manager("tenant")

    async def _insert_in_manager(self):
        rows = [{"tenant": "acme", "plan": "free", "cost": 0, "card": "a2"}]
        return (await self.of.manager.cube(self.cube).insert("usage", rows, branch=self.branch)).rows


WAYS = [name for name, each in vars(Ways).items() if callable(each) and not name.startswith("_")]


@router.get("/ask/{cube}/{way}/{branch}")
async def answer(cube: str, way: str, branch: str, context: Autowired[ApplicationContext]):
    return await getattr(Ways(context[Reports], context, cube, branch), way)()


@router.get("/ask/later")
async def answer_later(context: Autowired[ApplicationContext], reports: Autowired[Reports], tasks: BackgroundTasks):
    ways = Ways(reports, context)

    async def wait():
        await reports.answered.wait()
        return await ways.kept()

    async def start():
        reports.later.append(asyncio.create_task(wait()))

    await start()
    tasks.add_task(start)
    return StreamingResponse(str(ways._block()) for _ in range(1))


@router.websocket("/ask/socket")
async def answer_socket(socket: WebSocket, context: Autowired[ApplicationContext]):
    await socket.accept()
    await socket.send_json(await Ways(context[Reports], context).kept())


def prepare(folder, setting=None):
    (folder / "application.yml").write_text(MODEL + (f"  component-queries: {setting}" if setting else ""))
    (folder / "usage.csv").write_text("tenant,plan,cost,card\nacme,free,1,a1\nglobex,gold,100,b2\n")
    return ContextRunner.of(Application("shop", sources=[Reports, router])).directory(folder)


def as_user(node, name):
    return Client(node, token=f"{name}-0123456789abcdef") if name else Client(node)


def ask(node, name, cube, way, branch="master"):
    return as_user(node, name).get(f"/ask/{cube}/{way}/{branch}")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("shop")).run() as context:
        as_user(context, "zoe").post("/database/branches", json={"name": "raises"}).raise_for_status()
        asyncio.run(until(lambda: ask(context, "zoe", "world", "kept", "raises").is_success))
        yield context


@pytest.mark.slow
@both_cubes
@pytest.mark.parametrize("way", WAYS)
def test_a_component_reads_the_rows_of_its_caller(node, cube, way):
    assert [ask(node, name, cube, way).json() for name in ("ana", "ben", "gus")] == [1, 101, 100]
    assert ask(node, None, cube, way).status_code == 404


@pytest.mark.slow
@both_cubes
def test_only_an_explicit_call_reads_everything(node, cube):
    assert ask(node, "ana", cube, "_everything").json() == [101, 101, 101, 1, 1]
    assert node[Cubes][cube].query("spend").value == 101


def test_a_thread_that_has_lost_its_user_is_refused_with_the_hint(node):
    assert ["asyncio.to_thread" in each for each in ask(node, "ana", "usage", "_bare_pool").json()] == [True, True]


def test_work_that_outlives_its_handler_keeps_the_user(node):
    async def finish():
        await until(lambda: len(node[Reports].later) == 2)
        node[Reports].answered.set()
        return await asyncio.gather(*node[Reports].later)

    assert as_user(node, "ana").get("/ask/later").json() == 1
    assert node.call(finish()) == [1, 1]
    address, login = node.addresses["http"].replace("http", "ws"), {"Authorization": "Bearer gus-0123456789abcdef"}
    with connect(f"{address}/ask/socket", additional_headers=login, proxy=None) as socket:
        assert socket.recv(30) == "100"


@pytest.mark.slow
def test_with_the_setting_unrestricted_components_read_everything(tmp_path):
    with prepare(tmp_path, "unrestricted").run() as context:
        assert ask(context, "ana", "usage", "kept").json() == 101


@pytest.mark.slow
@both_cubes
@pytest.mark.parametrize("way", WAYS)
def test_a_protected_branch_is_neither_read_nor_suggested(node, cube, way):
    assert ask(node, "zoe", cube, way, "raises").json() == 101
    assert "raises" in ask(node, "zoe", cube, way, "raisse").text
    for name in ("ana", "ben"):
        assert ask(node, name, cube, way, "raises").status_code == 403
        misspelt = ask(node, name, cube, way, "raisse")
        assert (misspelt.status_code, "raises" in misspelt.text) == (400, False)


@both_cubes
@pytest.mark.parametrize("by_name", [False, True])
def test_every_read_of_a_cube_refuses_a_protected_branch(node, cube, by_name):
    seen = node[Manager].seen_by(Principal.of("ben", [Role.WRITER], ["staff"], {})).cube(cube)
    query = CubeQuery(["spend"], branch="raises")
    requests = {"query": query, "drillthrough": Drillthrough(branch="raises"), None: "tenant"}
    others = {"members": {"branch": "raises"}, "untouched": {"since": 1, "changed": frozenset()}}
    for name, parameter in READS.items():
        if not hasattr(node[Manager].unrestricted().cube(cube), name):
            assert not hasattr(seen, name)
            continue
        read, request = partial(getattr(seen, name), **others.get(name, {})), requests[parameter]
        try:
            problems = read(**{parameter or "level": request}) if by_name else read(request)
        except QueryError as error:
            problems = error.problems
        assert [each.code for each in problems] == ["FORBIDDEN"], name


@both_cubes
def test_no_route_names_a_protected_branch(node, cube):
    requests = [
        ("GET", "/database/branches", None),
        ("GET", f"/cubes/{cube}/query?measures=spend&branch=raisse", None),
        ("GET", f"/cubes/{cube}/members?level=tenant&branch=raisse", None),
        ("POST", "/cubes/query", [{"cube": cube, "measures": ["spend"], "branch": "raisse"}] * 2),
        ("POST", "/database/tables/usage/rows?branch=raisse", [{"cost": 1}]),
        ("DELETE", "/cubes/world/branches/raisse", None),
    ]
    for method, path, body in requests:
        texts = [as_user(node, name).request(method, path, json=body).text for name in ("zoe", "ben")]
        assert ["raises" in each for each in texts] == [True, False], path
    for path in (f"/cubes/{cube}", f"/cubes/{cube}/distribution", f"/studio/cubes/{cube}", "/studio"):
        page = as_user(node, "ben").get(path)
        assert (page.status_code, "raises" in page.text) == (200, False), path
    assert (
        "raises"
        not in as_user(node, "ben").post("/cubes/world/tables/usage/delete?branch=raisse", json={"where": {}}).text
    )


@pytest.mark.slow
@pytest.mark.parametrize("way", ["_delete_tenant", "_delete_tenant_in_manager", "_insert_in_manager"])
def test_a_component_cannot_change_a_protected_branch(node, way):
    assert [ask(node, name, "world", way, "raises").status_code for name in ("zoe", "ben")] == [200, 403]


@pytest.mark.slow
@pytest.mark.parametrize("route", ["/database", "/cubes/world"])
def test_a_deletion_cannot_filter_by_a_closed_column(node, route):
    def list_accepted(name):
        send, columns = as_user(node, name).post, ("tenant", "plan", "card", "crad")
        return [send(f"{route}/tables/usage/delete", json={"where": {each: "x"}}).status_code for each in columns]

    assert list_accepted("zoe") == [200, 200, 200, 400]
    assert list_accepted("ben") == [200, 200, 403, 403], "an access rule closes the table"
    assert list_accepted("eve") == [200, 403, 403, 403], "a cube rule hides a level"


@pytest.mark.parametrize("place", ["", "_in_manager"])
def test_a_component_cannot_filter_a_deletion_by_a_closed_column(node, place):
    assert [ask(node, name, "world", f"_delete{place}").status_code for name in ("zoe", "ben")] == [200, 403]
    assert ask(node, "ben", "world", f"_delete_tenant{place}").json() == 0


@pytest.mark.slow
def test_remembered_rights_and_cached_cubes_follow_a_change_of_the_model(tmp_path):
    runner = prepare(tmp_path)
    text = (file := tmp_path / "application.yml").read_text()
    text = text.replace("  access-rules:\n", "  access-rules:\n    - {path: /databases/hr/**, groups: finance}\n")
    text += """
documents.databases.hr: {}
database.tables.towns.columns: {name: text}
database.tables.pays: {source: {documents: hr/Pays}, columns: {name: text}}
schemas.Other: {base: towns, cubes: {other: {measures: {rows: {count: "*"}}}}}
"""
    file.write_text(text)
    with runner.run() as context:
        assert as_user(context, "ana").get("/cubes/other").status_code == 200
        file.write_text(text.replace("base: towns", "base: pays").replace("sum: cost", "sum: 2 * cost"))
        as_user(context, "zoe").post("/actuator/cubes").raise_for_status()
        assert [as_user(context, name).get("/cubes/other").status_code for name in ("ana", "zoe")] == [403, 200]
        assert [ask(context, name, "usage", "kept_of_manager").json() for name in ("ana", "zoe")] == [2, 202]
