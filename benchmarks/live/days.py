"""A node that keeps five days of trades: its memory and the time of a commit, after ten times as many days.

The node runs in a process of its own, which is this module, so that the memory is only its own.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from datetime import date, timedelta
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import pyarrow as pa

from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from benchmarks.machine import resident_memory_mb
from benchmarks.trials import Bound, Figure, Tell

if TYPE_CHECKING:
    from benchmarks.facts import Ground

DAYS = 10
KEPT = 5
TRADES = 5_000
SCENARIOS = 50
AMENDMENTS = 20
"""The number of commits of one trade on each day."""
_MODEL = f"""
database:
  path: risk.duckdb
  tables:
    trades:
      key: [as_of, trade]
      columns: {{as_of: date, trade: bigint, pnl: "double[]"}}
      keep: {{as_of: last {KEPT} values}}
    closed: {{key: as_of, columns: {{as_of: date}}}}
schemas:
  Risk:
    base: trades
    cubes:
      risk:
        dimensions:
          AsOf: {{levels: [as_of], slicing: true, default: {{max: closed.as_of}}}}
        measures: {{trades: {{count: "*"}}, vector: {{sum: pnl}}}}
"""


def growth_with_days(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """The memory and the processor time of an amendment after 100 days, as a ratio to those after 10."""
    runs = []
    for trial in range(trials):
        tell(f"days, {trial + 1} of {trials}")
        done = subprocess.run([sys.executable, "-m", __name__], capture_output=True, check=True)
        runs.append(json.loads(done.stdout))
    memory, commit = ([late[name] / early[name] for early, late in runs] for name in ("memory_mb", "commit_ms"))
    return [
        Figure(f"Memory after {10 * DAYS} days of which {KEPT} are kept, against {DAYS} days", memory, "x", Bound(1.3)),
        Figure("… the processor time of a commit", commit, "x", Bound(1.3, noisy=True)),
    ]


async def _run_days(folder: Path) -> list[dict[str, float]]:
    runner = ContextRunner(auto=[DatabaseAutoConfiguration, OlapAutoConfiguration]).yaml(_MODEL).directory(folder)
    figures = []
    commits_ms: list[float] = []
    async with runner.start() as context:
        database = context[Database]
        for number in range(1, 10 * DAYS + 1):
            commits_ms += await asyncio.to_thread(_trade, database, date(2025, 1, 1) + timedelta(number))
            await until(lambda: database.query("SELECT count(DISTINCT as_of) FROM trades")[0][0] in range(KEPT + 1))
            if (await context[Manager].query("risk", CubeQuery(["trades", "vector"]))).rows[0][0] != TRADES:
                raise RuntimeError("the closed day lacks trades")
            if number in (DAYS, 10 * DAYS):
                commit_ms = median(commits_ms[-KEPT * AMENDMENTS :])
                figures.append({"memory_mb": resident_memory_mb(os.getpid()), "commit_ms": commit_ms})
    return figures


def _trade(database: Database, day: date) -> list[float]:
    """Load a day, amend some of its trades, and close it. Return the processor time of each amendment."""
    numbers = pa.array(memoryview(os.urandom(TRADES * SCENARIOS * 4)).cast("i").tolist(), pa.float64())
    vectors = pa.FixedSizeListArray.from_arrays(numbers, SCENARIOS).cast(pa.list_(pa.float64()))
    database.commit([Insert("trades", pa.table({"as_of": [day] * TRADES, "trade": range(TRADES), "pnl": vectors}))])
    times_ms = []
    for trade in range(AMENDMENTS):
        before_s = time.process_time()
        database.commit([Insert("trades", [{"as_of": day, "trade": trade, "pnl": [1.0] * SCENARIOS}])])
        times_ms.append(1000 * (time.process_time() - before_s))
    database.commit([Insert("closed", [{"as_of": day}])])
    return times_ms


if __name__ == "__main__":
    with TemporaryDirectory(prefix="benchmark-days-") as scratch:
        sys.stdout.write(json.dumps(asyncio.run(_run_days(Path(scratch)))))
