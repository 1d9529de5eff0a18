"""A long run starts with the longest files that wait and that compute, and can record their durations."""

from __future__ import annotations

import pytest

from tests.architecture.source_tree import ROOT
from tests.file_durations import FileDurations, read_durations

pytestmark = pytest.mark.slow

CONFTEST = """
import os
from tests.file_order import FileOrder

def pytest_configure(config):
    config.pluginmanager.register(FileOrder({"test_recorded.py": 100.0, "test_short.py": 0.1}))

def pytest_runtest_setup(item):
    with open(os.environ.get("PYTEST_XDIST_WORKER", "alone"), "a") as file:
        print(item.path.stem.removeprefix("test_"), file=file)
"""


def write_tests(pytester: pytest.Pytester) -> None:
    pytester.makeini(f"[pytest]\npythonpath = '{ROOT}'\nmarkers =\n durability\n processes\n slow")
    pytester.makeconftest(CONFTEST)
    marks = {"short": "durability", "quick": "filterwarnings", "killing": "durability", "starting": "processes"}
    for name, mark in (marks | {"computing": "slow", "recorded": "slow"}).items():
        count = 5 if name == "quick" else 3  # xdist would start the file with the most tests
        source = f"import pytest\n@pytest.mark.{mark}\n@pytest.mark.parametrize('n', range({count}))\ndef test(n): pass"
        pytester.makepyfile(**{f"test_{name}": source})


def read_order(pytester: pytest.Pytester, worker: str) -> list[str]:
    return list(dict.fromkeys((pytester.path / worker).read_text().split()))


def test_files_are_ordered_by_their_records_or_else_by_their_marks(pytester: pytest.Pytester) -> None:
    write_tests(pytester)
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("PYTEST_XDIST_WORKER", raising=False)
        pytester.runpytest_inprocess().assert_outcomes(passed=20)
    assert read_order(pytester, "alone") == ["killing", "starting", "short", "quick", "computing", "recorded"]


def test_one_worker_computes_while_the_other_waits(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    write_tests(pytester)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.runpytest_subprocess("-p", "xdist.plugin", "-n", "2", "--dist", "loadfile").assert_outcomes(passed=20)
    assert [read_order(pytester, worker)[0] for worker in ("gw0", "gw1")] == ["recorded", "killing"]


def test_a_run_replaces_the_records_of_its_files_and_drops_those_of_deleted_ones(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_a="def test(): pass", test_b="def test(): pass")
    records = pytester.makefile(".txt", durations="test_a.py 9999\ntest_b.py 7\ntest_deleted.py 8")
    printed = pytester.runpytest("-q", "test_a.py", plugins=[FileDurations(records)]).stdout
    printed.fnmatch_lines(["*the slowest files*", "* s  test_a.py"], consecutive=True)
    durations = read_durations(records)
    assert durations.pop("test_a.py") < 9999
    assert durations == {"test_b.py": 7}
