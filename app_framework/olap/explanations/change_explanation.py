"""Explanations of why a measure changed between two periods: the members that moved it, by level.

The effect of a member is how much smaller the change would be if the member still had its rows of the first period. For
a sum, that is the change of the member itself. For a mean or a distinct count, the cube is queried over these rows.
Rows of two periods cannot be mixed for a measure along time, such as a closing stock. It is explained like a sum, but
only by levels whose members add up to it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import localcontext
from functools import partial
from typing import Any, cast

from app_framework._internal.additivity import read_exceptions
from app_framework._internal.result_warnings import write_warnings
from app_framework.olap.cellset import CellSet
from app_framework.olap.errors import INVALID_QUERY, MeasureOverflowError, QueryError, QueryProblem
from app_framework.olap.explanations.compared_times import list_compared_times, list_source_levels
from app_framework.olap.explanations.missing_values import AMOUNT_KINDS, counts_as_zero
from app_framework.olap.long_queries import is_long, run_off_loop
from app_framework.olap.manager import Manager
from app_framework.olap.model.additivity import Additivity
from app_framework.olap.model.calculation import At, Closing, Cumulative, DateShift, Lookup, Per, Shift
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, built_on
from app_framework.olap.model.language import ROWS_BEHIND
from app_framework.olap.periods.cube_periods import pin_periods
from app_framework.olap.planner.foreign_levels import ForeignLevels
from app_framework.olap.query import DEFINED_MAX, is_period

ESTIMATED = frozenset({"avg", "formula"})
"""The kinds of measures for which the values and rows of the members show which of them have the largest effects."""
MEMBERS_MAX = 500, 10_000
"""The most members of a level, and of one that the query names."""
COMPUTED_MAX = 20, 200
"""The same for other measures, such as distinct counts. The effect of each member is a query over rows of its own."""
CANDIDATES = 1
"""The members beyond the listed ones whose effect is computed if it was estimated, the largest first."""
NUMERIC = ("int", "uint", "decimal", "double", "float")
ROWS_CHANGED = "The rows in the engine changed while this explanation was computed, so its effects may be inexact."


@dataclass(frozen=True, slots=True)
class ChangeQuery:
    """A query why a measure changed.

    Args:
        measure: the measure.
        before: the filters of the first period, written like the `where` of a query.
        after: the filters of the second period.
        where: the filters of both.
        levels: the levels to explain the change with; all others than those of the periods if there are none.
        limit: the largest number of members for each level.
        scope: further fields of a query that hold for both periods, such as `any`, `define` and `branch`.
    """

    measure: str
    before: Mapping[str, Any]
    after: Mapping[str, Any]
    where: Mapping[str, Any] = field(default_factory=dict)
    levels: Sequence[str] = ()
    limit: int = 5
    scope: Mapping[str, Any] = field(default_factory=dict)

    def query_of(self, period: Mapping[str, Any]) -> dict[str, Any]:
        """Return the document of a query for the measure in a period."""
        given = {name: value for name, value in self.scope.items() if value}
        return {**given, "measures": [self.measure], "levels": [*self.levels], "where": {**self.where, **period}}


async def explain_change(manager: Manager, cube: str, change_query: ChangeQuery) -> dict[str, Any]:
    """Return the values of a measure in two periods, and the members that changed it by level, largest effect first.

    Raises:
        QueryError: the query has errors, or the change of this measure cannot be broken down.
    """
    described: Mapping[str, Any] = manager.describe(cube)
    for period in (change_query.before, change_query.after):
        read = manager.read(cube, change_query.query_of(period))
        if problems := await run_off_loop(partial(manager.route_query(cube, read).check, read), if_long=is_long(read)):
            raise QueryError.of(problems)
    _refuse_bridged_levels(described, change_query)
    change_query = await _pin_periods(manager, cube, change_query)
    measure = await _describe_measure(manager, cube, change_query, described)
    if not measure["type"].startswith(NUMERIC) or measure["type"].endswith("[]"):
        text = f"measure {change_query.measure!r} is {measure['type']}; only a number has a change to explain."
        raise QueryError.of([QueryProblem(INVALID_QUERY, "measure", text)])
    model = await _read_model(manager, cube, change_query)
    explainer = _Explainer(manager, cube, change_query, measure, model)
    asked = [(level, False) for level in change_query.levels] or _find_other_levels(described, change_query, model)
    with localcontext(prec=80):  # decimals have up to 38 digits, and Python would round their differences to 28
        before, after = await explainer.totals()
        change = _difference(before, after)
        levels = [await explainer.try_level(*arguments) for arguments in asked]
        await explainer.check_unchanged()
    found = [level for level in levels if level is not None]
    if explainer.unfit and change_query.levels:
        text = f"the members of level {explainer.unfit[0]!r} do not make up measure {change_query.measure!r}"
        raise QueryError.of([QueryProblem(INVALID_QUERY, "levels", f"{text}, so they cannot explain its change.")])
    found.sort(key=lambda level: -max((abs(member["effect"]) for member in level["members"]), default=0))
    return {
        "cube": cube,
        "measure": change_query.measure,
        "before": before,
        "after": after,
        "change": change,
        "levels": found,
        "left_out": explainer.left_out,
        "versions": explainer.versions,
        **write_warnings(explainer.missing),
        **({"hints": explainer.hints} if explainer.hints else {}),
    }


def _refuse_bridged_levels(described: Mapping[str, Any], change_query: ChangeQuery) -> None:
    """Refuse levels whose members share facts, so that their effects would not add up to the change."""
    hierarchies = (hierarchy for dimension in described["dimensions"] for hierarchy in dimension["hierarchies"])
    for level in (level for hierarchy in hierarchies for level in hierarchy["levels"]):
        if not (level.get("many") or level.get("elements")):
            continue
        names = {*_list_level_names(level["full_name"]), *level.get("aliases", ())}
        for place, named in (
            ("levels", change_query.levels),
            ("from", change_query.before),
            ("to", change_query.after),
        ):
            if not names.isdisjoint(named):
                text = f"a fact may have several members of level {level['name']!r}, so their effects do not add up."
                if level.get("elements"):
                    text = f"the members of level {level['name']!r} are positions in arrays, which are never added up."
                raise QueryError.of([QueryProblem(INVALID_QUERY, place, text)])


async def _read_model(manager: Manager, cube: str, change_query: ChangeQuery) -> CubeModel | None:
    """Return the model with the measures that the query defines, None for a cube of user code."""
    dates = manager.cube(cube).dates
    if dates is None:
        return None
    query = await dates.pin(manager.read(cube, change_query.query_of(change_query.after)))
    return await run_off_loop(lambda: dates.model_for(dates.expand(query).query), if_long=is_long(query))


def _reads_other_times(model: CubeModel, name: str) -> bool:
    """Return whether a measure moves along a level, ignores filters or looks up the rate of a period's last day."""
    steps = [one.calculation for one in built_on([name], model.measures) if isinstance(one, CalculatedMeasure)]
    lookups = [step for step in steps if isinstance(step, Lookup)]
    dates = {level for lookup in lookups for level, column in lookup.by if column.name == lookup.latest}
    return not dates <= {level for step in steps if isinstance(step, Per) for level in step.levels} or any(
        isinstance(step, At | Closing | Cumulative | DateShift | Shift) or getattr(step, "ignored", None)
        for step in steps
    )


async def _describe_measure(
    manager: Manager, cube: str, change_query: ChangeQuery, described: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Return the description of the measure. Only a result shows the type of one that the query defines."""
    if known := next((measure for measure in described["measures"] if measure["name"] == change_query.measure), None):
        return cast("Mapping[str, Any]", known)
    cells = await manager.query(cube, manager.read(cube, {**change_query.query_of(change_query.after), "limit": 0}))
    kind = next((key for key in change_query.scope["define"][change_query.measure] if key in ESTIMATED), "")
    return {"type": cells.columns[-1].type, "kind": kind}


async def _pin_periods(manager: Manager, cube: str, change_query: ChangeQuery) -> ChangeQuery:
    """Return a query with dates in its relative periods, so that its queries agree also around midnight."""

    async def pinned(where: Mapping[str, Any]) -> Any:
        if not any(map(is_period, where.values())):
            return where
        query = await pin_periods(manager.cube(cube), manager.read(cube, {**change_query.query_of({}), "where": where}))
        return query.to_dict()["where"]

    before = await pinned(change_query.before)
    after = await pinned(change_query.after)
    return replace(change_query, before=before, after=after, where=await pinned(change_query.where))


class _Explainer:
    """Asks the cube for the values behind one explanation, all of one version of the data if it keeps versions."""

    def __init__(
        self,
        manager: Manager,
        cube: str,
        change_query: ChangeQuery,
        described: Mapping[str, Any],
        model: CubeModel | None,
    ) -> None:
        self._manager = manager
        self._cube = cube
        self._change_query = change_query
        self._model = model
        self._measure = model.resolve_measure(change_query.measure) if model else change_query.measure
        self._reads_other_times = model is not None and _reads_other_times(model, self._measure)
        self._described = described
        self._is_estimated = described["kind"] in ESTIMATED
        self._members_max = 0  # of the level that is being explained
        # Reading only the rows of the periods is faster, but would change the members of levels from measures.
        dates = manager.cube(cube).dates
        has_cohorts = dates is not None and any(level.measured for level in dates.read_levels().model.levels)
        self._reads_periods = not has_cohorts and not change_query.scope.get("any")
        self._keeps_versions = manager.cube(cube).keeps_versions
        self._totals: tuple[Any, Any] = (None, None)
        self._explained: list[tuple[str, Counter[str]]] = []
        self.left_out: list[str] = []
        self.unfit: list[str] = []  # the levels whose members do not make up the measure
        self.missing: list[Mapping[str, object]] = []
        self.hints: list[str] = []
        self.versions: Mapping[str, int] = {}

    async def totals(self) -> tuple[Any, Any]:
        """Return the values of both periods."""
        cells = await self._ask_both([])
        self.versions = cells.versions
        self._totals = cells.rows[0][0], cells.rows[0][1]
        if self._reads_other_times or cells.hints:
            await self._compare_with_queries()
        for place, total, rows in zip(("from", "to"), self._totals, cells.rows[0][2:], strict=True):
            if total is None:
                self._check_null(place, f"in the period `{place}`", cast("int | None", rows))
        return self._totals

    def _check_null(self, place: str, circumstance: str, rows: int | None) -> None:
        """Refuse to subtract a null that means "unknown", such as the mean of no rows.

        If a fact table lacks a filtered level, a hint says so, and only other tables have a number of `rows`.
        """
        is_cut = rows is None or bool(rows and self.hints)
        if self._model is None:
            is_zero = self._described["kind"] in AMOUNT_KINDS or read_exceptions(self._described) is not None
        else:
            is_zero = counts_as_zero(self._model, self._measure, has_rows=bool(rows))
        if is_cut or not is_zero:
            text = f"measure {self._change_query.measure!r} has no value {circumstance}, so there is no difference."
            advice = self.hints if is_cut else ["If no value means 0, say so in a formula with `coalesce`."]
            text = " ".join([text, *advice])
            raise QueryError.of([QueryProblem(INVALID_QUERY, place, text)])

    async def _compare_with_queries(self) -> None:
        """Take the hints of a plain query for each period, which have the user's names of measures.

        Refuse a measure whose value in a period is not the one that the rows of this period alone have.
        """
        change_query = self._change_query
        for period, total in zip((change_query.before, change_query.after), self._totals, strict=True):
            cells = await self._manager.query(self._cube, self._manager.read(self._cube, self._write_query(period)))
            self.hints += [hint for hint in cells.hints if hint not in self.hints]
            if not _is_sum(total, [row[0] for row in cells.rows]):
                text = (
                    f"measure {change_query.measure!r} also depends on rows outside of the periods, as a running total"
                    " does, so its change cannot be broken down. Explain the measure that it is computed from."
                )
                if not self._reads_other_times:
                    text = (
                        f"measure {change_query.measure!r} cannot be compared, because one of the periods filters a"
                        " level that one of its fact tables lacks, as days that cut the month of a budget do."
                    )
                if await self._has_changed():
                    text = "the rows in the engine changed while they were read. Try again."
                raise QueryError.of([QueryProblem(INVALID_QUERY, "measure", text)])

    async def check_unchanged(self) -> None:
        """Add a hint if the queries of this explanation have not all read the same rows."""
        if await self._has_changed():
            self.hints.append(ROWS_CHANGED)

    async def _has_changed(self) -> bool:
        """Return whether a cube without versions now has other totals than at first."""
        return not self._keeps_versions and not self._adds_up(await self._ask_both([]), first=0)

    async def try_level(self, level: str, may_name_periods: bool) -> dict[str, Any] | None:
        """Explain the change by a level. If the request does not name it, its refusal is only a hint."""
        try:
            return await self._explain(level, may_name_periods)
        except QueryError as error:
            if self._change_query.levels or type(error) is not QueryError:
                raise
            self.hints.append(f"Level {level!r} is left out: {error.problems[0].detail}")
            return None

    async def _explain(self, level: str, may_name_periods: bool) -> dict[str, Any] | None:
        """Return the members of a level with the largest effects; None if it has too many, or only one.

        A level of time may just have other names for the periods, as the number of a month. That explains nothing. Nor
        does a level that has other names for the members of an earlier one, as the codes of airports.
        """
        if self._is_foreign(level):
            self.unfit.append(level)
            return None
        is_additive = self._reads_other_times or self._may_add(level)
        bounds = MEMBERS_MAX if is_additive or self._is_estimated else COMPUTED_MAX
        self._members_max = bounds[bool(self._change_query.levels)]
        cells = await self._ask_both([level])
        if len(cells) > self._members_max:
            self.left_out.append(level)
        if not 1 < len(cells) <= self._members_max:
            return None
        if may_name_periods and not any(row[3] and row[4] for row in cells.rows):
            return None
        if self._reads_other_times and not self._adds_up(cells):
            self.unfit.append(level)
            return None
        if not self._change_query.levels and await self._renames(level, cells):
            return None
        rows = [row for row in cells.rows if row[1] is not None or row[2] is not None]
        values = {row[0]: row[1:3] for row in cells.rows}
        effects = {row[0]: _difference(row[1], row[2]) for row in rows}
        if not is_additive:
            likely = [*values]
            if self._is_estimated:
                ranked = sorted(rows, key=self._estimate(rows), reverse=True)
                likely = [row[0] for row in ranked[: self._change_query.limit + CANDIDATES]]
                likely += self._choose_without_value(level, [row for row in cells.rows if row[0] not in likely])
            unchanged = await self._without_change(level, *([member] for member in likely))
            effects = {
                member: _difference(total, self._totals[1]) for member, total in zip(likely, unchanged, strict=True)
            }
        largest = sorted(effects, key=lambda member: -abs(effects[member]))[: self._change_query.limit]
        listed = [
            {"member": member, "before": values[member][0], "after": values[member][1], "effect": effects[member]}
            for member in largest
            if effects[member]
        ]
        members = [entry["member"] for entry in listed]
        if is_additive:
            rest = _difference(*self._totals) - sum(entry["effect"] for entry in listed)
        else:
            rest = _difference(self._totals[0], *await self._without_change(level, members))
        counted = {row[0] for row in rows} | {member for member, effect in effects.items() if effect}
        return {"level": level, "members": listed, "rest": {"members": len(counted) - len(members), "change": rest}}

    def _choose_without_value(self, level: str, rows: Sequence[Sequence[Any]]) -> list[Any]:
        """Return the members whose effect must be computed, because they have rows and no value in a period.

        A member whose divisor is 0 has no ratio, but adds to the ratio of the total. It adds nothing to a mean.
        """
        if self._described["kind"] == "avg":
            return []
        found = [row for row in rows if (row[1] is None and row[3]) or (row[2] is None and row[4])]
        members_max = COMPUTED_MAX[bool(self._change_query.levels)]
        if len(found) > members_max:
            self.hints.append(
                f"Level {level!r} has more than {members_max} members with rows and no value in a period. The effects"
                f" of the {members_max} with the most rows were computed, so the rest may have larger ones."
            )
        found.sort(key=lambda row: (row[3] or 0) + (row[4] or 0), reverse=True)
        return [row[0] for row in found[:members_max]]

    def _is_foreign(self, level: str) -> bool:
        """Return whether a fact table behind the measure lacks a level, or one for whose members it is measured."""
        if self._model is None:
            return False
        levels = [
            source for one in self._model.find_levels(level) for source in (one.of_rows if one.measured else [one])
        ]
        measure = self._model.measures[self._measure]
        lacks = measure.lacks if isinstance(measure, AggregateMeasure) else ()  # also where `replication` repeats it
        foreign = ForeignLevels(self._model.foreign_levels, self._model.measures)
        is_lacked = any(one.full_name in lacks and not one.derived for one in levels)
        return is_lacked or bool(foreign.find_in_any_table(self._measure, levels, ()))

    def _may_add(self, level: str) -> bool:
        """Return whether the values of the measure for the members of a level make up its total."""
        if self._model is None:  # a cube of user code, whose description names exceptions only by their full names
            return read_exceptions(self._described) == frozenset()
        additivity = Additivity(self._model.measures)
        return all(additivity.adds_up(self._measure, one) for one in self._model.find_levels(level))

    def _adds_up(self, cells: CellSet, first: int = 1) -> bool:
        """Return whether two columns, beginning at `first`, add up to the totals of both periods."""
        return all(_is_sum(total, [row[at] for row in cells.rows]) for at, total in enumerate(self._totals, first))

    def _estimate(self, rows: Sequence[Sequence[Any]]) -> Callable[[Sequence[Any]], float]:
        """Return the function that estimates the effect of a member, to choose those that are computed.

        A mean lies between those of its members, and changes with their numbers of rows. Other measures grow with them.
        """
        first, last = (float(total or 0) for total in self._totals)
        known = [float(row[2]) for row in rows if row[2] is not None]
        counts = [sum(row[at] for row in rows) or 1 for at in (3, 4)]
        if not known or not min(known) <= last <= max(known):
            return lambda row: abs(_difference(row[1], row[2]))

        def share(row: Sequence[Any], at: int) -> float:
            return (float(row[at + 1]) - first) * row[at + 3] / counts[at] if row[at + 1] is not None else 0.0

        return lambda row: abs(share(row, 1) - share(row, 0))

    async def _renames(self, level: str, cells: CellSet) -> bool:
        """Return whether each member of a level has exactly the rows of one member of an earlier level."""
        values = Counter(str(row[1:]) for row in cells.rows)
        alike = [earlier for earlier, same in self._explained if same == values]
        self._explained.append((level, values))
        for earlier in alike:
            if len(await self._ask_both([earlier, level])) == len(cells):
                return True
        return False

    async def _without_change(self, level: str, *groups: Sequence[Any]) -> Sequence[Any]:
        """Return the measure in the second period for each group of members, as if they had their rows of the first."""
        found = await self._mix_periods(self._change_query.measure, {}, level, groups)
        if lacking := [members for members, value in zip(groups, found, strict=True) if value is None]:
            count = f"{ROWS_BEHIND}{self._measure}"
            for rows in {*await self._mix_periods(count, {count: {"count": "*"}}, level, lacking)}:
                self._check_null("levels", f"if some members of level {level!r} keep their earlier rows", rows)
        return found

    async def _mix_periods(
        self, measure: str, define: Mapping[str, Any], level: str, groups: Sequence[Sequence[Any]]
    ) -> Sequence[Any]:
        """Return a measure for each group, over its rows of the first period and those of all others of the second."""
        change_query = self._change_query
        found = list[Any]()
        at_once = max(1, DEFINED_MAX - len(change_query.scope.get("define", ())) - len(define))
        for first in range(0, len(groups), at_once):
            mixed = {
                f"without {number}": {
                    "filter": measure,
                    "any": [{**change_query.after, level: {"not": members}}, {**change_query.before, level: members}],
                }
                for number, members in enumerate(groups[first : first + at_once])
            }
            found += (await self._ask({"measures": [*mixed], "define": {**define, **mixed}})).rows[0]
        return found

    async def _ask_both(self, levels: Sequence[str]) -> CellSet:
        """Return the measure in both periods, and the numbers of rows."""
        change_query = self._change_query
        count = f"{ROWS_BEHIND}value before"
        define: dict[str, Any] = {count: {"count": "*"}}
        for name, measure in (("value", change_query.measure), ("rows", count)):
            for period, where in (("before", change_query.before), ("after", change_query.after)):
                define[f"{name} {period}"] = {"filter": measure, "where": where}
        measures = [name for name in define if name != count]
        query = {"measures": measures, "levels": levels, "define": define, "limit": self._members_max + 1}
        if levels and not self._reads_periods:
            define["rows of both"] = {"formula": '"rows before" + "rows after"'}
            query["having"] = {"rows of both": {"above": 0}}
        return await self._ask(query)

    async def _ask(self, query: Mapping[str, Any]) -> CellSet:
        """Return cells with the filters of the query, of the version that the first result had."""
        change_query = self._change_query
        shared = self._write_query({})
        shared |= {"any": [change_query.before, change_query.after]} if self._reads_periods else {}
        document = {**shared, **query, "define": {**shared.get("define", {}), **query["define"]}}
        try:
            cells = await self._manager.query(self._cube, self._manager.read(self._cube, document))
        except MeasureOverflowError as error:  # it names a measure of this query, which the user does not know
            raise MeasureOverflowError(change_query.measure, "measure", error.reason) from error
        self.missing += [warning for warning in cells.missing if warning not in self.missing]
        return cells

    def _write_query(self, period: Mapping[str, Any]) -> dict[str, Any]:
        """Return a query for the total of a period, of the version that the first result had."""
        query: dict[str, Any] = self._change_query.query_of(period) | {"levels": []}
        if self.versions and self._keeps_versions:
            query["version"] = self.versions
        return query


def _find_other_levels(
    described: Mapping[str, Any], change_query: ChangeQuery, model: CubeModel | None
) -> Iterator[tuple[str, bool]]:
    """Yield the visible levels of the hierarchies that the periods do not filter, and that can be added up.

    Each comes with whether the periods filter its dimension.
    """
    periods = {*change_query.before, *change_query.after}
    times: set[str] = set()
    if model is not None:
        for filters in (change_query.before, change_query.after):
            periods |= list_source_levels(model, filters)
            times |= list_compared_times(model, filters)
    names_of_all = Counter(
        level["name"]
        for dimension in described["dimensions"]
        for part in dimension["hierarchies"]
        for level in part["levels"]
    )
    for dimension in described["dimensions"]:
        parts = [level["full_name"] for hierarchy in dimension["hierarchies"] for level in hierarchy["levels"]]
        is_filtered = any(not periods.isdisjoint(_list_level_names(name)) for name in parts)
        for hierarchy in dimension["hierarchies"]:
            names = {name for level in hierarchy["levels"] for name in _list_level_names(level["full_name"])}
            if hierarchy["visible"] and not hierarchy["slicing"] and names.isdisjoint(periods):
                fixed = {
                    name for name, filter_ in change_query.where.items() if not isinstance(filter_, list | Mapping)
                }
                yield from (
                    (level["name"] if names_of_all[level["name"]] == 1 else level["full_name"], is_filtered)
                    for level in hierarchy["levels"]
                    if level["visible"]
                    and level["full_name"] not in times
                    and not (level.get("many") or level.get("elements"))
                    and fixed.isdisjoint(_list_level_names(level["full_name"]))
                )


def _list_level_names(full_name: str) -> set[str]:
    """Return the names under which queries know a level.

    >>> sorted(_list_level_names("Time.Calendar.year"))
    ['Calendar.year', 'Time.Calendar.year', 'year']
    """
    steps = full_name.split(".")
    return {".".join(steps[at:]) for at in range(len(steps))}


def _is_sum(total: Any, values: Sequence[Any]) -> bool:
    """Return whether values add up to a total, but for the rounding of doubles. No value counts as zero.

    >>> _is_sum(0, [1e12, 0.1, -1e12, -0.1, None]), _is_sum(1e-12, [1e-12, 1e-12])
    (True, False)
    """
    numbers = [float(value or 0) for value in values]
    return abs(sum(numbers) - float(total or 0)) <= 1e-9 * sum(map(abs, numbers))


def _difference(before: Any, after: Any) -> Any:
    """Return the change between two values. No value counts as zero."""
    return (after or 0) - (before or 0)
