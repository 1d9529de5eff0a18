"""`make soak` gives every kind of test its turn, stops in time, and says how to repeat a failure."""

import pytest

from tests import soak_budget

TESTS = """
import pytest

@pytest.mark.soak
@pytest.mark.parametrize("seed", range(50))
def test_many(seed):
    assert seed < 1000, f"tried {seed}"

@pytest.mark.soak
def test_loop(choose_seeds):
    print("tried", choose_seeds(100, 200))
"""


@pytest.fixture
def run(pytester):
    pytester.makeini("[pytest]\nmarkers = soak")
    pytester.makepyfile(test_it=TESTS)
    return lambda *arguments: pytester.runpytest_inprocess("-sv", *arguments, plugins=[soak_budget])


@pytest.mark.slow
def test_without_a_budget_the_whole_range_runs(run):
    result = run()
    result.assert_outcomes(passed=51)
    assert "tried range(100, 200)" in result.stdout.str()


@pytest.mark.slow
def test_each_kind_runs_before_any_runs_twice(run):
    result = run("--soak-minutes=60", "--soak-seed=7")
    first_two = [line for line in result.outlines if line.startswith("test_it.py::")][:2]
    assert "test_it.py::test_loop tried range(107, 112)" in first_two
    assert "test_it.py: 2 of 2 kinds, 51 tests" in result.outlines


def test_no_test_starts_after_the_time_is_up(run):
    result = run("--soak-minutes=1e-12")
    result.assert_outcomes(passed=1)
    assert "test_it.py: 1 of 2 kinds, 1 tests" in result.outlines
    assert result.ret == 0


@pytest.mark.slow
@pytest.mark.parametrize("selected", ["test_it.py", "test_it.py::test_many[49]"])
def test_a_failure_repeats_alone(run, selected):
    result = run("--soak-minutes=60", "--soak-seed=951", selected)
    assert "AssertionError: tried 1000" in result.stdout.str()
    assert """To repeat a failure: make soak SEED=951 ARGS='"test_it.py::test_many[49]"'""" in result.outlines
    assert result.ret == 1
