"""The cost of one test that starts an application and sends it a request, against FastAPI's `TestClient`.

A test starts an application with all installed starters, sends it one request, and stops it. The application has a
route for every tenth component. It creates all components, while dishka creates only those that the route needs. Our
check of a password is slow on purpose, and the reference compares plain texts.
"""

from __future__ import annotations

import contextlib
import hmac
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Any

from fastapi import APIRouter, Depends, FastAPI, HTTPException
from fastapi.security import HTTPBasic, HTTPBasicCredentials
from fastapi.testclient import TestClient

from app_framework.testing import Client, ContextRunner
from benchmarks.comparison import NOT_INSTALLED, Case, Side, Target

COMPONENT_COUNTS = (100, 1_000)
USER_COUNTS = (3, 30)
DISHKA = "dishka with `TestClient`"
OWN_PROJECT = """
from fastapi import APIRouter
from app_framework import Application, Autowired as Inject

router = APIRouter()
{declarations}
app = Application("shop", sources=[*CLASSES, router])
"""
GREETING = """
CLASSES = []

@router.get("/greeting")
async def greet() -> str:
    return "hello"
"""
DISHKA_PROJECT = """
from dishka import FromDishka as Inject, Provider, Scope, make_async_container
from dishka.integrations.fastapi import DishkaRoute, setup_dishka
from fastapi import APIRouter, FastAPI

router = APIRouter(route_class=DishkaRoute)
{declarations}

def create_app():
    provider = Provider(scope=Scope.APP)
    provider.provide_all(*CLASSES)
    app = FastAPI()
    app.include_router(router)
    setup_dishka(make_async_container(provider), app)
    return app
"""


@contextlib.contextmanager
def compare_wired_tests() -> Iterator[Sequence[Case]]:
    """Yield a case for each size of application. It has all installed starters."""
    with contextlib.ExitStack() as stack:
        cases = []
        for count in COMPONENT_COUNTS:
            declarations = _write_declarations(count)
            app = _import_project(stack, OWN_PROJECT.format(declarations=declarations)).app
            runner = ContextRunner.of(app).properties({"server.port": 0})
            ours = _create_side(partial(_run_own_test, runner, "/route9/7"), "7 from Service90")
            title = f"One test of an application with {count:,} components, processor time"
            if find_spec("dishka") is None:
                cases.append(Case(f"test-{count}", title, ours, absent={DISHKA: NOT_INSTALLED}))
                continue
            create_app = _import_project(stack, DISHKA_PROJECT.format(declarations=declarations)).create_app
            theirs = _create_side(partial(_run_plain_test, create_app, "/route9/7"), "7 from Service90")
            cases.append(Case(f"test-{count}", title, ours, {DISHKA: theirs}, Target(2)))
        yield cases


@contextlib.contextmanager
def compare_secured_tests() -> Iterator[Sequence[Case]]:
    """Yield a case for each number of users. One of them sends a request with a password."""
    with contextlib.ExitStack() as stack:
        project = _import_project(stack, OWN_PROJECT.format(declarations=GREETING))
        cases = []
        for count in USER_COUNTS:
            passwords = {f"user{number}": f"the password of user {number}" for number in range(count)}
            users = {name: {"password": password, "roles": ["reader"]} for name, password in passwords.items()}
            runner = ContextRunner.of(project.app).properties({"server.enabled": False, "security.users": users})
            login = ("user1", passwords["user1"])
            ours = _create_side(partial(_run_own_test, runner, "/greeting", login), "hello")
            create_app = partial(_create_secured_app, project.router, passwords)
            theirs = _create_side(partial(_run_plain_test, create_app, "/greeting", login), "hello")
            title = f"One test of a secured application with {count} users, processor time"
            cases.append(
                Case(f"secured-test-{count}", title, ours, {"FastAPI's `HTTPBasic` with `TestClient`": theirs})
            )
        yield cases


def _write_declarations(count: int) -> str:
    """Return the source of classes with up to three dependencies each, and of a route for every tenth."""
    lines = []
    for number in range(count):
        needed = sorted({number // 2, number // 3, number // 5} - {number})
        parameters = "".join(f", service{other}: Service{other}" for other in needed)
        lines += [f"class Service{number}:", f"    def __init__(self{parameters}) -> None: ..."]
    for number in range(count // 10):
        lines += [
            f"@router.get('/route{number}/{{key}}')",
            f"async def route{number}(key: int, service: Inject[Service{number * 10}]) -> str:",
            "    return f'{key} from {type(service).__name__}'",
        ]
    lines.append(f"CLASSES = [{', '.join(f'Service{number}' for number in range(count))}]")
    return "\n".join(lines)


def _import_project(stack: contextlib.ExitStack, source: str) -> Any:
    """Return the module of a project that has a folder of its own, because a start inspects that."""
    folder = Path(stack.enter_context(TemporaryDirectory(prefix="benchmark_project_")))
    file = folder / f"{folder.name}.py"
    file.write_text(source, encoding="utf-8")
    specification = spec_from_file_location(file.stem, file)
    assert specification is not None
    assert specification.loader is not None
    module = sys.modules[file.stem] = module_from_spec(specification)
    stack.callback(sys.modules.pop, file.stem)
    specification.loader.exec_module(module)
    return module


def _create_secured_app(router: APIRouter, passwords: Mapping[str, str]) -> FastAPI:
    async def check_password(credentials: Annotated[HTTPBasicCredentials, Depends(_BASIC)]) -> None:
        expected = passwords.get(credentials.username)
        if expected is None or not hmac.compare_digest(credentials.password, expected):
            raise HTTPException(401)

    app = FastAPI(dependencies=[Depends(check_password)])
    app.include_router(router)
    return app


_BASIC = HTTPBasic()


def _run_own_test(runner: ContextRunner, path: str, login: tuple[str, str] | None = None) -> object:
    with runner.run() as context, Client(context, auth=login) as client:
        return client.get(path).json()


def _run_plain_test(create_app: Callable[[], FastAPI], path: str, login: tuple[str, str] | None = None) -> object:
    with TestClient(create_app()) as client:
        return client.get(path, auth=login).json()


def _create_side(run_test: Callable[[], object], expected: object) -> Side:
    """Run a test once, which also imports what it needs, and return the function that times it."""
    if (body := run_test()) != expected:
        raise RuntimeError(f"the response is {body!r} instead of {expected!r}")

    def time_test_ms() -> float:
        before_s = time.process_time()
        run_test()
        return (time.process_time() - before_s) * 1000

    return time_test_ms
