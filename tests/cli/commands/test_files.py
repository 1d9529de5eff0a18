"""`af files`: what a file is read as, and the configuration that keeps it so."""

from __future__ import annotations

from datetime import date
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml

from app_framework.database import Database
from app_framework.database.properties import DatabaseProperties
from tests.cli.conftest import Af

SALES = "Umsatz 2024\n\nTag;Ort;PLZ;Preis;Menge\n31.12.2024;Graz;08010;1,50;3\n30.12.2024;Wien;01070;1.234,00;n/a\n"


@pytest.fixture
def sales(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "sales.csv"
    path.write_text(SALES + "29.12.2024;Linz;04020;2,00;7\n", encoding="utf-8")
    return path


def test_the_configuration_that_is_printed_reads_the_file_in_the_same_way(af: Af, sales: Path) -> None:
    """A person pastes it."""
    done = af("files", "sales.csv", "--set", "null-values=n/a")
    assert done.exit_code == 0, done.stderr
    shown, _, model = done.stdout.partition("database:")
    assert [line.split() for line in shown.splitlines()[2:8]] == [
        ["COLUMN", "TYPE"],
        ["Tag", "date", "as", "%d.%m.%Y"],
        ["Ort", "string"],
        ["PLZ", "string"],
        ["Preis", "double", "decimal", "sign", ","],
        ["Menge", "int64"],
    ]
    declared = DatabaseProperties.model_validate(yaml.safe_load(f"database:{model}")["database"]).declared()
    with Database.open(tables=declared) as database:
        assert database.query('SELECT CAST("Tag" AS VARCHAR), "PLZ", "Preis", "Menge" FROM sales') == [
            ("2024-12-31", "08010", 1.5, 3),
            ("2024-12-30", "01070", 1234.0, None),
            ("2024-12-29", "04020", 2.0, 7),
        ]


def test_parquet_is_shown_with_its_own_types(af: Af, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    columns = {"id": [1, 2], "spot": [{"x": 1.5}, None], "day": [date(2024, 12, 31), None]}
    pq.write_table(pa.table(columns), tmp_path / "a.parquet")
    shown = af("files", "a.parquet").stdout.splitlines()
    assert [line.split() for line in shown[2:6]] == [
        ["COLUMN", "TYPE"],
        ["id", "int64"],
        ["spot", "struct(x", "double)"],
        ["day", "date"],
    ]
    assert shown[8].split() == ["1", "{'x':", "1.5}", "2024-12-31"]
    assert shown[-1].strip() == "source: {parquet: a.parquet}"


def test_times_with_a_zone_are_shown_in_utc(af: Af, tmp_path: Path) -> None:
    pytest.importorskip("pytz", reason="needs pytz: make check installs it")
    (tmp_path / "a.csv").write_text("id,at\n1,2024-12-31T10:00:00+01:00\n")
    assert "2024-12-31 09:00:00+00:00" in af("files", str(tmp_path / "a.csv")).stdout


def test_a_number_column_that_is_text_says_which_value_made_it_so(af: Af, sales: Path) -> None:
    sales.write_text("a;b\nx;1\ny;2\nz;unknown\n", encoding="utf-8")
    assert "text because of 'unknown'; the others are numbers" in af("files", "sales.csv").stdout


def test_what_is_ambiguous_is_reported_with_the_setting_that_decides(af: Af, sales: Path) -> None:
    sales.write_text("a;b\n1.200;x\n", encoding="utf-8")
    done = af("files", "sales.csv")
    assert (done.exit_code, '`decimal: "."` or `decimal: ","`' in done.stderr) == (1, True)
    assert af("files", "sales.csv", "--set", "decimal=,").stdout.splitlines()[-2].endswith('decimal: ","}')
    assert "decimal" in af("files", "sales.csv", "--set", "decimals=,").stderr


@pytest.mark.slow
def test_the_configuration_of_nested_json_is_read(af: Af, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The types of objects and lists of texts have no name in a model, so each load decides them."""
    monkeypatch.chdir(tmp_path)
    row = '{"a": 1, "b": {"x": 1, "y z": [{"q": null}]}, "c": ["t"], "d": [1.5], "e": [[1]], "f": {}}'
    (tmp_path / "a.json").write_text(f"[{row}]")
    done = af("files", "a.json")
    assert done.exit_code == 0, done.stderr
    model = done.stdout.partition("database:")[2]
    declared = DatabaseProperties.model_validate(yaml.safe_load(f"database:{model}")["database"]).declared()
    with Database.open(tables=declared) as database:
        assert database.query("SELECT a, b.x, c[1], d[1], e[1][1] FROM a") == [(1, 1, "t", 1.5, 1)]
