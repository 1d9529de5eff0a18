"""The main date of an inferred cube. Pages begin with the first date of a cube, unless it declares `trends: false`.

The first rule that applies decides: a date of the main table or its column `year`, a joined date that is named as that
of its own row, another column of years in the main table, and a date of a joined table whose rows look like events.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from app_framework.inference.corrections import CorrectionError, list_hierarchies
from app_framework.inference.event_dates import (
    EVIDENCE_MIN,
    find_this_year,
    find_years,
    has_several_periods,
    is_named_as_own,
    list_dates,
    weigh_evidence,
)
from app_framework.inference.model import InferredCube, ReferredTable, TableRoles
from app_framework.inference.profile import Reader
from app_framework.inference.references import FoundReference
from app_framework.inference.roles import ColumnRole, Use
from app_framework.olap.model.definition import HierarchyDefinition
from app_framework.olap.periods.date_levels import read_named_part

NO_DATE = "(none)"
"""The choice of no main date. No inferred level has such a name."""
OUTDATED_YEARS = 10
"""The years by which a date of the main table must end before another one to be passed over, as birthdays are."""


@dataclass(frozen=True, slots=True)
class _Date:
    """A column of dates or years, with its place in the cube."""

    table: ReferredTable
    role: ColumnRole
    level: str  # the name of its first level

    @property
    def is_stray_year(self) -> bool:
        """Whether it is a column of years whose name may say of what, such as `model_year`."""
        return self.role.role is Use.PART and not read_named_part(self.role.column.label)


def guess_main_date(
    reader: Reader,
    cube: InferredCube,
    base: TableRoles,
    referred: Sequence[ReferredTable],
    references: Sequence[FoundReference],
) -> InferredCube:
    """Return a cube that begins with the date on which its rows happened, or without a date if none says that."""
    dates = [*_locate_dates(cube, [ReferredTable(base, (), ()), *referred])]
    usable = [found for found in dates if has_several_periods(found.table.table, found.role)]
    own = _choose_own_date([found for found in usable if not found.table.path])
    joined = [found for found in usable if found.table.path]
    named = [found for found in joined if is_named_as_own(found.table.table, found.role)]
    if own and not (own.is_stray_year and named):
        return cube if own is dates[0] else _lead_with_level(cube, own.level, "the main date: it is in the main table")
    if not joined:
        return cube
    weights = {
        table.path: weigh_evidence(reader, base, table, references)
        for table in referred
        if any(found.table is table for found in named or joined)
    }
    events = named or [found for found in joined if weights[found.table.path] >= EVIDENCE_MIN]
    if not events:
        return _drop_main_date(cube, "no main date: the joined dates seem to describe people or things, not events")
    main = max(events, key=lambda found: (found.role.role is not Use.PART, weights[found.table.path]))
    led = _lead_with_level(cube, main.level, f"the main date: the rows of {main.table.table.profile.name} are events")
    # The hours of a single day are no calendar, but they are still a good first view.
    first = cube.definition.dimensions[0]
    hours = {first.name: cube.dimensions[first.name]} if _has_only_hours(first.hierarchies[0]) else {}
    return replace(led, dimensions=hours | led.dimensions)


def _has_only_hours(hierarchy: HierarchyDefinition) -> bool:
    return hierarchy.date is not None and hierarchy.levels[0].text.startswith("hour(")


def _locate_dates(cube: InferredCube, tables: Sequence[ReferredTable]) -> Iterator[_Date]:
    """Yield the dates of some tables in the order of the cube."""
    columns: dict[str, tuple[ReferredTable, ColumnRole]] = {}
    for table in tables:
        for role in list_dates(table.table):
            columns[table.table.write_date(role, table.expression(role.column))] = table, role
    for dimension in cube.definition.dimensions:
        for hierarchy in dimension.hierarchies:
            first = hierarchy.levels[0]
            found = columns.pop(hierarchy.date or first.text, None) if first.visible else None
            if found and not _has_only_hours(hierarchy):
                yield _Date(*found, first.name)


def _choose_own_date(dates: Sequence[_Date]) -> _Date | None:
    """Return the first of the main table's dates that is not outdated. Whole dates come before stray years."""
    ends = {found.level: find_years(found.role)[1] for found in dates}
    latest = max((end for end in ends.values() if end <= find_this_year()), default=0)
    current = [found for found in dates if ends[found.level] > latest - OUTDATED_YEARS]
    return min(current, key=lambda found: found.is_stray_year, default=None)


def choose_main_date(cube: InferredCube, level: str) -> InferredCube:
    """Return a cube that begins with the date that has a level, or without a date for `NO_DATE`.

    Raises:
        CorrectionError: the cube has no such level.
    """
    if level == NO_DATE:
        return _drop_main_date(cube, "no main date, as chosen in the Studio")
    return _lead_with_level(cube, level, "the main date, chosen in the Studio")


def _lead_with_level(cube: InferredCube, level: str, reason: str) -> InferredCube:
    for dimension in cube.definition.dimensions:
        for hierarchy in dimension.hierarchies:
            for found in (candidate for candidate in hierarchy.levels if candidate.name == level):
                if calendar := _find_calendars(cube).get(hierarchy.date or found.text):
                    return _lead_with(cube, calendar, reason)
                body = cube.dimensions[dimension.name]
                if "hierarchies" in body and dimension.name not in _find_calendars(cube).values():
                    # The columns of a joined table share a dimension, and several of them may be years.
                    body = body | {"hierarchies": {hierarchy.name: {}} | body["hierarchies"]}
                ordered = replace(cube, dimensions=cube.dimensions | {dimension.name: body})
                return _lead_with(ordered, dimension.name, reason)
    raise CorrectionError(f"The cube has no date {level!r}.")


def _find_calendars(cube: InferredCube) -> dict[str, str]:
    """Return the dimension with the parts of each date, by the expression of the date."""
    hierarchies = (
        (name, hierarchy) for name, body in cube.dimensions.items() for hierarchy in list_hierarchies(body).values()
    )
    return {hierarchy["date"]: name for name, hierarchy in hierarchies if "date" in hierarchy}


def _lead_with(cube: InferredCube, name: str, reason: str) -> InferredCube:
    dimensions = {name: cube.dimensions[name], **cube.dimensions}
    reasons = _list_other_reasons(cube) | {("dimensions", name): reason}
    return replace(cube, dimensions=dimensions, reasons=reasons, _has_trends=True)


def _drop_main_date(cube: InferredCube, reason: str) -> InferredCube:
    return replace(cube, reasons=_list_other_reasons(cube) | {("trends",): reason}, _has_trends=False)


def _list_other_reasons(cube: InferredCube) -> dict[tuple[str, ...], str]:
    return {path: text for path, text in cube.reasons.items() if not text.startswith(("the main date", "no main date"))}
