"""A resumed run repeats exactly the tests that have not passed."""

from __future__ import annotations

import pytest

from tests.passed_tests import PassedTests

TESTS = """
import pytest

@pytest.fixture
def leaking():
    yield
    raise RuntimeError

def test_passes(): pass
def test_fails(): assert False
def test_lacks_a_tool(): pytest.skip("needs a tool")
def test_leaks(leaking): pass
"""


@pytest.mark.slow
def test_only_a_test_that_has_passed_with_its_fixtures_is_left_out(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(TESTS)
    file = pytester.path / "passed.txt"
    first, second = (pytester.runpytest(plugins=[PassedTests(file, is_worker=False)]) for _ in range(2))
    first.assert_outcomes(passed=2, failed=1, skipped=1, errors=1, deselected=0)
    second.assert_outcomes(passed=1, failed=1, skipped=1, errors=1, deselected=1)


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_run_whose_tests_have_all_passed_succeeds(pytester: pytest.Pytester, workers: str) -> None:
    pytester.makepyfile(test_one="def test_passes(): pass")
    pytester.makeconftest("""
        from tests.passed_tests import PassedTests

        def pytest_configure(config):
            file = config.rootpath / "passed.txt"
            config.pluginmanager.register(PassedTests(file, is_worker=hasattr(config, "workerinput")))
    """)
    (pytester.path / "passed.txt").write_text("test_one.py::test_passes\n")
    assert pytester.runpytest("-n", workers).ret == pytest.ExitCode.OK
    assert pytester.runpytest("-n", workers, "-k", "misspelled").ret == pytest.ExitCode.NO_TESTS_COLLECTED
