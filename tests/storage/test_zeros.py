"""Zeros in stored JSON, which SQLite's own checks accept."""

import sqlite3
from contextlib import closing

import pytest

from app_framework._internal.files.damage import check_json_text


@pytest.mark.parametrize("text", ["\0", "\0{}", '{"ä": 1}\0', '{"a\0\0": 1}', b"{}\0", "", '{"ä": "%s"}', b"{}", None])
def test_a_zero_is_found_at_any_place(text: str | bytes | None) -> None:
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("CREATE TABLE rows AS SELECT ? AS value", [text])
        assert bool(check_json_text(connection, "rows", "value")) == ("\\x00" in repr(text))
