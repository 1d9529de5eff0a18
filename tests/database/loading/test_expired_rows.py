"""Rows of a source that `keep` has deleted return when it is lengthened or removed."""

from datetime import UTC, datetime, timedelta

import pytest

from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow


@pytest.fixture
def start(tmp_path):
    """Start with a period, write some rows, and return the keys."""
    today = datetime.now(UTC).date()
    (tmp_path / "t.csv").write_text(f"id,day\n1,{today}\n2,{today - timedelta(days=50)}\n3,2001-01-01\n")

    def start(period, *written):
        table = {"source": {"csv": str(tmp_path / "t.csv")}, "keep": {"day": period} if period else {}}
        settings = {"database": {"threads": 1, "tables": {"t": table}}}
        with ContextRunner([DatabaseAutoConfiguration]).directory(tmp_path).properties(settings).run() as context:
            database = context[Database]
            for key in written:
                database.commit([Insert("t", [{"id": key, "day": today}])])
            return [key for (key,) in database.query("SELECT id FROM t ORDER BY id")]

    return start


@pytest.mark.promise
def test_a_table_has_the_rows_of_a_first_load_with_its_present_period(start):
    assert start("last 10 days") == [1]
    assert start("last 90 days") == [1, 2]
    assert start(None) == [1, 2, 3]


def test_written_rows_are_not_given_up_for_expired_ones(start):
    assert start("last 10 days", 4) == [1, 4]
    assert start(None) == [1, 4]
