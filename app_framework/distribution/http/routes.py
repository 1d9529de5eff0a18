"""Routes of `/cubes/{cube}/distribution` to start and stop distributed cubes, and to mask members of a data cube.

curl -X POST http://localhost:8080/cubes/sales/distribution/stop
curl -X POST http://localhost:8080/cubes/sales/distribution/mask -d '{"level": "day", "members": ["2026-11-20"]}'
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from typing import Annotated, Literal, NotRequired, TypedDict

from fastapi import APIRouter, Path
from pydantic import Field
from starlette.responses import Response

from app_framework.distribution import Distribution, MaskReport, NotDistributedError, QueryCube
from app_framework.distribution.data_cube import DataCube
from app_framework.distribution.discovery.description import without_members
from app_framework.distribution.http.write_routes import add_writes
from app_framework.olap import Manager
from app_framework.olap.query import NAME_CHARS_MAX
from app_framework.web.api_docs.openapi import JSON, about, answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import dumps, loads_exact
from app_framework.web.content.request_body import JsonBody, RequestBody

CubeName = Annotated[str, Path(description="The name of a data cube or query cube.")]
DataCubeName = Annotated[str, Path(description="The name of a data cube.")]
Find = Callable[[], Distribution | None]

_CODES = ("UNKNOWN_CUBE", "CONFLICT", "NO_QUORUM")

_MASK_CODES = (*_CODES, "INVALID_QUERY", "UNKNOWN_LEVEL")


Member = str | int | float | Decimal | bool | None


class _LevelBody(RequestBody):
    """Base of changes of masks."""

    parse = staticmethod(loads_exact)

    level: str = Field(description="A distributing level, as in a query.")


class Mask(_LevelBody):
    """Members to mask."""

    members: list[Member]


class RollOver(_LevelBody):
    """Members to mask and to unmask in one step."""

    mask: list[Member] = Field([])
    unmask: list[Member] = Field([])


class AcceptedNode(RequestBody):
    """The node whose rows are right."""

    node: str = Field(max_length=NAME_CHARS_MAX, description="The node in the mark.")


class DataCubeState(TypedDict):
    """A data cube as its query cube sees it."""

    node: str
    cube: str
    application: str
    state: Literal["required", "discovering", "active", "suspect", "refused"]
    required: Annotated[bool, about("Whether queries are refused without it.")]
    version: NotRequired[int | None]
    members: NotRequired[Annotated[dict[str, int], about("Number of members of each distributing level.")]]
    heard_s: NotRequired[Annotated[float | None, about("Seconds since its last message.")]]
    refused: NotRequired[Annotated[str, about("Why it is refused.")]]


class CubeDistribution(TypedDict):
    """The part of a cube in distributed queries."""

    cube: str
    kind: Literal["data cube", "query cube"]
    state: Literal["closed", "joined", "started", "stopped"]
    application: NotRequired[Annotated[str, about("Of a data cube.")]]
    masks: NotRequired[Annotated[dict[str, list[Member]], about("Of a data cube: masked members by level.")]]
    data_cubes: NotRequired[Annotated[list[DataCubeState], about("Of a query cube.")]]
    placement: NotRequired[Annotated[dict[str, object], about("Over a placed table: the nodes with each part.")]]
    trouble: NotRequired[Annotated[str, about("What prevents it from taking part.")]]


class MaskChange(TypedDict):
    """The query cubes that know a change of masks."""

    cube: str
    version: Annotated[int, about("Version of the masks, which grows with every change.")]
    complete: Annotated[bool, about("Whether every query cube knows it. Only then delete the rows.")]
    acknowledged: Annotated[list[str], about("The query cubes that know it, as `name@node`.")]
    failures: Annotated[dict[str, str], about("The other query cubes, with the reason.")]
    differing: NotRequired[Annotated[list[Member], about("The masked members whose new owner has other rows.")]]
    masks: dict[str, list[Member]]


def distribution_router(find: Find) -> APIRouter:
    """Return the routes.

    Args:
        find: returns the distributed cubes of this node, or None if there are none.
    """
    router = APIRouter(tags=["distribution"])
    _add_states(router, find)
    _add_masks(router, find)
    add_writes(router, find)
    return router


def _add_states(router: APIRouter, find: Find) -> None:
    @router.get("/cubes/{cube}/distribution", operation_id="readCubeDistribution")
    @answers(CubeDistribution, "UNKNOWN_CUBE", "CONFLICT")
    async def read_distribution(cube: CubeName, manager: Autowired[Manager]) -> Response:
        """Read the state of a data cube, or the state of all data cubes that a query cube uses."""
        return _state(cube, manager, _require_distribution(cube, manager, find))

    @router.post("/cubes/{cube}/distribution/start")
    @answers(CubeDistribution, *_CODES)
    async def start_distribution(cube: CubeName, manager: Autowired[Manager]) -> Response:
        """Start the distribution of a cube, also for later starts of the node.

        A data cube joins its application, a query cube answers queries.
        """
        found = _require_distribution(cube, manager, find)
        await found.cube(cube).start_distribution()
        return _state(cube, manager, found)

    @router.post("/cubes/{cube}/distribution/stop")
    @answers(CubeDistribution, *_CODES)
    async def stop_distribution(cube: CubeName, manager: Autowired[Manager]) -> Response:
        """Stop the distribution of a cube until it is started again.

        A data cube leaves its application, so that query cubes no longer wait for its rows. A query cube refuses
        queries.
        """
        found = _require_distribution(cube, manager, find)
        await found.cube(cube).stop_distribution()
        return _state(cube, manager, found)

    @router.post("/cubes/{cube}/distribution/accept")
    @answers(CubeDistribution, *_CODES)
    async def accept_rows(cube: CubeName, body: JsonBody[AcceptedNode], manager: Autowired[Manager]) -> Response:
        """Accept the present rows of a node, so that results of a query cube lose its warnings `lost` and `missed`."""
        found = _require_distribution(cube, manager, find)
        query_cube = manager.cube(cube)
        if not isinstance(query_cube, QueryCube):
            raise NotDistributedError(cube, needed="query cube")
        await query_cube.accept(body.node)
        return _state(cube, manager, found)


def _add_masks(router: APIRouter, find: Find) -> None:
    @router.post("/cubes/{cube}/distribution/mask")
    @answers(MaskChange, *_MASK_CODES)
    async def mask_members(cube: DataCubeName, body: JsonBody[Mask], manager: Autowired[Manager]) -> Response:
        """Hide members of a data cube from query cubes. When all query cubes know this, the rows may be deleted."""
        data_cube = _require_data_cube(cube, manager, find)
        return _report(data_cube, await data_cube.mask(body.level, body.members))

    @router.post("/cubes/{cube}/distribution/unmask")
    @answers(MaskChange, *_MASK_CODES)
    async def unmask_members(cube: DataCubeName, body: JsonBody[Mask], manager: Autowired[Manager]) -> Response:
        """Make masked members of a data cube visible to query cubes again."""
        data_cube = _require_data_cube(cube, manager, find)
        return _report(data_cube, await data_cube.unmask(body.level, body.members))

    @router.post("/cubes/{cube}/distribution/roll-over")
    @answers(MaskChange, *_MASK_CODES)
    async def roll_over(cube: DataCubeName, body: JsonBody[RollOver], manager: Autowired[Manager]) -> Response:
        """Mask some members and unmask others in one step. Every query sees either both changes or none."""
        data_cube = _require_data_cube(cube, manager, find)
        return _report(data_cube, await data_cube.roll_over(body.level, mask=body.mask, unmask=body.unmask))


def _require_distribution(cube: str, manager: Manager, find: Find) -> Distribution:
    """Return the distributed cubes of this node. Refuse if this cube is not one of them."""
    manager.cube(cube)
    distribution = find()
    if distribution is None:
        raise NotDistributedError(cube)
    distribution.cube(cube)
    return distribution


def _state(cube: str, manager: Manager, distribution: Distribution) -> Response:
    """Respond with the state of a cube. Users who see only a part of it do not learn of members."""
    described = distribution.describe(cube)
    return _json(without_members(described) if manager.restricts(cube) else described)


def _require_data_cube(cube: str, manager: Manager, find: Find) -> DataCube:
    found: DataCube | QueryCube = _require_distribution(cube, manager, find).cube(cube)
    if not isinstance(found, DataCube):
        raise NotDistributedError(cube, needed="data cube")
    return found


def _report(cube: DataCube, report: MaskReport) -> Response:
    return _json(
        {
            "cube": cube.cube.name,
            "version": report.version,
            "complete": report.complete,
            "acknowledged": list(report.acknowledged),
            "failures": dict(report.failures),
            **({"differing": report.differing} if report.differing else {}),
            "masks": {level: list(members) for level, members in cube.masks.items()},
        }
    )


def _json(body: object) -> Response:
    return Response(dumps(body), media_type=JSON)
