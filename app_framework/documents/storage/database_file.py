"""SQLite file of one replica of a document database.

One transaction writes a document, its place in the change log and its revision. A transaction that has ended is on the
disk. The log lists every change of this file by number. Followers read from it which documents changed, and get the
latest version of each.

>>> from tempfile import TemporaryDirectory
>>> with TemporaryDirectory() as folder:
...     file = DatabaseFile.create(Path(folder) / "Spade.db", log=new_log_id("A"))
...     with file.transaction():
...         written = file.write([Change("users/1", '{"Name":"Ada"}', "Users")], now_ms=0)
...     found = file.read("users/1")
...     file.close()
>>> found.versions[0].body, found.sequence
('{"Name":"Ada"}', 1)
"""

from __future__ import annotations

import hashlib
import json
import secrets
import shutil
import sqlite3
import string
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import wraps
from itertools import groupby, islice
from pathlib import Path
from typing import cast

from app_framework._internal.files.damage import check_json_text, describe_corruption, find_loss, refuse_zeros
from app_framework._internal.files.disk import with_free_space
from app_framework._internal.text.json_text import parse, write
from app_framework.documents.errors import (
    ConcurrencyError,
    DocumentExistsError,
    DocumentTooLargeError,
    InvalidDocumentError,
    OutdatedReplicaError,
    UnknownDocumentError,
)
from app_framework.documents.model.change_vector import EMPTY, ChangeVector, VectorSeries, entry_text
from app_framework.documents.model.resolution import Resolution, Strategies, collection_of, resolve
from app_framework.documents.model.restarts import NO_RESTARTS, Restarts
from app_framework.documents.model.versions import Merge, Version, Versions, merge
from app_framework.documents.storage.attachments import (
    SCHEMA as ATTACHMENTS,
    Attachment,
    attachments_of,
    with_attachments,
)
from app_framework.documents.storage.number_gaps import NumberGaps
from app_framework.documents.storage.receipts import Receipt, WriteAttempt, WrittenVersion, add_receipt, find_receipts
from app_framework.errors import UserError
from app_framework.storage.errors import DatabaseFileError, DatabaseWriteError
from app_framework.storage.file_sentinel import FileSentinel, new_text
from app_framework.storage.free_space import SHORT_LOG
from app_framework.storage.soundness import Soundness
from app_framework.storage.sqlite_files import connect, create_file
from app_framework.storage.upgrades import make_shrinkable

FORMAT = 1
"""The format of the tables. A newer one is refused, an older one is migrated."""

PARTITION = 0
"""The only partition of a document database. Keyed tables have several in one file."""

SINGLE, CONFLICTED, DELETED = 0, 1, 2
"""Values of the column `state`: the row has the only version, or `versions` has several. With `DELETED`, these agree
that the document is deleted, or the strategy has chosen that."""

LOSERS_MAX = 100
"""The number of versions of a document that lost a conflict and are retained if its collection retains no revisions."""

IDLE_MAX = 2
"""The number of connections for snapshots that stay open, because opening one takes longer than a short read."""

LOG_ROWS_AT_ONCE = 5_000
"""The number of rows of the log that one clean-up step visits, so that writes wait only for milliseconds."""

ITEMS_AT_ONCE, CHARS_AT_ONCE = 500, 4 << 20
"""The number and the size of the documents of another replica that are written together."""

CHECKPOINT_PAGES = 4_000
"""The number of pages after which SQLite moves changes from its log into the file. Each time, writes wait for that."""

FREE_BYTES_MIN = 4 << 20
"""The free space with which a replica accepts changes again after its disk was full."""

_FILE_ID_LETTERS = string.ascii_letters + string.digits

_SCHEMA = f"""
CREATE TABLE meta(name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE documents(
    id INTEGER PRIMARY KEY,
    partition INTEGER NOT NULL,
    key TEXT NOT NULL,
    sequence INTEGER NOT NULL,     -- number of the last change in the log of this file
    vector TEXT NOT NULL,          -- covers all versions
    modified INTEGER NOT NULL,
    collection TEXT NOT NULL,
    body TEXT,                     -- what readers see: NULL for a deleted document and for an open conflict
    metadata TEXT NOT NULL DEFAULT '',
    state INTEGER NOT NULL DEFAULT 0,
    is_news INTEGER NOT NULL DEFAULT 0,  -- followers need it although they know every change in it
    UNIQUE(partition, key));
CREATE INDEX documents_without_body ON documents(sequence) WHERE body IS NULL;
CREATE INDEX documents_in_conflict ON documents(key) WHERE state = {CONFLICTED};
CREATE TABLE versions(
    partition INTEGER NOT NULL, key TEXT NOT NULL, vector TEXT NOT NULL, modified INTEGER NOT NULL,
    collection TEXT NOT NULL, body TEXT, metadata TEXT NOT NULL,
    PRIMARY KEY(partition, key, vector)) WITHOUT ROWID;
CREATE TABLE log(
    partition INTEGER NOT NULL, sequence INTEGER NOT NULL, key TEXT NOT NULL,
    PRIMARY KEY(partition, sequence)) WITHOUT ROWID;
CREATE TABLE revisions(
    sequence INTEGER PRIMARY KEY,  -- number of the change that brought it into this file
    key TEXT NOT NULL, vector TEXT NOT NULL,
    origin TEXT NOT NULL,          -- the change that made it a revision, in the log of the node where that happened
    modified INTEGER NOT NULL, collection TEXT NOT NULL, body TEXT, metadata TEXT NOT NULL,
    reason TEXT NOT NULL,          -- 'written', or 'conflicted' for a version that lost
    UNIQUE(key, modified, vector)); -- in the order in which they are listed and removed
CREATE TABLE cursors(log TEXT PRIMARY KEY, sequence INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE collections(name TEXT PRIMARY KEY, documents INTEGER NOT NULL) WITHOUT ROWID;
"""

_INSERT = f"""INSERT INTO documents(partition, key, sequence, vector, modified, collection, body, metadata)
VALUES({PARTITION}, ?, ?, ?, ?, ?, ?, ?)"""
_UPSERT = """INSERT INTO documents(
partition, key, sequence, vector, modified, collection, body, metadata, state, is_news)
VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
ON CONFLICT(partition, key) DO UPDATE SET sequence = excluded.sequence, vector = excluded.vector,
modified = excluded.modified, collection = excluded.collection, body = excluded.body, metadata = excluded.metadata,
state = excluded.state, is_news = excluded.is_news"""
_PRESENT = "SELECT vector, collection, state, body IS NOT NULL, metadata FROM documents WHERE partition=? AND key=?"
_PRESENT_OF = """SELECT d.key, d.vector, d.collection, d.state, d.body IS NOT NULL, d.metadata
FROM json_each(?) ids CROSS JOIN documents d ON d.partition=? AND d.key=ids.value"""
_READ = """SELECT sequence, vector, modified, collection, body, metadata, state FROM documents
WHERE partition=? AND key=?"""
_CHANGES = """SELECT d.key, d.vector, d.modified, d.collection, d.body, d.metadata, d.state, d.is_news
FROM log l CROSS JOIN documents d ON d.partition = l.partition AND d.key = l.key AND d.sequence = l.sequence
WHERE l.partition=? AND l.sequence>? ORDER BY l.sequence"""
_VERSIONS_OF = """SELECT d.key, d.vector, d.modified, d.collection, d.body, d.metadata, d.state
FROM json_each(?) ids CROSS JOIN documents d ON d.id=ids.value"""
_REVISION = "key, vector, origin, modified, collection, body, metadata, reason"
_INSERT_REVISION = f"INSERT INTO revisions(sequence, {_REVISION}) VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?)"
_NEW_REVISIONS = f"SELECT {_REVISION} FROM revisions WHERE sequence>? ORDER BY sequence"  # noqa: S608 (a constant)
_REVISIONS_OF = f"""SELECT {_REVISION} FROM revisions WHERE key=? AND vector NOT IN (SELECT value FROM json_each(?))
ORDER BY modified DESC, vector DESC LIMIT ? OFFSET ?"""  # noqa: S608 (a constant)


@dataclass(frozen=True, slots=True)
class Change:
    """A change of one document.

    Args:
        key: the id of the document. One that ends in ``/`` gets a number, see `new_key`, unless it `is_literal`.
        body: its new JSON object without `@metadata`; None deletes it.
        collection: its collection; empty to keep the present one.
        metadata: the user's own metadata as a JSON object; empty without any.
        expected: the vector that the document must still have; an empty one if it must not exist; None for any.
        is_new: whether an existing document refuses the change with `DocumentExistsError`.
        is_patch: whether `body` is a JSON merge patch of the present document.
        attachment: the name of an attachment, and the new one or None to remove it. The document stays otherwise.
        is_literal: whether the id is used as it is.
        patched_size_max: the largest size in bytes to which a patch may grow the document; 0 for any.
    """

    key: str
    body: str | None
    collection: str = ""
    metadata: str = ""
    expected: ChangeVector | None = None
    is_new: bool = False
    is_patch: bool = False
    attachment: tuple[str, Attachment | None] | None = None
    is_literal: bool = False
    patched_size_max: int = 0

    @property
    def is_numbered(self) -> bool:
        """Whether the file completes the id with a number."""
        return self.key.endswith("/") and not self.is_literal


@dataclass(frozen=True, slots=True)
class StoredDocument:
    """A document as its file has it."""

    key: str  # its id
    sequence: int  # the number of its last change in this file
    versions: Versions  # its version, or all versions of a conflict
    resolution: Resolution  # what readers see


@dataclass(frozen=True, slots=True)
class Revision:
    """A version that is retained although newer ones exist."""

    key: str  # the id of the document
    version: Version  # the content
    origin: ChangeVector  # the change that made it a revision
    reason: str  # ``written``, or ``conflicted`` for a version that lost a conflict


@dataclass(frozen=True, slots=True)
class ChangedDocument:
    """The present versions of a document that has changed, for a follower. No versions: it is gone."""

    key: str
    versions: Versions


Item = ChangedDocument | Revision
_Row = tuple[object, ...]
_Present = tuple[str, str, int, int, str]
_ABSENT: _Present = ("", "", SINGLE, 0, "")


@dataclass(frozen=True, slots=True)
class Pull:
    """A request for the changes that a replica lacks."""

    node: str  # the node of the replica
    log: str  # the log id of its file
    cursors: Mapping[str, int]  # its position in each log that it has read
    seen: ChangeVector  # every change that it knows
    restarts: Restarts | None = None  # those that it knows; None for mere readers

    def corrected(self, restarts: Restarts) -> Pull:
        """Return the request as the replica will mean it when it knows further restarts."""
        pull = self
        for fork in restarts.forks(self.restarts, self.seen, own=self.log):
            cursors = {**pull.cursors, fork.log: min(pull.cursors.get(fork.log, 0), fork.after)}
            pull = Pull(self.node, self.log, cursors, fork.rename(pull.seen), self.restarts)
        return pull


@dataclass(frozen=True, slots=True)
class Page:
    """Every change of a file after a position, as one moment had it."""

    log: str  # the log id of the file
    end: int  # the position of the last change
    seen: ChangeVector  # every change that the file knew at this moment
    # The changed documents and the new revisions. The iterator reads from the file, so use it at once.
    items: Iterable[Item]
    restarts: Restarts | None = None  # those that the file knew; None in backups and in the pages of tasks
    receipts: Iterable[Receipt] | None = None  # those of the changes, for replicas only. Read them after the items.

    def advance(self, cursors: Mapping[str, int]) -> dict[str, int]:
        """Return the cursors of a reader after this page."""
        return (self.restarts or NO_RESTARTS).add_to_cursors({**cursors, self.log: self.end})


def _retain_no_revisions(collection: str) -> int:
    return 0


def _resolve_by_hand(collection: str) -> None:
    return None


def _diagnose_damage[Method: Callable[..., object]](method: Method) -> Method:
    """Let a method of `DatabaseFile` report the damage that it runs into."""

    @wraps(method)
    def run(file: DatabaseFile, *arguments: object, **options: object) -> object:
        try:
            return method(file, *arguments, **options)
        except sqlite3.DatabaseError as error:
            file.soundness.diagnose(error)
            raise

    return cast("Method", run)


class DatabaseFile:
    """The documents of one replica. It opens an existing file, and `create` makes a new one.

    One thread may write at a time; `read` belongs to one other thread, and every other method opens a connection of its
    own.

    Args:
        path: the file.
        is_durable: whether a transaction waits for the disk. False for databases that may lose everything in a crash.

    Raises:
        DatabaseFileError: the file cannot be opened, or was written by a newer version of this program.
        DamagedFileError: the file is missing or damaged. Any method may find that out.
    """

    def __init__(self, path: Path, *, is_durable: bool = True) -> None:
        self.path = path
        self.soundness = Soundness(path, check_content)
        self.strategies: Strategies = _resolve_by_hand
        """Returns the strategy for the conflicts of a collection. Call `resolve_again` after a change."""
        self.retained_revisions: Callable[[str], int] = _retain_no_revisions
        """Returns how many revisions of a document a collection keeps; 0 for versions that lost a conflict only."""
        self._is_durable = is_durable
        try:
            with ExitStack() as opened:
                self._writer = opened.enter_context(closing(self.connect()))
                self._writer.execute(f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}")
                self._meta = dict(self._writer.execute("SELECT name, value FROM meta"))
                self._check_format()
                self._writer.execute(SHORT_LOG)
                make_shrinkable(self._writer)
                self._reader = self.connect()
                opened.pop_all()
        except sqlite3.Error as error:
            self.soundness.diagnose(error)
            raise DatabaseFileError(str(path), str(error)) from error
        self.log: str = self._meta["log"]
        self.end = int(self._meta["end"])
        self.seen = ChangeVector.parse(self._meta["seen"])
        self.known = self.seen.advance(self.log, self.end)
        """Every change that is on the disk. `seen` and `end` already have those of a transaction that still runs."""
        self._meta = {"restarts": "", "telling": "", **self._meta}
        self.knowledge = self.known, Restarts.parse(self._meta["restarts"])
        """`known` with the restarts of the same moment, for other threads."""
        self.gaps = NumberGaps.parse(self._meta.setdefault("gaps", ""))
        """The numbers that no change has."""
        self.may_skip: Callable[[], bool] = lambda: True
        """Returns whether the next numbers may be left out. While another replica may know lost changes of this file,
        it would seem that the file knows them, too."""
        self._must_skip = True  # the file may be an older copy, whose next numbers were used already
        self._sentinel = FileSentinel(path, is_durable=is_durable)
        self._must_mark = True
        self.is_restored = not self._sentinel.accepts(self._meta["mark"])
        """Whether the file is an older copy. It needs a new log id before it serves anybody, see `adopt`."""
        self.unconfirmed: int | None = int(self._meta["unconfirmed"] or self.end)
        """The last change that this file surely numbered itself. Later ones may have numbers that others know from a
        lost state of the file. None after the first contact with another replica, which would have noticed that."""
        self._vectors = VectorSeries(self.seen, self.log)
        self._file_id = f"-{self.log.partition('-')[2]}"
        self._counts: Counter[str] = Counter()
        self._cleaned_to = 0
        self._idle: list[sqlite3.Connection] = []
        self.is_closed = False

    @classmethod
    def create(cls, path: Path, *, log: str, is_durable: bool = True) -> DatabaseFile:
        """Create an empty file.

        Args:
            path: the file.
            log: a new id, see `new_log_id`.
            is_durable: see `DatabaseFile`.
        """
        path.parent.mkdir(parents=True, exist_ok=True)
        meta = {"format": str(FORMAT), "log": log, "end": "0", "seen": "", "base": "0 ", "purged": ""}
        meta |= {"mark": new_text(), "unconfirmed": "", "gaps": ""}
        FileSentinel(path, is_durable=is_durable).write([meta["mark"]])  # a file without it would be an older copy
        create_file(path, _SCHEMA + ATTACHMENTS, meta, is_durable=is_durable)
        return cls._with_new_log(path, is_durable)

    @classmethod
    def adopt(
        cls,
        copy: Path,
        path: Path,
        *,
        log: str,
        is_durable: bool = True,
        known: int | None = None,
        is_alone: bool = False,
    ) -> DatabaseFile:
        """Make a replica of its own from a copy of another replica's file, or from an older copy of its own.

        Args:
            copy: the copy, which is moved.
            path: the new file.
            log: a new id, see `new_log_id`.
            is_durable: see `DatabaseFile`.
            known: the last change of the copy whose number is surely its own, see `unconfirmed`; None for all.
            is_alone: whether no other replica has what an older copy lacks. Then its readers begin again, because they
                may have documents that are lost.
        """
        with closing(connect(copy, is_durable=is_durable)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            meta = dict(connection.execute("SELECT name, value FROM meta"))
            end = int(meta["end"]) if known is None else known
            seen = ChangeVector.parse(meta["seen"]).advance(meta["log"], end)
            if end < int(meta["end"]):
                _rename_changes(connection, meta["log"], end, log)
            connection.execute("INSERT OR REPLACE INTO cursors VALUES(?, ?)", (meta["log"], end))
            changed = {"log": log, "seen": str(seen), "base": f"{end} {seen}", "copied": meta["log"]}
            changed |= {"mark": new_text(), "unconfirmed": ""}
            if is_alone:
                changed["purged"] = str(ChangeVector.parse(meta["purged"]).advance(log, min(1, int(meta["end"]))))
            connection.executemany("INSERT OR REPLACE INTO meta VALUES(?, ?)", changed.items())
            connection.execute("COMMIT")
            connection.execute("PRAGMA journal_mode=WAL")
        FileSentinel(path, is_durable=is_durable).write([changed["mark"]])
        copy.replace(path)
        return cls._with_new_log(path, is_durable)

    @classmethod
    def _with_new_log(cls, path: Path, is_durable: bool) -> DatabaseFile:
        """Open a file of whose log nobody knows anything, so that it goes on without a gap."""
        file = cls(path, is_durable=is_durable)
        file.unconfirmed = None
        file._must_skip = False
        return file

    # -- writing -------------------------------------------------------------------------------------------------------

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Write everything inside at once or, after an exception, not at all.

        Raises:
            DatabaseWriteError: the disk does not accept the changes.
        """
        before = self.end, self.seen, self.unconfirmed, self.gaps, dict(self._meta)
        is_marking = self._must_mark and not self.is_restored
        try:
            self._writer.execute("BEGIN IMMEDIATE")
            if is_marking:
                self._begin_new_mark()
            is_skipping = self._must_skip and self.may_skip()
            if is_skipping:
                self.gaps, self.end = self.gaps.skip(self.end, time.time_ns() // 1_000)
            yield
            self._save_state()
            self._writer.execute("COMMIT")
        except BaseException as error:
            self.end, self.seen, self.unconfirmed, self.gaps, self._meta = before
            self._counts.clear()
            if self._writer.in_transaction:
                self._writer.execute("ROLLBACK")
            self.soundness.diagnose(error)
            if isinstance(error, sqlite3.OperationalError | OSError):
                raise DatabaseWriteError(str(self.path), with_free_space(error, self.path)) from None
            raise
        self.known = self.seen.advance(self.log, self.end)
        self.knowledge = self.known, Restarts.parse(self._meta["restarts"])
        if is_skipping:
            self._must_skip = False
        if is_marking:
            with suppress(OSError):  # everything is written already; the next transaction renews the sentinel again
                self._sentinel.write([self._meta["mark"]])
                self._must_mark = False

    def _begin_new_mark(self) -> None:
        """Store a new sentinel. Until the commit, the old one is accepted too, because either may survive a crash."""
        text = new_text()
        self._sentinel.write([self._meta["mark"], text])
        self._set_meta("mark", text)

    def renew_sentinel(self) -> None:
        """Change the sentinel with the next transaction, so that copies which were made before count as older ones."""
        self._must_mark = True

    def is_outdated_by(self, seen: ChangeVector) -> bool:
        """Return whether another replica knows changes of this file that the file has not made: it is an older copy."""
        # Not `known`: others can read a transaction before the thread that has written it updates `known`.
        return seen[self.log] > (self.end if self.unconfirmed is None else self.unconfirmed)

    def confirm(self) -> None:
        """Record that another replica knows nothing that this file has forgotten. Call it inside a transaction."""
        self.unconfirmed = None

    def note_restart(self, now_ms: int) -> None:
        """Go on although a replica that has not been met may know lost numbers. Call it inside a transaction."""
        if self.unconfirmed is not None:
            restarts = Restarts.parse(self._meta["restarts"]).add(self.log, after=self.unconfirmed, now_ms=now_ms)
            self._set_meta("restarts", str(restarts))
        self.confirm()

    def learn_restarts(self, restarts: Restarts) -> None:
        """Adopt restarts, and rename the changes that they show to be lost. Call it inside a transaction."""
        known = Restarts.parse(self._meta["restarts"])
        for fork in restarts.forks(known, self.seen, own=self.log):
            _rename_changes(self._writer, fork.log, fork.after, fork.lost_log)
            self._writer.execute("UPDATE cursors SET sequence=min(sequence, ?) WHERE log=?", (fork.after, fork.log))
            self.seen = fork.rename(self.seen)
            base_end, base_seen = _parse_base(self._meta["base"])
            self._set_meta("base", f"{base_end} {fork.rename(base_seen)}")
            self._set_meta("purged", str(fork.rename(ChangeVector.parse(self._meta["purged"]))))
        if self.unconfirmed is None:  # otherwise, the numbers of the other replica show that this is an older copy
            known = known.supersede(restarts, own=self.log)
        self._set_meta("restarts", str(known.merge(restarts)))

    @property
    def restart_relays(self) -> list[str]:
        """The nodes that pass restarts on. Changes that came through any other one would look like lost ones."""
        return str(self._meta["telling"]).splitlines()

    def note_restart_relay(self, node: str, *, relays: bool) -> None:
        """Add a node to `restart_relays`, or remove it. Call it inside a transaction."""
        nodes = [other for other in self.restart_relays if other != node]
        if relays:
            nodes.append(node)
        self._set_meta("telling", "\n".join(nodes))

    def mark_as_older(self) -> None:
        """Treat this file as an older copy from now on, also after the next start."""
        self.is_restored = True
        self._sentinel.remove()

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        """Take back only the changes inside when they fail, and keep the rest of the transaction.

        Raises:
            DatabaseWriteError: the disk does not accept the changes. The whole transaction must end.
        """
        before = self.end, self.seen, self._counts.copy()
        self._writer.execute("SAVEPOINT job")
        try:
            yield
        except BaseException as error:
            self.end, self.seen, self._counts = before
            if self._writer.in_transaction:  # a full disk has already ended the transaction
                self._writer.execute("ROLLBACK TO job")
                self._writer.execute("RELEASE job")
            self.soundness.diagnose(error)
            if isinstance(error, sqlite3.OperationalError):
                raise DatabaseWriteError(str(self.path), with_free_space(error, self.path)) from None
            raise
        self._writer.execute("RELEASE job")

    def write(self, changes: Sequence[Change], *, now_ms: int) -> list[ChangeVector]:
        """Write changes of this node, and return the new vectors. Call it inside a transaction.

        Raises:
            ConcurrencyError: a document has another vector than expected.
            DocumentExistsError: a document to be created exists.
            UnknownDocumentError: a document to be patched does not exist.
        """
        vectors = []
        for outcome in self.write_each(changes, now_ms=now_ms):
            if isinstance(outcome, UserError):
                raise outcome
            vectors.append(outcome)
        return vectors

    def write_once(self, changes: Sequence[Change], attempt: WriteAttempt, *, now_ms: int) -> Receipt:
        """Write changes like `write`, unless an earlier attempt has done that. Call it inside a transaction.

        Raises:
            InvalidDocumentError: a write of other documents has had the same id.
        """
        if earlier := find_receipts(self._writer, attempt.id):
            _check_same_documents(changes, earlier[-1])
            return earlier[-1]
        present = _WriteBatch(self._writer, [change.key for change in changes])
        replaced = []
        for change in changes:
            old_vector, _, state, has_body, _ = present.find(change.key)
            replaced.append(old_vector if has_body or state == CONFLICTED else "")
        end_before = self.end
        vectors = self.write(changes, now_ms=now_ms)
        versions = tuple(
            WrittenVersion(self.key_of(change, vector), str(vector), old_vector)
            for change, vector, old_vector in zip(changes, vectors, replaced, strict=True)
        )
        if self.end == end_before:  # it has deleted only what does not exist
            return Receipt(attempt, EMPTY, now_ms, versions)
        receipt = Receipt(attempt, EMPTY.advance(self.log, self.end), now_ms, versions)
        add_receipt(self._writer, receipt, self.end)
        return receipt

    def key_of(self, change: Change, vector: ChangeVector) -> str:
        """Return the id of the document that a change has written into this file."""
        return new_key(change.key, self.log, vector[self.log]) if change.is_numbered else change.key

    def write_each(self, changes: Sequence[Change], *, now_ms: int) -> list[ChangeVector | UserError]:
        """Write independent changes, and return the new vector of each, or why it was refused.

        Many rows in one statement take half the time of as many statements, so rows are read and written together.
        """
        batch = _WriteBatch(self._writer, [change.key for change in changes])
        outcomes: list[ChangeVector | UserError] = []
        for change in changes:
            try:
                outcomes.append(self._write_one(change, now_ms, batch))
            except UserError as error:
                outcomes.append(error)
        batch.flush()
        return outcomes

    def _write_one(self, change: Change, now_ms: int, batch: _WriteBatch) -> ChangeVector:
        """Write one change. A refused one has written nothing."""
        if change.is_numbered:
            batch.flush()
            change = replace(change, key=self._unused_key(change.key))
        key = change.key
        present = batch.find(key)
        old_vector, old_collection, state, has_body, old_metadata = present
        exists = has_body or state == CONFLICTED
        _check_expected(change, old_vector if exists else "")

        body: str | None
        if change.attachment is not None:
            body = self._present_body(key)
        elif change.body is None and not exists:  # nothing to delete
            return ChangeVector.parse(old_vector)
        elif change.is_patch:
            body = self._patch_body(change)
        else:
            body = change.body
        metadata = change.metadata
        if old_metadata or change.attachment is not None or state != SINGLE:
            metadata = self._new_metadata(change, old_metadata, state)
        collection = change.collection or old_collection

        if state != SINGLE:
            self._archive_losers(key)
        self.end += 1
        vector = self._next_vector(old_vector)
        vector_text = str(vector)
        batch.put((key, self.end, vector_text, now_ms, collection, body, metadata), is_new=present is _ABSENT)
        self._move_count(old_collection if has_body else "", collection if body is not None else "")
        if retained := self.retained_revisions(collection):
            origin = entry_text(self.log, self.end)
            revision = (self.end, key, vector_text, origin, now_ms, collection, body, metadata, "written")
            self._writer.execute(_INSERT_REVISION, revision)
            self._remove_old_revisions(key, retained)  # also of a new document: a deleted one may have had its id
        return vector

    def _next_vector(self, present: str) -> ChangeVector:
        """Return the vector of the change that this file makes now.

        Args:
            present: the vector of the document. A cluster transaction may have brought one that builds on changes
                which are not here yet.
        """
        if self._vectors.base is not self.seen:
            self._vectors = VectorSeries(self.seen, self.log)
        vector = self._vectors.at(self.end)
        if not present or ("," not in present and present.endswith(self._file_id)):
            return vector  # only this file has written the document
        former = ChangeVector.parse(present)
        return vector if vector.covers(former) else vector.merge(former)

    def _unused_key(self, prefix: str) -> str:
        """Return the key for a new document, see `new_key`. Numbers whose key exists are left out."""
        while True:
            key = new_key(prefix, self.log, self.end + 1)
            rows = self._writer.execute("SELECT 1 FROM documents WHERE partition=? AND key=?", (PARTITION, key))
            if rows.fetchone() is None:
                return key
            self.end += 1

    def _present_body(self, key: str) -> str:
        found = self._writer.execute(
            "SELECT body FROM documents WHERE partition=? AND key=?", (PARTITION, key)
        ).fetchone()
        if found is None or found[0] is None:
            raise UnknownDocumentError(key)
        return str(found[0])

    def _new_metadata(self, change: Change, present: str, state: int) -> str:
        """Return the metadata of the next version. A document keeps its attachments when its fields change."""
        if change.attachment is None and change.body is None:
            return ""
        attachments = dict(attachments_of(present))
        if state == CONFLICTED:  # the newest version with an attachment of a name wins
            versions = self.versions_of(self._writer, change.key)
            for version in sorted(versions, key=lambda version: version.modified_ms):
                attachments.update(attachments_of(version.metadata))
        metadata = change.metadata
        if change.is_patch or change.attachment is not None:
            metadata = write(parse(present or "{}") | parse(change.metadata or "{}"))
        if change.attachment is not None:
            name, attachment = change.attachment
            attachments.pop(name, None)
            if attachment is not None:
                attachments[name] = attachment
        return with_attachments(metadata, attachments)

    def _patch_body(self, change: Change) -> str:
        found = self._writer.execute(
            "SELECT json_patch(body, ?), length(CAST(body AS BLOB)) FROM documents WHERE partition=? AND key=?",
            (change.body, PARTITION, change.key),
        ).fetchone()
        if found is None or found[0] is None:
            raise UnknownDocumentError(change.key)
        body = str(found[0])
        size_before = found[1]
        if change.patched_size_max and (size := len(body.encode())) > max(change.patched_size_max, size_before):
            raise DocumentTooLargeError(change.key, size, change.patched_size_max)
        return body

    def apply(self, page: Page) -> int:
        """Apply the changes of another replica. Returns the number of documents that have changed here.

        Call it inside a transaction: either the whole page counts, or nothing of it.
        """
        if page.restarts is not None:
            self.learn_restarts(page.restarts)
            if Restarts.parse(self._meta["restarts"]).forks(page.restarts, page.seen, own=page.log):
                return 0  # it has numbers with another meaning. The next pull lets its source rename them.
        changed = 0
        known = self.seen.advance(self.log, self.end)
        for items in _split_items(page.items):
            batch = _WriteBatch(self._writer, [item.key for item in items if isinstance(item, ChangedDocument)])
            for item in items:
                if isinstance(item, Revision):
                    self._apply_revision(item)
                elif self._fast_forward(item, known, batch):
                    changed += 1
                else:
                    batch.release(item.key)
                    if self._merge_document(item, known, page.seen):
                        changed += 1
            batch.flush()
        self._apply_receipts(page.receipts or ())
        self._writer.execute("INSERT OR REPLACE INTO cursors VALUES(?, ?)", (page.log, page.end))
        self.seen = self.seen.merge(page.seen)
        return changed

    def _apply_receipts(self, receipts: Iterable[Receipt]) -> None:
        """Store receipts. Of a write that several replicas have executed, only the latest attempt stays."""
        withdrawn = set[tuple[str, str]]()
        for receipt in receipts:
            add_receipt(self._writer, receipt, self.end)
            *abandoned, latest = find_receipts(self._writer, receipt.attempt.id)
            for earlier in abandoned:
                for surplus, repeated in zip(earlier.versions, latest.versions, strict=False):
                    # Otherwise, the version also contains a change that the later attempt has not seen.
                    has_same_base = ChangeVector.parse(repeated.vector).covers(ChangeVector.parse(surplus.replaced))
                    if surplus.vector != repeated.vector and (
                        has_same_base or (surplus.key, surplus.replaced) in withdrawn
                    ):
                        self._withdraw(surplus, is_duplicate=surplus.key != repeated.key)
                        withdrawn.add((surplus.key, surplus.vector))

    def _withdraw(self, surplus: WrittenVersion, *, is_duplicate: bool) -> None:
        """Drop the version of an abandoned attempt. That creates no version, so all replicas may do it at once.

        Args:
            surplus: the version.
            is_duplicate: whether the later attempt has created the document under another id.
        """
        ours = self.versions_of(self._writer, surplus.key)
        remaining = tuple(version for version in ours if str(version.vector) != surplus.vector)
        if remaining != ours and (remaining or is_duplicate):
            self._put_merge(surplus.key, ours, Merge(remaining, is_change=True, is_news=True))
        if remaining or is_duplicate:
            self._writer.execute("DELETE FROM revisions WHERE key=? AND vector=?", (surplus.key, surplus.vector))

    def _fast_forward(self, item: ChangedDocument, known: ChangeVector, batch: _WriteBatch) -> bool:
        """Apply a version that simply follows the present one. Returns False for everything that needs `merge`."""
        if len(item.versions) != 1 or known.covers(item.versions[0].vector):
            return False
        version = item.versions[0]
        present = batch.find(item.key)
        vector, collection, state, exists, _ = present
        is_newer = vector != str(version.vector) and version.vector.covers(ChangeVector.parse(vector))
        if state != SINGLE or not is_newer:
            return False
        self.end += 1
        content = (version.modified_ms, version.collection, version.body, version.metadata)
        batch.put((item.key, self.end, str(version.vector), *content), is_new=present is _ABSENT)
        self._move_count(collection if exists else "", version.collection if version.body is not None else "")
        return True

    def _merge_document(self, item: ChangedDocument, known: ChangeVector, known_there: ChangeVector) -> bool:
        """Merge the versions of another replica with those here, and return whether the document has changed."""
        ours = self.versions_of(self._writer, item.key)
        result = merge(ours, item.versions, known, known_there)
        if result.is_change:
            self._put_merge(item.key, ours, result)
        elif result.is_news:  # only the other replica has to change
            self._log_again(item.key)
        return result.is_change

    def _log_again(self, key: str) -> None:
        """Put an unchanged document at the end of the log, so that followers get it once more."""
        self.end += 1
        self._writer.execute(
            "UPDATE documents SET sequence=?, is_news=1 WHERE partition=? AND key=?", (self.end, PARTITION, key)
        )
        self._writer.execute("INSERT INTO log VALUES(?, ?, ?)", (PARTITION, self.end, key))

    def _put_merge(self, key: str, ours: Versions, result: Merge) -> None:
        """Replace the versions of a document by those on which two replicas agree."""
        before = self._visible_version(ours)
        old_collection = before.collection if before else ""
        self._writer.execute("DELETE FROM versions WHERE partition=? AND key=?", (PARTITION, key))
        self.end += 1
        if not result.versions:  # it was deleted, and every replica has purged its tombstone
            self._put_row(key, Version(EMPTY, None, 0, old_collection), SINGLE, is_news=result.is_news)
        elif len(result.versions) == 1:
            self._put_row(key, result.versions[0], SINGLE, is_news=result.is_news)
        else:
            self._put_conflict(key, result.versions, is_news=result.is_news)
        after = self._visible_version(result.versions)
        self._move_count(old_collection, after.collection if after else "")

    def _visible_version(self, versions: Versions) -> Version | None:
        """Return the version that readers see; None if they see none."""
        found = resolve(versions, self.strategies).version if versions else None
        return found if found is not None and found.body is not None else None

    def _put_conflict(self, key: str, versions: Versions, *, is_news: bool) -> None:
        for version in versions:
            content = (version.modified_ms, version.collection, version.body, version.metadata)
            row = (PARTITION, key, str(version.vector), *content)
            self._writer.execute("INSERT INTO versions VALUES(?, ?, ?, ?, ?, ?, ?)", row)
        resolution = resolve(versions, self.strategies)
        self._put_row(key, _build_conflict_row(resolution, versions), _classify_conflict(resolution), is_news=is_news)

    def _put_row(self, key: str, version: Version, state: int, *, is_news: bool) -> None:
        vector = str(version.vector)
        modified = version.modified_ms
        row = (vector, modified, version.collection, version.body, version.metadata, state, is_news)
        self._writer.execute(_UPSERT, (PARTITION, key, self.end, *row))
        self._writer.execute("INSERT INTO log VALUES(?, ?, ?)", (PARTITION, self.end, key))

    def _archive_losers(self, key: str) -> None:
        """Store the versions of a conflict as revisions, because a write replaces them."""
        for version in self.versions_of(self._writer, key):
            self.end += 1
            self._put_revision(Revision(key, version, EMPTY.advance(self.log, self.end), "conflicted"), self.end)
        self._writer.execute("DELETE FROM versions WHERE partition=? AND key=?", (PARTITION, key))

    def _apply_revision(self, revision: Revision) -> None:
        if not self.seen.covers(revision.origin):
            self.end += 1
            self._put_revision(revision, self.end)

    def _put_revision(self, revision: Revision, sequence: int) -> None:
        version = revision.version
        origin = str(revision.origin)
        content = (version.modified_ms, version.collection, version.body)
        self._writer.execute(
            f"{_INSERT_REVISION} ON CONFLICT(key, modified, vector) "
            "DO UPDATE SET sequence=excluded.sequence, origin=excluded.origin, reason=excluded.reason "
            "WHERE excluded.reason = 'conflicted' AND reason = 'written'",
            (sequence, revision.key, str(version.vector), origin, *content, version.metadata, revision.reason),
        )
        self._remove_old_revisions(revision.key, self.retained_revisions(version.collection) or LOSERS_MAX)

    def _remove_old_revisions(self, key: str, retained: int) -> None:
        self._writer.execute(
            "DELETE FROM revisions WHERE sequence IN (SELECT sequence FROM revisions WHERE key=? "
            "ORDER BY modified DESC, vector DESC LIMIT -1 OFFSET ?)",
            (key, retained),
        )

    def _move_count(self, before: str, after: str) -> None:
        """Count a document in another collection. The name is empty where readers do not see the document."""
        if before != after:
            if before:
                self._counts[before] -= 1
            if after:
                self._counts[after] += 1

    def _save_state(self) -> None:
        self._set_meta("end", str(self.end))
        self._set_meta("seen", str(self.seen))
        self._set_meta("gaps", str(self.gaps))
        self._set_meta("unconfirmed", "" if self.unconfirmed is None else str(self.unconfirmed))
        if self._counts:
            self._writer.executemany(
                "INSERT INTO collections VALUES(?, ?) "
                "ON CONFLICT(name) DO UPDATE SET documents = documents + excluded.documents",
                [(name, change) for name, change in self._counts.items() if change],
            )
            self._counts.clear()

    def _set_meta(self, name: str, value: str) -> None:
        if self._meta[name] != value:
            self._meta[name] = value
            self._writer.execute("INSERT OR REPLACE INTO meta VALUES(?, ?)", (name, value))

    @property
    def writer(self) -> sqlite3.Connection:
        """The connection that writes. Use it inside a transaction only."""
        return self._writer

    # -- keeping the file small ----------------------------------------------------------------------------------------

    @property
    def is_copy(self) -> bool:
        """Whether the file began as a copy of another replica."""
        return "copied" in self._meta

    @property
    @_diagnose_damage
    def has_deletions(self) -> bool:
        """Whether the file has tombstones of deleted documents."""
        return self._reader.execute("SELECT 1 FROM documents WHERE body IS NULL AND state=0").fetchone() is not None

    def purge(self, others: Sequence[ChangeVector], *, before_ms: int) -> int:
        """Remove the tombstones that every other replica knows. Call it inside a transaction.

        Args:
            others: for each other replica of the database, every change that it knows.
            before_ms: the time before which the documents were deleted. Younger tombstones stay, for replicas that the
                record has just got and this one does not know yet.

        Returns:
            The number of removed tombstones.
        """
        tombstones = self._writer.execute(
            "SELECT key, vector, sequence FROM documents WHERE body IS NULL AND state=? AND modified<? "
            "ORDER BY sequence LIMIT ?",
            (SINGLE, before_ms, LOG_ROWS_AT_ONCE),
        ).fetchall()
        purged = ChangeVector.parse(self._meta["purged"])
        removed = []
        for key, vector, sequence in tombstones:
            deletion = ChangeVector.parse(vector).advance(self.log, sequence)
            if all(seen.covers(deletion) for seen in others):
                removed.append((PARTITION, key))
                purged = purged.merge(deletion)
        self._writer.executemany("DELETE FROM documents WHERE partition=? AND key=?", removed)
        self._set_meta("purged", str(purged))
        return len(removed)

    def check_disk(self) -> None:
        """Write something, to see whether the disk accepts changes again. Call it inside a transaction.

        Raises:
            DatabaseWriteError: the disk is almost full.
        """
        free = shutil.disk_usage(self.path.parent).free
        if free < FREE_BYTES_MIN:
            raise DatabaseWriteError(str(self.path), f"only {free:,} bytes are free")
        self._writer.execute("UPDATE meta SET value=value WHERE name='log'")

    def clean_log(self) -> bool:
        """Remove rows of the log whose documents have changed again since. Call it inside a transaction.

        Returns:
            Whether there is more to visit.
        """
        last = self._writer.execute(
            "SELECT max(sequence) FROM (SELECT sequence FROM log WHERE partition=? AND sequence>? "
            "ORDER BY sequence LIMIT ?)",
            (PARTITION, self._cleaned_to, LOG_ROWS_AT_ONCE),
        ).fetchone()[0]
        if last is None:
            self._cleaned_to = 0
            return False
        self._writer.execute(
            "DELETE FROM log WHERE partition=? AND sequence>? AND sequence<=? AND NOT EXISTS "
            "(SELECT 1 FROM documents d WHERE d.partition=log.partition AND d.key=log.key AND d.sequence=log.sequence)",
            (PARTITION, self._cleaned_to, last),
        )
        self._cleaned_to = last
        return True

    def resolve_again(self, keys: Sequence[str]) -> int:
        """Resolve stored conflicts with the present strategies. Call it inside a transaction.

        Returns:
            The number of documents whose visible content has changed.
        """
        changed = 0
        for key in keys:
            versions = self.versions_of(self._writer, key)
            if len(versions) < 2:
                continue
            resolution = resolve(versions, self.strategies)
            visible = _build_conflict_row(resolution, versions)
            state = _classify_conflict(resolution)
            old_body, old_collection, old_state = self._writer.execute(
                "SELECT body, collection, state FROM documents WHERE partition=? AND key=?", (PARTITION, key)
            ).fetchone()
            if visible.body != old_body or state != old_state:
                changed += 1
                self.end += 1
                self._put_row(key, visible, state, is_news=True)  # tables that follow the documents need it
                self._move_count(old_collection if old_body else "", visible.collection if visible.body else "")
        return changed

    # -- reading -------------------------------------------------------------------------------------------------------

    @_diagnose_damage
    def read(self, key: str, connection: sqlite3.Connection | None = None) -> StoredDocument | None:
        """Return a document; None if it does not exist or was deleted. This takes a few microseconds.

        Args:
            key: its id.
            connection: a snapshot to read from.
        """
        reader = connection or self._reader
        row = reader.execute(_READ, (PARTITION, key)).fetchone()
        if row is None:
            return None
        sequence, vector, modified, collection, body, metadata, state = row
        if state == CONFLICTED:
            versions = self.versions_of(reader, key)
            if len(versions) < 2:  # it was resolved between the two statements
                return self.read(key, connection)
            return StoredDocument(key, sequence, versions, resolve(versions, self.strategies))
        version = _read_version((vector, modified, collection, body, metadata))
        if not body:
            return None
        return StoredDocument(key, sequence, (version,), Resolution(version, version.vector))

    @_diagnose_damage
    def vector_of(self, key: str) -> ChangeVector:
        """Return what a new version of a document has to cover. A deleted one still has a vector."""
        row = self._reader.execute(
            "SELECT vector FROM documents WHERE partition=? AND key=?", (PARTITION, key)
        ).fetchone()
        return ChangeVector.parse(row[0] if row else "")

    @_diagnose_damage
    def find_receipt(self, id_: str) -> Receipt | None:
        """Return the receipt of the latest attempt of a write; None if this file has none."""
        receipts = find_receipts(self._reader, id_)
        return receipts[-1] if receipts else None

    def changes_after(self, number: int) -> int:
        """Return how many changes the log of this file has after a number."""
        return max(0, self.gaps.count(number, self.end))

    @_diagnose_damage
    def cursors(self) -> Mapping[str, int]:
        """Return the position in each other log up to which its changes are here."""
        return dict(self._reader.execute("SELECT log, sequence FROM cursors"))

    @_diagnose_damage
    def counts(self) -> Mapping[str, int]:
        """Return the number of documents in each collection."""
        return dict(self._reader.execute("SELECT name, documents FROM collections WHERE documents > 0 ORDER BY name"))

    @contextmanager
    def changes(self, cursors: Mapping[str, int], seen: ChangeVector) -> Iterator[Page]:
        """Read every change that a follower lacks, as of one moment.

        Args:
            cursors: the positions of the follower in all logs that it has read.
            seen: every change that the follower knows.

        Raises:
            OutdatedReplicaError: the follower lacks a deletion whose tombstone is gone here, or it knows changes that
                this file has lost. It has to copy everything.
        """
        with self.snapshot() as connection:
            yield self.changes_in(connection, cursors, seen)

    def changes_in(self, connection: sqlite3.Connection, cursors: Mapping[str, int], seen: ChangeVector) -> Page:
        """Return what `changes` yields, from a snapshot of the caller."""
        meta = dict(connection.execute("SELECT name, value FROM meta"))
        if not self.can_continue(seen, meta):
            raise OutdatedReplicaError
        end = int(meta["end"])
        known = ChangeVector.parse(meta["seen"]).advance(self.log, end)
        restarts = Restarts.parse(meta.get("restarts", ""))
        if self._has_reader_forked(cursors, seen, restarts, known):
            raise OutdatedReplicaError
        after = cursors.get(self.log, 0)
        base_end, base_seen = _parse_base(meta["base"])
        if after < base_end and seen.covers(base_seen):
            after = base_end  # this file began as a copy, and the follower knows everything in it
        return Page(self.log, end, known, self._read_items(connection, after, seen), restarts)

    def _has_reader_forked(
        self, cursors: Mapping[str, int], seen: ChangeVector, restarts: Restarts, known: ChangeVector
    ) -> bool:
        """Return whether a reader and this file know different changes under the same numbers.

        Replicas rename lost changes themselves. Any other reader would skip the new ones.
        """
        reader_restarts = Restarts.of_reader(cursors)
        if reader_restarts is None:
            return False
        read_here = self.log if cursors.get(self.log, 0) >= seen[self.log] else ""
        if restarts.forks(reader_restarts, seen, own=read_here):
            return True
        return bool(reader_restarts.forks(restarts, known, own=self.log))

    def known_in(self, connection: sqlite3.Connection) -> ChangeVector:
        """Return every change that a snapshot has."""
        meta = dict(connection.execute("SELECT name, value FROM meta WHERE name IN ('seen', 'end')"))
        return ChangeVector.parse(meta["seen"]).advance(self.log, int(meta["end"]))

    @staticmethod
    def restarts_in(connection: sqlite3.Connection) -> Restarts:
        """Return the restarts that a snapshot knows."""
        row = connection.execute("SELECT value FROM meta WHERE name='restarts'").fetchone()
        return Restarts.parse(row[0] if row else "")

    def can_continue(self, seen: ChangeVector, meta: Mapping[str, str]) -> bool:
        """Return whether a reader can continue after the changes that it knows, given `meta` of a snapshot.

        Otherwise, tombstones after them are purged, or some changes were made in a later state of this file,
        which was replaced by an older copy.
        """
        number = seen[self.log]
        is_lost = number > int(meta["end"]) or NumberGaps.parse(meta.get("gaps", "")).has(number)
        is_new_reader = len(seen) == 0
        return is_new_reader or (seen.covers(ChangeVector.parse(meta["purged"])) and not is_lost)

    def _read_items(self, connection: sqlite3.Connection, after: int, seen: ChangeVector) -> Iterator[Item]:
        for key, *columns, state, is_news in connection.execute(_CHANGES, (PARTITION, after)):
            if is_news or not seen.covers(ChangeVector.parse(columns[0])):
                yield ChangedDocument(key, self._versions_of_row(connection, key, columns, state))
        for key, vector, origin, *columns, reason in connection.execute(_NEW_REVISIONS, (after,)):
            if not seen.covers(ChangeVector.parse(origin)):
                yield Revision(key, _read_version((vector, *columns)), ChangeVector.parse(origin), reason)

    @_diagnose_damage
    def revisions(
        self,
        key: str,
        *,
        limit: int,
        offset: int = 0,
        without: Iterable[ChangeVector] = (),
        chars_max: int = 32 << 20,
        connection: sqlite3.Connection | None = None,
    ) -> list[Revision]:
        """Return the revisions of a document, the newest first.

        Args:
            key: the id of the document.
            limit: the number of revisions.
            offset: the number that is left out at the beginning.
            without: the vectors of revisions that are neither returned nor counted.
            chars_max: the size of all bodies after which the list ends early.
            connection: a snapshot to read from.
        """
        found: list[Revision] = []
        rows = (connection or self._reader).execute(_REVISIONS_OF, (key, write([*map(str, without)]), limit, offset))
        chars = 0
        for stored_key, vector, origin, *columns, reason in rows:
            version = _read_version((vector, *columns))
            found.append(Revision(stored_key, version, ChangeVector.parse(origin), reason))
            chars += len(version.body or "")
            if chars >= chars_max:
                break
        return found

    @_diagnose_damage
    def conflicted(self, *, after: str = "", limit: int, is_open: bool = False) -> list[str]:
        """Return the ids of documents with several versions, in their order.

        Args:
            after: the last id of the page before.
            limit: the number of ids.
            is_open: whether to leave out those that need no decision.
        """
        rows = self._reader.execute(
            f"SELECT key FROM documents WHERE state={CONFLICTED} AND key>:after AND (body IS NULL OR NOT :is_open) "  # noqa: S608
            f"UNION ALL SELECT key FROM documents WHERE body IS NULL AND state={DELETED} AND key>:after "
            "AND NOT :is_open ORDER BY key LIMIT :limit",
            {"after": after, "is_open": is_open, "limit": limit},
        )
        return [key for (key,) in rows]

    def copy_to(self, path: Path) -> None:
        """Write a copy of the whole file as of one moment, for a new replica. Writers do not wait for it."""
        with self.snapshot() as source:
            copy_snapshot(source, path)

    @contextmanager
    def snapshot(self) -> Iterator[sqlite3.Connection]:
        """Return a connection that reads the file as of one moment, for any thread. It cannot write."""
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = self.connect()
            connection.execute("PRAGMA query_only=ON")
        try:
            connection.execute("BEGIN")
            yield connection
            connection.execute("COMMIT")
        except BaseException as error:
            connection.close()
            self.soundness.diagnose(error)
            raise
        if self.is_closed or len(self._idle) >= IDLE_MAX:
            connection.close()
        else:
            self._idle.append(connection)

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        self.is_closed = True
        for connection in (self._reader, *self._idle, self._writer):  # the last one writes the log into the file
            connection.close()

    def versions_of(self, connection: sqlite3.Connection, key: str) -> Versions:
        """Return the version of a document, also of a deleted one, or all versions of a conflict."""
        row = connection.execute(
            "SELECT vector, modified, collection, body, metadata, state FROM documents WHERE partition=? AND key=?",
            (PARTITION, key),
        ).fetchone()
        if row is None or not row[0]:
            return ()
        *columns, state = row
        if state == SINGLE:
            return (_read_version(columns),)
        rows = connection.execute(
            "SELECT vector, modified, collection, body, metadata FROM versions WHERE partition=? AND key=? "
            "ORDER BY vector",
            (PARTITION, key),
        )
        return tuple(map(_read_version, rows))

    def versions_in(self, connection: sqlite3.Connection, rows: Iterable[int]) -> Iterator[tuple[str, Versions]]:
        """Yield the id and the versions of many documents, see `versions_of`.

        Args:
            connection: a snapshot to read from.
            rows: the column `id` of each document.
        """
        remaining = iter(rows)
        while ids := list(islice(remaining, ITEMS_AT_ONCE)):
            for key, *columns, state in connection.execute(_VERSIONS_OF, (json.dumps(ids),)):
                yield key, self._versions_of_row(connection, key, columns, state)

    def _versions_of_row(
        self, connection: sqlite3.Connection, key: str, columns: Sequence[object], state: int
    ) -> Versions:
        """Return `versions_of` for a row that was read already. Only a conflict needs further statements."""
        if state != SINGLE:
            return self.versions_of(connection, key)
        vector = columns[0]
        return (_read_version(columns),) if vector else ()

    @_diagnose_damage
    def connect(self) -> sqlite3.Connection:
        """Open a connection of its own, for any thread."""
        self.soundness.report(find_loss(self.path))
        return connect(self.path, is_durable=self._is_durable)

    def _check_format(self) -> None:
        found = int(self._meta.get("format", 0))
        if found != FORMAT:
            raise DatabaseFileError(
                str(self.path), f"it has format {found}, and this program knows {FORMAT}. Start a newer app-framework"
            )

    def __repr__(self) -> str:
        return f"<DatabaseFile {self.path} at {self.end}>"


class _WriteBatch:
    """Reads the present rows of some documents with one statement, and writes the new ones together.

    Args:
        writer: the connection that writes.
        keys: the ids of the documents.
    """

    def __init__(self, writer: sqlite3.Connection, keys: Sequence[str]) -> None:
        self._writer = writer
        self._is_read = len(keys) > 1  # a single document is read faster by its key
        self._rows: dict[str, _Present] = {}
        if self._is_read:
            for key, *columns in writer.execute(_PRESENT_OF, (json.dumps(keys), PARTITION)):
                self._rows[key] = columns
        self._new: list[_Row] = []
        self._changed: list[_Row] = []
        self._log: list[tuple[int, int, str]] = []
        self._written: set[str] = set()

    def find(self, key: str) -> _Present:
        """Return the vector, collection, state, existence and metadata of a document, `_ABSENT` without a row."""
        if key in self._written:
            self.flush()
        elif self._is_read:
            return self._rows.get(key, _ABSENT)
        return self._writer.execute(_PRESENT, (PARTITION, key)).fetchone() or _ABSENT

    def put(self, row: tuple[str, int, str, int, str, str | None, str], *, is_new: bool) -> None:
        """Write a row with the next `flush`.

        Args:
            row: id, number of the change, vector, time, collection, body and metadata.
            is_new: whether the document has no row.
        """
        key, sequence = row[:2]
        self._written.add(key)
        if is_new:
            self._new.append(row)
        else:
            self._changed.append((PARTITION, *row, SINGLE, False))
        self._log.append((PARTITION, sequence, key))

    def release(self, key: str) -> None:
        """Write the rows, and read a document again if it comes once more, because the caller writes it directly."""
        self._written.add(key)
        self.flush()

    def flush(self) -> None:
        """Write the rows."""
        if self._log:
            self._writer.executemany(_INSERT, self._new)
            self._writer.executemany(_UPSERT, self._changed)
            self._writer.executemany("INSERT INTO log VALUES(?, ?, ?)", self._log)
            self._new.clear()
            self._changed.clear()
            self._log.clear()


def _split_items(items: Iterable[Item]) -> Iterator[list[Item]]:
    """Yield the items of a page in parts that fit into memory."""
    part: list[Item] = []
    chars = 0
    for item in items:
        part.append(item)
        versions = (item.version,) if isinstance(item, Revision) else item.versions
        chars += sum(len(version.body or "") for version in versions)
        if len(part) >= ITEMS_AT_ONCE or chars >= CHARS_AT_ONCE:
            yield part
            part = []
            chars = 0
    if part:
        yield part


def copy_snapshot(source: sqlite3.Connection, path: Path) -> None:
    """Write everything that a snapshot reads into a new file."""
    with closing(sqlite3.connect(path, isolation_level=None)) as target:
        source.execute("SELECT 1 FROM meta").fetchone()  # the snapshot begins with the first read
        source.backup(target)
        target.execute("PRAGMA journal_mode=DELETE")  # one file, without a second one beside it


def check_content(connection: sqlite3.Connection) -> str:
    """Return the damage in the documents and attachments of a file; empty without any."""
    for table in ("documents", "versions", "revisions"):
        if damage := check_json_text(connection, table, "coalesce(body, '') || metadata"):
            return damage
    parts = connection.execute(
        "SELECT a.hash, p.content FROM attachments a CROSS JOIN attachment_parts p ON p.attachment = a.id "
        "WHERE a.hash IS NOT NULL ORDER BY a.id, p.number"
    )
    for expected, rows in groupby(parts, key=lambda row: row[0]):
        found = hashlib.sha256()
        for _, part in rows:
            found.update(part)
        if found.hexdigest() != expected:
            return describe_corruption("an attachment has other bytes than it had")
    return ""


def new_key(prefix: str, log: str, number: int) -> str:
    """Return the key of a document that was written with a key ending in ``/``, given the number of that change.

    No other node creates the same key, because it contains the tag of this one.

    >>> new_key("users/", "A-x1", 7)
    'users/7-A'
    """
    return f"{prefix}{number}-{log.partition('-')[0]}"


def new_log_id(tag: str) -> str:
    """Return the id of a new log. It contains the tag of the node that creates the file."""
    return f"{tag}-{''.join(secrets.choice(_FILE_ID_LETTERS) for _ in range(10))}"


def _rename_changes(connection: sqlite3.Connection, former: str, known: int, log: str) -> None:
    """Give changes of a former log, whose numbers may have been used twice, the id of a new log."""

    def renamed(text: str) -> str:
        return str(ChangeVector.parse(text).renamed(former, log, after=known))

    connection.create_function("renamed", 1, renamed, deterministic=True)
    for table, columns in (("documents", ["vector"]), ("versions", ["vector"]), ("revisions", ["vector", "origin"])):
        for column in columns:
            connection.execute(f"UPDATE {table} SET {column} = renamed({column}) WHERE {column} != renamed({column})")  # noqa: S608 (constants)


def _parse_base(text: str) -> tuple[int, ChangeVector]:
    """Return the last number and the known changes of the copy with which a file began; 0 and none for a new file."""
    end, _, seen = text.partition(" ")
    return int(end), ChangeVector.parse(seen)


def _build_conflict_row(conflict: Resolution, versions: Versions) -> Version:
    """Return the content of the row for several versions: the winner, or no body while the conflict is open."""
    return conflict.version or Version(conflict.vector, None, versions[-1].modified_ms, collection_of(versions))


def _classify_conflict(conflict: Resolution) -> int:
    """Return the state of a document with several versions."""
    return DELETED if conflict.version is not None and conflict.version.body is None else CONFLICTED


def _read_version(columns: Sequence[object]) -> Version:
    vector, modified, collection, body, metadata = columns
    return Version(
        ChangeVector.parse(str(vector)),
        None if body is None else refuse_zeros(str(body)),
        int(str(modified)),
        str(collection),
        str(metadata),
    )


def _check_same_documents(changes: Sequence[Change], receipt: Receipt) -> None:
    """Refuse a write that has the id of a write of other documents, because it would seem to be stored."""
    is_same = len(changes) == len(receipt.versions) and all(
        version.key.startswith(change.key) if change.is_numbered else version.key == change.key
        for change, version in zip(changes, receipt.versions, strict=True)
    )
    if not is_same:
        raise InvalidDocumentError("a write of other documents has had this X-Write-Id; give each write a new one")


def _check_expected(change: Change, found: str) -> None:
    """Refuse a change that was made for another version of the document.

    Raises:
        DocumentExistsError: the document to be created exists.
        ConcurrencyError: the document has another vector.
    """
    if change.is_new and found:
        raise DocumentExistsError(change.key)
    if change.expected is not None and change.expected != ChangeVector.parse(found):
        raise ConcurrencyError(change.key, str(change.expected), found)
