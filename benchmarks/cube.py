"""What a question to a cube costs over HTTP, against its own SQL in raw DuckDB with the rows fetched.

A question is hardly asked twice, so that no cache of answers can help: each is about other days.
"""

from __future__ import annotations

import contextlib
import json
import math
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from decimal import Decimal
from statistics import median

import duckdb

from benchmarks.comparison import Case, Side, Target
from benchmarks.processes import served
from benchmarks.start import BARE_NODE, DATA, HEALTH, READY, SAMPLE
from benchmarks.wire import KeepAlive, post

QUERY = "/cubes/flights/query"
NOTHING_KEPT = "--olap.aggregates.min-rows=1000000000"
"""An aggregate would answer without the statement, and it is the way to the statement and back that is measured."""


Filter = dict[str, list[int]]


def most_days() -> Filter:
    """Return 25 days of every month, which were hardly asked for together before."""
    return {"day": sorted(random.sample(range(1, 32), 25))}


def few_days() -> Filter:
    """Return three days of one month: little enough to read for an answer in about a millisecond."""
    return {"month": [random.randint(1, 12)], "day": sorted(random.sample(range(1, 29), 3))}


@dataclass(frozen=True, slots=True)
class Question:
    """A question to the cube of the sample.

    Args:
        name: what ``--only`` calls it.
        title: what it is, for the report.
        measures: what to compute.
        levels: by what.
        where: about what, another each time.
        target: how much longer it may take than its SQL.
        block: how many are asked for one sample.
    """

    name: str
    title: str
    measures: Sequence[str]
    levels: Sequence[str]
    where: Callable[[], Filter]
    target: Target | None
    block: int

    def about(self, where: Filter) -> dict[str, object]:
        """Return the body that asks it about something."""
        return {"measures": self.measures, "levels": self.levels, "where": where}


QUESTIONS = (
    Question(
        "cube",
        "Uncached query on flights with two joins and 1,100 cells, over HTTP",
        ["flights", "on_time_pct", "seat_miles", "avg_dep_delay", "delay_cost"],
        ["dest_name", "month"],
        most_days,
        Target(1.1),
        block=9,
    ),
    Question(
        "fifteen-ms-cube",
        "… with one join and 190 cells",
        ["flights", "avg_dep_delay", "max_dep_delay", "on_time_pct", "cancelled_pct", "distance", "seat_miles"],
        ["carrier", "month"],
        most_days,
        Target(1.1),
        block=9,
    ),
    Question(
        "one-ms-cube",
        "… without joins, on three days",
        ["flights"],
        ["origin"],
        few_days,
        None,
        block=40,
    ),
)


@contextlib.contextmanager
def cube_queries(questions: Sequence[Question] = QUESTIONS) -> Iterator[Sequence[Case]]:
    """The sample node; the same files in a DuckDB of this process, and in one behind a route written by hand."""
    with asked([*SAMPLE, NOTHING_KEPT], READY) as node, asked(BARE_NODE, HEALTH) as bare, loaded() as raw:
        yield [_case(question, node, bare, raw) for question in questions]


@contextlib.contextmanager
def asked(command: Sequence[str], path: str) -> Iterator[KeepAlive]:
    """Start a server and keep one connection to it."""
    with served(command, path) as server, KeepAlive(server.port) as connection:
        yield connection


@contextlib.contextmanager
def loaded() -> Iterator[duckdb.DuckDBPyConnection]:
    """The sample's files as tables of a DuckDB in memory."""
    with duckdb.connect() as connection:
        load(connection)
        yield connection


def load(connection: duckdb.DuckDBPyConnection) -> None:
    """Load every Parquet file of the sample as a table."""
    for path in sorted(DATA.glob("*.parquet")):
        connection.execute(f"CREATE TABLE {path.stem} AS FROM read_parquet('{path}')")


@dataclass(frozen=True, slots=True)
class Statement:
    """The SQL with which a node answers one query."""

    sql: str
    parameters: Sequence[object]

    def run(self, raw: duckdb.DuckDBPyConnection) -> list[tuple[object, ...]]:
        """Return the rows."""
        return raw.execute(self.sql, self.parameters).fetchall()


def explain_queries(
    node: KeepAlive, cube: str, queries: Sequence[Mapping[str, object]], raw: duckdb.DuckDBPyConnection
) -> list[Statement]:
    """Return the SQL of each query as the node explains it.

    Raises:
        RuntimeError: DuckDB alone gives another answer with it than the node does.
    """
    statements = []
    for query in queries:
        told = json.loads(node.post(f"/cubes/{cube}/explain", query).body)
        statements.append(Statement(told["sql"], told["parameters"]))
        if not is_same_answer(
            statements[-1].run(raw), json.loads(node.post(f"/cubes/{cube}/query", query).body)["rows"]
        ):
            raise RuntimeError(f"the node and its SQL give different answers to {query}")
    return statements


def is_same_answer(rows: Sequence[Sequence[object]], others: Sequence[Sequence[object]]) -> bool:
    """Return whether two answers are equal, apart from the rounding of floats."""
    return len(rows) == len(others) and all(
        len(row) == len(other) and all(map(_is_same_value, row, other)) for row, other in zip(rows, others, strict=True)
    )


def _is_same_value(value: object, other: object) -> bool:
    if isinstance(value, float | Decimal) and isinstance(other, int | float):
        return math.isclose(value, other, abs_tol=1e-12)  # a correlation of zero is rounded differently
    return value == other


def _case(question: Question, node: KeepAlive, bare: KeepAlive, raw: duckdb.DuckDBPyConnection) -> Case:
    def vary_query() -> list[dict[str, object]]:
        return [question.about(question.where()) for _ in range(question.block)]

    statements = explain_queries(
        node, "flights", vary_query(), raw
    )  # DuckDB caches no results, so they can be repeated

    def ours() -> float:
        return node.p50_ms([post(QUERY, query) for query in vary_query()])

    def theirs() -> float:
        return median([_run_ms(statement, raw) for statement in statements])

    def by_hand() -> float:
        return bare.p50_ms([post("/sql", asdict(statement)) for statement in statements])

    by_hand()  # the other sides are warm from the comparison of their answers
    references: dict[str, Side] = {"the same SQL in DuckDB alone": theirs, "the same SQL in a FastAPI route": by_hand}
    return Case(question.name, question.title, ours, references, question.target)


def _run_ms(statement: Statement, raw: duckdb.DuckDBPyConnection) -> float:
    started = time.perf_counter()
    statement.run(raw)
    return (time.perf_counter() - started) * 1000
