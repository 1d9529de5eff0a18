"""Each lifespan runs once, and keeps its own state."""

from __future__ import annotations

import pytest

from app_framework.testing import Client
from tests.boot.projects import Project

COMMON = """
import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Annotated
from fastapi import APIRouter, Depends, FastAPI, Request
from starlette.applications import Starlette

runs = []

def make(name):
    @asynccontextmanager
    async def lifespan(app):
        runs.append(name)
        yield {"pool": name, name: True}
        runs.append(f"/{name}")
    return lifespan

class Manager:
    def __init__(self, app): ...
    async def __aenter__(self): runs.append("jobs")
    async def __aexit__(self, *error): runs.append("/jobs")

def fill(whole, name):
    async def open_client():
        yield f"client of {name}"
    @whole.get(f"/{name}")
    def read(request: Request, client: Annotated[str, Depends(open_client, scope="lifespan")]):
        return [request.state.pool, client]
    return whole

consume = make("jobs")
"""
JOBS = "jobs = FastAPI(lifespan=consume)\n"
THROUGH_ROUTER = "jobs.router.lifespan_context(jobs)"
MOUNT = "api.mount('/jobs', jobs)\n"


def write_parent(entered: str) -> str:
    return (
        f"@asynccontextmanager\nasync def both(app):\n    async with {entered}: yield\napi = FastAPI(lifespan=both)\n"
    )


def write_web(project: Project, code: str) -> None:
    listed = "[web.api]" if "api = " in code else "[]"
    main = f"from shop import web\napp = Application(sources={listed}, scan='shop')"
    project.write({"main.py": main, "shop/web.py": COMMON + code})


ONCE = {
    "only mounted": f"{JOBS}api = FastAPI()\n{MOUNT}",
    "through its router": JOBS + write_parent(THROUGH_ROUTER) + MOUNT,
    "as a function": JOBS + write_parent("consume(jobs)") + MOUNT,
    "with the parent as argument": JOBS + write_parent("consume(app)") + MOUNT,
    "captured earlier": f"{JOBS}early = jobs.router.lifespan_context\n{write_parent('early(app)')}{MOUNT}",
    "same function": f"{JOBS}api = FastAPI(lifespan=consume)\n{MOUNT}",
    "same lifespan": f"{JOBS}api = FastAPI(lifespan=jobs.router.lifespan_context)\n{MOUNT}",
    "a class": f"jobs = Starlette(lifespan=Manager)\n{write_parent(THROUGH_ROUTER)}{MOUNT}",
    "events": "jobs = FastAPI(on_startup=[lambda: runs.append('jobs')], on_shutdown=[lambda: runs.append('/jobs')])\n"
    + write_parent(THROUGH_ROUTER)
    + MOUNT,
    "by a grandparent": f"{JOBS}{write_parent(THROUGH_ROUTER)}v = FastAPI()\nv.mount('/a', jobs)\napi.mount('/v', v)",
    "mounted twice": f"{JOBS}api = FastAPI()\n{MOUNT}api.mount('/again', jobs)",
    "mounted by a lifespan": f"{JOBS}@asynccontextmanager\nasync def add(api):\n    {MOUNT}    yield\n"
    "api = FastAPI(lifespan=add)",
    "included twice": "jobs = APIRouter(lifespan=consume)\napi = FastAPI()\n"
    "for prefix in ('/v1', '/v2'): api.include_router(jobs, prefix=prefix)",
    "two routers": "first, second = (component(APIRouter(lifespan=consume)) for _ in 'ab')",
    "wrapped": "from starlette.middleware.gzip import GZipMiddleware\napi = GZipMiddleware(FastAPI(lifespan=consume))",
}


@pytest.mark.parametrize("way", ONCE)
def test_a_lifespan_runs_once(project: Project, way: str) -> None:
    write_web(project, ONCE[way])
    with project.web_runner().run():
        assert project.load("shop.web").runs == ["jobs"]
    assert project.load("shop.web").runs == ["jobs", "/jobs"]


OTHERS = {
    "one factory": (f"{JOBS}api = FastAPI(lifespan=make('api'))\n{MOUNT}", ["api", "jobs"]),
    "siblings": (
        f"{JOBS}more = FastAPI(lifespan=consume)\napi = FastAPI()\n{MOUNT}api.mount('/b', more)",
        ["jobs"] * 2,
    ),
    "the parent runs a sibling": (
        f"{JOBS}more = FastAPI(lifespan=consume)\n{write_parent('consume(jobs)')}{MOUNT}api.mount('/b', more)",
        ["jobs"] * 2,
    ),
    "switched off": (f"{JOBS}api = FastAPI()\nif False: {MOUNT}", []),
}


@pytest.mark.parametrize("case", OTHERS)
def test_the_lifespans_of_exactly_the_served_applications_run(project: Project, case: str) -> None:
    code, expected = OTHERS[case]
    write_web(project, code)
    with project.web_runner().run():
        assert project.load("shop.web").runs == expected


def test_an_application_under_a_prefix_keeps_its_lifespan(project: Project) -> None:
    main = "from starlette.routing import Mount\napp = Application(sources=[Mount('/shop', api)])"
    project.write({"main.py": f"{COMMON}api = fill(FastAPI(lifespan=consume), 'jobs')\n{main}"})
    with project.web_runner().run() as context, Client(context) as client:
        assert client.get("/shop/jobs").json() == ["jobs", "client of jobs"]
        assert "/shop/openapi.json" in client.get("/shop/docs").text
        assert [client.get(path).status_code for path in ("/jobs", "/actuator/health")] == [404, 200]


def test_each_route_has_the_state_and_the_dependencies_of_its_own_lifespan(project: Project) -> None:
    code = """
first = fill(component(APIRouter(lifespan=make("first"))), "first")
second = fill(component(APIRouter(lifespan=make("second"))), "second")
shared = make("api")
api = fill(FastAPI(lifespan=shared), "api")
jobs = fill(FastAPI(lifespan=consume), "jobs")
twin = fill(FastAPI(lifespan=shared), "twin")
api.mount("/a", jobs)
api.mount("/b", twin)
"""
    write_web(project, code)
    with project.web_runner().run() as context, Client(context) as client:
        assert [client.get(path).json() for path in ("/first", "/second", "/api", "/a/jobs", "/b/twin")] == [
            *([name, f"client of {name}"] for name in ("first", "second", "api", "jobs")),
            ["api", "client of twin"],
        ]
