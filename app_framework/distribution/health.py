"""Health indicator and actuator endpoint of distributed cubes: ``/actuator/health`` and ``/actuator/distribution``."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import REFUSED, describe_warning
from app_framework.boot import Endpoint, EndpointRequest, EndpointResponse, Health, HealthIndicator
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework._internal.result_warnings import ResultWarning
    from app_framework.distribution.data_cube import DataCube
    from app_framework.distribution.discovery.description import DataNode
    from app_framework.distribution.distribution import Distribution
    from app_framework.distribution.query_cube import QueryCube


WARNINGS_TIMEOUT_S = 1.0
"""The time that the indicator waits for nodes to compare their rows."""
MEMBERS_SHOWN_MAX = 10


class DistributionHealth(HealthIndicator):
    """UP while every data cube that a query cube of this node needs is active.

    UNKNOWN while one is not, while the consensus store is not available, or while the database cannot read the members
    of a data cube of this node: a restart would not help, and other queries are answered. OUT_OF_SERVICE when a query
    cube was stopped. DOWN when a cube of this node cannot take part as it is declared, or no node can serve one of its
    written tables. It is also UNKNOWN while results
    are marked, and while parts of a placed table have lost a copy. A data cube that was stopped, or is refused as a
    whole, is listed and does not change the state.
    """

    reveals_data = True

    def __init__(self, distribution: Distribution) -> None:
        self._distribution = distribution

    async def health(self) -> Health:
        """Return the state with the cubes that take part, and the required and missing data cubes."""
        distribution = self._distribution
        cubes = distribution.query_cubes
        warnings = dict(zip(cubes, await asyncio.gather(*map(_list_result_warnings, cubes.values())), strict=True))
        details: dict[str, object] = {
            "dataCubes": {name: _describe_data_cube(cube) for name, cube in distribution.data_cubes.items()},
            "queryCubes": {name: _summarize_query_cube(cube, warnings[name]) for name, cube in cubes.items()},
        }
        if distribution.has_only_parts:
            details = {"cubes": details["queryCubes"]}
        placement = distribution.placement
        details |= placement.describe()
        errors = [f"{name}: {reason}" for name, reason in sorted(distribution.errors.items())]
        if distribution.errors.keys() - distribution.waiting:
            return Health.down("; ".join(errors), **details)
        if unserved := placement.list_unserved():
            return Health.down(" ".join(unserved), **details)
        if errors:
            return Health.unknown(reason="; ".join(errors), **details)
        stopped = sorted(name for name, cube in distribution.query_cubes.items() if cube.state == "stopped")
        if stopped:
            return Health.out_of_service(reason=f"stopped: {', '.join(stopped)}", **details)
        missing = sorted({node for cube in distribution.query_cubes.values() for node in _list_missing(cube)})
        if missing:
            return Health.unknown(reason=f"not discovered: {', '.join(missing)}", **details)
        if lost := [*placement.list_lost_copies(), *placement.list_differences()]:
            return Health.unknown(reason=" ".join(lost), **details)
        if marked := [
            f"{n}: {describe_warning(e)}" for n, own in warnings.items() for e in own if e.get("reason") != REFUSED
        ]:
            return Health.unknown(reason="; ".join(marked), **details)
        return Health.up(**details)


class DistributionEndpoint(Endpoint):
    """Shows the data cubes and query cubes of this node, and everything that a query cube knows of each data cube."""

    id = "distribution"
    reveals_data = True
    selectors = "cube"

    def __init__(self, distribution: Distribution) -> None:
        self._distribution = distribution

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the description of all cubes, or of one.

        Raises:
            NotDistributedError: the selected cube is neither a data cube nor a query cube.
        """
        if request.selector is not None:
            return EndpointResponse(self._distribution.describe(request.selector))
        return EndpointResponse({"cubes": {name: self._distribution.describe(name) for name in self._distribution}})


def _describe_data_cube(cube: DataCube) -> dict[str, object]:
    return {"application": cube.application, "state": cube.state}


async def _list_result_warnings(cube: QueryCube) -> list[ResultWarning]:
    """Return the warnings that results may have. Comparisons are cached, so this is cheap while nothing changes."""
    try:
        warnings = await cube.list_warnings(WARNINGS_TIMEOUT_S)
    except UserError, FrameworkError:  # the cube is stopped, or the nodes are busy
        return []
    return [
        {**warning, "members": {n: own[:MEMBERS_SHOWN_MAX] for n, own in warning["members"].items()}}
        for warning in warnings
    ]


def _summarize_query_cube(cube: QueryCube, warnings: list[ResultWarning]) -> dict[str, object]:
    counts: dict[str, object] = {
        "state": cube.state,
        "required": sum(node.required for node in cube.nodes),
        "active": sum(node.state == "active" for node in cube.nodes),
    }
    if missing := list(_list_missing(cube)):
        counts["missing"] = missing
    if warnings:
        counts["marks"] = warnings
    if cube.problems:
        counts["problems"] = list(cube.problems)
    if cube.differences:
        counts["differences"] = list(cube.differences)
    if refused := {_name(node): node.refused for node in cube.nodes if node.refused}:
        counts["refused"] = refused
    return counts


def _list_missing(cube: QueryCube) -> Iterator[str]:
    """Yield the required data cubes that cannot be queried."""
    return (_name(node) for node in cube.nodes if node.required and node.state != "active")


def _name(node: DataNode) -> str:
    return f"{node.node}/{node.cube}" if node.cube else f"{node.node} (required-nodes)"
