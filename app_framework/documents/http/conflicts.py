"""Routes of conflicts and revisions.

curl localhost:8080/databases/Spade/conflicts
curl localhost:8080/databases/Spade/conflicts/users/1/resolve -d '{"Name": "John Doe"}'
"""

from __future__ import annotations

import asyncio
import functools
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, Literal, NotRequired, TypedDict

from fastapi import APIRouter, Depends, Query
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.text.json_text import parse, write
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import DatabaseSettingsError, NoConflictError, UnknownDocumentError
from app_framework.documents.http.replica_routes import RepeatableRoute
from app_framework.documents.http.requests import (
    WRITE_HEADERS,
    Databases,
    Id,
    Name,
    NewDocument,
    Object,
    Vector,
    Written,
    document_body,
    entity_tag,
    expected_vector,
)
from app_framework.documents.http.writes import find_receipt, write_changes
from app_framework.documents.model.resolution import collection_of, resolve
from app_framework.documents.model.versions import Version, Versions
from app_framework.documents.storage.conflicts import author, common_ancestor, suggested_merge
from app_framework.documents.storage.database_file import Revision, StoredDocument
from app_framework.documents.storage.document import METADATA, change_of, check_id, collection_for, time_text
from app_framework.web.api_docs.openapi import about, answers, check_query_string
from app_framework.web.content.bodies import json_response
from app_framework.web.content.encoding import json_text
from app_framework.web.content.request_body import JsonBody, RequestBody, parsed
from app_framework.web.errors import InvalidBodyError
from app_framework.web.problems import problem_of

CONFLICTS_MAX = 1_000
REVISIONS_MAX = 1_000
ANCESTORS_MAX = 100
"""The number of revisions among which the common ancestor is searched."""
RESPONSE_BYTES_MAX = 16 << 20
"""The size after which a page of conflicts ends early."""

router = APIRouter(tags=["databases"], route_class=RepeatableRoute, dependencies=[Depends(check_query_string)])


class Strategy(RequestBody):
    """A strategy to try."""

    is_read = True

    strategy: str | dict[str, Any] = Field(
        description="As in the settings: `latest`, `{node: A}`, `{union: Items}` …", examples=[{"union": "Items"}]
    )


class ConflictingVersion(TypedDict):
    """One version of a conflicted document."""

    changeVector: Vector
    lastModified: datetime
    node: Annotated[str | None, about("The node that wrote it.")]
    document: Annotated[Object | None, about("Null if the document was deleted there.")]
    ancestor: NotRequired[
        Annotated[
            bool, about("Whether this is the revision from which the others come. Only one version has this field.")
        ]
    ]


class Conflict(TypedDict):
    """A document that was changed on several nodes at the same time."""

    id: str
    collection: str
    changeVector: Annotated[Vector, about("A vector that covers all versions, for `If-Match`.")]
    versions: list[ConflictingVersion]
    merged: Annotated[Object | None, about("A suggestion: the changes of all versions together.")]
    reason: NotRequired[Annotated[str, about("Why the strategy of the collection did not choose; empty without one.")]]


class RevisionEntry(TypedDict):
    """An earlier version of a document."""

    changeVector: Vector
    lastModified: datetime
    collection: str
    flags: Annotated[list[Literal["Conflicted"]], about("`Conflicted` for a version that lost a conflict.")]
    document: Object | None


TRIED = {
    "id": str,
    "resolved": Annotated[bool, about("Whether the strategy chooses.")],
    "document": Annotated[Object | None, about("Its result; null for a deletion.")],
    "reason": Annotated[str, about("Why it does not choose.")],
}


@router.get("/databases/{database}/conflicts")
@answers(list[Conflict])
async def list_conflicts(
    database: Name,
    databases: Databases,
    after: Annotated[str, Query(description="The last id of the page before.", max_length=512)] = "",
    limit: Annotated[int, Query(ge=1, le=CONFLICTS_MAX, description="The largest number of documents.")] = 100,
) -> Response:
    """List the documents that were changed on several nodes at the same time, and that no strategy has resolved."""
    found = databases[database]
    entries: list[dict[str, Any]] = []
    size = 0
    for key in found.file.conflicted(after=after, limit=limit, is_open=True):
        stored = found.read(key)
        if stored is None or stored.resolution.version is not None:
            continue
        size += sum(len(version.body or "") for version in stored.versions)
        if entries and size > RESPONSE_BYTES_MAX:
            break
        entries.append(await asyncio.to_thread(conflict_entry, found, stored))
    return json_response(entries)


@router.post("/databases/{database}/conflicts/{id:path}/resolve")
@answers(Written, "CONCURRENCY", takes=NewDocument, parameters=WRITE_HEADERS)
async def resolve_conflict(database: Name, id_: Id, request: Request, databases: Databases) -> Response:
    """Resolve a conflict with the right content of the document. All versions become revisions.

    A document that somebody else has resolved meanwhile is not changed.
    """
    found = databases[database]
    expected = None
    if find_receipt(request, found) is None:
        stored = _read_conflict(found, id_)
        expected = expected_vector(request, found, id_) or stored.resolution.vector
    make = functools.partial(change_of, id_, size_max=found.limits.document_bytes_max, expected=expected)
    change = await parsed(await document_body(request, found, id_), make)
    ((_, vector),) = await write_changes(request, found, [change])
    return json_response({"@id": id_, "@change-vector": str(vector)}, headers={"ETag": entity_tag(vector)})


@router.post("/databases/{database}/conflicts/{id:path}/try")
@answers(TRIED)
async def try_strategy(database: Name, id_: Id, body: JsonBody[Strategy], databases: Databases) -> Response:
    """Try a strategy on a stored conflict, without writing anything."""
    try:
        settings = databases.versions.settings_of({"conflicts": {"default": body.strategy}})
    except DatabaseSettingsError as error:
        raise InvalidBodyError(f"strategy {body.strategy!r} is not valid: {error.advice}", field="strategy") from None
    stored = _read_conflict(databases[database], id_)
    result = await asyncio.to_thread(resolve, stored.versions, settings.strategy)
    version = result.version
    document = {
        "id": id_,
        "resolved": version is not None,
        "document": json_text(version.body) if version is not None else None,
        "reason": result.reason or ("" if version else "people resolve it"),
    }
    return json_response(document)


@router.get("/databases/{database}/revisions")
@answers(list[RevisionEntry])
async def list_revisions(
    database: Name,
    databases: Databases,
    id: Annotated[str, Query(description="The id of the document.", max_length=512)],  # noqa: A002
    limit: Annotated[int, Query(ge=1, le=REVISIONS_MAX, description="The largest number of revisions.")] = 100,
    offset: Annotated[int, Query(ge=0, le=1_000_000, description="The number to skip.")] = 0,
) -> Response:
    """List the revisions of a document: older versions, and those that lost a conflict.

    `revisions` in the settings says how many are retained. The list ends early after 32 MB; continue with `offset`.
    """
    found = databases[database]
    revisions = await asyncio.to_thread(revisions_of, found, check_id(id), limit, offset)
    if not revisions and not offset and found.read(id) is None:
        raise UnknownDocumentError(id)
    return json_response([revision_entry(revision) for revision in revisions])


async def conflict_response(database: DocumentDatabase, id_: str, error: Exception) -> Response:
    """Return the problem of a document in conflict, which is also an entry of `GET …/conflicts`."""
    stored = database.read(id_)
    problem = problem_of(error)
    assert stored is not None, "the document has just been read"
    entry = await asyncio.to_thread(conflict_entry, database, stored)
    response = json_response(entry | problem.as_json(), problem.status)
    response.headers["ETag"] = entity_tag(stored.resolution.vector)
    response.headers["Content-Type"] = "application/problem+json"
    return response


@dataclass(frozen=True, slots=True)
class ShownVersion:
    """One version of a conflict."""

    version: Version  # the content
    node: str | None  # the node that wrote it; None if that cannot be determined
    is_ancestor: bool = False  # whether the others come from it


@dataclass(frozen=True, slots=True)
class ShownConflict:
    """A document with several versions, for people."""

    stored: StoredDocument  # the document
    # its versions, the oldest first, and the one from which they come, if it was retained
    versions: tuple[ShownVersion, ...]
    merged: str | None  # the text of a suggested merge; None if all versions are deletions


def conflict_of(database: DocumentDatabase, stored: StoredDocument) -> ShownConflict:
    """Return all versions of a document, the one from which they come, and a suggested merge. Call it in a thread."""
    nodes = {member.log: member.node for member in database.record.members}
    tags = {log.partition("-")[0]: node for log, node in nodes.items()}
    versions = tuple(sorted(stored.versions, key=lambda version: (version.modified_ms, str(version.vector))))
    with database.file.snapshot() as connection:
        revisions = database.file.revisions(stored.key, limit=ANCESTORS_MAX, connection=connection)
    ancestor = common_ancestor(versions, revisions)
    merged = suggested_merge(versions, ancestor)
    if merged is not None and (metadata := _build_metadata(stored.key, versions)):
        merged[METADATA] = metadata
    shown = []
    for version in versions:
        log = author(version, versions)
        shown.append(ShownVersion(version, nodes.get(log) or tags.get(log.partition("-")[0])))
    if ancestor is not None:
        shown.append(ShownVersion(ancestor, None, is_ancestor=True))
    return ShownConflict(stored, tuple(shown), None if merged is None else write(merged))


def _build_metadata(id_: str, versions: Versions) -> dict[str, Any]:
    """Return what a document must have in `@metadata` to keep its collection and the user's own metadata."""
    collection = collection_of(versions)
    own: dict[str, Any] = {} if collection == collection_for(id_) else {"@collection": collection}
    for version in versions:
        own |= {name: value for name, value in parse(version.metadata or "{}").items() if not name.startswith("@")}
    return own


def conflict_entry(database: DocumentDatabase, stored: StoredDocument) -> dict[str, Any]:
    """Return a conflict as `GET …/conflicts` lists it."""
    conflict = conflict_of(database, stored)
    return {
        "id": stored.key,
        "collection": collection_of(stored.versions),
        "changeVector": str(stored.resolution.vector),
        "versions": [
            {
                "changeVector": str(version.version.vector),
                "lastModified": time_text(version.version.modified_ms),
                "node": version.node,
                "document": json_text(version.version.body),
                **({"ancestor": True} if version.is_ancestor else {}),
            }
            for version in conflict.versions
        ],
        "merged": json_text(conflict.merged),
        "reason": stored.resolution.reason,
    }


def revisions_of(database: DocumentDatabase, id_: str, limit: int, offset: int = 0) -> list[Revision]:
    """Return the revisions of a document, the newest first.

    The versions that lost a conflict come first. They become revisions in the file with the next write.
    """
    with database.file.snapshot() as connection:
        stored = database.file.read(id_, connection)
        lost: list[Revision] = []
        if stored is not None and len(stored.versions) > 1 and stored.resolution.version is not None:
            body = stored.resolution.version.body
            lost = [
                Revision(id_, version, version.vector, "conflicted")
                for version in sorted(stored.versions, key=lambda version: -version.modified_ms)
                if version.body != body
            ]
        shown = lost[offset : offset + limit]
        listed = [revision.version.vector for revision in lost]
        return shown + database.file.revisions(
            id_, limit=limit - len(shown), offset=max(0, offset - len(lost)), without=listed, connection=connection
        )


def revision_entry(revision: Revision) -> dict[str, Any]:
    """Return a revision as JSON."""
    version = revision.version
    return {
        "changeVector": str(version.vector),
        "lastModified": time_text(version.modified_ms),
        "collection": version.collection,
        "flags": ["Conflicted"] if revision.reason == "conflicted" else [],
        "document": json_text(version.body),
    }


def _read_conflict(database: DocumentDatabase, id_: str) -> StoredDocument:
    """Return a document with several versions.

    Raises:
        NoConflictError: it has only one.
        UnknownDocumentError: there is no such document.
    """
    stored = database.read(id_)
    if stored is None:
        raise UnknownDocumentError(id_)
    if len(stored.versions) < 2:
        raise NoConflictError(id_)
    return stored
