"""A plugin of pytest that records the processor time of each test function, and the framework's lines that it runs."""

from __future__ import annotations

import os
import pickle
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import coverage
import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that names the folder for the records."""
    parser.addoption("--record-lines", type=Path, required=True, help="a folder, in which each worker writes one file")


def pytest_configure(config: pytest.Config) -> None:
    """Start a recorder in this process."""
    config.pluginmanager.register(Recorder(config))


def read_processor_time() -> float:
    """Return the seconds of this process and its finished children, which depend little on the load."""
    return sum(os.times()[:4])


class Recorder:
    """Records by test function, with all its parameters. The cost of a shared fixture belongs to the test's file."""

    def __init__(self, config: pytest.Config) -> None:
        self._folder: Path = config.getoption("--record-lines")
        self._package = config.rootpath / "app_framework"
        self._coverage = coverage.Coverage(data_file=None, config_file=False, include=[f"{self._package}/*"])
        self._seconds: dict[str, float] = defaultdict(float)
        self._lines: dict[str, dict[str, set[int]]] = defaultdict(lambda: defaultdict(set))
        self._promises: set[str] = set()
        self._recorded_until = 0.0

    def pytest_collection_finish(self) -> None:
        self._coverage.start()
        self._recorded_until = read_processor_time()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
    ) -> Generator[None, object, object]:
        try:
            return (yield)
        finally:
            if fixturedef.scope != "function":
                self._record(os.environ["PYTEST_CURRENT_TEST"].partition("::")[0])

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        try:
            return (yield)
        finally:
            name = item.nodeid.partition("[")[0]
            self._record(name)
            if item.get_closest_marker("promise"):
                self._promises.add(name)

    def pytest_sessionfinish(self) -> None:
        if not self._seconds:
            return
        self._coverage.stop()
        records = {
            name: (seconds, dict(self._lines[name]), name in self._promises) for name, seconds in self._seconds.items()
        }
        self._folder.mkdir(parents=True, exist_ok=True)
        (self._folder / f"{os.getpid()}.pickle").write_bytes(pickle.dumps(records))

    def _record(self, name: str) -> None:
        """Give `name` everything since the last record."""
        self._seconds[name] += read_processor_time() - self._recorded_until
        # The public way, a context for each test, writes to SQLite and takes longer than most tests.
        for file, numbers in list(self._coverage._collector.data.items()):
            if numbers:
                self._lines[name][Path(file).relative_to(self._package).as_posix()].update(numbers)
                numbers.clear()
        self._recorded_until = read_processor_time()
