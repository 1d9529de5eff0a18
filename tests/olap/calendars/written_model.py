"""A model with a calendar, written to files."""

from __future__ import annotations

from dataclasses import replace
from datetime import date, timedelta
from itertools import product
from random import Random
from typing import Any

from app_framework.testing.cubes import cube_tester

DAYS = [date(2023, 1, 1) + timedelta(n) for n in range(731)]
FIRST, LAST = date(2023, 11, 1), date(2024, 4, 30)


def list_sales() -> list[dict[str, object]]:
    """Nothing is sold on Sundays. Shop 2 pauses in January and April, and shop 3 closes after December."""
    chance, paused = Random(3), {1: (), 2: (1, 4), 3: (1, 2, 3, 4), 4: ()}
    return [
        {"day": day, "shop": shop, "n": chance.randrange(1, 10_000)}
        for day, shop in product(DAYS, paused)
        if FIRST <= day <= LAST and day.weekday() < 6 and day.month not in paused[shop]
        if chance.random() < 0.3 or (shop == 1 and (day == FIRST or day.day > 27))
    ]


def copy(values: object) -> object:
    return values


def declare_calendar(monkeypatch) -> None:
    """Let the cubes of the test helpers name `days` in `calendars`, for which they have no argument."""
    define = cube_tester.definition_of
    monkeypatch.setattr(
        cube_tester, "definition_of", lambda *parts, **more: replace(define(*parts, **more), calendars=("days",))
    )


def write_model(*shops: int, is_local: bool = True) -> dict[str, Any]:
    local = {
        "rate": {"lookup": "rates.rate", "by": {"date": "latest(since)"}},
        "target": {"lookup": "targets.target", "by": {"year": "y", "month": "m"}},
        "copied": {"python": copy, "of": ["n"], "type": "bigint"},
    }
    return {
        "rows": {
            "sales": [row for row in list_sales() if row["shop"] in shops],
            "days": [{"day": day, "y": day.year, "m": day.month, "w": day.isoweekday()} for day in DAYS],
            "rates": [{"since": day, "rate": n} for n, day in enumerate(DAYS[::3])],
            "targets": [{"y": y, "m": m, "target": y * m} for y, m in product((2023, 2024), range(1, 13))],
        },
        "keys": {"days": ["day"]},
        "references": ["sales.day -> days.day"],
        "dimensions": {
            "Time": {"levels": {"year": "days.y", "month": "days.m", "date": "days.day"}},
            "Week": {"levels": {"weekday": "days.w"}},
            "Shop": ["shop"],
        },
        "measures": {"n": {"sum": "n"}, **(local if is_local else {})},
        "derive": False,
    }
