"""A backup of the sample, restored on another machine, gives the same results."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.acceptance.cluster import ClusterNode, cluster, until
from tests.acceptance.processes import af
from tests.acceptance.sample_nodes import start

pytestmark = pytest.mark.acceptance

TABLES = ("airlines", "airports", "planes", "weather")
ONE_NODE = [
    *(f"--database.tables.{table}.source.where=" for table in ("flights", "notes")),  # all airports
    "--documents.databases.ops.replication-factor=1",
    "--tables.gates.copies=1",
    "--distribution.query-cubes.nyc.applications.ops.required-nodes=ewr",
    "--distribution.query-cubes.nyc-notes.applications.notes.required-nodes=ewr",
    *(f"--schemas.{table}.base={table}" for table in TABLES),
    *(f"--schemas.{table}.cubes.{table}=auto" for table in TABLES),
]
"""Settings with which one node of the sample has everything, and a cube over each of its tables."""

MEASURES = ["flights", "cancelled_pct", "avg_dep_delay", "median_arr_delay", "on_time", "planes", "seat_miles"]
LEVELS = [
    *("year", "month", "weekday", "carrier", "airline", "origin", "origin_name", "dest_timezone", "dest", "dest_name"),
    *("manufacturer", "weather_band"),
]
CUBES: list[tuple[str, dict[str, Any]]] = [
    *(("flights", {"measures": MEASURES, "levels": [level], "totals": "grand"}) for level in LEVELS),
    *(("nyc", {"measures": MEASURES, "levels": [level], "totals": "grand"}) for level in LEVELS),
    ("flights", {"measures": MEASURES, "levels": ["origin", "month"], "where": {"carrier": "UA"}}),
    ("flights", {"measures": ["max_dep_delay", "delay_cost"], "levels": ["carrier"]}),
    ("flights", {"measures": ["distance"], "levels": ["tailnum"], "order": [{"by": "distance"}], "limit": 50}),
    ("nyc", {"measures": ["flights"], "levels": ["origin", "month", "day"]}),
    *((cube, {"measures": ["notes", "minutes"], "levels": levels}) for cube in ("notes", "nyc-notes")
      for levels in ([], ["origin"], ["tailnum"])),
    *(("gates", {"measures": ["events", "gates"], "levels": levels}) for levels in ([], ["key"])),
    ("airlines", {"measures": ["count"], "levels": ["name"]}),
    ("airports", {"measures": ["count", "alt.sum"], "levels": ["tzone"]}),
    ("planes", {"measures": ["count", "seats.sum"], "levels": ["manufacturer"]}),
    ("weather", {"measures": ["count", "wind_dir.sum"], "levels": ["origin", "month"]}),
]  # fmt: skip
QUERIES: list[dict[str, Any]] = [
    {"order": ["@id"], "limit": 1_000},
    {"collection": "Notes", "where": {"minutes": {"from": 20}}, "order": ["minutes"]},
    {"collection": "Notes", "where": {"origin": "JFK"}, "order": ["@id"]},
    {"where": {"text": {"prefix": "Bird"}}, "order": ["@id"]},
]
PATHS = [
    *(f"/databases/ops/docs/notes/{number}" for number in (1, 7)),
    "/databases/ops/docs/notes/3",  # deleted
    "/tables/gates/entries",
    *(f"/tables/gates/entries/JFK-B{number}" for number in (1, 2)),
    "/cubes/flights/distribution",
]


def answers(node: ClusterNode) -> dict[str, object]:
    """Return the result of each query on a node."""
    found: dict[str, object] = {}
    for cube, query in CUBES:
        answer = node.post(f"/cubes/{cube}/query", query, timeout=60.0)
        assert answer.is_success, (cube, query, answer.text)
        found[f"{cube} {json.dumps(query)}"] = answer.json()["rows"]
    for query in QUERIES:
        found[f"ops {json.dumps(query)}"] = node.post("/databases/ops/query", query).json()["results"]
    for path in PATHS:
        answer = node.get(path).json()
        entries = answer.get("entries", [answer])
        found[path] = [{name: value for name, value in each.items() if name != "version"} for each in entries]
    return found


def write(node: ClusterNode) -> None:
    """Write notes and events of gates, change the flights, and mask the members of one airport."""
    for number in range(1, 31):
        note = {"origin": ("EWR", "JFK", "LGA")[number % 3], "tailnum": f"N{number % 7}", "minutes": number}
        text = "Bird strike" if number % 5 else "Late crew"
        written = node.put(f"/databases/ops/docs/notes/{number}", {**note, "text": text})
        assert written.is_success, written.text
    assert httpx.delete(f"{node.url}/databases/ops/docs/notes/3", timeout=20).is_success
    for number in range(10):
        event = {"operations": [{"do": "add", "key": f"JFK-B{number % 5}", "value": number}]}
        until(lambda event=event: node.post("/tables/gates/operations", event).is_success, "the table is there")
    gone = {"where": {"carrier": "HA"}}
    assert node.post("/database/tables/flights/delete", gone).is_success
    masked = node.post("/cubes/flights/distribution/mask", {"level": "origin", "members": ["LGA"]})
    assert masked.json()["complete"], masked.text


def test_a_restored_sample_answers_every_query_as_before(tmp_path: Path) -> None:
    """Over all cubes, tables and documents, on a machine that has only the sample and the backup."""
    backups = str(tmp_path / "backups")
    for machine in ("former", "fresh"):
        (tmp_path / machine).mkdir()
    with cluster(tmp_path / "former") as nodes:
        former = start(nodes, "ewr", *ONE_NODE)
        until(lambda: "ops" in former.get("/databases").text, "the database is there")
        write(former)
        until(lambda: former.post("/cubes/notes/query", {"measures": ["notes"]}).json().get("rows") == [[29]], "notes")
        before = answers(former)
        assert len(before) >= 50
        made = af(former.folder, "backup", "--to", backups, environ={"AF_URL": former.url})
        assert made.code == 0, made.err
    with cluster(tmp_path / "fresh") as nodes:
        file = tmp_path / "restored.duckdb"
        written = af(tmp_path, "restore", backups, "--node", "ewr", "--into", str(file))
        assert written.code == 0, written.err
        fresh = start(nodes, "ewr", *ONE_NODE, f"--database.path={file}")
        until(lambda: "ops" in fresh.get("/databases").text, "the database is there")
        restored = af(fresh.folder, "restore", backups, environ={"AF_URL": fresh.url})
        assert restored.code == 0, restored.err
        until(lambda: fresh.post("/cubes/notes/query", {"measures": ["notes"]}).json().get("rows") == [[29]], "notes")
        after = answers(fresh)
        assert {name: after[name] for name in before if after[name] != before[name]} == {}
