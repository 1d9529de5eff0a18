"""A cube begins with a date of its main table, or else of the joined table that is nearest to it in rows."""

from __future__ import annotations

from datetime import date, timedelta

import pytest

from tests.inference.conftest import Infer

pytestmark = pytest.mark.slow


def make_table(key: str, column: str, rows: int) -> dict[str, list[object]]:
    return {key: [*range(1, rows + 1)], column: [date(1990, 1, 1) + timedelta(200 * each) for each in range(rows)]}


@pytest.mark.parametrize(
    ("drivers", "races", "own", "main"),
    [
        (10, 40, {}, "races.day"),
        (40, 10, {}, "drivers.born"),
        (10, 40, {"hour": [each % 24 for each in range(120)]}, "races.day"),
        (10, 40, {"loaded": [f"2024-01-01 10:{each % 60:02}:00" for each in range(120)]}, "races.day"),
        (10, 40, {"checked": [date(2024, 1, 1 + each % 28) for each in range(120)]}, "checked"),
    ],
)
def test_the_first_date_is_the_nearest_in_rows(
    infer: Infer, drivers: int, races: int, own: dict[str, list[object]], main: str
) -> None:
    results = {
        "driver_id": [each % drivers + 1 for each in range(120)],
        "race_id": [each * 7 % races + 1 for each in range(120)],
    }
    application = infer(
        drivers=make_table("driver_id", "born", drivers),
        races=make_table("race_id", "day", races),
        results=results | own,
    )
    hierarchies = (
        each for one in application.cube.dimensions.values() for each in one.get("hierarchies", {"": one}).values()
    )
    calendars = (each["date"] for each in hierarchies if "date" in each and "year" in each["levels"].values())
    assert next(calendars) == main
