"""Indexes of the documents of one replica, in a file of their own beside the documents.

A thread fills them from the change log, so writes do not wait for them. An index only says which documents a query has
to look at: the documents themselves are compared again, and those that have changed since are looked at in any case.
So a result is exact although its index is behind. Only full text needs a complete index.

>>> from pathlib import Path
>>> from tempfile import TemporaryDirectory
>>> from app_framework.documents.storage.database_file import Change
>>> with TemporaryDirectory() as folder:
...     file = DatabaseFile.create(Path(folder) / "Spade.db", log="A-1", is_durable=False)
...     indexes = DocumentIndexes(file)
...     with file.transaction():
...         written = file.write([Change("users/1", '{"Name":"Ada"}', "Users")], now_ms=0)
...     indexes.declare({"Users": ["Name"]})
...     while indexes.update(now_ms=0):
...         pass
...     print([(each.collection, each.field, indexes.count(each)) for each in indexes.list()])
...     indexes.close()
...     file.close()
[('Users', 'Name', 1)]
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from app_framework._internal.files.damage import CHECKED_AT_START_BYTES, check_pages, is_corruption
from app_framework._internal.files.disk import size_of
from app_framework._internal.system.durability import set_synchronous
from app_framework.documents.model.query import parse_path
from app_framework.documents.search.sql import Elements, Parameters, add_functions, sort_terms, value_of
from app_framework.documents.storage.database_file import PARTITION, DatabaseFile
from app_framework.storage.free_space import SHORT_LOG, SHRINKABLE, release_space
from app_framework.storage.soundness import DamagedFileError
from app_framework.storage.upgrades import make_shrinkable

FORMAT = 1
"""The format of the tables. Files of another one are made again."""

TEXT = "@text"
"""The field of an index for the full text of documents."""
IDS = "@id"
"""The field of the index that lists the documents of each collection."""

LARGE = 10_000
"""The number of documents from which on the documents of each collection are listed."""
AUTOMATIC_MAX = 20
"""The number of indexes that are created because a query was slow."""
UNUSED_MS = 7 * 24 * 3600 * 1000
"""The time after which an automatic index is removed that no query used."""
CHANGES_AT_ONCE = 5_000
DOCUMENTS_AT_ONCE = 10_000
IDLE_MAX = 2
BEHIND_MAX = 1_000
"""The number of changes that complete indexes may lack before they count as behind."""

_SCHEMA = """
CREATE TABLE state(log TEXT NOT NULL, format INTEGER NOT NULL, position INTEGER NOT NULL);
CREATE TABLE indexes(
    number INTEGER PRIMARY KEY,
    collection TEXT NOT NULL,      -- empty for all documents
    field TEXT NOT NULL,
    is_declared INTEGER NOT NULL,
    scanned INTEGER NOT NULL,      -- the last document of the first run
    is_complete INTEGER NOT NULL,
    used INTEGER NOT NULL,
    UNIQUE(collection, field));
"""


@dataclass(frozen=True, slots=True)
class Index:
    """An index."""

    number: int  # the number of its table
    collection: str  # the collection; empty for all documents
    field: str  # the field, `TEXT` or `IDS`
    is_declared: bool  # whether the settings of the database name it. Others were created because a query was slow.
    is_complete: bool  # whether it has all documents up to the position of the file
    used_ms: int  # the time when a query last used it
    scanned: int  # the row of the last document that it had in its first run

    @property
    def table(self) -> str:
        """The name of its table."""
        return f"index_{self.number}"


@dataclass(frozen=True, slots=True)
class IndexView:
    """The indexes as one snapshot has them."""

    position: int  # the last change that they contain
    indexes: Mapping[tuple[str, str], Index]  # the complete ones by collection and field, and those for full text

    def find(self, collection: str | None, field: str) -> Index | None:
        """Return a complete index for a field that has all documents of a collection."""
        found = self.indexes.get((collection, field)) if collection else None
        return found or self.indexes.get(("", field))


class DocumentIndexes:
    """The indexes of one replica.

    `update` belongs to one thread at a time. All other methods can be called by any thread.

    Args:
        file: the documents.
        wanted: called when there is work for `update`.
    """

    def __init__(self, file: DatabaseFile, wanted: Callable[[], object] = lambda: None) -> None:
        self.path = file.path.with_suffix(".index")
        self._file = file
        self._wanted = wanted
        self._declared: frozenset[tuple[str, str]] = frozenset()
        self._requested: set[tuple[str, str]] = set()
        self._used: set[int] = set()
        self._indexes: tuple[Index, ...] = ()
        self._position = 0
        self._writer: sqlite3.Connection | None = None
        self._idle: list[sqlite3.Connection] = []
        self._lock = threading.Lock()
        self._updated = threading.Condition()
        self._is_closed = self._is_damaged = False

    # -- what is needed ------------------------------------------------------------------------------------------------

    def declare(self, fields: Mapping[str, Iterable[str]]) -> None:
        """Keep an index for each of these fields.

        Args:
            fields: the fields by collection; an empty name stands for all documents.
        """
        self._declared = frozenset((collection, field) for collection, names in fields.items() for field in names)
        if self._is_needed():
            self._wanted()

    def request(self, collection: str | None, fields: Iterable[str]) -> None:
        """Create indexes because a query needs them, as long as there are fewer than `AUTOMATIC_MAX`."""
        keys = {(collection or "", field) for field in fields}
        if not keys <= {(index.collection, index.field) for index in self._indexes} | self._requested:
            self._requested = self._requested | keys
            self._wanted()

    @property
    def exist(self) -> bool:
        """Whether there are indexes."""
        return bool(self._indexes)

    @property
    def is_behind(self) -> bool:
        """Whether an index is missing or incomplete, or lacks many changes."""
        if self._file.changes_after(0) <= LARGE and not self._declared and not self._requested and not self._indexes:
            return False
        complete = {(index.collection, index.field) for index in self._indexes if index.is_complete}
        is_missing = self._writer is None or not self._declared | self._requested <= complete
        return is_missing or len(complete) < len(self._indexes) or self._file.changes_after(self._position) > BEHIND_MAX

    def wait_for_text(self, collection: str | None, end: int, timeout_s: float) -> None:
        """Wait until the full text of a collection has all documents up to a change, or the time is over."""

        def is_there() -> bool:
            found = IndexView(self._position, _map_by_name(self._indexes)).find(collection, TEXT)
            return found is not None and found.is_complete and self._file.gaps.count(self._position, end) <= 0

        with self._updated:
            self._updated.wait_for(is_there, timeout_s)

    # -- filling -------------------------------------------------------------------------------------------------------

    def update(self, *, now_ms: int) -> bool:
        """Do some of the work: create and remove indexes, and take over some changes and documents.

        Args:
            now_ms: the time, in milliseconds since 1970.

        Returns:
            Whether there is more to do.
        """
        if self._writer is None and not self._is_needed():
            return False
        if self._is_damaged:
            self._begin_again()
        try:
            connection = self._writer = self._writer or self._open()
            with connection:  # it only begins to write the indexes, so writes of documents do not wait for it
                connection.execute("BEGIN")
                self._choose(connection, now_ms)
                is_more = self._follow(connection)
                if not is_more:
                    is_more = self._scan(connection) or release_space(connection)
                indexes = self._read(connection)
                position = connection.execute("SELECT position FROM state").fetchone()[0]
            with self._updated:  # only now, because queries that wait for it cannot read it earlier
                self._indexes = indexes
                self._position = position
                self._updated.notify_all()
        except sqlite3.DatabaseError as error:
            if isinstance(error, sqlite3.OperationalError):  # the disk is full, for instance
                raise
            if is_corruption(error):
                self._file.soundness.scrub()  # the error does not show which of the two files is damaged
            self._begin_again()
            return True
        return is_more

    def _is_needed(self) -> bool:
        return bool(self._file.changes_after(0) > LARGE or self._declared or self._requested or self.path.exists())

    def _open(self) -> sqlite3.Connection:
        """Open the file for writing, and create it if it does not exist or belongs to other documents."""
        connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False)
        try:
            connection.execute(SHRINKABLE)  # has no effect on an existing file
            connection.execute("PRAGMA journal_mode=WAL")
            set_synchronous(connection, "NORMAL")
            connection.execute(SHORT_LOG)
            make_shrinkable(connection)
            add_functions(connection)
            if size_of(self.path) <= CHECKED_AT_START_BYTES and (damage := check_pages(connection)):
                raise sqlite3.DatabaseError(f"the file of the indexes {damage}")
            connection.execute("ATTACH ? AS documents", (str(self._file.path),))
            if not connection.execute("SELECT 1 FROM main.sqlite_master").fetchone():
                connection.executescript(f"BEGIN; {_SCHEMA}")
                end = connection.execute("SELECT value FROM documents.meta WHERE name='end'").fetchone()[0]
                connection.execute("INSERT INTO state VALUES(?, ?, ?)", (self._file.log, FORMAT, int(end)))
                connection.execute("COMMIT")
            log, format_, position = connection.execute("SELECT log, format, position FROM state").fetchone()
            if (log, format_) != (self._file.log, FORMAT) or position > self._file.end:
                raise sqlite3.DatabaseError("the indexes belong to other documents")
        except BaseException:
            connection.close()
            raise
        self._position = position
        return connection

    def _begin_again(self) -> None:
        """Remove the file, because it is damaged or belongs to other documents."""
        with self._lock:
            connections = [*self._idle, *([self._writer] if self._writer else [])]
            self._idle = []
            self._writer = None
            self._indexes = ()
            self._position = 0
            self._is_damaged = False
            for connection in connections:
                with suppress(sqlite3.Error):
                    connection.close()
            for suffix in ("", "-wal", "-shm"):
                self.path.with_name(self.path.name + suffix).unlink(missing_ok=True)

    def _choose(self, connection: sqlite3.Connection, now_ms: int) -> None:
        """Create the indexes that are missing, and remove those that nobody needs."""
        used, self._used = self._used, set()
        for number in used:
            connection.execute("UPDATE indexes SET used=? WHERE number=?", (now_ms, number))
        existing = {(index.collection, index.field): index for index in self._read(connection)}
        for key, index in existing.items():
            is_declared = key in self._declared
            is_unused = index.used_ms < now_ms - UNUSED_MS and index.field != IDS
            if not is_declared and (index.is_declared or is_unused):
                connection.execute(f"DROP TABLE {index.table}")
                connection.execute("DELETE FROM indexes WHERE number=?", (index.number,))
            elif is_declared and not index.is_declared:
                connection.execute("UPDATE indexes SET is_declared=1 WHERE number=?", (index.number,))
        needed = set(self._declared)
        if ("", IDS) not in existing:
            count = connection.execute(
                "SELECT count(*) FROM (SELECT 1 FROM documents.documents LIMIT ?)", (LARGE + 1,)
            ).fetchone()[0]
            needed |= {("", IDS)} if count > LARGE else set()
        requested, self._requested = self._requested, set()
        automatic = sum(not index.is_declared for index in existing.values())
        needed |= set(sorted(requested)[: max(0, AUTOMATIC_MAX - automatic)])
        for key in sorted(needed - existing.keys()):
            self._create(connection, key, now_ms)

    def _create(self, connection: sqlite3.Connection, key: tuple[str, str], now_ms: int) -> None:
        collection, field = key
        number = connection.execute(
            "INSERT INTO indexes(collection, field, is_declared, scanned, is_complete, used) VALUES(?, ?, ?, 0, 0, ?)",
            (collection, field, key in self._declared, now_ms),
        ).lastrowid
        table = f"index_{number}"
        if field == IDS:
            columns = "collection TEXT, key TEXT, document INTEGER, PRIMARY KEY(collection, key)"
            connection.execute(f"CREATE TABLE {table}({columns}) WITHOUT ROWID")
        elif field == TEXT:
            connection.execute(f"CREATE VIRTUAL TABLE {table} USING fts5(content, tokenize='unicode61')")
        else:
            columns = "document INTEGER, number, value, rest TEXT, PRIMARY KEY(document, number)"
            connection.execute(f"CREATE TABLE {table}({columns}) WITHOUT ROWID")
            connection.execute(f"CREATE INDEX {table}_values ON {table}(value, rest)")

    def _follow(self, connection: sqlite3.Connection) -> bool:
        """Take over some changes of the documents. Returns whether there are more."""
        position = connection.execute("SELECT position FROM state").fetchone()[0]
        last, count = connection.execute(
            "SELECT max(sequence), count(*) FROM (SELECT sequence FROM documents.log "
            "WHERE partition=? AND sequence>? ORDER BY sequence LIMIT ?)",
            (PARTITION, position, CHANGES_AT_ONCE),
        ).fetchone()
        if last is None:
            return False
        indexes = self._read(connection)
        if any(index.scanned for index in indexes):
            connection.execute("CREATE TEMP TABLE IF NOT EXISTS changed(id INTEGER PRIMARY KEY)")
            connection.execute("DELETE FROM temp.changed")
            connection.execute(
                "INSERT OR IGNORE INTO temp.changed SELECT d.id FROM documents.log l CROSS JOIN documents.documents d "
                "ON d.partition=l.partition AND d.key=l.key WHERE l.partition=? AND l.sequence>? AND l.sequence<=?",
                (PARTITION, position, last),
            )
            for index in indexes:
                if index.scanned:
                    _remove_changed(connection, index)
                    _insert(connection, index, _CHANGED, 0, index.scanned)
        connection.execute("UPDATE state SET position=?", (last,))
        return bool(count == CHANGES_AT_ONCE)

    def _scan(self, connection: sqlite3.Connection) -> bool:
        """Fill new indexes with the next documents. Returns whether there are more."""
        is_more = False
        for index in self._read(connection):
            if index.is_complete:
                continue
            last = connection.execute(
                "SELECT max(id) FROM (SELECT id FROM documents.documents WHERE id>? ORDER BY id LIMIT ?)",
                (index.scanned, DOCUMENTS_AT_ONCE),
            ).fetchone()[0]
            if last is not None:
                _insert(connection, index, "documents.documents d", index.scanned, last)
                connection.execute("UPDATE indexes SET scanned=? WHERE number=?", (last, index.number))
                is_more = True
            else:  # later documents are found in the log
                connection.execute("UPDATE indexes SET scanned=?, is_complete=1 WHERE number=?", (2**62, index.number))
        return is_more

    def _read(self, connection: sqlite3.Connection) -> tuple[Index, ...]:
        rows = connection.execute(
            "SELECT number, collection, field, is_declared, is_complete, used, scanned FROM indexes ORDER BY number"
        )
        return tuple(
            Index(number, collection, field, bool(is_declared), bool(is_complete), used_ms, scanned)
            for number, collection, field, is_declared, is_complete, used_ms, scanned in rows
        )

    # -- reading -------------------------------------------------------------------------------------------------------

    @contextmanager
    def snapshot(self) -> Iterator[tuple[sqlite3.Connection, IndexView | None]]:
        """Return a connection that reads the documents as of one moment, and its indexes as the schema ``indexes``."""
        if not self._indexes:
            with self._file.snapshot() as connection:
                yield connection, None
            return
        with self._lock:
            connection = self._idle.pop() if self._idle else self._connect()
        try:
            connection.execute("BEGIN")
            # The indexes are read first, so that they are never newer than the documents.
            position = connection.execute("SELECT position FROM indexes.state").fetchone()[0]
            indexes = self._read(connection)
            yield (
                connection,
                IndexView(
                    position, _map_by_name(index for index in indexes if index.is_complete or index.field == TEXT)
                ),
            )
            connection.execute("COMMIT")
        except BaseException as error:
            connection.close()
            if is_corruption(error):
                self._file.soundness.scrub()
                self._indexes = ()
                self._is_damaged = True
                self._wanted()
                raise DamagedFileError(str(self.path), "is damaged, and is being rebuilt") from None
            raise
        with self._lock:
            if not self._is_closed and len(self._idle) < IDLE_MAX:
                self._idle.append(connection)
                return
        connection.close()

    def _connect(self) -> sqlite3.Connection:
        connection = self._file.connect()
        connection.execute("ATTACH ? AS indexes", (str(self.path),))
        connection.execute("PRAGMA query_only=ON")
        return connection

    def note_use(self, index: Index) -> None:
        """Record that a query used an index, so that it stays."""
        self._used.add(index.number)

    def list(self) -> Sequence[Index]:
        """Return the indexes as the last update left them."""
        return self._indexes

    @property
    def size_bytes(self) -> int:
        """The size of the file of the indexes."""
        return size_of(self.path)

    def count(self, index: Index) -> int:
        """Return the number of entries of an index. This reads all of them, so call it in a thread."""
        if index not in self._indexes:
            return 0
        with self.snapshot() as (connection, _):
            return int(connection.execute(f"SELECT count(*) FROM indexes.{index.table}").fetchone()[0])

    def release(self) -> None:
        """Close the connections that no query uses now."""
        with self._lock:
            connections, self._idle = self._idle, []
        for connection in connections:
            connection.close()

    def interrupt(self) -> None:
        """Let a running `update` fail, so that nothing has to wait for it."""
        if (writer := self._writer) is not None:
            writer.interrupt()

    def close(self) -> None:
        """Close the file."""
        self._is_closed = True
        self.release()
        if self._writer is not None:
            self._writer.close()
            self._writer = None


def _map_by_name(indexes: Iterable[Index]) -> dict[tuple[str, str], Index]:
    return {(index.collection, index.field): index for index in indexes}


def _remove_changed(connection: sqlite3.Connection, index: Index) -> None:
    """Remove the entries of changed documents."""
    if index.field == IDS:
        connection.execute(
            f"DELETE FROM {index.table} WHERE (collection, key) IN (SELECT d.collection, d.key FROM temp.changed c "
            "CROSS JOIN documents.documents d ON d.id=c.id WHERE d.body IS NULL)"
        )
        return
    column = "rowid" if index.field == TEXT else "document"
    connection.execute(f"DELETE FROM {index.table} WHERE {column} IN (SELECT id FROM temp.changed)")


_CHANGED = "temp.changed c CROSS JOIN documents.documents d ON d.id = c.id"


def _insert(connection: sqlite3.Connection, index: Index, tables: str, first: int, last: int) -> None:
    """Insert the entries of some documents.

    Args:
        connection: writes the indexes.
        index: the index.
        tables: the documents as the table `d`.
        first: the id of the row before the first document.
        last: the id of the row of the last document.
    """
    parameters = Parameters()
    conditions = [f"d.id > {parameters.bind(first)}", f"d.id <= {parameters.bind(last)}", "d.body IS NOT NULL"]
    if index.collection:
        conditions.append(f"d.collection = {parameters.bind(index.collection)}")
    if index.field == IDS:
        columns = "d.collection, d.key, d.id"
    elif index.field == TEXT:
        columns = "d.id, (SELECT group_concat(atom, char(10)) FROM json_tree(d.body) WHERE type = 'text')"
    else:
        field = parse_path(index.field)
        if field.lists:
            found = Elements.of(field, parameters)
            tables = f"{tables}, {found.tables}"
            number = found.number
            value = found.value
            conditions.append(found.condition)
        else:
            number = "0"
            value = value_of(field, parameters)
        columns = f"d.id, {number}, {', '.join(sort_terms(value))}"
    names = "(rowid, content)" if index.field == TEXT else ""
    connection.execute(
        f"INSERT OR REPLACE INTO {index.table}{names} SELECT {columns} FROM {tables} WHERE {' AND '.join(conditions)}",
        parameters.values,
    )
