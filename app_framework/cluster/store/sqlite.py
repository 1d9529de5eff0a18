"""Consensus store of a single node: SQLite, in a file or in memory.

Every commit is synced, so a confirmed write survives a power cut. Calls run directly in the caller's thread and take
microseconds (a synced write: about 0.3 ms). Any number of threads may call.

>>> import asyncio
>>> async def agree() -> None:
...     store = LocalConsensusStore(None)
...     first = await store.create("members", b"n1")
...     second = await store.update("members", b"n1 n2", first)
...     print(first, second, await store.get("members"))
...     await store.close()
>>> asyncio.run(agree())
1 2 Entry(key='members', value=b'n1 n2', revision=2)
"""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import override

from app_framework._internal.files.disk import advise_on_disk, with_free_space
from app_framework._internal.system.durability import set_synchronous
from app_framework.cluster.errors import (
    ClusterDataError,
    ConflictError,
    EntryExistsError,
    NoQuorumError,
    StoreMovedError,
    StoreWriteError,
    UnknownOutcomeError,
)
from app_framework.cluster.store.interface import Change, Entry, FollowedStore, check_key, check_value
from app_framework.cluster.store.watch import StoreWatch

DELETIONS_RETAINED = 10_000
"""The number of deletions that are retained. Watchers that resume from an earlier revision miss older ones."""
OPERATIONS_RETAINED = 10_000
"""The number of last writes that can be retried safely."""
SWEEP_EVERY = 1_000
BUSY_TIMEOUT_S = 5.0

_SCHEMA = """
CREATE TABLE IF NOT EXISTS entry (
    revision INTEGER PRIMARY KEY AUTOINCREMENT,  -- never given out twice, also not after deletions
    key TEXT NOT NULL UNIQUE,
    value BLOB                                   -- NULL once it is deleted
);
CREATE TABLE IF NOT EXISTS operation (id TEXT PRIMARY KEY, revision INTEGER NOT NULL) WITHOUT ROWID;
"""
_WITHIN = "(:prefix = '' OR key = :prefix OR (key >= :prefix || '.' AND key < :prefix || '/'))"
"""``/`` follows ``.`` in ASCII, so this condition is a range of the index and not a pattern."""


class LocalConsensusStore(FollowedStore):
    """The consensus store of one machine.

    Args:
        path: the file; None for memory.
        first_revision: the revision of the first write into a new store.
        gate: called before every operation. It may refuse by raising `NoQuorumError`, which tests use.

    Raises:
        ClusterDataError: the file cannot be opened or is damaged.
    """

    def __init__(self, path: Path | None, *, first_revision: int = 1, gate: Callable[[], None] | None = None) -> None:
        self.path = path
        self.gate = gate
        self._lock = threading.RLock()
        self._watches: dict[StoreWatch, None] = {}  # in a fixed order, so that simulations repeat
        self._frozen = self._retired = self._closed = False
        self._db = _opened(path, first_revision)

    # -- the contract --------------------------------------------------------------------------------------------------

    @override
    async def get(self, key: str) -> Entry | None:
        return (await self.read((key,)))[0]

    @override
    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        if prefix:
            check_key(prefix)
        with self._reading():
            return self._entries(prefix)

    @override
    def known(self, prefix: str = "") -> tuple[Entry, ...]:
        # A file of this node always knows the newest ones.
        with self._lock:
            return () if self._closed else self._entries(prefix)

    @override
    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncGenerator[Change]:
        # A watch also ends at `clear`, and with `StoreMovedError` when the store is retired.
        if prefix:
            check_key(prefix)
        watch = StoreWatch(prefix, after)
        with self._reading() as db:
            rows = db.execute(
                f"SELECT key, value, revision FROM entry WHERE revision > :after AND {_WITHIN} ORDER BY revision",  # noqa: S608
                {"after": after, "prefix": prefix},
            )
            for row in rows:
                watch.put(Change(*row))
            self._watches[watch] = None
        try:
            async for change in watch:
                yield change
        finally:
            self._watches.pop(watch, None)

    @override
    async def barrier(self) -> int:
        # This uses one revision, which no entry gets.
        with self._writing("barrier") as db:
            db.execute("UPDATE sqlite_sequence SET seq = seq + 1 WHERE name = 'entry'")
            return _read_last_revision(db)

    @override
    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        # One machine needs no barrier.
        wanted = [check_key(key) for key in keys]
        with self._reading() as db:
            return tuple(_read_entry(db, key) for key in wanted)

    async def close(self) -> None:
        """End all watches; further calls raise."""
        self.close_now()

    # -- the migration -------------------------------------------------------------------------------------------------

    @property
    def last_revision(self) -> int:
        """The newest revision; that before the first write if there was none."""
        with self._lock:
            return _read_last_revision(self._db)

    def rows(self) -> tuple[Change, ...]:
        """Return the newest write of every key, including deletions, in the order of revisions.

        This also works when the store is retired.
        """
        with self._lock:
            return tuple(
                Change(*row) for row in self._db.execute("SELECT key, value, revision FROM entry ORDER BY 1, 3")
            )

    def freeze(self) -> None:
        """Refuse writes with `StoreMovedError` until `thaw`, so that a copy can be compared. Reads continue."""
        self._frozen = True

    def thaw(self) -> None:
        """Accept writes again."""
        self._frozen = False

    def retire(self) -> None:
        """Refuse everything from now on: every operation and every watch raises `StoreMovedError`.

        This lasts as long as the object. A node that starts after the migration retires its store again.
        """
        self._retired = True
        self._end_watches(StoreMovedError())

    def import_rows(self, rows: Iterable[tuple[str, bytes]]) -> int:
        """Write entries into an empty store, all or none, and return the last revision.

        Raises:
            EntryExistsError: the store is not empty.
        """
        with self._writing("import") as db:
            for key, value in rows:
                _check_revision(db, check_key(key), 0)
                _put(db, key, check_value(key, value))
            revision = _read_last_revision(db)
        self._end_watches()  # they begin again
        return revision

    def import_entries(self, entries: Iterable[Entry | Change]) -> None:
        """Write entries with their own revisions into an empty store, all or none."""
        with self._writing("import") as db:
            rows = [(entry.revision, entry.key, entry.value) for entry in entries]
            db.executemany("INSERT INTO entry (revision, key, value) VALUES (?, ?, ?)", rows)

    async def continue_after(self, revision: int) -> None:
        """Give later writes larger revisions than this one, which a lost state of the file has used."""
        with self._writing("revision") as db:
            db.execute("UPDATE sqlite_sequence SET seq = max(seq, ?) WHERE name = 'entry'", (revision,))

    async def clear(self) -> None:
        """Delete all entries and end all watches. Revisions continue. A frozen or retired store accepts calls again."""
        with self._lock:
            self._retired = self._frozen = False
            with self._writing("clear") as db:
                db.execute("DELETE FROM entry")
                db.execute("DELETE FROM operation")
            self._end_watches()

    def close_now(self) -> None:
        """Close the store without an event loop."""
        with self._lock:
            if not self._closed:
                self._closed = True
                self._end_watches()
                self._db.close()

    def __repr__(self) -> str:
        place = str(self.path) if self.path else "memory"
        if self._closed:
            return f"<LocalConsensusStore {place} closed>"
        if self._retired:
            state = " retired"
        elif self._frozen:
            state = " frozen"
        else:
            state = ""
        return f"<LocalConsensusStore {place} at revision {self.last_revision}{state}>"

    # -- internals -----------------------------------------------------------------------------------------------------

    @override
    async def _write(self, action: str, key: str, value: bytes | None, expected: int, op_id: str) -> int:
        # Watchers receive the last `DELETIONS_RETAINED` deletions.
        check_key(key)
        # With the same op_id, another action, key or revision is still another call.
        operation = f"{action} {key} {expected} {op_id}" if op_id else ""
        with self._lock:  # so that watches get the changes in the order of revisions
            with self._writing(key) as db:
                if operation and (
                    done := db.execute("SELECT revision FROM operation WHERE id = ?", (operation,)).fetchone()
                ):
                    return int(done[0])
                if action != "create" and expected < 1:
                    raise ConflictError(key, expected)
                _check_revision(db, key, expected)
                revision = _put(db, key, value)
                if operation:
                    db.execute("INSERT INTO operation VALUES (?, ?)", (operation, revision))
                if revision % SWEEP_EVERY == 0:
                    _sweep(db, revision)
            for watch in tuple(self._watches):
                watch.put(Change(key, value, revision))
        return revision

    def _entries(self, prefix: str) -> tuple[Entry, ...]:
        rows = self._db.execute(
            f"SELECT key, value, revision FROM entry WHERE value IS NOT NULL AND {_WITHIN} ORDER BY key",  # noqa: S608
            {"prefix": prefix},
        )
        return tuple(Entry(*row) for row in rows)

    @contextmanager
    def _reading(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            self._check_open()
            try:
                yield self._db
            except sqlite3.Error as error:
                raise NoQuorumError(f"{self.path or 'the store'} cannot be read: {error}") from error

    @contextmanager
    def _writing(self, key: str) -> Iterator[sqlite3.Connection]:
        with self._lock:
            self._check_open()
            if self._frozen:
                raise StoreMovedError
            try:
                with _transaction(self._db, key, self.path or Path("memory")):
                    yield self._db
            except UnknownOutcomeError:
                self._end_watches()  # they begin again, with what was written
                raise

    def _check_open(self) -> None:
        if self._closed:
            raise NoQuorumError("this store is closed")
        if self._retired:
            raise StoreMovedError
        if self.gate is not None:
            self.gate()

    def _end_watches(self, error: Exception | None = None) -> None:
        for watch in tuple(self._watches):
            watch.close(error)


def _opened(path: Path | None, first_revision: int) -> sqlite3.Connection:
    db: sqlite3.Connection | None = None
    try:
        db = sqlite3.connect(path or ":memory:", timeout=BUSY_TIMEOUT_S, isolation_level=None, check_same_thread=False)
        db.execute("PRAGMA journal_mode = WAL")
        set_synchronous(db, "FULL")
        db.executescript(_SCHEMA)
        # SQLite adds this row with the first insertion. Adding it here sets the first revision.
        db.execute(
            "INSERT INTO sqlite_sequence (name, seq) "
            "SELECT 'entry', ? WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = 'entry')",
            (first_revision - 1,),
        )
    except sqlite3.Error as error:
        if db is not None:
            db.close()
        advice = advise_on_disk(path or Path()) or "A damaged file can be recovered with 'af cluster recover'"
        raise ClusterDataError(str(path), f"SQLite says: {error}", advice) from error
    return db


_NOTHING_WRITTEN = frozenset({"SQLITE_FULL", "SQLITE_READONLY", "SQLITE_CANTOPEN"})
"""Errors of a commit that occur before its last frame is written, so nothing is committed."""


@contextmanager
def _transaction(db: sqlite3.Connection, key: str, path: Path) -> Iterator[None]:
    """Run statements in a transaction, all or none. Only a failed commit leaves open which of the two happened."""
    try:
        db.execute("BEGIN IMMEDIATE")
        yield
    except BaseException as error:
        if db.in_transaction:
            db.execute("ROLLBACK")
        if isinstance(error, sqlite3.Error):
            raise StoreWriteError(str(path), with_free_space(error, path)) from error
        raise
    try:
        db.execute("COMMIT")
    except sqlite3.Error as error:
        if db.in_transaction:
            db.execute("ROLLBACK")
        if error.sqlite_errorname in _NOTHING_WRITTEN:
            raise StoreWriteError(str(path), with_free_space(error, path)) from error
        raise UnknownOutcomeError(key) from error


def _check_revision(db: sqlite3.Connection, key: str, expected: int) -> None:
    """Refuse a write that does not know the newest revision; 0 means that the entry must not exist."""
    row = db.execute("SELECT revision FROM entry WHERE key = ? AND value IS NOT NULL", (key,)).fetchone()
    found = int(row[0]) if row else 0
    if found == expected:
        return
    if expected == 0:
        raise EntryExistsError(key, found)
    raise ConflictError(key, expected, found or None)


def _put(db: sqlite3.Connection, key: str, value: bytes | None) -> int:
    """Write an entry as a new row, so that the order of rows is the order of writes."""
    db.execute("DELETE FROM entry WHERE key = ?", (key,))
    db.execute("INSERT INTO entry (key, value) VALUES (?, ?)", (key, value))
    return _read_last_revision(db)


def _sweep(db: sqlite3.Connection, revision: int) -> None:
    db.execute("DELETE FROM operation WHERE revision <= ?", (revision - OPERATIONS_RETAINED,))
    db.execute(
        "DELETE FROM entry WHERE value IS NULL AND revision <= "
        "(SELECT revision FROM entry WHERE value IS NULL ORDER BY revision DESC LIMIT 1 OFFSET ?)",
        (DELETIONS_RETAINED,),
    )


def _read_last_revision(db: sqlite3.Connection) -> int:
    return int(db.execute("SELECT seq FROM sqlite_sequence WHERE name = 'entry'").fetchone()[0])


def _read_entry(db: sqlite3.Connection, key: str) -> Entry | None:
    row = db.execute("SELECT key, value, revision FROM entry WHERE key = ? AND value IS NOT NULL", (key,)).fetchone()
    return Entry(*row) if row else None
