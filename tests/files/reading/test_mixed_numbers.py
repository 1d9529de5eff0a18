"""Floats in one Parquet file do not round the numbers of the others."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, Source, Table

LARGE = 2**53 + 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("exact", "floating", "declared", "values", "warning"),
    [
        ("1234567.05::DECIMAL(12,2)", "7::FLOAT", "", [1234567.05, 7.0], "may differ in the last digits"),
        ("1234567.05::DECIMAL(12,2)", "0.1::FLOAT", "decimal(12,2)", [Decimal("1234567.05"), Decimal("0.10")], ""),
        (
            "12345678901234567.05::DECIMAL(20,2)",
            "0.125::DOUBLE",
            "",
            [Decimal("12345678901234567.05"), Decimal("0.125")],
            "",
        ),
        (f"{LARGE}::BIGINT", "7::DOUBLE", "", [LARGE, 7], ""),
        (f"{LARGE}::BIGINT", "7.5::FLOAT", "", [Decimal(LARGE), Decimal("7.5")], ""),
        (f"{LARGE}::BIGINT", "NULL::DOUBLE", "", [LARGE, None], ""),
        (f"{LARGE}::BIGINT", "'inf'::DOUBLE", "double", [float(LARGE), float("inf")], ""),
        (f"{LARGE}::BIGINT", "7::DOUBLE", "double", [float(LARGE), 7.0], ""),
        ("16777217::INTEGER", "0.5::FLOAT", "", [16777217.0, 0.5], ""),
        ("3::INTEGER", "0.5::DOUBLE", "", [3.0, 0.5], ""),
        ("[1234567.05::DECIMAL(12,2)]", "[7::FLOAT]", "", [[1234567.05], [7.0]], "may differ in the last digits"),
    ],
)
def test_numbers_stay_exact_or_a_warning_names_the_file(
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    exact: str,
    floating: str,
    declared: str,
    values: list[object],
    warning: str,
) -> None:
    with duckdb.connect() as engine:
        engine.execute(f"COPY (SELECT 1 AS id, {exact} AS amount) TO '{tmp_path / 'a.parquet'}'")
        engine.execute(f"COPY (SELECT {floating} AS net, 2 AS id) TO '{tmp_path / 'b.parquet'}'")
    source = Source.of(parquet=tmp_path / "*.parquet", file_column="file", reload="if-changed")
    table = Table("t", source, columns={"amount": declared} if declared else {}, renamed_columns={"amount": "net"})
    for _ in ("load", "start without a load"):
        caplog.clear()
        with Database.open(tmp_path / "t.duckdb", tables=[table]) as database:
            found = [amount for (amount,) in database.query("SELECT amount FROM t ORDER BY id")]
        assert (found, [*map(type, found)]) == (values, [*map(type, values)])
        warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
        assert [warning in text and "b.parquet: column 'amount'" in text for text in warnings] == [True] * bool(warning)
