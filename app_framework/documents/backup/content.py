"""Content of backups of document databases: a copy of the file of one replica, or the changes after a position.

A position is what a replica knows: change vectors, which hold on every node. So any node can continue the backups of
another one. An incremental backup has the changes in the form in which replicas send them, and new attachments.
"""

from __future__ import annotations

import hashlib
import json
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from app_framework._internal.files.damage import check_pages, check_pages_and_indexes, find_damage
from app_framework._internal.system.durability import set_synchronous
from app_framework.backup.errors import DamagedSourceError, InvalidPositionError
from app_framework.backup.positions import Number, Text, check_position
from app_framework.backup.source import BackupContent
from app_framework.documents.backup.moment import complete_transactions, describe_tear
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.restarts import Restarts
from app_framework.documents.replication.wire import page_chunks, read_page
from app_framework.documents.settings import DocumentDatabaseSettings
from app_framework.documents.storage.attachments import PART_BYTES, ArrivingContent, ContentReader, hashes_in
from app_framework.documents.storage.database_file import DatabaseFile, check_content, copy_snapshot

_CHANGES = """
CREATE TABLE changes(number INTEGER PRIMARY KEY, lines BLOB NOT NULL);  -- a page of changes, see `page_lines`
CREATE TABLE contents(hash TEXT, number INTEGER, part BLOB NOT NULL, PRIMARY KEY(hash, number)) WITHOUT ROWID;
"""
_ENTRIES = "CREATE TABLE entries(key TEXT PRIMARY KEY, value BLOB NOT NULL)"


def write_documents(
    file: DatabaseFile, snapshot: sqlite3.Connection, id_: str, position: Mapping[str, Any] | None, path: Path
) -> BackupContent:
    """Write a backup of a database into a file.

    Args:
        file: the file of the replica.
        snapshot: reads the state to back up.
        id_: the id of the database.
        position: the position of the backup before; None for a full one.
        path: the new file.
    """
    if position is not None:
        _check_position(position)
    if position is not None and position["id"] == id_:
        seen = ChangeVector.parse(position["seen"])
        # An older copy has changes with numbers that were used before.
        if not file.is_outdated_by(seen):
            with suppress(OutdatedReplicaError):
                content = _write_changes(file, snapshot, position, seen, path)
                if damage := find_damage(path, check_pages):
                    raise DamagedSourceError(str(file.path), damage)
                return content
    path.unlink(missing_ok=True)
    copy_snapshot(snapshot, path)
    if damage := find_damage(path, check_pages_and_indexes, check_content):
        file.soundness.report(find_damage(file.path, check_pages_and_indexes, check_content))
        raise DamagedSourceError(str(file.path), damage)
    with _opened(path) as copy:
        cursors = dict(copy.execute("SELECT log, sequence FROM cursors"))
        meta = dict(copy.execute("SELECT name, value FROM meta"))
        end = int(meta["end"])
        known = str(ChangeVector.parse(meta["seen"]).advance(file.log, end))
        new_position = {
            "id": id_,
            "cursors": file.restarts_in(copy).add_to_cursors(cursors | {file.log: end}),
            "seen": known,
            "contents": [file.log, *_find_last_content(copy)],
        }
        return BackupContent(new_position, _count_contents(copy))


class _Position(BaseModel):
    id: Text
    cursors: dict[Text, Number]
    seen: Text
    contents: tuple[Text, Number, Text] | None


def _check_position(position: Mapping[str, Any]) -> None:
    check_position(position, _Position)
    try:
        Restarts.of_reader(position["cursors"])
    except ValueError:
        raise InvalidPositionError("cursors") from None


def _write_changes(
    file: DatabaseFile, source: sqlite3.Connection, position: Mapping[str, Any], seen: ChangeVector, path: Path
) -> BackupContent:
    """Write what has changed after a position.

    Raises:
        OutdatedReplicaError: the tombstones after it are gone.
    """
    with _opened(path) as target:
        target.executescript(_CHANGES)
        target.execute("BEGIN")
        page = file.changes_in(source, position["cursors"], seen)
        hashes: set[str] = set()
        count = 0
        for number, lines in enumerate(page_chunks(replace(page, restarts=None))):
            target.execute("INSERT INTO changes VALUES(?, ?)", (number, lines))
            hashes.update(hash_ for line in lines.splitlines() for hash_ in hashes_in(line))
            count += lines.count(b"\n")
        contents = _list_new_contents(source, file.log, position["contents"])
        copied = 0
        digests = sorted(hashes) if contents is None else contents
        for digest in digests:
            copied += _copy_content(source, target, digest)
        target.execute("COMMIT")
        new_position = {
            "id": position["id"],
            "cursors": page.advance(position["cursors"]),
            "seen": str(seen.merge(page.seen)),
            "contents": [file.log, *_find_last_content(source)] if contents is not None else None,
        }
        is_empty = count == 2 and not copied  # the first and the last line of the page
        return BackupContent(new_position, _count_contents(source), is_incremental=True, is_empty=is_empty)


def add_entries(
    path: Path, entries: Mapping[str, bytes], content: BackupContent, before: Mapping[str, Any] | None
) -> BackupContent:
    """Add what the consensus store has of the database, and return the new description of the content."""
    digest = hashlib.sha256(repr(sorted(entries.items())).encode()).hexdigest()
    with _opened(path) as connection:
        connection.execute(_ENTRIES)
        connection.execute("BEGIN")
        connection.executemany("INSERT INTO entries VALUES(?, ?)", entries.items())
        connection.execute("COMMIT")
    is_same = before is not None and before.get("entries") == digest
    return BackupContent(
        {**content.position, "entries": digest},
        content.facts,
        is_incremental=content.is_incremental,
        is_empty=content.is_empty and is_same,
    )


def read_documents(
    files: Sequence[Path], path: Path, log: str, settings: DocumentDatabaseSettings, *, is_check: bool = False
) -> tuple[Mapping[str, bytes], str]:
    """Make the file of a new replica from backups.

    Args:
        files: the file of a full backup, which is moved, and those of the incremental ones after it.
        path: the new file.
        log: the new log id.
        settings: the settings of the database.
        is_check: whether to leave out waiting cluster transactions, so that the counts are those of the backup.

    Returns:
        The entries for the consensus store, and how they contradict the file; see `describe_tear`.

    Raises:
        sqlite3.DatabaseError: a file is not the file of a backup.
    """
    entries = _read_entries(files[0]) or {}
    if damage := find_damage(files[0], check_pages, check_content):  # releases up to 0.5 did not verify their copies
        raise sqlite3.DatabaseError(f"its file {damage}")
    with _opened(files[0]) as copy:
        copy.execute("DROP TABLE IF EXISTS entries")
    file = DatabaseFile.adopt(files[0], path, log=log)
    try:
        file.strategies = settings.strategy
        file.retained_revisions = settings.revisions_of
        for incremental in files[1:]:
            entries = entries if (later := _read_entries(incremental)) is None else later
            with _opened(incremental) as source, file.transaction():
                _take_contents(source, file.writer)
                lines = (line for (chunk,) in source.execute("SELECT lines FROM changes ORDER BY number")
                         for line in chunk.splitlines(keepends=True))  # fmt: skip
                file.apply(read_page(lines))
        tear = describe_tear(file, entries)
        if is_check:
            return entries, tear
        # The database does not exist yet, so no crash can leave it without these transactions.
        return complete_transactions(file, entries), tear
    finally:
        file.close()


def check_documents(path: Path, facts: Mapping[str, Any], *, has_functions: bool = False) -> list[str]:
    """Read a restored file completely, and return what is wrong with it.

    Args:
        path: the file.
        facts: the facts of the newest backup in it.
        has_functions: whether functions resolve conflicts, which are not known here, so that counts may differ.
    """
    file = DatabaseFile(path, is_durable=False)
    try:
        with file.snapshot() as connection:
            found = [row[0] for row in connection.execute("PRAGMA integrity_check(10)") if row[0] != "ok"]
            counted = _count_contents(connection)
            wrong = {name: count for name, count in counted.items() if count != facts[name]}
            if wrong and not has_functions:
                found.append(f"it has {wrong}, and the backup had { ({name: facts[name] for name in wrong}) }")
            if broken := _count_broken(connection):
                found.append(f"{broken} documents are not JSON")
            missing = 0
            changed = 0
            for (digest,) in connection.execute(
                "SELECT DISTINCT json_extract(e.value, '$.hash') FROM documents d, "
                "json_each(d.metadata, '$.\"@attachments\"') e WHERE instr(d.metadata, '\"@attachments\":') > 0"
            ):
                reader = ContentReader(file.snapshot, digest)
                read = hashlib.sha256()
                for part in reader.parts():
                    read.update(part)
                missing += not reader.exists
                changed += reader.exists and read.hexdigest() != digest
                reader.close()
            if missing or changed:
                found.append(f"{missing} attachments are missing, and {changed} have other bytes than they had")
            return found
    finally:
        file.close()


def _count_broken(connection: sqlite3.Connection) -> int:
    """Return the number of documents that were damaged before the checksum of their backup was computed."""
    count = 0
    for (body,) in connection.execute("SELECT CAST(body AS BLOB) FROM documents WHERE NOT json_valid(body)"):
        try:
            json.loads(body or "null")  # SQLite also refuses deep nesting
        except ValueError:
            count += 1
    return count


def _count_contents(connection: sqlite3.Connection) -> dict[str, Any]:
    """Return the numbers of documents and revisions in a file, which lists of backups show."""
    counts = dict(connection.execute("SELECT name, documents FROM collections WHERE documents > 0 ORDER BY name"))
    (revisions,) = connection.execute("SELECT count(*) FROM revisions").fetchone()
    return {"documents": sum(counts.values()), "collections": counts, "revisions": revisions}


def _find_last_content(connection: sqlite3.Connection) -> tuple[int, str]:
    """Return id and hash of the attachment up to which none is missing. The next backup begins after it."""
    row = connection.execute(
        "SELECT id, hash FROM attachments WHERE id < "
        "coalesce((SELECT min(id) FROM attachments WHERE hash IS NULL), 1 << 62) ORDER BY id DESC LIMIT 1"
    ).fetchone()
    return row or (0, "")


def _list_new_contents(connection: sqlite3.Connection, log: str, last: Sequence[Any] | None) -> list[str] | None:
    """Return the hashes of attachments that arrived after the backup before.

    None if that is not known, because the backup before was made from another file. Then the attachments of all changed
    documents are copied.
    """
    if last is None or last[0] != log:
        return None
    _, id_, digest = last
    if id_ and not connection.execute("SELECT 1 FROM attachments WHERE id=? AND hash=?", (id_, digest)).fetchone():
        return None  # it was removed, and its id may have been used again
    rows = connection.execute("SELECT hash FROM attachments WHERE id>? AND hash IS NOT NULL ORDER BY id", (id_,))
    return [digest for (digest,) in rows]


def _copy_content(source: sqlite3.Connection, target: sqlite3.Connection, digest: str) -> int:
    """Copy the content of one attachment, and return the number of its parts."""
    rows = source.execute(
        "SELECT a.hash, coalesce(p.number, 0), coalesce(p.content, x'') FROM attachments a "
        "LEFT JOIN attachment_parts p ON p.attachment = a.id WHERE a.hash=? ORDER BY p.number",
        (digest,),
    )
    return target.executemany("INSERT INTO contents VALUES(?, ?, ?)", rows).rowcount


def _take_contents(source: sqlite3.Connection, writer: sqlite3.Connection) -> None:
    """Store the attachments of an incremental backup. Call it inside a transaction."""
    arriving: ArrivingContent | None = None
    digest = ""
    for hash_, _, part in source.execute("SELECT hash, number, part FROM contents ORDER BY hash, number"):
        if hash_ != digest and arriving is not None:
            arriving.finish(0, digest)
        if hash_ != digest:
            arriving = ArrivingContent(writer, 0)
            digest = hash_
        assert arriving is not None
        assert len(part) <= PART_BYTES
        arriving.add(part, 0)
    if arriving is not None:
        arriving.finish(0, digest)


def _read_entries(path: Path) -> dict[str, bytes] | None:
    with _opened(path) as connection:
        kinds = {kind for (kind,) in connection.execute("SELECT type FROM sqlite_master")}
        if kinds - {"table", "index"}:
            raise sqlite3.DatabaseError("it has parts that no backup has")
        if not connection.execute("SELECT 1 FROM sqlite_master WHERE name='entries'").fetchone():
            return None  # the consensus store did not respond when the backup was made
        return dict(connection.execute("SELECT key, value FROM entries"))


@contextmanager
def _opened(path: Path) -> Iterator[sqlite3.Connection]:
    """Open a file that nobody else uses, and that is synchronised as a whole later."""
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA trusted_schema=OFF")
        set_synchronous(connection, "OFF")
        yield connection
