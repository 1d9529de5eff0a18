"""Laws of time: pairs of queries that must have the same numbers.

They need no naive statement, so they also find a bug that the cube and the naive side have in common.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from random import Random
from typing import TYPE_CHECKING, Literal, cast

from app_framework.verify.aggregations import AGGREGATIONS
from app_framework.verify.comparison import Difference, same
from app_framework.verify.conditions import BOUNDS, in_json
from app_framework.verify.periods import NaivePeriod, Window
from app_framework.verify.statement import NaiveStatement
from app_framework.verify.steps import QueryDocument, names_in

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.cellset import CellSet
    from app_framework.verify.calendar import NaiveCalendar
    from app_framework.verify.naive_model import NaiveLevel
    from app_framework.verify.raw_rows import RawRows

Variant = Literal["same", "respelled", "descending", "without aggregates"]
"""The cube that answers the second query: the same one, or one over the same rows that differs in this way."""

ALONG_DAYS = ("cumulative", "closing", "opening", "date_shift")
SHORTEST_MONTH = 28


@dataclass(frozen=True, slots=True)
class Counterpart:
    """A query that has the same numbers as another one."""

    law: str
    question: QueryDocument
    variant: Variant = "same"
    selected: Mapping[str, object] | None = None  # the members that it selects by filters instead of showing them


def check_laws(
    raw: RawRows, query: QueryDocument, answer: CellSet, ask: Callable[[Counterpart], CellSet | None], chance: Random
) -> Difference | None:
    """Return the first number of a result that breaks a law.

    Args:
        raw: the rows.
        query: the query.
        answer: its result.
        ask: runs another query; None if it is refused, or if there is no such variant of the cube.
        chance: chooses levels and cells.
    """
    levels = names_in(query, "levels")
    measures = names_in(query, "measures")
    details = [row for row, bits in zip(answer.rows, answer.grouping, strict=True) if not bits]
    for other in _list_counterparts(NaiveStatement(raw, query), {**query, "totals": "none"}, details, chance):
        if (again := ask(other)) is None:
            continue
        names = names_in(other.question, "levels")
        selected = other.selected or {}
        found = {}
        for row in again.rows:
            members = {**dict(zip(names, row, strict=False)), **selected}
            found[tuple(members[name] for name in levels)] = row[len(names) :]
        for row in details:
            cell = dict(zip(levels, row, strict=False))
            if any(cell[name] != member for name, member in selected.items()):
                continue
            numbers = found.get(row[: len(levels)], ["no such cell"] * len(measures))
            for measure, one, two in zip(measures, row[len(levels) :], numbers, strict=True):
                if row[: len(levels)] not in found or not same(one, two):
                    return Difference(query, measure, cell, one, two, "", other.law, other.question)
    return None


def _list_counterparts(
    statement: NaiveStatement, query: QueryDocument, details: Sequence[Row], chance: Random
) -> Iterator[Counterpart]:
    """Yield a counterpart for each law that applies to a query."""
    model = statement.model
    measures = [*statement.built_on(*statement.asked)]
    along = [measure for measure in measures if measure.kind in ALONG_DAYS]
    found = [statement.find_calendar(model.level(str(measure.options["level"]))) for measure in along]
    calendars = [calendar for calendar in found if calendar is not None]
    if not calendars:
        return
    yield Counterpart("Another spelling of the calendar changes no number", query, "respelled")
    yield Counterpart("Aggregates change no number", query, "without aggregates")

    # The other laws hold for sets of days. Ranks, shares and ways along members depend on the levels that are shown.
    windows = [Window.read(measure.options["window"]) for measure in along if "window" in measure.options]
    if (
        len(calendars) < len(found)
        or any(measure.kind not in (*ALONG_DAYS, *AGGREGATIONS, "formula", "filter") for measure in measures)
        or any("keep" in measure.options for measure in along)
        or any(window.counts_members for window in windows)
        or not all(_has_place(statement, calendar) for calendar in calendars)
    ):
        return
    levels = names_in(query, "levels")
    if len(levels) > 1:
        yield Counterpart("The order of the levels changes no number", {**query, "levels": levels[::-1]})
    if not any(f"'{bound}'" in repr([query, *(measure.options for measure in measures)]) for bound in BOUNDS):
        yield Counterpart("The order of the members changes no number", query, "descending")  # a range follows it
    if query.get("all-members") or not details:
        return
    if decided := _find_decided(statement, calendars):
        more = {**query, "levels": [*levels, chance.choice(decided).name]}
        yield Counterpart("Showing a level that the others decide changes no number", more)
    cell = dict(zip(levels, chance.choice(details), strict=False))
    shifts = [measure.options["by"] for measure in along if measure.kind == "date_shift"]
    if cell and all(_may_select(statement, calendar, cell, shifts) for calendar in calendars):
        where = {**cast("Mapping[str, object]", query.get("where", {})), **{k: in_json(v) for k, v in cell.items()}}
        law = "A cell has the same number when it is shown and when filters select it"
        yield Counterpart(law, {**query, "levels": [], "where": where}, selected=cell)


def _has_place(statement: NaiveStatement, calendar: NaiveCalendar) -> bool:
    """Return whether a query that shows the level of a measure also shows what tells its members apart."""
    shown = statement.shown & calendar.decided
    return calendar.level not in shown or statement.calendars.is_stretch(calendar.table, shown)


def _find_decided(statement: NaiveStatement, calendars: Sequence[NaiveCalendar]) -> list[NaiveLevel]:
    """Return the levels of which each cell has one member, because it shows the level of every measure."""
    if any(calendar.level not in statement.shown for calendar in calendars):
        return []
    model = statement.model
    free = [level for level in model.levels.values() if level not in (*statement.shown, *model.slicing)]
    decided = [level for level in free if all(level in calendar.decided for calendar in calendars)]
    if all(measure.kind != "date_shift" for measure in statement.built_on(*statement.asked)):
        return decided
    # A shift fills no day whose member is unknown, because it has neither rows nor a place in the calendar table.
    return [level for level in decided if all(statement.calendars.is_complete(one, level) for one in calendars)]


def _may_select(
    statement: NaiveStatement, calendar: NaiveCalendar, cell: Mapping[str, object], shifts: Sequence[object]
) -> bool:
    """Return whether filters on the members of a cell mean the same as showing them."""
    times = {name: member for name, member in cell.items() if statement.model.level(name) in calendar.levels}
    if None in times.values() or (statement.shown & calendar.levels) - calendar.decided:
        return False  # rows without a date have no days, and a filter on finer dates is a range that loses one end
    for measure in statement.built_on(*statement.asked):
        if "signs" in measure.options and any(
            statement.model.level(name).hierarchy in statement.model.trees for name in cell
        ):
            return False  # a shown node decides the sign, but among selected ones the finest does
        accounts = cast("Sequence[str]", measure.options.get("per", ()))
        if "ignore" in measure.options or any(statement.model.level(name) in calendar.levels for name in accounts):
            return False
    if not shifts or calendar.level not in statement.shown:
        return True
    # A shown date reads one day even if the other month is shorter, and even if the data of its scenario has ended.
    by_months = any(isinstance(by, str) and NaivePeriod.read(by).months for by in shifts)
    days = [member.day if isinstance(member, date) else member for member in times.values()]
    at_end = any(isinstance(day, int) and SHORTEST_MONTH <= day <= 31 for day in days)
    return not statement.model.slicing and not (by_months and at_end)
