"""The dimensions that a part gets from its whole: those whose columns its base table reaches."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.olap.builder.bridges import NO_COMMON_KEY, join_bridge
from app_framework.olap.model.definition import CubeDefinition, HierarchyDefinition, PartOf
from app_framework.olap.model.dimension import JoinTree
from app_framework.olap.model.expressions import ExpressionReader

if TYPE_CHECKING:
    from app_framework.database import Database


class SharedDimensions:
    """Gives parts their shared dimensions.

    Args:
        database: has the tables.
        find_tree: returns the tables that a base table reaches.
    """

    def __init__(self, database: Database, find_tree: Callable[[str], JoinTree]) -> None:
        self._database = database
        self._find_tree = find_tree

    def add_to(self, cube: CubeDefinition, part_of: PartOf) -> CubeDefinition:
        """Return a part with the shared dimensions before its own. One of its own replaces that with its name."""
        own = {dimension.name: dimension for dimension in cube.dimensions}
        dimensions = []
        for dimension in part_of.shared:
            reached = tuple(
                hierarchy
                for hierarchy in dimension.hierarchies
                if hierarchy.path in part_of.dated or not self._find_obstacle(hierarchy, cube.base)
            )
            if dimension.name in own:
                dimensions.append(own.pop(dimension.name))
            elif reached:
                dimensions.append(replace(dimension, hierarchies=reached))
        return replace(cube, dimensions=(*dimensions, *own.values()), part_of=replace(part_of, shared=()))

    def list_unreached(self, part_of: PartOf) -> Iterator[ModelProblem]:
        """Yield a problem for each shared hierarchy that no part has, which is mostly a misspelt column."""
        bases = dict.fromkeys(base for _, base in part_of.bases)
        if not bases.keys() <= self._database.tables.keys():
            return  # the unknown table is reported
        for dimension in part_of.shared:
            for hierarchy in (one for one in dimension.hierarchies if one.path not in part_of.dated):
                obstacles = [problem for base in bases if (problem := self._find_obstacle(hierarchy, base))]
                if len(obstacles) == len(bases):
                    problem = next((one for one in obstacles if one.near), obstacles[0])
                    text = f"no part of cube {part_of.whole!r} has dimension {dimension.name!r}: {problem.message}"
                    yield replace(problem, message=text)

    def _find_obstacle(self, hierarchy: HierarchyDefinition, base: str) -> ModelProblem | None:
        """Return what a table lacks of a hierarchy. The build reports other errors, such as an ambiguous column."""
        tree = self._find_tree(base)
        if hierarchy.through is not None:
            bridge = join_bridge("", hierarchy, tree, self._database)
            return bridge if isinstance(bridge, ModelProblem) and bridge.code == NO_COMMON_KEY else None
        if hierarchy.tree is not None:
            steps = tuple(step.strip('"') for step in hierarchy.tree.reference.split("."))
            steps = steps[1:] if len(steps) > 1 and steps[0] == base else steps
            if any(path[-len(steps) :] == steps for path in tree.joins):
                return None
            text = f"table {base!r} has no reference {hierarchy.tree.reference!r}."
            return ModelProblem((*hierarchy.path, "tree"), "UNKNOWN_TABLE", text)
        reader = ExpressionReader(self._database)
        if hierarchy.date is not None:
            reader.read(hierarchy.date, tree.resolve, (*hierarchy.path, "date"))
        for level in hierarchy.levels:
            reader.read(level.text, tree.resolve, level.path)
            if level.order is not None and level.order.by is not None:
                reader.read(level.order.by, tree.resolve, (*level.order.path, "by"))
        return next((problem for problem in reader.problems if problem.code == "UNKNOWN_COLUMN"), None)


def name_part(problem: ModelProblem, part: CubeDefinition) -> ModelProblem:
    """Return a problem that says in which part a shared column is ambiguous."""
    is_shared = problem.path[: len(part.path)] != part.path
    if is_shared and problem.is_ambiguous:
        return replace(problem, message=f"in part {part.name!r}, {problem.message}")
    return problem
