"""The inventory of a data folder: the files that a node must find at its next start, by id.

SQLite and DuckDB create a missing file, and so a lost one would look like a first start. The inventory lists the files
that nothing else refers to. Among them are the stores whose records list each replica by its id.
"""

from __future__ import annotations

import json
import logging
import os
import secrets
import shutil
import sqlite3
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from app_framework._internal.files.damage import check_pages, describe_corruption, find_damage, find_loss, quarantine
from app_framework._internal.files.disk import LostFileError, replace_file
from app_framework._internal.system.terminal import quote_argument

_logger = logging.getLogger("app_framework.storage.inventory")
_changing = threading.Lock()

FILE = "inventory.json"
FORMAT = 1


@dataclass(frozen=True, slots=True)
class StoredFile:
    """An entry of the inventory."""

    id: str
    path: str
    relative_path: str  # from the data folder, so that both can move together
    is_derived: bool = False  # whether sources hold all of its data


class Inventory:
    """The files of one data folder by their role, such as ``database``.

    Args:
        folder: the data folder.
        given_up: the ids of the lost files without which the operator wants to begin: ``app.begin-empty``.
    """

    def __init__(self, folder: Path, given_up: Collection[str] = ()) -> None:
        self._folder = folder.absolute()
        self._given_up = given_up

    def find(self, role: str, path: Path) -> StoredFile | None:
        """Return the entry of a file; None if the role has had no file, or one at another path."""
        found = self._read().get(role)
        if found is None or (found.path != str(path.absolute()) and found.relative_path != self._relate(path)):
            return None
        return found

    def find_precious(self, role: str) -> Path | None:
        """Return the file of a role if it exists, and has data that no source has."""
        found = self._read().get(role)
        if found is None or found.is_derived:
            return None
        places = (Path(os.path.normpath(self._folder / found.relative_path)), Path(found.path))
        return next((path for path in places if path.exists()), None)

    def copy_to(self, folder: Path, role: str, path: Path, copy: Path) -> None:
        """Write the entry of a role into the inventory of another folder, where a copy stands for a file."""
        with suppress(OSError):  # reading a damaged inventory would move it
            shutil.copyfile(self._folder / FILE, folder / FILE)
        other = Inventory(folder)
        if (entry := other._read().get(role)) is not None:
            place = self.find_precious(role) or Path(entry.path)
            if self.find(role, path) is not None:
                place = copy
            other._write({role: replace(entry, path=str(place), relative_path=other._relate(place))})

    def record(self, role: str, path: Path, id_: str = "", *, is_derived: bool = False) -> str:
        """List a file that exists, and return its id; empty if the data folder cannot be written now."""
        with _changing:
            known = self.find(role, path)
            files = self._read()
            id_ = id_ or (known.id if known else create_file_id())
            entry = StoredFile(id_, str(path.absolute()), self._relate(path), is_derived)
            if known is None and role in files and not files[role].is_derived:
                _logger.warning("%s is used from now on; the data so far was in %s", path, files[role].path)
            try:
                if entry != known:
                    self._write(files | {role: entry})
            except OSError as error:  # a node starts on a full disk, and may have no data folder that it can write
                _logger.info("a loss of %s would not be noticed, because %s cannot be written: %s", path, FILE, error)
                return ""
            return id_

    def settle_loss(
        self,
        role: str,
        path: Path,
        damage: str,
        restore: str,
        *,
        remains: Path | None = None,
        section: str = "",
        is_disposable: bool = False,
    ) -> None:
        """Make way for a new file if sources hold the data of a lost one, or if the operator has given it up.

        Args:
            role: the role of the file.
            path: the file.
            damage: the finding, such as ``is missing``.
            restore: the steps that restore it.
            remains: the folder that is useless without the file, if there is one.
            section: the section of the settings that can declare the file disposable, if there is one.
            is_disposable: whether it does.

        Raises:
            LostFileError: neither is the case. Nothing was changed.
        """
        known = self.find(role, path)
        remains = remains or path
        id_, is_derived = (known.id, known.is_derived) if known else (role, False)
        if not (is_derived or is_disposable or id_ in self._given_up):
            always = f"\nIf it is on a scratch disk, and may always be lost, set {section}.disposable: true."
            raise LostFileError(
                f"The file {path} {damage}. It had data of this node, which does not begin empty by itself.",
                f"If its disk is not mounted, mount it.\nTo restore it from a backup, {restore}\nTo begin empty, start "
                f"once with --app.begin-empty={quote_argument(','.join([*self._given_up, id_]))}. "
                f"What is left of {remains} is kept."
                f"{always if section else ''}",
            )
        quarantined = quarantine(remains, remains.parent)
        setting = f"{section}.disposable" if is_disposable else "app.begin-empty"
        outcome = "is rebuilt from its sources" if is_derived else f"begins empty, as {setting} says"
        _logger.warning(
            "%s %s, and %s%s",
            path,
            damage,
            outcome,
            f". Its remains are in {quarantined.parent}" if quarantined else "",
        )
        self.forget(role)

    def forget(self, role: str) -> None:
        """Remove the entry of a role."""
        with _changing:
            self._write({name: file for name, file in self._read().items() if name != role})

    def guard_store[T](self, path: Path, open_store: Callable[[], T], *, is_in_cluster: bool) -> Callable[[], T]:
        """Check the metadata of a node without a cluster now, and return a function that opens and lists it.

        Raises:
            LostFileError: the file is lost.
        """
        if is_in_cluster:
            return open_store
        role = self._relate(path)
        has_folder = path.parent.absolute() != self._folder
        # Earlier releases wrote no inventory, but the files beside an emptied store show that it was used.
        was_used = has_folder and path.exists() and any(path.parent.glob("*.json"))
        damage = ""
        if self.find(role, path) or was_used or not find_loss(path):
            with suppress(sqlite3.OperationalError):  # opening the file reports it
                damage = find_damage(path, check_pages, _check_metadata)
        if damage:
            restore = "begin empty, and then run 'af restore ADDRESS'."
            self.settle_loss(role, path, damage, restore, remains=path.parent if has_folder else None)

        def open_and_record() -> T:
            store = open_store()
            self.record(role, path)
            return store

        return open_and_record

    def _relate(self, path: Path) -> str:
        try:
            return Path(os.path.relpath(path, self._folder)).as_posix()
        except ValueError:  # it is on another drive
            return str(path.absolute())

    def _read(self) -> dict[str, StoredFile]:
        try:
            files = json.loads((self._folder / FILE).read_bytes())["files"]
            return {
                role: StoredFile(*(stored[name] for name in StoredFile.__slots__)) for role, stored in files.items()
            }
        except FileNotFoundError, NotADirectoryError, PermissionError:
            return {}
        except ValueError, TypeError, KeyError, AttributeError:
            with suppress(OSError):
                quarantined = quarantine(self._folder / FILE, self._folder)
                _logger.warning("%s is damaged; a new inventory lists the files that are there now", quarantined)
            return {}

    def _write(self, files: dict[str, StoredFile]) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        stored = {"format": FORMAT, "files": {role: asdict(file) for role, file in sorted(files.items())}}
        replace_file(self._folder / FILE, json.dumps(stored, indent=1).encode())


def create_file_id() -> str:
    """Return the id of a new file. It begins with a letter, so that YAML never reads it as a number."""
    return f"f{secrets.token_hex(8)[1:]}"


def _check_metadata(connection: sqlite3.Connection) -> str:
    """Find a zeroed last page of a long value, which SQLite accepts."""
    found = connection.execute("SELECT 1 FROM entry WHERE substr(value, -16) = zeroblob(16) LIMIT 1").fetchall()
    return describe_corruption("a decision ends with zeros") if found else ""
