"""The same star schema in a node and in DuckDB alone, and the processor time that each needs for a query."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb
import yaml

from benchmarks.cube import is_same_answer
from benchmarks.machine import CALM_AFTER_START_S, read_processor_time_s, wait_until_idle
from benchmarks.processes import af, served
from benchmarks.star.data import FOREIGN_KEYS, KEYS, define_tables
from benchmarks.start import READY
from benchmarks.wire import KeepAlive


@dataclass(frozen=True, slots=True)
class Query:
    """A request to the node, and the SQL that gives the same rows."""

    name: str
    request: bytes
    sql: str


@dataclass(frozen=True, slots=True)
class Warehouse:
    """A node and a DuckDB of this process, both with the tables in memory."""

    pid: int
    node: KeepAlive
    raw: duckdb.DuckDBPyConnection

    def check(self, query: Query) -> None:
        """Compare the results of both sides.

        Raises:
            RuntimeError: they differ.
        """
        result = json.loads(self._send(query))
        ours = [[member] for member in result["members"]] if "members" in result else result["rows"]
        theirs = self.raw.execute(query.sql).fetchall()
        if theirs == [(None,)]:  # SQL has a row for the sum of nothing, and a cube has none
            ours = ours or [[None]]
        if not is_same_answer(theirs, ours):
            raise RuntimeError(f"{query.name}: the node answers {ours[:3]}, and DuckDB {theirs[:3]}")

    def time_node_ms(self, query: Query) -> float:
        """Return the processor time of the node for one result."""
        before_s = read_processor_time_s(self.pid)
        self._send(query)
        return (read_processor_time_s(self.pid) - before_s) * 1000

    def time_sql_ms(self, query: Query) -> float:
        """Return the processor time of DuckDB for one result."""
        before_s = time.process_time()
        self.raw.execute(query.sql).fetchall()
        return (time.process_time() - before_s) * 1000

    def _send(self, query: Query) -> bytes:
        response = self.node.exchange(query.request)
        if response.status != 200:
            raise RuntimeError(
                f"{query.name}: answered {response.status}: {response.body[:500].decode(errors='replace')}"
            )
        return response.body


@contextlib.contextmanager
def open_warehouse(rows: int, cubes: Mapping[str, object], *, is_sorted: bool) -> Iterator[Warehouse]:
    """Generate the tables, and load them into DuckDB and into a node with the given cubes and no response cache."""
    tables = define_tables(rows, is_sorted=is_sorted)
    model = {
        "app": {"name": "star"},
        "server": {"answer-cache": 0},
        "database": {
            "tables": {
                name: {"source": {"parquet": f"{name}.parquet"}, "key": [KEYS[name]] if name in KEYS else []}
                for name in tables
            },
            "references": [f"lineorder.{FOREIGN_KEYS[name]} -> {name}.{key}" for name, key in KEYS.items()],
        },
        "schemas": {"Star": {"base": "lineorder", "cubes": cubes}},
    }
    with TemporaryDirectory(prefix="benchmark-star-") as folder, duckdb.connect() as raw:
        for name, sql in tables.items():
            raw.execute(f"CREATE TABLE {name} AS {sql}")
            raw.table(name).write_parquet(f"{folder}/{name}.parquet")
        raw.execute("CHECKPOINT")  # only this compresses tables in memory
        # JSON has no anchors, which YAML would write for what the cubes share.
        Path(folder, "application.yml").write_text(yaml.safe_dump(json.loads(json.dumps(model)), sort_keys=False))
        command = af("run", f"--config={folder}", "--server.port={port}", f"--app.data-dir={folder}/.app")
        command = [*command, "--database.path=:memory:"]  # as the raw engine
        with served(command, READY) as node, KeepAlive(node.port) as connection:
            wait_until_idle(node.pid, calm_s=CALM_AFTER_START_S)
            yield Warehouse(node.pid, connection, raw)
