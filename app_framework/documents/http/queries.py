"""Routes to query the documents of a database.

curl localhost:8080/databases/Spade/query -d '{"collection": "Users", "where": {"Address.City": "Rome"}}'
curl 'localhost:8080/databases/Spade/query?collection=Users&where.Address.City=Rome&order=-Age&limit=10'
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from datetime import datetime
from itertools import chain
from typing import Annotated, Literal, TypedDict

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.http.replica_routes import ReplicaRoute
from app_framework.documents.http.requests import Databases, Name, Object
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search.results import QUERY_THREADS
from app_framework.documents.storage.document import time_text
from app_framework.web.api_docs.openapi import JSON, about, answers
from app_framework.web.content.encoding import dumps, read_json
from app_framework.web.serving.disconnect import PulledResponse, while_connected

SCHEMAS = "app_framework.documents.http.schemas"

router = APIRouter(tags=["databases"], route_class=ReplicaRoute)


class FoundDocuments(TypedDict):
    """Documents, and what is not among them."""

    stale: Annotated[bool, about("Whether this page of a search, or an earlier one, may lack matches.")]
    conflicted: Annotated[int, about("Hidden documents, because their conflict is open.")]
    results: list[Object]
    cursor: Annotated[str | None, about("For the next page; null if there is none.")]


INDEXES = {
    "behind": Annotated[bool, about("Whether documents are not in the indexes yet.")],
    "bytes": int,
    "indexes": [
        {
            "collection": str | None,
            "field": str,
            "declared": Annotated[bool, about("Whether it is in the settings. Others are created for slow queries.")],
            "state": Literal["complete", "building"],
            "entries": int,
            "lastUsed": datetime,
        }
    ],
}


@router.post("/databases/{database}/query")
@answers(FoundDocuments, "INVALID_QUERY", "CURSOR_EXPIRED", takes=f"{SCHEMAS}:DocumentQuery")
async def query_documents(database: Name, request: Request, databases: Databases) -> Response:
    """Query documents that fulfil all conditions, ordered by their ids or as requested."""
    started_s = time.monotonic()
    found = databases[database]
    return await _run_query(request, found, DocumentQuery.parse(read_json(await request.body() or b"{}")), started_s)


@router.get("/databases/{database}/query", operation_id="queryDocumentsByAddress")
@answers(FoundDocuments, "INVALID_QUERY", "CURSOR_EXPIRED", parameters=f"{SCHEMAS}:DOCUMENT_PARAMETERS")
async def query_by_address(database: Name, request: Request, databases: Databases) -> Response:
    """Query documents by an address. The response is that of a POST. Repeat `where.NAME=VALUE` for a list of values."""
    started_s = time.monotonic()
    found = databases[database]
    # The route reads `consistency` itself.
    parameters = [parameter for parameter in request.query_params.multi_items() if parameter[0] != "consistency"]
    return await _run_query(request, found, DocumentQuery.of_address(parameters), started_s)


@router.get("/databases/{database}/indexes")
@answers(INDEXES)
async def list_indexes(database: Name, databases: Databases) -> Response:
    """List the indexes of a database on the responding node.

    Its settings declare some, others were created for slow queries.
    """
    found = databases[database]

    def entries() -> list[dict[str, object]]:
        return [
            {
                "collection": index.collection or None,
                "field": index.field,
                "declared": index.is_declared,
                "state": "complete" if index.is_complete else "building",
                "entries": found.indexes.count(index),
                "lastUsed": time_text(index.used_ms),
            }
            for index in found.indexes.list()
        ]

    indexes = await asyncio.get_running_loop().run_in_executor(QUERY_THREADS, entries)
    return Response(
        dumps({"behind": found.indexes_behind, "bytes": found.indexes.size_bytes, "indexes": indexes}), media_type=JSON
    )


async def _run_query(request: Request, database: DocumentDatabase, query: DocumentQuery, started_s: float) -> Response:
    """Send a response while it is read. Errors before its first piece are problems with a status of their own."""
    result = database.query(query, started_s=started_s)
    pieces = result.pieces()
    try:
        first = await while_connected(request, _first(pieces))
    except BaseException:
        await asyncio.shield(asyncio.to_thread(result.close))
        raise
    return PulledResponse(chain([first], pieces), result.close, media_type=JSON, threads=QUERY_THREADS)


async def _first(pieces: Iterator[bytes]) -> bytes:
    return await asyncio.get_running_loop().run_in_executor(QUERY_THREADS, next, pieces)
