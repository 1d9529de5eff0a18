"""`af open` on large files until its first result.

`af open` also starts a node, checks every value and infers a model. DuckDB and calamine only read the file, in a new
process.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import duckdb

from benchmarks.baseline import open_release
from benchmarks.comparison import Case, Target
from benchmarks.cube import is_same_answer
from benchmarks.facts import Ground
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import ROOT, af, environment, python, served
from benchmarks.wire import KeepAlive

RELEASE = "0.11.0"
COMMIT = "40bb12372"
QUERY = "/cubes/sales/query?measures=amount&levels=city,currency"
TOTALS = "SELECT city, currency, CAST(sum(amount) AS DOUBLE) FROM sales GROUP BY ALL ORDER BY ALL"
_WITH_DUCKDB = """import duckdb
duckdb.sql("CREATE TABLE sales AS FROM '{file}'")
duckdb.sql("SELECT city, currency, sum(amount) FROM sales GROUP BY ALL").fetchall()"""
_WITH_CALAMINE = """import python_calamine
python_calamine.load_workbook('{file}').get_sheet_by_index(0, load_merged_cells=False).to_python()"""


@contextlib.contextmanager
def compare_openings(ground: Ground) -> Iterator[Sequence[Case]]:
    """Each round starts a process that has not seen the file. Its result is checked every time."""
    rows = ground.rows // 6
    with (
        TemporaryDirectory(prefix="benchmark-open-") as temporary,
        open_release(RELEASE, COMMIT, ground.cache) as release,
        patch.dict("os.environ", XDG_STATE_HOME=temporary),
    ):
        cases = []
        for kind, size in (("csv", rows), ("json", rows), ("xlsx", rows // 10)):
            file = Path(temporary, f"sales.{kind}")
            expected = _write_file(file, size)
            ours = partial(_open_ms, file, expected, ROOT)
            reader, script = ("calamine", _WITH_CALAMINE) if kind == "xlsx" else ("DuckDB", _WITH_DUCKDB)
            references = {
                RELEASE: partial(_open_ms, file, expected, release.folder),
                f"reading it with {reader}": partial(_run_ms, script.format(file=file.name), file.parent),
            }
            title = f"`af open` on {size:,} rows of {kind.upper()}, processor time until the first result"
            cases.append(Case(f"open-{kind}", title, ours, references, Target(0.5)))
        for checkout in (ROOT, release.folder):  # Python compiles the modules
            file = Path(temporary, "small", "sales.csv")
            file.parent.mkdir(exist_ok=True)
            _open_ms(file, _write_file(file, 1_000), checkout)
        yield cases


def select_sales(rows: int) -> str:
    """Return the SQL of generated sales."""
    return f"""
        SELECT i AS id, 'Customer ' || hash(i, 1) % {rows // 10} AS customer,
            'Product ' || hash(i, 2) % 1000 AS product, 'City ' || hash(i, 3) % 50 AS city,
            ['USD', 'GBP', 'CHF', 'JPY'][1 + (hash(i, 4) % 4)::INT] AS currency,
            DATE '2024-01-01' + (hash(i, 5) % 730)::INT AS day, hash(i, 6) % 100000 / 100 AS amount,
            (1 + hash(i, 7) % 9)::INT AS units
        FROM range({rows}) AS numbers(i)"""


def _write_file(file: Path, rows: int) -> Sequence[Sequence[object]]:
    """Write sales, and return their totals."""
    with duckdb.connect() as connection:
        connection.execute(f"CREATE TABLE sales AS {select_sales(rows)}")
        if file.suffix == ".xlsx":
            connection.table("sales").pl().write_excel(file)
        else:
            connection.execute(f"COPY sales TO '{file}' {'(ARRAY)' if file.suffix == '.json' else ''}")
        return connection.execute(TOTALS).fetchall()


def _open_ms(file: Path, expected: Sequence[Sequence[object]], checkout: Path) -> float:
    command = af("open", file.name, "--no-browser", "--fresh", "--port={port}")
    with served(command, QUERY, file.parent, checkout=checkout) as node:
        spent_ms = 1000 * read_processor_time_s(node.pid)
        with KeepAlive(node.port) as connection:
            rows = json.loads(connection.get(QUERY).body)["rows"]
    if not is_same_answer(rows, expected):
        raise RuntimeError(f"{file.name}: the cube has {rows[:3]}, and DuckDB {expected[:3]}")
    return spent_ms


def _run_ms(script: str, folder: Path) -> float:
    command = python("-c", f"{script}\nimport time; print(time.process_time())")
    ended = subprocess.run(command, check=True, cwd=folder, env=environment(), capture_output=True)
    return 1000 * float(ended.stdout.split()[-1])
