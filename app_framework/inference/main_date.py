"""The main date of an inferred cube. Pages begin with the first date of a cube, so it is a matter of order alone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice

from app_framework.inference.corrections import CorrectionError, list_hierarchies
from app_framework.inference.model import InferredCube, ReferredTable, TableRoles
from app_framework.inference.roles import SPREADSHEET_DATE, ColumnRole, Use


def guess_main_date(cube: InferredCube, base: TableRoles, referred: Sequence[ReferredTable]) -> InferredCube:
    """Return a cube that begins with a date of its main table, or else of the table that is nearest to it in rows.

    There are fewer drivers than races, so race results run along the days of the races and not along birthdays.
    """
    if _list_dates(base) or any(each.part == "year" for each in base.having(Use.PART)):
        return cube
    dated = [(each, role) for each in referred for role in _list_dates(each.table)]
    if not dated:
        return cube
    nearest, role = min(dated, key=lambda each: abs(each[0].table.profile.rows - base.profile.rows))
    name = _find_calendars(cube)[nearest.table.write_date(role, nearest.expression(role.column))]
    reason = f"the main date: of the tables with dates, {nearest.table.profile.name} is nearest in rows"
    led = _lead_with(cube, name, reason)
    # The hours of a single day are no calendar, but they are still a good first view.
    hours = dict(islice(cube.dimensions.items(), 1 if base.having(Use.DATE) else 0))
    return replace(led, dimensions=hours | led.dimensions)


def choose_main_date(cube: InferredCube, level: str) -> InferredCube:
    """Return a cube that begins with the date that has a level.

    Raises:
        CorrectionError: the cube has no such level.
    """
    reason = "the main date, chosen in the Studio"
    for dimension in cube.definition.dimensions:
        for hierarchy in dimension.hierarchies:
            for found in (each for each in hierarchy.levels if each.name == level):
                if calendar := _find_calendars(cube).get(found.text):
                    return _lead_with(cube, calendar, reason)
                body = cube.dimensions[dimension.name]
                if "hierarchies" in body and dimension.name not in _find_calendars(cube).values():
                    # The columns of a joined table share a dimension, and several of them may be years.
                    body = body | {"hierarchies": {hierarchy.name: {}} | body["hierarchies"]}
                ordered = replace(cube, dimensions=cube.dimensions | {dimension.name: body})
                return _lead_with(ordered, dimension.name, reason)
    raise CorrectionError(f"The cube has no date {level!r}.")


def _list_dates(table: TableRoles) -> list[ColumnRole]:
    """Return the dates of a table that have more than one day."""
    dates = (each for each in table.roles.values() if each.role is Use.DATE or each.reason == SPREADSHEET_DATE)
    return [each for each in dates if str(each.column.low)[:10] != str(each.column.high)[:10]]


def _find_calendars(cube: InferredCube) -> dict[str, str]:
    """Return the dimension with the parts of each date, by the expression of the date."""
    hierarchies = ((name, each) for name, body in cube.dimensions.items() for each in list_hierarchies(body).values())
    return {each["date"]: name for name, each in hierarchies if "date" in each}


def _lead_with(cube: InferredCube, name: str, reason: str) -> InferredCube:
    reasons = {path: text for path, text in cube.reasons.items() if not text.startswith("the main date")}
    dimensions = {name: cube.dimensions[name], **cube.dimensions}
    return replace(cube, dimensions=dimensions, reasons=reasons | {("dimensions", name): reason})
