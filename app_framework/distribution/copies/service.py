"""Answers the reads that other nodes forward to the copy of this one."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.tenants import working_for
from app_framework.distribution.copies.cube_copies import OTHER_RULES, STATES, CopyHost, CubeCopies
from app_framework.distribution.copies.messages import (
    Request,
    keep_own_version,
    write_cells,
    write_line,
    write_problems,
    write_rows,
)
from app_framework.distribution.errors import PartTooLargeError
from app_framework.distribution.placement.copies import LOADING
from app_framework.distribution.protocol.data_cube_requests import REPLIES, read_tenant_header
from app_framework.distribution.protocol.json_documents import write_json
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.completeness import list_result_warnings
from app_framework.olap.errors import QueryError
from app_framework.olap.execution.drillthrough import read_drillthrough
from app_framework.olap.long_queries import LONG_BYTES, run_off_loop
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from app_framework.messaging import Call


async def handle_forwarded_read(cluster: CopyHost, call: Call) -> bytes:
    """Answer a forwarded read with the local cube. It is never forwarded again."""
    data = b"".join([piece async for piece in REPLIES.unpack(cluster.messenger, call.data)])
    is_long = len(data) > LONG_BYTES
    request = await run_off_loop(lambda: Request.parse(data), if_long=is_long)
    copies = cluster.cubes.get(request.cube)
    if copies is None or copies.read_status().state not in STATES:
        raise ServiceUnavailableError(f"it {LOADING}")
    if not copies.fits(request.model, request.rules):
        raise ServiceUnavailableError(f"it {OTHER_RULES}")
    try:
        with working_for(read_tenant_header(call.headers)):
            pieces = await _read(copies, request, is_long=is_long)
    except QueryError as error:
        pieces = [write_problems(error)]
    return await REPLIES.pack(cluster.messenger, pieces)


async def _read(copies: CubeCopies, request: Request, *, is_long: bool) -> list[bytes]:
    def check_size(size: int) -> None:
        if size > (limit := copies.cluster.limits.bytes_max):
            raise PartTooLargeError(limit, copies.node, "bytes")

    if request.kind == "status":
        await copies.confirm(CubeQuery(["-"], min_version=request.document.get("min-version", {})))
        return [write_line(status=write_json(copies.cluster.read_status()).decode())]
    cube = copies.restrict(request.part)
    # The asking node refuses an incomplete result. An error from here would only tell it that this node is unavailable.
    document = {**request.document, "unavailable": "partial"}
    if request.kind == "members":
        members = await cube.members(**document)
        return [write_line(members=members, missing=list_result_warnings(members))]
    if request.kind == "drillthrough":
        cell, problems = await run_off_loop(lambda: read_drillthrough(document), if_long=is_long)
        if problems:
            raise QueryError.of(problems)
        await copies.confirm(cell)
        with await cube.drillthrough(keep_own_version(cell, copies.node)) as rows:
            return await asyncio.to_thread(write_rows, rows, check_size)
    query = await run_off_loop(lambda: keep_own_version(CubeQuery.parse(document), copies.node), if_long=is_long)
    await copies.confirm(query)
    if request.kind == "explain":
        return [write_line(explanation=await cube.explain(query))]
    if request.kind == "query":
        return await asyncio.to_thread(write_cells, await cube.query_arrow(query))
    raise ServiceUnavailableError(f"its release knows no request {request.kind!r}")
