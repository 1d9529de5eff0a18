"""Stream of the changes of a database as server-sent events.

curl -N localhost:8080/databases/Spade/changes
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Annotated
from weakref import WeakSet

from fastapi import APIRouter, Query
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from app_framework.documents.change_stream import DocumentChange, changes_after, check_position, position_of
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.http.replica_routes import AnyMemberRoute
from app_framework.documents.http.requests import Databases, Name
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.web.api_docs.openapi import answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import dumps
from app_framework.web.errors import TooManyFollowedError
from app_framework.web.properties import ServerProperties

IDLE_S = 10.0
"""The time after which a stream without changes sends its position, so that both sides notice a broken connection."""

router = APIRouter(tags=["databases"], route_class=AnyMemberRoute)


EVENTS = {
    "type": "string",
    "examples": ['id: A:8-x1\ndata: {"id":"users/1","changeVector":"A:8-x1","collection":"Users","deleted":false}\n\n'],
}


@router.get("/databases/{database}/changes")
@answers(None, "UNKNOWN_VERSION", formats={"text/event-stream": EVENTS})
async def follow_changes(
    database: Name,
    request: Request,
    databases: Databases,
    properties: Autowired[ServerProperties],
    after: Annotated[
        str, Query(description="The `id` of the last event; 0 for everything. Without it, from now on.")
    ] = "",
    collection: Annotated[str, Query(description="Leaves out the other collections.", max_length=512)] = "",
) -> Response:
    """Follow the changes of a database: `id`, `changeVector`, `collection` and `deleted` of each changed document.

    A client that continues with `Last-Event-ID` gets everything since then, also from another node, and some changes
    twice. It gets 410 after such a long time that deletions are forgotten. Then it reads all documents again.
    """
    found = databases[database]
    text = request.headers.get("last-event-id", after).strip()
    if not text:
        position = position_of(found)
    elif text == "0":
        position = EMPTY
    else:
        position = ChangeVector.parse(text)
    await asyncio.to_thread(check_position, found, position)
    limit = properties.streams.max_connections
    if sum(stream.databases is databases for stream in _open) >= limit:
        raise TooManyFollowedError("connections", limit, "server.streams.max-connections")
    return _EventStream(databases, _stream_events(found, position, collection))


class _EventStream(StreamingResponse):
    """A response that counts as a connection of a node from its creation to its end."""

    def __init__(self, databases: DocumentDatabases, events: AsyncIterator[str]) -> None:
        headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}
        super().__init__(events, headers=headers, media_type="text/event-stream")
        self.databases = databases
        _open.add(self)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the events until the client disconnects."""
        try:
            await super().__call__(scope, receive, send)
        finally:
            _open.discard(self)


_open: WeakSet[_EventStream] = WeakSet()


async def _stream_events(database: DocumentDatabase, position: ChangeVector, collection: str) -> AsyncIterator[str]:
    """Yield events as text. One without data only has the position, from which a client continues."""
    yield f"id: {position}\n\n"
    async with aclosing(changes_after(database, position, idle_s=IDLE_S)) as pages:
        async for changes, after in pages:
            events = [_event(change) for change in changes if collection in ("", change.collection)]
            yield "".join((*events, f"id: {after}\n\n"))


def _event(change: DocumentChange) -> str:
    content = {
        "id": change.id,
        "changeVector": change.change_vector,
        "collection": change.collection,
        "deleted": change.is_deleted,
        "conflict": change.is_conflicted,
    }
    return f"id: {change.position}\ndata: {dumps(content).decode()}\n\n"
