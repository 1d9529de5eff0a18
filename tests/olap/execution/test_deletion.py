"""Rows are deleted by the filters of a query, on the columns of one table."""

from __future__ import annotations

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import delete_where


@pytest.mark.parametrize("others", [1, 30])
def test_texts_that_an_enum_does_not_have_match_no_row(others: int) -> None:
    """However many are listed: long lists are bound as one array."""
    with Database.open(tables=[Table("cars", columns={"color": "ENUM('red', 'green')"})]) as database:
        database.commit([Insert("cars", [{"color": "red"}, {"color": "green"}])])
        delete = delete_where(database.tables["cars"], {"color": ["red", *map(str, range(others))]})
        assert database.commit([delete]).rows == (1,)
        assert database.query("SELECT color FROM cars") == [("green",)]
