"""UTF-8 and byte order marks need no setting. Any other encoding is named by the user, and never guessed."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from app_framework.database import Database, ModelError, Source, Table
from app_framework.files.settings import FileSettings


def load(folder: Path, *contents: bytes, encoding: str = "") -> list[tuple[object, ...]]:
    for number, content in enumerate(contents):
        (folder / f"{number}.csv").write_bytes(content)
    source = Source.of(csv=str(folder / "*.csv"), settings=FileSettings(encoding=encoding))
    with Database.open(tables=[Table("cities", source)], inline=True) as database:
        return [*database.query("SELECT city, n FROM cities ORDER BY n")]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_utf_8_and_byte_order_marks_need_no_setting(tmp_path: Path, encoding: str) -> None:
    assert load(tmp_path, "city;n\nKöln;1\n".encode(encoding)) == [("Köln", 1)]


@pytest.mark.parametrize(
    ("city", "encoding"),
    [
        ("Москва", "windows-1251"),
        ("Graz", "utf-16-le"),
        *(
            pytest.param(*case, marks=pytest.mark.slow)
            for case in [
                ("Málaga", "windows-1252"),
                ("Łódź", "windows-1250"),
                ("Αθήνα", "windows-1253"),
                ("دبي", "windows-1256"),
                ("東京", "cp932"),
                ("北京", "gb18030"),
                ("臺北", "cp950"),
                ("서울", "cp949"),
                ("Graz", "utf-16-be"),
            ]
        ),
    ],
)
def test_the_refusal_offers_the_right_encoding_among_others(tmp_path: Path, city: str, encoding: str) -> None:
    content = f"city;n\n{city};1\n".encode(encoding)
    with pytest.raises(ModelError) as refused:
        load(tmp_path, content)
    offered = re.findall("`encoding: ([^`]+)`", str(refused.value))
    assert encoding in offered
    assert len(offered) > 1
    assert load(tmp_path, content, encoding=encoding) == [(city, 1)]


def test_the_refusal_names_the_line(tmp_path: Path) -> None:
    with pytest.raises(ModelError, match=r"0\.csv, line 3: the byte 0xE1 is not UTF-8"):
        load(tmp_path, b"city;n\nGraz;1\nM\xe1laga;2\n")


def test_the_order_of_bytes_is_not_guessed(tmp_path: Path) -> None:
    with pytest.raises(ModelError, match="no byte order mark"):
        load(tmp_path, "city;n\nGraz;1\n".encode("utf-16-be"), encoding="utf-16")


def test_among_several_files_the_setting_is_for_those_that_are_not_utf_8(tmp_path: Path) -> None:
    files = "city;n\nKöln;1\n".encode(), "city;n\nGraz;2\n".encode("utf-16-le")
    assert load(tmp_path, *files, encoding="utf-16-le") == [("Köln", 1), ("Graz", 2)]
