"""The rules by which a query cube admits or refuses the contribution of a data cube."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework.distribution.model.common_types import in_common_types
from app_framework.distribution.model.published_model import PublishedModel
from app_framework.distribution.protocol.contribution import Contribution, DataCubeId
from app_framework.errors import did_you_mean, near_matches
from app_framework.olap.query import member_json

if TYPE_CHECKING:
    from app_framework.distribution.placement.routing import Placement

DIFFERENCES_MAX = 10
MEMBERS_SHOWN_MAX = 5
DUPLICATE_MEMBER = "DUPLICATE_MEMBER"
"""The code of the refusal of a data cube with members of another one."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """Refusal to admit a data cube."""

    data_cube: DataCubeId  # the refused data cube. Those that were admitted before continue to answer.
    query_cube: str  # the query cube that refuses it
    code: str  # the kind of reason, in capitals
    reason: str  # the reason, in one sentence or several lines
    action: str  # what to do
    other: DataCubeId | None = None  # the data cube with which it conflicts; None if it does not fit on its own

    def because_of(self, cause: Refusal) -> Refusal:
        """Return the same refusal with the reason why the other data cube is refused."""
        return self if self.action else replace(self, reason=f"{self.reason} {cause.reason}", action=cause.action)

    def __str__(self) -> str:
        space = "\n" if "\n" in self.reason else " "
        return f"Query cube {self.query_cube!r} refuses data cube '{self.data_cube}': {self.reason}{space}{self.action}"


@dataclass(frozen=True, slots=True)
class ContributionValidator:
    """Decides whether data cubes fit into a query cube."""

    query_cube: str  # the name of the query cube
    # The listed applications, each with its distributing levels as they are configured.
    applications: Mapping[str, Sequence[str]]
    data_overlap: bool = False  # whether several data cubes may hold the same member of a distributing level
    placement: Placement | None = None  # if the data cubes hold the parts of a placed table

    def refused(self, newcomer: Contribution) -> Refusal | None:
        """Return the refusal of a data cube that does not fit on its own."""
        if newcomer.application not in self.applications:
            suggestion = did_you_mean(near_matches(newcomer.application, self.applications))
            reason = f"it is a part of application {newcomer.application!r}, which is not listed."
            return self._refuse(newcomer, "UNKNOWN_APPLICATION", reason, f"{suggestion}?" if suggestion else "List it.")
        for name in self.applications[newcomer.application]:
            if (refusal := self._wrong_level(newcomer, name)) is not None:
                return refusal
        return None

    def levels(self, contribution: Contribution) -> tuple[str, ...]:
        """Return the full names of the distributing levels of an admitted data cube."""
        names = self.applications[contribution.application]
        return tuple(contribution.published_model.find_levels(name)[0] for name in names)

    def duplicate(self, newcomer: Contribution, known: DataCubeId, level: str, members: frozenset[object]) -> Refusal:
        """Return the refusal of a data cube with members of another one."""
        verb = "is" if len(members) == 1 else "are"
        reason = f"{_members(members)} of distributing level {level!r} {verb} on '{known}' already."
        action = "Mask or delete the rows on one of the two, or set `data-overlap: true`."
        return replace(self._refuse(newcomer, DUPLICATE_MEMBER, reason, action), other=known)

    def not_taken_over(
        self, giver: Contribution, heir: Contribution, level: str, members: frozenset[object]
    ) -> Refusal:
        """Return the refusal of a data cube that gives up members which only a refused one has."""
        reason = f"it gives up {_members(members)} of distributing level {level!r} to '{heir.id}', which is refused:"
        return replace(self._refuse(giver, "NOT_TAKEN_OVER", reason, ""), other=heir.id)

    def conflict(self, newcomer: Contribution, known: Contribution, *, required: bool = False) -> Refusal | None:
        """Return the refusal of a data cube that does not fit to an admitted one.

        A `required` data cube was admitted before, and queries need its rows. If it changes the definition of a name,
        only that name cannot be queried until the others have the same.
        """
        published_models = in_common_types([newcomer.published_model, known.published_model])
        newcomer, known = (
            replace(cube, published_model=o) for cube, o in zip((newcomer, known), published_models, strict=True)
        )
        if newcomer.application != known.application:
            return self._other_meaning(newcomer, known) or self._case(newcomer, known)
        if self.placement is not None:
            return self._other_topology(newcomer, known, required=True)
        return self._other_topology(newcomer, known, required=required) or self._same_rows(newcomer, known)

    def _wrong_level(self, newcomer: Contribution, name: str) -> Refusal | None:
        """Return the refusal of a data cube in which a distributing level is unknown, concealed or ambiguous."""
        published_model = newcomer.published_model
        application = newcomer.application
        found = published_model.find_levels(name)
        if len(found) == 1 and published_model.hierarchy_of(found[0]).has_many:
            reason = f"a fact may have several members of level {name!r}, so that level cannot distribute the rows."
            return self._refuse(newcomer, "UNKNOWN_LEVEL", reason, "Choose another one for `distributing-levels`.")
        if len(found) == 1:
            return None
        if found:
            reason = f"distributing level {name!r} of application {application!r} may be {' or '.join(found)}."
            return self._refuse(newcomer, "UNKNOWN_LEVEL", reason, "Write its full name.")
        if published_model.conceals_level(name):
            reason = f"it conceals {name!r}, the level that distributes the rows of application {application!r}."
            action = f"Remove its hierarchy from `concealed-hierarchies` on node {newcomer.id.node!r}."
            return self._refuse(newcomer, "CONCEALED_LEVEL", reason, action)
        suggestion = did_you_mean(
            near_matches(name, [*published_model.levels, *(level.name for level in published_model.levels.values())])
        )
        reason = f"it has no level {name!r}, which distributes the rows of application {application!r}."
        return self._refuse(
            newcomer, "UNKNOWN_LEVEL", reason, f"{suggestion}?" if suggestion else "Use one that it has."
        )

    def _other_topology(self, newcomer: Contribution, known: Contribution, *, required: bool) -> Refusal | None:
        """Return the refusal of a data cube whose model contradicts another one of its application.

        Names that only one of them has are no contradiction: queries cannot use them.
        """
        a = newcomer.published_model
        b = known.published_model
        levels = [(a.levels[name], b.levels.get(name)) for name in self.levels(newcomer)]
        if all(mine == theirs for mine, theirs in levels) and _are_compatible(a, b, required=required):
            return None
        part = f"it differs from '{known.id}', another part of application {newcomer.application!r}"
        action = "Give both the same hierarchies and measures, or one of them another application."
        hierarchies = _find_differing_names(
            a.hierarchy, b.hierarchy, {**a.concealed_hierarchies, **b.concealed_hierarchies}
        )
        measures = _find_differing_names(a.measure, b.measure, a.concealed_measures | b.concealed_measures)
        return self._differing(newcomer, known, hierarchies, measures, ("DIFFERENT_TOPOLOGY", part, action))

    def _other_meaning(self, newcomer: Contribution, known: Contribution) -> Refusal | None:
        """Return the refusal of a data cube whose names have another definition in another application."""
        a = newcomer.published_model
        b = known.published_model
        both = [(hierarchy, b.hierarchy[name]) for name, hierarchy in a.hierarchy.items() if name in b.hierarchy]
        hierarchies = [one.full_name for one, other in both if not (one.begins_with(other) or other.begins_with(one))]
        measures = _find_differing_names(a.measure, b.measure, a.measure.keys() ^ b.measure.keys())
        part = f"application {known.application!r} has another definition for some of its names"
        action = "Give both the same definition, or rename or conceal one of them."
        return self._differing(newcomer, known, hierarchies, measures, ("DIFFERENT_DEFINITION", part, action))

    def _differing(
        self,
        newcomer: Contribution,
        known: Contribution,
        hierarchies: Sequence[str],
        measures: Sequence[str],
        about: tuple[str, str, str],
    ) -> Refusal | None:
        """Return a refusal that lists the definitions of some names in both data cubes, None without names."""
        differences = [
            *(_describe_hierarchy_difference(newcomer, known, name) for name in hierarchies),
            *(_measure_line(newcomer, known, name) for name in measures),
        ]
        code, part, action = about
        a = newcomer.published_model.levels
        b = known.published_model.levels
        if any(a[name].type != b[name].type for name in a.keys() & b.keys()):
            action += " A level has one type: convert it in one of the models, as `CAST(sold_at AS DATE)` does."
        typed = [
            {(one.name, str(one)): one.types for one in cube.published_model.measures} for cube in (newcomer, known)
        ]
        if any(a[name].type != b[name].type for name in a.keys() & b.keys()) or any(
            typed[0][name] != typed[1][name] for name in typed[0].keys() & typed[1].keys()
        ):
            action += " If the types were inferred from files, declare them in `columns:` of the table."
        return self._refuse(newcomer, code, f"{part}:\n{_lines(differences)}", action) if differences else None

    def _case(self, newcomer: Contribution, known: Contribution) -> Refusal | None:
        """Return the refusal of a data cube if SQL would confuse one of its names with one of another application."""
        for mine, theirs in ((newcomer, known), (known, newcomer)):
            levels = {level.name.casefold(): level.name for level in mine.published_model.levels.values()}
            measures = {name.casefold(): name for name in mine.published_model.measure}
            for name in theirs.published_model.measure:
                same = measures.get(name.casefold(), name)
                what, other = ("level", levels[name.casefold()]) if name.casefold() in levels else ("measure", same)
                if what == "level" or other != name:
                    both = f"{what} {other!r} of '{mine.id}' and measure {name!r} of '{theirs.id}'"
                    reason = f"SQL does not distinguish the names of {both}."
                    return self._refuse(newcomer, "DUPLICATE_NAME", reason, "Rename or conceal one of them.")
        return None

    def _same_rows(self, newcomer: Contribution, known: Contribution) -> Refusal | None:
        """Return the refusal of a data cube that may hold the same rows as another one."""
        levels = self.levels(newcomer)
        if not levels:
            only = f"'{known.id}' is its only data cube"
            reason = f"application {newcomer.application!r} has no distributing level, so {only}."
            action = "Name the level that divides the rows in `distributing-levels`, or give one another application."
            return self._refuse(newcomer, "SECOND_DATA_CUBE", reason, action)
        if not self.data_overlap:
            for level in levels:
                both = newcomer.answered(level, levels) & known.answered(level, levels)
                if both:
                    return self.duplicate(newcomer, known.id, level, both)
        return None

    def _refuse(self, newcomer: Contribution, code: str, reason: str, action: str) -> Refusal:
        return Refusal(newcomer.id, self.query_cube, code, reason, action)


def _find_differing_names[T](mine: Mapping[str, T], theirs: Mapping[str, T], left_out: Container[str]) -> list[str]:
    """Return the names that do not have the same definition on both sides, except some."""
    return [name for name in {**mine, **theirs} if mine.get(name) != theirs.get(name) and name not in left_out]


def _are_compatible(a: PublishedModel, b: PublishedModel, *, required: bool) -> bool:
    """Return whether data cubes of one application may have these models.

    A slicing hierarchy is the same everywhere: where it is unknown, its members would be added up. Other definitions
    may differ if both data cubes are `required`. If they have no measure in common, they are different cubes.
    """
    slicing = [
        {n: (h.default, h.levels[0]) for n, h in published_model.hierarchy.items() if h.slicing}
        for published_model in (a, b)
    ]
    both = a.measure.keys() & b.measure.keys()
    if slicing[0] != slicing[1] or required:
        return slicing[0] == slicing[1]
    if a.measure and b.measure and not both and not (a.concealed_measures or b.concealed_measures):
        return False
    mine, theirs = (
        {n: [level for full, level in h.full_names() if full in other.levels] for n, h in one.hierarchy.items()}
        for one, other in ((a, b), (b, a))
    )
    same_levels = all(mine[name] == theirs[name] for name in mine.keys() & theirs.keys())
    return same_levels and all(a.measure[name].over(b.levels) == b.measure[name].over(a.levels) for name in both)


def _describe_hierarchy_difference(mine: Contribution, theirs: Contribution, name: str) -> str:
    own, other = (cube.published_model.hierarchy.get(name, "none") for cube in (mine, theirs))
    return f"hierarchy {name!r}: '{mine.id}' has {own}, '{theirs.id}' has {other}"


def _measure_line(mine: Contribution, theirs: Contribution, name: str) -> str:
    a = mine.published_model.measure.get(name)
    b = theirs.published_model.measure.get(name)
    alike = a is not None and b is not None and str(a) == str(b)
    own, other = (measure.typed if measure and alike else measure or "none" for measure in (a, b))
    return f"measure {name!r}: '{mine.id}' has {own}, '{theirs.id}' has {other}"


def _lines(differences: Sequence[str]) -> str:
    shown = [f"  {line}" for line in differences[:DIFFERENCES_MAX]]
    if len(differences) > DIFFERENCES_MAX:
        shown.append(f"  and {len(differences) - DIFFERENCES_MAX} more")
    return "\n".join(shown)


def _members(members: frozenset[object]) -> str:
    named = sorted("the missing member" if member is None else repr(member_json(member)) for member in members)
    shown = named[:MEMBERS_SHOWN_MAX]
    more = len(named) - MEMBERS_SHOWN_MAX
    text = ", ".join(shown) + (f" and {more:,} more" if more > 0 else "")
    return text if shown == ["the missing member"] else f"{'member' if len(named) == 1 else 'members'} {text}"
