"""Settings for reading files that do not apply to their format."""

from __future__ import annotations

from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, ModelError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.files.settings import FileSettings
from app_framework.testing import ContextRunner


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for written in ("parquet", "json", "csv"):
        duckdb.sql(f"COPY (SELECT '-' AS city, 1 AS n) TO '{tmp_path / f'a.{written}'}'")
    return tmp_path


def opened(folder: Path, written: str, **settings: object) -> Database:
    source = Source.of(**{written: folder / f"a.{written}"}, settings=FileSettings(**settings))  # type: ignore[arg-type]
    return Database.open(tables=[Table("t", source)])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("written", "settings"),
    [
        ("parquet", {"delimiter": ";", "decimal": ",", "header": ("city", "n"), "encoding": "utf-8"}),
        ("json", {"delimiter": ";", "quote": "'", "skip_rows": 0, "date_format": "%d.%m.%Y"}),
        ("csv", {"sheet": "Plan", "path": "items"}),
    ],
)
def test_a_setting_that_changes_nothing_is_reported_in_the_log(
    folder: Path, written: str, settings: dict[str, object], caplog: pytest.LogCaptureFixture
) -> None:
    with opened(folder, written, **settings) as database:
        assert database.query("FROM t") == [("-", 1)]
    for name in settings:
        assert f"database.tables.t.source.{name.replace('_', '-')} has no effect on" in caplog.text
    assert f"a.{written}" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("written", "settings"),
    [("parquet", {"null_values": ("-",)}), ("json", {"skip_totals": True}), ("json", {"range": "A1:B2"})],
)
def test_a_setting_that_would_change_the_rows_is_refused(
    folder: Path, written: str, settings: dict[str, object]
) -> None:
    with pytest.raises(ModelError) as refused:
        opened(folder, written, **settings)
    (problem,) = refused.value.problems
    word = next(iter(settings)).replace("_", "-")
    assert problem.where == f"database.tables.t.source.{word}"
    assert f"`{word}` does not apply to" in problem.message
    assert f"a.{written}" in problem.message


def test_texts_of_json_can_mean_a_missing_value(folder: Path) -> None:
    with opened(folder, "json", null_values=("-",)) as database:
        assert database.query("SELECT city IS NULL, n FROM t") == [(True, 1)]


def test_settings_of_a_table_apply_to_files_that_arrive_later(folder: Path, caplog: pytest.LogCaptureFixture) -> None:
    table = Table("t", Source.of(parquet=folder / "a.parquet"), settings=FileSettings(null_values=("-",)))
    with Database.open(tables=[table]) as database:
        assert database.query("FROM t") == [("-", 1)]
    assert "no effect" not in caplog.text


def test_settings_for_files_do_not_apply_to_documents() -> None:
    source = {"documents": "ops/notes", "null-values": ["-"]}
    runner = ContextRunner([DatabaseAutoConfiguration]).properties({"database.tables.notes.source": source})
    assert "`null-values` does not apply to ops/notes, which is not a file" in runner.fails().description
