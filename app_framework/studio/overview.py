"""Chooses the content of a cube's overview: its key figures, its main levels, and the grain of its trends."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice, zip_longest
from typing import TYPE_CHECKING, Any

from app_framework.errors import ServiceUnavailableError
from app_framework.olap import CubeQuery
from app_framework.studio.field_traits import find_traits
from app_framework.studio.periods.reader import CalendarReader

if TYPE_CHECKING:
    from app_framework.olap import Manager
    from app_framework.web.access import AccessCheck

Fields = Mapping[str, Any]
"""The fields of a cube, as `describe_fields` returns them."""

MEASURES_SHOWN = 4
LEVELS_SHOWN = 6
MEASURES_TRIED = 40
RELATIVE_KINDS = ("parent_share", "rank", "share")
"""The measures whose grand total says nothing."""


_DAY = "day of the overview"
_NUMBER = re.compile(r"(u?(big|huge|small|tiny)?int|double|float|decimal)[^\[]*")
_IDENTIFIER = re.compile(r"(^|[^A-Za-z])(?i:id|uuid|guid|number|no)$|[a-z]I[dD]$|(?i:key)$")


def choose_fields(manager: Manager, fields: Fields) -> dict[str, list[str]]:
    """Return the measures and levels that an overview begins with. The order of the model decides."""
    cube = manager.cube(fields["name"])
    levels, define = ([_DAY], {_DAY: {"expression": fields["dates"][0]["day"]}}) if fields["dates"] else ([], {})
    numbers = [
        measure
        for measure in fields["measures"]
        if measure["visible"] and _NUMBER.fullmatch(measure["type"]) and measure["kind"] not in RELATIVE_KINDS
    ]
    names = (measure["name"] for measure in [number for number in numbers if not _counts_ids(number)] or numbers)

    def has_trend(measure: str) -> bool:
        try:
            return not cube.check(CubeQuery([measure], levels, define=define, totals="all" if levels else "none"))
        except ServiceUnavailableError:  # the page reports it with its query
            return True

    measures = islice(filter(has_trend, islice(names, MEASURES_TRIED)), MEASURES_SHOWN)
    return {"measures": [*measures], "levels": _choose_levels(fields["dimensions"])}


def _counts_ids(measure: Fields) -> bool:
    """Return whether a measure is the distinct count that inference gives to each id. Nobody has chosen that one."""
    return bool(measure["kind"] == "count_distinct" and measure["name"].startswith("distinct_"))


def _choose_levels(dimensions: Sequence[Fields]) -> list[str]:
    """Return the first level of each dimension, then the second one, and so on. Identifiers only fill an empty page."""

    def list_levels(dimension: Fields) -> Iterator[Fields]:
        hierarchies = (
            hierarchy["levels"]
            for hierarchy in dimension["hierarchies"]
            if hierarchy["visible"] and not hierarchy["slicing"]
        )
        for level in filter(None, chain.from_iterable(zip_longest(*hierarchies))):
            is_time = any(key in level for key in ("date", "span", "part")) or level["type"].startswith("time")
            if level["visible"] and not is_time and not (level.get("measured") or level.get("elements")):
                yield level

    def has_dates(dimension: Fields) -> bool:
        return any("date" in level for hierarchy in dimension["hierarchies"] for level in hierarchy["levels"])

    ordered = sorted(dimensions, key=has_dates)  # the trends show time already
    levels = [*filter(None, chain.from_iterable(zip_longest(*map(list_levels, ordered))))]
    main = [level for level in levels if not _IDENTIFIER.search(level["name"])]
    return [level["name"] for level in (main or levels)[:LEVELS_SHOWN]]


async def find_spans(manager: Manager, fields: Fields, access: AccessCheck) -> dict[str, Mapping[str, object]]:
    """Return the days with data for each date of a cube. A date without any is left out, as is one that fails."""
    name = fields["name"]
    dates = [*fields["dates"], *fields.get("other_dates", ())]
    if not dates or not access.allows("POST", f"/cubes/{name}/query"):
        return {}
    traits = find_traits(manager, name)
    readers = [
        CalendarReader(manager.cube(name), traits, calendar["name"], fields["limits"], access) for calendar in dates
    ]
    found = await asyncio.gather(*(reader.read_coverage() for reader in readers))
    return {calendar["name"]: span.describe() for calendar, span in zip(dates, found, strict=True) if span}
