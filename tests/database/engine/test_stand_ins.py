"""No query reads the empty table that stands in for a table of an engine."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from app_framework.database import Database, Table
from app_framework.database.engine.stand_ins import StandInError
from app_framework.distribution.comparison.digests import TableDigests

pytestmark = pytest.mark.promise


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    with Database.open(tables=[Table("Rates", columns={"rate": "int32"}, engine="pg")]) as opened:
        yield opened


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT count(*) FROM rates",
        'SELECT (SELECT max(rate) FROM "Rates")',
        "WITH rates AS (FROM rates) FROM rates",
        "WITH rates AS (SELECT 1) FROM main.rates",
        "FROM (WITH rates AS (SELECT 1) FROM rates) AS own, rates",
    ],
)
def test_a_query_of_a_stand_in_is_refused(database: Database, sql: str) -> None:
    with pytest.raises(StandInError, match="table 'Rates', which is in engine 'pg'"):
        database.submit_job(lambda cursor: cursor.rows(sql)).result()
    with pytest.raises(StandInError):
        database.submit_stream(lambda stream, _: stream.query(sql)).result()


@pytest.mark.parametrize("sql", ["SELECT 'rates' AS rates", "WITH rates AS (SELECT 1) FROM rates", "DESCRIBE rates"])
def test_its_name_and_its_columns_can_be_used(database: Database, sql: str) -> None:
    assert len(database.query(sql)) == 1


def test_nodes_compare_a_stand_in_without_reading_it(database: Database) -> None:
    _, digests = database.submit_job(lambda cursor: TableDigests(database).read_master(cursor, ["Rates"])).result()
    assert [*digests] == ["Rates"]
