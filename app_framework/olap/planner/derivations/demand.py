"""What the pure functions of this package get and return: a measure that a view needs, and how to compute it there."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, TypeAlias

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.model.calculation import AnyCalculation, At, Closing, Filtered, LastMember, Shift
from app_framework.olap.model.cube_model import CalculatedMeasure, FormulaMeasure, Measure, applications_of, built_on
from app_framework.olap.model.dimension import Condition, Level, list_named_levels, read_by
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView

if TYPE_CHECKING:
    from app_framework.olap.planner.along_time import CalendarSource, TimePlanner


@dataclass(frozen=True, slots=True)
class Demand:
    """A calculated measure that a view needs."""

    view: CuboidView
    measure: CalculatedMeasure
    groupings: frozenset[int]  # all at which it is needed
    known: Mapping[str, Measure]  # the measures of the cube, and all derived ones
    time: TimePlanner
    derived: tuple[Measure, ...] = ()  # those of `known` that the plan does not have yet

    @property
    def name(self) -> str:
        """The name of the measure."""
        return self.measure.name

    @property
    def cuboid(self) -> Cuboid:
        """The cuboid of the view."""
        return self.view.cuboid

    @property
    def filters(self) -> tuple[Condition, ...]:
        """The filters of the query that apply to its rows."""
        return self.cuboid.held(self.time.filters)

    def list_read_levels(self) -> list[Level]:
        """Return the levels that its cells show or filter."""
        filtered = [level for filter_ in self.filters for level in read_by(filter_)]
        return [*(key.level for key in self.cuboid.keys), *filtered]

    def list_ignored_filters(self, ignored: frozenset[str]) -> tuple[Condition, ...]:
        """Return the filters that are only on some levels, given by their full names."""
        if not ignored:
            return ()
        return tuple(one for one in self.filters if all(level.full_name in ignored for level in list_named_levels(one)))

    def list_calculations(self, name: str) -> list[AnyCalculation]:
        """Return the calculations of a measure and of all that it is computed from."""
        return [*list_calculations(built_on([name], self.known))]

    def find_own_applications(self, name: str) -> frozenset[str]:
        """Return the applications on which a measure is built, none if the cuboid has only their cells."""
        own = applications_of(name, self.known) if self.cuboid.applications else frozenset[str]()
        return frozenset() if own == self.cuboid.applications else own

    def copy_measure(
        self, name: str, calculation: AnyCalculation | None = None, *, is_final: bool = False
    ) -> CalculatedMeasure:
        """Return the measure under another name. A final one is computed from the cells of its view as they are."""
        return replace(self.measure, name=name, calculation=calculation or self.measure.calculation, is_final=is_final)

    def with_calculation(self, calculation: AnyCalculation) -> Demand:
        """Return the demand for the measure with another calculation."""
        return replace(self, measure=replace(self.measure, calculation=calculation))

    def with_derived(self, *measures: Measure) -> Demand:
        """Return the demand with further measures that only this plan has."""
        known = {**self.known, **{measure.name: measure for measure in measures}}
        return replace(self, known=known, derived=(*self.derived, *measures))

    def compute_as(self, calculation: AnyCalculation, *needs: Need) -> Derivation:
        """Return the derivation in which the measure has another calculation."""
        return Derivation(replace(self.measure, calculation=calculation), self.derived, needs)

    def compute_by_formula(self, sql: str, uses: Iterable[str], *needs: Need) -> Derivation:
        """Return the derivation in which the measure is a formula over others of its view."""
        own = self.measure
        formula = FormulaMeasure(own.name, own.kind, own.text, own.type, own.partial, sql=sql, uses=(*uses,))
        return Derivation(formula, self.derived, needs)

    def choose_by_grouping(self, parts: Mapping[str, Collection[int]], *needs: Need) -> Derivation:
        """Return the derivation in which the measure is one of some others, each at its own groupings."""
        cases = [f"WHEN {write_is_grouping(groupings)} THEN {quote(name)}" for name, groupings in parts.items()]
        return self.compute_by_formula(f"CASE {' '.join(cases)} END", parts, *needs)


@dataclass(frozen=True, slots=True)
class Read:
    """A measure that is read in a view."""

    view: CuboidView
    name: str
    groupings: Collection[int]


@dataclass(frozen=True, slots=True)
class LastMembers:
    """The last members of the cells of a cuboid."""

    cuboid: Cuboid
    last: LastMember
    is_joined: bool = True  # whether the cells are joined with the finer cells there, instead of merged from them


@dataclass(frozen=True, slots=True)
class Column:
    """A further measure of the view that is ready to be computed: what it reads is among the needs before it."""

    measure: CalculatedMeasure


Need: TypeAlias = "Read | LastMembers | Column | CalendarSource"


@dataclass(frozen=True, slots=True)
class Derivation:
    """The way in which a view computes a measure."""

    measure: FormulaMeasure | CalculatedMeasure  # what takes its place
    derived: tuple[Measure, ...]  # the new measures that only this plan has
    needs: tuple[Need, ...]  # what must be there first, in order


def list_calculations(measures: Iterable[Measure]) -> Iterator[AnyCalculation]:
    """Yield the calculations of those measures that have one."""
    return (measure.calculation for measure in measures if isinstance(measure, CalculatedMeasure))


def find_valued(name: str, known: Mapping[str, Measure]) -> Measure:
    """Return a measure with the kind of the one whose values it has: a filtered count is a count."""
    found = measure = known[name]
    while isinstance(found, CalculatedMeasure) and isinstance(found.calculation, Filtered | At | Closing | Shift):
        found = known[found.calculation.of]
    return replace(measure, kind=found.kind)


def write_is_grouping(groupings: Iterable[int]) -> str:
    """Return the SQL that tests whether a cell has one of some groupings."""
    return f"{quote(GROUPING)} IN ({', '.join(map(str, sorted(groupings)))})"


def refuse_measures(detail: str) -> QueryError:
    """Return the error for measures that cannot be computed."""
    return QueryError.of([QueryProblem(INVALID_QUERY, "measures", detail)])
