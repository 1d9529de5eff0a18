"""Chooses the content of a cube's overview: its key figures, its main levels, and the grain of its trends."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import date, timedelta
from itertools import chain, islice, pairwise, zip_longest
from statistics import median_high
from typing import TYPE_CHECKING, Any

from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap import CubeQuery
from app_framework.olap.calendars.placeholders import is_placeholder
from app_framework.olap.relative_dates import dates_of
from app_framework.olap.relative_period import span_of

if TYPE_CHECKING:
    from app_framework.olap import Manager
    from app_framework.web.access import AccessCheck

Fields = Mapping[str, Any]
"""The fields of a cube, as `describe_fields` returns them."""

MEASURES_SHOWN, LEVELS_SHOWN = 4, 6
MEASURES_TRIED = 40
RELATIVE_KINDS = ("parent_share", "rank", "share")
"""The measures whose grand total says nothing."""
PERIODS_MAX = {"day": 92, "week": 26, "month": 72, "quarter": 60, "year": math.inf}
"""The most periods in a trend, for each grain that it may have by default."""
FILLED_MIN = 0.7
"""The share of a trend's periods that have rows. Working days are five of seven."""


_DAY, _ROWS = "day of the overview", "rows of the overview"
_NUMBER = re.compile(r"(u?(big|huge|small|tiny)?int|double|float|decimal)[^\[]*")
_IDENTIFIER = re.compile(r"(^|[^A-Za-z])(?i:id|uuid|guid|number|no)$|[a-z]I[dD]$|(?i:key)$")


def choose_fields(manager: Manager, fields: Fields) -> dict[str, list[str]]:
    """Return the measures and levels that an overview begins with. The order of the model decides."""
    cube = manager.cube(fields["name"])
    levels, define = ([_DAY], {_DAY: {"expression": fields["dates"][0]["day"]}}) if fields["dates"] else ([], {})
    numbers = (
        measure["name"]
        for measure in fields["measures"]
        if measure["visible"] and _NUMBER.fullmatch(measure["type"]) and measure["kind"] not in RELATIVE_KINDS
    )

    def has_trend(measure: str) -> bool:
        try:
            return not cube.check(CubeQuery([measure], levels, define=define, totals="all" if levels else "none"))
        except ServiceUnavailableError:  # the page reports it with its query
            return True

    measures = islice(filter(has_trend, islice(numbers, MEASURES_TRIED)), MEASURES_SHOWN)
    return {"measures": [*measures], "levels": _choose_levels(fields["dimensions"])}


def _choose_levels(dimensions: Sequence[Fields]) -> list[str]:
    """Return the first level of each dimension, then the second one, and so on. Identifiers only fill an empty page."""

    def list_levels(dimension: Fields) -> Iterator[Fields]:
        hierarchies = (each["levels"] for each in dimension["hierarchies"] if each["visible"] and not each["slicing"])
        for level in filter(None, chain.from_iterable(zip_longest(*hierarchies))):
            is_time = any(key in level for key in ("date", "span", "part")) or level["type"].startswith("time")
            if level["visible"] and not is_time and not level.get("measured"):
                yield level

    def has_dates(dimension: Fields) -> bool:
        return any("date" in level for each in dimension["hierarchies"] for level in each["levels"])

    ordered = sorted(dimensions, key=has_dates)  # the trends show time already
    levels = [*filter(None, chain.from_iterable(zip_longest(*map(list_levels, ordered))))]
    main = [level for level in levels if not _IDENTIFIER.search(level["name"])]
    return [level["name"] for level in (main or levels)[:LEVELS_SHOWN]]


async def find_spans(manager: Manager, fields: Fields, access: AccessCheck) -> dict[str, Mapping[str, object]]:
    """Return the days with data for each date of a cube. A date without any is left out, as is one that fails."""
    name, relative = fields["name"], dates_of(manager.cube(fields["name"]))
    if not access.allows("POST", f"/cubes/{name}/query"):
        return {}

    async def find(described: Fields) -> Mapping[str, object] | None:
        define = {_DAY: {"expression": described["day"]}, _ROWS: {"count": "*"}}
        query = CubeQuery([_ROWS], [_DAY], define=define, **fields["limits"])
        try:
            read = access.check_query(name, query)
            cells = await manager.query(name, query)
        except (ServiceUnavailableError, UserError):  # the page reports it with its query
            return None
        read.note(len(cells))
        days = sorted(day for day, _ in cells.rows if isinstance(day, date) and not is_placeholder(day))
        return describe_span(days, described["unit"], relative.today(query)) if days and relative else None

    found = await asyncio.gather(*map(find, fields["dates"]))
    return {each["name"]: span for each, span in zip(fields["dates"], found, strict=True) if span}


def describe_span(days: Sequence[date], unit: str, today: date) -> dict[str, object]:
    """Return the first and the last of some ascending days, the days that count as complete, and a grain for them.

    If rows are a month apart, a row on the first stands for its whole month. Today is never complete.

    >>> describe_span([date(2025, month, 1) for month in (1, 2, 3)], "day", date(2026, 1, 1))
    {'from': '2025-01-01', 'to': '2025-03-01', 'complete': {'from': '2024-11-29', 'to': '2025-04-03'}, 'grain': 'month'}
    """
    first, last = days[0], span_of(days[-1], unit)[1]
    gap = median_high([(after - before).days for before, after in pairwise(days)] or [1]) if unit == "day" else 1
    slack = timedelta(round(gap * 1.1) - 1)
    end = min(last + slack, today - timedelta(1)) if days[-1] <= today else last + slack
    complete = {"from": (first - slack).isoformat(), "to": end.isoformat()}
    return {"from": first.isoformat(), "to": last.isoformat(), "complete": complete, "grain": _choose_grain(days)}


def _choose_grain(days: Sequence[date]) -> str:
    """Return the finest grain whose periods are few and mostly have rows. One period is no trend."""
    chosen = "day"
    for grain, most in PERIODS_MAX.items():
        starts = {span_of(day, grain)[0] for day in days}
        if len(starts) == 1:
            break
        chosen, (start, end) = grain, span_of(days[0], grain)
        periods = round((max(starts) - start).days / ((end - start).days + 1)) + 1
        if len(starts) <= most and len(starts) >= FILLED_MIN * periods:
            break
    return chosen
