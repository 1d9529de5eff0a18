"""Gives a feed of files the receipts that it has stored under former names, so that no file is committed twice.

Receipts are stored under the name of a feed, where earlier releases look for them. A further record has the directory
of each name. Receipts without that record, or whose directory has moved, are assigned by their name and their files.
"""

# ruff: noqa: S608 - the only interpolated values are constants

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_RECORDS = "directories of feeds"
_COLUMNS = "item, digest, size, changed_ns, tables, version"
_IS_FILE_OF_TABLE = "tables = [$1] AND changed_ns <> 0 AND regexp_full_match(digest, '[0-9a-f]{32}')"


@dataclass(frozen=True, slots=True)
class FeedLocation:
    """The origin and the target of a feed's files."""

    name: str
    table: str
    directory: str  # the resolved path
    pattern: str | None  # None in the record of a former name, whose receipts another feed has adopted


class _Evidence(NamedTuple):
    """The signs that the receipts of a name belong to a feed, the strongest first."""

    has_untouched_file: bool  # whether the feed has a file with the name, size and time of a receipt
    has_same_name: bool
    untouched_files: int
    similar_files: int  # the number of its files with the name and size of a receipt


def adopt_receipts(cursor: Cursor, feeds: Sequence[FeedLocation], *, are_all: bool) -> None:
    """Copy the receipts of former names to the feeds that are new or changed. Call this in a job of the writer.

    Args:
        cursor: the cursor of the job.
        feeds: the feeds that are about to start.
        are_all: whether there are no other feeds, so that a name that is missing here is a former one.
    """
    records = _read_records(cursor)
    changed = [feed for feed in feeds if records.get(feed.name) != feed]
    if not changed:
        return
    names = {feed.name for feed in feeds}
    with cursor.transaction():
        for table in sorted({feed.table for feed in changed}):
            own_feeds = [feed for feed in feeds if feed.table == table]
            own_records = {name: record for name, record in records.items() if record.table == table}
            directories = _assign_directories(cursor, own_feeds, own_records, are_all=are_all)
            _replace_receipts(cursor, table, changed, directories)
            for name in directories.keys() - names:
                _write_record(cursor, FeedLocation(name, table, directories[name], None))
        for feed in changed:
            _write_record(cursor, feed)


def _read_records(cursor: Cursor) -> dict[str, FeedLocation]:
    rows = cursor.rows(f"SELECT item, tables[1], digest FROM {META}.receipts WHERE source = ?", [_RECORDS])
    return {str(name): FeedLocation(str(name), str(table), *json.loads(str(text))) for name, table, text in rows}


def _assign_directories(
    cursor: Cursor, feeds: Sequence[FeedLocation], records: Mapping[str, FeedLocation], *, are_all: bool
) -> dict[str, str]:
    """Return, for the names with receipts for the table of some feeds, the directory of their files today."""
    rows = cursor.rows(f"SELECT DISTINCT source FROM {META}.receipts WHERE {_IS_FILE_OF_TABLE}", [feeds[0].table])
    in_use = {feed.directory for feed in feeds}
    directories: dict[str, str] = {}
    unassigned: list[str] = []
    for name in sorted(str(source) for (source,) in rows):
        record = records.get(name)
        if record is not None and record.directory in in_use:
            directories[name] = record.directory
        elif record is None or record.pattern is not None:
            unassigned.append(name)
    seeking = [feed for feed in feeds if records.get(feed.name) != feed and feed.directory not in directories.values()]
    if not unassigned or not seeking:
        return directories

    files = {feed: _list_files(Path(feed.directory)) for feed in seeking}
    candidates = []
    for name in unassigned:
        receipts = Receipts(cursor).of(name)
        for feed in seeking:
            evidence = _collect_evidence(name, receipts, feed, files[feed])
            if are_all or evidence.has_same_name or (evidence.has_untouched_file and name not in records):
                candidates.append((evidence, name, feed))
    candidates.sort(key=lambda candidate: candidate[0], reverse=True)

    adopted: dict[FeedLocation, str] = {}
    for _, name, feed in candidates:
        if name not in directories and feed not in adopted:
            directories[name] = feed.directory
            adopted[feed] = name
    for evidence, name, feed in candidates:  # one feed may have taken the place of several
        is_renamed = adopted.get(feed) != feed.name
        if name not in directories and (evidence.has_untouched_file or is_renamed):
            directories[name] = feed.directory
    return directories


def _list_files(directory: Path) -> set[tuple[str, int, int]]:
    """Return the name, size and time of the files in a directory, and of those that were moved to ``done``."""
    files = set()
    for folder in (directory, directory / "done"):
        with suppress(OSError), os.scandir(folder) as entries:  # the feed reports a directory that it cannot read
            for entry in entries:
                with suppress(OSError):
                    status = entry.stat()
                    files.add((entry.name, status.st_size, status.st_mtime_ns))
    return files


def _collect_evidence(
    name: str, receipts: Sequence[Receipt], feed: FeedLocation, files: set[tuple[str, int, int]]
) -> _Evidence:
    committed = {(receipt.item, receipt.size, receipt.changed_ns) for receipt in receipts}
    untouched = len(committed & files)
    similar = len({file[:2] for file in committed} & {file[:2] for file in files})
    return _Evidence(untouched > 0, name == feed.name, untouched, similar)


def _replace_receipts(
    cursor: Cursor, table: str, changed: Sequence[FeedLocation], directories: Mapping[str, str]
) -> None:
    """Give the changed feeds the receipts of their directories, instead of those that others have left to their names.

    A former name keeps its receipts, because it may belong to a feed that is created in code.
    """
    receipts = f"{META}.receipts"
    # Two feeds may have exchanged their names, so all receipts are read before any is changed.
    cursor.execute(f"CREATE TEMPORARY TABLE former_receipts AS FROM {receipts} WHERE {_IS_FILE_OF_TABLE}", [table])
    for feed in changed:
        names = [name for name, directory in directories.items() if (table, directory) == (feed.table, feed.directory)]
        if feed.name in directories and feed.name not in names:
            cursor.execute(f"DELETE FROM {receipts} WHERE {_IS_FILE_OF_TABLE} AND source = $2", [table, feed.name])
        if names:
            cursor.execute(
                f"INSERT INTO {receipts} (source, {_COLUMNS})"
                f" SELECT $1, {_COLUMNS} FROM former_receipts WHERE list_contains($2, source)"
                f" EXCEPT SELECT source, {_COLUMNS} FROM {receipts} WHERE source = $1",
                [feed.name, names],
            )
    cursor.execute("DROP TABLE former_receipts")


def _write_record(cursor: Cursor, feed: FeedLocation) -> None:
    record = Receipt(_RECORDS, feed.name, json.dumps([feed.directory, feed.pattern]), replaces=True)
    Receipts(cursor).record(record, [feed.table], 0)
