"""The outcome of a request for documents: the error that a problem describes, and whether a lost change was stored."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from app_framework._internal.text.json_text import parse
from app_framework.client.documents.access import METADATA, DatabaseAccess, DocumentWrite
from app_framework.client.documents.errors import (
    ConcurrencyError,
    ConflictingVersion,
    DocumentConflictError,
    DocumentExistsError,
    ReplicationTimeoutError,
)
from app_framework.client.errors import problem_error
from app_framework.errors import ServiceUnavailableError, UserError

CONCURRENCY_CODES = (ConcurrencyError.code, DocumentExistsError.code)
"""The codes with which a node refuses a change that it has already."""


def error_of(place: str, problem: Mapping[str, Any], status: int = 0) -> UserError | ServiceUnavailableError:
    """Return the error for a problem.

    Args:
        place: the URL or the name of the node.
        problem: the body of the response.
        status: its HTTP status.
    """
    code = problem.get("code")
    document = problem.get("document") or {}
    replicas = problem.get("replicas")
    if code == DocumentConflictError.code and "versions" in problem:
        versions = [ConflictingVersion.of(version) for version in problem["versions"] if not version.get("ancestor")]
        reason = str(problem.get("reason") or "")
        vector = str(problem.get("changeVector") or "")
        return DocumentConflictError(str(problem["id"]), versions, reason, vector)
    if code == ConcurrencyError.code and "id" in document:
        return ConcurrencyError(document["id"], document.get("expected", ""), document.get("found", ""))
    if code == DocumentExistsError.code and "id" in document:
        return DocumentExistsError(document["id"])
    if code == ReplicationTimeoutError.code and replicas:
        names = ("database", "wanted", "confirmed", "timeout", "vectors", "copies")
        return ReplicationTimeoutError(*(replicas.get(name) for name in names))
    return problem_error(place, status, problem)


async def already_written(access: DatabaseAccess, writes: Sequence[DocumentWrite]) -> list[str] | None:
    """Return the change vectors if all documents are as these changes make them, else None.

    A node without receipts of writes refuses a change that it expects on an older version. If an earlier attempt has
    stored the change, that is no conflict with others.
    """
    vectors = []
    for write in writes:
        document = dict(await access.load(write.id) or {})
        metadata = document.pop(METADATA, {})
        if write.text is None:
            is_written = not metadata
        else:
            wanted = parse(write.text)
            wanted.pop(METADATA, None)
            is_written = bool(metadata) and document == (_apply_patch(document, wanted) if write.is_patch else wanted)
        if not is_written:
            return None
        vectors.append(str(metadata.get("@change-vector", "")))
    return vectors


def _apply_patch(document: object, patch: object) -> object:
    """Return a value after a JSON merge patch (RFC 7396).

    >>> _apply_patch({"a": {"b": 1, "c": 2}}, {"a": {"b": None}})
    {'a': {'c': 2}}
    """
    if not isinstance(patch, Mapping):
        return patch
    fields = dict(document) if isinstance(document, Mapping) else {}
    for name, value in patch.items():
        if value is None:
            fields.pop(name, None)
        else:
            fields[name] = _apply_patch(fields.get(name), value)
    return fields
