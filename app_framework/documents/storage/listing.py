"""Lists of documents by id, with the beginning of each, for people who look around."""

from __future__ import annotations

from dataclasses import dataclass

from app_framework.documents.storage.database_file import PARTITION, DatabaseFile

PREVIEW_CHARS = 160
_LAST = "\U0010ffff"

_PAGE = """SELECT key, collection, modified, vector, substr(body, 1, ?), length(body) FROM documents
WHERE partition=? AND body IS NOT NULL AND key>? AND key>=? AND key<? AND (?='' OR collection=?)
ORDER BY key LIMIT ?"""


@dataclass(frozen=True, slots=True)
class ListedDocument:
    """A document in a list."""

    id: str
    collection: str
    modified_ms: int  # the time of its last change
    vector: str  # its change vector
    beginning: str  # the first characters of its JSON text
    chars: int  # the number of all of its characters


def list_documents(
    file: DatabaseFile, *, collection: str = "", prefix: str = "", after: str = "", limit: int = 50
) -> list[ListedDocument]:
    """Return documents in the order of their ids. This reads the file, so call it in a thread.

    Args:
        file: the documents.
        collection: the collection; empty for all.
        prefix: the beginning of the ids.
        after: the last id of the page before.
        limit: the number of documents.
    """
    values = (PREVIEW_CHARS, PARTITION, after, prefix, prefix + _LAST, collection, collection, limit)
    with file.snapshot() as connection:
        return [ListedDocument(*row) for row in connection.execute(_PAGE, values)]
