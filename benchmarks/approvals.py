"""The approval of a scenario beside a large table, against the same change by hand."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb
import pyarrow as pa

from app_framework.database import Database, DatabaseLimits, Insert, Source, Table
from benchmarks.comparison import Case, Target
from benchmarks.cube import is_same_answer
from benchmarks.facts import Ground
from benchmarks.opening import TOTALS, select_sales


@contextlib.contextmanager
def compare_approvals(ground: Ground) -> Iterator[Sequence[Case]]:
    """Scenarios change rows that are spread over the whole table."""
    rows = ground.rows // 6
    few = max(1, rows // 1_000)
    with _open_sales(rows) as large, _open_sales(rows // 10) as small:
        by_hand = "`INSERT OR REPLACE` in DuckDB alone"
        yield [
            Case(
                "approval",
                f"Approve a scenario with {rows // 100:,} of {rows:,} rows, processor time",
                partial(large.approve_ms, rows // 100),
                {by_hand: partial(large.replace_ms, rows // 100)},
                Target(3),
            ),
            Case(
                "approval-growth",
                f"… with {few:,} rows",
                partial(large.approve_ms, few),
                {
                    "beside a tenth of the rows": partial(small.approve_ms, few),
                    by_hand: partial(large.replace_ms, few),
                },
                Target(1.2),
            ),
        ]


class _Sales:
    """The same sales in our database and in DuckDB alone, with a key."""

    def __init__(self, ours: Database, alone: duckdb.DuckDBPyConnection, rows: int) -> None:
        self._ours = ours
        self._alone = alone
        self._rows = rows
        self._numbers = count()

    def approve_ms(self, size: int) -> float:
        """Write a scenario, and time its approval. DuckDB gets the same change, and must then have the same totals."""
        changes = self._draw_changes(size)
        self._ours.create_branch("plan", follow=True).result()
        self._ours.commit([Insert("sales", changes)], branch="plan")
        self._ours.submit_commit_job(lambda _: self._ours.writer.make_checkpoint()).result()  # it compresses the rows
        before_s = time.process_time()
        self._ours.fast_forward("plan").result()
        spent_ms = 1000 * (time.process_time() - before_s)
        self._ours.delete_branch("plan").result()
        self._replace(changes)
        if not is_same_answer(self._ours.query(TOTALS), self._alone.execute(TOTALS).fetchall()):
            raise RuntimeError("after an approval, master has other totals than DuckDB")
        return spent_ms

    def replace_ms(self, size: int) -> float:
        """Time a change in DuckDB, which our database gets afterwards."""
        changes = self._draw_changes(size)
        before_s = time.process_time()
        self._replace(changes)
        spent_ms = 1000 * (time.process_time() - before_s)
        self._ours.commit([Insert("sales", changes)])
        return spent_ms

    def _draw_changes(self, size: int) -> pa.Table:
        step = self._rows // size
        chosen = f"id % {step} = {next(self._numbers) % step}"
        return self._alone.sql(f"SELECT * REPLACE (amount + 1 AS amount) FROM sales WHERE {chosen}").to_arrow_table()

    def _replace(self, changes: pa.Table) -> None:
        self._alone.register("changes", changes)
        self._alone.execute("INSERT OR REPLACE INTO sales FROM changes")


@contextlib.contextmanager
def _open_sales(rows: int) -> Iterator[_Sales]:
    with TemporaryDirectory(prefix="benchmark-approval-") as folder, duckdb.connect(config={"threads": 1}) as alone:
        alone.execute(f"CREATE TABLE sales AS {select_sales(rows)}; ALTER TABLE sales ADD PRIMARY KEY (id)")
        alone.table("sales").write_parquet(file := str(Path(folder, "sales.parquet")))
        table = Table("sales", Source.of(parquet=file), key="id")
        with Database.open(tables=[table], limits=DatabaseLimits(threads=1)) as ours:
            yield _Sales(ours, alone, rows)
