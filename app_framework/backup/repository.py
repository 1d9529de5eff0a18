"""Repository of backups: full ones, and incremental ones that build on the one before.

databases/Spade/2026-12-22T22-43-00.000Z-full/         documents.db  manifest.json  label.json
databases/Spade/2026-12-22T22-44-00.000Z-incremental/  documents.db  manifest.json  label.json

The methods are synchronous, and wait for disks and servers.
"""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any

from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework._internal.files.disk import size_of
from app_framework._internal.system.durability import sync
from app_framework.backup.errors import BackupAddressError, DamagedBackupError, RecoveryError, UnknownBackupError
from app_framework.backup.installation import Installation
from app_framework.backup.labels import ID, LABEL, TIME, UNLABELLED, Label, select_until, time_of
from app_framework.backup.retention import find_unneeded
from app_framework.backup.source import KIND, BackupContent, is_file_kind
from app_framework.backup.storage import CONTENT, CONTENT_FILES, MANIFEST, UNFINISHED, BucketStorage, Storage
from app_framework.backup.upgrades import adopt_labels
from app_framework.errors import near_matches, plain_words

FORMAT = 1
NODES = "nodes"
"""The kind of the analytic databases, which are restored as files."""
REPLICATED = ("databases", "tables")
"""The kinds of document databases and keyed tables. Their positions have an id that no other installation uses."""
ADOPTED_BY = "adopted-by"
"""The directory that names the installation to which the unlabelled backups belong."""
CLOCK_TOLERANCE = timedelta(seconds=5)
"""The usual difference between the clocks of two machines."""
BUCKET_READERS = 16
CONTENTS_MAX = 100
"""The longest list of all items that every backup has. A longer one is only in those of analytic databases."""

BackupItem = tuple[str, str]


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
        self.lineage: Sequence[str] | None = None
        self.writer: Installation | None = None
        self.contents: Sequence[BackupItem] | None = None  # the shared items of the writer, if it knows them
        self._labels: dict[BackupItem, dict[str, Label]] = {}  # those that were read, which never change

    def select(self, lineage: Sequence[str]) -> BackupRepository:
        """Return a view with the backups of an installation and its predecessors, given their ids."""
        view = copy(self)
        view.lineage = lineage
        return view

    def open_for(self, installation: Installation) -> BackupRepository:
        """Return a view with the backups of an installation, which labels new backups with it."""
        view = self.select([installation.id])
        view.writer = installation
        return view

    # -- reading -------------------------------------------------------------------------------------------------------

    def names(self) -> list[tuple[str, str]]:
        """Return the kind and the name of everything that has backups."""
        found = [(kind, name) for kind in CONTENT_FILES for name in self.storage.folders(kind)]
        for kind in self.storage.folders(""):
            if kind not in CONTENT_FILES and KIND.fullmatch(
                kind
            ):  # the address may also have folders of other programs
                found += [(kind, name) for name in self.storage.folders(kind) if self.ids(kind, name)]
        return found if self.lineage is None else [item for item in found if self.ids(*item)]

    def ids(self, kind: str, name: str, *, until: datetime | None = None) -> list[str]:
        """Return the ids of the complete backups of one item, in the order in which they were made.

        Args:
            kind: its kind.
            name: its name.
            until: the time of the last one.
        """
        return [label.id for label in select_until(self.list_labels(kind, name), until)]

    def list_labels(self, kind: str, name: str) -> list[Label]:
        """Return the labels of the backups of one item in this view, in their order."""
        labels = adopt_labels(self._read_labels(kind, name), self._find_adopter)
        return [label for label in labels if self.lineage is None or label.installation in self.lineage]

    def _read_labels(self, kind: str, name: str) -> list[Label]:
        """Return the labels of all installations, as they are stored."""
        ids = [backup_id for backup_id in self.storage.folders(f"{kind}/{name}") if ID.match(backup_id)]
        known = self._labels.get((kind, name), {})
        unread = [backup_id for backup_id in ids if backup_id not in known]
        read = partial(self._read_label, kind, name)
        labels = [known[backup_id] for backup_id in ids if backup_id in known]
        if isinstance(self.storage, BucketStorage) and len(unread) > BUCKET_READERS:
            with ThreadPoolExecutor(BUCKET_READERS, thread_name_prefix="backup-labels") as readers:
                labels += filter(None, readers.map(read, unread))
        else:
            labels += filter(None, map(read, unread))
        self._labels[kind, name] = {label.id: label for label in labels if not label.is_damaged}
        return sorted(labels, key=lambda label: label.order)

    def _read_label(self, kind: str, name: str, id_: str) -> Label | None:
        """Return the label of a backup; None if the backup is not complete."""
        try:
            if (backup := self.read(kind, name, id_)) is None:
                return None
            label = Label(id_, backup.base)
            if kind in REPLICATED or is_file_kind(kind):  # the positions of other starters may have any fields
                is_disposable = bool(backup.position.get("isDerived")) or backup.facts.get("tables") == 0
                label = replace(label, file_id=str(backup.position.get("id", "")), is_disposable=is_disposable)
        except DamagedBackupError:
            label = Label(id_, is_damaged=True)
        data = self.storage.read(f"{kind}/{name}/{id_}/{LABEL}")
        return label if data is None else label.with_file(data)

    def read_contents(self, backup: Backup) -> list[BackupItem] | None:
        """Return the shared items that the installation had at the time of a backup; None if it does not say."""
        with suppress(ValueError, TypeError, KeyError, AttributeError):
            listed = json.loads(self.storage.read(f"{backup.path}/{LABEL}") or b"")["contents"]
            return [entry.partition("/")[::2] for entry in listed]
        return None

    def _find_adopter(self) -> str | None:
        return next(iter(self.storage.folders(ADOPTED_BY)), None)

    def newest(self, kind: str, name: str, *, until: datetime | None = None) -> Backup | None:
        """Return the newest complete backup of one item; None without any. See `ids` for the arguments.

        Those with a damaged manifest are left out, so that new backups can replace them.
        """
        for backup_id in reversed(self.ids(kind, name, until=until)):
            if (found := self.read_undamaged(kind, name, backup_id)) is not None:
                return found
        return None

    def find(self, kind: str, name: str, *, until: datetime | None = None) -> Backup:
        """Return the newest complete backup of one item. See `ids` for the arguments.

        Raises:
            UnknownBackupError: there is none.
            DamagedBackupError: its manifest is damaged.
        """
        for backup_id in reversed(self.ids(kind, name, until=until)):
            if (found := self.read(kind, name, backup_id)) is not None:
                return found
        if first := self.ids(kind, name):
            raise UnknownBackupError(f"{kind}/{name} has no complete backup of that time; the first one is {first[0]}")
        known = [listed_name for listed, listed_name in self.names() if listed == kind and listed_name != name]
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

    def copy_files(self, chain: Sequence[Backup], folder: Path) -> list[Path]:
        """Copy the verified files of some backups into a folder, where a restore may change them."""
        files: list[Path] = []
        for backup in chain:
            if backup.sha256:
                with self.open(backup, folder) as path:
                    files.append(shutil.copyfile(path, folder / f"copy-{len(files)}"))
        return files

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
        except ValueError, TypeError, KeyError, AttributeError:
            raise DamagedBackupError(f"{kind}/{name}/{id_}", f"{MANIFEST} cannot be read") from None

    def read_undamaged(self, kind: str, name: str, id_: str) -> Backup | None:
        """Return a backup, or None if its manifest is damaged."""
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
        if self.writer is not None and self.writer.is_upgraded:
            self._adopt_unlabelled(self.writer, kind, name)
        newest = (self if self.writer else self.select([self._find_adopter() or UNLABELLED])).newest(kind, name)
        time = now.astimezone(UTC)
        for taken in map(time_of, filter(ID.match, self.storage.folders(f"{kind}/{name}"))):
            # Only a label keeps a backup in order after one that a wrong clock has dated ahead.
            if self.writer is None or taken < time + CLOCK_TOLERANCE:
                time = max(time, taken + timedelta(milliseconds=1))
        folder = self.storage.working_folder(f"{kind}/{name}")
        try:
            yield NewBackup(
                kind, name, time, newest if incremental and newest and self._has_files(newest) else None, folder
            )
        except OSError as error:
            raise BackupAddressError(self.storage.address, plain_words(error)) from None
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def _has_files(self, backup: Backup) -> bool:
        """Return whether a backup and its full one still have files of the right size, so that another can follow."""
        full = self.read_undamaged(backup.kind, backup.name, backup.full or backup.id)
        return full is not None and all(
            self.storage.size(link.file) == link.size for link in (full, backup) if link.size
        )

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
        id_ = f"{new.time.strftime(TIME)[:-3]}Z-{'incremental' if is_incremental else 'full'}"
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
        (new.folder / MANIFEST).write_text(
            json.dumps(manifest, ensure_ascii=False, indent=1), encoding="utf-8", newline="\n"
        )
        if self.writer is not None:
            contents = self.contents if new.kind == NODES or len(self.contents or ()) <= CONTENTS_MAX else None
            (new.folder / LABEL).write_bytes(self._create_label(self.writer, backup).to_bytes(contents))
            if new.kind in REPLICATED and (item_id := content.position.get("id")):
                self._adopt_unlabelled(self.writer, new.kind, new.name, item_id)
        self.storage.commit(new.folder, backup.path)
        return backup

    def _create_label(self, installation: Installation, backup: Backup) -> Label:
        earlier = self._read_labels(backup.kind, backup.name)
        number = max((label.number for label in earlier), default=0) + 1
        after = earlier[-1].order[0] if earlier else ""
        return Label(backup.id, backup.base, installation.id, installation.restored_from, number, after)

    def _adopt_unlabelled(self, installation: Installation, kind: str, name: str, item_id: str | None = None) -> None:
        """Record that the unlabelled backups are those of an installation, if an item has any that nobody has adopted.

        With `item_id`, the newest of them has to be of the database or table with this id.
        """
        newest = self.select([UNLABELLED]).newest(kind, name)
        if newest is None or (item_id is not None and newest.position.get("id") != item_id):
            return
        folder = self.storage.working_folder(ADOPTED_BY)
        try:
            (folder / MANIFEST).write_text(json.dumps({"format": FORMAT}), encoding="utf-8", newline="\n")
            self.storage.commit(folder, f"{ADOPTED_BY}/{installation.id}")
        except OSError:
            if self._find_adopter() is None:  # else another node was quicker
                raise
        finally:
            shutil.rmtree(folder, ignore_errors=True)

    def _full_of(self, backup: Backup) -> str:
        """Return the id of the full backup with which a restore of another one begins."""
        return backup.full or self.chain(backup)[0].id

    def remove_expired(self, kind: str, name: str, expired: Sequence[Label]) -> list[str]:
        """Remove some backups of one item and the remains of interrupted ones, and return the ids of the former.

        Raises:
            BackupAddressError: a bucket has refused a removal. It may lock young backups, so older ones were tried.
            PermissionError: the same in a folder.
        """
        refusals: list[Exception] = []
        retained = set[str]()
        for label in reversed(expired):  # so that none is left without the one on which it builds
            if retained and label not in find_unneeded(expired, retained):
                continue
            path = f"{kind}/{name}/{label.id}"
            remove = partial(self.storage.remove, path)
            try:
                delete_data(PurePosixPath(path), Evidence("retention", label.id), remove=remove)
            except (BackupAddressError, PermissionError) as error:
                refusals.append(error)
                retained.add(label.id)
        self.storage.remove_unfinished(f"{kind}/{name}")
        if refusals:
            raise refusals[0]
        return [label.id for label in expired]


def write_file(repository: BackupRepository, backup: Backup, path: Path) -> None:
    """Write the content of a full backup into a new file, whole and durable, or not at all."""
    content = repository.chain(backup)[0]
    for log in filter(size_of, (Path(f"{path}{suffix}") for suffix in (".wal", "-wal", "-journal"))):
        raise RecoveryError(f"{log} has commits of another database than the backup.", "Move this file away.")
    spool = path.with_name(f"{path.name}{UNFINISHED}")  # the same for each attempt, which removes what a kill has left
    shutil.rmtree(spool, ignore_errors=True)
    spool.mkdir(parents=True)
    try:
        with repository.open(content, spool) as found:
            shutil.copyfile(found, spool / path.name)
        sync(spool / path.name)
        (spool / path.name).rename(path)
        sync(path.parent)
    finally:
        shutil.rmtree(spool, ignore_errors=True)


def choose_file_name(kind: str) -> str:
    """Return the name of the file with the content of a backup."""
    return CONTENT_FILES.get(kind, CONTENT)


def hash_of(path: Path) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def total(backups: Sequence[Backup]) -> int:
    """Return the size of some backups together."""
    return sum(backup.size for backup in backups)
