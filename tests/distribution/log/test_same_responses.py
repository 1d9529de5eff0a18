"""A cluster responds to generated requests like one plain database, and accepts the next write after each of them."""

import time
from collections import Counter
from random import Random

import duckdb
import pytest

from app_framework.database import Database
from app_framework.database.commits import request_keys
from app_framework.distribution.log import compactor, row_log
from app_framework.testing import DistributionTestHelper
from tests.distribution.log.absurd_requests import (
    BAD_FILES,
    Request,
    RequestDrawer,
    configure_tables,
    post,
    post_arrow,
)
from tests.distribution.log.committing import app, router
from tests.distribution.log.planning import run_node, save, shorten_logs

ITEMIZED = ("INVALID_REQUEST", "INVALID_ROWS", "INVALID_QUERY", "TOO_LARGE")
"""The codes of refusals whose lists of errors are compared."""
BUSY_S = 30
RESPONSE_S = 8
"""The longest time for a response beside a busy node, also if that was the appender."""


@pytest.fixture(autouse=True)
def _short_logs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shorten_logs(monkeypatch, entries=25)
    # A long history takes many minutes of virtual time, in which the keys of the plain node do not expire.
    for module in (request_keys, row_log):
        monkeypatch.setattr(module, "RETAINED_S", 3_600)


def describe(response):
    """Return the parts of a response that depend neither on versions nor on nodes."""
    body = response.json()
    if response.is_success:
        return response.status_code, body.get("rows"), body.get("name")
    return response.status_code, body["code"], body["errors"] if body["code"] in ITEMIZED else None


def read_state(database):
    """Return a digest of each table in each branch."""
    state = {}

    def read(cursor, view, branch):
        for table in database.tables:
            rows = view.sources.get(table) or f'"{table}"'
            row = "t" if table == "large" else "CAST(t AS VARCHAR)"  # only the texts of 0.0 and -0.0 differ
            state[branch, table] = cursor.rows(f"SELECT count(*), sum(hash({row})) FROM {rows} AS t")

    def read_all(cursor):
        for branch in ("master", *database.branches):
            database.read(cursor, lambda view: read(cursor, view, branch), branch=branch)  # noqa: B023

    database.submit_job(read_all, 300).result()
    return state


def occupy_writer(node):
    node.run(lambda: node[Database].submit_commit_job(lambda _: time.sleep(BUSY_S)) and None)


def compare(folder, seed, requests, names="abc", extend=lambda settings: settings):
    """Send requests to a plain node and to a cluster, in which one node is busy at times. Return the statuses."""
    (folder / "plain").mkdir()
    with run_node(folder / "plain", extend(configure_tables("")), router) as (context, http):
        expected = [describe(request.send(http)) for request in requests]
        state = read_state(context[Database])
    save(folder, extend(configure_tables(names)))
    draw = Random(seed)
    with DistributionTestHelper(seed=seed) as helper:
        nodes = helper.cluster(app, len(names))
        busy = None
        idle_s = 0.0
        for at, (request, response) in enumerate(zip(requests, expected, strict=True)):
            if len(nodes) > 1 and at % 20 == 10:
                helper.advance(max(idle_s - helper.now, 0))
                busy = nodes[(seed + at // 20) % len(nodes)]
                idle_s = helper.now + BUSY_S + 1
                occupy_writer(busy)
            began_s = helper.now
            node = draw.choice([node for node in nodes if node is not busy])
            assert describe(request.send(node.client)) == response, (at, request, request.content[:500])
            assert helper.now - began_s < RESPONSE_S, (at, request)
        helper.advance(BUSY_S + 5)
        for node in nodes:
            assert node.run(lambda: read_state(node[Database])) == state  # noqa: B023
    return Counter(response[0] for response in expected)


@pytest.mark.slow
def test_invalid_requests_and_busy_nodes_change_no_response(tmp_path):
    statuses = compare(tmp_path, 0, RequestDrawer(0).draw_history(27))
    assert statuses[400] > 5
    assert max(statuses) < 500


@pytest.mark.slow
def test_of_two_faults_a_cluster_names_the_same_as_one_node(tmp_path):
    bodies = [*BAD_FILES, ("text/csv", b"id,colour\n1,x\n"), ("text/csv", b"id\nx\n"), ("application/json", b"[[1]]")]
    requests = []
    for path in ("/database/tables/events/rows", "/cubes/events/tables/events/rows"):
        requests.append(Request("POST", path, b'[{"id": 1}]', key=path))
        for media_type, content in bodies:
            requests.append(Request("POST", f"{path}?branch=unknown", content, media_type))
            requests.append(Request("POST", path, content, media_type, key=path))
    assert compare(tmp_path, 0, requests, "a")[200] == 2


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 13))
def test_long_histories_of_invalid_requests_change_no_response(tmp_path, seed):
    compare(tmp_path, seed, RequestDrawer(seed).draw_history(180), "a" if seed % 2 else "abc")


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(4))
def test_a_tight_memory_limit_refuses_the_same_requests(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(row_log, "PIECE_BYTES", 100_000)  # thousands of small pieces would take longer than RESPONSE_S
    # A busy node that a compaction has passed loads the snapshot, for which this limit is too small.
    monkeypatch.setattr(compactor, "COMPACT_ENTRIES", 1_000)

    def add_large_table(settings):
        settings["database"] |= {"memory-limit": "24MB", "threads": 1}
        settings["database"]["tables"]["large"] = {"columns": {"id": "int", "class": "int"}}
        if placement := settings.get("distribution", {}).get("placement"):
            placement["large"] = placement["plans"]
        return settings

    loads = []
    for first in range(0, 4_000_000, 400_000):
        sql = f"SELECT range::INT AS id, (range % 2000)::INT AS class FROM range({first}, {first + 400_000})"
        loads.append(post_arrow("large", duckdb.sql(sql).to_arrow_table()))
    requests = RequestDrawer(seed).draw_history(18)
    draw = Random(seed)
    for _ in range(3):
        # The engine needs 16 kB for each block of 2,048 rows in which one is deleted.
        scattered = {"class": draw.randrange(2_000)}
        adjacent = {"id": {"from": (first := draw.randrange(3_000_000)), "to": first + 50_000}}
        changes = [{"table": "plans", "rows": [{"id": 99}]}, {"table": "large", "where": scattered}]
        for request in (
            draw.choice(
                [post("/database/tables/large/delete", {"where": scattered}), post("/commit", {"changes": changes})]
            ),
            post("/database/tables/large/delete", {"where": adjacent}),
        ):
            requests.insert(draw.randrange(len(requests)), request)
    statuses = compare(tmp_path, seed, [*loads, *requests], "abc" if seed % 2 else "a", add_large_table)
    assert statuses[413] == 3
