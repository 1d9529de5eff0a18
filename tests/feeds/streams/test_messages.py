"""Which row the messages of a key lead to, and what happens to those that do not fit."""

from __future__ import annotations

import json
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from app_framework.database import Database
from app_framework.testing import ApplicationNode, DistributionTestHelper, StreamTester
from tests.feeds.streams.trades import (
    DAY,
    SUBJECT,
    Outcome,
    app,
    cancel,
    configure,
    describe_risk,
    read_outcome,
    read_status,
    trade,
)

pytestmark = pytest.mark.slow


def start(distribution: DistributionTestHelper, configuration: dict[str, Any]) -> ApplicationNode:
    configure(configuration)
    return distribution.cluster(app, nodes=1)[0]


def list_rejected(node: ApplicationNode) -> dict[int, str]:
    return {
        found["sequence"]: found["reason"] for found in node.client.get("/streams/TRADES/rejected").json()["rejected"]
    }


@pytest.mark.promise
def test_the_highest_version_wins_also_after_a_deletion(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    node = start(distribution, describe_risk(where="desk = 'EMEA'"))
    histories = {
        "late": [trade("late", 2), trade("late", 1, size=9)],
        "equal": [trade("equal", 2, size=9), trade("equal", 2)],
        "cancelled": [cancel("cancelled", 2), trade("cancelled", 1), trade("cancelled", 2)],
        "rebooked": [cancel("rebooked", 1), trade("rebooked", 2), cancel("rebooked", 1)],
        "left": [trade("left", 1), trade("left", 2, desk="US"), trade("left", 1)],
        "came": [trade("came", 1, desk="US"), trade("came", 2), trade("came", 1, desk="US")],
    }
    for step in range(3):  # each message of a key in a commit of its own
        stream.publish(SUBJECT, *(events[step] for events in histories.values() if step < len(events)))
        distribution.settle()
    together = [event | {"trade_id": f"{id_} 2"} for id_, events in histories.items() for event in events]
    stream.publish(SUBJECT, together)
    survivors = [f"{id_}{end}" for id_ in ("late", "equal", "rebooked", "came") for end in ("", " 2")]
    assert read_outcome(node, fresh=True) == Outcome(dict.fromkeys(survivors, (2, "EMEA", 1)))
    assert node.client.post("/database/tables/trades/rows", json=trade("written")).status_code == 409


def test_without_a_version_the_later_message_wins(distribution: DistributionTestHelper, stream: StreamTester) -> None:
    node = start(distribution, describe_risk(version="", deleted={"__deleted": "true"}))
    stream.publish(SUBJECT, trade("a", 2), trade("a", 1), trade("b"), trade("b", __deleted="true"), trade("c"))
    distribution.settle()
    stream.publish(SUBJECT, trade("b", 0, __deleted="false"), trade("c", __deleted=True))
    assert read_outcome(node, fresh=True) == Outcome({"a": (1, "EMEA", 1), "b": (0, "EMEA", 1)})
    assert read_status(node)["tombstones"] == 0


def test_a_bad_message_is_left_out_until_it_is_corrected_or_dismissed(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    configure(describe_risk() | {"distribution": {"placement": {"trades": {"nodes": ["a", "b"], "copies": "all"}}}})
    node, copy = distribution.cluster(app, nodes=2)
    stream.publish(SUBJECT, trade("a"), trade("b"))
    distribution.settle()
    version = node[Database].version
    bad = [trade("a", 3, pnl=[1.0]), trade("b", None), b"\xff{", 7, b"", trade("c", size=2**40), trade("\ud800")]
    stream.publish(SUBJECT, *(json.dumps(event).encode() if not isinstance(event, bytes) else event for event in bad))
    rows = dict.fromkeys("ab", (1, "EMEA", 1))
    assert read_outcome(node, fresh=True) == Outcome(rows, 7)
    assert read_outcome(node, version=version) == Outcome(rows)
    rejected = list_rejected(node)
    assert [*rejected] == [*range(3, 10)]
    assert "pnl has 1 element" in rejected[3]
    assert rejected[4] == "version: it is missing"
    assert node.client.get("/actuator/health/streams").json()["status"] == "UNKNOWN"
    assert node.client.get("/actuator/health/readiness").status_code == 200
    files = Path(node[Database].path).parent.glob("rejects/*.ndjson")
    assert sorted(json.loads(line)["row"] for file in files for line in file.read_text().splitlines()) == [*rejected]

    stream.publish(SUBJECT, trade("a", 2), trade("b"))  # neither is the correction
    assert read_outcome(node, fresh=True).left_out == 7
    stream.publish(SUBJECT, trade("a", 3), cancel("b", 2))
    assert read_outcome(node, fresh=True) == Outcome({"a": (3, "EMEA", 1)}, 5)

    for refused in ({"first": 0}, {"first": 6, "last": 5}, {"first": 5, "last": 99}):
        assert node.client.post("/streams/TRADES/dismiss", json=refused).status_code == 400
    assert node.client.post("/streams/TRADE/dismiss", json={"first": 5}).status_code == 404
    node.client.post("/streams/TRADES/dismiss", json={"first": 5, "last": 8}).raise_for_status()
    distribution.settle()
    assert [*list_rejected(copy)] == [9]
    node.client.post("/streams/TRADES/dismiss", json={"first": 9}).raise_for_status()

    configure(describe_risk(table={"checks": {"new": "size > 0"}}))  # the stream is read again, with the dismissals
    distribution.stop()
    distribution.start()
    assert read_outcome(node) == Outcome({"a": (3, "EMEA", 1)})
    assert node.client.get("/actuator/health/streams").json()["status"] == "UP"


def test_values_keep_their_digits_and_keys_stay_apart(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    columns = {"a": "text", "b": "text", "at": "timestamptz", "amount": "decimal(30,10)"}
    source = {"stream": "TRADES", "version": "at", "deleted": {"gone": True}, "where": "CAST(a AS INT) > 0"}
    table = {"key": ["a", "b"], "columns": columns, "source": source}
    node = start(distribution, {"database": {"tables": {"trades": table}}, "management": describe_risk()["management"]})
    amount = Decimal("12345678901234567890.0123456789")
    stream.publish(SUBJECT, {"a": "1", "b": "23", "at": "2027-01-05T12:00:00Z", "gone": True})
    distribution.settle()
    stream.publish(
        SUBJECT,
        {"a": "1", "b": "23", "at": "2027-01-05T12:30:00+01:00", "amount": 1},
        {"a": "12", "b": "3", "at": "2027-01-05T11:00:00Z", "AMOUNT": amount, "amuont": 1},
        {"a": "x", "b": "", "at": "2027-01-05T11:00:00Z"},
    )
    distribution.settle()
    assert node.run(lambda: node[Database].query("SELECT a, b, amount FROM trades")) == [("12", "3", amount)]
    assert list_rejected(node) == {4: "`where` cannot be computed for it"}
    assert read_status(node)["fieldsWithoutColumn"] == ["amuont"]


def test_a_marker_never_overtakes_its_trades(distribution: DistributionTestHelper, stream: StreamTester) -> None:
    configuration = describe_risk()
    closed = {"key": "as_of", "columns": {"as_of": "date"}, "source": {"stream": "TRADES", "subject": "closed.emea"}}
    configuration["database"]["tables"] = {"closed": closed, **configuration["database"]["tables"]}
    configuration["schemas"]["Days"] = {"base": "closed", "cubes": {"days": {"measures": {"trades": {"count": "*"}}}}}
    node = start(distribution, configuration)
    database = node[Database]
    before = database.version
    distribution.hold(node, "nats")
    stream.publish(SUBJECT, *(trade(f"t{number}") for number in range(2_100)))
    stream.publish("closed.us", {"as_of": "2027-01-06"})
    stream.publish("closed.emea", {"as_of": DAY})
    distribution.heal()
    distribution.settle()

    def count(cube: str, version: int) -> int:
        query = {"measures": ["trades"], "version": version}
        return node.client.post(f"/cubes/{cube}/query", json=query).json()["rows"][0][0] or 0

    seen = [(count("risk", version), count("days", version)) for version in database.versions if version > before]
    assert seen[-1] == (2_100, 1)
    assert len(seen) > 1
    assert {markers for trades, markers in seen if trades < 2_100} == {0}


def test_tombstones_are_bounded(distribution: DistributionTestHelper, stream: StreamTester) -> None:
    node = start(distribution, describe_risk(**{"max-tombstones": 2}))
    stream.publish(SUBJECT, trade("a"), cancel("b", 1), cancel("c", 1))
    distribution.settle()
    stream.publish(SUBJECT, cancel("a", 2))
    distribution.settle()
    assert read_outcome(node) == Outcome({"a": (1, "EMEA", 1)}, is_behind=True)
    assert "database.tables.trades.source.max-tombstones" in read_status(node)["trouble"]
    configure(describe_risk(**{"max-tombstones": 3}))
    distribution.restart(node)
    assert read_outcome(node) == Outcome({})


@pytest.mark.parametrize("period", ["last 2 values", "last 2 days"])
def test_keep_drops_old_tombstones_and_ignores_old_messages(
    distribution: DistributionTestHelper, stream: StreamTester, period: str
) -> None:
    node = start(distribution, describe_risk(table={"keep": {"as_of": period}}))
    for day in range(1, 5):  # the simulated clock begins on 1 January 2026
        as_of = f"2026-01-0{day}"
        events = [trade(f"t{day}"), cancel(f"c{day}", 2), trade(f"bad {day}", pnl=[])]
        stream.publish(SUBJECT, *(event | {"as_of": as_of} for event in events))
        distribution.settle()
        if day < 4 and "days" in period:
            distribution.skip("1d")
            distribution.restart(node)  # otherwise, the next run would be in an hour
    distribution.until(lambda: read_status(node)["tombstones"] == 2, "1m")
    expected = Outcome(dict.fromkeys(["t3", "t4"], (1, "EMEA", 1)), 2)
    assert read_outcome(node) == expected

    distribution.restart(node)
    stream.publish(SUBJECT, trade("c2", as_of="2026-01-02"), trade("c3", as_of="2026-01-03"))
    assert read_outcome(node, fresh=True) == expected
    assert read_status(node)["tombstones"] == 2

    configure(describe_risk(table={"keep": {"as_of": period.replace("2", "3")}}))
    distribution.restart(node)
    distribution.until(lambda: [*read_outcome(node).rows] == ["t2", "t3", "t4"], "1m")


@pytest.mark.promise
def test_only_who_may_write_its_tables_changes_a_stream(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    roles = {"reader": "reader", "outsider": "writer", "desk": "writer", "loader": "writer"}
    groups = {"desk": ["desk", "loaders"], "loader": ["staff", "loaders"]}
    tokens = {
        name: {"token": name * 10, "roles": role, "groups": groups.get(name, ["staff"])} for name, role in roles.items()
    }
    security = {
        "tokens": tokens,
        "access-rules": [{"path": "/database/tables/trades/**", "groups": ["loaders"]}],
        "cube-rules": [
            {"cube": "risk", "groups": ["staff"]},
            {"cube": "risk", "groups": ["desk"], "where": {"desk": "US"}},
        ],
    }
    declared = {"streams": {"TRADES": {"subjects": ["trades.>"]}}}
    node = start(
        distribution, describe_risk() | {"security": security, "nats": declared, "cluster": {"secret": "s" * 32}}
    )

    def send(name: str) -> list[int]:
        headers = {"Authorization": f"Bearer {name * 10}"}
        return [
            node.client.post(f"/streams/TRADES/messages?subject={SUBJECT}", json={}, headers=headers).status_code,
            node.client.post("/streams/TRADES/dismiss", json={"first": 1}, headers=headers).status_code,
            node.client.get("/streams/TRADES/rejected", headers=headers).status_code,
        ]

    assert [send(name) for name in roles] == [[403, 403, 200], [403, 403, 200], [403, 403, 403], [200, 200, 200]]
    assert stream.last_sequence == 2


def test_another_declaration_reads_the_stream_again_or_is_refused(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"), trade("b", desk="US"))
    node = start(distribution, describe_risk(where="desk = 'EMEA'"))
    configure(describe_risk(where="desk = 'US'"))
    distribution.restart(node)
    assert [*read_outcome(node).rows] == ["b"]

    stream.purge()
    stream.publish(SUBJECT, trade("c"))
    configure(describe_risk(**{"accept-gap-after": 0}))  # left over from another time
    distribution.restart(node)
    refusal = node.client.post("/cubes/risk/query", json={"measures": ["trades"]})
    assert refusal.status_code == 503
    assert "the declaration of table 'trades' has changed" in refusal.text
    assert "accept-gap-after=2" in refusal.text

    configure(describe_risk(**{"accept-gap-after": 2}))
    distribution.restart(node)
    assert [*read_outcome(node).rows] == ["b", "c"]

    configuration = describe_risk(where="size > 0", **{"accept-gap-after": 0})
    configuration["database"]["discard"] = "trades"
    configure(configuration)
    distribution.restart(node)
    assert [*read_outcome(node).rows] == ["c"]


def test_a_renamed_table_keeps_its_position_and_its_tombstones(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"), cancel("b", 2), b"{")
    configuration = describe_risk()
    node = start(distribution, configuration)
    stream.purge()
    configuration["database"]["tables"] = {"deals": configuration["database"]["tables"]["trades"]}
    configuration["database"]["tables"]["deals"]["renamed-from"] = "trades"
    configuration["schemas"]["Risk"]["base"] = "deals"
    configure(configuration)
    distribution.restart(node)
    stream.publish(SUBJECT, trade("b", 1))
    assert read_outcome(node, fresh=True) == Outcome({"a": (1, "EMEA", 1)}, 1)


def test_a_new_table_is_refused_without_the_beginning_of_its_stream(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"))
    stream.purge()
    stream.publish(SUBJECT, trade("b"))
    node = start(distribution, describe_risk())
    refusal = node.client.post("/cubes/risk/query", json={"measures": ["trades"]})
    assert refusal.status_code == 503
    assert "accept-gap-after=0" in refusal.text
    configure(describe_risk(**{"accept-gap-after": 0}))
    distribution.restart(node)
    assert read_outcome(node) == Outcome({"b": (1, "EMEA", 1)})


def test_a_node_that_starts_without_its_stream_is_behind(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"))
    node = start(distribution, describe_risk())
    distribution.kill(node)
    stream.publish(SUBJECT, trade("b"))
    distribution.cut(node, "nats")
    distribution.restart(node)
    assert read_outcome(node) == Outcome({"a": (1, "EMEA", 1)}, is_behind=True)
    assert read_status(node)["lag"] is None
    distribution.heal()
    distribution.settle()
    assert read_outcome(node) == Outcome(dict.fromkeys("ab", (1, "EMEA", 1)))
    assert read_status(node)["lag"] == 0


@pytest.mark.parametrize("is_forgotten_first", [False, True])
def test_a_renamed_column_takes_the_field_with_its_previous_name(
    distribution: DistributionTestHelper, stream: StreamTester, is_forgotten_first: bool
) -> None:
    stream.publish(SUBJECT, trade("a", size=5), trade("gone"), cancel("gone", 2))
    configuration = describe_risk()
    node = start(distribution, configuration)
    columns = configuration["database"]["tables"]["trades"]["columns"]
    del columns["size"]
    configuration["schemas"]["Risk"]["cubes"]["risk"]["measures"]["sizes"] = {"sum": "lots"}

    def deploy(lots: object) -> dict[str, object]:
        columns["lots"] = lots
        configure(configuration)
        distribution.restart(node)
        return {id_: size for id_, (_, _, size) in read_outcome(node, fresh=True).rows.items()}

    if is_forgotten_first:
        assert deploy("int") == {"a": None}
    other_case = {name.upper(): value for name, value in trade("d", size=8).items()}
    stream.publish(SUBJECT, trade("b", size=6), trade("c", lots=7), other_case, trade("e", lots=None))
    expected = {"a": 5, "b": 6, "c": 7, "d": 8, "e": None}
    assert deploy({"type": "int", "renamed-from": "size"}) == expected
    assert "fieldsWithoutColumn" not in read_status(node)
    assert deploy("int") == expected


def test_tombstones_outlast_a_renamed_key_column_when_the_stream_is_not_read_again(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"), cancel("gone", 2))
    node = start(distribution, describe_risk())
    stream.purge()
    configuration = describe_risk(table={"key": ["value_date", "trade_id"]}, **{"accept-gap-after": 2})
    columns = configuration["database"]["tables"]["trades"]["columns"]
    columns["value_date"] = {"type": columns.pop("as_of"), "renamed-from": "as_of"}
    configuration["schemas"]["Risk"]["cubes"]["risk"]["dimensions"]["AsOf"] = ["value_date"]
    configure(configuration)
    distribution.restart(node)
    stream.publish(SUBJECT, trade("gone"), trade("b"))
    assert [*read_outcome(node, fresh=True).rows] == ["a", "b"]


@pytest.mark.promise
def test_messages_that_arrive_together_after_a_quiet_time_are_committed_soon_and_together(
    distribution: DistributionTestHelper, stream: StreamTester
) -> None:
    stream.publish(SUBJECT, trade("a"), trade("b"), trade("c"))
    node = start(distribution, describe_risk())
    expected = Outcome(dict.fromkeys("abc", (1, "EMEA", 1)))
    assert read_outcome(node, fresh=True) == expected
    for _ in range(4):
        distribution.advance(1)
        assert not read_status(node)["trouble"]
    version = node[Database].version
    stream.publish(SUBJECT, *map(trade, "defghi"))
    distribution.advance(0.25)
    assert read_outcome(node).rows.keys() == {*"abcdefghi"}
    assert node[Database].version <= version + 2  # the first message does not wait for the others
