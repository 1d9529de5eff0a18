"""Three calendars, each in several spellings, over the same sales.

Every spelling has the levels `year`, `period`, `date` and `weekday`, and those of one calendar have the same members.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from functools import cache
from random import Random
from typing import Any

from app_framework.testing import CubeTester

FIRST = date(2020, 11, 9)
"""The first day with sales. 2020 has 53 weeks."""
DAYS = [FIRST + timedelta(number) for number in range(490)]

CALENDARS: Mapping[str, Callable[[date], tuple[object, object]]] = {
    "civil": lambda day: (day.year, day.month),
    "fiscal": lambda day: (
        f"FY{day.year + (day.month >= 7)}",
        f"{day:%b}",
    ),  # begins in July; names do not sort by time
    "weeks": lambda day: day.isocalendar()[:2],
}
"""The year and the period of a day."""

MEASURES: Mapping[str, object] = {
    "units": {"sum": "units"},
    "buyers": {"count_distinct": "buyer"},
    "to_date": {"cumulative": "units", "level": "date", "partition": "year"},
    "buyers_so_far": {"cumulative": "buyers", "level": "date"},
    "two_weeks": {"cumulative": "units", "level": "date", "window": "P14D"},
    "periods_to_date": {"cumulative": "units", "level": "period", "partition": "year"},
    "stock": {"closing": "units", "level": "date"},
    "balance": {"closing": "units", "level": "date", "per": ["shop"]},
    "at_start": {"opening": "units", "level": "date"},
    "week_ago": {"date_shift": "buyers", "level": "date", "by": "P7D"},
    "year_ago": {"date_shift": "units", "level": "date", "by": "P1Y"},
    "last_year": {"date_shift": "units", "level": "date", "by": {"year": 1}},
    "stock_last_year": {"date_shift": "stock", "level": "date", "by": {"year": 1}},
    "to_date_a_year_ago": {"date_shift": "to_date", "level": "date", "by": "P1Y"},
    "growth": {"formula": "stock - at_start"},
}
ALONG_TIME = [*MEASURES][2:]


@dataclass(frozen=True)
class Spelling:
    """One way to write a calendar in a model."""

    calendar: str
    levels: Sequence[str]  # the expressions of `year`, `period`, `date` and `weekday`
    references: Sequence[str] = ()
    more: Mapping[str, object] = field(default_factory=dict)  # further dimensions

    def write_model(self, **options: object) -> dict[str, Any]:
        """Return the arguments of `CubeTester.of`. Each level of time gets the options."""
        year, period, day, weekday = ({"expression": text, **options} for text in self.levels)
        used = {"sales", *(each.partition("-> ")[2].partition(".")[0] for each in self.references)}
        return {
            "rows": {name: rows for name, rows in list_tables(self.calendar).items() if name in used},
            "cube": "sales",
            "derive": False,
            "dimensions": {
                "Time": {"levels": {"year": year, "period": period, "date": day}},
                "Week": {"levels": {"weekday": weekday}},
                "Shop": ["shop"],
                **self.more,
            },
            "measures": MEASURES,
            "keys": {each.split()[2].split(".")[0]: [each.split()[2].split(".")[1]] for each in self.references},
            "references": self.references,
        }

    def open(self, **options: object) -> CubeTester:
        """Return a cube with this calendar."""
        return CubeTester.of(**self.write_model(**options))


BY_DATE, BY_KEY = ["sales.day -> days.day"], ["sales.day_key -> days.day_key"]
IN_TABLE = ["days.y", "days.p", "days.day", "days.w"]
SPELLINGS = {
    "formatted dates": Spelling(
        "civil", ["strftime(day, '%Y')::integer", "strftime(day, '%m')::integer", "day", "(dayofweek(day) + 6) % 7 + 1"]
    ),
    "a table joined by date, with the date of the facts": Spelling(
        "civil", ["days.y", "days.p", "day", "days.w"], BY_DATE
    ),
    "a table joined by date, with parts of the facts": Spelling(
        "civil", ["year(day)", "days.p", "days.day", "isodow(day)"], BY_DATE
    ),
    "a table of days that refers to one of periods": Spelling(
        "civil",
        ["days.periods.y", "days.periods.p", "days.day", "days.w"],
        [*BY_KEY, "days.period_key -> periods.period_key"],
    ),
    "times with a zone": Spelling("civil", ["year(moment)", "month(moment)", "moment::date", "isodow(moment)"]),
    "the date of an order": Spelling(
        "civil",
        ["year(orders.placed)", "month(orders.placed)", "orders.placed", "isodow(orders.placed)"],
        ["sales.order_id -> orders.order_id"],
    ),
    "beside a second date": Spelling(
        "civil",
        IN_TABLE,
        BY_KEY,
        {"Shipped": {"levels": {"ship_year": "year(shipped)", "ship_date": "shipped"}}},
    ),
    "a fiscal year with case": Spelling(
        "fiscal",
        [
            "case when month(day) >= 7 then 'FY' || (year(day) + 1) else 'FY' || year(day) end",
            "strftime(day, '%b')",
            "day",
            "isodow(day)",
        ],
    ),
    "a fiscal table with names": Spelling("fiscal", IN_TABLE, BY_DATE),
    "weeks by functions": Spelling("weeks", ["isoyear(day)", "weekofyear(day)", "day", "isodow(day)"]),
    "weeks in a table": Spelling("weeks", IN_TABLE, BY_KEY),
}  # fmt: skip


@cache
def list_tables(calendar: str) -> dict[str, list[dict[str, object]]]:
    """Return the tables. Nothing is sold on Sundays, in two weeks around the end of June, and on some other days."""
    chance = Random(5)
    closed = [day for day in DAYS if day.isoweekday() == 7 or date(2021, 6, 24) <= day <= date(2021, 7, 8)]
    sold = [(day, shop) for day in DAYS for shop in "NS" if day not in closed and chance.random() < 0.6]
    sales = [
        {
            "order_id": number,
            "day": day,
            "day_key": int(f"{day:%Y%m%d}"),
            "moment": datetime(day.year, day.month, day.day, chance.randrange(24), tzinfo=UTC),
            "shipped": day + timedelta(chance.randrange(40)),
            "shop": shop,
            "buyer": chance.randrange(60),
            "units": chance.randrange(1, 1000),
        }
        for number, (day, shop) in enumerate(sold)
    ]
    members = {day: CALENDARS[calendar](day) for day in (date(2019, 7, 1) + timedelta(n) for n in range(1300))}
    keys = {period: number for number, period in enumerate(dict.fromkeys(members.values()))}
    days = [
        {"day": day, "day_key": int(f"{day:%Y%m%d}"), "y": y, "p": p, "w": day.isoweekday(), "period_key": keys[y, p]}
        for day, (y, p) in members.items()
    ]
    for row in days:
        row["monday"] = row["day"] - timedelta(row["w"] - 1)
    return {
        "sales": sales,
        "days": days,
        "periods": [{"period_key": key, "y": y, "p": p} for (y, p), key in keys.items()],
        "orders": [{"order_id": row["order_id"], "placed": row["day"]} for row in sales],
    }
