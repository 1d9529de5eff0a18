"""Routes that compare the results of a cube with its rows, and prove single numbers.

curl -X POST http://localhost:8080/cubes/flights/verify -d '{"seed": 1, "seconds": "30s"}'
curl -X POST http://localhost:8080/cubes/flights/prove -d '{"measures": ["flights"]}' -o proof.zip
"""

from __future__ import annotations

import asyncio
import threading
from typing import Annotated, TypedDict

from fastapi import APIRouter, HTTPException, Path
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework.database import OverloadedError
from app_framework.olap import Drillthrough, Manager
from app_framework.olap.http.routes import QUERY_CODES, SCHEMAS, read_document
from app_framework.verify import prove, verify
from app_framework.verify.proof import DifferentNumberError
from app_framework.web.access import access_of
from app_framework.web.api_docs.openapi import BINARY, JSON, about, answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import dumps
from app_framework.web.content.request_body import JsonBody, RequestBody, Seconds
from app_framework.web.errors import InvalidBodyError
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.disconnect import while_connected

SECONDS_MAX = 3_600.0
MORE_S = 110.0
"""The time for copying the rows and for making a difference small. `af verify` waits a little longer."""
ZIP = "application/zip"
COORDINATES = "coordinates"
_HEADERS = {"X-Count": "Number of rows in the file."}


class VerificationRunsError(OverloadedError):
    """Raised while another verification is running."""

    def __str__(self) -> str:
        return "Another verification is running on this node. Try again later."


router = APIRouter(tags=["cubes"])
CubeName = Annotated[str, Path(description="The name of a cube.")]
_running = threading.Lock()
"""Held by the only verification of this node, because it uses two cores."""


class Verification(RequestBody):
    """The queries of a verification."""

    is_read = True

    seed: int = Field(1, ge=0, le=2**53, description="Decides the questions. The same seed asks the same ones.")
    seconds: Seconds = Field(60.0, gt=0, le=SECONDS_MAX, description="The time for it.")


class VerificationReport(TypedDict):
    """The result of a verification."""

    cube: str
    seed: int
    answers: Annotated[int, about("Number of equal answers.")]
    seconds: float
    notChecked: Annotated[dict[str, str], about("What was not checked, with the reasons.")]
    advice: Annotated[list[str], about("What the rows show about the model.")]
    difference: Annotated[dict[str, object] | None, about("The smallest question that differs.")]
    text: Annotated[str, about("The human-readable report.")]


@router.post("/cubes/{cube}/verify")
@answers(VerificationReport, "UNKNOWN_CUBE", "OVERLOADED")
async def verify_cube(
    cube: CubeName, verification: JsonBody[Verification], request: Request, manager: Autowired[Manager]
) -> Response:
    """Compare results of random queries with naive statements over the rows, until one differs or the time is over.

    A node runs one verification at a time, over a copy of some rows.
    """
    target = manager.cube(cube)
    stopping = threading.Event()
    request.scope[REQUEST_CONTEXT].extend(verification.seconds + MORE_S)

    def run() -> dict[str, object]:
        if not _running.acquire(blocking=False):
            raise VerificationRunsError(limit=1, retry_after_s=verification.seconds)
        try:
            return verify(target, seed=verification.seed, seconds=verification.seconds, stopping=stopping).to_dict()
        finally:
            _running.release()

    try:
        report = await while_connected(request, asyncio.to_thread(run))
    finally:
        stopping.set()
    return Response(dumps(report), media_type=JSON)


@router.post("/cubes/{cube}/prove")
@answers(None, *QUERY_CODES, takes=f"{SCHEMAS}:ProvenQuery", formats={ZIP: BINARY}, headers=_HEADERS)
async def prove_number(cube: CubeName, request: Request, manager: Autowired[Manager]) -> Response:
    """Return the rows that a number counts, and one SQL statement that computes it from them.

    The response is a zip file with `rows.parquet` and `number.sql`, which DuckDB runs. The number is the first measure
    of the query in the cell at `coordinates`. The rules for drillthroughs apply.
    """
    target = manager.cube(cube)
    document = await read_document(request, lambda document: document)
    coordinates: object = {}
    if isinstance(document, dict):
        coordinates = document.pop(COORDINATES, coordinates)
    query = manager.read(cube, document)
    if not isinstance(coordinates, dict):
        raise InvalidBodyError("`coordinates` maps levels to members", field=COORDINATES)
    access = access_of(request)
    access.check("POST", f"/cubes/{cube}/drillthrough")
    read = access.check_drillthrough(
        cube, Drillthrough(coordinates=coordinates, where=query.where, any=query.any, branch=query.branch)
    )
    try:
        proof = await while_connected(request, asyncio.to_thread(prove, target, query, coordinates))
    except DifferentNumberError as error:  # the caller may see both numbers, and must know that the result is in doubt
        raise HTTPException(500, str(error)) from error
    read.note(proof.rows)
    return Response(await asyncio.to_thread(proof.to_zip), media_type=ZIP, headers={"X-Count": str(proof.rows)})
