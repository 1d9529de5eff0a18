"""A lake table costs the files that are selected or new. Tests remove the others to show that nobody opens them."""

# ruff: noqa: F811 - fixtures

from __future__ import annotations

import logging
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import pyarrow as pa
import pytest

from app_framework.database import Database, ModelError, Source, Table
from tests.database.lakes.lake_tables import Delta, Iceberg, Lake, configure, lake, load, make_rows, wait_for  # noqa: F401
from tests.examples import sample

pytestmark = pytest.mark.slow

MOMENTS = [datetime(2025, 3, 30, tzinfo=UTC) + timedelta(microseconds=n) for n in (-1, 0, 400, 900, 3_600_000_000)]
TIMES = [
    *("'2025-03-30'", "DATE '2025-03-30'", "'2025-03-30 00:00:00.0004'", "TIMESTAMP '2025-03-30 00:00:00.0009'"),
    *("TIMESTAMPTZ '2025-03-30 03:00:00+02'", "'2025-03-29 19:00:00-05'", "DATE '1969-12-31'", "'infinity'"),
    *("TIMESTAMPTZ '2025-03-30 09:00:00 Asia/Tokyo'", "DATE '2025-03-29' + INTERVAL 1 DAY"),
    *("'2999-12-31'", "DATE '1600-01-01'"),
]
TEXTS = ["", "007", "it's", "a''b", "a\\", "São/50%", "Z", "z" * 70 + "a", "z" * 70 + "b", "😀"]
COLUMNS: dict[str, tuple[Any, list[Any], list[str]]] = {
    "n": (pa.int32(), [-1, 0, 2, 7], ["-1", "0", "1 + 1", "1.5", "2.0", "'7'", "3000000000", "2e0"]),
    "Text": (pa.string(), TEXTS, ["'" + each.replace("'", "''") + "'" for each in TEXTS]),
    "net price": (pa.decimal128(9, 2), [*map(Decimal, ("-0.07", "0.29", "2"))], ["-0.07", "0.29", "0.285", "2"]),
    "ratio": (pa.float64(), [-0.0, 1.5, float("nan")], ["0", "1.5", "9"]),
    "paid": (pa.bool_(), [True, False], ["true", "false"]),
    "day": (pa.date32(), [date(1969, 12, 31), date(2025, 3, 29), date(2025, 3, 30)], TIMES),
    "at": (pa.timestamp("us", "UTC"), MOMENTS, TIMES),
    "local": (pa.timestamp("us"), [each.replace(tzinfo=None) for each in MOMENTS], TIMES),
}
"""The type of each column, its values, and the constants with which it is compared."""
PARTITIONS = [["Text", "day"], ["n", "at"], [], ["paid", "local"]]


def draw_condition(draw: Random, depth: int) -> str:
    if depth:
        parts = [draw_condition(draw, draw.randrange(depth)) for _ in range(2)]
        return f"{draw.choice(['', 'NOT '])}({draw.choice([' AND ', ' OR ']).join(parts)})"
    name = draw.choice([*COLUMNS])
    one, other = draw.choices([*COLUMNS[name][2] * 4, "NULL"], k=2)
    sign, no = draw.choice(["=", "<>", "<", "<=", ">", ">="]), draw.choice(["", "NOT "])
    tests = [f"{sign} {one}", f"{no}IN ({one}, {other})", f"{no}BETWEEN {one} AND {other}", f"IS {no}NULL"]
    rare = draw.choice([f"{no}paid", "id % 2 = 0", f"\"Text\" {no}LIKE 'z%b'", f'("{name}" IS DISTINCT FROM {one})'])
    return draw.choice([*(f'"{name}" {test}' for test in tests), f'{no}{one} {sign} "{name}"', rare])


def write_lake(kind: str, folder: Path, draw: Random, partitions: list[str]) -> Path:
    from deltalake import write_deltalake

    columns = {name: pa.array(draw.choices([*values, None], k=16), of) for name, (of, values, _) in COLUMNS.items()}
    rows = pa.table({"id": range(16), **columns})
    if kind == "iceberg":
        table = Iceberg(folder).catalog.create_table("shop.mixed", rows.schema)
        for name in partitions:
            table.update_spec().add_identity(name).commit()
    for start in range(0, 16, 2):
        if kind == "iceberg":
            table.append(rows.slice(start, 2))
        else:
            write_deltalake(folder / "shop/mixed", rows.slice(start, 2), mode="append", partition_by=partitions or None)
    return folder / "shop/mixed"


@pytest.mark.parametrize("kind", ["delta", "iceberg"])
@pytest.mark.parametrize("seed", sample(1, range(12)))
def test_generated_conditions_keep_the_rows_that_duckdb_keeps(
    kind: str, seed: int, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "app_framework")
    draw = Random(seed)
    place: dict[str, Any] = {kind: write_lake(kind, tmp_path, draw, PARTITIONS[seed % len(PARTITIONS)])}
    conditions = {f"t{number}": draw_condition(draw, number % 3) for number in range(45)}
    tables = [Table(name, Source.of(**place, where=where)) for name, where in conditions.items()]
    with Database.open(tables=[Table("whole", Source.of(**place)), *tables]) as database:
        for name, where in conditions.items():
            expected = database.query(f"SELECT id FROM whole WHERE {where} ORDER BY id")
            assert database.query(f"SELECT id FROM {name} ORDER BY id") == expected, where
    assert "reads all files" not in caplog.text


def test_other_files_are_not_opened(lake: Lake) -> None:
    for file in lake.path.rglob("*.parquet"):
        file.unlink()
    lake.append(make_rows(20, amount=8).set_column(1, "city", pa.array(["Wels"])))
    for where in (
        *("city = 'Wels'", "city LIKE 'We%'", "id IN (20, 21) AND id % 2 = 0", "NOT (id < 9 OR 30 < id)"),
        *(
            "amount BETWEEN 1.5 AND 3",
            "\"at\" >= TIMESTAMPTZ '2025-03-30 22:00:00+02'",
            "\"at\" > '2025-03-30 12:00:00'",
        ),
    ):
        assert load(**{lake.kind: lake.path}, where=where) == [20], where
    place: dict[str, Any] = {lake.kind: lake.path}
    with Database.open(tables=[Table("t", Source.of(**place, where="id > 9"), columns={"id": "integer"})]) as database:
        assert database.query("SELECT id FROM t") == [(20,)]


def test_a_followed_table_reads_only_new_selected_files(lake: Lake, tmp_path: Path) -> None:
    if isinstance(lake, Delta):
        lake.table.alter.set_table_properties({"delta.enableDeletionVectors": "true"})
    where = "city > 'H' OR city IS NULL"
    with configure(tmp_path, **{lake.kind: str(lake.path)}, every="100ms", where=where).run() as node:
        lake.append(make_rows(9))
        wait_for(node, lambda state: state["snapshot"] == lake.label())
        for file in lake.path.rglob("city=S*/**/*.parquet"):
            file.unlink()
        lake.table.delete("city = 'Graz'")
        lake.append(make_rows(12, 13, 14))
        assert "trouble" not in wait_for(node, lambda state: state["snapshot"] == lake.label() or "trouble" in state)
        expected = [tuple(row.values()) for row in make_rows(1, 2, 5, 6, 9, 13, 14).to_pylist()]
        assert node[Database].query('SELECT id, city, amount, "at" FROM t ORDER BY id') == expected


def test_a_version_hint_is_honoured_or_refused(tmp_path: Path) -> None:
    lake = Iceberg(tmp_path)
    lake.append(make_rows(0, 1))
    lake.delete(1)
    *_, older, newest = sorted(lake.path.glob("metadata/*.metadata.json"))
    hint = lake.path / "metadata/version-hint.text"
    for text in ("", f"{int(newest.name[:5])}\n", newest.name, newest.name.removesuffix(".metadata.json")):
        hint.write_text(text)
        assert load(iceberg=lake.path) == [0]
    for text, reason in {older.name: "there is also", "99": "no file of metadata matches"}.items():
        hint.write_text(text)
        with pytest.raises(ModelError, match=f"version-hint.text says '{text}', but {reason}"):
            load(iceberg=lake.path)
    newest.rename(newest.with_name("vfinal.metadata.json"))
    hint.write_text("final")
    assert load(iceberg=lake.path) == [0]
