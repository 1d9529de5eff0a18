"""Attachments: files that belong to a document.

Their content is stored once by its hash, in parts, so that memory does not depend on its size. `@metadata` of the
document lists them, so they are part of its version, in replication, in revisions and in conflicts.

>>> text = with_attachments("", {"photo.jpg": Attachment("photo.jpg", "ab12", "image/jpeg", 3)})
>>> attachments_of(text)["photo.jpg"].size, with_attachments(text, {})
(3, '')
"""

from __future__ import annotations

import hashlib
import re
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from typing import Any

from app_framework._internal.text.json_text import parse, write
from app_framework.documents.errors import InvalidDocumentError

FIELD = "@attachments"
"""The field of `@metadata` with the attachments."""
PART_BYTES = 256 << 10
RETENTION_MS = 3_600_000
"""The time for which content stays that no document refers to. Uploads and slow replicas need it."""
NAME_CHARS_MAX = 255
ATTACHMENTS_MAX = 1_000
"""The number of attachments of one document."""

SCHEMA = """
CREATE TABLE attachments(
    id INTEGER PRIMARY KEY,
    hash TEXT UNIQUE,              -- NULL while the content arrives
    size INTEGER NOT NULL,
    touched INTEGER NOT NULL);
CREATE TABLE attachment_parts(
    attachment INTEGER NOT NULL, number INTEGER NOT NULL, content BLOB NOT NULL,
    PRIMARY KEY(attachment, number)) WITHOUT ROWID;
CREATE INDEX documents_with_attachments ON documents(id) WHERE instr(metadata, '"@attachments":') > 0;
CREATE INDEX revisions_with_attachments ON revisions(sequence) WHERE instr(metadata, '"@attachments":') > 0;
"""
_REFERRED = " UNION ".join(
    f"SELECT json_extract(e.value, '$.hash') FROM {table} t, json_each(t.metadata, '$.\"@attachments\"') e "  # noqa: S608
    "WHERE instr(t.metadata, '\"@attachments\":') > 0"
    for table in ("documents", "versions", "revisions")
)


@dataclass(frozen=True, slots=True)
class Attachment:
    """An attachment, as `@metadata` lists it.

    Args:
        name: its name, which is unique within the document.
        hash: the SHA-256 of its content.
        contentType: its media type.
        size: its size in bytes.
    """

    name: str
    hash: str
    contentType: str  # noqa: N815 (the name in JSON)
    size: int


def attachments_of(metadata: str) -> Mapping[str, Attachment]:
    """Return the attachments that the metadata of a version lists, by name."""
    if f'"{FIELD}":' not in metadata:
        return {}
    found: list[dict[str, Any]] = parse(metadata).get(FIELD, [])
    return {fields["name"]: Attachment(**fields) for fields in found}


def with_attachments(metadata: str, attachments: Mapping[str, Attachment]) -> str:
    """Return metadata with these attachments instead of its own.

    Raises:
        InvalidDocumentError: there are too many.
    """
    if len(attachments) > ATTACHMENTS_MAX:
        raise InvalidDocumentError(f"a document has at most {ATTACHMENTS_MAX:,} attachments")
    own = {name: value for name, value in parse(metadata or "{}").items() if name != FIELD}
    if attachments:
        own[FIELD] = [asdict(attachments[name]) for name in sorted(attachments)]
    return write(own) if own else ""


def check_name(name: str) -> str:
    """Return a valid name of an attachment unchanged.

    Raises:
        InvalidDocumentError: the name is empty, too long, or has a slash or control characters.
    """
    if not name or len(name) > NAME_CHARS_MAX or not name.isprintable() or "/" in name or "\\" in name:
        raise InvalidDocumentError(
            f"{name[:80]!r} is not a valid attachment name: use 1 to {NAME_CHARS_MAX} characters and no slash"
        )
    return name


# -- content -----------------------------------------------------------------------------------------------------------


class ArrivingContent:
    """Content that is being stored, part by part. Every method is called inside a transaction.

    Args:
        connection: writes into the file of the database.
        now_ms: the time, in milliseconds since 1970.
    """

    def __init__(self, connection: sqlite3.Connection, now_ms: int) -> None:
        self.size = 0
        self._connection = connection
        self._hash = hashlib.sha256()
        self._count = 0
        self._id = connection.execute("INSERT INTO attachments(size, touched) VALUES(0, ?)", (now_ms,)).lastrowid

    def add(self, part: bytes, now_ms: int) -> None:
        """Store the next part. Each but the last one has `PART_BYTES`."""
        self._connection.execute("INSERT INTO attachment_parts VALUES(?, ?, ?)", (self._id, self._count, part))
        self._connection.execute("UPDATE attachments SET touched=? WHERE id=?", (now_ms, self._id))
        self._hash.update(part)
        self._count += 1
        self.size += len(part)

    def finish(self, now_ms: int, expected: str = "") -> str:
        """Make the content known by its hash, and return it. Equal content is stored once.

        Args:
            now_ms: the time, in milliseconds since 1970.
            expected: the hash that the content must have, or else it is removed; empty for any.
        """
        digest = self._hash.hexdigest()
        if expected not in ("", digest) or has_content(self._connection, digest, now_ms):
            self.remove()
        else:
            values = (digest, self.size, now_ms, self._id)
            self._connection.execute("UPDATE attachments SET hash=?, size=?, touched=? WHERE id=?", values)
        return digest

    def remove(self) -> None:
        """Remove what was stored."""
        self._connection.execute("DELETE FROM attachment_parts WHERE attachment=?", (self._id,))
        self._connection.execute("DELETE FROM attachments WHERE id=?", (self._id,))


def has_content(connection: sqlite3.Connection, digest: str, now_ms: int) -> bool:
    """Return whether content is stored, and keep it for a while in this case. Call it inside a transaction."""
    return connection.execute("UPDATE attachments SET touched=? WHERE hash=?", (now_ms, digest)).rowcount > 0


def remove_unused(connection: sqlite3.Connection, now_ms: int) -> int:
    """Remove content to which no document, version or revision refers. Call it inside a transaction."""
    rows = connection.execute(
        f"SELECT id FROM attachments WHERE touched < ? AND (hash IS NULL OR hash NOT IN ({_REFERRED}))",  # noqa: S608
        (now_ms - RETENTION_MS,),
    ).fetchall()
    connection.executemany("DELETE FROM attachment_parts WHERE attachment=?", rows)
    connection.executemany("DELETE FROM attachments WHERE id=?", rows)
    return len(rows)


class ContentReader:
    """Reads content part by part. Close it at the end.

    Args:
        snapshot: opens a connection that reads the file as of one moment, see `DatabaseFile.snapshot`.
        digest: the hash of the content.
    """

    def __init__(self, snapshot: Any, digest: str) -> None:
        self._stack = ExitStack()
        self._connection: sqlite3.Connection = self._stack.enter_context(snapshot())
        found = self._connection.execute("SELECT id, size FROM attachments WHERE hash=?", (digest,)).fetchone()
        self.exists = found is not None
        """Whether the content is stored here."""
        self._id: int = found[0] if found else 0
        self.size: int = found[1] if found else 0

    def parts(self, first: int = 0, end: int | None = None) -> Iterator[bytes]:
        """Yield the bytes from `first` up to, but not including, `end`."""
        end = self.size if end is None else end
        for number in range(first // PART_BYTES, -(-end // PART_BYTES)):
            begin = number * PART_BYTES
            content = self._connection.execute(
                "SELECT content FROM attachment_parts WHERE attachment=? AND number=?", (self._id, number)
            ).fetchone()[0]
            yield content[max(0, first - begin) : end - begin]

    def close(self) -> None:
        """End the snapshot."""
        self._stack.close()


def hashes_in(line: bytes) -> Iterable[str]:
    """Return the hashes of the attachments in a line of a page. It may include texts that only look like a hash."""
    if FIELD.encode() not in line:
        return ()
    return [found.decode() for found in _HASH.findall(line)]


_HASH = re.compile(rb'"hash\\*":\\*"([0-9a-f]{64})')
