"""The statistics of Parquet files leave out NaN, so they must not decide which rows are loaded."""

from __future__ import annotations

from math import nan
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database import Database, Source, Table
from tests.database.lakes.lake_tables import Iceberg

pytestmark = pytest.mark.slow

READINGS = [1.5, nan, 2.5, 1.5, nan, 1.5, nan, nan, nan, None, 200.0, -0.0]
ROWS = pa.table({"id": range(len(READINGS)), "wide": READINGS, "narrow": pa.array(READINGS, pa.float32())})
CONDITIONS = [
    *("wide < 100", "wide > 100", "wide = 1.5", "wide <> 1.5", "wide = 'NaN'", "wide IS NOT NULL", "isnan(wide)"),
    *("narrow NOT BETWEEN 1 AND 3", "narrow NOT IN (1.5, 2.5)", "id > 2 AND narrow >= 2", "id > 2"),
]


def write_files(kind: str, folder: Path) -> Path:
    """Write the rows in files of three."""
    from deltalake import write_deltalake

    path = folder / "shop/readings"
    iceberg = Iceberg(folder).catalog.create_table("shop.readings", ROWS.schema) if kind == "iceberg" else None
    path.mkdir(parents=True, exist_ok=True)
    for start in range(0, len(ROWS), 3):
        rows = ROWS.slice(start, 3)
        if iceberg is not None:
            iceberg.append(rows)
        elif kind == "delta":
            write_deltalake(path, rows, mode="append")
        else:
            pq.write_table(rows, path / f"{start}.parquet")
    return path / "*.parquet" if kind == "parquet" else path


@pytest.mark.parametrize("kind", ["parquet", "delta", "iceberg"])
def test_a_condition_keeps_the_same_rows_as_from_csv(kind: str, tmp_path: Path) -> None:
    place: dict[str, Any] = {kind: write_files(kind, tmp_path)}
    csv = tmp_path / "readings.csv"
    texts = ["" if value is None else str(value).replace("nan", "NaN") for value in READINGS]
    csv.write_text("id,wide,narrow\n" + "".join(f"{number},{text},{text}\n" for number, text in enumerate(texts)))
    tables = [Table(f"t{number}", Source.of(**place, where=where)) for number, where in enumerate(CONDITIONS)]
    whole = Table("whole", Source.of(csv=csv), columns={"wide": "double", "narrow": "double"})
    with Database.open(tables=[whole, *tables]) as database:
        select = "SELECT id, CAST(wide AS VARCHAR), CAST(narrow AS VARCHAR)"
        for number, where in enumerate(CONDITIONS):
            expected = database.query(f"{select} FROM whole WHERE {where} ORDER BY id")
            assert database.query(f"{select} FROM t{number} ORDER BY id") == expected, where
