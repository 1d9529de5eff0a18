"""JSON is read with every digit, whether it is a list, lines of objects or an envelope around them."""

from __future__ import annotations

from collections.abc import Callable
from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest

from app_framework.database import Database, Source, Table
from app_framework.files.errors import FileRefusedError
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

ROW = ", or declare its `columns` if the object is a row"
NO_ROW = (
    ": it is one object, with objects or lists in 'id' and 'city', and not a row."
    " Write a list with one object for each row"
)


Read = Callable[..., list[object]]


@pytest.fixture
def rows(reader: FileReader, tmp_path: Path) -> Read:
    """Return a function for the rows of a file, or the sentence with which the file is refused."""

    def read(content: str | bytes, **settings: object) -> list[object]:
        file, given = tmp_path / "sales.json", FileSettings(**settings)  # type: ignore[arg-type]
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        try:
            with reader.table([SourceFile(file, "sales.json")], "json", given, {}) as table:
                return list(table.cursor.rows(table.query))
        except FileRefusedError as error:
            return [str(error).partition("sales.json")[2].removesuffix(".")]

    return read


@pytest.mark.parametrize(
    "content",
    [
        '[{"id": 1, "city": "Graz"}, {"id": 2, "city": "Wien"}]',
        '{"id": 1, "city": "Graz"}\n\n{"id": 2, "city": "Wien"}\n',
        '{\n  "id": 1,\n  "city": "Graz"\n}\n{\n  "id": 2,\n  "city": "Wien"\n}',
        b'\xef\xbb\xbf[{"id": 1, "city": "Graz"}, {"city": "Wien", "id": 2}]',
        '[{"id": 1, "city": "Graz"}, {"id": 2, "city": "Wien"}]'.encode("utf-16"),
    ],
)
def test_objects_are_rows_in_every_shape(rows: Read, content: str | bytes) -> None:
    assert rows(content) == [(1, "Graz"), (2, "Wien")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("1", "2.5", 2.5),
        ("1", "1e5", 100_000.0),
        ("1", "12345678901234567.89", Decimal("12345678901234567.89")),
        ("1", "12345678901234567890", Decimal(12345678901234567890)),
        ('"1"', '"04007"', "04007"),
        ("1", '"x"', "x"),
        ('"2024-01-05"', '"2024-02-29"', date(2024, 2, 29)),
        ('"x"', '""', ""),
        ('"x"', "null", None),
        ("true", "false", False),
        ("[1]", "[2, 3]", [2, 3]),
        ("[1]", "[-2, 3]", [-2, 3]),
        ("[-1]", "[18446744073709551615]", [Decimal(18446744073709551615)]),
        ("[1]", "[2.5, 3]", [2.5, 3.0]),
        ('{"a": 1}', '{"a": 1.50}', {"a": 1.5}),
        ('{"a": 1.5}', '{"a": 9007199254740993}', {"a": Decimal(9007199254740993)}),
        ('{"a": [1.25, {"b": "1e5 \\" 7"}]}', '{"a": [9007199254740993]}', {"a": ["9007199254740993"]}),
        ("[1.5]", "[-9007199254740993]", [Decimal(-9007199254740993)]),
        ('{"a": 1.5e5}', '{"a": 9007199254740993}', '{"a": 9007199254740993}'),
        ('{"a": 1, "b": "x"}', '{"a": 2}', {"a": 2, "b": None}),
        ('{"a": 1}', '{"A": 2}', '{"A": 2}'),
        ('[1, "x"]', '["y", 2.5]', ["y", "2.5"]),
        ("[]", "[]", []),
    ],
)
def test_a_value_keeps_its_digits_and_its_kind(rows: Read, first: str, second: str, expected: object) -> None:
    """A text of digits is a text: JSON says so itself."""
    assert rows(f'[{{"x": {first}}}, {{"x": {second}}}]')[-1] == (expected,)


def test_names_with_the_same_letters_are_one_column(rows: Read) -> None:
    """An accent may be a sign of its own, as macOS writes it."""
    assert rows('[{"caf\u00e9": 1}, {"Cafe\u0301": 2}]') == [(1,), (2,)]


def test_objects_without_values_are_no_table(rows: Read) -> None:
    assert rows("[{}, {}]") == [": the objects have no values"]


def test_an_object_with_the_rows_in_it_is_refused_until_the_path_is_set(rows: Read) -> None:
    content = '{"meta": {"pages": [1]}, "result": {"items": [{"id": 1}, {"id": 2}]}}'
    assert rows(content, path="result.items") == [(1,), (2,)]
    assert rows(content, path="result") == [
        f": it is one object, with a list of 2 objects in 'items'. Set `path: result.items`{ROW}"
    ]
    assert rows(content, path="data") == [", line 1: `path` names 'data', and the object has meta, result"]


def test_names_that_differ_in_case_are_one_column(rows: Read) -> None:
    content = '[{"City": "Graz", "sold": 3}, {"city": "Wien", "Sold": 4}, {"CITY": "Linz"}]'
    assert rows(content) == [("Graz", 3), ("Wien", 4), ("Linz", None)]


def test_a_single_object_with_a_declared_column_is_a_row(tmp_path: Path) -> None:
    (tmp_path / "a.json").write_text('{"id": 1, "tags": []}')
    with Database.open(tables=[Table("a", Source.of(json=tmp_path / "a.json"), columns={"id": "bigint"})]) as database:
        assert database.query("SELECT * FROM a") == [(1, [])]


def test_the_last_page_of_a_response_may_be_empty(tmp_path: Path) -> None:
    (tmp_path / "1.json").write_text('{"data": [{"id": 1}], "next": 2}')
    (tmp_path / "2.json").write_text('{"data": [], "next": null}')
    source = Source.of(json=str(tmp_path / "*.json"), settings=FileSettings(path="data"))
    with Database.open(tables=[Table("sales", source)]) as database:
        assert database.query("SELECT * FROM sales") == [(1,)]


@pytest.mark.parametrize(
    ("content", "sentence"),
    [
        ('[{"id": 1},\n {"id": }]', ", line 2: it is not JSON: Expecting value"),
        ('[{"id": NaN}]', ", line 1: it is not JSON: NaN is not a valid JSON number"),
        ("[1, 2]", ": item 1 is not an object with a value for each column"),
        ('[{"city": "Graz"}, {"city": "\\ud800"}]', ": item 2 has a string with an unpaired surrogate"),
        ("[]", ": the file has no rows"),
        (
            '{"data": [], "next": null}',
            f": it is one object, with a list of 0 objects in 'data'. Set `path: data`{ROW}",
        ),
        (
            '{"answer": {"data": []}}',
            f": it is one object, with a list of 0 objects in 'data'. Set `path: answer.data`{ROW}",
        ),
        ('{"id": {"0": 1}, "city": {"0": "Graz"}}', NO_ROW),
        ('[{"id": 1}, {"id": 2, "ID": 3}]', ": item 2 has 'ID' in another letter case, too"),
    ],
)
def test_what_is_no_list_of_objects_is_refused(rows: Read, content: str, sentence: str) -> None:
    assert rows(content) == [sentence]


@pytest.mark.parametrize("settings", [{"decimal": ","}, {"thousands": "."}, {"decimal": ",", "thousands": "."}])
def test_numbers_do_not_depend_on_the_notation_of_texts(rows: Read, settings: dict[str, str]) -> None:
    """A table may receive German CSV files and JSON."""
    assert rows('[{"price": 1.5}, {"price": 1234.25}]', **settings) == [(1.5,), (1234.25,)]
