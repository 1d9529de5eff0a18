"""The SQLite files of the application in the inventory of its node, and as a source of backups."""

from __future__ import annotations

import asyncio
import hashlib
import re
import sqlite3
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, override
from urllib.parse import urlsplit

from sqlalchemy import URL

from app_framework._internal.files.damage import (
    CHECKED_AT_START_BYTES,
    check_pages,
    check_pages_and_indexes,
    find_damage,
    find_loss,
)
from app_framework._internal.files.disk import measure_with_logs, size_of
from app_framework._internal.files.inventory import Inventory, create_file_id
from app_framework._internal.system.terminal import quote_argument
from app_framework.backup.errors import DamagedSourceError
from app_framework.backup.source import SQLITE, BackupContent, BackupSource, choose_sql_kind, compare_counts
from app_framework.errors import UserError
from app_framework.sql.properties import section_of


def find_sqlite_file(url: URL) -> Path | None:
    """Return the file of a SQLite database that can be written; None for any other database."""
    name = str(url.database)
    if url.get_backend_name() != "sqlite" or url.query.get("mode") in ("memory", "ro") or ":memory:" in name:
        return None
    if name.startswith("file:"):
        from urllib.request import url2pathname

        name = url2pathname(urlsplit(name).path)
    return Path(name)


@dataclass(frozen=True, slots=True)
class ListedFile:
    """A SQLite file of the application. Only the inventory has its id, because its tables belong to the application."""

    name: str  # the name of the database
    path: Path
    inventory: Inventory
    is_disposable: bool = False

    @property
    def kind(self) -> str:
        """The kind of its backups, which is also its role in the inventory."""
        return choose_sql_kind(self.name)

    def check(self, node: str) -> None:
        """Raise `LostFileError` if the file was there before, and is missing or damaged now."""
        if self.inventory.find(self.kind, self.path) is None:
            return
        damage = ""
        with suppress(sqlite3.OperationalError):  # the first connection reports it
            damage = find_damage(self.path, *[check_pages] * (size_of(self.path) <= CHECKED_AT_START_BYTES))
        if damage:
            restore = (
                "move what is left of it away with its -wal file, and run "
                f"'af restore ADDRESS --node {node} --database {quote_argument(self.name)} "
                f"--into {quote_argument(self.path)}'."
            )
            self.inventory.settle_loss(
                self.kind, self.path, damage, restore, section=section_of(self.name), is_disposable=self.is_disposable
            )

    def record(self, id_: str = "") -> str:
        """List the file as soon as it exists, and return its id; empty before that."""
        return "" if find_loss(self.path) else self.inventory.record(self.kind, self.path, id_)


class SqliteBackups(BackupSource):
    """Backs up a SQLite database as of one commit, so that its rows and its waiting events agree."""

    kind = SQLITE
    is_per_node = True
    is_private = True

    def __init__(self, database: str, file: ListedFile | None) -> None:
        self._database = database
        self.is_unused = file is None
        self.kind = choose_sql_kind(database)  # type: ignore[misc]  # each database has a kind of its own
        self._file = file
        self._inode = self._find_inode()

    def _find_inode(self) -> int:
        with suppress(OSError):
            return self._file.path.stat().st_ino if self._file else 0
        return 0

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        content = await asyncio.to_thread(self._copy, path)
        return BackupContent(position, is_incremental=True, is_empty=True) if position == content.position else content

    def _copy(self, path: Path) -> BackupContent:
        file = self._file
        assert file is not None
        # If the file is deleted while the node runs, the next connection creates another one.
        inode = self._find_inode() or self._inode
        if id_ := file.record(create_file_id() if self._inode not in (0, inode) else ""):
            self._inode = inode
        with closing(sqlite3.connect(path, isolation_level=None)) as target:
            if find_loss(file.path) and file.inventory.find(file.kind, file.path) is None:
                target.execute("VACUUM")  # the application has not connected yet, so its database is an empty one
            elif damage := find_damage(file.path):
                raise DamagedSourceError(str(file.path), damage)
            else:
                with closing(sqlite3.connect(f"{file.path.absolute().as_uri()}?mode=ro", uri=True)) as source:
                    source.backup(target)
                target.execute("PRAGMA journal_mode=DELETE")
        if damage := find_damage(path, _check_file):
            raise DamagedSourceError(str(file.path), damage)
        with closing(sqlite3.connect(path)) as connection:
            counts = _count_rows(connection)
        with path.open("rb") as copy:
            digest = hashlib.file_digest(copy, "sha256").hexdigest()
        # Without tables it may have been emptied, so it does not continue the backups that have some.
        return BackupContent(
            {"id": id_ if counts["tables"] else "", "sha256": digest}, {**counts, "database": file.name}
        )

    @override
    async def can_restore(self, name: str) -> bool:
        return False

    @override
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> None:
        raise UserError(
            f"a running node keeps its SQLite file. Write: af restore --node {name} "
            f"--database {quote_argument(self._database)} "
            "--into FILE"
        )

    @classmethod
    @override
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        if damage := find_damage(files[0], _check_file):
            return [f"it {damage}"]
        with closing(sqlite3.connect(files[0])) as connection:
            return compare_counts(facts, _count_rows(connection))

    @override
    def estimate_size(self, name: str) -> int:
        return measure_with_logs(self._file.path) if self._file else 0


def _check_file(connection: sqlite3.Connection) -> str:
    """Check as much as is possible without the collations, functions and extensions that the application registers."""
    for check in (check_pages_and_indexes, check_pages):
        try:
            return check(connection)
        except sqlite3.OperationalError as error:
            if not _needs_extension(error):
                raise
    _count_rows(connection)
    return ""


def _count_rows(connection: sqlite3.Connection) -> dict[str, int]:
    tables = connection.execute(
        "SELECT replace(name, '\"', '\"\"') FROM sqlite_master WHERE type='table' AND rootpage > 0 "
        "AND name NOT GLOB 'sqlite_*'"
    ).fetchall()
    rows = 0
    for (table,) in tables:
        try:
            rows += connection.execute(f'SELECT count(*) FROM "{table}" NOT INDEXED').fetchone()[0]  # noqa: S608
        except sqlite3.OperationalError as error:
            if not _needs_extension(error):
                raise
    return {"tables": len(tables), "rows": rows}


def _needs_extension(error: sqlite3.OperationalError) -> bool:
    return bool(
        re.match("no such (collation|function|module|tokenizer)|unknown function|no query solution", str(error))
    )
