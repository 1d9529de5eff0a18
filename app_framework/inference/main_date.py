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
    if _list_dates(base) or any(part_role.part == "year" for part_role in base.having(Use.PART)):
        return cube
    dated = [(referred_table, role) for referred_table in referred for role in _list_dates(referred_table.table)]
    if not dated:
        return cube
    nearest, role = min(dated, key=lambda pair: abs(pair[0].table.profile.rows - base.profile.rows))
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
            for found in (candidate for candidate in hierarchy.levels if candidate.name == level):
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
    dates = (role for role in table.roles.values() if role.role is Use.DATE or role.reason == SPREADSHEET_DATE)
    return [date for date in dates if str(date.column.low)[:10] != str(date.column.high)[:10]]


def _find_calendars(cube: InferredCube) -> dict[str, str]:
    """Return the dimension with the parts of each date, by the expression of the date."""
    hierarchies = (
        (name, hierarchy) for name, body in cube.dimensions.items() for hierarchy in list_hierarchies(body).values()
    )
    return {hierarchy["date"]: name for name, hierarchy in hierarchies if "date" in hierarchy}


def _lead_with(cube: InferredCube, name: str, reason: str) -> InferredCube:
    reasons = {path: text for path, text in cube.reasons.items() if not text.startswith("the main date")}
    dimensions = {name: cube.dimensions[name], **cube.dimensions}
    return replace(cube, dimensions=dimensions, reasons=reasons | {("dimensions", name): reason})
