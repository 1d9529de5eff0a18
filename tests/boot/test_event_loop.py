"""`app.event-loop` chooses the event loop. Where it cannot, it is refused or reported."""

import asyncio
import sys
from pathlib import Path

import pytest

from app_framework import Application, component
from app_framework.testing import ContextRunner
from tests.boot.application_process import Process

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="uvloop does not run on Windows")

ALONE = "--app.autoconfigure.enabled=false"


@component
class Probe:
    def __init__(self) -> None:
        self.loop_name = type(asyncio.get_running_loop()).__module__.partition(".")[0]


RUNNER = ContextRunner(auto=[]).sources(Probe)


def test_the_default_is_asyncio_although_uvloop_is_installed() -> None:
    with RUNNER.run() as context:
        assert context[Probe].loop_name == "asyncio"


@pytest.mark.parametrize(
    "runner",
    [
        RUNNER.yaml("app: {event-loop: uvloop}"),
        RUNNER.yaml("app.eventLoop: ${LOOP:uvloop}"),
        RUNNER.yaml("app: {event-loop: uvloop, version: '${app.name}'}"),
        RUNNER.yaml("app: {event-loop: uvloop, config.activate.on-profile: prod}").profiles("prod"),
        RUNNER.environ({"APP_EVENT_LOOP": "uvloop"}),
    ],
)
def test_each_source_of_settings_can_choose_it(runner: ContextRunner, caplog: pytest.LogCaptureFixture) -> None:
    with runner.run() as context:
        assert context[Probe].loop_name == "uvloop"
    assert "app.event-loop" not in caplog.text


def test_a_script_runs_on_it(tmp_path: Path, loop_name: str) -> None:
    with Application(sources=[Probe]).open([ALONE, f"--app.event-loop={loop_name}"], directory=tmp_path) as opened:
        assert opened[Probe].loop_name == loop_name


def test_a_loop_of_other_code_is_reported(tmp_path: Path, loop_name: str, caplog: pytest.LogCaptureFixture) -> None:
    async def start_and_stop() -> None:
        async with Application().context([ALONE, f"--app.event-loop={loop_name}"], directory=tmp_path):
            pass

    asyncio.run(start_and_stop())
    assert ("but the application runs on asyncio" in caplog.text) == (loop_name == "uvloop")


def test_an_unknown_loop_is_refused() -> None:
    assert "uvloop" in RUNNER.properties({"app.event-loop": "auto"}).fails().description


def test_a_missing_package_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "uvloop", None)
    description = RUNNER.properties({"app.event-loop": "uvloop"}).fails().description
    assert "the package uvloop is not installed. Run `pip install uvloop`" in description
    assert "Did you mean" not in description


@pytest.mark.processes
def test_a_broken_package_ends_the_start_with_its_reason(tmp_path: Path) -> None:
    (tmp_path / "uvloop.py").write_text("raise ImportError('wrong architecture')")
    (tmp_path / "application.yml").write_text("app.event-loop: uvloop")
    code, _, errors = Process(tmp_path, "from app_framework import Application\nexit(Application().run())").end()
    assert code == 1
    assert "application.yml:1" in errors
    assert "uvloop cannot be imported (wrong architecture)" in errors
    assert "Traceback" not in errors


LEAKING = """
import asyncio, socket, warnings
from app_framework import Application, bean
from app_framework.boot import ApplicationContext

warnings.simplefilter("error")
near, far = socket.socketpair()

@bean
async def connection(context: ApplicationContext) -> asyncio.Transport:
    context.request_stop()
    return (await asyncio.get_running_loop().create_connection(asyncio.Protocol, sock=near))[0]

exit(Application(sources=[connection]).run())
"""


@pytest.mark.processes
def test_an_open_connection_does_not_hold_the_stop_where_warnings_are_errors(tmp_path: Path) -> None:
    code, _, errors = Process(tmp_path, LEAKING, "--app.event-loop=uvloop").end()
    assert code == 0, errors
