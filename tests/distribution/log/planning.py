"""An application whose tables have only written rows: `plans` with a key, and `events` without one."""

from contextlib import contextmanager

import yaml

from app_framework import Application
from app_framework.distribution.log import compactor, row_log
from app_framework.testing import ContextRunner
from app_framework.testing.application.client import Client

TABLES = ("plans", "events")


def configure(nodes="abc", tables=TABLES):
    """Return the settings. Each table has a cube with its name."""
    settings = {
        "management": {"endpoint": {"health": {"show-details": "always"}}},
        "database": {"path": "plans.duckdb", "tables": {}},
        "schemas": {},
        "distribution": {"placement": {name: {"nodes": [*nodes], "copies": "all"} for name in tables}},
    }
    for name in tables:
        columns = {"id": "bigint", "tag": "text", "amount": "int"}
        cube = {"dimensions": {"Id": ["id"], "Tag": ["tag"]}, "measures": {"n": {"count": "*"}}}
        cube["measures"]["total"] = {"sum": "amount"}
        settings["database"]["tables"][name] = {"columns": columns} | ({} if name == "events" else {"key": "id"})
        settings["schemas"][name.title()] = {"base": name, "cubes": {name: cube}}
    return settings


def configure_notes(nodes="abc", tables=TABLES):
    """Return the settings for some logged tables beside the local table `notes`."""
    settings = configure(nodes, [*tables, "notes"])
    del settings["distribution"]["placement"]["notes"]
    settings["distribution"]["local-tables"] = ["notes"]
    return settings


def save(folder, settings):
    """Write the settings that nodes read when they start in a folder."""
    (folder / "application.yml").write_text(yaml.safe_dump(settings, sort_keys=False))


def prepare_node(folder, settings, *sources):
    """Return the runner of a node `a` without a cluster."""
    own = {"app.data-dir": str(folder / "data"), "database.path": str(folder / "plans.duckdb")}
    runner = ContextRunner.of(Application("a", sources=sources)).yaml(yaml.safe_dump(settings, sort_keys=False))
    return runner.properties({**own, "server.port": 0})


@contextmanager
def run_node(folder, settings, *sources):
    """Run that node, and yield its context and an HTTP client."""
    with prepare_node(folder, settings, *sources).run() as context, Client(context) as http:
        yield context, http


def shorten_logs(monkeypatch, entries):
    """Let logs be compacted after a few entries, and store small payloads in pieces too."""
    monkeypatch.setattr(compactor, "COMPACT_ENTRIES", entries)
    monkeypatch.setattr(row_log, "INLINE_BYTES", 650)
    monkeypatch.setattr(row_log, "PIECE_BYTES", 650)


def send(http, body, table="plans", key="", **options):
    """Send rows, or the mapping of a delete."""
    path = f"/cubes/{table}/tables/{table}/{'delete' if isinstance(body, dict) else 'rows'}"
    return http.post(path, json=body, headers={"Idempotency-Key": key} if key else {}, timeout=90, **options)


def write(http, body, table="plans", key="", **options):
    """Return the number of rows of a write that must succeed."""
    response = send(http, body, table, key, **options)
    assert response.is_success, response.text
    return response.json()["rows"]


def read_total(http, table="plans", measure="total", **query):
    """Return the total, together with the reason of its warning if it has one, or is refused for one."""
    answer = http.post(f"/cubes/{table}/query", json={"measures": [measure], **query}).json()
    if any("reason" in each for each in answer.get("missing", ())) and "rows" not in answer:
        answer = http.post(
            f"/cubes/{table}/query", json={"measures": [measure], **query, "unavailable": "partial"}
        ).json()
    assert "rows" in answer, answer
    total = answer["rows"][0][0] if answer["rows"] else None
    return (total, answer["missing"][0]["reason"]) if answer["partial"] else total
