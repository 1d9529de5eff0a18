"""Routes of `/cubes/{cube}/branches`, which create and delete a branch on all nodes of a cube."""

from __future__ import annotations

from typing import Annotated, NotRequired, TypedDict

from fastapi import APIRouter, Path
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework.client.cube_writes import BranchChange
from app_framework.database import Database
from app_framework.olap.manager import Manager
from app_framework.olap.query import NAME_CHARS_MAX
from app_framework.olap.scenarios.local_branches import change_local_branch, describe_change, describe_logging
from app_framework.security.changes import Author
from app_framework.web.access import access_of, note_write, principal_of
from app_framework.web.api_docs.openapi import JSON, about, answers
from app_framework.web.autowired import Autowired, Resolver
from app_framework.web.content.encoding import dumps
from app_framework.web.content.request_body import JsonBody, RequestBody

CubeName = Annotated[str, Path(description="The name of a query cube, or of a cube that is not distributed.")]
BranchName = Annotated[str, Path(description="The name of a branch.")]
_find_database = Resolver(Database | None)
_CODES = ("UNKNOWN_CUBE", "CONFLICT", "PARTLY_WRITTEN")


class NewCubeBranch(RequestBody):
    """A branch to create."""

    name: str = Field(max_length=NAME_CHARS_MAX, examples=["what-if"])
    follow: bool = Field(False, description="Whether it gets later commits of master, except for keys that it changed.")


class CubeBranch(TypedDict):
    """A branch on one or several nodes."""

    name: str
    versions: Annotated[dict[str, int], about("Its version on each node.")]
    logged: NotRequired[Annotated[bool, about("With replicated tables: whether it survives the loss of a node.")]]


def add_branches(router: APIRouter) -> None:
    """Add the routes."""

    @router.post("/cubes/{cube}/branches")
    @answers(CubeBranch, *_CODES, "ALREADY_EXISTS")
    async def create_cube_branch(
        cube: CubeName, body: JsonBody[NewCubeBranch], request: Request, manager: Autowired[Manager]
    ) -> Response:
        """Create a branch on all nodes of a cube. It needs the rights of `/database/branches`."""
        return await _change_branch(request, manager, cube, BranchChange("create", body.name, body.follow))

    @router.delete("/cubes/{cube}/branches/{name}")
    @answers(CubeBranch, *_CODES, "UNKNOWN_BRANCH")
    async def delete_cube_branch(
        cube: CubeName, name: BranchName, request: Request, manager: Autowired[Manager]
    ) -> Response:
        """Delete a branch on all nodes of a cube. It needs the rights of `/database/branches/{name}`."""
        return await _change_branch(request, manager, cube, BranchChange("delete", name))


async def _change_branch(request: Request, manager: Manager, cube: str, change: BranchChange) -> Response:
    access_of(request).check_change(describe_change(change))
    author = Author(principal_of(request))
    database = await _find_database(request)
    logging = describe_logging(database, change.name) if database else {}
    if forwarder := manager.find_forwarder(cube):
        versions = await forwarder.forward_branch_change(change, author)
    else:
        versions = await change_local_branch(manager, cube, change, author)
    if database and change.action == "create":
        logging = describe_logging(database, change.name)
    note_write(request, branch=change.name, nodes=",".join(versions))
    return Response(dumps({"name": change.name, "versions": versions, **logging}), media_type=JSON)
