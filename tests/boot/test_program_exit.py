"""Only the program ends the process, and with its own exit code, whatever outlives the stop of an application."""

import os
import subprocess
import sys

import pytest

from tests.examples import sample

pytestmark = pytest.mark.processes

JOB = """
import asyncio, atexit, ctypes, sys, threading, time
from app_framework import Application, Lifecycle, component, runner
from app_framework.boot import ApplicationContext

def query():
    import duckdb
    connection = duckdb.connect(config={"threads": 1})
    threading.Thread(target=connection.execute, args=("SELECT count(*) FROM range(100000000000000)",)).start()

async def ignore_cancellation():
    while True:
        try:
            await asyncio.sleep(3600)
        except BaseException:
            pass

@component
class Job(Lifecycle):
    def __init__(self, context: ApplicationContext) -> None:
        self.context = context

    async def start(self) -> None: ...

    @runner
    async def work(self) -> None:
        WORK
        self.context.request_stop()

    async def stop(self) -> None:
        STOP

app = Application("job", sources=[Job])
LIMITS = [f"--app.lifecycle.{name}=200ms" for name in ("timeout-per-phase", "stop-timeout", "exit-timeout")]

def run():
    return app.run(["--app.autoconfigure.enabled=false", *LIMITS])
"""
THREAD = "threading.Thread(target=time.sleep, args=(3600,)).start()"
LEFTOVERS = {
    "a thread": (THREAD, "pass"),
    "a query": ("query()", "pass"),
    "a call in a pool": ("asyncio.get_running_loop().run_in_executor(None, time.sleep, 3600)", "pass"),
    "a task": ("self.task = asyncio.create_task(ignore_cancellation())", "pass"),
    "a stop that goes on": (THREAD, "await ignore_cancellation()"),
    "a stop that blocks": ("pass", "time.sleep(3600)"),
}
UNINTERRUPTIBLE = "ctypes.CDLL(None).system(b'exec sleep 20 >/dev/null 2>&1')"  # no shell holds the pipes
on_posix = pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot interrupt a call")


def execute(folder, work, stop, rest, *command):
    (folder / "job.py").write_text(JOB.replace("WORK", work).replace("STOP", stop) + rest)
    environ = {name: value for name, value in os.environ.items() if not name.startswith("APP_")}
    command = [sys.executable, *(command or ["job.py"])]
    return subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, timeout=120, check=False)


@on_posix
@pytest.mark.parametrize("leftover", LEFTOVERS)
def test_a_script_goes_on_after_the_run_and_exits_with_its_own_code(tmp_path, leftover):
    rest = "atexit.register(print, 'handler')\nprint('returned', run())\nraise SystemExit(7)\n"
    done = execute(tmp_path, *LEFTOVERS[leftover], rest)
    assert (done.returncode, done.stdout.split()) == (7, ["returned", "0", "handler"]), done.stderr
    assert "Traceback" not in done.stderr or leftover == "a query"  # DuckDB interrupts it at the exit


@on_posix
@pytest.mark.parametrize(
    "leftover", sample(1, ["a task", "a call in a pool", "a stop that goes on", "a stop that blocks"])
)
def test_a_run_on_uvloop_returns_too(tmp_path, leftover):
    done = execute(tmp_path, *LEFTOVERS[leftover], "LIMITS.append('--app.event-loop=uvloop')\nprint('returned', run())")
    assert (done.returncode, done.stdout) == (0, "returned 0\n"), done.stderr
    assert "with uvloop" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize(
    ("rest", "code"),
    [
        ("run()", 0),
        ("sys.exit(run())", 0),
        ("run(); sys.exit('failed')", 1),
        ("run(); 1 / 0", 1),
        ("try:\n    sys.exit(run() + 3)\nexcept SystemExit:\n    pass", 0),
        ("try:\n    sys.exit(run() + 3)\nfinally:\n    print('finally')", 3),
        ("sys.settrace(lambda *_: None); sys.exit(run() + 4)", 4),
        ("atexit.register(time.sleep, 3600); sys.exit(run() + 5)", 5),
    ],
)
def test_each_way_to_end_a_script_keeps_its_code(tmp_path, rest, code):
    assert execute(tmp_path, THREAD, "pass", rest).returncode == code


def test_the_exit_waits_for_the_threads_of_the_program_itself(tmp_path):
    done = execute(tmp_path, THREAD, "pass", "run()\nthreading.Timer(0.3, print, ['own work']).start()")
    assert (done.returncode, done.stdout) == (0, "own work\n")


@on_posix
@pytest.mark.parametrize("leftover", sample(1, ["a thread", "a stop that blocks"]))
def test_pytest_reports_its_failures_although_something_outlives_it(tmp_path, leftover):
    tests = "def test_run():\n    assert run() == 0\n\ndef test_later():\n    assert False\n"
    done = execute(tmp_path, *LEFTOVERS[leftover], tests, "-m", "pytest", "-q", "-p", "no:cacheprovider", "job.py")
    assert (done.returncode, "1 failed, 1 passed" in done.stdout) == (1, True), done.stdout


@on_posix
@pytest.mark.parametrize(("program", "code"), [("script", 1), ("af", 0)])
def test_a_stop_that_cannot_be_interrupted_is_a_success_only_for_af(tmp_path, program, code):
    limits = [f"--app.lifecycle.{name}=200ms" for name in ("timeout-per-phase", "stop-timeout", "exit-timeout")]
    af = ["-m", "app_framework", "run", "job:app", "--app.autoconfigure.enabled=false", *limits]
    rest, command = ("", af) if program == "af" else ("run()\nprint('returned')", [])
    done = execute(tmp_path, "pass", UNINTERRUPTIBLE, rest, *command)
    assert (done.returncode, done.stdout, "is given up" in done.stderr) == (code, "", True)
