"""Routes of the ongoing tasks of a database, and those through which another database sends its documents.

curl localhost:8080/databases/Shop/tasks
curl -X PUT localhost:8080/databases/Shop/tasks/billing -d '{"webhook": {"url": "http://localhost:9000/orders"}}'
"""

from __future__ import annotations

import tempfile
from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Literal, NotRequired, TypedDict

from fastapi import APIRouter, Depends, Path, Query
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.text.json_text import parse, write
from app_framework.cluster.http.forwarder import DatabaseForwarder
from app_framework.documents.errors import DocumentTooLargeError
from app_framework.documents.http.attachments import BINARY
from app_framework.documents.http.replica_routes import AnyMemberRoute, DatabaseRoute, find_forwarder
from app_framework.documents.http.requests import Databases, DocumentSelection, Name, Vector, text_response
from app_framework.documents.tasks.dead_letters import Undelivered
from app_framework.documents.tasks.definition import ATTEMPTS, ATTEMPTS_MAX, SIZE, SIZE_MAX, hide_secrets
from app_framework.documents.tasks.errors import ReplicationPageError
from app_framework.documents.tasks.ongoing_task import OngoingTasks
from app_framework.documents.tasks.record import TaskRecord
from app_framework.documents.tasks.replication_receiver import check_replica, take_page
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.storage.names import DeletedName
from app_framework.web.access import access_of
from app_framework.web.api_docs.openapi import BINARY as FILE, about, answers, check_query_string
from app_framework.web.autowired import Autowired
from app_framework.web.content.bodies import json_response, parts_of
from app_framework.web.content.encoding import read_json
from app_framework.web.content.request_body import JsonBody, RequestBody
from app_framework.web.errors import InvalidBodyError

PAGE_BYTES_MAX = 512 << 20
"""The largest page of another database. A sender ends a page after 64 million letters, or after one document."""
MEMORY_BYTES = 8 << 20

router = APIRouter(tags=["databases"], route_class=AnyMemberRoute)
records = APIRouter(tags=["databases"], route_class=DatabaseRoute, dependencies=[Depends(check_query_string)])

TaskName = Annotated[str, Path(description="The name of a task.")]
Tasks = Autowired[DatabaseTasks]
Replica = Annotated[str, Query(description="The `replica` of the position.", max_length=100)]

_CODES = ("NO_QUORUM", "UNAVAILABLE")


class OngoingTask(TypedDict):
    """A task that the cluster does all the time."""

    name: str
    kind: Literal["subscription", "replication", "etl", "backup"]
    state: Annotated[
        Literal["running", "idle", "waiting"],
        about("`idle`: there is nothing to do now. `waiting`: it cannot work, and `reason` says why."),
    ]
    reason: str | None
    node: Annotated[str | None, about("The node that works. Null: every node of the database can.")]
    pinnedNode: Annotated[str | None, about("The only node that may work.")]
    lastRun: datetime | None
    nextRun: datetime | None
    lag: Annotated[
        int | None, about("The number of documents that wait for the task. Null: there are too many to count at once.")
    ]


class Replicate(TypedDict):
    """Sends documents to another database, with deletions, revisions and attachments."""

    to: Annotated[str | list[str], about("The URLs of nodes of the other cluster.")]
    database: str
    token: NotRequired[Annotated[str, about("A token with the role `writer` there.")]]
    user: NotRequired[Annotated[str, about("User and password, instead of a token.")]]
    password: NotRequired[str]


class Webhook(TypedDict):
    """Sends documents to an address, in JSON by POST."""

    url: Annotated[str, about("The address.", examples=["https://billing.example/orders"])]
    headers: NotRequired[dict[str, str]]
    size: NotRequired[Annotated[int, about(f"Documents in a request, by default {SIZE}.", ge=1, le=SIZE_MAX)]]
    attempts: NotRequired[
        Annotated[int, about(f"Errors until documents are set aside, by default {ATTEMPTS}.", ge=1, le=ATTEMPTS_MAX)]
    ]


class TableOfDocuments(TypedDict):
    """Fills a table of the application with one `collection`, on each node that has the table."""

    name: Annotated[str, about("A table without rows. Its column `id` gets the ids of the documents.")]
    fields: NotRequired[Annotated[dict[str, str], about("Fields of the documents by column, if the names differ.")]]
    rows: NotRequired[Annotated[str, about("A field with a list whose elements become rows.")]]


class TaskDefinition(DocumentSelection):
    """A task that sends documents to other systems. `***` stands for a secret; in a request, it keeps the old one."""

    replicate: Replicate | None = None
    webhook: Webhook | None = None
    table: TableOfDocuments | None = None
    node: str = Field("", description="The only node that may do the task. Without it, the cluster chooses one.")


class Task(TaskDefinition):
    """A task with its progress."""

    name: str
    kind: Literal["replication", "etl"]
    documents: int = Field(description="The number of documents that were sent.")
    last_run: datetime | None


class DocumentIds(RequestBody):
    """Documents by their ids."""

    ids: list[str] = Field([], examples=[["orders/1"]])


class UndeliveredDocument(TypedDict):
    """A document that its receiver refused."""

    id: str
    reason: Annotated[str, about("The last answer of the receiver.")]
    time: datetime
    again: Annotated[bool, about("Whether it is about to be sent again.")]


class ReplicationPosition(TypedDict):
    """The position up to which a database has the documents of another one."""

    replica: Annotated[str, about("The copy that answers.")]
    known: NotRequired[Annotated[Vector, about("Every change that it knows.")]]
    documents: NotRequired[Annotated[int, about("The number of documents that have changed.")]]
    missing: NotRequired[Annotated[list[str], about("Attachments that have to be sent first.")]]


def tasks_router() -> APIRouter:
    """Return all routes of tasks."""
    every = APIRouter()
    every.routes.extend((*router.routes, *records.routes))
    return every


@router.get("/databases/{database}/tasks")
@answers(list[OngoingTask], "NO_QUORUM")
async def list_tasks(database: Name, tasks: Autowired[OngoingTasks]) -> Response:
    """List the ongoing tasks of a database: who does them, when they ran, and why they wait."""
    return json_response([task.as_answer() for task in await tasks.of(database)])


@records.put("/databases/{database}/tasks/{name}")
@answers(Task, *_CODES, takes=TaskDefinition)
async def write_task(database: Name, name: TaskName, request: Request, tasks: Tasks) -> Response:
    """Create or change a task that sends documents to another system or a table.

    With other documents or another destination, an existing task begins anew. Otherwise, it continues.
    """
    document = read_json(await request.body(), parse)
    if not isinstance(document, Mapping):
        raise InvalidBodyError('the body is an object, such as {"webhook": {"url": "https://example.com/orders"}}')
    if isinstance(node := document.get("node"), str):
        forwarder: DatabaseForwarder = await find_forwarder(request)
        document = {**document, "node": forwarder.node_named(node)}
    return _build_task_response(await tasks.put(database, name, document))


@records.get("/databases/{database}/tasks/{name}")
@answers(Task, "NO_QUORUM", "UNAVAILABLE")
async def read_task(database: Name, name: TaskName, request: Request, tasks: Tasks) -> Response:
    """Read a task that sends documents to another system, with `***` in the place of secrets.

    Users who may not change the task see only the scheme and host of its address.
    """
    may_change = access_of(request).may("PUT", f"/databases/{database}/tasks/{name}")
    return _build_task_response(await tasks.get(database, name), shows_address=may_change)


@records.delete("/databases/{database}/tasks/{name}")
@answers(DeletedName, "NO_QUORUM", "UNAVAILABLE")
async def delete_task(database: Name, name: TaskName, tasks: Tasks) -> Response:
    """Delete a task that sends documents to another system. What it has sent stays at its destination."""
    await tasks.delete(database, name)
    return json_response({"deleted": name})


@records.get("/databases/{database}/tasks/{name}/undelivered")
@answers(list[UndeliveredDocument], "NO_QUORUM", "UNAVAILABLE")
async def list_undelivered(database: Name, name: TaskName, tasks: Tasks) -> Response:
    """List the documents that the receiver of a task has refused, each with its last response."""
    return _list_response(await tasks.undelivered(database, name))


@records.post("/databases/{database}/tasks/{name}/undelivered")
@answers(list[UndeliveredDocument], *_CODES)
async def send_again(database: Name, name: TaskName, body: JsonBody[DocumentIds], tasks: Tasks) -> Response:
    """Send the present versions of some refused documents again, or of all without `ids`."""
    return _list_response(await tasks.send_again(database, name, body.ids))


@records.delete("/databases/{database}/tasks/{name}/undelivered")
@answers(list[UndeliveredDocument], "NO_QUORUM", "UNAVAILABLE")
async def forget_undelivered(
    database: Name,
    name: TaskName,
    tasks: Tasks,
    id_: Annotated[str, Query(alias="id", description="One document; all without it.", max_length=512)] = "",
) -> Response:
    """Remove one refused document from the list, or all. They stay in the database."""
    return _list_response(await tasks.forget(database, name, [id_] if id_ else ()))


# -- documents of other databases --------------------------------------------------------------------------------------


@router.get("/databases/{database}/replication", operation_id="readReplicationPosition")
@answers(ReplicationPosition)
async def read_position(database: Name, databases: Databases) -> Response:
    """Read every change that a database knows, for another one that sends documents."""
    file = databases[database].file
    return json_response({"replica": file.log, "known": str(file.known)})


@router.post("/databases/{database}/replication", operation_id="replicateDocuments")
@answers(ReplicationPosition, "CONCURRENCY")
async def take_documents(database: Name, request: Request, databases: Databases, replica: Replica = "") -> Response:
    """Take over documents of another database with their change vectors, as a task of another cluster sends them.

    `missing` in the response lists attachments that have to be sent first. Then nothing was stored.
    """
    found = databases[database]
    check_replica(found, replica)
    with tempfile.SpooledTemporaryFile(MEMORY_BYTES) as page:
        size = 0
        async for part in parts_of(request):
            size += len(part)
            if size > PAGE_BYTES_MAX:
                raise DocumentTooLargeError("?", size, PAGE_BYTES_MAX)
            page.write(part)
        page.seek(0)
        taken = await take_page(found, page)
    if taken.missing:
        return json_response({"replica": replica, "missing": taken.missing})
    return json_response({"replica": replica, "known": str(taken.known), "documents": taken.documents})


@router.put("/databases/{database}/replication/attachments/{hash}", operation_id="replicateAttachment")
@answers({"hash": str, "size": int}, "CONCURRENCY", body_formats={BINARY: FILE})
async def take_attachment(
    database: Name,
    hash: Annotated[str, Path(description="The SHA-256 of the content.", max_length=64)],  # noqa: A002
    request: Request,
    databases: Databases,
    replica: Replica = "",
) -> Response:
    """Take over the content of an attachment of another database, to which documents refer that arrive next."""
    found = databases[database]
    check_replica(found, replica)
    digest, size = await found.store_content(
        parts_of(request), size_max=found.limits.attachment_bytes_max, expected=hash
    )
    if digest != hash:
        raise ReplicationPageError("the SHA-256 of the content is not the one in the address")
    return json_response({"hash": digest, "size": size})


def _build_task_response(record: TaskRecord, *, shows_address: bool = True) -> Response:
    document = {
        "name": record.name,
        **hide_secrets(record.document, shows_address=shows_address),
        "kind": record.definition.kind,
        "documents": record.documents,
        "lastRun": record.last_run or None,
    }
    return text_response(write(document))


def _list_response(found: Undelivered) -> Response:
    return json_response(found.as_answer())
