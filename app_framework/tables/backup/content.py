"""Content of backups of keyed tables: their entries, or the changes after the positions of the backup before."""

from __future__ import annotations

import asyncio
import sqlite3
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing, closing
from dataclasses import asdict, astuple
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from app_framework._internal.system.durability import set_synchronous
from app_framework.backup.errors import DamagedBackupError, InvalidPositionError, RestoreTargetError
from app_framework.backup.positions import Number, Text, check_position
from app_framework.backup.source import BackupContent
from app_framework.errors import ServiceUnavailableError
from app_framework.storage.errors import DatabaseExistsError
from app_framework.tables.errors import EntryValueError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import REQUEST_PREFIX, RESTORING, EntryRow, encoded
from app_framework.tables.partition import FeedPosition, Row
from app_framework.tables.record import TableSettings

ROWS_AT_ONCE = 10_000
CHARS_AT_ONCE = 16 << 20
WRITE_TIMEOUT_S = 60.0

_SCHEMA = "CREATE TABLE entries(key TEXT PRIMARY KEY, entry TEXT) WITHOUT ROWID"
_PUT = "INSERT INTO entries VALUES(?, ?) ON CONFLICT(key) DO UPDATE SET entry = excluded.entry"


class _Position(BaseModel):
    id: Text
    positions: list[tuple[Number, Number, Number, Number, Text] | tuple[Number, Number, Number, Number]]


async def write_entries(
    tables: KeyedTables, name: str, before: Mapping[str, Any] | None, path: Path, *, stall_s: float | None = None
) -> BackupContent:
    """Write a backup of a table into a file.

    Args:
        tables: the keyed tables of the cluster.
        name: the name of the table.
        before: the position of the backup before; None for a full one.
        path: the new file.
        stall_s: the longest wait for the next entries, which ends with `TimeoutError`; None for that of the table.
    """
    record = tables.record(name)
    positions: dict[int, FeedPosition] = {}
    if before is not None:
        check_position(before, _Position)
    if before is not None and before["id"] == record.id:
        positions = {number: FeedPosition(*numbers) for number, *numbers in before["positions"]}
        if not all(0 <= number < record.settings.partitions for number in positions):
            raise InvalidPositionError("positions")
    is_incremental = bool(positions)
    with closing(sqlite3.connect(path, isolation_level=None, check_same_thread=False)) as connection:
        set_synchronous(connection, "OFF")
        connection.execute(_SCHEMA)
        connection.execute("BEGIN")
        async with aclosing(tables.read_all(name, positions)) as changes:
            while (found := await asyncio.wait_for(anext(changes, None), stall_s)) is not None:
                if is_incremental and any(partition_changes.begins_again for partition_changes in found.values()):
                    break  # the tombstones are gone
                await asyncio.to_thread(
                    _store, connection, [row for partition_changes in found.values() for row in partition_changes.rows]
                )
                positions |= {number: partition_changes.position for number, partition_changes in found.items()}
            else:
                connection.execute("COMMIT")
                (count,) = connection.execute("SELECT count(entry) FROM entries").fetchone()
                (changed,) = connection.execute("SELECT count(*) FROM entries").fetchone()
                counts = {"changed": changed} if is_incremental else {"entries": count}
                listed = [(number, *astuple(position)) for number, position in sorted(positions.items())]
                return BackupContent(
                    {"id": record.id, "positions": listed},
                    {**counts, "settings": asdict(record.settings)},
                    is_incremental=is_incremental,
                    is_empty=is_incremental and not changed,
                )
    await asyncio.to_thread(path.unlink)
    return await write_entries(tables, name, None, path, stall_s=stall_s)


async def read_entries(tables: KeyedTables, name: str, files: Sequence[Path], settings: Mapping[str, Any]) -> None:
    """Create a table, or fill an empty one, from backups. Entries that users write meanwhile stay.

    Args:
        tables: the keyed tables of the cluster.
        name: the name of the table.
        files: the file of a full backup, which is changed, and those of the incremental ones after it.
        settings: the settings for a new table.

    Raises:
        DatabaseExistsError: the table has entries.
        RestoreTargetError: an entry does not fit into the empty table. Nothing was written.
        sqlite3.DatabaseError: a file is not the file of a backup.
    """
    await asyncio.to_thread(merge_entries, files)
    if not await is_free(tables, name):
        raise DatabaseExistsError(name)
    if name not in tables.records:
        await tables.create(name, TableSettings(**settings))
    elif tables.record(name).settings.columns != settings.get("columns", {}):
        await asyncio.to_thread(_check_entries, tables, name, files[0])
    mark = {"do": "put", "key": RESTORING, "value": "true"}
    (marked,) = await tables.run(name, [mark], timeout_s=WRITE_TIMEOUT_S)
    # After an interruption, the entries of the former attempt are replaced. They may be from another backup.
    do = "insert" if marked["before"] is None else "put"
    record = tables.record(name)
    with closing(sqlite3.connect(files[0], check_same_thread=False)) as connection:
        rows = iter(connection.execute("SELECT key, entry FROM entries WHERE entry IS NOT NULL"))
        while batch := await asyncio.to_thread(_take_rows, rows):
            by_partition: defaultdict[int, list[dict[str, Any]]] = defaultdict(list)
            for key, text in batch:
                by_partition[record.partition_of(key)].append(_operation(do, key, EntryRow(text)))
            await asyncio.gather(*(_write(tables, name, operations) for operations in by_partition.values()))
    await tables.run(name, [{"do": "remove", "key": RESTORING}], timeout_s=WRITE_TIMEOUT_S)


def _check_entries(tables: KeyedTables, name: str, path: Path) -> None:
    """Check that all entries fit into a table, before the first one is written."""
    with closing(sqlite3.connect(path)) as connection:
        for key, text in connection.execute("SELECT key, entry FROM entries WHERE entry IS NOT NULL"):
            try:
                tables.check_value(tables.record(name), _operation("put", key, EntryRow(text)))
            except EntryValueError as error:
                raise RestoreTargetError(name, str(error)) from None


async def is_free(tables: KeyedTables, name: str) -> bool:
    """Return whether a table can be restored: it does not exist, has no entries, or its restore was interrupted.

    Raises:
        ServiceUnavailableError: some of its nodes do not respond.
    """
    if name not in tables.records:
        return True
    keys, missing = await tables.keys(name, limit=1, everywhere=True)
    if missing:
        raise ServiceUnavailableError(f"no response from {', '.join(missing)}, so table {name!r} may have entries")
    if not keys:
        return True
    (found,) = await tables.run(name, [{"do": "get", "key": RESTORING}])
    return found["entry"] is not None


def merge_entries(files: Sequence[Path]) -> int:
    """Add the changes of incremental backups to the file of the full one, and return its number of entries."""
    with closing(sqlite3.connect(files[0], isolation_level=None)) as connection:
        for file in files[1:]:
            connection.execute("ATTACH ? AS changes", (str(file),))
            connection.execute(
                "INSERT INTO main.entries SELECT key, entry FROM changes.entries WHERE true "
                "ON CONFLICT(key) DO UPDATE SET entry = excluded.entry"
            )
            connection.execute("DETACH changes")
        (count,) = connection.execute("SELECT count(entry) FROM entries").fetchone()
        return int(count)


def _store(connection: sqlite3.Connection, rows: Sequence[Row]) -> None:
    connection.executemany(_PUT, [(row.key, row.value) for row in rows if not row.key.startswith(REQUEST_PREFIX)])


def _take_rows(rows: Iterator[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the next rows, not more than fit into memory."""
    found: list[tuple[str, str]] = []
    size = 0
    for row in rows:
        found.append(row)
        size += len(row[1])
        if len(found) >= ROWS_AT_ONCE or size >= CHARS_AT_ONCE:
            break
    return found


async def _write(tables: KeyedTables, name: str, operations: list[dict[str, Any]]) -> None:
    """Write entries of one partition. Those that exist are left out if they are only to be inserted."""
    while operations:
        result = await tables.run(name, operations, timeout_s=WRITE_TIMEOUT_S)
        if not isinstance(result, Mapping):
            return
        if result["code"] != "ALREADY_EXISTS":
            raise DamagedBackupError(f"tables/{name}", str(result["detail"]))
        del operations[result["at"]]


def _operation(do: str, key: str, entry: EntryRow) -> dict[str, Any]:
    """Return the operation that writes an entry again, with its tags and its expiry."""
    operation: dict[str, Any] = {"do": do, "key": key, "value": encoded(entry.value), "tags": list(entry.tags)}
    if entry.expires_ms is not None:
        operation["expires-at"] = entry.expires_ms
    return operation | ({"encoding": entry.encoding} if entry.encoding else {})
