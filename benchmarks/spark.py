"""Cubes over Spark: what they add to its official client, and whether the memory of a node grows with the facts.

Spark is one process that reads Parquet files, and needs Java 17.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from app_framework.engines.engine import EngineSettings
from app_framework.engines.spark import LIKE_DUCKDB, Spark
from app_framework.engines.translation import EngineQuery
from benchmarks.engines import (
    COPIES,
    DATA,
    FLIGHTS,
    QUESTION,
    ask_cube,
    compare_memory,
    measure_node_mb,
    record_queries,
    time_ms,
)
from benchmarks.trials import Bound, Figure, Tell
from tests.engines.spark_server import TOKEN, open_session, start_spark

PLAIN = {**QUESTION, "totals": "none"}
"""For subtotals, Spark would aggregate each row four times."""


def compare_with_spark(trials: int, tell: Tell) -> Sequence[Figure]:
    """Measure memory and then time with one Spark, which is slow to start and to warm up."""
    sizes = []
    with _server() as (address, session, folder):
        for copies in (1, COPIES):
            tell(f"memory of a node over {copies * FLIGHTS:,} rows in Spark")
            _create_tables(session, folder, copies)
            sizes.append([measure_node_mb(PLAIN, url=address, password=TOKEN)])
        for name, value in LIKE_DUCKDB.items():
            session.conf.set(name, value)
        engine = Spark(EngineSettings("warehouse", address, TOKEN, refresh_s=3600))
        with record_queries(engine, PLAIN) as (context, sent):
            theirs = partial(_ask, session, sent[-1])
            ratios = []
            theirs()
            for trial in range(trials):
                tell(f"cube over Spark {trial + 1} of {trials}")
                ratios.append(time_ms(partial(ask_cube, context, PLAIN)) / time_ms(theirs))
    title = f"Cube over {COPIES * FLIGHTS:,} rows in Spark, against the same SQL with the official client"
    return [Figure(title, ratios, "x", Bound(1.2, noisy=True)), *compare_memory("Spark", *sizes)]


def _ask(session: Any, query: EngineQuery) -> None:
    session.sql(query.text, args=dict(query.values)).toArrow()


@contextmanager
def _server() -> Iterator[tuple[str, Any, Path]]:
    with TemporaryDirectory() as folder, start_spark(Path(folder)) as address, open_session(address) as session:
        yield address, session, Path(folder)


def _create_tables(session: Any, folder: Path, copies: int) -> None:
    """Create or replace the tables of the sample."""
    for file in DATA.glob("*.parquet"):
        (place := folder / f"{file.stem}-{copies}").mkdir()
        for number in range(copies if file.stem == "flights" else 1):
            shutil.copy(file, place / f"{number}.parquet")
        session.sql(f"DROP TABLE IF EXISTS {file.stem}").collect()
        session.sql(f"CREATE TABLE {file.stem} USING parquet LOCATION '{place}'").collect()
