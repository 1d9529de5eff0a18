"""The test of a guarantee is always in the default suite."""

from __future__ import annotations

import re

import pytest

from tests.architecture.source_tree import ROOT
from tests.conftest import pytest_itemcollected
from tests.marked_files import MarkedFiles

SOURCE = "import pytest\npytestmark = pytest.mark.{}\n@pytest.mark.promise\ndef test_a(): pass\ndef test_b(): pass"


class CheckedMarks:
    pytest_itemcollected = staticmethod(pytest_itemcollected)


@pytest.mark.slow
def test_the_mark_promise_beats_slow_and_is_refused_beside_the_marks_of_other_suites(pytester: pytest.Pytester) -> None:
    (quick,) = re.findall(r"^QUICK := (.*)", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE)
    pytester.makeini("[pytest]\nmarkers =\n processes\n promise\n slow")
    plugins = [MarkedFiles(), CheckedMarks]
    pytester.makepyfile(test_a=SOURCE.format("slow"))
    pytester.runpytest_inprocess("-m", quick, plugins=plugins).assert_outcomes(passed=1, deselected=1)
    pytester.makepyfile(test_a=SOURCE.format("processes"))
    assert pytester.runpytest_inprocess(plugins=plugins).ret == pytest.ExitCode.USAGE_ERROR
