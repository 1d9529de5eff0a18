"""The proposal for the default suite keeps the lines, and its markers move exactly the proposed tests."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.budget.propose import Record, choose_staying, report_coverage, write_marks
from tests.conftest import pytest_itemcollected
from tests.marked_files import MarkedFiles
from tests.slowest_files import SlowestFiles

TESTS = '''"""Tests."""

import functools


def test_quick():
    pass


@(lambda function: function)
def test_decorated():
    pass


class TestGroup:
    def test_method(self):
        pass
'''


def record(seconds: float, package: str, count: int) -> Record:
    return Record(seconds, frozenset((f"{package}/a.py", number) for number in range(count)))


RECORDS = {
    "test_a.py": Record(),
    "test_a.py::test_quick": record(0.01, "boot", 10),
    "test_a.py::test_broad": record(1, "boot", 100),
    "test_a.py::test_same_lines": record(2, "boot", 100),
    "test_b.py": record(5, "boot", 100),
    "test_b.py::test_with_a_slow_fixture": record(0.01, "boot", 101),
    "test_c.py": Record(),
    "test_c.py::test_only_one_of_its_package": record(2, "web", 5),
}


def test_the_tests_with_the_most_new_lines_per_second_stay() -> None:
    staying = choose_staying(RECORDS, budget_s=3.5)
    functions = {name.partition("::")[2] for name in staying if "::" in name}
    assert functions == {"test_quick", "test_broad", "test_only_one_of_its_package"}
    assert report_coverage(RECORDS, staying)


def test_the_test_of_a_guarantee_stays_although_it_adds_no_line() -> None:
    name = "test_b.py::test_with_a_slow_fixture"
    records = {**RECORDS, name: replace(RECORDS[name], is_promise=True)}
    assert {name, "test_b.py"} <= choose_staying(records, budget_s=0)


@pytest.mark.slow
def test_the_mark_of_a_guarantee_beats_that_of_its_file(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\nmarkers =\n over_budget\n promise\n slow")
    source = "import pytest\npytestmark = pytest.mark.{}\n@pytest.mark.promise\ndef test_a(): pass\ndef test_b(): pass"
    plugins = [MarkedFiles(), SimpleMarks]
    pytester.makepyfile(test_a=source.format("over_budget"))
    pytester.runpytest_inprocess("-m", "not slow", plugins=plugins).assert_outcomes(passed=1, deselected=1)
    pytester.makepyfile(test_a=source.format("slow"))
    assert pytester.runpytest_inprocess(plugins=plugins).ret != 0


class SimpleMarks:
    pytest_itemcollected = staticmethod(pytest_itemcollected)


def test_a_budget_that_loses_a_package_is_refused() -> None:
    assert not report_coverage(RECORDS, choose_staying(RECORDS, budget_s=2))


@pytest.mark.slow
@pytest.mark.parametrize(("is_whole_file", "staying"), [(False, 1), (True, 0)])
def test_marked_tests_leave(pytester: pytest.Pytester, is_whole_file: bool, staying: int) -> None:
    pytester.makeini("[pytest]\nmarkers = over_budget")
    file: Path = pytester.makepyfile(TESTS)
    write_marks(file, ["a::test_decorated", "a::TestGroup::test_method"], is_whole_file=is_whole_file)
    pytester.runpytest("-m", "not over_budget").assert_outcomes(passed=staying, deselected=3 - staying)


@pytest.mark.slow
def test_the_summary_names_the_slowest_file(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_a="def test_a(): pass", test_b="def test_b(): sum(range(10**7))")
    printed = pytester.runpytest("-q", plugins=[SlowestFiles(1)]).stdout
    printed.fnmatch_lines(["*the slowest files*", "* s  test_b.py"], consecutive=True)
