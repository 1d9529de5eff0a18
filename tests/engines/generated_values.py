"""Expressions over generated texts and times, which an engine and DuckDB compute."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random

import duckdb
import pyarrow as pa

from app_framework._internal.tabular.datatype import DataType
from app_framework.database import Database
from app_framework.database.expressions.parser import Name
from app_framework.engines.engine import CellEngine
from app_framework.engines.translation import EngineQuery

TYPES = {
    "id": "BIGINT", "s": "VARCHAR", "p": "VARCHAR", "n": "INTEGER", "d": "DATE", "e": "DATE", "t": "TIMESTAMP",
    "u": "TIMESTAMP", "y": "TIMESTAMPTZ", "z": "TIMESTAMPTZ",
}  # fmt: skip
_LETTERS = "aA%%__\\!.*[(ß😀\n' "
_EDGES = (
    "1970-01-01", "1960-03-01", "2000-02-29", "2018-11-04 03:00", "2023-12-31", "2024-01-31", "2024-03-31 01:00",
    "2024-10-27 01:00",
)  # fmt: skip
"""The start of the epoch, ends of months, and changes of the clocks."""


def write_values(file: Path, seed: int, count: int = 600) -> None:
    """Write rows with the columns of `TYPES`, among them nulls and infinite dates."""
    draw = Random(seed)

    def draw_time() -> datetime:
        span_s = draw.choice([2, 7_200, 3 * 86_400, 40 * 86_400])
        edge = datetime.fromisoformat(draw.choice(_EDGES)).replace(tzinfo=UTC)
        return edge + timedelta(seconds=round(draw.uniform(-span_s, span_s), draw.choice([0, 6])))

    rows = []
    for number in range(count):
        text = _draw_text(draw)
        pattern = "".join(draw.choice([letter, letter, letter, "_", "%"]) for letter in text)
        row = {"s": text, "p": pattern, "n": draw.randint(-40, 40), **{name: draw_time() for name in "detuyz"}}
        rows.append({"id": number, **{name: value if draw.random() < 0.97 else None for name, value in row.items()}})
    columns = ", ".join(f"CAST({name} AS {kind}) AS {name}" for name, kind in TYPES.items())
    with duckdb.connect() as connection:
        connection.register("drawn", pa.Table.from_pylist(rows))
        connection.execute(f"SET TimeZone = 'UTC'; CREATE TABLE t AS SELECT {columns} FROM drawn")
        connection.execute("UPDATE t SET d = 'infinity', u = '-infinity', z = 'infinity' WHERE id % 97 = 0")
        connection.table("t").write_parquet(str(file))


def _draw_text(draw: Random) -> str:
    return "".join(draw.choices(_LETTERS, k=draw.randint(0, 3)))


def draw_likes(seed: int) -> list[str]:
    """Return tests with constant patterns, with each kind of escape character, and with patterns from a column."""
    draw = Random(seed)
    tests = ["s LIKE p", "s NOT LIKE p", "s LIKE '%' || left(p, 1) || '%'"]
    for _ in range(40):
        pattern = f"{draw.choice(['', '%'])}{_draw_text(draw)}{draw.choice(['a', '%'])}".replace("'", "''")
        escape = draw.choice(["", "", " ESCAPE '!'", " ESCAPE '\\'", " ESCAPE '_'", " ESCAPE ''"])
        tests.append(f"s {draw.choice(['', 'NOT '])}LIKE '{pattern}'{escape}")
    return tests


def check_expressions(
    engine: CellEngine, table: str, file: Path, expressions: Sequence[str], zone: str = "UTC", form: str = "{}"
) -> None:
    """Compare the values for each row. `form` may put an aggregation around each expression."""
    with Database.open() as database:
        read = [database.expressions.read(text, _resolve).sql for text in expressions]
    columns = ", ".join(f"{form.format(sql)} AS v{place}" for place, sql in enumerate(read))
    sql = f"SELECT t.id AS id, {columns} FROM t" + ("" if form == "{}" else " GROUP BY t.id")
    found = engine.run(EngineQuery(engine.translator.translate(sql, (), {"t": engine.table(table)}), {}), 60, zone)
    with duckdb.connect() as connection:
        connection.register("found", found)
        connection.execute(f"SET TimeZone = '{zone}'; CREATE TABLE t AS FROM '{file}'; CREATE TABLE ours AS {sql}")
        _, *described = connection.execute("DESCRIBE ours").fetchall()
        assert found.num_rows == connection.execute("SELECT count(*) FROM ours").fetchall()[0][0]
        for text, (name, kind, *_) in zip(expressions, described, strict=True):
            differing = connection.execute(f"""
                SELECT CAST(t AS VARCHAR), CAST(COLUMNS('^[deyzsp]$') AS VARCHAR), CAST(ours.{name} AS VARCHAR),
                  CAST(found.{name} AS VARCHAR)
                FROM t JOIN ours USING (id) JOIN found USING (id)
                WHERE ours.{name} IS DISTINCT FROM CAST(found.{name} AS {kind}) LIMIT 1""").fetchall()
            assert not differing, (text, zone, differing)


def _resolve(parts: tuple[str, ...]) -> Name:
    return Name(parts, ("t", *parts), DataType.parse(TYPES[parts[0]]))
