"""Advice on a model: what its rows show, although every result is computed as the model says."""

# ruff: noqa: S608 - names are quoted, values are written as literals

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import TYPE_CHECKING

from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.columns import NaiveColumns
from app_framework.verify.comparison import same
from app_framework.verify.naive_model import TIMES
from app_framework.verify.names import ROWS, named
from app_framework.verify.statement import NaiveStatement

if TYPE_CHECKING:
    from app_framework.olap.model.definition import MeasureDefinition
    from app_framework.verify.naive_model import NaiveLevel
    from app_framework.verify.raw_rows import RawRows

MISSING_MIN = 0.001
"""The smallest part of the rows without a match that is reported."""

MEANS = ("avg", "median")
GROUPS_MAX = 20
"""The most combinations of levels that are tried to find items with one row a day."""

DAYS_MIN, ONCE_MIN, CHANGE_MAX = 4, 0.98, 0.25
"""A snapshot has so many days of each item, this part of its rows alone on a day, and changes by this part a day."""


def advise(raw: RawRows) -> Iterator[str]:
    """Yield advice on the model of a cube whose rows are loaded."""
    yield from _report_missing_matches(raw)
    statement = NaiveStatement(raw, {})
    levels = [level for level in raw.model.levels.values() if not level.reason]
    members = {level: found for level in levels if len(found := raw.members(level, 2)) > 1}
    snapshots = [*_find_daily_levels(raw, [level for level in members if not any(map(raw.model.is_time, level.reads))])]
    for measure in raw.model.measures.values():
        try:
            yield from _report_mean_of_means(statement, measure)
            yield from _report_never_filtered(raw, measure, members)
            yield from _report_summed_snapshot(raw, measure, snapshots)
        except NotVerifiedError:
            continue  # there is no naive result that could show something


def _report_missing_matches(raw: RawRows) -> Iterator[str]:
    """Yield the references that do not find a row for some of the rows."""
    columns = raw.columns
    if not isinstance(columns, NaiveColumns):
        return
    for reference in columns.direct():
        found = columns.find((reference.name, reference.target_columns[0])).sql
        ((missing, every),) = raw.run(
            f"SELECT count(*) FILTER ({found} IS NULL), count(*) FROM {named(reference.source)}"
        )
        if isinstance(missing, int) and isinstance(every, int) and missing > every * MISSING_MIN:
            key = " and ".join(reference.source_columns)
            yield (
                f"{missing / every:.1%} of the rows of {reference.source} find no row in {reference.target} by {key}."
                f" They count as N/A in its levels, and sums over its columns leave them out."
            )


def _report_mean_of_means(statement: NaiveStatement, measure: MeasureDefinition) -> Iterator[str]:
    """Yield a measure that averages means or ratios, so that small groups weigh as much as large ones."""
    if measure.options.get("aggregate") not in MEANS:
        return
    of = statement.measures.get(measure.argument)
    if of is not None and (of.kind in MEANS or (of.kind == "formula" and "/" in of.argument)):
        yield (
            f"{measure.name} averages {of.name}, which is a mean or a ratio itself: a group with one row weighs as much"
            f" as one with thousands. {of.name} alone is right in every total."
        )


def _report_never_filtered(
    raw: RawRows, measure: MeasureDefinition, members: Mapping[NaiveLevel, Sequence[object]]
) -> Iterator[str]:
    """Yield a measure that has the same value at the most frequent members of every level."""
    whole = _number(raw, measure.name, {})
    cells = [{level: member} for level, found in members.items() for member in found]
    if cells and whole is not None and all(same(_number(raw, measure.name, cell), whole) for cell in cells):
        yield f"{measure.name} is {whole} for every member: no level and no filter changes it."


def _find_daily_levels(
    raw: RawRows, items: Sequence[NaiveLevel]
) -> Iterator[tuple[NaiveLevel, tuple[NaiveLevel, ...]]]:
    """Yield a date with the levels of which every item has one row a day."""
    for day in [level for level in raw.model.levels.values() if level.family in TIMES][:1]:
        groups: list[tuple[NaiveLevel, ...]] = [*((item,) for item in items), *combinations(items, 2)]
        for group in groups[:GROUPS_MAX]:
            item = ", ".join(level.column for level in group)
            ((rows, places, count),) = raw.run(
                f"SELECT count(*), count(DISTINCT ROW({item}, {day.column})), count(DISTINCT ROW({item})) FROM {ROWS}"
            )
            if int(str(places)) >= int(str(rows)) * ONCE_MIN and int(str(rows)) >= int(str(count)) * DAYS_MIN:
                yield day, group


def _report_summed_snapshot(
    raw: RawRows, measure: MeasureDefinition, daily: Sequence[tuple[NaiveLevel, tuple[NaiveLevel, ...]]]
) -> Iterator[str]:
    """Yield a sum over days of a value that each item has once a day, and that changes little: a stock or a balance."""
    if measure.kind == "sum" and "array" not in raw.model.families_in(measure.argument):
        for day, group in daily:
            value = raw.model.expression(measure.argument)
            before = (
                f"lag({value}) OVER (PARTITION BY {', '.join(level.column for level in group)} ORDER BY {day.column})"
            )
            ((change,),) = raw.run(
                f"SELECT avg(abs(value - before)) / nullif(avg(abs(value)), 0)\n"
                f"FROM (SELECT {value} AS value, {before} AS before FROM {ROWS})"
            )
            if isinstance(change, float) and 0 < change < CHANGE_MAX:
                names = " and ".join(level.name for level in group)
                yield (
                    f"{measure.name} adds up {measure.argument} over days, although each {names} has one similar value"
                    f" a day. If it is a stock or a balance, use {{closing: {measure.name}, level: {day.name}}}."
                )
                return


def _number(raw: RawRows, measure: str, cell: dict[NaiveLevel, object]) -> object:
    sql = NaiveStatement(raw, {"measures": [measure]}).number(measure, cell)
    return next(iter(raw.run(sql)), (None,))[0]
