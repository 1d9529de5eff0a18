"""A CSV file is read as it was meant, or refused with the place and the setting that decides."""

from __future__ import annotations

from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path

import pytest

from app_framework._internal.tabular.datatype import DataType
from app_framework.database import Database, ModelError, Source, Table
from app_framework.database.loading.file_description import describe_file
from app_framework.files.errors import FileRefusedError
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile

pytestmark = pytest.mark.slow

LATE = 1_050
"""So many rows are more than those from which types are guessed first."""


def rows(folder: Path, content: str | bytes, columns: dict[str, str] | None = None, **settings: object) -> list[object]:
    """Return the rows of a table that is loaded from a file, or the sentence with which the file is refused."""
    file = folder / "sales.csv"
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    source = Source.of(csv=file, settings=FileSettings(**settings))  # type: ignore[arg-type]
    try:
        with Database.open(tables=[Table("sales", source, columns=columns or {})]) as database:
            return database.query("SELECT * FROM sales")
    except ModelError as error:
        (problem,) = error.problems
        return [problem.message.partition("sales.csv")[2] or problem.message]


def read(
    reader: FileReader, folder: Path, content: str | bytes, columns: dict[str, str] | None = None, **settings: object
) -> list[object]:
    """Return the same as `rows`, without a database."""
    file, given = folder / "sales.csv", FileSettings(**settings)  # type: ignore[arg-type]
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    declared = {name: DataType.parse(kind) for name, kind in (columns or {}).items()}
    try:
        with reader.table([SourceFile(file, "sales.csv")], "csv", given, declared) as table:
            return list(table.cursor.rows(table.query))
    except FileRefusedError as error:
        return [str(error)]


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("semicolons", "id;city\n1;Graz\n2;Wien\n"),
        ("tabs", "id\tcity\n1\tGraz\n2\tWien\n"),
        ("a line that names the separator", "sep=;\r\nid;city\r\n1;Graz\r\n2;Wien\r\n"),
        ("a space after each comma", "id, city\n1, Graz\n2, Wien\n"),
        ("a separator at the end of each line", "id,city,\n1,Graz,\n2,Wien,\n"),
        ("a separator at the end of each row of values", "id,city\n1,Graz,\n2,Wien,\n"),
        ("titles above the header", "Sales of 2024\n\nid,city\n1,Graz\n2,Wien\n"),
        ("lines without values", "id,city\n\n1,Graz\n,\n2,Wien\n,,\n"),
        ("mixed line ends", "id,city\r\n1,Graz\n2,Wien\r\n"),
        ("old line ends", "id,city\r1,Graz\r2,Wien\r"),
        ("no last line end", "id,city\n1,Graz\n2,Wien"),
        ("single quotes", "'id','city'\n'1','Graz'\n'2','Wien'\n"),
        ("a byte-order mark", b"\xef\xbb\xbfid,city\n1,Graz\n2,Wien\n"),
        ("UTF-16", "id\tcity\r\n1\tGraz\r\n2\tWien\r\n".encode("utf-16")),
    ],
)
def test_the_same_rows_in_other_dialects_are_the_same_rows(
    reader: FileReader, tmp_path: Path, name: str, content: str | bytes
) -> None:
    assert read(reader, tmp_path, content) == [(1, "Graz"), (2, "Wien")]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        (["50667"] * LATE + ["04007"], "04007"),
        (["1"] * LATE + ["1.75"], 1.75),
        (["2024-01-05"] * LATE + ["soon"], "soon"),
        (["10-11-12", "09-08-07"], "09-08-07"),
        (["01/05/2024"] * LATE + ["01/13/2024"], date(2024, 1, 13)),
        (["1", "9223372036854775807"], 9223372036854775807),
        (["1", "9223372036854775808"], Decimal(9223372036854775808)),
        (["1.5", "12345678901234.56789"], Decimal("12345678901234.56789")),
        (["1.5", "0.30000000000000004"], 0.30000000000000004),
        (["1.5e-05", "2.5E+10"], 2.5e10),
        (["1.5e+10", "9007199254740993"], Decimal(9007199254740993)),
        (["2.500000000000000000e+00", "1.500000000000000000e-05"], 1.5e-05),
        (["1E5", "2E5"], "2E5"),
        (["+43 1", "+5"], "+5"),
        (["true", "FALSE"], False),
        (["T", "F"], "F"),
        (["30.02.2024", "01.02.2024"], "01.02.2024"),
        (["30.01.2024", "01.02.2024"], date(2024, 2, 1)),
        (["2024-01-05 10:30", "2024-01-05T11:00:30"], datetime.fromisoformat("2024-01-05 11:00:30")),
        (["3/4/2024 5:06 PM", "12/31/2024 1:00 AM"], datetime.fromisoformat("2024-12-31 01:00")),
        (["12:30", "23:59:59"], time(23, 59, 59)),
        (["192.168.100.200", "192.168.100.201"], "192.168.100.201"),
    ],
)
def test_a_type_holds_for_all_values(reader: FileReader, tmp_path: Path, values: list[str], expected: object) -> None:
    """Whatever the first rows look like, the last one is what the file says."""
    content = "id,value\n" + "".join(f'{number},"{value}"\n' for number, value in enumerate(values))
    assert read(reader, tmp_path, content)[-1] == (len(values) - 1, expected)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("id;price\n1;2,50\n2;1.234,75\n", [(1, 2.5), (2, 1234.75)]),
        ("id;price\n1;2.50\n2;1,234.75\n", [(1, 2.5), (2, 1234.75)]),
        ("id;price\n1;0.125\n2;1.200\n", [(1, 0.125), (2, 1.2)]),
        ("id;price;tax\n1;1.200;0,5\n", [(1, 1200.0, 0.5)]),
    ],
)
def test_the_decimal_sign_is_recognised_where_only_one_is_possible(
    reader: FileReader, tmp_path: Path, content: str, expected: list[object]
) -> None:
    assert read(reader, tmp_path, content) == expected


@pytest.mark.parametrize(
    ("content", "columns", "sentence"),
    [
        ("id,city\n1,Graz\n2,Wien, Neubau\n", {}, (", line 3: it has 3 values, the header 2: 2,Wien, Neubau."
         " A value that contains the separator needs quotes")),
        ("city,note\nGraz,x\nWien,y,z\n", {}, (", line 3: it has 3 values, the header 2: Wien,y,z."
         " A value that contains the separator needs quotes")),
        ("id,city\n1,Graz\n2\n", {}, (", line 3: it has 1 value, the header 2: 2."
         " Set `skip-last-rows: 1` if the table ends above it")),
        ("id,city\n1,Graz\nid,city,note\n2,Wien,x\n", {}, (", line 3: it has 3 values, the header 2: id,city,note."
         " A value that contains the separator needs quotes")),
        ('id,city\n1,"Graz\n2,Wien\n', {}, (', line 2: a value begins with " and never ends.'
         ' Set `quote: none` if " is part of the text')),
        ("", {}, ": the file has no rows"),
        (
            "region,2023,2024\nNorth,1,2\n",
            {},
            (", line 1: `region, 2023, 2024` may name the columns or be a row of values."
            " Set `header: true` or `header: false`"),
        ),
        ("id,price\n1,1.255\n", {"price": "decimal(8,2)"}, (
            ", line 2, column 'price': '1.255' has more than 2 decimal places")),
        ("id,n\n\n1,2.0\n2,2.5\n", {"n": "int"}, ", line 4, column 'n': '2.5' is not an int32"),
        ("id,day\n1,soon\n2,NA\n", {"day": "date"}, (
            ", column 'day': 'soon' is not written like a date that can be recognised."
            ' Set `date-format`, such as `date-format: "%d.%m.%Y"`')),
    ],
)  # fmt: skip
def test_what_is_wrong_is_reported_with_its_line(
    tmp_path: Path, content: str | bytes, columns: dict[str, str], sentence: str
) -> None:
    assert rows(tmp_path, content, columns) == [sentence]


@pytest.mark.parametrize(
    ("content", "columns", "choices"),
    [
        ("id;price\n1;1.200\n2;2.300\n", {}, {'decimal: "."': (1, 1.2), 'decimal: ","': (1, 1200.0)}),
        (
            "id,day\n1,01/05/2024\n",
            {},
            {'date-format: "%d/%m/%Y"': (1, date(2024, 5, 1)), 'date-format: "%m/%d/%Y"': (1, date(2024, 1, 5))},
        ),
        (
            "id,day\n1,05-06-07\n",
            {"day": "date"},
            {'date-format: "%d-%m-%y"': (1, date(2007, 6, 5)), 'date-format: "%y-%m-%d"': (1, date(2005, 6, 7))},
        ),
    ],
)
def test_an_ambiguous_value_is_refused_with_the_settings_that_decide(
    reader: FileReader, tmp_path: Path, content: str, columns: dict[str, str], choices: dict[str, object]
) -> None:
    """Each of the settings that the sentence names is one that works."""
    (sentence,) = read(reader, tmp_path, content, columns)
    for choice, first in choices.items():
        assert f"`{choice}`" in str(sentence)
        name, _, value = choice.partition(": ")
        assert read(reader, tmp_path, content, columns, **{name.replace("-", "_"): value.strip('"')})[0] == first


def test_settings_say_what_a_file_does_not(tmp_path: Path) -> None:
    content = "exported by till 7\n1|-|M\xe1laga\n".encode("windows-1252")
    settings = {"header": ("id", "n", "city"), "skip_rows": 1, "null_values": ("-",), "encoding": "windows-1252"}
    assert rows(tmp_path, content, **settings) == [(1, None, "M\xe1laga")]


def test_a_point_between_thousands_is_no_decimal_sign(tmp_path: Path) -> None:
    """Commas separate the values of this file, so a decimal comma is in quotes."""
    assert rows(tmp_path, 'id,price\n1,"1.234,5"\n2,1.000\n', thousands=".") == [(1, 1234.5), (2, 1000.0)]
    assert rows(tmp_path, "id,price\n1,1.5\n2,1.000\n", thousands=".") == [(1, "1.5"), (2, "1.000")]


def test_a_column_with_numbers_in_two_notations_is_text_and_the_description_says_why(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("id;price\n1;1.5\n2;1,5\n")
    (_, price) = describe_file(tmp_path / "a.csv", "csv", FileSettings(), first=1).columns
    assert (price.type.name, price.note) == ("string", "text although '1,5' and '1.5' may be numbers")


@pytest.mark.parametrize("values", [["5,- €", "7,- €"], ["2024-12-31", "Dec 31, 2024"], ["1", "2", "3", "x"]])
def test_the_log_names_the_values_that_make_a_column_text(
    tmp_path: Path, values: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    assert len(rows(tmp_path, "id;value\n" + "".join(f"1;{value}\n" for value in values))) == len(values)
    assert "column 'value' is text" in caplog.text
    assert values[-1] in caplog.text


def test_declared_columns_take_their_usual_notations(tmp_path: Path) -> None:
    """Two digits of a year, compact dates and midnights are dates where the column says so."""
    types = {"a": "date", "b": "date", "c": "date", "n": "int", "x": "decimal(6,2)"}
    content = "a;b;c;n;x\n31.12.24;20241231;2024-12-31 00:00:00;1.0;1,5\n"
    assert rows(tmp_path, content, types) == [(*[date(2024, 12, 31)] * 3, 1, Decimal("1.50"))]


def test_columns_of_several_files_are_matched_by_name_and_share_a_type(tmp_path: Path) -> None:
    """Each file in its own dialect; a declared column that one does not have is null there."""
    (tmp_path / "1.csv").write_text("id,value\n1,5\n")
    (tmp_path / "2.csv").write_text("value;ID;more\n1.5;2;x\n")
    with Database.open(
        tables=[Table("t", Source.of(csv=str(tmp_path / "*.csv")), columns={"more": "text"})]
    ) as database:
        assert database.query("SELECT id, value, more FROM t ORDER BY id") == [(1, 5.0, None), (2, 1.5, "x")]


@pytest.mark.parametrize(
    ("odd", "reason"),
    [
        ("Graz,7\nGraz,8\n", "b.csv: it has none of the columns of"),
        ("city,pieces\nGraz,7\n", "b.csv, column 'sold': there is no such column"),
    ],
)
def test_the_file_of_a_pattern_with_other_columns_is_named(tmp_path: Path, odd: str, reason: str) -> None:
    for name in ("a", "c"):
        (tmp_path / f"{name}.csv").write_text(f"city,sold\n{name},5\n")
    (tmp_path / "b.csv").write_text(odd)
    (tmp_path / "~$a.csv").write_bytes(b"\x05owner\0")
    with (
        pytest.raises(ModelError) as refused,
        Database.open(tables=[Table("t", Source.of(csv=str(tmp_path / "*.csv"), where="sold > 0"))]),
    ):
        pass
    assert reason in str(refused.value)


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_folders_below_a_pattern_are_columns(tmp_path: Path, suffix: str) -> None:
    """Not those above it, and not where the files have the column themselves."""
    import duckdb

    for zone in ("04", "11"):
        folder = tmp_path / "year=2024" / f"zone={zone}" / "id=9"
        folder.mkdir(parents=True)
        duckdb.sql("SELECT 1 AS id, 2 AS n").write_csv(str(folder / "a.csv"))
        duckdb.sql("SELECT 1 AS id, 2 AS n").write_parquet(str(folder / "a.parquet"))
    source = Source.of(**{suffix: str(tmp_path / "year=2024" / "*" / "*" / f"*.{suffix}")})  # type: ignore[arg-type]
    with Database.open(tables=[Table("t", source)]) as database:
        assert list(database.tables["t"].columns) == ["id", "n", "zone"]
        assert database.query("SELECT * FROM t ORDER BY zone") == [(1, 2, "04"), (1, 2, "11")]


def test_a_line_without_values_is_no_row_in_a_folder_with_a_value(tmp_path: Path) -> None:
    (tmp_path / "year=2024").mkdir()
    (tmp_path / "year=2024" / "a.csv").write_text("id,n\n1,2\n,\n")
    with Database.open(tables=[Table("t", Source.of(csv=str(tmp_path / "year=*" / "a.csv")))]) as database:
        assert database.query("SELECT * FROM t") == [(1, 2, 2024)]


def test_a_file_is_taken_by_its_name_whatever_signs_are_in_it(tmp_path: Path) -> None:
    for name, value in (("a[1].csv", 1), ("a1.csv", 2), ("a*.csv", 3)):
        (tmp_path / name).write_text(f"id,value\n{value},x\n")
    with Database.open(tables=[Table("t", Source.of(csv=str(tmp_path / "a[[]1[]].csv")))]) as database:
        assert database.query("SELECT id FROM t") == [(1,)]


@pytest.mark.parametrize("after", [2, LATE])
@pytest.mark.parametrize("declared", [{}, {"number": "bigint", "share": "double", "day": "date", "code": "text"}])
def test_words_for_missing_values_are_texts_only_among_texts(
    reader: FileReader, tmp_path: Path, after: int, declared: dict[str, str]
) -> None:
    """Also if the first of them comes late. `null-words: false` makes them texts."""
    values = ["number,share,day,code", *["7,0.5,2024-12-31,DE"] * after, "NA,nan,N/A,NA"]
    content = "\n".join(values)
    found = read(reader, tmp_path, content, declared, null_words=True)
    assert found[0] == (7, 0.5, date(2024, 12, 31), "DE")
    assert found[-1] == (None, None, None, "NA")
    if not declared:
        assert read(reader, tmp_path, content, null_words=False)[0] == ("7", 0.5, "2024-12-31", "DE")


def test_a_column_of_such_words_only_stays_as_it_is(tmp_path: Path) -> None:
    assert rows(tmp_path, "a,b\nNA,1\n-,2\n", null_words=True) == [("NA", 1), ("-", 2)]


@pytest.mark.parametrize("text", ["-0", "007", "+1", "1.0", "1e3", " 12 ", "0x1F", "9223372036854775808", "1_000", ""])
def test_one_value_late_in_the_file_decides_like_an_early_one(reader: FileReader, tmp_path: Path, text: str) -> None:
    """All rows are checked by the engine, the first ones by Python."""
    found = read(reader, tmp_path, "\n".join(["early,late,x", f"{text},5,x", *["5,5,x"] * LATE, f"5,{text},x"]))
    early, late, _ = zip(*found, strict=True)  # type: ignore[misc]
    assert early == late[::-1]


def test_a_long_text_is_read_whole(tmp_path: Path) -> None:
    text = "a line of text\n" * 200_000
    assert rows(tmp_path, f'id,note\n1,x\n2,"{text}"\n') == [(1, "x"), (2, text)]


def test_many_columns_are_read_like_few(tmp_path: Path) -> None:
    """Their values are checked with other queries. The last row has the values that decide."""
    early = ["1", "1.5", "2024-12-31", "31.12.2024", "x", "true", "", '"1,200"', "7", "10:30"]
    late = ["2", "n/a", "2024-01-05", "05.01.2024", "04007", "false", "", '"3,400"', "code", " 11:45"]
    found = []
    for times in (1, 11):
        names = [f"c{place}" for place in range(len(early) * times)]
        lines = [names, *[early * times] * LATE, late * times]
        (tmp_path / f"{times}.csv").write_text("\n".join(map(",".join, lines)))
        with Database.open(tables=[Table("t", Source.of(csv=tmp_path / f"{times}.csv"))]) as database:
            types = [column.type for column in database.tables["t"].columns.values()]
            found.append((types[:10], database.query("SELECT * FROM t")[-1][:10]))
            assert types == types[:10] * times
    assert found[0] == found[1]
    assert found[0][1][:3] == (2, None, date(2024, 1, 5))


def test_many_small_files_are_read_like_few(tmp_path: Path) -> None:
    """Also if one has no line end, another separator or a byte-order mark. The file with an error is named."""
    for number in range(30):
        (tmp_path / f"{number:02}.csv").write_text(f'id,text\n{number},"a,\nb"\n')
    (tmp_path / "03.csv").write_text("id,text\n3,x")
    (tmp_path / "04.csv").write_text("id;text\n4;x\n")
    (tmp_path / "05.csv").write_bytes(b"\xef\xbb\xbfid,text\r\n5,x\r\n")
    table = Table("t", Source.of(csv=str(tmp_path / "*.csv")))
    with Database.open(tables=[table]) as database:
        texts = database.query("SELECT id, text FROM t ORDER BY id")
    assert texts == [(number, "x" if number in (3, 4, 5) else "a,\nb") for number in range(30)]
    for number in (7, 9):
        (tmp_path / f"{number:02}.csv").write_text(f'id,text\n{number},"x\n')
    with pytest.raises(ModelError, match=r"07.csv, line 2"):
        Database.open(tables=[table])
