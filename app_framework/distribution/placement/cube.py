"""The query cube that takes the name of a cube over a placed table."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast, override

from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.model.parts import PART
from app_framework.database.model.schema import Table
from app_framework.distribution.discovery.view import Topology
from app_framework.distribution.model.federated_model import FederatedModel
from app_framework.distribution.model.model_publisher import publish_model
from app_framework.distribution.placement.copies import UNKNOWN, Copies, find_faults
from app_framework.distribution.placement.division import Division
from app_framework.distribution.placement.editions import FollowedSource, find_edition
from app_framework.distribution.placement.routing import Placement
from app_framework.distribution.placement.tables import refuse_table
from app_framework.distribution.protocol.contribution import Edition
from app_framework.distribution.query_cube import QueryCube
from app_framework.olap.model.reached_tables import list_looked_up

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.olap.cube import Cube
    from app_framework.olap.model.aggregation import Aggregations
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.security.cube_rules import CubeRule


class PlacedCube(QueryCube):
    """Serves all rows of a placed table, with the model of the cube over the parts of this node.

    Args:
        local: that cube. It is replaced when the model changes.
        options: the other arguments of `QueryCube`.
    """

    def __init__(self, local: Cube, **options: Any) -> None:
        super().__init__(local.name, applications={local.name: ()}, data_overlap=True, **options)
        self.local = local
        self.followed: Mapping[str, FollowedSource] = {}
        self.caption = local.model.caption or local.name

    @property
    def copies(self) -> Copies:
        """The state of the copies of its table."""
        table = self.local.model.joins.base.name
        if (registry := self._registry) is None:
            layout = self._edition.layout
            return Copies(table, layout, dict.fromkeys(layout.nodes, UNKNOWN))
        return Copies(table, *find_faults(registry))

    @property
    @override
    def fingerprint(self) -> str:
        # Levels from measures are not among the published ones.
        return f"{super().fingerprint}{self.local.fingerprint[:8]}"

    @override
    def describe(self) -> dict[str, object]:
        model = self.local.model
        own = {"caption": model.caption or self.name, "description": model.description, "schema": model.schema}
        return {**super().describe(), **own, "placement": self.copies.describe()}

    @property
    def _edition(self) -> Edition:
        edition = find_edition(self.local.model, self.followed)
        assert edition is not None
        return edition

    @override
    def _create_topology(self) -> Topology:
        gate = super()._create_topology().gate
        writer = self.local.database.writer
        read_only = ChainMap(writer.unreplicated, cast("dict[str, str]", writer.read_only))
        division = Division(self.local.model)
        return Topology(replace(gate, placement=Placement(self.name, self._edition, read_only, division)))

    @override
    def federated_model(self, topology: Topology) -> FederatedModel:
        rules = self._rules.by_cube.get(self.name, ())
        return _federate(self.local.model, self.local.database, self._aggregations, topology, rules)


def check_model(model: CubeModel, database: Database, aggregations: Aggregations) -> Iterator[ModelProblem]:
    """Yield the reasons why a cube could not serve all rows of placed tables."""
    whole = {join.table.name for path, join in model.joins.joins.items() if path}
    for name in sorted(whole | list_looked_up(model.measures.values())):
        if name in database.tables and database.tables[name].parts:
            yield refuse_table(name, f"cube {model.name!r} joins it or looks it up, so every node needs all its rows")
    if model.joins.base.parts is None:
        return
    try:
        with closing(_federate(model, database, aggregations, Topology.of(model.name, {}))) as federated:
            problems = [*federated.problems]
    except ModelError as error:
        problems = [*error.problems]
    for problem in problems:
        text = f"table {model.joins.base.name!r} is placed, so several nodes compute this cube: {problem.message}"
        yield replace(problem, message=text)


def _federate(
    model: CubeModel, database: Database, aggregations: Aggregations, topology: Topology, rules: Iterable[CubeRule] = ()
) -> FederatedModel:
    """Return the model for merged cells. It has the levels and measures that single nodes cannot compute."""
    definition = model.definition
    published_model = publish_model(model)
    assert definition is not None, "every model that was built has its definition"
    dimensions = [
        replace(dimension, hierarchies=hierarchies)
        for dimension in definition.dimensions
        if dimension.name != PART
        if (
            hierarchies := tuple(
                h for h in dimension.hierarchies if f"{dimension.name}.{h.name}" not in published_model.hierarchy
            )
        )
    ]
    federated = FederatedModel.of(
        model.name,
        topology.published_models or {model.name: published_model},
        path=definition.path,
        limits=database.limits,
        aggregations=aggregations,
        differences=topology.differences,
        rules=rules,
        inherited=[measure for measure in definition.measures if measure.name not in published_model.measure],
        inherited_dimensions=dimensions,
        tables=[
            Table(name, columns={column.name: column.type.sql for column in database.tables[name].columns.values()})
            for name in sorted(list_looked_up(model.measures.values()))
        ],
    )
    # Pages and SQL tools list the measures in the order of the model.
    measures = federated.model.measures
    ordered = {name: measures[name] for name in (*model.measures, *measures) if name in measures}
    merged = replace(federated.model, measures=ordered)
    return FederatedModel(merged, federated.database, federated.applications, federated.problems)
