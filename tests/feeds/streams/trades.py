"""An application whose trades follow a stream, generated events for it, and a simple model of the result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import yaml

from app_framework import Application
from app_framework.testing import ApplicationNode

app = Application("risk")

DAY = "2027-01-05"
SUBJECT = "trades.all"
Event = Any
Rows = dict[str, tuple[Any, ...]]


def describe_risk(*, table: Mapping[str, object] | None = None, **source: object) -> dict[str, Any]:
    """Return the configuration, with further settings of the table and its source."""
    trades = {
        "key": ["as_of", "trade_id"],
        "columns": {"as_of": "date", "trade_id": "text", "version": "int", "desk": "text", "size": "int"}
        | {"pnl": "double[3]"},
        "source": {"stream": "TRADES", "subject": "trades.>", "version": "version", "deleted": {"op": "cancel"}}
        | source,
        **(table or {}),
    }
    cube = {
        "dimensions": {"AsOf": ["as_of"], "Desk": ["desk"], "Trade": ["trade_id"]},
        "measures": {"trades": {"count": "*"}, "versions": {"sum": "version"}, "sizes": {"sum": "size"}},
    }
    return {
        "management": {"endpoint": {"health": {"show-details": "always"}}},
        "database": {"tables": {"trades": trades}},
        "schemas": {"Risk": {"base": "trades", "cubes": {"risk": cube}}},
    }


def describe_layout(layout: str) -> tuple[dict[str, Any], dict[str, dict[str, object]]]:
    """Return the configuration of `one` node, of `shards`, of `all` rows on each node or of `desks`, and the nodes."""
    configuration = describe_risk()
    nodes: dict[str, dict[str, object]] = {"emea": {}} if layout == "one" else {"emea": {}, "us": {}}
    if layout == "desks":
        application = {"distributing-levels": ["desk"], "required-nodes": [*nodes]}
        configuration["distribution"] = {
            "data-cubes": {"risk": {"application": "risk"}},
            "query-cubes": {"firm": {"applications": {"risk": application}}},
        }
        nodes = {name: {"database.tables.trades.source.where": f"desk = '{name.upper()}'"} for name in nodes}
    elif layout != "one":
        placed = {"nodes": [*nodes], "copies": 1 if layout == "shards" else "all"}
        configuration["distribution"] = {"placement": {"trades": placed}}
    return configuration, nodes


def configure(configuration: Mapping[str, object], folder: Path | None = None) -> None:
    """Write the configuration that nodes read at their next start."""
    ((folder or Path.cwd()) / "application.yml").write_text(yaml.safe_dump(configuration, sort_keys=False))


def trade(id_: str, version: object = 1, **fields: object) -> dict[str, object]:
    return {"as_of": DAY, "trade_id": id_, "version": version, "desk": "EMEA", "size": 1, "pnl": [1.5, 2, 3]} | fields


def cancel(id_: str, version: int, **fields: object) -> dict[str, object]:
    return {"op": "cancel", "as_of": DAY, "trade_id": id_, "version": version} | fields


@dataclass
class Outcome:
    """The version, desk and size of each trade, and what the result warns of."""

    rows: Rows
    left_out: int = 0
    is_behind: bool = field(default=False, kw_only=True)


def read_outcome(node: ApplicationNode, cube: str = "risk", **more: object) -> Outcome:
    query = {"measures": ["versions", "sizes"], "levels": ["trade_id", "desk"], **more}
    response = node.client.post(f"/cubes/{cube}/query", json=query)
    assert response.is_success, response.text
    return parse_outcome(response.json())


def parse_outcome(body: Mapping[str, Any]) -> Outcome:
    rows = {id_: (version, desk, size) for id_, desk, version, size in body["rows"]}
    assert len(rows) == len(body["rows"]), "a trade is counted twice"
    warnings = body.get("missing", [])
    left_out = sum(warning["count"] for warning in warnings if warning["reason"] == "left-out")
    return Outcome(rows, left_out, is_behind=any(warning["reason"] == "behind" for warning in warnings))


def read_status(node: ApplicationNode, table: str = "trades") -> dict[str, Any]:
    status: dict[str, Any] = node.client.get("/actuator/health/streams").json()["details"]["tables"][table]
    return status


def generate_events(random: Random, count: int, trades: int, earlier: Sequence[Event] = ()) -> list[Event]:
    """Return bookings, amendments, moves between desks, cancellations, duplicates, late versions and bad messages."""
    events: list[Event] = []
    while len(events) < count:
        id_ = f"t{random.randrange(trades)}"
        version = (len(earlier) + len(events)) // trades + random.randint(1, 4)  # they rise, but not steadily
        event: Event = trade(id_, version, desk=random.choice(["EMEA", "US"]), size=random.randrange(10**6))
        if random.random() < 0.2:
            event = cancel(id_, version)
        elif events and random.random() < 0.1:
            event = random.choice(random.choice([earlier or events, events]))
        elif random.random() < 0.1:
            event = random.choice([b"{no", event | {"pnl": [1.0]}, event | {"size": "big"}, event | {"trade_id": None}])
        events.append(event)
    return events


def compute_outcome(events: Sequence[Event], desk: str = "") -> Outcome:
    """Return what the events lead to: for each trade the highest version, then a cancellation, then the latest."""
    newest: dict[str, tuple[int, bool, int]] = {}
    bad = []
    for place, event in enumerate(events):
        if isinstance(event, bytes) or event["trade_id"] is None:
            bad.append(("", (0, False, place)))
            continue
        rank = (event["version"], "op" in event, place)
        if "op" in event or (len(event["pnl"]) == 3 and isinstance(event["size"], int)):
            newest[event["trade_id"]] = max(newest.get(event["trade_id"], rank), rank)
        else:
            bad.append((event["trade_id"], rank))
    rows = [events[place] for _, is_cancelled, place in newest.values() if not is_cancelled]
    return Outcome(
        {row["trade_id"]: (row["version"], row["desk"], row["size"]) for row in rows if desk in ("", row["desk"])},
        sum(id_ not in newest or rank > newest[id_] for id_, rank in bad),
    )
