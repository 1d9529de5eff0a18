"""A cube over PostgreSQL reads a day among timestamps as the whole day."""

import random
from datetime import date, timedelta

import pytest

from app_framework.olap.model.whole_days import RANGES_MAX
from tests.engines.one_table import asked, over
from tests.olap.whole_days import DAYS, MEASURES, TIMES, add_up, draw_filter

pytestmark = pytest.mark.slow
ZONE = "Europe/Vienna"


def test_a_day_is_the_whole_day_in_the_zone_of_the_query(database):
    rows = ", ".join(f"('{at}', {2**place})" for place, at in enumerate(TIMES))
    database.execute(f"""
        CREATE TABLE facts (zoned timestamptz, v bigint); INSERT INTO facts VALUES {rows}, (NULL, {2 ** len(TIMES)})""")
    application = over({"engine": "w/facts"}, {"Time": ["zoned"]}, url=database.address)
    chance = random.Random(1)
    most = [str(date(2025, 3, 28) + timedelta(2 * step)) for step in range(RANGES_MAX)]
    with application.properties({"schemas.S.cubes.c.measures.of_day": MEASURES["of_day"]}).run() as context:
        for wanted in [most, *(draw_filter(chance) for _ in range(6))]:
            found = asked(context, measures=["total"], where={"zoned": wanted}, **{"time-zone": ZONE})
            assert found == [(add_up("zoned", wanted, ZONE),)]
        assert asked(context, measures=["of_day"]) == [(add_up("zoned", DAYS[2]),)]
        assert asked(context, measures=["of_day"], **{"time-zone": ZONE}) == [(add_up("zoned", DAYS[2], ZONE),)]
