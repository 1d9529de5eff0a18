"""The main date of an inferred cube. Pages begin with the first date of a cube, so it is a matter of order alone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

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
    date = nearest.table.write_date(role, nearest.expression(role.column))
    dimensions = {
        each["date"]: name
        for name, body in cube.dimensions.items()
        for each in list_hierarchies(body).values()
        if "date" in each
    }
    reason = f"the main date: of the tables with dates, {nearest.table.profile.name} is nearest in rows"
    return _lead_with(cube, dimensions[date], reason)


def choose_main_date(cube: InferredCube, level: str) -> InferredCube:
    """Return a cube that begins with the date that has a level.

    Raises:
        CorrectionError: the cube has no such level.
    """
    for dimension in cube.definition.dimensions:
        for hierarchy in dimension.hierarchies:
            if any(each.name == level for each in hierarchy.levels):
                body = cube.dimensions[dimension.name]
                if "hierarchies" in body and not any("date" in each for each in body["hierarchies"].values()):
                    # The columns of a joined table share a dimension, and several of them may be years.
                    body = body | {"hierarchies": {hierarchy.name: {}} | body["hierarchies"]}
                ordered = replace(cube, dimensions=cube.dimensions | {dimension.name: body})
                return _lead_with(ordered, dimension.name, "the main date, chosen in the Studio")
    raise CorrectionError(f"The cube has no date {level!r}.")


def _list_dates(table: TableRoles) -> list[ColumnRole]:
    return [each for each in table.roles.values() if each.role is Use.DATE or each.reason == SPREADSHEET_DATE]


def _lead_with(cube: InferredCube, name: str, reason: str) -> InferredCube:
    reasons = {path: text for path, text in cube.reasons.items() if not text.startswith("the main date")}
    dimensions = {name: cube.dimensions[name], **cube.dimensions}
    return replace(cube, dimensions=dimensions, reasons=reasons | {("dimensions", name): reason})
