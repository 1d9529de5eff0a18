"""What the whole suite shares: our own pytest plugin, hypothesis profiles, no excuses for a missing tool in CI."""

from __future__ import annotations

import asyncio
import atexit
import gc
import inspect
import os
import signal
import ssl
import sys
from collections.abc import Generator, Iterator
from contextlib import nullcontext
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

import httpx
import pytest
from _pytest.doctest import DoctestModule
from httpx._transports import default as transports
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from app_framework._internal.engine_reuse import reusing_engines
from app_framework.security import properties as security
from app_framework.security.password import Cost
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests import tools
from tests.brief_report import BriefReport
from tests.divided_files import DividedFiles
from tests.file_durations import RECORDS, FileDurations, read_durations
from tests.file_order import FileOrder
from tests.marked_files import OTHER_SUITES, MarkedFiles
from tests.open_connections import OpenConnections
from tests.passed_tests import PassedTests

if TYPE_CHECKING:
    from app_framework.database.engine.engine_pool import EnginePool

PLUGIN = "app_framework.testing.pytest_plugin"

# The `test` starter's entry point brings our plugin; where that starter is not installed we do.
pytest_plugins = ["pytester", "tests.soak_budget", *([] if PLUGIN in sys.modules else [PLUGIN])]

# `make test` tries the same examples every time, `make soak` new ones; no test is judged by its speed.
settings.register_profile("suite", deadline=None, derandomize=True)
settings.register_profile("acceptance", deadline=None, derandomize=True, max_examples=300)
settings.register_profile(
    "soak", deadline=None, derandomize=False, max_examples=5000, suppress_health_check=list(HealthCheck)
)
settings.register_profile("soak-budget", settings.get_profile("soak"), max_examples=100)
settings.load_profile("suite")

# The first request to a node loads modules. On a busy machine this can take longer than the 5 s of httpx.
of_httpx: httpx.Timeout = inspect.signature(httpx.Client).parameters["timeout"].default
of_httpx.connect = of_httpx.read = of_httpx.write = of_httpx.pool = 60.0


def shared_ssl_context(**options: Any) -> ssl.SSLContext:
    """Each client of httpx would load the certificates of all authorities, which takes longer than most tests."""
    return (new_ssl_context if os.environ.get("SSL_CERT_FILE") != USUAL_AUTHORITIES else kept_ssl_context)(**options)


USUAL_AUTHORITIES = os.environ.get("SSL_CERT_FILE")
new_ssl_context, kept_ssl_context = httpx.create_ssl_context, cache(httpx.create_ssl_context)
httpx.create_ssl_context = transports.create_ssl_context = shared_ssl_context  # type: ignore[attr-defined, assignment]

# Every start of an application hashes its plain passwords, which takes 40 ms each.
security.QUICK = Cost(2, 8, 1)

ENGINE_REUSE = {
    **dict.fromkeys(("olap", "distribution", "sql_endpoint", "verify"), True),
    **dict.fromkeys(("database", "files", "backup"), False),
}
"""By folder. In all others and in the tests of routes, only the test tools reuse engines, as they do for users."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options for runs that a suite has no time for."""
    text = "how long impatient clients load a node; 600 shows slow leaks"
    parser.addoption("--impatient-seconds", type=float, default=30.0, help=text)
    text = "the mode of the planner's rewrites in cubes that set none; most pay only for large tables"
    parser.addoption("--rewrites", choices=("auto", "always", "never"), default="auto", help=text)
    parser.addoption("--brief", action="store_true", help="print only the progress and the result")
    parser.addoption("--divide-files", action="store_true", help="with --dist each, give each file to one worker")
    parser.addoption("--skip-marked-files", action="store_true", help="import no file outside of the default suite")
    parser.addoption("--longest-first", action="store_true", help="start with the longest files, and name the slowest")
    parser.addoption("--record-durations", action="store_true", help="write the seconds of each file that runs")
    parser.addoption("--resume", type=Path, help="a file of passed tests, which this run leaves out and extends")


def pytest_configure(config: pytest.Config) -> None:
    """Garbage is collected late, in whichever test runs by then; this finds connections where they are left.

    What clients remember of clusters is for the tests of this process, and not for its user.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # in the background of a shell; tests and nodes need it
        signal.signal(signal.SIGINT, signal.default_int_handler)
    config.pluginmanager.register(OpenConnections(config))
    config.pluginmanager.register(DocstringExamples())
    if config.getoption("--brief") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(BriefReport(config))
    if config.getoption("--divide-files") and hasattr(config, "workerinput"):
        config.pluginmanager.register(DividedFiles(config))
    if config.getoption("--skip-marked-files"):
        config.pluginmanager.register(MarkedFiles())
    if is_ordered := config.getoption("--longest-first"):
        config.pluginmanager.register(FileOrder(read_durations(RECORDS)))
    records = RECORDS if config.getoption("--record-durations") else None
    if (is_ordered or records) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(FileDurations(records))
    if passed := config.getoption("--resume"):
        config.pluginmanager.register(PassedTests(passed.resolve(), is_worker=hasattr(config, "workerinput")))
    if config.getoption("--hypothesis-profile") != "soak":
        # Hypothesis reads the constants of all our modules, which takes seconds, and draws from them. Without them, a
        # change of a constant does not change the examples of other tests.
        providers._get_local_constants = lambda: providers._local_constants
    cache, patch = TemporaryDirectory(prefix="cache-", ignore_cleanup_errors=True), pytest.MonkeyPatch()
    patch.setenv("XDG_CACHE_HOME", cache.name)
    patch.setenv("XDG_STATE_HOME", str(Path(cache.name, "state")))  # `af open` stores corrections there
    if tools.MODE == "hidden":
        patch.setattr("app_framework.testing.application.sql._DEBIAN_FOLDER", Path(cache.name, "postgresql"))
        patch.delenv("APP_TEST_SQL_URL", raising=False)
    if (mode := config.getoption("--rewrites")) != "auto":
        from app_framework.olap import Rewrites

        for module in ("cube", "partial.executor"):
            patch.setattr(f"app_framework.olap.{module}.DEFAULT_REWRITES", Rewrites(default=mode))
    config.add_cleanup(cache.cleanup)
    config.add_cleanup(patch.undo)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and tests stay until the end, so garbage collection never looks at them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        atexit.register(gc.unfreeze)
        gc.set_threshold(50_000)
        gc.enable()


def pytest_itemcollected(item: pytest.Item) -> None:
    """The test of a guarantee stays in the default suite, also in a slow file, so no other suite may have it."""
    if item.get_closest_marker("promise") and (other := next(filter(item.get_closest_marker, OTHER_SUITES), None)):
        raise pytest.UsageError(f"{item.nodeid} has the mark promise, but the mark {other} keeps it from make test")


@pytest.fixture(scope="session", autouse=True)
def _temporary_root_of_nested_runs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """A pytest that a test starts would delete the folders of earlier suites when it ends, which can take minutes."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path_factory.mktemp("nested")))
        yield


@pytest.fixture(scope="module", autouse=True)
def _collected_garbage() -> Iterator[None]:
    """Collect the garbage of each file, and never look at the rest again. It grows to millions of objects."""
    yield
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def _reused_engines(request: pytest.FixtureRequest) -> Iterator[None]:
    """Reuse engines where a database only holds the rows. Tests of the database itself open it as production does."""
    folder = next((each.name for each in request.path.parents if each.parent == Path(__file__).parent), "")
    is_decided = folder in ENGINE_REUSE and request.path.parent.name != "http"
    with reusing_engines(enabled=ENGINE_REUSE[folder]) if is_decided else nullcontext():
        yield


@pytest.fixture(scope="session")
def web() -> ContextRunner:
    """An application with only the web starter, which responds in the process."""
    return ContextRunner(auto=[WebAutoConfiguration]).properties({"server.enabled": False})


@pytest.fixture(scope="session")
def listening() -> ContextRunner:
    """An application with only the web starter, which listens on a free port."""
    return ContextRunner(auto=[WebAutoConfiguration]).properties({"server.port": 0})


@pytest.fixture(params=["asyncio", "uvloop"])
def loop_name(request: pytest.FixtureRequest) -> str:
    """Each value of `app.event-loop`."""
    if request.param == "uvloop" and sys.platform == "win32":
        pytest.skip("uvloop does not run on Windows")
    return str(request.param)


class DocstringExamples:
    """Search examples in docstrings only where there are some. Those of tests are for readers.

    This is not a function, because hooks of this file do not see the files of the framework.
    """

    @pytest.hookimpl(wrapper=True)
    def pytest_collect_file(self, file_path: Path) -> Generator[None, list[pytest.Collector], list[pytest.Collector]]:
        found = yield
        if file_path.suffix == ".py" and not file_path.name.startswith("test_") and b">>> " in file_path.read_bytes():
            return found
        return [each for each in found if not isinstance(each, DoctestModule)]


@pytest.fixture
def clock_waits_for_queries(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop a virtual clock while a task waits for the threads of a database. It would jump to the query's timeout."""
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.testing.virtual_time import VirtualLoop

    wait = PendingResult.wait

    async def wait_in_real_time(pending: PendingResult[object]) -> object:
        loop = asyncio.get_running_loop()
        with loop.real_work() if isinstance(loop, VirtualLoop) else nullcontext():
            return await wait(pending)

    monkeypatch.setattr(PendingResult, "wait", wait_in_real_time)


@pytest.fixture(scope="session")
def spare_engines(_spare_engines: EnginePool) -> EnginePool:
    """Database engines for tests that create their own `DistributionTestHelper`."""
    return _spare_engines


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """With `SUITE_TOOLS=required`, turn the skip of a test whose tool is missing into a failure."""
    report = yield
    fail_if_tool_is_missing(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """The same for a module that is skipped as a whole."""
    report = yield
    fail_if_tool_is_missing(report)
    return report


def fail_if_tool_is_missing(report: pytest.TestReport | pytest.CollectReport) -> None:
    """A skip names a missing tool by a reason that starts with "needs "; elsewhere it stays a skip."""
    reason = str(report.longrepr[2]) if isinstance(report.longrepr, tuple) else ""
    if tools.MODE == "required" and report.skipped and reason.removeprefix("Skipped: ").startswith("needs "):
        report.outcome = "failed"
        report.longrepr = f"a tool of the suite is missing: {reason}"
