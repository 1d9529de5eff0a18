"""Routes for the attachments of documents. Content is stored and sent part by part.

    curl -T photo.jpg -H 'Content-Type: image/jpeg' 'localhost:8080/databases/Spade/attachments/photo.jpg?id=users/1'

The id of the document is a parameter, because ids may contain slashes.
"""

from __future__ import annotations

import asyncio
import re
from typing import Annotated
from urllib.parse import quote

from fastapi import APIRouter, Path, Query
from starlette.requests import Request
from starlette.responses import Response

from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import DatabaseUnavailableError, UnknownAttachmentError
from app_framework.documents.http.replica_routes import RepeatableRoute
from app_framework.documents.http.requests import (
    WRITE_HEADERS,
    Databases,
    Name,
    Written,
    entity_tag,
    expected_vector,
    wait_time_s,
    wanted_replicas,
)
from app_framework.documents.http.writes import find_receipt, write_changes
from app_framework.documents.search.results import QUERY_THREADS
from app_framework.documents.storage.attachments import Attachment, attachments_of, check_name
from app_framework.documents.storage.database_file import Change
from app_framework.errors import near_matches
from app_framework.web.api_docs.openapi import BINARY as FILE, answers
from app_framework.web.content.bodies import json_response, parts_of
from app_framework.web.content.http_headers import client_has
from app_framework.web.serving.disconnect import PulledResponse

BINARY = "application/octet-stream"

router = APIRouter(tags=["databases"], route_class=RepeatableRoute)

AttachmentName = Annotated[str, Path(description="The name of an attachment.")]
DocumentId = Annotated[str, Query(alias="id", description="The id of the document.")]

_CONTENT_TYPE = re.compile(r"[\w.+-]{1,100}/[\w.+-]{1,100}(?:\s*;\s*[\w-]{1,50}=[\w.\"-]{1,100})*\Z", re.ASCII)
_RANGE = re.compile(r"bytes=(\d{0,18})-(\d{0,18})\Z")


@router.put("/databases/{database}/attachments/{name:path}")
@answers(Written, "CONCURRENCY", "CONFLICT", body_formats={BINARY: FILE}, parameters=WRITE_HEADERS)
async def write_attachment(
    database: Name, name: AttachmentName, id_: DocumentId, request: Request, databases: Databases
) -> Response:
    """Add or replace an attachment of a document, which gets a new version. `Content-Type` is preserved."""
    found = databases[database]
    expected = expected_vector(request, found, id_)
    wanted_replicas(request)  # wrong headers are refused before the content is stored
    wait_time_s(request)
    check_name(name)
    is_new = find_receipt(request, found) is None and name not in attachments_of(found.load(id_).metadata)
    content_type = request.headers.get("content-type", BINARY).strip()
    digest, size = await found.store_content(parts_of(request), size_max=found.limits.attachment_bytes_max)
    attachment = Attachment(name, digest, content_type if _CONTENT_TYPE.match(content_type) else BINARY, size)
    if find_receipt(request, found) is None:
        found.load(id_)  # it may have got a conflict meanwhile
    change = Change(id_, None, expected=expected, attachment=(name, attachment))
    ((_, vector),) = await write_changes(request, found, [change])
    document = {"@id": id_, "@change-vector": str(vector), "name": name, "hash": digest, "size": size}
    return json_response(document, 201 if is_new else 200, {"ETag": entity_tag(vector)})


@router.delete("/databases/{database}/attachments/{name:path}")
@answers(Written, "CONCURRENCY", "CONFLICT", parameters=WRITE_HEADERS)
async def delete_attachment(
    database: Name, name: AttachmentName, id_: DocumentId, request: Request, databases: Databases
) -> Response:
    """Remove an attachment from a document, which gets a new version."""
    found = databases[database]
    if find_receipt(request, found) is None:
        _find_attachment(found, id_, name)
    change = Change(id_, None, expected=expected_vector(request, found, id_), attachment=(name, None))
    ((_, vector),) = await write_changes(request, found, [change])
    return json_response({"@id": id_, "@change-vector": str(vector)}, 200, {"ETag": entity_tag(vector)})


@router.get("/databases/{database}/attachments/{name:path}")
@answers(
    None,
    "CONFLICT",
    "UNAVAILABLE",
    formats={BINARY: FILE},
    others={206: "The bytes of `Range`.", 416: "The attachment does not have the bytes of `Range`."},
)
async def read_attachment(
    database: Name, name: AttachmentName, id_: DocumentId, request: Request, databases: Databases
) -> Response:
    """Read the content of an attachment as a download, or the bytes that `Range` names."""
    found = databases[database]
    attachment = _find_attachment(found, id_, name)
    tag = f'"{attachment.hash}"'
    headers = {
        "ETag": tag,
        "Accept-Ranges": "bytes",
        "Cache-Control": "no-cache",
        "Content-Disposition": f"attachment; filename*=UTF-8''{quote(name, safe='')}",
        "Content-Type": attachment.contentType,
        "Content-Security-Policy": "sandbox",
    }
    if client_has(request, tag):
        return Response(status_code=304, headers=headers)
    first = 0
    end = attachment.size
    status = 200
    if request.headers.get("if-range", tag) == tag and (wanted := _parse_range(request, attachment.size)) is not None:
        first, end = wanted
        status = 206
        if first >= end:
            return Response(status_code=416, headers={"Content-Range": f"bytes */{attachment.size}"})
        headers["Content-Range"] = f"bytes {first}-{end - 1}/{attachment.size}"
    reader = await asyncio.get_running_loop().run_in_executor(QUERY_THREADS, found.read_content, attachment.hash)
    if not reader.exists:
        await asyncio.to_thread(reader.close)
        raise DatabaseUnavailableError(found.name, f"the content of {name!r} has not arrived on this node yet")
    headers["Content-Length"] = str(end - first)
    response = PulledResponse(
        reader.parts(first, end), reader.close, media_type=BINARY, headers=headers, threads=QUERY_THREADS
    )
    response.status_code = status
    return response


def _find_attachment(database: DocumentDatabase, id_: str, name: str) -> Attachment:
    attachments = attachments_of(database.load(id_).metadata)
    if name not in attachments:
        check_name(name)
        raise UnknownAttachmentError(id_, name, near_matches(name, attachments))
    return attachments[name]


def _parse_range(request: Request, size: int) -> tuple[int, int] | None:
    """Return the first byte and the end that `Range` names; None for the whole content."""
    found = _RANGE.match(request.headers.get("range", "").strip())
    if found is None or not (found[1] or found[2]):
        return None  # servers may ignore what they do not understand, such as several ranges
    if not found[1]:
        return max(0, size - int(found[2])), size if int(found[2]) else 0
    return int(found[1]), min(size, int(found[2]) + 1) if found[2] else size
