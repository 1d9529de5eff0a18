"""Routes to read and write the documents of a database.

    curl -X PUT localhost:8080/databases/Spade/docs/users/1 -d '{"Name": "Ada"}'
    curl localhost:8080/databases/Spade/docs -d '[{"id": "users/1", "patch": {"Age": 36}}]'

Bodies are read as JSON with every content type, because curl sends a different one by default.
"""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import Annotated

from fastapi import APIRouter, Depends
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.text.json_text import parse
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import ConcurrencyError, DocumentConflictError, UnknownDocumentError
from app_framework.documents.http.conflicts import conflict_response
from app_framework.documents.http.replica_routes import RepeatableRoute, on_replica, with_revision
from app_framework.documents.http.requests import (
    NDJSON,
    READ_HEADERS,
    WRITE_HEADERS,
    Databases,
    Document,
    DocumentEntry,
    Id,
    Name,
    NewDocument,
    Object,
    Written,
    document_body,
    entity_tag,
    expected_vector,
)
from app_framework.documents.http.writes import find_receipt, write_changes
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.storage.batch import FIELDS, changes_of
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.document import METADATA, change_of, check_id, document_text
from app_framework.web.access import access_of
from app_framework.web.api_docs.openapi import about, answers, check_query_string
from app_framework.web.autowired import Autowired, Resolver
from app_framework.web.content.bodies import json_response
from app_framework.web.content.http_headers import client_has, not_modified
from app_framework.web.content.request_body import parsed
from app_framework.web.errors import InvalidBodyError
from app_framework.web.properties import ServerProperties

ENTRY_BYTES_MAX = 64 * 1024
"""A single object up to this size is checked for being the entry of a batch."""

router = APIRouter(tags=["databases"], route_class=RepeatableRoute, dependencies=[Depends(check_query_string)])

MergePatch = Annotated[Object, about("The fields to replace.", examples=[{"Age": 37, "City": None}])]


@router.get("/databases/{database}/docs/{id:path}")
@answers(Document, "CONFLICT", parameters=READ_HEADERS)
async def read_document(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Read a document with its `@metadata`. Its change vector is the `ETag`.

    A document with several versions returns 409 with the entry of `GET …/conflicts`.
    """
    return await _read(databases[database], id_, request)


async def read_directly(request: Request, database: str, id: str) -> Response:  # noqa: A002
    """Respond like `read_document`, but without FastAPI's routing and dependencies."""
    return await _READ(request)


async def _read_here(request: Request) -> Response:
    databases: DocumentDatabases = await _DATABASES(request)
    return await _read(databases[request.path_params["database"]], request.path_params["id"], request)


_DATABASES = Resolver(DocumentDatabases)
_READ = with_revision(on_replica(_read_here))


async def _read(found: DocumentDatabase, id_: str, request: Request) -> Response:
    try:
        version = found.load(id_)
    except DocumentConflictError as error:
        return await conflict_response(found, id_, error)
    tag = entity_tag(version.vector)
    known = found.read(id_) if client_has(request, tag) else None
    if known is not None and len(known.versions) == 1:  # a resolved conflict changes with its strategy, too
        return not_modified(tag)
    headers = {"ETag": tag, "Cache-Control": "no-cache", "Vary": "Authorization"}
    return Response(document_text(id_, version), headers=headers, media_type="application/json")


@router.put("/databases/{database}/docs/{id:path}")
@answers(Written, "CONCURRENCY", takes=NewDocument, parameters=WRITE_HEADERS)
async def write_document(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Insert or replace a document. This also resolves its conflict.

    `If-Match` refuses to replace another version than the one that was read, and `If-None-Match: *` to replace any.
    """
    found = databases[database]
    if id_.endswith("/"):
        raise InvalidBodyError(
            f"the id {id_!r} ends with a slash; POST creates a document with a number there", field="id"
        )
    make = functools.partial(
        change_of, id_, size_max=found.limits.document_bytes_max, expected=_read_expected_vector(request, found, id_)
    )
    change = await parsed(await document_body(request, found, id_), make)
    receipt = find_receipt(request, found)
    # Only now, because the body may have taken long to arrive.
    is_new = found.read(id_) is None if receipt is None else not receipt.versions[0].replaced
    if is_new and request.headers.get("if-match", "").strip() == "*":
        raise ConcurrencyError(id_, "any version", "")
    return await _write(found, change, request, 201 if is_new else 200)


@router.post("/databases/{database}/docs/{id:path}")
@answers(Written, "CONCURRENCY", "ALREADY_EXISTS", status=201, takes=NewDocument, parameters=WRITE_HEADERS[1:])
async def create_document(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Insert a document that does not exist. An id that ends with a slash gets a number and the tag of the node."""
    found = databases[database]
    make = functools.partial(change_of, id_, size_max=found.limits.document_bytes_max, is_new=True)
    return await _write(found, await parsed(await document_body(request, found, id_), make), request, 201)


@router.patch("/databases/{database}/docs/{id:path}")
@answers(Written, "CONCURRENCY", takes=MergePatch, parameters=WRITE_HEADERS)
async def patch_document(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Change some fields of a document by a JSON merge patch.

    Its fields replace those of the document, and null removes one.
    """
    found = databases[database]
    try:
        if find_receipt(request, found) is None:
            found.load(id_)
    except DocumentConflictError as error:
        if not access_of(request).allows("GET", f"/databases/{database}/docs/{id_}"):
            raise  # without the versions
        return await conflict_response(found, id_, error)
    make = functools.partial(
        change_of,
        id_,
        size_max=found.limits.document_bytes_max,
        expected=_read_expected_vector(request, found, id_),
        is_patch=True,
    )
    return await _write(found, await parsed(await document_body(request, found, id_), make), request, 200)


@router.delete("/databases/{database}/docs/{id:path}")
@answers(Written, "CONCURRENCY", parameters=WRITE_HEADERS)
async def delete_document(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Delete a document on all nodes."""
    found = databases[database]
    if found.read(id_) is None and find_receipt(request, found) is None:
        raise UnknownDocumentError(id_)
    return await _write(found, Change(id_, None, expected=_read_expected_vector(request, found, id_)), request, 200)


@router.post("/databases/{database}/docs")
@answers(
    list[Written] | Written,
    "CONCURRENCY",
    "ALREADY_EXISTS",
    takes=list[DocumentEntry] | NewDocument,
    body_formats={NDJSON: DocumentEntry},
    parameters=WRITE_HEADERS[1:],
)
async def write_documents(
    database: Name, request: Request, databases: Databases, properties: Autowired[ServerProperties]
) -> Response:
    """Write several documents in one transaction, or create one.

    A JSON list or NDJSON is a batch. An entry is a whole document whose `@metadata` has the `@id`, or an object with
    `id`, one of `document`, `patch` and `"delete": true`, and the expected `changeVector`, an empty one for a new
    document. A single object is a new document, which gets an id of its collection.
    """
    found = databases[database]
    body = await document_body(request, found, "?", bytes_max=properties.max_body_size)
    if not _is_batch(request, body):
        make = functools.partial(_parse_new_document, size_max=found.limits.document_bytes_max)
        return await _write(found, await parsed(body, make), request, 201)
    limits = found.limits
    read = functools.partial(changes_of, size_max=limits.document_bytes_max, changes_max=limits.batch_max)
    written = await write_changes(request, found, await parsed(body, read))
    return json_response([{"@id": id_, "@change-vector": str(vector)} for id_, vector in written])


def _is_batch(request: Request, body: bytes) -> bool:
    """Return whether a body is a batch, and not one document."""
    kind = request.headers.get("content-type", "").lower()
    if "ndjson" in kind or "jsonl" in kind or body.lstrip()[:1] == b"[":
        return True
    first, _, rest = body.strip().partition(b"\n")
    return first.rstrip().endswith(b"}") and rest.lstrip()[:1] == b"{"


def _parse_new_document(body: bytes, *, size_max: int) -> Change:
    """Return the change for a single document, which gets a number in its collection unless its metadata has an id.

    Raises:
        InvalidBodyError: it looks like the entry of a batch.
        InvalidDocumentError: it is not a document.
    """
    change = change_of("docs/", body, size_max=size_max, is_new=True)
    fields = parse(change.body or "{}") if len(body) < ENTRY_BYTES_MAX else {}
    if "id" in fields and len(fields) > 1 and set(fields) <= set(FIELDS):
        raise InvalidBodyError("this is an entry of a batch; put it into a list: [{…}]")
    metadata = parse(body).get(METADATA) if b'"@id"' in body else None
    id_ = metadata.get("@id") if metadata else None
    if id_ is None:
        id_ = f"{change.collection[:1].lower()}{change.collection[1:]}/"
    return replace(change, key=check_id(str(id_)))


def _read_expected_vector(request: Request, database: DocumentDatabase, id_: str) -> ChangeVector | None:
    """Return the vector of `If-Match` for a document that exists, which `*` demands."""
    return None if request.headers.get("if-match", "").strip() == "*" else expected_vector(request, database, id_)


async def _write(database: DocumentDatabase, change: Change, request: Request, status: int) -> Response:
    ((id_, vector),) = await write_changes(request, database, [change])
    return json_response({"@id": id_, "@change-vector": str(vector)}, status, {"ETag": entity_tag(vector)})
