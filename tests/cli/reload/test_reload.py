"""`af run --reload`: a change of code or configuration replaces the running application."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from app_framework.cli.reload import reloader as reload
from app_framework.cli.reload.ports import OpenPorts
from app_framework.cli.reload.source_files import SourceFiles
from tests.cli.commands.running_node import DEADLINE_S
from tests.examples import sample

MAIN = """
from fastapi import APIRouter
from app_framework import Application, component

router = APIRouter()

@router.get("/version")
def version() -> int:
    return 1

@component
class Stock:
    def __init__(self) -> None:
        self.items = 1

app = Application(sources=[router, Stock])
"""


class Reloading:
    """`af run --reload` in a folder, in a process group of its own, as in a terminal."""

    def __init__(self, folder: Path, environ: dict[str, str], *arguments: str, any_port: bool = True) -> None:
        self.folder = folder
        self.log = folder / "log.txt"
        command = [sys.executable, "-m", "app_framework", "run", *arguments, "--reload", "--ready-file", "ready.json"]
        command += ["--server.port=0"] if any_port else []
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, cwd=folder, env=environ, stderr=log, start_new_session=True)

    def edit(self, file: str, old: str, new: str) -> None:
        path = self.folder / file
        path.write_text(path.read_text().replace(old, new))

    def answers(self, path: str, expected: str, url: str = "") -> str:
        """Wait until the current application responds with a text, and return its URL."""
        return self._wait(lambda: expected in _read(f"{url or self._url()}{path}") and (url or self._url()), expected)

    def says(self, text: str) -> None:
        self._wait(lambda: text in self.log.read_text() and text, text)

    def interrupt(self) -> None:
        """Press Ctrl+C, which reaches all processes. Fail if one of them stays."""
        os.killpg(self.process.pid, signal.SIGINT)
        assert self.process.wait(DEADLINE_S) == 0
        with pytest.raises(ProcessLookupError):
            os.killpg(self.process.pid, 0)

    def _url(self) -> str:
        url: str = json.loads((self.folder / "ready.json").read_text())["http"]
        return url

    def _wait(self, found: Callable[[], str | bool], what: str) -> str:
        until = time.monotonic() + DEADLINE_S
        while time.monotonic() < until:
            assert self.process.poll() is None, self.log.read_text()
            with contextlib.suppress(OSError, ValueError):
                if result := found():
                    return str(result)
            time.sleep(0.02)
        raise AssertionError(f"waited in vain for {what!r}:\n{self.log.read_text()}")


def _read(url: str) -> str:
    try:
        with urllib.request.urlopen(url, timeout=DEADLINE_S) as answer:
            return str(answer.read().decode())
    except urllib.error.HTTPError as error:
        with error:
            return f"{error.code} {error.read().decode()}"


@pytest.fixture
def reloading(folder: Path, environ: Callable[..., dict[str, str]]) -> Iterator[Callable[..., Reloading]]:
    started: list[Reloading] = []

    def start(*arguments: str, starters: tuple[str, ...] = ("web",), any_port: bool = True) -> Reloading:
        started.append(Reloading(folder, environ(*starters), *arguments, any_port=any_port))
        return started[-1]

    yield start
    for each in started:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(each.process.pid, signal.SIGKILL)
        each.process.wait()


@pytest.mark.acceptance
def test_a_change_of_code_replaces_the_application(folder: Path, reloading: Callable[..., Reloading]) -> None:
    (folder / "main.py").write_text(MAIN)
    run = reloading("main:app")
    run.answers("/version", "1")
    run.edit("main.py", "return 1", "return 2")
    url = run.answers("/version", "2")

    run.edit("main.py", "return 2", "return (")  # this cannot be read, so the application keeps running
    run.says("The previous version keeps running until the next change.")
    assert "main.py:9:12: '(' was never closed" in run.log.read_text()
    run.answers("/version", "2", url)

    run.edit("main.py", "return (", "return 3")
    run.edit("main.py", "self.items = 1", "self.items = 1 / 0")  # this fails only when components are created
    run.answers("/version", "503", url)
    run.answers("/version", "component 'stock' (main.py:11) could not be created: ZeroDivisionError", url)

    run.edit("main.py", "1 / 0", "1")
    run.answers("/version", "3")
    run.interrupt()


SLOW_PARTS = """
import asyncio, sys
from fastapi import Request
from app_framework.boot import Lifecycle

@router.post("/echo")
async def echo(request: Request) -> str:
    return (await request.body()).decode()

@component
class Slow(Lifecycle):
    phase = 5000  # the server listens meanwhile, but the application is not ready

    async def start(self) -> None:
        await asyncio.sleep(0.1)

    async def stop(self) -> None:
        print("slow part stops", file=sys.stderr, flush=True)
        await asyncio.sleep(0.1)

app = Application(sources=[router, Slow])
"""


@pytest.mark.processes
@pytest.mark.parametrize("loop_name", sample(1, ["asyncio", "uvloop"]), indirect=True)
def test_no_request_fails_during_restarts(folder: Path, reloading: Callable[..., Reloading], loop_name: str) -> None:
    (folder / "main.py").write_text(MAIN + SLOW_PARTS)
    run = reloading("main:app", f"--app.event-loop={loop_name}")
    url, done = run.answers("/version", "1"), threading.Event()

    def connect() -> contextlib.closing[http.client.HTTPConnection]:
        return contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=DEADLINE_S))

    def ask(path: str, pause_s: float) -> set[int]:
        """This client keeps its connection if it may, and never retries a request."""
        statuses = set()
        with connect() as client:
            while not done.is_set():
                if client.sock is None:
                    client.connect()
                done.wait(pause_s)
                client.request("GET", path)
                with client.getresponse() as answer:
                    answer.read()
                    statuses.add(answer.status)
        return statuses

    with ThreadPoolExecutor() as threads, connect() as upload:
        clients = [threads.submit(ask, "/version", 0.3), threads.submit(ask, "/actuator/health/readiness", 0.005)]
        try:
            upload.request("POST", "/echo", b"ab", {"Content-Length": "4"})
            run.edit("main.py", "return 1", "return 2")
            run.says("slow part stops")
            upload.send(b"cd")
            assert upload.getresponse().read() == b'"abcd"'
            run.answers("/version", "2", url)
            run.edit("main.py", "return 2", "return (")
            run.says("The previous version keeps running")
            run.edit("main.py", "int:\n    return (", "int:\n    return 7")
            run.answers("/version", "7", url)
        finally:
            done.set()
        assert [each.result() for each in clients] == [{200}, {200}]
    assert ("with uvloop" in run.log.read_text()) == (loop_name == "uvloop")
    run.interrupt()


@pytest.mark.processes
def test_the_old_port_explains_a_failed_move_and_closes_after_a_successful_one(
    folder: Path, reloading: Callable[..., Reloading]
) -> None:
    (folder / "application.yml").write_text("server: {port: 0}\n")
    run = reloading(any_port=False)
    old = run.answers("/actuator/health", "UP")
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        run.edit("application.yml", "0", str(port))
        run.answers("/", "the port is in use", old)
    run.edit("application.yml", "}", " }")
    run.answers("/actuator/health", "UP", f"http://127.0.0.1:{port}")
    with pytest.raises((ConnectionError, urllib.error.URLError)):
        _read(old)
    run.interrupt()


def test_a_port_can_move_to_another_section_or_address() -> None:
    with contextlib.closing(OpenPorts()) as ports:
        first = ports.lend("127.0.0.1", 0, "server")
        assert first is not None
        number = first.getsockname()[1]
        assert ports.lend("127.0.0.1", number, "sql-endpoint") is None
        ports.take_back()
        assert ports.lend("127.0.0.1", number, "sql-endpoint") is first
        ports.take_back()
        assert ports.lend("localhost", number, "sql-endpoint") not in (None, first)


def test_no_client_hangs_while_no_application_runs() -> None:
    with contextlib.closing(OpenPorts()) as ports:
        web, sql = (ports.lend("127.0.0.1", 0, section) for section in ("server", "sql-endpoint"))
        assert web is not None
        assert sql is not None
        with contextlib.closing(http.client.HTTPConnection(*web.getsockname(), timeout=DEADLINE_S)) as client:
            client.connect()
            ports.show_failure("", is_encrypted=False)
            client.request("POST", "/", bytes(10_000_000))
            with client.getresponse() as answer:
                assert (answer.status, b"is not running" in answer.read()) == (503, True)
        assert sql.fileno() == -1


@pytest.mark.processes
def test_a_change_of_configuration_replaces_an_application_without_code(
    folder: Path, reloading: Callable[..., Reloading]
) -> None:
    (folder / "application.yml").write_text(
        "app: {version: one}\nmanagement: {endpoints: {web: {exposure: {include: [info]}}}}\n"
    )
    run = reloading()
    run.answers("/actuator/info", '"one"')
    run.edit("application.yml", "one", "two")
    run.answers("/actuator/info", '"two"')
    run.edit("application.yml", "version", "versoin")
    run.says("Did you mean: version")
    run.answers("/actuator/info", '"two"')
    os.kill(run.process.pid, signal.SIGTERM)  # this reaches only the reloader
    assert run.process.wait(DEADLINE_S) == 0
    with pytest.raises(ProcessLookupError):
        os.killpg(run.process.pid, 0)


@pytest.mark.acceptance
def test_only_the_first_start_runs_migrations(folder: Path, reloading: Callable[..., Reloading]) -> None:
    """Nobody has read a migration that was just written."""

    def add_migration(name: str, after: str | None) -> None:
        (folder / "migrations" / f"{name}.py").write_text(
            f"import pathlib\nrevision, down_revision = {name!r}, {after!r}\n"
            f"def upgrade(): pathlib.Path('{name}.ran').touch()\n"
        )

    (folder / "main.py").write_text(MAIN)
    (folder / "application.yml").write_text("sql: {url: 'sqlite:///shop.db'}\n")
    (folder / "migrations").mkdir()
    add_migration("first", None)
    run = reloading("main:app", starters=("web", "sql"))
    run.answers("/version", "1")
    add_migration("second", "first")
    run.edit("main.py", "return 1", "return 2")
    run.answers("/version", "2")
    run.says("Review them and run `af migrate`: second")
    assert [each.name for each in folder.glob("*.ran")] == ["first.ran"]
    run.interrupt()


def test_only_source_and_configuration_files_are_watched(tmp_path: Path) -> None:
    for name in (".venv", ".app", "env", "Data", "config", "shop"):
        (tmp_path / name).mkdir()
    (tmp_path / "env" / "pyvenv.cfg").touch()
    files = SourceFiles(tmp_path)
    files.use([], ignored=[str(tmp_path / "Data")])
    for name in (".venv/a.py", ".app/a.yml", "env/a.py", "Data/a.yml", "shop/sales.csv", "shop/a.py", "config/b.yml"):
        (tmp_path / name).touch()
    (tmp_path / ".env").touch()
    assert files.changes() == [str(tmp_path / name) for name in (".env", "config/b.yml", "shop/a.py")]
    assert files.changes() == []
    (tmp_path / "shop" / "a.py").unlink()
    assert files.changes() == [str(tmp_path / "shop" / "a.py")]


def test_new_folders_renamed_folders_and_linked_files_are_watched(tmp_path: Path) -> None:
    project = tmp_path / "project"
    project.mkdir()
    (tmp_path / "shared.env").touch()
    (project / ".env").symlink_to(tmp_path / "shared.env")
    files = SourceFiles(project)
    assert files.changes() == []
    (tmp_path / "shared.env").write_text("A=1")
    assert files.changes() == [str(project / ".env")]
    (project / "shop").mkdir()
    assert files.changes() == files.changes() == []
    (project / "shop" / "a.py").touch()
    assert files.changes() == [str(project / "shop" / "a.py")]
    (project / "shop").rename(project / "till")
    assert files.changes() == [str(project / name / "a.py") for name in ("shop", "till")]


def test_changes_are_found_if_the_system_has_no_watches_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError("OS file watch limit reached")

    monkeypatch.setattr("watchfiles.main.RustNotify", refuse)
    files = SourceFiles(tmp_path)
    assert files.changes() == []
    (tmp_path / "a.py").touch()
    assert files.changes() == [str(tmp_path / "a.py")]


def test_a_project_below_the_folder_of_python_is_watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Such as /usr/src/app, if Python is in /usr."""
    module = ModuleType("till_of_the_project")
    module.__file__ = str(tmp_path / "src" / "app" / "till.py")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert module.__name__ in reload._own_modules()
    assert not {"json", "pytest", "pydantic"} & reload._own_modules().keys()


def test_a_change_during_the_start_of_the_application_is_not_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The successor that reads it stays when the application reports that it is ready."""

    class Process:
        def __init__(self, _: list[str]) -> None:
            self.commands: list[object] = []

        def send(self, **message: object) -> None:
            self.commands.append(message["do"])

    monkeypatch.setattr(reload, "ReloadedProcess", Process)
    reloader = reload.Reloader([], tmp_path)
    application: Any = Process([])
    reloader._application = application
    reloader._read()
    reading: Any = reloader._successor
    reloader._handle(application, {"state": "ready", "http": None, "modules": []})
    assert reloader._successor is reading
    assert reading.commands == ["read"]
