"""The processor time of each shape in a cube and in DuckDB alone, on copies of one file."""

from __future__ import annotations

import contextlib
import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import geometric_mean, median
from tempfile import TemporaryDirectory

import duckdb

from app_framework.database import Database, DatabaseLimits, Source, Table
from app_framework.olap import Cube, CubeQuery
from benchmarks.cube import is_same_answer
from benchmarks.facts import Ground
from benchmarks.shapes.data import define_tables, scatter
from benchmarks.shapes.queries import Shape, define_cube, list_clickbench_shapes, list_h2oai_shapes
from benchmarks.trials import Bound, Figure, Tell

ALLOWANCE_MS = 2
"""The fixed cost of a query in a cube: planning, and the way to a thread of the engine and back."""
SAMPLE_MS = 100
"""A quick shape is repeated within a trial until it has taken this long."""
Rows = Sequence[Sequence[object]]


@dataclass(frozen=True, slots=True)
class Sides:
    """The cubes over the tables, and DuckDB alone with the same tables."""

    cubes: Mapping[str, Cube]
    alone: duckdb.DuckDBPyConnection

    def ask_cube(self, shape: Shape) -> Rows:
        """Return the rows of the cube."""
        if isinstance(shape.request, CubeQuery):
            return self.cubes[shape.table].query_sync(shape.request).rows
        with self.cubes[shape.table].drillthrough_sync(shape.request) as rows:
            return [*rows]

    def run_sql(self, sql: str) -> Rows:
        """Return the rows of DuckDB."""
        return self.alone.execute(sql).fetchall()

    def check(self, name: str, shape: Shape) -> None:
        """Compare the results of both sides.

        Raises:
            RuntimeError: they differ.
        """
        if not is_same_answer(ours := self.ask_cube(shape), theirs := self.run_sql(shape.expected)):
            raise RuntimeError(f"{name}: the cube answers {ours[:3]}, and DuckDB {theirs[:3]}")


def compare_shapes(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Check and time all shapes, on a third of the usual rows."""
    rows = ground.rows // 3
    with open_sides(rows) as sides:
        [(user_id, url_id)] = sides.alone.execute(f"SELECT {scatter(str(rows // 300))}, {scatter('0')}").fetchall()
        clickbench = list_clickbench_shapes(rows, user_id, url_id)
        h2oai = list_h2oai_shapes()
        times: dict[str, list[tuple[float, float]]] = {}
        for name, shape in {**clickbench, **h2oai}.items():
            sides.check(name, shape)
            ours = partial(sides.ask_cube, shape)
            theirs = partial(sides.run_sql, shape.sql)
            times[name] = [_time_both_ms(ours, theirs) for _ in range(trials)]
            tell(
                "{}: {:.1f} ms, and {:.1f} ms in DuckDB alone".format(
                    name, *map(median, zip(*times[name], strict=True))
                )
            )

    def average(names: Sequence[str]) -> list[float]:
        ratios = [[ours / theirs for ours, theirs in times[name]] for name in names]
        return [geometric_mean(trial) for trial in zip(*ratios, strict=True)]

    beyond = [median((ours - ALLOWANCE_MS) / theirs for ours, theirs in pairs) for pairs in times.values()]
    title = f"{len(times)} query shapes against DuckDB alone, geometric mean"
    return [
        Figure(title, average([*times]), "x", Bound(1.1, noisy=True)),
        Figure(f"… the {len(clickbench)} of ClickBench", average([*clickbench]), "x"),
        Figure(f"… the {len(h2oai)} of h2oai", average([*h2oai]), "x"),
        Figure(
            f"… the highest ratio of one shape, after subtracting {ALLOWANCE_MS} ms", [max(beyond)], "x", Bound(1.5)
        ),
        Figure(
            f"… shapes above 1.5 times plus {ALLOWANCE_MS} ms",
            [sum(ratio > 1.5 for ratio in beyond)],
            "",
            Bound(3, noisy=True),
        ),
    ]


@contextlib.contextmanager
def open_sides(rows: int) -> Iterator[Sides]:
    """Generate the tables, and open them twice with one thread."""
    with TemporaryDirectory(prefix="benchmark-shapes-") as temporary:
        folder = Path(temporary)
        tables = []
        for name, sql in define_tables(rows).items():
            with duckdb.connect() as connection:
                connection.sql(sql).write_parquet(file := str(folder / f"{name}.parquet"))
            tables.append(Table(name, Source.of(parquet=file)))
        open_database = partial(Database.open, folder / "ours.duckdb", tables=tables, limits=DatabaseLimits(threads=1))
        open_database().close()
        copy = shutil.copy(folder / "ours.duckdb", folder / "alone.duckdb")
        with open_database() as database, duckdb.connect(copy, read_only=True, config={"threads": 1}) as alone:
            columns = {
                table.name: alone.read_parquet(str(folder / f"{table.name}.parquet")).columns for table in tables
            }
            models = {name: Cube.of(define_cube(name, column), database).model for name, column in columns.items()}
            yield Sides({name: Cube(model, database, rows_max=rows) for name, model in models.items()}, alone)


def _time_both_ms(ours: Callable[[], Rows], theirs: Callable[[], Rows]) -> tuple[float, float]:
    samples: list[tuple[float, float]] = []
    while sum(map(sum, samples)) < SAMPLE_MS:
        samples.append((_time_ms(ours), _time_ms(theirs)))
    return median(sample[0] for sample in samples), median(sample[1] for sample in samples)


def _time_ms(action: Callable[[], Rows]) -> float:
    before_s = time.process_time()
    action()
    return 1000 * (time.process_time() - before_s)
