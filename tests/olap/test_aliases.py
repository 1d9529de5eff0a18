"""Aliases and time zones that a cube declares."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from app_framework.database import Database, Table
from app_framework.database.errors import ModelError
from app_framework.distribution.model.model_publisher import publish_model
from app_framework.olap import Cube
from app_framework.olap.model.definition import read_cube

MODEL = {"dimensions": {"Place": ["city", "shop"]}, "measures": {"sales": {"count": "*"}}}


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    with Database.open(tables=[Table("sales", columns={"city": "text", "shop": "text"})]) as database:
        yield database


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ({"aliases": {"town": "cty"}}, "no level or measure 'cty'"),
        ({"aliases": {"place": ["city", "shop"]}}, "several levels"),
        ({"aliases": {"shop": "city"}}, "several levels"),
        ({"aliases": {"grouping": "city"}}, "cannot be used"),
        ({"aliases": {"town": []}}, "an alias has the name"),
        ({"time-zone": "Berlin"}, "no time zone 'Berlin'"),
    ],
)
def test_errors_are_refused(database: Database, more: dict[str, object], message: str) -> None:
    with pytest.raises(ModelError, match=message):
        Cube.of(read_cube("sales", "sales", MODEL | more), database)


def test_a_time_zone_changes_the_model_and_cannot_be_distributed(database: Database) -> None:
    plain, zoned = (
        Cube.of(read_cube("sales", "sales", MODEL | each), database) for each in ({}, {"time-zone": "+01:00"})
    )
    assert plain.fingerprint != zoned.fingerprint
    with pytest.raises(ModelError, match="no time zone of its own"):
        publish_model(zoned.model)
