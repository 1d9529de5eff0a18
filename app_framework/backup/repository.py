"""Repository of backups: full ones, and incremental ones that build on the one before.

databases/Spade/2026-12-22T22-43-00.000Z-full/         documents.db  manifest.json
databases/Spade/2026-12-22T22-44-00.000Z-incremental/  documents.db  manifest.json

The methods are synchronous, and wait for disks and servers.
"""

from __future__ import annotations

import hashlib
import json
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from app_framework.backup.errors import BackupAddressError, DamagedBackupError, UnknownBackupError
from app_framework.backup.source import KIND, BackupContent
from app_framework.backup.storage import MANIFEST, Storage
from app_framework.errors import near_matches, plain_words

FORMAT = 1
NODES = "nodes"
"""The kind of the analytic databases, which are restored as files."""
_FILES = {"databases": "documents.db", "tables": "entries.db", "cluster": "cubes.json", NODES: "database.duckdb"}
"""The file names that the format has fixed for the first kinds."""

_TIME = "%Y-%m-%dT%H-%M-%S.%f"
_ID = re.compile(r"(?P<time>\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3})Z-(?:full|incremental)\Z")


@dataclass(frozen=True, slots=True)
class Backup:
    """A complete backup.

    Args:
        kind: the kind of the item.
        name: its name.
        id: the name of the directory.
        base: the id of the backup on which this one builds; empty for a full one.
        position: see `BackupContent`.
        facts: see `BackupContent`.
        size: the size of the file; 0 if nothing has changed since `base`.
        sha256: the hash of the file.
        by: the node or the program that made it.
        full: the id of the full backup with which a restore begins; empty if nobody has written that down.
    """

    kind: str
    name: str
    id: str
    base: str
    position: Mapping[str, Any]
    facts: Mapping[str, Any]
    size: int
    sha256: str
    by: str = ""
    full: str = ""

    @property
    def time(self) -> datetime:
        """The time at which the backup began. Everything that was acknowledged before is in it."""
        return time_of(self.id)

    @property
    def path(self) -> str:
        """The directory, relative to the repository."""
        return f"{self.kind}/{self.name}/{self.id}"

    @property
    def file(self) -> str:
        """The path of the file with the content."""
        return f"{self.path}/{choose_file_name(self.kind)}"


@dataclass(frozen=True, slots=True)
class NewBackup:
    """A backup that is being written."""

    kind: str
    name: str
    time: datetime
    base: Backup | None  # the backup before; None if a full one was requested, or there is none
    folder: Path  # a folder of this machine, only for this backup

    @property
    def file(self) -> Path:
        """The file into which the content has to be written."""
        return self.folder / choose_file_name(self.kind)


class BackupRepository:
    """All backups at one address."""

    def __init__(self, storage: Storage) -> None:
        self.storage = storage

    # -- reading -------------------------------------------------------------------------------------------------------

    def names(self) -> list[tuple[str, str]]:
        """Return the kind and the name of everything that has backups."""
        found = [(kind, name) for kind in _FILES for name in self.storage.folders(kind)]
        for kind in self.storage.folders(""):
            if kind not in _FILES and KIND.fullmatch(kind):  # the address may also have folders of other programs
                found += [(kind, name) for name in self.storage.folders(kind) if self.ids(kind, name)]
        return found

    def ids(self, kind: str, name: str, *, until: datetime | None = None) -> list[str]:
        """Return the ids of the backups of one item, the oldest first. In a bucket, some may be unfinished.

        Args:
            kind: its kind.
            name: its name.
            until: the time of the last one.
        """
        found = [each for each in self.storage.folders(f"{kind}/{name}") if _ID.match(each)]
        return [each for each in found if until is None or time_of(each) <= until]

    def newest(self, kind: str, name: str, *, until: datetime | None = None) -> Backup | None:
        """Return the newest complete backup of one item; None without any. See `ids` for the arguments.

        Those with a damaged manifest are left out, so that new backups can replace them.
        """
        for each in reversed(self.ids(kind, name, until=until)):
            if (found := self._read_undamaged(kind, name, each)) is not None:
                return found
        return None

    def find(self, kind: str, name: str, *, until: datetime | None = None) -> Backup:
        """Return the newest complete backup of one item. See `ids` for the arguments.

        Raises:
            UnknownBackupError: there is none.
            DamagedBackupError: its manifest is damaged.
        """
        for each in reversed(self.ids(kind, name, until=until)):
            if (found := self.read(kind, name, each)) is not None:
                return found
        if first := self.ids(kind, name):
            raise UnknownBackupError(f"{kind}/{name} has no complete backup of that time; the first one is {first[0]}")
        known = [each for listed, each in self.names() if listed == kind and each != name]
        near = near_matches(name, known)
        raise UnknownBackupError(f"{self.storage.address} has no complete backup of {kind}/{name}", near)

    def chain(self, backup: Backup) -> list[Backup]:
        """Return the backups that a restore needs, from the full one to this one.

        Raises:
            DamagedBackupError: one of them is missing.
        """
        found = [backup]
        while found[-1].base:
            before = self.read(backup.kind, backup.name, found[-1].base)
            if before is None:
                raise DamagedBackupError(backup.path, f"it builds on {found[-1].base}, which is missing")
            found.append(before)
        return found[::-1]

    @contextmanager
    def open(self, backup: Backup, spool: Path) -> Iterator[Path]:
        """Return the file of a backup on this machine, after all of its bytes were compared with its hash.

        Args:
            backup: the backup, which has a file.
            spool: the folder for a copy.

        Raises:
            DamagedBackupError: the file is missing, or has other bytes than it had.
        """
        try:
            with self.storage.local(backup.file, spool) as path:
                if path.stat().st_size != backup.size or hash_of(path) != backup.sha256:
                    raise DamagedBackupError(
                        backup.path, f"{choose_file_name(backup.kind)} does not have the bytes that it had"
                    )
                yield path
        except FileNotFoundError:
            raise DamagedBackupError(backup.path, f"{choose_file_name(backup.kind)} is missing") from None

    def read(self, kind: str, name: str, id_: str) -> Backup | None:
        """Return a backup; None if it is not complete."""
        data = self.storage.read(f"{kind}/{name}/{id_}/{MANIFEST}")
        if data is None:
            return None
        try:
            manifest = json.loads(data)
            if manifest.pop("format") > FORMAT:
                raise BackupAddressError(
                    self.storage.address, "a newer app-framework made its backups; update this one"
                )
            return Backup(kind, name, id_, **manifest)
        except (ValueError, TypeError, KeyError, AttributeError):
            raise DamagedBackupError(f"{kind}/{name}/{id_}", f"{MANIFEST} cannot be read") from None

    def _read_undamaged(self, kind: str, name: str, id_: str) -> Backup | None:
        with suppress(DamagedBackupError):
            return self.read(kind, name, id_)
        return None

    # -- writing -------------------------------------------------------------------------------------------------------

    @contextmanager
    def writing(self, kind: str, name: str, *, incremental: bool, now: datetime) -> Iterator[NewBackup]:
        """Return a new backup, whose file has to be written, and then given to `finish`. Otherwise nothing remains.

        Args:
            kind: the kind of the item.
            name: its name.
            incremental: whether to write only what has changed since the newest backup, if that is possible.
            now: the time.

        Raises:
            BackupAddressError: nothing can be written there.
        """
        newest = self.newest(kind, name)
        time = now.astimezone(UTC)
        if newest is not None:  # the clocks of two nodes may differ
            time = max(time, newest.time + timedelta(milliseconds=1))
        folder = self.storage.working_folder(f"{kind}/{name}")
        try:
            yield NewBackup(kind, name, time, newest if incremental else None, folder)
        except OSError as error:
            raise BackupAddressError(self.storage.address, plain_words(error)) from None
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def finish(self, new: NewBackup, content: BackupContent, *, by: str = "") -> Backup:
        """Make a written file a backup, and return it.

        Args:
            new: the backup.
            content: the description of the file.
            by: the node or the program that made it.
        """
        for other in new.folder.iterdir():
            if other != new.file or content.is_empty:
                other.unlink()
        is_incremental = new.base is not None and content.is_incremental
        id_ = f"{new.time.strftime(_TIME)[:-3]}Z-{'incremental' if is_incremental else 'full'}"
        backup = Backup(
            new.kind,
            new.name,
            id_,
            new.base.id if new.base is not None and is_incremental else "",
            content.position,
            content.facts or (new.base.facts if new.base is not None else {}),
            0 if content.is_empty else new.file.stat().st_size,
            "" if content.is_empty else hash_of(new.file),
            by,
            self._full_of(new.base) if new.base is not None and is_incremental else id_,
        )
        names = ("base", "position", "facts", "size", "sha256", "by", "full")
        manifest = {"format": FORMAT, **{name: getattr(backup, name) for name in names}}
        (new.folder / MANIFEST).write_text(json.dumps(manifest, ensure_ascii=False, indent=1))
        self.storage.commit(new.folder, backup.path)
        return backup

    def _full_of(self, backup: Backup) -> str:
        """Return the id of the full backup with which a restore of another one begins."""
        return backup.full or self.chain(backup)[0].id

    def remove_old(self, kind: str, name: str, *, before: datetime) -> list[str]:
        """Remove backups of one item that are not needed to restore any time after `before`, and return their ids."""
        self.storage.remove_unfinished(f"{kind}/{name}")
        ids = self.ids(kind, name)
        needed = self.newest(kind, name, until=before)
        if needed is None:
            return []
        first = self._full_of(needed)
        outdated: list[str] = []
        for each in ids:
            if each > first:  # one that began earlier, and ended later, may build on what is removed
                backup = self._read_undamaged(kind, name, each)
                if backup is None or not backup.base or backup.base >= first:
                    break
            if each != first:
                outdated.append(each)
        for each in reversed(outdated):  # so that none is left without the one on which it builds
            self.storage.remove(f"{kind}/{name}/{each}")
        return outdated


def choose_file_name(kind: str) -> str:
    """Return the name of the file with the content of a backup."""
    return _FILES.get(kind, "content")


def time_of(id_: str) -> datetime:
    """Return the time in the id of a backup."""
    found = _ID.match(id_)
    assert found is not None, id_
    return datetime.strptime(found["time"], _TIME).replace(tzinfo=UTC)


def hash_of(path: Path) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def total(backups: Sequence[Backup]) -> int:
    """Return the size of some backups together."""
    return sum(backup.size for backup in backups)
