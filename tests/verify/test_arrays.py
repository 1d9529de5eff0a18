"""A verification compares measures over arrays, and finds errors in them."""

from math import nan
from random import Random

import pytest

from app_framework.database.expressions import functions, parser
from app_framework.olap.aggregates import running_sums
from app_framework.testing import CubeTester, WrongAnswerError, verify
from app_framework.verify.comparison import same
from tests.verify.mistakes import Mistake

MEASURES = {
    "pnl": {"sum": "pnl"},
    "mean": {"avg": "pnl"},
    "position": {"sum": "lots * pnl"},
    "lots": {"sum": "lots"},
    "newest": {"last": "pnl", "by": "id"},
    "worst": {"array_min": "pnl"},
    "best": {"array_max": "pnl"},
    "second": {"array_element": "pnl", "position": 2},
    "scaled": {"array_scale": "pnl", "by": "lots"},
    "tail": {"array_lowest": "pnl", "n": 0.4},
    "low": {"array_quantile": "position", "q": 0.3},
    "var": {"formula": "-array_quantile(pnl, 1 - 0.95)"},
    "whole": {"total": "pnl"},
    "marginal": {"formula": "array_avg(array_lowest(whole - pnl, 2))"},
    "by_book": {"per": ["book"], "aggregate": "sum", "of": "scaled"},
}


def open_trades(measures, values=(-7.5, -1.25, 0.0, 3.0, 40.0, None)):
    chance = Random(1)
    trades = [
        {
            "id": number,
            "desk": chance.choice("ab"),
            "book": chance.choice(["x", "y", "z", None]),
            "lots": chance.randint(1, 5),
            "pnl": chance.choices(values, k=5),
        }
        for number in range(30)
    ]
    dimensions = {"Org": ["desk", "book"], "Scenario": {"elements": "pnl"}}
    return CubeTester.of({"trades": trades}, derive=False, dimensions=dimensions, measures=measures)


@pytest.mark.slow
@pytest.mark.parametrize("values", [(-7.5, -1.25, 0.0, 3.0, 40.0, None), (*[1.0, -2.0, 5.5] * 12, nan)])
def test_right_arrays_are_equal(values):
    with open_trades(MEASURES, values) as trades:
        report = verify(trades, seconds=3600, questions_max=25)
    assert report.not_checked.keys() & {*MEASURES, "scenario"} == {"scenario"}
    assert report.answers > 12


@pytest.mark.slow
def test_a_wrong_quantile_is_found(monkeypatch):
    names, sql = functions.TEMPLATES["array_quantile"]
    wrong = {**functions.TEMPLATES, "array_quantile": (names, sql.replace("quantile_cont", "quantile_disc"))}
    monkeypatch.setattr(parser.ExpressionParser.__init__, "__defaults__", (wrong,))
    with open_trades({name: MEASURES[name] for name in ("pnl", "var")}) as trades, pytest.raises(WrongAnswerError):
        verify(trades, seconds=3600, questions_max=10)


@pytest.mark.slow
def test_a_stale_running_sum_is_found(monkeypatch):
    Mistake(running_sums._add_exactly, "return total,", "return first,").put(monkeypatch)
    with open_trades({"pnl": MEASURES["pnl"]}, (1.0, 2.0)) as trades, pytest.raises(WrongAnswerError):
        verify(trades, seconds=3600, questions_max=30)


def test_arrays_are_compared_to_nine_digits_of_their_largest_element():
    assert same([1e9, 1e-3, nan], [1e9, 2e-3, None])
    assert not same([1.0, 1e-3], [1.0, 2e-3])
    assert not same([1.0], [1.0, 2.0])
