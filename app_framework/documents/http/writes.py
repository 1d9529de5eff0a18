"""The last step of every route that changes documents, and the headers that identify a repeated write."""

from __future__ import annotations

import re
from collections.abc import Sequence

from starlette.requests import Request

from app_framework.client.documents.access import WRITE_ATTEMPT, WRITE_ID
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.http.requests import wait_time_s, wanted_replicas
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.storage.database_file import Change
from app_framework.documents.storage.receipts import Receipt, WriteAttempt
from app_framework.web.errors import InvalidBodyError
from app_framework.web.serving.disconnect import refuse_without_client

_ID = re.compile(r"[0-9a-f]{32}")
_ATTEMPT = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9}){0,3}")


async def write_changes(
    request: Request, database: DocumentDatabase, changes: Sequence[Change]
) -> list[tuple[str, ChangeVector]]:
    """Write changes as the headers of a request say, and return the id and the new vector of each document."""
    replicas = wanted_replicas(request)
    wait_s = wait_time_s(request)
    attempt = read_attempt(request)
    await refuse_without_client(request)
    if not changes:
        return []
    if attempt is not None:
        receipt = await database.write_once(changes, attempt, replicas=replicas, timeout_s=wait_s)
        return [(version.key, ChangeVector.parse(version.vector)) for version in receipt.versions]
    vectors = await database.write(changes, replicas=replicas, timeout_s=wait_s)
    return [(database.file.key_of(change, vector), vector) for change, vector in zip(changes, vectors, strict=True)]


def find_receipt(request: Request, database: DocumentDatabase) -> Receipt | None:
    """Return the receipt of an earlier attempt of a request. With one, the present document is no reason to refuse."""
    attempt = read_attempt(request)
    return None if attempt is None else database.file.find_receipt(attempt.id)


def read_attempt(request: Request) -> WriteAttempt | None:
    """Return the attempt that the headers of a request name; None if its sender does not repeat it.

    Raises:
        InvalidBodyError: a header has another form.
    """
    id_ = request.headers.get(WRITE_ID)
    if id_ is None:
        return None
    if not _ID.fullmatch(id_):
        raise InvalidBodyError(f"{WRITE_ID} has 32 random hexadecimal digits in lower case", field=WRITE_ID)
    numbers = request.headers.get(WRITE_ATTEMPT, "")
    if not _ATTEMPT.fullmatch(numbers):
        raise InvalidBodyError(f"{WRITE_ID} needs {WRITE_ATTEMPT}, which counts from 1", field=WRITE_ATTEMPT)
    return WriteAttempt.parse(id_, numbers)
