"""Routes of `/streams` to publish changes, and to list and dismiss rejected messages."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated, TypedDict

from fastapi import APIRouter, Header, Path, Query
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.current_user import CURRENT_USER, identify_user
from app_framework.boot import ApplicationContext
from app_framework.database.versions.branches import MASTER
from app_framework.errors import UserError
from app_framework.feeds.streams.tables import StreamTables
from app_framework.messaging.jetstream.streams import Streams
from app_framework.security.changes import DataChange
from app_framework.web.access import access_of, note_write
from app_framework.web.api_docs.openapi import about, answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import dumps, loads
from app_framework.web.content.request_body import JsonBody, RequestBody

CHANGES = {
    "description": "One change, or a list of changes that share a commit.",
    "examples": [{"trade_id": "t1", "version": 2, "amount": 2.5}],
}

router = APIRouter(tags=["streams"])

StreamName = Annotated[str, Path(description="The name of a stream that a table of this node follows.")]
Subject = Annotated[str, Query(max_length=255, description="The subject of the message.")]
MessageId = Annotated[
    str,
    Header(
        alias="Idempotency-Key",
        max_length=255,
        description="A message that is sent again with the same key within two minutes is stored once.",
    ),
]


class Dismissal(RequestBody):
    """The messages whose rejected changes are given up."""

    first: int = Field(description="The sequence number of a message.", examples=[17])
    last: int | None = Field(None, description="That of the last message of a range.")


class Published(TypedDict):
    """A message that a stream has stored."""

    sequence: Annotated[int, about("Its number in the stream.")]


class Rejected(TypedDict):
    """A change that a table lacks."""

    table: str
    sequence: Annotated[int, about("The number of its message.")]
    reason: str


@router.post("/streams/{stream}/messages")
@answers(Published, "NOT_FOUND", takes=CHANGES)
async def publish_message(
    stream: StreamName,
    subject: Subject,
    request: Request,
    tables: Autowired[StreamTables],
    context: Autowired[ApplicationContext],
    message_id: MessageId = "",
) -> Response:
    """Store a message in a stream of `nats.streams`. Tables check its rows when they read it."""
    _check_writer(request, tables, stream)
    if not (declared := context.all(Streams)):
        raise UserError(f"Stream {stream} is not in `nats.streams`, so publish to it at its NATS servers.")
    body = await request.body()
    try:
        loads(body)
    except ValueError as error:
        raise UserError(f"The body is not JSON: {error}.") from None
    key = message_id and f"{identify_user(CURRENT_USER.get())} {message_id}"  # two users may choose the same key
    sequence = await declared[0].publish(subject, body, message_id=key, stream=stream)
    note_write(request, sequence=sequence)
    return _json({"sequence": sequence})


@router.get("/streams/{stream}/rejected")
@answers({"rejected": list[Rejected]}, "NOT_FOUND")
async def list_rejected_messages(stream: StreamName, tables: Autowired[StreamTables]) -> Response:
    """List the first 1,000 rejected changes that each table of this node lacks."""
    found = await tables.list_rejected(stream)
    return _json({"rejected": [{"table": name, **asdict(message)} for name in found for message in found[name]]})


@router.post("/streams/{stream}/dismiss")
@answers(Published, "NOT_FOUND")
async def dismiss_messages(
    stream: StreamName, body: JsonBody[Dismissal], request: Request, tables: Autowired[StreamTables]
) -> Response:
    """Give up the rejected changes of some messages on all nodes, so that results no longer say `left-out`."""
    _check_writer(request, tables, stream)
    sequence = await tables.dismiss(stream, body.first, body.last)
    note_write(request, first=body.first, last=body.last or body.first, sequence=sequence)
    return _json({"sequence": sequence})


def _check_writer(request: Request, tables: StreamTables, stream: str) -> None:
    """Apply the access rules of the tables, whose rows a message can add and remove."""
    names = tables.list_tables(stream)
    access_of(request).check_change(DataChange("insert", MASTER, names))
    access_of(request).check_change(DataChange("delete", MASTER, names))


def _json(result: object) -> Response:
    return Response(dumps(result), media_type="application/json")
