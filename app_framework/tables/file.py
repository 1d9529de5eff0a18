"""SQLite file with one node's replicas of a keyed table: the rows of all partitions, and the state of each replica.

One file for all partitions, because each further file would need a commit of its own.
"""

from __future__ import annotations

import json
import logging
import secrets
import sqlite3
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from app_framework._internal.files.damage import check_json_text, find_loss, quarantine, refuse_zeros
from app_framework._internal.files.disk import with_free_space
from app_framework._internal.text.json_text import parse
from app_framework.cluster.membership.conflicts import conflicts_folder, keep_conflicts
from app_framework.storage.errors import DatabaseFileError, DatabaseWriteError
from app_framework.storage.file_sentinel import FileSentinel, new_text
from app_framework.storage.free_space import SHORT_LOG, release_space
from app_framework.storage.soundness import Soundness
from app_framework.storage.sqlite_files import connect, create_file
from app_framework.storage.upgrades import add_expiring, make_shrinkable
from app_framework.tables.log import RECENT_MAX, SCHEMA, ChangeLog
from app_framework.tables.operations import REQUEST_PREFIX, EntryRow
from app_framework.tables.partition import PartitionRecord, PartitionState, Row

_logger = logging.getLogger(__name__)

FORMAT = 1

_SCHEMA = """
CREATE TABLE meta(name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE rows(
    partition INTEGER NOT NULL, key TEXT NOT NULL,
    sequence INTEGER NOT NULL,                       -- number of the last change, which the owner gave
    value TEXT,                                      -- NULL for a tombstone
    UNIQUE(partition, key));
CREATE INDEX removed_rows ON rows(partition, sequence) WHERE value IS NULL;
CREATE TABLE partitions(number INTEGER PRIMARY KEY, state TEXT NOT NULL);
"""
_EXPIRING = """
CREATE TABLE IF NOT EXISTS expiring(                 -- entries with an expiry, and outdated rows of removed ones
    partition INTEGER NOT NULL, key TEXT NOT NULL, sequence INTEGER NOT NULL, expires INTEGER NOT NULL,
    PRIMARY KEY(partition, key)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS expiring_soon ON expiring(expires);
"""
_GET = "SELECT sequence, value FROM rows WHERE partition=? AND key=?"
_PUT = (
    "INSERT INTO rows VALUES(?, ?, ?, ?) "
    "ON CONFLICT(partition, key) DO UPDATE SET sequence=excluded.sequence, value=excluded.value"
)
_EXPIRES = "INSERT OR REPLACE INTO expiring VALUES(?, ?, ?, ?)"


class TableFile:
    """The file of a table on one node. One thread may write at a time.

    Args:
        path: the file, which is created if it does not exist.
        is_durable: whether a transaction waits for the disk.
        recent_max: see `ChangeLog`.

    Raises:
        DatabaseFileError: the file cannot be opened, or was written by a newer version of this program.
        DamagedFileError: the file is damaged. Any method may find that out.
    """

    def __init__(self, path: Path, *, is_durable: bool = True, recent_max: int = RECENT_MAX) -> None:
        self.path = path
        self.is_untidy = False
        """Whether `tidy` has more to do."""
        self._is_durable = is_durable
        self._saved: dict[int, tuple[int | None, PartitionState]] = {}
        self.soundness = Soundness(path, lambda connection: check_json_text(connection, "rows", "value"))
        if path.exists():
            self.soundness.check_before_use()
        else:
            quarantine(path, path.parent)  # a new file must not get the log of a lost one
            first = {"format": str(FORMAT), "id": secrets.token_hex(8)}
            create_file(path, _SCHEMA + _EXPIRING, first, is_durable=True)
        try:
            with ExitStack() as opened:
                self._writer = opened.enter_context(closing(self._connect()))
                meta = dict(self._writer.execute("SELECT name, value FROM meta"))
                if int(meta["format"]) != FORMAT:
                    reason = f"it has format {meta['format']}, and this program knows {FORMAT}"
                    raise DatabaseFileError(str(path), reason)
                self._writer.execute(SHORT_LOG)
                make_shrinkable(self._writer)
                add_expiring(self._writer, _EXPIRING)
                self._writer.executescript(f"BEGIN;{SCHEMA};COMMIT")
                self.log = ChangeLog(self._writer, recent_max=recent_max)
                self.states()  # damage in them is found before there are replicas
                self._reader = self._connect()
                opened.pop_all()
        except sqlite3.Error as error:
            self.soundness.diagnose(error)
            raise DatabaseFileError(str(path), str(error)) from error
        self.id = meta["id"]
        """The id of this file. A file that is made anew has another one."""
        self.numbers_after = time.time_ns() // 1_000 if "mark" in meta else 0
        """The number after which new changes come at least, see `number_gaps`. A new file begins with 1."""
        self._sentinel = FileSentinel(path, is_durable=is_durable)
        self.is_restored = "mark" in meta and not self._sentinel.accepts(meta["mark"])
        """Whether this is an older copy of the file, which lacks changes that it had acknowledged."""
        if not self.is_restored:
            self.renew_sentinel(meta.get("mark", ""))

    def renew_sentinel(self, former: str) -> None:
        """Give the file and its sentinel a new text, so that copies which were made before are recognised."""
        text = new_text()
        self._sentinel.write([former, text])
        self._writer.execute("INSERT OR REPLACE INTO meta VALUES('mark', ?)", (text,))
        self._sentinel.write([text])

    def remove_mark(self) -> None:
        """Treat this file as a new one at its next opening. Call it inside a transaction."""
        self._writer.execute("DELETE FROM meta WHERE name='mark'")

    def mark_as_older(self) -> None:
        """Treat this file as an older copy from the next start on."""
        self._sentinel.remove()

    def begin_again(self, id_: str, retained: Mapping[int, PartitionRecord]) -> None:
        """Make an older copy of the file a new one, which copies its rows from other nodes.

        Its own rows stay until their owners have compared them, because the disks of those may be older still.

        Args:
            id_: the new id.
            retained: the records of the partitions that have no other active replica, so that they go on from here.
        """
        states = self.states()
        with self.transaction():
            self.id = id_
            self._writer.execute("UPDATE meta SET value=? WHERE name='id'", (id_,))
            for number in states.keys() - retained.keys():
                self.save(number, replace(states[number], admitted=(), is_older=True))
            for number, record in retained.items():
                if (state := states.get(number)) is None or not state.is_whole:  # half a copy is no state to go on from
                    state, rows = PartitionState(), self.rows(number)
                    rows.quarantine(rows.after(0, -1))
                    rows.clear()
                self.save(number, state.restored(record))
        self.is_restored = False
        self.renew_sentinel("")

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Write everything inside at once or, after an exception, not at all.

        Raises:
            DatabaseWriteError: the disk does not accept the changes.
        """
        try:
            self._writer.execute("BEGIN IMMEDIATE")
            yield
            self.log.flush()
            self._writer.execute("COMMIT")
        except BaseException as error:
            if self._writer.in_transaction:
                self._writer.execute("ROLLBACK")
            self.soundness.diagnose(error)
            self._saved.clear()
            self.log.read_again()
            if isinstance(error, sqlite3.OperationalError):
                raise DatabaseWriteError(str(self.path), with_free_space(error, self.path)) from None
            raise

    def tidy(self) -> None:
        """Remove outdated rows of the log, and unused space. Call it in every transaction."""
        self.log.tidy()
        self.is_untidy = release_space(self._writer) or self.log.is_untidy

    def states(self) -> dict[int, PartitionState]:
        """Return the stored state of each replica."""
        found = {}
        for number, text in self._writer.execute("SELECT number, state FROM partitions").fetchall():
            stored = json.loads(text)
            if (end := stored["end"]) is None:
                stored["end"] = self.log.last(number)
            found[number] = state = PartitionState.from_json(stored)
            self._saved[number] = end, replace(state, epochs=[*state.epochs])  # so reads need no space on the disk
        return found

    def save(self, number: int, state: PartitionState) -> None:
        """Store the state of a replica, if it has changed. Call it inside a transaction.

        Most transactions only add rows, and then the last row of the log shows how far the partition is.
        """
        end = None if state.end == self.log.last(number) else state.end
        saved = self._saved.get(number)
        if saved is not None and end == saved[0] and not state.has_changed_since(saved[1]):
            return
        text = json.dumps(state.as_json() | {"end": end}, separators=(",", ":"))
        self._writer.execute("INSERT OR REPLACE INTO partitions VALUES(?, ?)", (number, text))
        self._saved[number] = end, replace(state, epochs=[*state.epochs])

    def rows(self, number: int) -> PartitionRows:
        """Return the rows of a partition, for the replica that writes them."""
        return PartitionRows(self._writer, number, self.log, self._quarantine)

    def _quarantine(self, rows: Iterable[Row]) -> None:
        """Keep entries for people, because others replace them."""
        table = self.path.stem.rpartition("-")[0]
        entries = [
            {"table": table, "key": row.key, "entry": row.value and parse(row.value)}
            for row in rows
            if not row.key.startswith(REQUEST_PREFIX)
        ]
        if entries:
            path = keep_conflicts(conflicts_folder(self.path.parent.parent), f"table-{table}", entries)
            _logger.warning(
                "table %r went on without changes that this node has; the %d values that lost are kept in %s",
                table, len(entries), path,
            )  # fmt: skip

    def read(self, number: int, key: str) -> Row | None:
        """Return a row as the last transaction left it. This takes a few microseconds."""
        try:
            row = self._reader.execute(_GET, (number, key)).fetchone()
            return _read_row(key, *row) if row else None
        except sqlite3.DatabaseError as error:
            self.soundness.diagnose(error)
            raise

    def scan(
        self, choose_partitions: Callable[[], Sequence[int]], *, prefix: str, tag: str, now_ms: int, limit: int
    ) -> tuple[Sequence[int], list[tuple[str, int]]]:
        """Return some partitions, and the keys and numbers of their entries by key. Call it in a thread.

        Args:
            choose_partitions: returns the partitions. It is called when the moment of the list is fixed.
            prefix: the beginning of the keys.
            tag: a tag that the entries have; empty for all.
            now_ms: the present time, which decides what has expired.
            limit: the largest number of entries.
        """
        with self.snapshot() as connection:
            connection.execute("SELECT count(*) FROM meta").fetchone()  # the first read fixes the snapshot, not BEGIN
            partitions = choose_partitions()
            rows = connection.execute(  # no text in UTF-8 has the byte FF
                "SELECT key, sequence FROM rows r WHERE value IS NOT NULL AND key>=? AND key<(? || x'ff') "
                "AND substr(key, 1, 1)<>? AND partition IN (SELECT value FROM json_each(?)) AND NOT EXISTS "
                "(SELECT 1 FROM expiring e WHERE e.partition=r.partition AND e.key=r.key AND e.sequence=r.sequence "
                " AND e.expires<=?) "
                "AND (?='' OR EXISTS (SELECT 1 FROM json_each(r.value, '$.tags') t WHERE t.value=?)) "
                "ORDER BY key LIMIT ?",
                (prefix, prefix, REQUEST_PREFIX, json.dumps(partitions), now_ms, tag, tag, limit),
            )
            return partitions, [(key, sequence) for key, sequence in rows]

    def size(self) -> tuple[int, int]:
        """Return the number of entries in the file, copies of other nodes' entries included, and its bytes."""
        with self.snapshot() as connection:
            rows, tombstones, requests = connection.execute(
                "SELECT (SELECT count(*) FROM rows), "
                "(SELECT count(*) FROM rows INDEXED BY removed_rows WHERE value IS NULL), "
                "(SELECT count(*) FROM partitions p JOIN rows r ON r.partition=p.number AND r.key>=? AND r.key<?)",
                (REQUEST_PREFIX, chr(ord(REQUEST_PREFIX) + 1)),
            ).fetchone()
            (pages,) = connection.execute("PRAGMA page_count").fetchone()
            (page_bytes,) = connection.execute("PRAGMA page_size").fetchone()
            return max(0, rows - tombstones - requests), pages * page_bytes

    def has_expired(self, now_ms: int) -> bool:
        """Return whether `expired` may find something. This takes a few microseconds."""
        return bool(self._reader.execute("SELECT 1 FROM expiring WHERE expires<=? LIMIT 1", (now_ms,)).fetchall())

    def expired(self, partitions: Sequence[int], now_ms: int, limit: int) -> list[tuple[int, str]]:
        """Return partition and key of expired entries. Call it in a thread."""
        with self.snapshot() as connection:
            rows = connection.execute(
                "SELECT e.partition, e.key FROM expiring e JOIN rows r USING(partition, key) "
                "WHERE r.sequence=e.sequence AND e.expires<=? AND e.partition IN (SELECT value FROM json_each(?)) "
                "LIMIT ?",
                (now_ms, json.dumps(partitions), limit),
            )
            return [(partition, key) for partition, key in rows]

    @contextmanager
    def snapshot(self) -> Iterator[sqlite3.Connection]:
        """Return a connection that reads the file as of one moment, for any thread."""
        try:
            with closing(self._connect()) as connection:
                connection.execute("PRAGMA query_only=ON")
                connection.execute("BEGIN")
                yield connection
        except sqlite3.DatabaseError as error:
            self.soundness.diagnose(error)
            raise

    def close(self) -> None:
        """Close the file."""
        self._reader.close()
        self._writer.close()

    def _connect(self) -> sqlite3.Connection:
        self.soundness.report(find_loss(self.path))
        return connect(self.path, is_durable=self._is_durable)


class PartitionRows:
    """The rows of one partition; see `app_framework.tables.partition.Rows`."""

    def __init__(
        self, connection: sqlite3.Connection, number: int, log: ChangeLog, quarantine: Callable[[Iterable[Row]], None]
    ) -> None:
        self._connection = connection
        self._number = number
        self._log = log
        self.quarantine = quarantine
        """Keeps rows for people, because others with their keys replace them."""

    def get(self, key: str) -> Row | None:
        """Return a row, or its tombstone."""
        row = self._connection.execute(_GET, (self._number, key)).fetchone()
        return _read_row(key, *row) if row else None

    def put(self, rows: Iterable[Row]) -> None:
        """Write rows with their numbers."""
        number = self._number
        run = self._connection.execute
        for key, sequence, value in rows:
            run(_PUT, (number, key, sequence, value))
            self._log.add(number, sequence, key)
            if value is not None and '"expires":' in value and (expires_ms := EntryRow(value).expires_ms) is not None:
                run(_EXPIRES, (number, key, sequence, expires_ms))

    def after(self, sequence: int, limit: int) -> Iterator[Row]:
        """Return the rows with larger numbers, in their order."""
        return (_read_row(*row) for row in self._log.after(self._number, sequence, limit))

    def page(self, after_key: str, limit: int) -> Iterator[Row]:
        """Return the rows with larger keys, in their order."""
        rows = self._connection.execute(
            "SELECT key, sequence, value FROM rows WHERE partition=? AND key>? ORDER BY key LIMIT ?",
            (self._number, after_key, limit),
        )
        return (_read_row(*row) for row in rows)

    def keys(self, after_key: str, limit: int) -> list[str]:
        """Return the larger keys of rows that are not removed, in their order."""
        rows = self._connection.execute(
            "SELECT key FROM rows WHERE partition=? AND key>? AND value IS NOT NULL ORDER BY key LIMIT ?",
            (self._number, after_key, limit),
        )
        return [key for (key,) in rows]

    def top(self) -> int:
        """Return the largest number of a row; 0 without rows."""
        return self._log.top(self._number)

    def drop(self, keys: Iterable[str]) -> None:
        """Remove rows without leaving tombstones."""
        self._connection.executemany(
            "DELETE FROM rows WHERE partition=? AND key=?", [(self._number, key) for key in keys]
        )

    def drop_tombstones(self, until: int) -> int:
        """Remove the tombstones with numbers up to this one. Return the largest of them; 0 for none."""
        until_there = (self._number, until)
        (last,) = self._connection.execute(
            "SELECT max(sequence) FROM rows INDEXED BY removed_rows "
            "WHERE partition=? AND value IS NULL AND sequence<=?",
            until_there,
        ).fetchone()
        if last is not None:
            self._connection.execute(
                "DELETE FROM rows WHERE partition=? AND value IS NULL AND sequence<=?", until_there
            )
            self._connection.execute(
                "DELETE FROM expiring WHERE partition=? AND NOT EXISTS (SELECT 1 FROM rows r "
                "WHERE r.partition=expiring.partition AND r.key=expiring.key AND r.sequence=expiring.sequence)",
                (self._number,),
            )
        return last or 0

    def clear(self) -> None:
        """Remove everything."""
        self._connection.execute("DELETE FROM rows WHERE partition=?", (self._number,))
        self._log.clear(self._number)


def _read_row(key: str, sequence: int, value: str | None) -> Row:
    return Row(key, sequence, value and refuse_zeros(value))
