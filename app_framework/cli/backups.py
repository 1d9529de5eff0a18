"""Backups over HTTP: receives them from a running node into a repository, and sends them from there to a node."""

from __future__ import annotations

import asyncio
import json
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework.backup.errors import blame_backup
from app_framework.backup.local_key import find_proof, read_proof
from app_framework.backup.repository import Backup, BackupRepository, hash_of, write_file as write_file
from app_framework.backup.source import SQLITE, BackupContent, BackupSource, is_file_kind
from app_framework.client.errors import ProblemError, problem_error
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.client import Client

PIECE_BYTES = 1 << 20
TABLE = "table-"
"""The beginning of the name of a database with the entries of a keyed table."""
_OWN_SOURCES = {
    "databases": ("app_framework.tables.backup.source:DocumentBackupsWithTables", "sqlite3"),
    "tables": ("app_framework.tables.backup.source:TableBackups", "sqlite3"),
    "cluster": ("app_framework.distribution.backup.source:CubeBackups", "sqlite3"),
    "nodes": ("app_framework.database.backup:DatabaseBackups", "duckdb"),
    SQLITE: ("app_framework.sql.backup:SqliteBackups", "sqlalchemy"),
}
"""The sources that no start imports, each with the library that it needs."""


class InterruptedTransferError(ServiceUnavailableError):
    """Raised when a node ends in the middle of a backup."""

    def __str__(self) -> str:
        return "the node stopped in the middle of the backup. No partial backup was kept; try again"


class InterruptedRestoreError(InterruptedTransferError):
    """Raised when a node ends in the middle of a restore."""

    def __str__(self) -> str:
        return (
            "the node stopped in the middle of the restore. Run the command again; it skips what has already "
            "been restored"
        )


def back_up(
    client: Client, repository: BackupRepository, kind: str, name: str, *, incremental: bool, key_file: str = ""
) -> Backup:
    """Receive the backup of one thing, store it in a repository, and return it.

    Args:
        client: the client of any node of the cluster.
        repository: the repository.
        kind: the kind of the thing.
        name: its name.
        incremental: whether to write only what has changed since the newest backup, if there is one.
        key_file: the file with the key of the client's node, if it needs one. Other nodes name theirs when they refuse.
    """
    first = {"proof": proof} if is_file_kind(kind) and kind != "nodes" and (proof := read_proof(key_file)) else {}
    try:
        return _receive(client, repository, kind, name, first, incremental=incremental)
    except ProblemError as error:
        if not (proof := find_proof(error.detail)):
            raise
    return _receive(client, repository, kind, name, {"proof": proof}, incremental=incremental)


def _receive(
    client: Client, repository: BackupRepository, kind: str, name: str, request: dict[str, Any], *, incremental: bool
) -> Backup:
    with repository.writing(kind, name, incremental=incremental, now=datetime.now(UTC)) as new:
        if new.base is not None:
            request["position"] = new.base.position
        with client.stream("POST", _path(kind, name), json.dumps(request).encode()) as parts:
            found, rest = _read_result(client, parts)
            read = len(rest)
            with new.file.open("wb") as file:
                file.write(rest)
                for part in parts:
                    file.write(part)
                    read += len(part)
        if read != found["size"] or hash_of(new.file) != found["sha256"]:
            raise InterruptedTransferError
        content = BackupContent(
            found["position"], found["facts"], is_incremental=found["isIncremental"], is_empty=found["isEmpty"]
        )
        return repository.finish(new, content, by=client.url)


def things_of(repository: BackupRepository, until: datetime | None) -> list[tuple[str, str]]:
    """Return what has backups up to a time, or everything if nothing has.

    The first backup of something may have been interrupted, and a node without an analytic database has none.
    """
    names = repository.names()
    return [item for item in names if repository.ids(*item, until=until)] or names


def of_name(items: Sequence[tuple[str, str]], name: str) -> list[tuple[str, str]]:
    """Return the items with a name. The entries of a table with ``on-split: available`` are in a database."""
    return [item for item in items if item[1] == name] or [
        item for item in items if item == ("databases", f"{TABLE}{name}")
    ]


def target_of(backup: Backup, new_name: str | None) -> str:
    """Return the name of what a backup is restored as. A new name for the database of a table is that of the table."""
    if new_name is not None and "table" in backup.facts:
        return f"{TABLE}{new_name.removeprefix(TABLE)}"
    return new_name or backup.name


def restore(client: Client, repository: BackupRepository, backup: Backup, name: str, replaced: str = "") -> list[str]:
    """Send a backup, and those on which it builds, to a node, which makes a new thing of them.

    Args:
        client: the client of the node.
        repository: the repository.
        backup: the backup.
        name: the name of the new thing.
        replaced: for the backup of a log, the written table that gets its rows instead, or ``*``.

    Returns:
        Notes about the result for the user.
    """
    chain = [link for link in repository.chain(backup) if link.sha256]
    head = {"facts": backup.facts, "files": [{"size": link.size, "sha256": link.sha256} for link in chain]}

    def body() -> Iterator[bytes]:
        yield json.dumps(head).encode() + b"\n"
        with tempfile.TemporaryDirectory() as spool:
            for link in chain:
                with repository.open(link, Path(spool)) as path, path.open("rb") as file:
                    while piece := file.read(PIECE_BYTES):
                        yield piece

    query = f"?replace={quote(replaced, safe='')}" if replaced else ""
    try:
        with client.stream("PUT", _path(backup.kind, name) + query, body()) as parts:
            found, _ = _read_result(client, parts)
    except InterruptedTransferError:
        raise InterruptedRestoreError from None
    return list(found.get("notes", ()))


def is_free(client: Client, kind: str, name: str) -> bool:
    """Return whether something can be restored under a name without overwriting anything."""
    return bool(client.get_json(_path(kind, name))["free"])


def find_source_class(kind: str) -> type[BackupSource] | None:
    """Return the class that can check the backups of a kind; None if no installed starter has it."""
    from app_framework.boot.starters import discover_starters, with_included

    if kind in _OWN_SOURCES or is_file_kind(kind):
        place, library = _OWN_SOURCES.get(kind, _OWN_SOURCES[SQLITE])
        return resolve_name(place) if find_spec(library) else None
    with_included(discover_starters().auto_configurations)  # which imports their sources
    classes = BackupSource.__subclasses__()
    for source_class in classes:
        if getattr(source_class, "kind", None) == kind:
            return source_class
        classes += source_class.__subclasses__()
    return None


def check(repository: BackupRepository, backup: Backup, source: type[BackupSource] | None) -> list[str]:
    """Read a backup and those on which it builds, let its source check copies of them, and return what is wrong."""
    with tempfile.TemporaryDirectory() as folder:
        files = repository.copy_files(repository.chain(backup), Path(folder))
        try:
            with blame_backup(f"{backup.kind}/{backup.name}"):
                return list(asyncio.run(source.check(backup.name, files, backup.facts))) if source else []
        except (FrameworkError, UserError) as error:
            return [str(error)]


def _path(kind: str, name: str) -> str:
    return f"/backups/{kind}/{quote(name, safe='')}"


def _read_result(client: Client, parts: Iterator[bytes]) -> tuple[Mapping[str, Any], bytes]:
    """Return the result in a response, and the bytes that were received after it.

    Raises:
        ProblemError: the node could not do it.
        InterruptedTransferError: there is none.
    """
    received = b""
    for part in parts:
        received = (received + part).lstrip(b"\n")
        if b"\n" in received:
            line, _, rest = received.partition(b"\n")
            found = json.loads(line)
            if "error" in found:
                raise problem_error(client.url, int(found["error"]["status"]), found["error"])
            return found, rest
    raise InterruptedTransferError
