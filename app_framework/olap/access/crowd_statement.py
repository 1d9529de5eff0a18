"""One statement for several readers: which plans allow it, its plan, and the one place where its rows are split.

It is the statement of a reader who has all their members, with the level of the rule as its first key.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, cast

from app_framework.errors import FrameworkError
from app_framework.olap.access.own_rows import is_plain
from app_framework.olap.access.restricted_model import bind_rule
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.olap.model.dimension import NATURAL, AnyOf, AnyPath, Condition, Level, Predicate, WholeDays
from app_framework.olap.model.shared_plans import PLAIN_PARTS, has_only
from app_framework.olap.planner.cuboids import Key
from app_framework.olap.planner.plan import QueryPlan, TopPerGroup
from app_framework.olap.query import In

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.olap.model.cube_model import CubeModel

Member = str | int

_MEMBER = "#member"
_OF_ALL = 1
"""The grouping bit of the first key, which only the total of all members has."""
_SHARED_PARTS = PLAIN_PARTS - {"top", "having"}


class ForeignRowError(FrameworkError):
    """Raised when a shared statement returns a row that belongs to none of its readers. It names no member."""


@dataclass(frozen=True, slots=True)
class MemberRule:
    """A rule whose readers differ only in their members of one plain text or integer column."""

    level: Level
    conditions: tuple[Condition, ...]  # those of a reader without members
    place: int  # that of the condition on the members

    @staticmethod
    def of(whole: CubeModel, blank: Condition | None) -> MemberRule | None:
        """Return the rule of a blank cube, None if its readers may differ in anything else."""
        if type(blank) is not AnyOf or len(blank.alternatives) != 1 or not _tests_each_row(blank):
            return None
        conditions = blank.alternatives[0]
        empty = [one for one in conditions if isinstance(one, Predicate) and one.filter == In(())]
        if len(empty) != 1:
            return None
        level = empty[0].level
        # Results have the widest integers as decimals.
        is_exact = is_plain(whole, level) and level.type.answered == level.type
        return MemberRule(level, conditions, conditions.index(empty[0])) if is_exact else None

    def find_member(self, own: Condition | None) -> Member | None:
        """Return the only member of a reader, None unless its whole rule is this one with that member."""
        for condition in own.parts if isinstance(own, AnyOf) else ():
            if isinstance(condition, Predicate) and isinstance(condition.filter, In):
                for member in condition.filter.members[:1]:
                    if type(member) is self._member_type and own == self._with_members([cast("Member", member)]):
                        return cast("Member", member)
        return None

    def can_share(self, plan: QueryPlan) -> bool:
        """Return whether each cell of a plan depends on nothing but its own facts, also beside a further key."""
        key_levels = [level for key in plan.keys for level in (key.level, *key.level.of_rows)]
        return (
            has_only(plan, _SHARED_PARTS)
            and plan.limit != 0
            and (plan.totals != "grand" or len(plan.keys) <= 1)
            and all(join.has_columns for join in plan.joins)
            and all(map(_tests_each_row, plan.conditions))
            # The SQL of an application's own aggregation may look beyond its group.
            and all(AGGREGATIONS.get(measure.aggregation.name) is measure.aggregation for measure in plan.aggregates)
            # The engine may take two spellings of one column for the same key, and then has other totals.
            and all(level.expression.names.isdisjoint(self.level.expression.names) for level in key_levels)
            and all(column.name.casefold() != _MEMBER for column in plan.columns)
        )

    def widen_plan(self, plan: QueryPlan, members: Collection[Member]) -> QueryPlan:
        """Return the plan with the cells of each of some members."""
        key = Key(_MEMBER, replace(self.level, order=NATURAL))
        has_limit = bool(plan.keys) and plan.limit is not None
        return replace(
            plan,
            tree=bind_rule(plan.tree, self._with_members(sorted(members))),
            joins=plan.tree.needed({*self.level.joins, *(join.path for join in plan.joins)}),
            keys=(key, *plan.keys),
            totals="all" if _has_totals(plan) else "none",
            top=TopPerGroup(plan.offset + (plan.limit or 0), (key,)) if has_limit else None,
            limit=None,
            offset=0,
        )

    def split_rows(self, plan: QueryPlan, members: Collection[Member], rows: Iterable[Row]) -> dict[Member, list[Row]]:
        """Return what a plan gives each member alone, from the rows of the widened plan.

        Members whose result has a row although they have no facts, such as a total, are left out.

        Raises:
            ForeignRowError: a row has another member.
        """
        has_totals = _has_totals(plan)
        details: dict[object, list[Row]] = {member: [] for member in members}
        totals: dict[object, list[Row]] = {member: [] for member in members}
        for row in rows:
            member = row[0]
            bits = cast("int", row[-1]) if has_totals else 0
            if bits & _OF_ALL and member is None:
                continue
            if bits & _OF_ALL or type(member) is not self._member_type or member not in details:
                raise ForeignRowError(f"a shared statement of cube {plan.cube!r} has a row of none of its readers")
            cells = (*row[1:-1], bits >> 1) if has_totals else row[1:]
            (totals if bits else details)[member].append(cells)
        first = plan.offset if plan.keys else 0
        may_be_empty = bool(plan.keys) and not has_totals
        return {
            member: details[member][first:] + totals[member] for member in members if details[member] or may_be_empty
        }

    @property
    def _member_type(self) -> type:
        return str if self.level.type.family == "text" else int

    def _with_members(self, members: Iterable[Member]) -> AnyOf:
        conditions = [*self.conditions]
        conditions[self.place] = Predicate(self.level, In(tuple(members)))
        return AnyOf((tuple(conditions),))


def _has_totals(plan: QueryPlan) -> bool:
    return bool(plan.keys) and plan.totals != "none"


def _tests_each_row(condition: Condition) -> bool:
    """Return whether no other row decides if a row passes. The first member of a slice depends on all of them."""
    if type(condition) is AnyOf or type(condition) is WholeDays:
        return all(map(_tests_each_row, condition.parts))
    return type(condition) in (Predicate, AnyPath)
