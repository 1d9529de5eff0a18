"""The time until Studio shows its first page for a large model."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb
import httpx
import yaml

from benchmarks.comparison import Case, Target
from benchmarks.processes import af, served
from benchmarks.start import READY
from benchmarks.wire import TIMEOUT_S

CUBES = 50
COLUMNS = 100
"""Each has three measures."""
DIMENSIONS = 50
"""Each has two levels."""
PAGE = "/studio/cubes"
"""Redirects to the page of the first cube, which is timed too."""


@contextlib.contextmanager
def time_first_page(cubes: int = CUBES) -> Iterator[Sequence[Case]]:
    """Yield the case. Each sample starts a node, because only its first page is slow."""
    names = [f"cube_{number:02}" for number in range(cubes)]
    with TemporaryDirectory(prefix="benchmark-studio-") as folder:
        _write_application(Path(folder), names)
        command = af("run", f"--config={folder}", "--server.port={port}", f"--app.data-dir={folder}/.app")

        def open_page_ms() -> float:
            with served(command, READY) as node, httpx.Client(follow_redirects=True, timeout=TIMEOUT_S) as client:
                started = time.perf_counter()
                answer = client.get(f"http://127.0.0.1:{node.port}{PAGE}")
                elapsed_ms = (time.perf_counter() - started) * 1000
            if names[0] not in answer.raise_for_status().text:
                raise RuntimeError(f"{answer.url.path} does not show the cube {names[0]}")
            return elapsed_ms

        title = f"First Studio page after a start, {cubes} cubes of {3 * COLUMNS} measures"
        yield [Case("studio", title, open_page_ms, target=Target(100, of="ms"))]


def _write_application(folder: Path, cubes: Sequence[str]) -> None:
    columns = [f"(i * {number} % 97)::INT AS amount_{number}" for number in range(COLUMNS)]
    for number in range(DIMENSIONS):
        columns += [f"'group ' || i % 3 AS group_{number}", f"'item ' || i % 9 AS item_{number}"]
    with duckdb.connect() as connection:
        facts = connection.sql(f"SELECT {', '.join(columns)} FROM range(1000) AS numbers(i)")
        facts.write_parquet(str(folder / "facts.parquet"))
    model = {
        "app": {"name": "large"},
        "database": {"tables": {"facts": {"source": {"parquet": "facts.parquet"}}}},
        "schemas": {"Large": {"base": "facts", "cubes": {name: _define_cube() for name in cubes}}},
    }
    (folder / "application.yml").write_text(yaml.safe_dump(model, sort_keys=False, default_flow_style=None))


def _define_cube() -> Mapping[str, object]:
    measures: dict[str, object] = {}
    for number in range(COLUMNS):
        measures |= {
            f"total_{number}": {"sum": f"amount_{number}"},
            f"mean_{number}": {"avg": f"amount_{number} + amount_0"},
            f"ratio_{number}": {"formula": f"total_{number} / mean_{number}"},
        }
    dimensions = {f"Dimension{number}": [f"group_{number}", f"item_{number}"] for number in range(DIMENSIONS)}
    return {"dimensions": dimensions, "measures": measures}
