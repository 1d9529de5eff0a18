"""Two desks follow a stream through many days, each of which ends with a marker."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from app_framework.testing import DistributionTestHelper, StreamTester
from tests.feeds.streams.trades import (
    DAY,
    SUBJECT,
    Outcome,
    app,
    cancel,
    configure,
    describe_layout,
    read_outcome,
    trade,
)


@pytest.mark.slow
def test_old_days_go_with_their_tombstones_and_do_not_return(
    distribution: DistributionTestHelper, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    stream = distribution.stream("TRADES", ["trades.>", "closed.*"])
    configuration, nodes = describe_layout("desks")
    tables = configuration["database"]["tables"]
    tables["trades"]["keep"] = {"as_of": "last 3 values"}
    tables["closed"] = {"key": "as_of", "columns": {"as_of": "date"}, "source": {"stream": "TRADES"}}
    as_of = {"levels": ["as_of"], "slicing": True, "default": {"max": "closed.as_of"}}
    configuration["schemas"]["Risk"]["cubes"]["risk"]["dimensions"]["AsOf"] = as_of
    for name, properties in nodes.items():
        properties["database.tables.closed.source.subject"] = f"closed.{name}"
    configure(configuration)
    emea, _ = distribution.cluster(app, nodes=nodes)

    def read(**query: object) -> object:
        distribution.settle()
        distribution.advance(1)
        return emea.client.post("/cubes/firm/query", json={"measures": ["sizes"], **query}).json().get("rows")

    tombstones = []
    for day in range(1, 8):
        date = f"2027-01-0{day}"
        for name in nodes:
            assert read() == ([[2 * (day - 1)]] if day > 1 else None)
            stream.publish(SUBJECT, trade(name, as_of=date, desk=name.upper(), size=day), cancel("x", 2, as_of=date))
            stream.publish(f"closed.{name}", {"as_of": date})
        health = emea.client.get("/actuator/health/streams").json()
        tombstones.append(health["details"]["tables"]["trades"]["tombstones"])
    assert tombstones[-1] == tombstones[-3] > 0
    assert read() == [[14]]
    stream.publish(SUBJECT, trade("x", as_of="2027-01-01"), trade("x", as_of="2027-01-06"))
    assert read(levels=["as_of"]) == [[f"2027-01-0{day}", 2 * day] for day in (5, 6, 7)]


def describe_days(layout: str, period: str) -> tuple[dict[str, Any], dict[str, dict[str, object]]]:
    """Return a layout with `keep`, whose default day is that of the last marker."""
    configuration, nodes = describe_layout(layout)
    tables = configuration["database"]["tables"]
    tables["trades"]["keep"] = {"as_of": period}
    source = {"stream": "TRADES", "subject": "closed.all", "deleted": {"op": "cancel"}}
    tables["closed"] = {"key": "as_of", "columns": {"as_of": "date"}, "source": source}
    as_of = {"levels": ["as_of"], "slicing": True, "default": {"max": "closed.as_of"}}
    configuration["schemas"]["Risk"]["cubes"]["risk"]["dimensions"]["AsOf"] = as_of
    return configuration, nodes


@pytest.mark.slow
@pytest.mark.parametrize(("layout", "cube"), [("shards", "risk"), ("desks", "firm")])
def test_a_rejected_marker_marks_the_results_of_a_query_cube(
    distribution: DistributionTestHelper, stream: StreamTester, layout: str, cube: str
) -> None:
    configuration, nodes = describe_days(layout, "last 3 values")
    configure(configuration)
    stream.publish(SUBJECT, trade("a"), trade("b", desk="US"))
    stream.publish("closed.all", {"as_of": DAY})
    emea, _ = distribution.cluster(app, nodes=nodes)
    distribution.settle()
    assert not read_outcome(emea, cube).left_out
    stream.publish("closed.all", {"as_of": "06.01.2027"})
    distribution.settle()
    assert read_outcome(emea, cube).left_out


@pytest.mark.slow
@pytest.mark.parametrize("mistyped", ["marker", "trade"])
def test_messages_before_a_withdrawn_boundary_are_not_ignored_in_silence(
    distribution: DistributionTestHelper, stream: StreamTester, mistyped: str
) -> None:
    configuration, nodes = describe_days("one", "last 1 values")
    subject = "closed.all"
    if mistyped == "trade":
        configuration["schemas"] = describe_layout("one")[0]["schemas"]
        subject = SUBJECT
    configure(configuration)
    stream.publish(SUBJECT, trade("a"))
    stream.publish("closed.all", {"as_of": DAY})
    (node,) = distribution.cluster(app, nodes=nodes)
    if mistyped == "marker":
        stream.publish(SUBJECT, trade("open", as_of="2027-01-06"))
    stream.publish(subject, trade("typo", as_of="2072-01-05"))
    distribution.until(lambda: "a" not in read_outcome(node, where={"as_of": DAY}).rows, "1m")
    stream.publish(SUBJECT, trade("late", as_of="2027-01-04"))
    assert not read_outcome(node, fresh=True).left_out

    stream.publish(subject, cancel("typo", 2, as_of="2072-01-05"))
    distribution.settle()
    stream.publish(SUBJECT, trade("b"), cancel("c", 1))
    assert read_outcome(node, fresh=True) == Outcome({}, 1)
    assert "retain more values" in node.client.get("/streams/TRADES/rejected").text

    configuration["database"]["tables"]["trades"]["keep"] = {"as_of": "last 2 values"}
    configure(configuration)
    distribution.restart(node)
    expected = Outcome(dict.fromkeys("ab", (1, "EMEA", 1)))
    distribution.until(lambda: read_outcome(node, where={"as_of": DAY}) == expected, "1m")
