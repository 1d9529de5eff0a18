"""How long the sample's tables take to load: checked and versioned by us, as they are by raw DuckDB."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb

from app_framework.boot import Environment
from app_framework.database import Database, Source, Table
from app_framework.database.properties import DatabaseProperties
from app_framework.files.formats import LAKES
from benchmarks.comparison import Case, Target
from benchmarks.cube import load
from benchmarks.processes import ROOT

LAKE_FILES = 6
"""The number of files of a lake table. Each has all sample flights and its number, because equal files are refused."""


@contextlib.contextmanager
def sample_data() -> Iterator[Sequence[Case]]:
    """Both in this process, into memory."""
    environment = Environment.load(directory=Path(os.devnull), packaged=ROOT / "sample_app")
    environment.claim([DatabaseProperties])
    properties = environment.bind(DatabaseProperties)
    references = {"`CREATE TABLE AS` in DuckDB alone": _raw_ms}
    yield [Case("load", "Load the sample data and check keys and references", lambda: _ours_ms(properties), references)]


@contextlib.contextmanager
def lake_tables() -> Iterator[Sequence[Case]]:
    """A table of each format, and copies of its live files."""
    from deltalake import write_deltalake
    from pyarrow import parquet, repeat
    from pyiceberg.catalog.memory import InMemoryCatalog

    flights = parquet.read_table(ROOT / "sample_app/data/nycflights13/flights.parquet")
    parts = [flights.append_column("part", repeat(number, len(flights))) for number in range(LAKE_FILES)]
    with TemporaryDirectory() as folder, InMemoryCatalog("bench", warehouse=folder) as catalog:
        catalog.create_namespace("ops")
        table = catalog.create_table("ops.flights", parts[0].schema, location=f"{folder}/iceberg")
        for part in parts:
            table.append(part)
            write_deltalake(f"{folder}/delta", part, mode="append")
        cases = []
        for kind in LAKES.values():
            for number, file in enumerate(Path(folder, kind).rglob("*.parquet")):
                Path(folder, f"{kind}-{number}.parquet").hardlink_to(file)
            references = {"the same files as Parquet": partial(_load_ms, Source.of(parquet=f"{folder}/{kind}-*"))}
            title = f"Load {LAKE_FILES * len(flights):,} rows from {kind.title()}"
            ours = partial(_load_ms, Source(kind, (f"{folder}/{kind}",)))
            cases.append(Case(f"load-{kind}", title, ours, references, Target(1.5)))
        yield cases


def _load_ms(source: Source) -> float:
    started = time.perf_counter()
    with Database.open(tables=[Table("flights", source)]):
        return (time.perf_counter() - started) * 1000


def _ours_ms(properties: DatabaseProperties) -> float:
    started = time.perf_counter()
    database = Database.open(tables=properties.declared(), references=properties.references, limits=properties.limits())
    elapsed_s = time.perf_counter() - started
    database.close()
    return elapsed_s * 1000


def _raw_ms() -> float:
    started = time.perf_counter()
    connection = duckdb.connect()
    load(connection)
    elapsed_s = time.perf_counter() - started
    connection.close()
    return elapsed_s * 1000
