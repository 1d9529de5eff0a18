"""The table in a text file is found where the whole file proves it. Otherwise the message names the setting."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.errors import FileRefusedError
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile
from tests.examples import sample


def read(
    reader: FileReader, folder: Path, content: str, declared: dict[str, str] | None = None, **settings: object
) -> tuple[list[str], list[object]] | str:
    """Return the columns and rows of a file, or the sentence with which it is refused."""
    (folder / "a.csv").write_text(content, encoding="utf-8")
    types = {name: DataType.parse(kind) for name, kind in (declared or {}).items()}
    given = FileSettings(**settings)  # type: ignore[arg-type]
    try:
        with reader.table([SourceFile(folder / "a.csv", "a.csv")], "csv", given, types) as table:
            return [column.name for column in table.columns], list(table.cursor.rows(table.query))
    except FileRefusedError as error:
        return str(error)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "names", "first"),
    [
        ("Sales,,\nYear:,2024,\nid,name,v\n1,a,2\n2,b,3\n", "id name v", (1, "a", 2)),
        ('"Account";"DE00"\n"As of";"1,5 €"\n\n"Day";"Text";"Sum"\n31.12.2024;x;"1,5"\n', "Day Text Sum", ...),
        ("Sales, 2024\nid;city;price\n1;Graz;2,5\n", "id city price", (1, "Graz", 2.5)),
        ("id;city;price\n1;Graz, old;2,5\n2;Wien, new;3,5\n", "id city price", (1, "Graz, old", 2.5)),
        ("id;city;1;2\n7;Graz;5;6\n", "id city 1 2", (7, "Graz", 5, 6)),
        ("city;31.12.2024;01.01.2025\nGraz;5;6\n", "city 31.12.2024 01.01.2025", ("Graz", 5, 6)),
        ("price\n3,50\n7,25\n12\n", "price", (3.5,)),
        ("note\nyes, but\nno\nso, so, so\n", "note", ("yes, but",)),
        ("1,Graz,2.5\n2,Wien,3.5\n3,Graz,4.5\n", "column0 column1 column2", (1, "Graz", 2.5)),
    ],
)
def test_a_table_is_found_by_the_values_below_its_names(
    reader: FileReader, tmp_path: Path, content: str, names: str, first: object
) -> None:
    found = read(reader, tmp_path, content)
    assert not isinstance(found, str), found
    assert found[0] == names.split()
    assert first in (..., found[1][0])


@pytest.mark.parametrize(
    ("content", "line", "settings", "count"),
    [
        ("city;1;2\nGraz;5;6\nWien;7;8\n", 1, {"header": True}, 2),
        ("Graz,5\nWien,7\n", 1, {"header": False}, 2),
        ("10;20;30\n5;6;7\n", 1, {"header": True}, 1),
        ("name\nMeier, Anna\nHuber, Max\n", 2, {"delimiter": "\t"}, 2),
        ("people\nname,city\nAnna,Graz\n", 2, {"skip_rows": 1}, 1),
        ("a 2024;north;euro\nid;city;sum\n1;Graz;5\n2;Wien;6\n", 2, {"skip_rows": 1}, 2),
        (";2023;;2024;\ncity;a;b;a;b\nGraz;1;2;3;4\n", 2, {"skip_rows": 1}, 1),
        ("a;b;c\n1;x;1,5\n2;y;2,5\n3;z;3,5\n4;x; y;4,5\n", 5, {"quote": "none", "header": ("a", "b", "c", "d")}, ...),
        ("id,city\n1,Graz\n-- the second day\n2,Wien\n", 3, {"comment": "--"}, 2),
        ("id,city\n1,Graz\n# then, Wien\n2,Wien\n", 3, {"comment": "#"}, 2),
        ("id,city\n1,Graz\n#then,Wien\n2,Wien\n", 3, {"comment": "none"}, 3),
        ("day,city\nMonday,Graz\n// then, Wien\nFriday,Wien\n", 3, {"comment": "//"}, 2),
        ("city,note\nWien,a\nGraz,b\nUlm,c\n#", 5, {"skip_last_rows": 1}, 3),
        ("3,50\n7,25\n12,00\n", 1, {"delimiter": ";"}, 3),
        ("3,50\n7,25\n12,00\n", 1, {"delimiter": ","}, 3),
        ("id,city\n1,Graz\n2,Wien\n\nTotal\nmade by the till\n", 5, {"skip_last_rows": 2}, 2),
        ("Shop;Graz\nitem;sold\ntea;5\ncup;6\n", 2, {"skip_rows": 1}, 2),
        ("Sales;of;31.12.2024\ncity;item;sold\nGraz;tea;5\nWien;cup;6\n", 2, {"skip_rows": 1}, 2),
        ("city;item;sold\nGraz;tea;5\nWien;cup;6\nAll;;11\n", 4, {"skip_last_rows": 1}, 2),
        ("city;item;sold\nGraz;tea;5\nWien;cup;6\nAll;;11\n", 4, {"skip_last_rows": 0}, 3),
        (";city;paid\n1;Graz;1,5 €\n2;Wien;2,5 €\n;;4 €\n", 4, {"skip_last_rows": 1}, 2),
        ("city;item;sold\nGraz;tea;5\nWien;cup;6\nSumme:;;11\n;;\nby the till;;\n", 6, {"skip_last_rows": 1}, 2),
        ("id;sold\n1;5\n2;6\n;11\n", 4, {"skip_last_rows": 1}, 2),
        ("city;sold\nGraz;5\nWien;6\nTotal;11\nAverage;5,5\n", 4, {"skip_last_rows": 2}, 2),
        ("city;item;sold\nGraz;tea;5\nWien;cup;6\nmade by the till;;\n", 4, {"skip_last_rows": 1}, 2),
        ("city;item;sold\nGraz;tea;5\n;;\nitem;price;\ntea;3;\n", 4, {"skip_last_rows": 2}, 1),
        ("id;city;day\n1;Graz;1,5\n2;Wien;1,5;x\n", 3, {"quote": "none"}, ...),
        ('id\ttitle\n1\t"Hello" again\n2\tTea\n', 2, {"quote": "none"}, 2),
        ('id,note\n1,"says \\"hello\\", often"\n2,x\n', 2, {"escape": "\\"}, 2),
    ],
)
def test_a_file_that_may_be_read_in_two_ways_is_refused_with_the_setting(
    reader: FileReader, tmp_path: Path, content: str, line: int, settings: dict[str, object], count: object
) -> None:
    """And the setting reads it."""
    sentence = read(reader, tmp_path, content)
    assert isinstance(sentence, str), sentence
    assert f"line {line}: " in sentence
    if count is ...:
        assert "needs quotes" in sentence
        return
    assert f"`{next(iter(settings)).replace('_', '-')}: " in sentence
    found = read(reader, tmp_path, content, **settings)
    assert not isinstance(found, str), found
    assert len(found[1]) == count


@pytest.mark.parametrize(
    "content",
    [
        "city;sold\nGraz;1\nWien;2\nLinz;3\n",  # the last number is the sum of the others by chance
        "city;item;sold\nGraz;tea;5\nWien;cup;6\nLinz;;\n",
        "city;sold\nGraz;1\n\nWien;2\n\nLinz;\n",
        "street;house\nMain;12a\nElm;14\nOak;7\n",
        "tag,count\n#tea,x\n#cup,y\n#pot,z\n",
        'street,city\n"# 5, Main",Graz\nElm 5,Wien\nOak 7,Linz\n',
    ],
)
def test_rows_that_only_look_like_titles_and_sums_are_data(reader: FileReader, tmp_path: Path, content: str) -> None:
    found = read(reader, tmp_path, content)
    assert not isinstance(found, str), found
    assert len(found[1]) == 3


@pytest.mark.slow
@pytest.mark.parametrize("above", ["", "Sales of the year\n\n"])
@pytest.mark.parametrize(
    ("blank", "settings"), [("-;-", {}), ("NA;", {}), (" ; ", {}), ("x;x", {"null_values": ("x",)}), ("\t;", {})]
)
def test_rows_without_values_are_left_out(
    reader: FileReader, tmp_path: Path, above: str, blank: str, settings: dict[str, object]
) -> None:
    assert read(reader, tmp_path, f"{above}a;b\n1;2\n{blank}\n3;4\n", **settings) == (["a", "b"], [(1, 2), (3, 4)])


AMOUNTS_AND_DATES: list[tuple[list[str], object]] = [
    (["1.234,50 €", "2,00 €"], 1234.5),
    (["12,5%", "0%"], 0.125),
    (["12,50-", "3,00"], -12.5),
    (["(12,50)", "3,00"], -12.5),
    (["1 234,50", "3,00"], 1234.5),
    (["CHF 1'234.50", "CHF 3.00"], 1234.5),
    (["5", " ", "7"], 5),
    (["5", "NA", "7"], 5),
    (["31.12.24", "01.01.25"], "2024-12-31"),
    (["5 €", "5 $"], "5 €"),
    (["+43664123456", "+43664123457"], "+43664123456"),
    (["555 123 456", "555 123 457"], "555 123 456"),
    (["3.11.12", "3.9.14"], "3.11.12"),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "values", "expected"),
    sample(len(AMOUNTS_AND_DATES) + 5, [(before, *each) for before in (0, 1_050) for each in AMOUNTS_AND_DATES]),
)
def test_amounts_and_dates_are_read_as_people_write_them(
    reader: FileReader, tmp_path: Path, values: list[str], expected: object, before: int
) -> None:
    """Also if the first of them comes late, and if the column has the type of an earlier load."""
    fill = [values[-1]] * before
    content = "v;n\n" + "".join(f"{value};1\n" for value in [*fill, *values])
    found = read(reader, tmp_path, content)
    assert not isinstance(found, str), found
    assert found[1][before] in ((expected, 1), (pytest.approx(expected), 1)) or str(found[1][before][0]) == expected  # type: ignore[index]
    kind = (
        "text"
        if isinstance(expected, str) and "-" not in expected
        else "date"
        if isinstance(expected, str)
        else "double"
    )
    assert read(reader, tmp_path, content, {"v": kind}) == found


def test_a_declared_type_leaves_clear_what_was_clear(reader: FileReader, tmp_path: Path) -> None:
    content = "city;sold;price\nHamm;1.200;12,5\nBonn;2.300;7,25\n"
    assert read(reader, tmp_path, content, {"price": "double"}) == read(reader, tmp_path, content)


@pytest.mark.parametrize(
    ("content", "declared", "setting"),
    [
        ('city,sold\nGraz,"6,718"\nWien,"12,426"\n', {}, "decimal"),
        ("id,day\n1,03/04/24\n", {}, "date-format"),
        ("id,day\n1,31DEC2024\n", {"day": "date"}, "date-format"),
    ],
)
def test_an_ambiguous_column_names_its_setting(
    reader: FileReader, tmp_path: Path, content: str, declared: dict[str, str], setting: str
) -> None:
    assert f"`{setting}: " in str(read(reader, tmp_path, content, declared))


def test_without_a_header_two_whole_numbers_are_two_columns(reader: FileReader, tmp_path: Path) -> None:
    found = read(reader, tmp_path, "1,2\n3,40\n\n", header=False)
    assert found[1] == [(1, 2), (3, 40)]
    assert "`delimiter: " in read(reader, tmp_path, "1,2\n3,05\n", header=False)
    assert "`delimiter: " in read(reader, tmp_path, "1,2\n3\n", header=False)
