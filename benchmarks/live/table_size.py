"""The processor time of small actions on a large table, against a small table or against master."""

from __future__ import annotations

import hashlib
import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from uuid import UUID

import duckdb

from app_framework.database import Database, DatabaseLimits, Insert, Source, Table
from app_framework.database.database import BACKGROUND_TIMEOUT_S
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Side, Target
from benchmarks.facts import Ground
from benchmarks.live.workload import choose_size, generate_upserts, write_sales

SCENARIO_ROWS = 5
CORRECTIONS = 20
REPEATS = 5


@contextmanager
def compare_sizes(ground: Ground) -> Iterator[Sequence[Case]]:
    """Load a table and a hundredth of it, and restart their databases."""
    rows = choose_size(ground)
    with write_sales(rows) as large, write_sales(rows // 100) as small:
        ours, theirs = (_time(partial(_restart, file)) for file in (large, small))
        title = f"Processor time: open a file with {rows:,} keys"
        yield [Case("size-restart", title, ours, {"a hundredth of the rows": theirs}, Target(1.5))]


@contextmanager
def compare_small_actions(ground: Ground) -> Iterator[Sequence[Case]]:
    """Query and change a table and a fortieth of it, in master and in a scenario."""
    rows = choose_size(ground)
    with ExitStack() as stack:
        large, small = (_Shop(stack, size) for size in (rows, rows // 40))
        fortieth = "a fortieth of the rows"
        yield [
            Case(
                "size-distinct",
                f"Processor time: narrow distinct count after a commit into {rows:,} rows",
                large.time_distinct_count(),
                {fortieth: small.time_distinct_count()},
                Target(1.5),
            ),
            Case(
                "size-branch-row",
                "… one row in a branch",
                _time(partial(large.write, "draft")),
                {fortieth: _time(partial(small.write, "draft"))},
                Target(1.5),
            ),
            Case(
                "size-not",
                "… a filter that excludes one member",
                _time(
                    partial(
                        large.plain.query_sync,
                        CubeQuery(["units"], ["shop"], where={"channel": {"not": ["channel 1"]}}),
                    )
                ),
                {"SQL written by hand": _time(partial(large.database.query, _EXCLUDING))},
                Target(1.5),
            ),
            large.compare_scenario("scenario-aggregate", "from an aggregate", large.covered, Target(3)),
            large.compare_scenario("scenario-scan", "from the rows", large.plain, Target(1.5)),
        ]


@contextmanager
def compare_corrections(ground: Ground) -> Iterator[Sequence[Case]]:
    """Replace a few lines of orders by their composite key, in compressed tables in memory of two sizes."""
    with ExitStack() as stack:
        cases = []
        for kind, title in (
            ("uuid", f"Processor time: {CORRECTIONS} corrections by a UUID and a line number in {ground.rows:,} rows"),
            ("text", "… if the UUID is a text"),
        ):
            large, small = (_time_corrections(stack, rows, kind) for rows in (ground.rows, ground.rows // 200))
            cases.append(Case(f"size-corrections-{kind}", title, large, {"a 200th of the rows": small}, Target(2)))
        yield cases


def _time_corrections(stack: ExitStack, rows: int, kind: str) -> Side:
    file = Path(stack.enter_context(TemporaryDirectory(prefix="benchmark-live-")), "lines.parquet")
    with duckdb.connect() as connection:
        connection.sql(_LINES.format(kind=kind, rows=rows)).write_parquet(str(file))
    database = stack.enter_context(Database.open(tables=[Table("lines", Source.of(parquet=file), key=["id", "line"])]))
    chance = random.Random(1)

    def correct() -> None:
        lines = [
            {"id": str(UUID(hashlib.md5(b"%d" % (number // 4), usedforsecurity=False).hexdigest())), "line": number % 4}
            for number in chance.sample(range(rows), CORRECTIONS)
        ]
        database.commit([Insert("lines", lines)])

    for _ in range(REPEATS):  # these begin the index, and the checkpoint waits for it
        correct()
    database.submit_commit_job(lambda _: database.writer.make_checkpoint(), BACKGROUND_TIMEOUT_S).result()
    if database.query("SELECT count(*) FROM lines") != [(rows,)]:
        raise RuntimeError("the corrections have added rows")
    return _time(correct)


_LINES = """
SELECT md5((i // 4)::text)::uuid::{kind} AS id, (i % 4)::int AS line, 'product ' || hash(i) % 500 AS product,
  'shop ' || hash(i + 1) % 50 AS shop, (1 + i % 9)::int AS qty, hash(i) % 10000 / 100 AS price
FROM range({rows}) AS numbers(i)
"""
_EXCLUDING = "SELECT shop, sum(qty) FROM sales WHERE channel <> 'channel 1' GROUP BY 1 ORDER BY 1"


class _Shop:
    """A database whose master gets commits, with a scenario that follows it."""

    def __init__(self, stack: ExitStack, rows: int) -> None:
        self.database = stack.enter_context(_open(stack.enter_context(write_sales(rows))))
        self._replacements = islice(generate_upserts(rows), 1, None, 2)
        self.plain = self._build_cube("none")
        self.covered = self._build_cube([["shop"]])
        self.covered.aggregates.advance().result()
        for name in ("offer", "draft"):
            self.database.create_branch(name, follow=True).result()
        for _ in range(SCENARIO_ROWS):
            self.write("offer")

    def write(self, branch: str = "master") -> None:
        """Replace a row, and move it to a month that no loaded row has."""
        self.database.commit([Insert("sales", [next(self._replacements) | {"month": 13}])], branch=branch)

    def time_distinct_count(self) -> Side:
        return _time(partial(self.plain.query_sync, CubeQuery(["sizes"], ["shop"], where={"month": 13})), self.write)

    def compare_scenario(self, name: str, way: str, cube: Cube, target: Target) -> Case:
        offer, master = (CubeQuery(["units"], ["shop"], branch=branch) for branch in ("offer", "master"))
        if cube.query_sync(offer).rows != self.plain.query_sync(offer).rows:
            raise RuntimeError("the aggregate and the rows give different answers for the scenario")
        ours, theirs = (_time(partial(cube.query_sync, query), self.write) for query in (offer, master))
        return Case(
            name, f"… a scenario of {SCENARIO_ROWS} rows after a commit, {way}", ours, {"master": theirs}, target
        )

    def _build_cube(self, aggregates: str | list[list[str]]) -> Cube:
        definition = CubeDefinition.of(
            "sales",
            base="sales",
            dimensions={"Shop": ["shop"], "Month": ["month"], "Channel": ["channel"]},
            measures={"units": {"sum": "qty"}, "sizes": {"count_distinct": "qty"}},
            aggregates=aggregates,
        )
        # Both sizes take the same path.
        return Cube(Cube.of(definition, self.database).model, self.database, bitmaps_from=0)


def _open(file: Path) -> Database:
    table = Table("sales", Source.of(parquet=file), key="id")
    return Database.open(file.with_suffix(".duckdb"), tables=[table], limits=DatabaseLimits(threads=1))


def _restart(file: Path) -> None:
    _open(file).close()


def _time(action: Callable[[], object], prepare: Callable[[], None] = lambda: None) -> Side:
    """Run an action once, and return the side that measures it. `prepare` precedes each run, and does not count."""

    def measure_ms() -> float:
        prepare()
        before_s = time.process_time()
        action()
        return 1000 * (time.process_time() - before_s)

    action()
    return lambda: median(measure_ms() for _ in range(REPEATS))
