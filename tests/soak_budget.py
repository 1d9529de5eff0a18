"""A plugin that spreads the time of `make soak` over all its kinds of test, with fresh seeds.

A *kind* is a test function. Each kind runs once before any runs twice, and no test starts after the time is up.
"""

import shlex
import time
from collections import Counter
from random import Random

import pytest

TIME_IS_UP = "the time for soak tests is up"
LOOP_SHARE = 20
"""Within a budget, a loop over seeds is this many times shorter, so that other kinds get their turn."""


def pytest_addoption(parser):
    parser.addoption("--soak-minutes", type=float, help="start no test after this time, and let all kinds take turns")
    parser.addoption("--soak-seed", type=int, default=0, help="with --soak-minutes, added to the seeds of soak tests")


def pytest_configure(config):
    if (minutes := config.getoption("--soak-minutes")) is not None:
        if not minutes > 0:
            raise pytest.UsageError("--soak-minutes must be above 0")
        config.pluginmanager.register(SoakBudget(minutes, config.getoption("--soak-seed")), "soak budget")


@pytest.fixture
def choose_seeds(request):
    """A function like `range` for the loop of a soak test. Within a budget, it returns fewer and fresh seeds."""
    budget = request.config.pluginmanager.get_plugin("soak budget")
    return budget.choose_seeds if budget and request.node.get_closest_marker("soak") else range


class SoakBudget:
    def __init__(self, minutes, seed):
        self.minutes, self.seed = minutes, seed
        self.ends_s = None
        self.runs = Counter()
        self.failed = set()

    def choose_seeds(self, *bounds):
        whole = range(*bounds)
        first = whole.start + self.seed
        return range(first, first + max(1, len(whole) // LOOP_SHARE))

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items):
        random = Random(self.seed)
        random.shuffle(items)
        # Within a turn, the tests of a file stay together, because they share servers and data.
        files = {path: random.random() for path in sorted({item.path for item in items})}
        turns, places = Counter(), {}
        for item in items:
            turns[find_kind(item.nodeid)] += 1
            places[item] = turns[find_kind(item.nodeid)], files[item.path]
            if item.get_closest_marker("soak") and hasattr(item, "callspec") and "seed" in item.callspec.params:
                item.callspec.params["seed"] += self.seed
        items.sort(key=places.get)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self):
        if self.ends_s is None:
            self.ends_s = time.monotonic() + 60 * self.minutes
        elif time.monotonic() > self.ends_s:
            pytest.skip(TIME_IS_UP)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report):
        return ("", "", "") if report.skipped and TIME_IS_UP in str(report.longrepr) else None

    def pytest_runtest_logreport(self, report):
        self.runs[find_kind(report.nodeid)] += report.when == "call" and not report.skipped
        if report.failed:
            self.failed.add(report.nodeid)

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section(f"covered with seed {self.seed}")
        for area in sorted({find_area(kind) for kind in self.runs}):
            counts = [count for kind, count in self.runs.items() if find_area(kind) == area]
            terminalreporter.line(f"{area}: {sum(map(bool, counts))} of {len(counts)} kinds, {sum(counts)} tests")
        for name in sorted(self.failed):
            arguments = shlex.quote(f'"{name}"')
            terminalreporter.line(f"To repeat a failure: make soak SEED={self.seed} ARGS={arguments}")


def find_kind(name):
    return name.partition("[")[0]


def find_area(kind):
    return "/".join(kind.partition("::")[0].split("/")[:2])
