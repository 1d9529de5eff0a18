"""The rewrite `shared-scan`: several queries read the rows once. It is pure.

One statement filters the rows and aggregates them by GROUPING SETS to the parts that aggregates store. The ordinary
statement of each query then merges its cells from these groups, so totals, formulas, order and limit do not change.

Each grouping set costs most of what a query of its own would, so queries with few cells also share one set.

The filters that all queries have apply to the rows. Each of the others becomes a column of the groups that says whether
they pass. This serves dashboards whose lists filter each other, but not themselves.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import prod
from typing import TypeGuard

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import ROWS, StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, FirstMember, Level, Path, Predicate, Slice, levels_of
from app_framework.olap.optimizer.scan import Scan
from app_framework.olap.planner.cells import ConditionWriter, RowSource, select_cells, write_group_keys, write_member
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, Key
from app_framework.olap.planner.merged_rows import MergedRows
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.rewrites import AppliedRewrite
from app_framework.olap.query import In, NotIn

Levels = frozenset[Level]
CountGroups = Callable[[Levels], int]
"""Estimates the number of combinations of members that some levels have."""

GROUPS_MAX = 20_000
"""The most groups that a query may need. With more, building them takes longer than reading the rows."""
MERGED_GROUPS_MAX = 1_000
"""The most groups of a set for several queries. Larger hash tables cost more than another set."""
LEVELS_MAX = 30
"""The most levels of one scan, each of which has a bit in the number of a set."""
FLAGS_MAX = 6
"""The most filters in which the queries of one scan differ. Each may double the number of groups."""

# The time per row of the steps of a scan, measured in relation to each other.
_SCAN = 1
_FILTER = 3
_JOIN = 8
_SET = 1
_LEVEL = 3
_JOINED_LEVEL = 8
_KEY = 4
_PART = 1


@dataclass(frozen=True, slots=True, eq=False)
class ScanNeed:
    """The groups from which a query can compute its cells."""

    plan: QueryPlan
    levels: Levels  # the levels of its cells, and those by which its measures are filtered
    measures: tuple[AggregateMeasure, ...]
    parts: Mapping[str, StatePart]  # the parts of the measures, by their SQL
    joins: frozenset[Path]

    @staticmethod
    def of(plan: QueryPlan) -> ScanNeed | None:
        """Return the need of a plan, None if it cannot be answered from groups of the rows that pass its filters."""
        calculations = plan.calculations
        if plan.measured or plan.has_functions or (calculations is not None and calculations.calendars):
            return None
        if plan.has_bridge or any(frame != Cuboid(frame.keys) for frame in plan.frames):
            return None
        if any(isinstance(condition, Slice) for condition in plan.conditions):
            return None
        if any(level.derived for frame in plan.frames for level in plan.levels_read(frame)):
            return None
        measures = [*plan.aggregates]
        if calculations is not None:
            for needs in calculations.cuboids.values():
                # The first member is that of all rows, which the groups do not have.
                if any(
                    isinstance(condition, FirstMember | Slice)
                    for context, _ in needs.aggregates
                    for condition in context
                ):
                    return None
                measures += needs.aggregates.values()
        parts: dict[str, StatePart] = {}
        for measure in measures:
            if (state := measure.stored_state) is None:
                return None
            parts |= {part.sql: part for part in state.sent}
        unfiltered = replace(plan, conditions=())
        levels = frozenset(level for frame in plan.frames for level in unfiltered.levels_read(frame))
        joins = frozenset(join.path for frame in plan.frames for join in plan.joins_of(frame))
        return ScanNeed(plan, levels, tuple(measures), parts, joins) if len(levels) <= LEVELS_MAX else None


def find_fixed_conditions(plan: QueryPlan) -> frozenset[Condition]:
    """Return the filters that all queries of a scan must have.

    These are those on dates and numbers, with which the engine often skips most rows without reading them.
    """
    return frozenset(
        condition
        for condition in plan.conditions
        if any(level.type.family not in ("text", "boolean") for level in levels_of(condition))
    )


def _lists_texts(condition: Condition) -> TypeGuard[Predicate]:
    is_list = isinstance(condition, Predicate) and isinstance(condition.filter, In | NotIn)
    return is_list and levels_of(condition)[0].type.family == "text"


def _estimate_share(condition: Condition, count: CountGroups) -> float:
    """Return about which share of the rows passes a condition."""
    if not _lists_texts(condition) or not isinstance(condition.filter, In | NotIn):
        return 0.5
    share = min(1, len(condition.filter.members) / max(1, count(frozenset([condition.level]))))
    return share if isinstance(condition.filter, In) else 1 - share


def plan_scans(needs: Sequence[ScanNeed], count: CountGroups, *, only_if_faster: bool) -> list[SharedScan]:
    """Return the scans for some queries. Those that are in none of them run alone.

    Every set of a scan computes all of its parts. Queries with many different measures are therefore faster apart.
    """
    scans: list[SharedScan] = []
    # Queries with many levels come first, so that the others find their levels in a set.
    for need in sorted(needs, key=lambda need: (-len(need.levels), count(need.levels))):
        if only_if_faster and count(need.levels) > GROUPS_MAX:
            continue
        alone = SharedScan((need,), (need.levels,))
        wider = {i: scan.plus(need, count) for i, scan in enumerate(scans)}
        costs = {
            i: scan.estimate_time(count) - scans[i].estimate_time(count)
            for i, scan in wider.items()
            if len(scan.levels) <= LEVELS_MAX and len(scan.flags) <= FLAGS_MAX
        }
        best = min(costs, key=costs.__getitem__, default=None)
        if best is not None and (costs[best] < alone.estimate_time(count) or not only_if_faster):
            scans[best] = wider[best]
        else:
            scans.append(alone)
    return [scan for scan in scans if len(scan.needs) > 1]


@dataclass(frozen=True)
class SharedScan:
    """One aggregation of the rows for several queries."""

    needs: tuple[ScanNeed, ...]
    sets: tuple[Levels, ...]  # the grouping sets. For each query, one of them has all its levels.

    def plus(self, need: ScanNeed, count: CountGroups) -> SharedScan:
        """Return the scan for one more query, with the set that grows least, or with another set."""
        needs = (*self.needs, need)
        if any(need.levels <= grouping_set for grouping_set in self.sets):
            return SharedScan(needs, self.sets)
        sets = [grouping_set for grouping_set in self.sets if not grouping_set <= need.levels]
        if len(sets) == len(self.sets):
            near = min(sets, key=lambda grouping_set: count(grouping_set | need.levels))
            if count(near | need.levels) <= MERGED_GROUPS_MAX:
                merged = near | need.levels
                return SharedScan(
                    needs, (*(grouping_set for grouping_set in sets if not grouping_set <= merged), merged)
                )
        return SharedScan(needs, (*sets, need.levels))

    @cached_property
    def levels(self) -> list[Level]:
        """The levels of all sets, in the order of their columns."""
        return sorted(frozenset[Level]().union(*self.sets), key=lambda level: level.full_name)

    @cached_property
    def parts(self) -> list[StatePart]:
        """The parts of all measures, in the order of their columns."""
        return [*{sql: part for need in self.needs for sql, part in need.parts.items()}.values()]

    @cached_property
    def common(self) -> tuple[Condition, ...]:
        """The conditions that all queries have."""
        first, *others = (need.plan.conditions for need in self.needs)
        return tuple(condition for condition in first if all(condition in conditions for conditions in others))

    @cached_property
    def flags(self) -> tuple[Condition, ...]:
        """The conditions that only some queries have, in the order of their columns."""
        return tuple(dict.fromkeys(condition for need in self.needs for condition in self._list_own(need)))

    def _list_own(self, need: ScanNeed) -> tuple[Condition, ...]:
        return tuple(condition for condition in need.plan.conditions if condition not in self.common)

    def _write_passes(self, need: ScanNeed) -> str:
        return (
            " AND ".join(quote(f"#passes {self.flags.index(condition)}") for condition in self._list_own(need))
            or "true"
        )

    def estimate_time(self, count: CountGroups) -> float:
        """Return the expected time per row."""

        def estimate_share(conditions: Iterable[Condition]) -> float:
            return prod(_estimate_share(condition, count) for condition in conditions)

        share = estimate_share(self.common) * min(1, sum(map(estimate_share, {*map(self._list_own, self.needs)})))
        read = [*self.levels, *(level for condition in self.flags for level in levels_of(condition))]
        references = {path[:1] for level in read for path in level.joins or [()]}
        if len(references) == 1 and references != {()}:  # the rows are grouped by one key, and joined afterwards
            grouping = _KEY + _PART * len(self.parts)
        else:
            grouping = _JOIN * len({path for level in read for path in level.joins})
            grouping += sum(
                _JOINED_LEVEL if level.joins else _LEVEL for grouping_set in self.sets for level in grouping_set
            )
            grouping += len(self.sets) * (_SET + _PART * (len(self.parts) + len(self.flags)))
        tested = (levels_of(condition)[:1] for condition in (*self.common, *self.flags))
        return (
            _SCAN + sum(_FILTER * (2 if level.joins else 1) for levels in tested for level in levels) + share * grouping
        )

    def find_scan(self) -> Scan:
        """Return what the queries need from the rows together."""
        measures = {measure.sql: measure for need in self.needs for measure in need.measures}
        plan = self.needs[0].plan
        return Scan(
            plan.tree,
            tuple(self.levels),
            self.common,
            tuple(measures.values()),
            self.flags,
            time_zone=plan.time_zone,
        )

    def write(self, facts: RowSource) -> tuple[str, list[object]]:
        """Return the query for the groups with its bound values, given the source of the rows."""
        keys = dict(zip(self.levels, write_group_keys((Key("", level) for level in self.levels), facts), strict=True))
        members = {level: write_member(level, sql, facts) for level, sql in keys.items()}
        columns = [f"{sql} AS l{i}" for i, sql in enumerate(members.values())]
        columns += [
            f"min({facts.sort_key(level, sql)}) AS o{i}"
            for i, (level, sql) in enumerate(members.items())
            if level.order.key
        ]
        parts = [facts.part(part) if isinstance(facts, MergedRows) else part.sql for part in self.parts]
        columns += [f"{sql} AS p{i}" for i, sql in enumerate(parts or [ROWS.sql])]
        where = ConditionWriter(facts)
        flags = [quote(f"#passes {i}") for i in range(len(self.flags))]
        columns += [
            f"({where.write(condition)}) IS TRUE AS {name}" for condition, name in zip(self.flags, flags, strict=True)
        ]
        sets = [
            ", ".join([*flags, *(sql for level, sql in keys.items() if level in grouping_set)])
            for grouping_set in self.sets
        ]
        bits = "0"
        group_by = sets[0]
        if len(sets) > 1:
            bits = f"GROUPING({', '.join(reversed(keys.values()))})"
            group_by = f"GROUPING SETS ({', '.join(f'({set_columns})' for set_columns in sets)})"
        source, conditions = facts.select_rows({path for need in self.needs for path in need.joins}, self.common, where)
        if "true" not in (wanted := dict.fromkeys(map(self._write_passes, self.needs))):
            conditions.append(f"({' OR '.join(wanted)})")
        return select_cells([*columns, f"{bits} AS {quote(GROUPING)}"], source, conditions, group_by), where.parameters

    def rewrite(self, need: ScanNeed, table: str) -> QueryPlan:
        """Return the plan of a query over the groups in a table. They have passed its filters already."""
        own = next(grouping_set for grouping_set in self.sets if need.levels <= grouping_set)
        grouping = sum(1 << i for i, level in enumerate(self.levels) if level not in own)
        rows = SharedRows(
            f"(SELECT * FROM {table} WHERE {quote(GROUPING)} = {grouping} AND {self._write_passes(need)})",
            {level: i for i, level in enumerate(self.levels)},
            {part.sql: f"shared.p{i}" for i, part in enumerate(self.parts)},
        )
        plan = need.plan
        return replace(
            plan, conditions=(), facts=dict.fromkeys(plan.frames, rows), rewritten=(*plan.rewritten, self.applied)
        )

    @property
    def applied(self) -> AppliedRewrite:
        """The description of this step."""
        sets = ", ".join(f"({', '.join(sorted(level.name for level in grouping_set))})" for grouping_set in self.sets)
        return AppliedRewrite("shared-scan", f"{len(self.needs)} queries read groups by {sets}")


@dataclass(eq=False, repr=False)
class SharedRows(MergedRows):
    """The groups of one set of a shared scan as the row source of a query."""

    groups: str  # the SQL of the groups
    places: Mapping[Level, int]  # the number in the columns of each level
    columns: Mapping[str, str]  # the column of each part, by its SQL over rows

    def level(self, level: Level) -> str:
        """Return the column of a level."""
        return f"shared.l{self.places[level]}"

    def sort_key(self, level: Level, member: str) -> str:
        """Return the column of a level's sort key."""
        return f"shared.o{self.places[level]}"

    def keeps(self, part: StatePart) -> bool:
        """Return whether the groups have a part."""
        return part.sql in self.columns

    def part(self, part: StatePart, condition: str = "") -> str:
        """Return the SQL of a part, merged over the groups that also pass a condition."""
        return part.merged(self.columns, condition)

    def source(self, joins: Iterable[Path]) -> str:
        """Return the SQL after FROM."""
        return f"{self.groups} AS shared"

    def __str__(self) -> str:
        return "the groups of a shared scan"
