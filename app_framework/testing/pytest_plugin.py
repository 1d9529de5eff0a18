"""The pytest plugin of the `test` starter, with the fixtures `golden` and `distribution` and their options.

Every pytest run in an environment with this starter imports the plugin, so it imports only pytest. Fixtures import
what they need.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Generator
from typing import TYPE_CHECKING, cast

import pytest

if TYPE_CHECKING:
    from app_framework.database.engine.engine_pool import EnginePool
    from app_framework.testing.distribution_helper import DistributionTestHelper
    from app_framework.testing.golden import GoldenFiles

HELPER = pytest.StashKey["DistributionTestHelper"]()
"""The helper of the last run of a test."""
FAULTS = pytest.StashKey[frozenset[int]]()
"""The faults of `chaos` with which a test runs again."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add `--rewrite` and the options of the fixture `distribution`."""
    group = parser.getgroup("app-framework")
    group.addoption(
        "--rewrite",
        action="store_true",
        default=False,
        help="write golden files instead of comparing with them",
    )
    group.addoption(
        "--distribution-seed",
        type=int,
        metavar="N",
        help="seed of the random choices in simulated clusters, by default 0; the report of a failed test shows it",
    )
    group.addoption(
        "--distribution-seeds",
        type=int,
        metavar="N",
        help="run each test with the fixture `distribution` once for each of the seeds 0 to N-1",
    )
    group.addoption(
        "--distribution-faults",
        type=fault_numbers,
        metavar="N,N",
        help="the faults that `chaos` causes, by their numbers in the report of a failed test; `none` for none",
    )
    group.addoption(
        "--distribution-shrink",
        type=int,
        default=30,
        metavar="RUNS",
        help="the most runs with which the faults of a failed `chaos` are reduced, by default 30; 0 turns that off",
    )


def fault_numbers(text: str) -> frozenset[int]:
    """Return the numbers in the value of `--distribution-faults`."""
    return frozenset() if text == "none" else frozenset(map(int, text.split(",")))


def pytest_configure(config: pytest.Config) -> None:
    """Describe the marker `distribution`."""
    config.addinivalue_line(
        "markers",
        'distribution("nats", seeds=N): the fixture `distribution` starts real processes that communicate over NATS, '
        "or the test runs once for each of N seeds",
    )


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Repeat a test with several seeds."""
    if "_distribution_seed" not in metafunc.fixturenames:
        return
    marks = list(metafunc.definition.iter_markers("distribution"))
    for mark in marks:
        if unknown := [
            *(argument for argument in mark.args if argument not in ("nats", "memory")),
            *mark.kwargs.keys() - {"seeds"},
        ]:
            pytest.fail(f'the marker `distribution` takes "nats" or seeds=N, not {unknown[0]!r}', pytrace=False)
    count = metafunc.config.getoption("--distribution-seeds")
    if count is None:
        count = next((mark.kwargs["seeds"] for mark in marks if "seeds" in mark.kwargs), None)
    if count is None or (marks and "nats" in marks[0].args):
        return
    if not isinstance(count, int) or count < 1:
        pytest.fail(f"the number of seeds must be at least 1, not {count!r}", pytrace=False)
    chosen = metafunc.config.getoption("--distribution-seed")
    seeds = range(count) if chosen is None else [chosen]
    metafunc.parametrize("_distribution_seed", seeds, indirect=True, ids=[f"seed{seed}" for seed in seeds])


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """Run a test of a simulated cluster, and run it again with fewer faults if it fails with those of `chaos`."""
    if "_distribution_seed" not in getattr(item, "fixturenames", ()) or item.config.getoption("usepdb", False):
        return None
    from app_framework.testing.pytest_shrinking import run_and_shrink

    run_and_shrink(item, nextitem, HELPER, FAULTS)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Let a test read cubes as the application, also in a task of the node's event loop that a test runner creates."""
    users = sys.modules.get("app_framework._internal.current_user")
    if users is not None:
        users.CURRENT_USER.set(users.NoUser.APPLICATION)


def pytest_sessionfinish() -> None:
    """Stop the applications that tests have shared."""
    runner = sys.modules.get("app_framework.testing.application.runner")
    if runner is not None:
        runner.close_cached()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add seed and transcript to the report of a failed test that uses the fixture `distribution`."""
    report = yield
    if report.failed and report.when == "call":
        helper = getattr(item, "funcargs", {}).get("distribution")
        # A test may define another fixture with this name.
        module = sys.modules.get("app_framework.testing.distribution_helper")
        if module is not None and isinstance(helper, module.DistributionTestHelper):
            title = "distributed cubes" if module.find_cluster(helper) is None else "cluster"
            report.sections.append((title, helper.report()))
    return report


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """Show the differences between two results."""
    # If the test compares results, this module is already imported.
    results = sys.modules.get("app_framework.testing.cubes.results")
    return None if results is None else cast("list[str] | None", results.explain_comparison(op, left, right))


@pytest.fixture(scope="session")
def _spare_engines() -> EnginePool:
    """Share a few database engines between tests, because they take long to start."""
    from app_framework.database.engine.engine_pool import SHARED

    return SHARED


@pytest.fixture
def _distribution_seed(request: pytest.FixtureRequest) -> int:
    """Return the seed of a test."""
    return int(getattr(request, "param", request.config.getoption("--distribution-seed") or 0))


@pytest.fixture
def distribution(
    request: pytest.FixtureRequest, _spare_engines: EnginePool, _distribution_seed: int
) -> Generator[DistributionTestHelper]:
    """Return a helper with simulated nodes in virtual time: those of an application, or data nodes and query nodes.

    `--distribution-seed` sets its seed.

    With the marker ``distribution("nats")`` the nodes are real processes.
    """
    from app_framework.testing.distribution_helper import DistributionTestHelper, find_cluster

    marker = request.node.get_closest_marker("distribution")
    if marker is not None and "nats" in marker.args:
        from app_framework.testing.real_distribution import RealDistribution

        folder = request.getfixturevalue("tmp_path_factory").mktemp("nodes")
        with RealDistribution(folder) as helper:
            yield helper
        return
    faults = request.node.stash.get(FAULTS, request.config.getoption("--distribution-faults"))
    with DistributionTestHelper(seed=_distribution_seed, engines=_spare_engines, faults=faults) as helper:
        request.node.stash[HELPER] = helper
        yield helper
        if (cluster := find_cluster(helper)) is not None and FAULTS not in request.node.stash:
            for sentence in cluster.caveats():
                _show_warning(request.node, sentence)


def _show_warning(item: pytest.Item, text: str) -> None:
    """Add a warning to the summary of the run. Unlike `warnings.warn`, this never fails a test that has passed."""
    warning = warnings.WarningMessage(UserWarning(text), UserWarning, str(item.path), (item.location[1] or 0) + 1)
    arguments = {"warning_message": warning, "when": "runtest", "nodeid": item.nodeid, "location": None}
    item.ihook.pytest_warning_recorded.call_historic(kwargs=arguments)


@pytest.fixture
def golden(request: pytest.FixtureRequest) -> GoldenFiles:
    """Return a function that compares a text with the file `golden/<name>` beside the test: `golden("plan.sql", sql)`.

    `golden("plan.sql", sql, normalise=hide_port)` first removes text that changes from run to run.
    """
    from app_framework.testing.golden import GoldenFiles

    return GoldenFiles(request.path.parent / "golden", rewrite=bool(request.config.getoption("--rewrite")))
