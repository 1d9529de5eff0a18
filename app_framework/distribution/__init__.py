"""Cubes over several nodes: data cubes hold the rows, query cubes hold none and answer from the data cubes.

model = FederatedModel.of("world", {"app": outline_of(cube.model, Concealment(measures=["cost"]))})
plan_query(model.model, CubeQuery(measures=["revenue"], levels=["region"]))

A query cube has a federated model: a model without rows, merged from the models that its data cubes publish. A query is
planned on it. The data cubes that can contribute compute the cells of the plan, and the query cube computes everything
else from those cells.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.deprecation import renamed_exports
from app_framework.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.distribution.contribution import Contribution, DataCubeId, Refusal
    from app_framework.distribution.data_cube import DataCube
    from app_framework.distribution.definition import DataCubeDefinition, QueryCubeDefinition
    from app_framework.distribution.distribution import Distribution
    from app_framework.distribution.errors import DataNodeUnavailableError, NotDistributedError
    from app_framework.distribution.federated_model import FederatedModel
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.masks import MaskReport
    from app_framework.distribution.model_publisher import Concealment, outline_of
    from app_framework.distribution.published_model import PublishedModel
    from app_framework.distribution.query_cube import DataNode, QueryCube
    from app_framework.distribution.view import Topology

__all__ = [
    "Concealment",
    "Contribution",
    "DataCube",
    "DataCubeDefinition",
    "DataCubeId",
    "DataNode",
    "DataNodeUnavailableError",
    "Distribution",
    "DistributionLimits",
    "FederatedModel",
    "MaskReport",
    "NotDistributedError",
    "PublishedModel",
    "QueryCube",
    "QueryCubeDefinition",
    "Refusal",
    "Topology",
    "outline_of",
]

_NAMES_OF = {
    "contribution": "Contribution DataCubeId Refusal",
    "data_cube": "DataCube",
    "definition": "DataCubeDefinition QueryCubeDefinition",
    "distribution": "Distribution",
    "errors": "DataNodeUnavailableError NotDistributedError",
    "federated_model": "FederatedModel",
    "limits": "DistributionLimits",
    "masks": "MaskReport",
    "model_publisher": "Concealment outline_of",
    "published_model": "PublishedModel",
    "query_cube": "DataNode QueryCube",
    "view": "Topology",
}
"""The public names of each module, which is loaded when one of them is first used."""

_get, __dir__ = lazy_exports(__name__, _NAMES_OF)
__getattr__ = renamed_exports(_get, {"Outline": "PublishedModel", "World": "FederatedModel"})
