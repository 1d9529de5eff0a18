"""Takes over documents that a task of another database sends, see `replication_task`."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import IO

from app_framework._internal.text.json_text import parse
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.model.change_vector import ChangeVector, InvalidVectorError
from app_framework.documents.model.versions import Version
from app_framework.documents.replication.wire import BrokenPageError, read_page
from app_framework.documents.storage.attachments import attachments_of, hashes_in
from app_framework.documents.storage.database_file import Item, Revision
from app_framework.documents.storage.document import check_id
from app_framework.documents.tasks.errors import OtherReplicaError, ReplicationPageError

MISSING_MAX = 1_000
"""The number of missing attachments in one response, which has a limited size."""


@dataclass(frozen=True, slots=True)
class PageReceipt:
    """The response to a page."""

    known: ChangeVector  # every change that this replica knows now
    documents: int = 0  # the number of documents that have changed here
    missing: tuple[str, ...] = ()  # hashes of some attachments that have to arrive first; nothing was stored then


def check_replica(database: DocumentDatabase, replica: str) -> None:
    """Refuse documents that a task sends to another replica of this database.

    The task sends only what that replica lacks, so this one would miss earlier documents.

    Raises:
        OtherReplicaError: `replica` is not the id of this replica's file.
    """
    if replica != database.file.log:
        raise OtherReplicaError


async def take_page(database: DocumentDatabase, page: IO[bytes]) -> PageReceipt:
    """Take over a page in one transaction. Conflicts are found, and resolved by the settings of this database.

    Raises:
        ReplicationPageError: the page is not complete, or has something that is not a document.
    """
    hashes = await asyncio.to_thread(lambda: {digest for line in page for digest in hashes_in(line)})
    if missing := await database.missing_content(sorted(hashes)) if hashes else []:
        return PageReceipt(database.file.known, missing=tuple(missing[:MISSING_MAX]))
    page.seek(0)
    try:
        found = read_page(iter(page))
        items = _check_items(found.items, database.limits.document_bytes_max)
        count = await database.apply(replace(found, items=items, receipts=None))
    except (BrokenPageError, InvalidVectorError, ValueError, TypeError, LookupError, AttributeError) as error:
        raise ReplicationPageError(f"the page cannot be taken over: {error}") from None
    return PageReceipt(database.file.known, count)


def _check_items(items: Iterable[Item], bytes_max: int) -> Iterator[Item]:
    """Yield the items of a page, as long as they are what a database can store."""
    for item in items:
        check_id(item.key)
        versions = (item.version,) if isinstance(item, Revision) else item.versions
        for version in versions:
            _check_version(item.key, version, bytes_max)
        yield item


def _check_version(id_: str, version: Version, bytes_max: int) -> None:
    for text in (version.body, version.metadata or None):
        if text is not None and (len(text) > bytes_max or not isinstance(parse(text), dict)):
            raise ReplicationPageError(f"document {id_!r} is not a JSON object, or larger than {bytes_max:,} bytes")
    attachments_of(version.metadata)  # raises if the list has another form, with which the document could not change
    if not isinstance(version.modified_ms, int) or not isinstance(version.collection, str):
        raise ReplicationPageError(f"document {id_!r} has no valid time or collection")
