"""The files of rejected rows are bounded: a commit that has no room for its bad rows is refused as a whole."""

from __future__ import annotations

import os
from pathlib import Path

import pyarrow as pa
import pytest

from app_framework.database import Database, DatabaseLimits, Insert, RejectsFullError, Table, TooManyRejectedError
from app_framework.database.model.rejected_rows import Rejects

SALES = Table("sales", columns={"n": "tinyint"})
BAD = [{"n": 1}, {"n": "many"}]


def reject_for_ever(database: Database) -> None:
    while True:
        database.commit([Insert("sales", BAD)], on_error="reject")


def test_rejected_rows_have_room_until_their_files_are_as_large_as_they_may_be(tmp_path: Path) -> None:
    limits = DatabaseLimits(rejects_bytes_max=400)
    with Database.open(tables=[SALES], limits=limits, rejects=tmp_path / "rejects") as database:
        first = database.commit([Insert("sales", BAD)], on_error="reject")
        assert first.rejected == 1
        with pytest.raises(
            RejectsFullError, match=r"400 bytes \(`database.rejects.max-size`\). Correct their rows, and remove"
        ):
            reject_for_ever(database)
        rows = database.query("SELECT count(*) FROM sales")[0][0]
        files = list((tmp_path / "rejects").iterdir())
        assert (rows, sum(file.stat().st_size for file in files) <= 400) == (len(files), True)
        assert first.rejects is not None
        first.rejects.unlink()
        assert database.commit([Insert("sales", BAD)], on_error="reject").rejected == 1


@pytest.mark.parametrize("rows", [[{"n": "many"}] * 3, pa.table({"n": [1_000] * 3})], ids=["rows", "columns"])
def test_one_commit_rejects_no_more_rows_than_it_may(tmp_path: Path, rows: list[object] | pa.Table) -> None:
    limits = DatabaseLimits(rejected_rows_max=2)
    with Database.open(tables=[SALES], limits=limits, rejects=tmp_path) as database:
        with pytest.raises(TooManyRejectedError, match=r"more than 2 rows .*`database.rejects.max-rows`"):
            database.commit([Insert("sales", rows)], on_error="reject")  # type: ignore[arg-type]
        assert not list(tmp_path.iterdir())


def test_a_file_may_be_removed_while_another_one_is_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Users remove the files of rows that they have corrected."""
    rejects = Rejects(tmp_path, 1_000, 10)
    corrected = rejects.write("sales", 1, [])
    scandir = os.scandir

    def found(folder: Path) -> list[os.DirEntry[str]]:
        entries = list(scandir(folder))
        corrected.unlink()
        return entries

    monkeypatch.setattr(os, "scandir", found)
    assert rejects.write("sales", 2, []).name == "sales-2.ndjson"


@pytest.mark.slow
@pytest.mark.parametrize("form", ["rows", "columns", "file"])
def test_a_text_that_an_enum_does_not_have_is_rejected_alone(tmp_path: Path, form: str) -> None:
    file = tmp_path / "cars.csv"
    file.write_text("color;n\nr;1\nblue;2\ng;3\n")
    rows = [{"color": "r", "n": 1}, {"color": "blue", "n": 2}, {"color": "g", "n": 3}]
    table = Table("cars", columns={"color": "ENUM('r','g')", "n": "bigint"})
    with Database.open(tables=[table], rejects=tmp_path / "rejects") as database:
        if form == "file":
            with database.read_file(file, "csv", "cars") as insert:
                done = database.commit([insert], on_error="reject")
        else:
            insert = Insert("cars", rows if form == "rows" else pa.Table.from_pylist(rows))
            done = database.commit([insert], on_error="reject")
        assert done.rejected == 1
        assert database.query("FROM cars") == [("r", 1), ("g", 3)]
