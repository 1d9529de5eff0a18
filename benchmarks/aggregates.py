"""Queries that an aggregate answers, against plain SQL over a summary table in a route written by hand."""

from __future__ import annotations

import contextlib
import json
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from itertools import combinations, cycle, product

import duckdb

from benchmarks.comparison import Case, Target
from benchmarks.concurrency import CLIENTS, all_at_once
from benchmarks.cube import is_same_answer
from benchmarks.facts import Ground
from benchmarks.processes import python, served
from benchmarks.wire import KeepAlive, post

QUERY = "/cubes/covered/query"
EXPLAIN = "/cubes/covered/explain"
FACTS = "/cubes/facts/query"
CHANNELS = ["partner", "phone", "shop", "web"]
GROUPS = """CREATE TABLE groups AS
SELECT region, year, month, channel, count(*) AS lines, sum(quantity)::BIGINT AS quantity, sum(revenue) AS revenue
FROM sales GROUP BY ALL"""
BY_HAND = """SELECT region, year, sum(lines)::BIGINT, sum(quantity)::BIGINT, sum(revenue) FROM groups
WHERE month IN {month} AND channel IN {channel} GROUP BY region, year ORDER BY region, year"""
BLOCK = 60
FACTS_BLOCK = 5
CLIENTS_EACH = 25
WARM_UP = 60
COVERED_WITHIN_S = 60.0
LOOK_AGAIN_S = 0.05


@contextlib.contextmanager
def covered_queries(ground: Ground) -> Iterator[Sequence[Case]]:
    """Ask a node until it has an aggregate for the queries, and write a summary table for them.

    Raises:
        RuntimeError: the node does not build an aggregate in time.
    """
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(KeepAlive(ground.node.port))
        until_covered(connection, covered_question)
        file = ground.copied_file()
        with duckdb.connect(str(file)) as database:
            database.execute(GROUPS)
        command = python("-m", "benchmarks.subjects.bare_facts", "{port}", str(file))
        bare = stack.enter_context(KeepAlive(stack.enter_context(served(command, "/health")).port))
        _expect_equal(connection, bare)
        yield [
            Case(
                "covered",
                "Uncached query from an aggregate, over HTTP",
                lambda: connection.p50_ms([_request() for _ in range(BLOCK)]),
                {
                    "FastAPI + DuckDB with a summary table": lambda: bare.p50_ms(
                        [post("/rows", _by_hand(covered_question())) for _ in range(BLOCK)]
                    ),
                    "the same query from the rows": lambda: connection.p50_ms(
                        [_request(FACTS) for _ in range(FACTS_BLOCK)]
                    ),
                },
                Target(1.3),
            ),
            Case(
                "covered-clients",
                f"… with {CLIENTS} clients, total time divided by the number of queries",
                all_at_once(stack, ground.node.port, _request, CLIENTS_EACH),
            ),
        ]


def until_covered(connection: KeepAlive, question: Callable[[], Mapping[str, object]]) -> None:
    """Ask a node until an aggregate answers the queries.

    Raises:
        RuntimeError: the node does not build one in time.
    """
    deadline = time.monotonic() + COVERED_WITHIN_S
    while time.monotonic() < deadline:
        connection.p50_ms([post(QUERY, question()) for _ in range(WARM_UP)])
        plan = json.loads(connection.post(EXPLAIN, question()).body)["plan"]
        if "Scan aggregate" in plan:
            return
        time.sleep(LOOK_AGAIN_S)
    raise RuntimeError(f"no aggregate of the cube `covered` answers queries such as {question()}")


def covered_question() -> Mapping[str, object]:
    """Return a query over few levels that was not sent before, so that no cached response is measured."""
    months, channels = next(_shuffle_filters())
    where = {"month": months, "channel": channels}
    return {"measures": ["lines", "quantity", "revenue"], "levels": ["region", "year"], "where": where}


@cache
def _shuffle_filters() -> Iterator[tuple[Sequence[int], Sequence[str]]]:
    """Return one iterator over 15,048 filters, because all measurements of a run share a node."""
    months = [chosen for count in (5, 6, 7) for chosen in combinations(range(1, 13), count)]
    filters = [*product(months, combinations(CHANNELS, 2))]
    return cycle(random.sample(filters, len(filters)))


def _request(path: str = QUERY) -> bytes:
    return post(path, covered_question())


def _by_hand(question: Mapping[str, object]) -> Mapping[str, object]:
    where = question["where"]
    assert isinstance(where, dict)
    return {"sql": BY_HAND.format_map({level: tuple(members) for level, members in where.items()}), "parameters": []}


def _expect_equal(connection: KeepAlive, bare: KeepAlive) -> None:
    query = covered_question()
    ours = json.loads(connection.post(QUERY, query).body)["rows"]
    theirs = json.loads(bare.post("/rows", _by_hand(query)).body)
    if not is_same_answer(theirs, ours):
        raise RuntimeError(f"the node answers {ours[:2]}, and the table of groups {theirs[:2]}")
