"""The model that a query cube makes of the published models and its own measures."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.distribution.model.federated_model import FederatedModel
from app_framework.distribution.model.published_model import PublishedModel, list_lookup_tables

if TYPE_CHECKING:
    from app_framework.distribution.definition import Replication
    from app_framework.distribution.discovery.view import Topology
    from app_framework.distribution.querying.own_node import OwnNode
    from app_framework.olap.model.aggregation import Aggregations
    from app_framework.olap.model.definition import ConfigurationPath
    from app_framework.security.cube_rules import CubeRule


@dataclass(frozen=True, slots=True, kw_only=True)
class Federation:
    """Builds the models of one query cube. `QueryCube` describes the fields."""

    name: str
    path: ConfigurationPath
    measures: Mapping[str, object]
    dimensions: Mapping[str, object]
    replication: Replication
    aggregations: Aggregations
    rules: Sequence[CubeRule]
    inline: bool
    own: OwnNode | None
    looked_up: frozenset[str]
    has_own_parts: bool
    is_copied: bool

    def build_model(self, topology: Topology) -> FederatedModel:
        """Return the model that the data cubes of a topology have together."""
        own = self.own
        published_models = self._list_published_models(topology)
        inherited = own.list_measures(published_models) if own else []
        return FederatedModel.of(
            self.name,
            published_models,
            measures=self.measures,
            dimensions=self.dimensions,
            path=self.path,
            limits=own.database.limits if own else None,
            inline=self.inline,
            aggregations=self.aggregations,
            differences=topology.differences,
            inherited=inherited,
            replication=self.replication,
            tables=own.define_tables(self.looked_up | list_lookup_tables(inherited)) if own else (),
            # The rules may name levels and measures of the applications that are still missing.
            rules=self.rules if topology.is_complete or self.has_own_parts else (),
        )

    def can_keep(self, model: FederatedModel, topology: Topology) -> bool:
        """Return whether a model also serves a changed topology. That of its own parts is complete before they join."""
        if not self.has_own_parts:
            return False
        return _list_digests(model.applications) == _list_digests(self._list_published_models(topology))

    def _list_published_models(self, topology: Topology) -> dict[str, PublishedModel]:
        """Return the published model of each application that counts."""
        joined = dict(topology.published_models)
        if self.own and (self.is_copied or self.has_own_parts) and not topology.is_complete:
            # Its own parts are about to join, and other copies answer while they are loading.
            return {cube.application: cube.published_model for cube in self.own.list_cubes()} | joined
        return joined


def _list_digests(published_models: Mapping[str, PublishedModel]) -> dict[str, str]:
    return {application: published_model.digest for application, published_model in published_models.items()}
