"""An application as a process: signals, exit codes, the ready file, what it prints."""

from __future__ import annotations

import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stderr
from io import StringIO
from pathlib import Path

import pytest

from app_framework import bean
from app_framework.boot import Application, ApplicationContext, Ready
from tests.boot.application_process import Process

PROGRAM = """
import asyncio, time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from app_framework import Application, bean, configuration

class First: ...
class Second: ...
class Third: ...

@configuration
class Three:
    @bean
    def first(self) -> Iterator[First]:
        yield First()
        print("closed first", flush=True)

    @bean
    async def second(self, first: First) -> AsyncIterator[Second]:
        yield Second()
        print("closing second", flush=True)
        raise RuntimeError("second will not close")

    @bean
    async def third(self, second: Second) -> AsyncIterator[Third]:
        yield Third()
        print("closing third", flush=True)
        await asyncio.Event().wait()

app = Application(name="three", sources=[Three])
if __name__ == "__main__":
    raise SystemExit(app.run(ready_file=Path("ready.json")))
"""


@pytest.mark.slow
def test_sigterm_closes_everything_in_reverse_and_exits_with_0(tmp_path: Path) -> None:
    """One finalizer hangs, one raises; the rest run, both are named, the exit code is 0."""
    running = Process(tmp_path, PROGRAM, "--app.lifecycle.stop-timeout=300ms")
    facts = running.wait_ready()
    assert facts == {"pid": running.process.pid, "http": None, "node": "three"}
    running.process.send_signal(signal.SIGTERM)
    code, out, err = running.end()
    assert code == 0
    assert out.splitlines() == ["closing third", "closing second", "closed first"]
    assert "third did not stop cleanly: it took longer than 0.3 s" in err
    assert "second did not stop cleanly: RuntimeError: second will not close" in err
    assert not tmp_path.joinpath("ready.json").exists()
    assert "Traceback" not in err
    check_summary(err)


def check_summary(err: str) -> None:
    """The start says in at most five lines what runs and why.

    Name, versions, configuration, each starter with its reason, components and time.
    """
    summary = [line for line in err.splitlines() if "app_framework.application" in line and "stopping" not in line]
    assert 3 <= len(summary) <= 5
    assert "three · app-framework" in summary[0]
    assert any("starters: " in line for line in summary)


def test_an_error_shows_description_and_action_and_exits_with_1(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """No traceback, nothing half-started."""
    tmp_path.joinpath("application.yml").write_text("app:\n  lifecycle: {stop-timout: 1s}\n")
    code, err = run_in_thread(Application("three"), tmp_path)
    assert code == 1
    assert capsys.readouterr().out == ""
    assert "application.yml:2:15" in err
    assert "Did you mean: stop-timeout" in err
    assert "Traceback" not in err


def test_debug_shows_the_traceback_and_the_conditions(tmp_path: Path) -> None:
    """For whoever wants to see more."""
    tmp_path.joinpath("application.yml").write_text("app: {nmae: x}\n")
    code, err = run_in_thread(Application("three"), tmp_path, "--debug")
    assert code == 1
    assert "Traceback" in err
    assert "Description" in err


@pytest.mark.processes
def test_a_signal_during_the_start_closes_what_was_created(tmp_path: Path) -> None:
    """A component that takes its time is cancelled, and those before it are closed."""
    slow = PROGRAM.replace(
        "yield Third()",
        "Path('new').write_text('{}'); Path('new').rename('ready.json'); await asyncio.sleep(60); yield Third()",
    )
    running = Process(tmp_path, slow)
    running.wait_ready()
    running.process.send_signal(signal.SIGTERM)
    code, out, err = running.end()
    assert code == 128 + signal.SIGTERM
    assert out.splitlines() == ["closing second", "closed first"]
    assert "Traceback" not in err


BUSY = """
import asyncio, threading, time
from app_framework import Application, component, runner

@component
class Busy:
    @runner
    async def work(self) -> None:
        threading.Thread(target=time.sleep, args=(3600,), name="import").start()
        self.task = asyncio.create_task(self.forever(), name="watcher")
        self.call = asyncio.create_task(asyncio.to_thread(time.sleep, 3600))

    async def forever(self) -> None:
        while True:
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                pass

app = Application(name="busy", sources=[Busy])
if __name__ == "__main__":
    raise SystemExit(app.run(ready_file=__import__("pathlib").Path("ready.json")))
"""


@pytest.mark.processes
def test_who_says_that_it_has_stopped_has_exited(tmp_path: Path) -> None:
    """What still works after a moment is named and ended, although Python would wait for it for an hour."""
    running = Process(tmp_path, BUSY, "--app.lifecycle.exit-timeout=100ms")
    running.wait_ready()
    running.process.send_signal(signal.SIGTERM)
    code, _, err = running.end()
    *_, task, thread, call, last = err.splitlines()
    assert code == 0
    assert "task 'watcher' was still running 0.1 s after shutdown" in task
    assert "thread 'import' was still running" in thread
    assert "thread 'asyncio_0' was still running" in call
    assert last.endswith("busy has stopped")


STUBBORN = """
import asyncio, pathlib
from app_framework import Application, Lifecycle, component

@component
class Stubborn(Lifecycle):
    async def start(self) -> None: ...

    async def stop(self) -> None:
        while True:
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                pass

app = Application(name="stubborn", sources=[Stubborn])
if __name__ == "__main__":
    raise SystemExit(app.run(ready_file=pathlib.Path("ready.json")))
"""


@pytest.mark.processes
def test_a_stop_ends_in_time_although_a_component_ignores_its_cancellation(tmp_path: Path) -> None:
    """Kubernetes and systemd would kill the process later, and nobody would know the reason."""
    limits = [f"--app.lifecycle.{name}=100ms" for name in ("timeout-per-phase", "stop-timeout", "exit-timeout")]
    running = Process(tmp_path, STUBBORN, *limits)
    running.wait_ready()
    running.process.send_signal(signal.SIGTERM)
    code, _, err = running.end()
    assert code == 0
    assert "the stop took longer than 0.3 s, and is given up" in err.splitlines()[-1]


@pytest.mark.processes
def test_a_start_that_failed_says_so_although_a_thread_still_works(tmp_path: Path) -> None:
    """The report does not wait for the thread."""
    failing = BUSY.replace("self.task =", "raise OSError('no disk')\n        self.task =")
    code, _, err = Process(tmp_path, failing, "--app.lifecycle.exit-timeout=100ms").end()
    assert code == 1
    assert "no disk" in err.partition("Description:")[2]


@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /dev/full")
def test_a_ready_file_without_space_does_not_end_the_application(tmp_path: Path) -> None:
    """Whoever waits for it finds the reason in the log."""
    (tmp_path / "ready.json.partial").symlink_to("/dev/full")
    program = """
from pathlib import Path
from app_framework import Application, component, runner
from app_framework.boot import ApplicationContext

@component
class Brief:
    def __init__(self, context: ApplicationContext) -> None:
        self.context = context

    @runner
    def stop(self) -> None:
        self.context.request_stop()

if __name__ == "__main__":
    raise SystemExit(Application(name="brief", sources=[Brief]).run(ready_file=Path("ready.json")))
"""
    code, _, err = Process(tmp_path, program).end()
    assert "the ready file ready.json cannot be written, because its disk is full" in err
    assert (code, err.splitlines()[-1].endswith("brief has stopped")) == (0, True), err


def test_debug_in_the_configuration_shows_the_traceback_of_a_failed_start(tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text("debug: true")

    @bean
    def price() -> float:
        return 1 / 0

    code, err = run_in_thread(Application(sources=[price]), tmp_path)
    assert code == 1
    assert "Traceback" in err


def run_in_thread(application: Application, folder: Path, *arguments: str) -> tuple[int, str]:
    """Run an application that cannot start, and return its exit code and its report. A process would take a second."""
    written = StringIO()
    with ThreadPoolExecutor(1) as threads, redirect_stderr(written):
        words = ["--app.autoconfigure.enabled=false", *arguments]
        code = threads.submit(lambda: application.run(words, config=folder)).result()
    return code, written.getvalue()


def test_an_application_runs_outside_of_the_main_thread(tmp_path: Path) -> None:
    """Other code stops it there, because Python gives signals only to the main thread."""
    (tmp_path / "application.yml").write_text("server: {port: 0}")
    codes: list[int] = []

    def stop_when_ready(context: ApplicationContext) -> None:
        context.events.listen(Ready, lambda _: context.request_stop())

    def run() -> None:
        codes.append(Application("inner").run([], config=tmp_path, before_start=stop_when_ready))

    thread = threading.Thread(target=run)
    thread.start()
    thread.join(300)
    assert codes == [0]
