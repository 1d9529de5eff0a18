"""Large results as data frames and as CSV, against DuckDB alone over the same file."""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import pandas

from app_framework.client import connect
from benchmarks.answers import COLUMNS, DRILLED, receive
from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground

LEVELS = ("segment", "customer")
MEASURES = ("quantity", "revenue")


@contextlib.contextmanager
def compare_exports(ground: Ground) -> Iterator[Sequence[Case]]:
    """Every result is too large for the cache of responses, so the node computes it each time."""
    count = min(DRILLED, ground.rows)
    where = {"sale": {"from": 0, "to": count - 1}}
    facts = f"FROM sales WHERE sale BETWEEN 0 AND {count - 1}"
    rows_sql = f"SELECT {', '.join(COLUMNS)} {facts}"
    cells_sql = f"""SELECT segment, customer, sum(quantity)::BIGINT AS quantity, sum(revenue) AS revenue {facts}
                    GROUP BY ALL ORDER BY segment, customer"""
    with (
        ground.fresh_node("--server.answer-cache=0") as node,
        connect(f"http://127.0.0.1:{node.port}") as client,
        tempfile.TemporaryDirectory(prefix="benchmark-exports-") as folder,
    ):
        cube = client.cubes["facts"]
        file = Path(folder, "result.csv")

        def read_rows() -> pandas.DataFrame:
            return cube.drillthrough(columns=COLUMNS, where=where).to_pandas()

        def read_cells() -> pandas.DataFrame:
            return cube.query(MEASURES, LEVELS, where=where).to_pandas()

        def read_raw(sql: str) -> pandas.DataFrame:
            return ground.raw.sql(sql).df()

        def export(endpoint: str, request: dict[str, object]) -> None:
            file.write_bytes(receive(node.port, f"/cubes/facts/{endpoint}", request, "text/csv").body)

        def copy(sql: str) -> None:
            ground.raw.execute(f"COPY ({sql}) TO '{file}'")

        export_rows = partial(export, "drillthrough", {"columns": COLUMNS, "where": where})
        export_cells = partial(export, "query", {"measures": MEASURES, "levels": LEVELS, "where": where})
        cells = len(read_raw(cells_sql))
        for read, write, sql in ((read_rows, export_rows, rows_sql), (read_cells, export_cells, cells_sql)):
            expected = read_raw(sql)
            _expect_equal(read(), expected)
            write()
            _expect_equal(_read_csv(file, expected), expected)
        yield [
            Case(
                "frame-rows",
                f"Drillthrough of {count:,} rows with {len(COLUMNS)} columns as a pandas frame, over HTTP",
                partial(_measure_ms, read_rows),
                {"DuckDB to pandas": partial(_measure_ms, partial(read_raw, rows_sql))},
                Target(1.5),
            ),
            Case(
                "frame-cells",
                f"Query with {cells:,} rows as a pandas frame, over HTTP",
                partial(_measure_ms, read_cells),
                {"DuckDB to pandas": partial(_measure_ms, partial(read_raw, cells_sql))},
                Target(1.5),
            ),
            Case(
                "csv-rows",
                f"Drillthrough of {count:,} rows as a CSV file, over HTTP",
                partial(_measure_ms, export_rows),
                {"`COPY` in DuckDB": partial(_measure_ms, partial(copy, rows_sql))},
                Target(2.0),
            ),
            Case(
                "csv-cells",
                f"Query with {cells:,} rows as a CSV file, over HTTP",
                partial(_measure_ms, export_cells),
                {"`COPY` in DuckDB": partial(_measure_ms, partial(copy, cells_sql))},
                Target(2.0),
            ),
        ]


def _measure_ms(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return (time.perf_counter() - started) * 1000


def _read_csv(file: Path, like: pandas.DataFrame) -> pandas.DataFrame:
    return pandas.read_csv(file, usecols=[*like.columns], parse_dates=[name for name in like.columns if name == "day"])


def _expect_equal(ours: pandas.DataFrame, theirs: pandas.DataFrame) -> None:
    """Refuse to compare times of results that are not the same. The rows of a drillthrough have no order.

    Raises:
        AssertionError: they are not.
    """
    keys = [*theirs.columns[:2]]
    ours, theirs = (
        frame.astype(theirs.dtypes.to_dict()).sort_values(keys, ignore_index=True) for frame in (ours, theirs)
    )
    pandas.testing.assert_frame_equal(ours, theirs, rtol=1e-9)
