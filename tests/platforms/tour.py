"""A developer's first day, with the installed `af` and the starters `server`, `sql` and `test`.

`make test-windows` runs it under Wine. On any machine: ``python -m pytest --noconftest tests/platforms/tour.py``.
`TOUR_SQL_URL` is the address of an empty PostgreSQL database.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

README = (Path(__file__).parents[2] / "README.md").read_text("utf-8")
EXAMPLES = dict(re.findall(r"^```\w+ (\S+)\n(.*?)^```", README, re.DOTALL | re.MULTILINE))
AF = str(Path(sys.executable).with_name("af"))
DEADLINE_S = 240.0
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
OWN_TERMINAL = {"creationflags": subprocess.CREATE_NO_WINDOW} if sys.platform == "win32" else {"process_group": 0}

PRESS_CTRL_C = """
import ctypes, sys
kernel = ctypes.windll.kernel32
kernel.FreeConsole()
assert kernel.AttachConsole(int(sys.argv[1]))
kernel.SetConsoleCtrlHandler(None, True)
assert kernel.GenerateConsoleCtrlEvent(0, 0)
"""
WITH_EVENTS = """
import asyncio, sys
from shop.orders import *
from app_framework import Application
from app_framework.messaging import Messages, message, on_message

@message("orders.wanted")
class Wanted(NewOrder): ...

@component
class Clerk:
    @on_message(durable="clerk")
    async def enter(self, wanted: Wanted, session: AsyncSession) -> None:
        session.add(Order(**dict(wanted)))

@router.post("/wishes")
async def wish(wanted: Wanted, messages: Autowired[Messages]) -> None:
    await messages.publish(wanted)

@router.get("/subprocess")
async def start_subprocess() -> str:
    try:
        return f"code {await (await asyncio.create_subprocess_exec(sys.executable, '-c', '')).wait()}"
    except NotImplementedError as error:
        return str(error)

app = Application(name="shop", sources=[Clerk], scan="shop")
"""


@pytest.fixture(autouse=True)
def _in_a_folder_with_a_difficult_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder := tmp_path / "Zoë Łoś").mkdir()
    monkeypatch.chdir(folder)


def test_application_and_cube_of_the_readme() -> None:
    save_examples("main.py", "application.yml")
    save("sales.csv", EXAMPLES["sales.csv"].replace("west", "Łódź"))
    with start(
        "run",
        "main:app",
        "--server.port=0",
        "--shop.revenue-target=80",
        "--management.endpoints.web.exposure.include=health,prometheus",
    ) as node:
        assert node.call("GET", "/shortfalls") == '{"north":10.5}'
        assert "process_resident_memory_bytes" in node.call("GET", "/actuator/prometheus")
        for path in ("/actuator/health", "/docs", "/studio"):
            node.call("GET", path)
        table = run(AF, "query", "sales", "--by", "region", "--measure", "revenue", "--url", node.url)
        assert re.search(r"Łódź +193.5\n", table)
    assert "shop has stopped" in node.log


def test_open() -> None:
    save_examples("sales.csv")
    with start("open", str(Path("sales.csv").absolute()), "--no-browser", "--port", "0") as node:
        for script in re.findall(r'"[^"]*?(/assets/[^"]+\.js)', node.call("GET", "/studio/cubes/sales/overview"))[:9]:
            node.call("GET", script)
        assert "351.5" in node.call("POST", "/cubes/sales/query", {"measures": ["amount"]})


def test_distribution_test_helper() -> None:
    save_examples(*EXAMPLES)
    assert "1 passed" in run(sys.executable, "-m", "pytest", "-q", "--tb=short")


def test_new_project() -> None:
    run(AF, "new", "shop")
    assert b"\r" not in Path("shop/Dockerfile").read_bytes()
    run(sys.executable, "-m", "pytest", "-qx", "--tb=short", cwd="shop")
    run(AF, "doctor", cwd="shop")


@pytest.mark.parametrize("system", ["sqlite", "postgresql"])
def test_relational_database_with_durable_events(system: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if system == "postgresql":
        address = os.environ.get("TOUR_SQL_URL") or pytest.skip("needs PostgreSQL: set TOUR_SQL_URL")
        monkeypatch.setenv("APP_TEST_SQL_URL", address)
        monkeypatch.setenv("APP_SQL_URL", address)
    run(AF, "new", "--sql", "shop")
    monkeypatch.chdir("shop")
    run(sys.executable, "-m", "pytest", "-qx", "--tb=short")
    run(AF, "migrate", "status", "main:app")
    save("events.py", WITH_EVENTS)
    with start("run", "events:app", "--server.port=0") as node:
        node.call("POST", "/wishes", {"item": "żurek", "pieces": 2})
        query = {"measures": ["pieces"], "levels": ["item"]}
        node.wait_until(lambda: ["żurek", 2] in json.loads(node.call("POST", "/cubes/orders/query", query))["rows"])
        is_refused = (sys.platform, system) == ("win32", "postgresql")
        assert ("asyncio.to_thread" if is_refused else "code 0") in node.call("GET", "/subprocess")


def test_reload_keeps_the_port_open() -> None:
    save_examples("main.py", "application.yml", "sales.csv")
    with start("run", "main:app", "--reload", "--server.port=0") as node:
        assert node.call("GET", "/shortfalls") == '{"north":30.5,"south":11.5}'
        save("main.py", EXAMPLES["main.py"].replace("= 100", "= 70"))
        node.wait_until(lambda: node.call("GET", "/shortfalls") == '{"north":0.5}')


def test_backup_and_restore() -> None:
    save_examples("sales.csv")
    save("application.yml", EXAMPLES["application.yml"] + "documents: {databases: {Shop: {}}}\n")
    backups = str(Path("backups").absolute())
    with start("run", "--server.port=0", "--database.path=shop.duckdb") as node:
        node.call("PUT", "/databases/Shop/docs/users/1", {"Name": "Ada"})
        run(AF, "backup", "--to", backups, "--url", node.url)
        run(AF, "restore", backups, "--database", "Shop", "--as", "Copy", "--url", node.url)
        assert "Ada" in node.call("GET", "/databases/Copy/docs/users/1")
    elsewhere = ("--app.data-dir=new", "--database.path=new.duckdb")
    with start("run", "--server.port=0", *elsewhere, "--restore-from", backups) as node:
        assert "Ada" in node.call("GET", "/databases/Shop/docs/users/1")


def test_nats_server_ends_with_a_killed_node() -> None:
    from app_framework._internal.system.processes import is_running

    arguments = ("run", "--server.port=0", "--messaging.type=nats", "--ready-file=ready.json")
    with start(*arguments) as node:
        node.wait_until(Path("ready.json").exists)
        (server,) = (int(each.read_bytes()) for each in Path().rglob("nats.pid"))
        assert is_running(server)
        os.kill(json.loads(Path("ready.json").read_bytes())["pid"], getattr(signal, "SIGKILL", signal.SIGTERM))
        node.process.wait()
        wait_until(lambda: not is_running(server))
    with start(*arguments) as node:
        node.call("GET", "/actuator/health")


class Node:
    """A command that serves HTTP, in a terminal of its own."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self.process = process
        self.log = ""
        self.reader = threading.Thread(target=self._read_log, daemon=True)
        self.reader.start()

    @property
    def url(self) -> str:
        return next(iter(re.findall(r"http://127\.0\.0\.1:\d+", self.log)), "")

    def call(self, method: str, path: str, body: object = None) -> str:
        answer = httpx.request(method, self.url + path, json=body, timeout=DEADLINE_S, trust_env=False, verify=False)
        assert answer.is_success, answer.text
        return answer.text

    def wait_until(self, condition: Callable[[], object]) -> None:
        wait_until(lambda: self.process.poll() is not None or condition())
        assert self.process.poll() is None, "the node has ended"

    def press_ctrl_c(self) -> None:
        if sys.platform == "win32":
            run(sys.executable, "-c", PRESS_CTRL_C, str(self.process.pid))
        else:
            os.killpg(self.process.pid, signal.SIGINT)

    def _read_log(self) -> None:
        for line in self.process.stdout or ():
            self.log += line.decode(errors="replace")


@contextmanager
def start(*arguments: str) -> Iterator[Node]:
    """Run `af` during a block, and check that Ctrl+C stops it in order."""
    with subprocess.Popen([AF, *arguments], **PIPES, **OWN_TERMINAL) as process:
        node = Node(process)
        try:
            node.wait_until(lambda: node.url)
            yield node
            if process.returncode is None:
                node.press_ctrl_c()
                assert process.wait(DEADLINE_S / 4) == 0
        finally:
            process.kill()
            node.reader.join(DEADLINE_S)
            print(node.log)
    assert "Traceback" not in node.log


def run(*command: str, **options: Any) -> str:
    done = subprocess.run(command, timeout=DEADLINE_S, check=False, **PIPES, **options)
    print(printed := done.stdout.decode(errors="replace"))
    if done.returncode:
        pytest.fail(f"{command} has ended with code {done.returncode}")
    return printed


def wait_until(condition: Callable[[], object]) -> None:
    deadline_s = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline_s
        time.sleep(0.5)


def save(name: str, text: str) -> None:
    """Write a file with the line ends of this system, as an editor does."""
    Path(name).write_text(text, "utf-8")


def save_examples(*names: str) -> None:
    for name in names:
        save(name, EXAMPLES[name])
