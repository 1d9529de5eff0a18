"""Changes of a database for clients that follow it, on any of its nodes.

Each change has a position, which is a change vector. A client that continues from it gets every later change, also from
another node. It may get some changes twice.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from app_framework.client.documents.access import DocumentChange as DocumentChange
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.errors import ForgottenChangesError
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.storage.database_file import CONFLICTED, PARTITION

ROWS_AT_ONCE = 1_000

_ROWS = """SELECT l.sequence, d.key, d.vector, d.collection, d.body IS NULL, d.state
FROM log l LEFT JOIN documents d ON d.partition = l.partition AND d.key = l.key AND d.sequence = l.sequence
WHERE l.partition=? AND l.sequence>? ORDER BY l.sequence LIMIT ?"""


def position_of(database: DocumentDatabase) -> ChangeVector:
    """Return the position after everything that a replica has now."""
    known, restarts = database.file.knowledge
    return restarts.mark(known)


async def changes_after(
    database: DocumentDatabase, position: ChangeVector, *, idle_s: float
) -> AsyncGenerator[tuple[list[DocumentChange], ChangeVector]]:
    """Yield the changes after a position as they happen, with the position after them.

    Args:
        database: the replica that is read.
        position: the position of the last change that is known; an empty one for everything.
        idle_s: the time after which a position without changes is returned.

    """
    changed = asyncio.Event()
    stop_listening = database.listen(changed.set)
    try:
        while True:
            changed.clear()
            found, position, is_complete = await asyncio.to_thread(_read, database, position)
            if found:
                yield found, position
            if not is_complete:
                continue
            try:
                async with asyncio.timeout(idle_s):
                    await changed.wait()
            except TimeoutError:
                yield [], position
    finally:
        stop_listening()


def check_position(database: DocumentDatabase, position: ChangeVector) -> None:
    """Refuse a position from which nobody can continue. This reads the file, so call it in a thread.

    Raises:
        ForgottenChangesError: see `DatabaseFile.can_continue`.
    """
    with database.file.snapshot() as connection:
        meta = dict(connection.execute("SELECT name, value FROM meta"))
    if not database.file.can_continue(position, meta):
        raise ForgottenChangesError(database.name)


def _read(database: DocumentDatabase, position: ChangeVector) -> tuple[list[DocumentChange], ChangeVector, bool]:
    """Return some changes after a position, the position after them, and whether these are all."""
    log = database.file.log
    with database.file.snapshot() as connection:
        meta = dict(connection.execute("SELECT name, value FROM meta"))
        restarts = database.file.restarts_in(connection)
        position = restarts.rewind(position)
        base, _, known_then = meta["base"].partition(" ")
        if position[log] < int(base) and len(position) and position.covers(ChangeVector.parse(known_then)):
            position = position.advance(log, int(base))  # the file began as a copy, and the client knows all of it
        rows = connection.execute(_ROWS, (PARTITION, position[log], ROWS_AT_ONCE)).fetchall()
    found = []
    for sequence, key, text, collection, is_gone, state in rows:
        position = restarts.mark(position.advance(log, sequence))
        if key is not None:
            is_conflicted = bool(is_gone) and state == CONFLICTED
            is_deleted = bool(is_gone) and not is_conflicted
            found.append(DocumentChange(key, collection, text, is_deleted, is_conflicted, position=str(position)))
    if len(rows) < ROWS_AT_ONCE:  # then everything that this replica knew at this moment is known
        position = position.merge(ChangeVector.parse(meta["seen"]).advance(log, int(meta["end"])))
        return found, restarts.mark(position), True
    return found, position, False
