"""A job that fails leaves no setting behind for the next job of its cursor."""

from contextlib import suppress

import pytest

from app_framework.database import Database

pytestmark = pytest.mark.promise
ZONE = "SELECT current_setting('TimeZone')"


def test_an_error_in_python_leaves_no_time_zone():
    def job(cursor):
        with cursor.in_time_zone("Asia/Seoul"):
            with suppress(KeyError), cursor.in_time_zone("Europe/Vienna"):
                raise KeyError
            raise ValueError(cursor.rows(ZONE)[0][0])

    with Database.open(inline=True) as database:
        with pytest.raises(ValueError, match="Asia/Seoul"):
            database.submit_job(job).result()
        assert database.query(ZONE) == [("UTC",)]
