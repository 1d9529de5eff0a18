"""The processor time that all nodes of a query cube need together. They run in this process.

Unless a row says otherwise, these are two data nodes and the query cube.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb

from app_framework.olap import CellSet, CubeQuery
from app_framework.olap.catalog import Catalog
from app_framework.olap.manager import Manager
from app_framework.testing import CubeTester, DistributionTestHelper
from app_framework.testing.nodes.distribution_nodes import QueryNode
from benchmarks.comparison import Case, Side, Target
from benchmarks.distribution import compare
from benchmarks.facts import Ground

Ask = Callable[[Sequence[CubeQuery]], Sequence[object]]

SALES = """
SELECT (hash(i * 8 + 1) % 32)::int AS part, 'c' || (i % 500000) AS customer, 'b' || hash(i * 8 + 2) % 20 AS brand,
  'k' || hash(i * 8 + 3) % 8 AS kind, 'w' || hash(i * 8 + 4) % 4 AS channel, (hash(i * 8 + 5) % 12)::int AS month,
  'l' || hash(i * 8 + 6) % 10 AS land, (1e7 / (1 + hash(i * 8 + 7) % 100000))::bigint AS amount
FROM range(?) t(i) ORDER BY part
"""
RATES = "SELECT i::int AS month, i + 1 AS rate FROM range(10000) t(i)"
MODEL = """
database:
  tables:
    sales: {source: {parquet: %(folder)s/sales.parquet, where: "part %% %(count)d = %(index)d"}}
    rates: {source: {parquet: %(folder)s/rates.parquet}, key: [month]}
  references: [sales.month -> rates.month]
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        aggregates: none
        dimensions: {P: [part], C: [customer], B: [brand], K: [kind], W: [channel], M: [month], L: [land]}
        measures: {amount: {sum: amount}, sold: {count: "*"}, euros: {sum: amount * rates.rate}}
"""
CHARTS: Sequence[list[str]] = (
    [],
    ["brand"],
    ["kind"],
    ["channel"],
    ["month"],
    ["land"],
    ["month", "channel"],
    ["kind", "land"],
)
DASHBOARD = [CubeQuery(["amount", "sold"], levels, where={"month": {"from": 2}}) for levels in CHARTS]
TOP = [CubeQuery(["amount"], ["customer"], order=[{"by": "amount", "descending": True}], limit=10)]
FIRST = [CubeQuery(["amount"], ["customer"], limit=10)]
JOINED = [CubeQuery(["euros"], ["brand"])]
MANY_NODES = 32
FIRST_BYTES_MAX = 10_000


@contextmanager
def processor_time(ground: Ground) -> Iterator[Sequence[Case]]:
    """Compare two data nodes with one cube, with nodes that compare no tables, and with many nodes."""
    with TemporaryDirectory() as folder, ExitStack() as stack:
        with duckdb.connect() as connection:
            connection.sql(SALES, params=[ground.rows]).write_parquet(str(Path(folder, "sales.parquet")))
            connection.sql(RATES).write_parquet(str(Path(folder, "rates.parquet")))
        whole = stack.enter_context(CubeTester.from_yaml(MODEL % {"folder": folder, "count": 1, "index": 0}))
        manager = Manager([Catalog("all", [whole.cube])])

        def one(queries: Sequence[CubeQuery]) -> Sequence[object]:
            return asyncio.run(manager.query_all([("sales", query) for query in queries]))

        world = _open(stack, folder, 2)
        two = partial(_ask, world)
        unchecked = partial(_ask, _open(stack, folder, 2, local=["rates"], concealed=["C"]))
        many = partial(_ask, _open(stack, folder, MANY_NODES, concealed=["C"]))
        world.query(["amount"], ["customer"], limit=10)
        if (moved := sum(world.asked.bytes.values())) > FIRST_BYTES_MAX:
            raise RuntimeError(f"the nodes have sent {moved:,} bytes for ten customers")
        yield [
            _case("dashboard", "dashboard of 8 queries", DASHBOARD, two, ("one cube", one), 1.3),
            _case("top", "top 10 of 500,000 customers", TOP, two, ("one cube", one), 2),
            _case("first", "first 10 customers by name", FIRST, two, ("one cube", one), 2),
            _case("checks", "sum over a compared table", JOINED, two, ("with `local-tables`", unchecked), 1.05),
            _case("nodes", f"dashboard on {MANY_NODES} nodes", DASHBOARD, many, ("two nodes", two), MANY_NODES / 2),
        ]


def _open(
    stack: ExitStack, folder: str, count: int, *, local: Sequence[str] = (), concealed: Sequence[str] = ()
) -> QueryNode:
    helper = stack.enter_context(DistributionTestHelper())
    for index in range(count):
        model = MODEL % {"folder": folder, "count": count, "index": index}
        helper.data_node(f"n{index}", yaml=model, cube="sales", local_tables=local, concealed_hierarchies=concealed)
    return helper.query_node("world", {"app": ["part"]})


def _ask(world: QueryNode, queries: Sequence[CubeQuery]) -> Sequence[object]:
    return world.wait(Manager([Catalog("all", [world.cube])]).query_all([("world", query) for query in queries]))


def _case(
    name: str, title: str, queries: Sequence[CubeQuery], ours: Ask, reference: tuple[str, Ask], limit: float
) -> Case:
    label, theirs = reference
    for found, expected in zip(ours(queries), theirs(queries), strict=True):
        if not (isinstance(found, CellSet) and isinstance(expected, CellSet)) or found.partial:
            raise RuntimeError(f"{title}: an answer is not complete\n{found}\n{expected}")
        compare(title, found, expected)
    references: dict[str, Side] = {label: partial(_measure_ms, theirs, queries)}
    side = partial(_measure_ms, ours, queries)
    return Case(f"query-cubes-{name}", f"Processor time: {title}", side, references, Target(limit))


def _measure_ms(ask: Ask, queries: Sequence[CubeQuery]) -> float:
    started = time.process_time()
    ask(queries)
    return (time.process_time() - started) * 1000
