"""The section ``distribution`` of an `application.yml`, for data nodes and query nodes."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.database.errors import ModelError
from app_framework.distribution.definition import DataCubeDefinition, QueryCubeDefinition, problems_of
from app_framework.distribution.limits import DistributionLimits
from app_framework.messaging.subject import NODE_NAME

if TYPE_CHECKING:
    from app_framework.olap.model.definition import CubeDefinition

_NEEDS_CLUSTER = "needs whole applications. Run them with `distribution.cluster(app)`"


class NodeFile:
    """The `application.yml` of one node, in which ``${cluster.node.name}`` is the name of that node.

    Attributes:
        model: its tables and cubes.
        cluster_id: its name for the cluster of the node; None if it has none.
        query_cubes: its query cubes by name.

    Raises:
        ConfigurationError, ModelError: if the file has errors; the exception lists all of them.
        ValueError: if it places tables.
    """

    def __init__(self, node: str, source: str | Path) -> None:
        from app_framework.cluster.properties import ClusterProperties
        from app_framework.distribution.properties import DistributionProperties
        from app_framework.testing.cubes.yaml_models import read_yaml

        named = {"cluster.node.name": node} if re.fullmatch(NODE_NAME, node) else {}  # a test may use any name
        self.model = read_yaml(source, [ClusterProperties, DistributionProperties], named)
        self.cluster_id = self.model.environment.get("cluster.id")
        properties = self.model.environment.bind(DistributionProperties)
        if properties.placement:
            raise ValueError(f"the YAML of node {node!r} has `distribution.placement`, which {_NEEDS_CLUSTER}")
        data_cubes, query_cubes = properties.definitions()
        if problems := problems_of(data_cubes, query_cubes, [cube.name for cube in self.model.cubes]):
            raise ModelError(problems)
        self.query_cubes = {cube.name: cube for cube in query_cubes}
        self._data_cubes = {cube.cube: cube for cube in data_cubes}
        self._limits = properties.limits.limits

    def choose_data_cube(self, given: DataCubeDefinition) -> tuple[CubeDefinition, DataCubeDefinition]:
        """Return a cube and its declaration. The arguments of the test replace its values, and add to its lists.

        Raises:
            UnknownCubeError: if there is no such cube, or the test has to choose one.
            ValueError: if the file has data cubes, and this cube is none of them.
        """
        from app_framework.testing.cubes.cube_tester import chosen

        only = next(iter(self._data_cubes)) if len(self._data_cubes) == 1 else ""
        cube = chosen(self.model.cubes, given.cube or only)
        if not self._data_cubes:
            return cube, given
        if (declared := self._data_cubes.get(cube.name)) is None:
            raise ValueError(
                f"cube {cube.name!r} is not in `distribution.data-cubes`, so no query cube would see it. "
                f"Add it there, or choose one of: {', '.join(self._data_cubes)}"
            )
        return cube, replace(
            declared,
            application=given.application or declared.application,
            cluster=given.cluster or declared.cluster,
            priority=declared.priority if given.priority is None else given.priority,
            concealed_hierarchies=(*declared.concealed_hierarchies, *given.concealed_hierarchies),
            concealed_measures=(*declared.concealed_measures, *given.concealed_measures),
            concealed_branches=(*declared.concealed_branches, *given.concealed_branches),
            local_tables=(*declared.local_tables, *given.local_tables),
        )

    def find_limits(self, of_test: DistributionLimits) -> DistributionLimits:
        """Return the limits of the test, with those that the file changes."""
        defaults = asdict(DistributionLimits())
        return replace(of_test, **{key: value for key, value in asdict(self._limits).items() if value != defaults[key]})


def choose_query_cube(
    files: Sequence[NodeFile], node: str, cube: str, given: Mapping[str, Any]
) -> tuple[QueryCubeDefinition, NodeFile | None]:
    """Return the query cube of a node, and the file that declares it, if there is one.

    Args:
        files: the files that may declare it.
        node: the name of the node, which is the default for that of the cube.
        cube: the name of the cube; empty for the default.
        given: the fields that the test has set. They replace those of the file; measures and dimensions are added.

    Raises:
        ValueError: if neither the test nor a file names its applications.
    """
    declaring = {name: file for file in files for name in file.query_cubes}
    name = cube or node
    if not cube and name not in declaring and len(declaring) == 1 and "applications" not in given:
        (name,) = declaring
    if (file := declaring.get(name)) is None:
        if "applications" not in given:
            choice = f"one of these as `cube`: {', '.join(declaring)}" if declaring else "a `yaml` with a query cube"
            raise ValueError(f'query node {node!r} needs `applications`, such as {{"app": ["region"]}}, or {choice}')
        return QueryCubeDefinition(name, **given), None
    declared = file.query_cubes[name]
    if declared.cubes:
        raise ValueError(f"query cube {name!r} has `cubes`, which {_NEEDS_CLUSTER}")
    added = {key: {**getattr(declared, key), **given.get(key, {})} for key in ("measures", "dimensions")}
    return replace(declared, **{**given, **added}), file
