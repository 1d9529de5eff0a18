"""The part of a model that all data cubes of an application have.

While nodes get a new model one after the other, their data cubes differ. What all of them define in the same way is
answered. A name that only some of them have is refused, and so is one with several definitions: a number never mixes
two. The refusal names the data cubes. What one of them conceals is unknown.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field, replace
from itertools import pairwise

from app_framework.distribution.model.common_types import widen_columns
from app_framework.distribution.model.published_model import (
    PublishedMeasure,
    PublishedModel,
    merge_decided,
    merge_definitions,
    merge_periods,
)
from app_framework.olap.model.definition import ElementsDefinition
from app_framework.olap.model.dimension import ElementLevel
from app_framework.olap.partial.query import ANY, AnyRestriction, PartialCuboid, Restriction
from app_framework.olap.query import AtPath, In

DATA_CUBES_SHOWN_MAX = 5


@dataclass(frozen=True, slots=True)
class SharedModel:
    """The published model that the data cubes of an application share."""

    published_model: PublishedModel
    # The names that the data cubes do not define in the same way, each with the reason. Concealed names are not listed.
    differences: Mapping[str, str] = field(default_factory=dict)

    @staticmethod
    def of(application: str, models: Mapping[str, PublishedModel], *, is_placed: bool = False) -> SharedModel:
        """Return the shared model of an application, given the published model of each data cube by its id.

        The columns behind a level may differ between data cubes, unless they hold the parts of a placed table.
        """
        first, *others = models.values()
        texts = {id_: _list_expressions(model) if is_placed else {} for id_, model in models.items()}
        if all(other == first for other in others) and all(a == b for a, b in pairwise(texts.values())):
            decided = merge_decided([first, *others])
            definitions = merge_definitions([first, *others])
            if (decided, definitions) != (first.decided, first.merged_definitions):
                first = replace(first, decided=decided, merged_definitions=definitions)
            if not first.has_amounts and any(other.has_amounts for other in others):
                first = replace(first, has_amounts=True)
            return SharedModel(first)
        comparison = _Comparison(application, models, texts)
        return SharedModel(comparison.shared(), comparison.differences)


def _list_expressions(model: PublishedModel) -> dict[str, str]:
    """Return the expression of each level. Every query reads the slicing ones, so editions compare these."""
    return {
        name: level.text + (f" ordered by {level.order.text}" if level.order.text else "")
        for hierarchy in model.hierarchies
        for name, level in [*hierarchy.full_names()][hierarchy.slicing :]
    }


class _Comparison:
    """Compares the published models of the data cubes of one application."""

    def __init__(
        self, application: str, models: Mapping[str, PublishedModel], expressions: Mapping[str, Mapping[str, str]]
    ) -> None:
        self._expressions = expressions
        self.differences: dict[str, str] = {}
        self._application = application
        self._models = models

    def shared(self) -> PublishedModel:
        models = list(self._models.values())
        concealed = {name: levels for model in models for name, levels in model.concealed_hierarchies.items()}
        hidden = frozenset(name for model in models for name in model.concealed_measures)
        visible = {
            name: hierarchy for model in models for name, hierarchy in model.hierarchy.items() if name not in concealed
        }
        levels = {full for hierarchy in visible.values() for full in self._levels(hierarchy.full_name)}
        hierarchies = tuple(
            replace(hierarchy, levels=shared_levels)
            for hierarchy in models[0].hierarchies
            if (shared_levels := tuple(level for full, level in hierarchy.full_names() if full in levels))
        )
        names = dict.fromkeys(name for model in models for name in model.measure if name not in hidden)
        dimensions = {hierarchy.dimension for hierarchy in hierarchies}
        # A data cube that lacks one of these columns refuses it.
        columns = widen_columns(models)
        merged = self._share_merged()
        return PublishedModel(
            tuple(dimension for dimension in models[0].dimensions if dimension.name in dimensions),
            hierarchies,
            tuple(models[0].measure[name] for name in names if self._has_measure(name, levels)),
            concealed,
            hidden,
            None if any(model.columns is None for model in models) else columns,
            {name: others for model in models for name, others in model.alike.items()},
            {name: dates for name, dates in models[0].calendars.items() if {name, dates} <= levels},
            listed=models[0].listed,
            periods=merge_periods(models),
            merged_measures=merged,
            decided=merge_decided(models),
            merged_definitions=tuple(measure for measure in merge_definitions(models) if measure.name in merged),
            elements=self._share_elements(),
            has_amounts=any(model.has_amounts for model in models),
        )

    def _share_elements(self) -> dict[str, ElementsDefinition]:
        """Return the levels of elements that all data cubes define in the same way."""
        shared = {}
        known = {name: one for model in self._models.values() for name, one in model.elements.items()}
        for name, definition in known.items():
            elements = ElementLevel(name, definition)
            found = {id_: model.elements.get(name) for id_, model in self._models.items()}
            if reason := self._difference(f"level {elements.level.name!r}", found):
                self._note(reason, *elements.names)
            else:
                shared[name] = definition
        return shared

    def _share_merged(self) -> dict[str, str]:
        """Return the measures that follow the merge, and that all data cubes define in the same way."""
        models = self._models
        shared = {}
        hidden = {name for model in models.values() for name in model.concealed_measures - model.merged_measures.keys()}
        for name in sorted({name for model in models.values() for name in model.merged_measures} - hidden):
            found = {id_: model.merged_measures.get(name) for id_, model in models.items()}
            if reason := self._difference(f"measure {name!r}", found):
                self._note(reason, name)
            else:
                shared[name] = next(iter(models.values())).merged_measures[name]
        return shared

    def _levels(self, hierarchy: str) -> list[str]:
        """Return the full names of the levels of a hierarchy that all data cubes define in the same way."""
        name = hierarchy.partition(".")[2]
        known = [model.hierarchy[hierarchy] for model in self._models.values() if hierarchy in model.hierarchy]
        levels = {full: level for definition in known for full, level in definition.full_names()}
        shared = []
        whole = ""
        if any(definition.tree for definition in known):  # some of its levels are not a tree
            whole = self._difference(
                f"tree {hierarchy!r}", {i: m.hierarchy.get(hierarchy) for i, m in self._models.items()}
            )
        for full, level in levels.items():
            found = {id_: model.levels.get(full) for id_, model in self._models.items()}
            what = f"level {full!r}"
            texts = {id_: expressions.get(full, "") for id_, expressions in self._expressions.items()}
            if reason := whole or self._difference(what, found) or self._difference(what, texts):
                self._note(reason, level.name, f"{name}.{level.name}", full)
            else:
                shared.append(full)
        if not shared:
            self._note(self.differences[next(iter(levels))], name, hierarchy)
        return shared

    def _has_measure(self, name: str, levels: Set[str]) -> bool:
        """Return whether all data cubes define a measure in the same way, given the full names of the shared levels."""
        found = {id_: model.measure.get(name) for id_, model in self._models.items()}
        reason = self._difference(
            f"measure {name!r}", {id_: definition and definition.over(levels) for id_, definition in found.items()}
        )
        if reason:
            self._note(reason, name)
        return not reason

    def _difference(self, what: str, found: Mapping[str, object]) -> str:
        """Return why queries cannot use a level or measure, given its definition in each data cube; "" if they can."""
        first = next(iter(found.values()))
        if missing := [f"'{id_}'" for id_, definition in found.items() if definition is None]:
            more = len(missing) - DATA_CUBES_SHOWN_MAX
            listed = ", ".join(missing[:DATA_CUBES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")
            return (
                f"{what} is missing in {listed}, and can be queried when all data cubes of application"
                f" {self._application!r} have it."
            )
        if all(definition == first for definition in found.values()):
            return ""
        texts = {
            definition.typed if isinstance(definition, PublishedMeasure) else str(definition): id_
            for id_, definition in found.items()
        }
        listed = ", ".join(f"'{id_}' has {text}" for text, id_ in texts.items())
        return (
            f"{what} has several definitions, and can be queried when all data cubes of application"
            f" {self._application!r} have the same: {listed}."
        )

    def _note(self, reason: str, *names: str) -> None:
        self.differences |= {name: reason for name in names if name not in self.differences}


def fitted(cuboid: PartialCuboid, shared: PublishedModel, own: PublishedModel) -> PartialCuboid:
    """Return a cuboid for one data cube, whose hierarchies may have more levels than those of the shared model.

    Paths have a member of each level from the first one down, so they are replaced by conditions on the levels.
    """
    levels = {
        name: [full for full, _ in hierarchy.full_names()]
        for name, hierarchy in shared.hierarchy.items()
        if own.hierarchy[name].levels[: len(hierarchy.levels)] != hierarchy.levels
    }

    def by_level(restriction: Restriction) -> Restriction:
        filter_ = restriction.filter
        if isinstance(filter_, AnyRestriction):
            return Restriction(
                ANY, AnyRestriction(tuple(tuple(map(by_level, alternative)) for alternative in filter_.alternatives))
            )
        if not isinstance(filter_, AtPath) or restriction.name not in levels:
            return restriction
        paths = (zip(levels[restriction.name], path, strict=False) for path in filter_.paths)
        return Restriction(
            ANY, AnyRestriction(tuple(tuple(Restriction(n, In((m,))) for n, m in path) for path in paths))
        )

    if not levels:
        return cuboid
    contexts = tuple(tuple(map(by_level, context)) for context in cuboid.contexts)
    return replace(cuboid, where=tuple(map(by_level, cuboid.where)), contexts=contexts)
