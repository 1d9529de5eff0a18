"""Large files take quicker ways than small ones, and give the same table."""

from __future__ import annotations

import json
import random
import sys
import time
from collections.abc import Callable
from pathlib import Path

import duckdb
import pytest

from app_framework._internal.text import progress
from app_framework.database import Database, DatabaseLimits, Source, Table
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import FileFormat
from app_framework.files.parsing import json_lines, json_list, prepared_file
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile
from tests._internal.text.terminal import Terminal
from tests.examples import sample

LIMITS = DatabaseLimits(memory_limit=500_000_000)
VALUES = [
    *("1", "-0", "2.50", "1e5", "1E-7", "0.30000000000000004", "0.10000000000000001", "12345678901234567.89"),
    *("9007199254740993", "123456789012345678901", "true", "null", '""', '"12.50"', '"2024-02-29"', '"2024-02-30"'),
    *(r'"\u00e9\n\"\\"', r'"\ud83d\ude00"', r'"\ud800"', r'"a\u0000b"', '"é, 1.00000000000000001"', "[]", "[1.50]"),
    *(
        '["a", null]',
        '[1, "a"]',
        '{"b": 1}',
        '{"B": 2.5}',
        '{"b": {"c": "x"}}',
        "{}",
        "NaN",
        "1,",
        '1, "x": 2',
        '1, "Y": 2',
    ),
]
PAIRS = [(first, second) for first in ("1", "2.5", '"2024-01-05"', '["t"]', '{"b": 7}', "null") for second in VALUES]


def read(reader: FileReader, path: Path, written: FileFormat, **settings: object) -> tuple[object, bool]:
    """Return the types and rows of a file or its refusal, and whether Python has left its rows to the engine."""
    try:
        with reader.table([SourceFile(path, "a")], written, FileSettings(**settings), {}) as table:  # type: ignore[arg-type]
            columns = [(column.name, column.type) for column in table.columns]
            return (columns, table.cursor.rows(table.query)), not table.files[0].text.numbered
    except FileRefusedError as error:
        return str(error), False


@pytest.mark.parametrize("is_opened", [False, True])
@pytest.mark.parametrize(("usual", "late"), sample(5, PAIRS))
def test_the_engine_reads_json_lines_as_python_does(
    reader: FileReader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, usual: str, late: str, is_opened: bool
) -> None:
    monkeypatch.setattr(json_lines, "SAMPLE_OBJECTS", 3)
    path = tmp_path / "a.jsonl"
    path.write_text(f'{{"y": "é", "x": {usual}}}\n' * 5 + f'\n{{"x":{late},"é":1}}\n', encoding="utf-8")
    expected, _ = read(reader, path, "json", flatten=is_opened, convert_texts=is_opened)
    monkeypatch.setattr(json_lines, "BYTES_MIN", 0)
    found, is_direct = read(reader, path, "json", flatten=is_opened, convert_texts=is_opened)
    assert found == expected
    assert is_direct or late != "null" or usual == "null"


LAYOUTS = {
    "compact": lambda rows: json.dumps(rows, separators=(",", ":"), ensure_ascii=False),
    "spaced": json.dumps,
    "indented": lambda rows: json.dumps(rows, indent=2).replace("\n", "\r\n") + "\r\n",
    "a row on each line": lambda rows: "\ufeff[\n\t" + ",\n\t".join(map(json.dumps, rows)) + "\n]\n",
}


def read_both_ways(reader: FileReader, path: Path, text: str, monkeypatch: pytest.MonkeyPatch) -> tuple[object, bool]:
    """Check that a text gives the same as a large file and as a small one, and return that as `read` does."""
    path.write_bytes(text.encode())
    monkeypatch.setattr(json_lines, "SAMPLE_OBJECTS", 3)
    monkeypatch.setattr(json_list, "PIECE_BYTES", 331)
    monkeypatch.setattr(json_lines, "BYTES_MIN", 1 << 30)
    expected, _ = read(reader, path, "json", flatten=True)
    monkeypatch.setattr(json_lines, "BYTES_MIN", 0)
    found, is_direct = read(reader, path, "json", flatten=True)
    assert found == expected
    return found, is_direct


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_engine_reads_a_list_of_objects(
    reader: FileReader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, layout: str
) -> None:
    rows = [{"id": row, "city": "Köln\n", "lines": [{"n": 1.5}, {"n": row + 0.5}]} for row in range(200)]
    rows[100] = {"id": 100, "late": True, "city": None}
    found, is_direct = read_both_ways(reader, tmp_path / "a.json", LAYOUTS[layout](rows), monkeypatch)
    assert is_direct
    assert "(199, 'Köln\\n', [{'n': 1.5}, {'n': 199.5}], None)]" in str(found)


@pytest.mark.parametrize(
    "end",
    [
        *('{"x":"},{"}]', '{"x":"a\nb"}]', '{"y":1\n2}]', '{"x":"a"}', '{"x":"a"},]', '{"x":"a"}] 1', '{"x":"a",}]'),
        *('{"x":"a"}{"x":"a"}]', '{"x":"a"} , {"x":"b"}]', "null]", "]", '{"x":"a"}]]', '{"x":"a","x":"b"}]'),
    ],
)
def test_an_odd_end_of_a_large_list_has_the_same_effect_as_in_a_small_one(
    reader: FileReader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    read_both_ways(reader, tmp_path / "a.json", "[" + '{"x":"a","y":1},' * 50 + end, monkeypatch)


@pytest.mark.parametrize("second", ['{"x":1,"y":[{"z":1}]}', '{"y":[{"z":1}],"x":1}'])
@pytest.mark.parametrize("late", ['{"x":1,"x":2}', '{"y":[{"z":1,"z":2}]}', '{"x":2}'])
def test_the_last_value_of_a_repeated_name_counts_in_large_files_too(
    reader: FileReader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, second: str, late: str
) -> None:
    text = f'{{"x":1,"y":[{{"z":1}}]}}\n{second}\n' * 5 + late
    _, is_direct = read_both_ways(reader, tmp_path / "a.jsonl", text, monkeypatch)
    assert is_direct == (late == '{"x":2}')


@pytest.mark.parametrize(("encoding", "end"), [("utf-8-sig", "\r\n"), ("utf-16", "\n"), ("utf-16-be", "\n")])
def test_the_engine_reads_the_rows_between_titles_and_footers(
    reader: FileReader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str, end: str
) -> None:
    lines = ['Report of 5" disks', "", "city;n", *(f'"Köln; {row}";{row},5' for row in range(30)), "", "by me", ";"]
    path = tmp_path / "a.csv"
    path.write_bytes(end.join(lines).encode(encoding))
    expected, _ = read(reader, path, "csv", skip_last_rows=1, encoding=encoding)
    assert "('Köln; 29', 29.5)]" in str(expected)
    monkeypatch.setattr(prepared_file, "COPIED_BYTES_MIN", 0)
    assert read(reader, path, "csv", skip_last_rows=1, encoding=encoding) == (expected, True)


def test_a_load_moves_a_bar_to_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bars: list[str] = []
    begin_stage = progress.ProgressBar.begin_stage

    def recorded(bar: progress.ProgressBar, start: float, end: float, done: Callable[[], float] = float) -> None:
        begin_stage(bar, start, end, done)
        bars.append(bar.bar())

    monkeypatch.setattr(sys, "stderr", Terminal())
    monkeypatch.setattr(progress.ProgressBar, "begin_stage", recorded)
    for name in "ab":
        (tmp_path / f"{name}.csv").write_text(f"city,n\n{name},1\n")
    with Database.open(tables=[Table("t", Source.of(csv=str(tmp_path / "*.csv")))]):
        pass
    assert bars == sorted(bars, reverse=True)
    assert (bars[0], bars[1], bars[-1]) == (f"[{'-' * 20}]   0% ", f"[###{'-' * 17}]  17% ", f"[{'#' * 20}] 100% ")


def seconds(work: Callable[[], object]) -> float:
    begin = time.process_time()
    work()
    return time.process_time() - begin


@pytest.mark.acceptance
@pytest.mark.parametrize("written", ["json", "csv"])
def test_a_load_takes_at_most_four_times_the_processor_time_of_duckdb(tmp_path: Path, written: str) -> None:
    draw, path = random.Random(1), tmp_path / f"a.{written}"
    rows = [
        {"id": row, "day": f"2024-03-{row % 28 + 1:02}", "city": f"c{row % 500}", "price": draw.randrange(9999) / 100}
        for row in range(500_000)
    ]
    lines = map(json.dumps, rows) if written == "json" else (",".join(map(str, row.values())) for row in rows)
    path.write_text("Sales\n\nid,day,city,price\n" * (written == "csv") + "\n".join(lines))

    def load() -> None:
        with Database.open(tables=[Table("t", Source.of(**{written: path}))], limits=LIMITS) as database:  # type: ignore[arg-type]
            assert database.query("SELECT count(*) FROM t") == [(len(rows),)]

    def load_directly() -> None:
        with duckdb.connect() as connection:
            connection.execute(f"CREATE TABLE t AS FROM read_{written}('{path}'{', skip = 2' * (written == 'csv')})")

    ours, theirs = zip(*((seconds(load), seconds(load_directly)) for _ in range(3)), strict=True)
    assert min(ours) < 4 * min(theirs)
