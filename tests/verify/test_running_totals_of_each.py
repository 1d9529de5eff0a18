"""Proofs and verifications count a row of `each` once in a window, as the cube does."""

from datetime import date

import pytest

from app_framework.olap import CubeQuery
from app_framework.testing import CubeTester
from app_framework.verify import prove, verify

EVENTS = [(1, 1, "web"), (1, 2, "app"), (2, 2, "web"), (1, 3, "web"), (3, 5, "app"), (2, 6, "app")]
MEASURES = {
    "events": {"count": "*"},
    "seats": {"sum": "accounts.seats", "each": "accounts"},
    "active": {"count": "*", "each": "accounts"},
    "size": {"avg": "accounts.seats", "each": "accounts"},
    "per_event": {"formula": "seats / events"},
    "web_seats": {"filter": "seats", "where": {"channel": "web"}},
}


@pytest.fixture(scope="module")
def usage():
    events = [
        {"account": account, "day": date(2025, 1, day), "step": day, "channel": by} for account, day, by in EVENTS
    ]
    accounts = [{"account": account, "seats": seats} for account, seats in ((1, 10), (2, 200), (3, 3_000))]
    time = {"date": "day", "levels": ["year", "month", "date"]}
    with CubeTester.of(
        {"events": events, "accounts": accounts},
        derive=False,
        dimensions={"Account": ["account"], "Channel": ["channel"], "Step": ["step"], "Time": time},
        measures=MEASURES,
        keys={"accounts": ["account"]},
        references=["events.account -> accounts.account"],
    ) as tester:
        yield tester


def prove_running_total(usage, level, member, **body):
    query = CubeQuery(["running"], [level], define={"running": {"level": level, **body}})
    return prove(usage.cube, query, {level: member}).value


@pytest.mark.promise
@pytest.mark.parametrize(("level", "member"), [("date", "2025-01-03"), ("step", 3)])
def test_a_proof_counts_an_account_once(usage, level, member):
    assert prove_running_total(usage, level, member, cumulative="seats") == 210


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"window": "P2D"}, {"aggregate": "sum"}], ids=str)
@pytest.mark.parametrize("measure", [*MEASURES][1:])
def test_a_proof_agrees_with_every_window(usage, measure, options):
    assert prove_running_total(usage, "date", "2025-01-03", cumulative=measure, **options)


@pytest.mark.slow
def test_a_verification_finds_no_difference(usage):
    report = verify(usage.cube, seed=1, seconds=600, questions_max=30)
    assert report.to_dict()["difference"] is None
    assert report.answers > 15
