"""Disks: files that are replaced whole, free space, a reserve for a start on a full disk, and temporary files."""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from app_framework._internal.files.private_folder import create_private_folder
from app_framework._internal.system.durability import sync, sync_descriptor
from app_framework._internal.system.files import rename_over
from app_framework._internal.system.locks import CAN_LOCK_FOLDERS, lock_shared, try_lock
from app_framework.errors import UserError

MEGABYTE = 1 << 20
RESERVE_BYTES_MAX = 16 * MEGABYTE
RESERVE_PART = 16
"""The part of a small disk that is reserved: one sixteenth."""
TEMPORARY = "tmp"
"""The folder of temporary files in the data folder."""
KEEP_EVERY_S = 10.0
SETTLED_S = 1.0
"""The time that a start has after it is complete, for example to write its ready file."""


class LostFileError(UserError):
    """Raised when a node would begin empty in place of a file that is missing or damaged."""

    def __init__(self, description: str, action: str) -> None:
        self.description = description
        self.action = action
        super().__init__(f"{description}\n{action}")


class DiskReserve:
    """Space in a node's data folder, which the node gives back when it has to start on a full disk.

    Locks, logs and databases write a little when they are opened. After the start, the rest is reserved again: the disk
    is as full as before, so every write is refused as usual, and the next start succeeds, too.

    Args:
        folder: the data folder. Nothing is reserved before the node stores something there.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._file = folder / "reserve"

    def release(self) -> str:
        """Give the space back if the disk is full, and return what is wrong with it; empty if nothing was given."""
        if not self._file.exists():
            return ""
        disk_error = diagnose_disk(self._folder, 2 * self._size() - self._present())
        if disk_error:
            with suppress(OSError):  # the disk is read-only
                os.truncate(self._file, 0)  # the file stays, so that the space is taken again even after a killed start
        return disk_error

    async def keep(self) -> None:
        """Reserve the space when the start is complete, and what is missing whenever there is room."""
        await asyncio.sleep(SETTLED_S)
        while True:
            with suppress(OSError):
                await asyncio.to_thread(self.take)
            await asyncio.sleep(KEEP_EVERY_S)

    def take(self) -> None:
        """Reserve the space again that a start has left. A node without a reserve gets it when there is plenty."""
        if not self._folder.is_dir() or all(child.name == TEMPORARY for child in self._folder.iterdir()):
            return
        wanted = self._size()
        free = shutil.disk_usage(self._folder).free
        size = min(wanted, self._present() + free)
        if size > self._present() and (self._file.exists() or free >= 2 * wanted):
            allocate(self._file, size)

    def _present(self) -> int:
        return self._file.stat().st_size if self._file.exists() else 0

    def _size(self) -> int:
        return min(RESERVE_BYTES_MAX, shutil.disk_usage(self._folder).total // RESERVE_PART)


@contextmanager
def hold_data_folder(folder: Path) -> Iterator[None]:
    """Create the data folder before any component does so with another mode. Remove it again if it stays empty."""
    with ExitStack() as stack:
        created: list[Path] = []
        descriptor = None
        with suppress(OSError):  # a node that stores nothing also runs on a read-only disk
            created = create_private_folder(folder.absolute())
            if CAN_LOCK_FOLDERS:
                descriptor = os.open(folder, os.O_RDONLY)
                stack.callback(os.close, descriptor)
                lock_shared(descriptor)  # another process, such as a second worker, must not remove it meanwhile
        try:
            yield
        finally:
            if descriptor is None or _is_ours(descriptor):
                with suppress(OSError):  # it has files
                    for path in created:
                        path.rmdir()


@contextmanager
def temporary_files(data_folder: Path) -> Iterator[None]:
    """Keep the temporary files of this process in its data folder, unless the variable `TMPDIR` names another one.

    A container often has a read-only or small file system beside its volumes. SQLite and child processes use the folder
    as well. Files that a killed process has left there are deleted, unless another process uses the folder now.
    """
    with ExitStack() as stack:
        if not os.environ.get("TMPDIR"):
            with suppress(OSError):  # the data folder cannot be written, so the system's folder is used
                stack.enter_context(_temporary_folder(data_folder.absolute() / TEMPORARY))
        yield


@contextmanager
def _temporary_folder(folder: Path) -> Iterator[None]:
    if not CAN_LOCK_FOLDERS:  # the files of another process could be deleted
        yield
        return
    folder.mkdir(parents=True, exist_ok=True)
    opened = os.open(folder, os.O_RDONLY)
    try:
        if _is_ours(opened):
            for left in folder.iterdir():
                shutil.rmtree(left, ignore_errors=True) if left.is_dir() else left.unlink(missing_ok=True)
        lock_shared(opened)
        os.environ["TMPDIR"] = str(folder)
        tempfile.tempdir = None
        try:
            yield
        finally:
            os.environ.pop("TMPDIR", None)
            tempfile.tempdir = None
        if _is_ours(opened):
            with suppress(OSError):  # it has files
                folder.rmdir()
    finally:
        os.close(opened)


def _is_ours(folder: int) -> bool:
    """Lock an open folder, and return whether no other process uses it."""
    try:
        return try_lock(folder)
    except OSError:
        return False


def diagnose_disk(folder: Path, size: int) -> str:
    """Return why the disk of a folder does not accept data of this size now; empty if it does.

    Only writing shows that, because a disk can also have a quota, be read-only or fail.

    >>> diagnose_disk(Path.cwd(), 1)
    ''
    """
    probe = folder / ".probe"
    try:
        free = shutil.disk_usage(folder).free
        if free < size:  # writing until it is full would take the last bytes from others
            counted = f"{free / MEGABYTE:.1f} MB are free, and {size / MEGABYTE:.0f} MB are needed"
            return f"the disk of {folder} is full ({counted})"
        try:
            allocate(probe, size)
        finally:
            probe.unlink(missing_ok=True)
    except OSError as error:
        return f"the disk of {folder} does not accept data: {error.strerror or error}"
    return ""


def size_of(file: Path) -> int:
    """Return the size of a file, or 0 if the file is missing or cannot be reached."""
    try:
        return file.stat().st_size
    except OSError:
        return 0


def nearest_existing(folder: Path) -> Path:
    """Return the folder, or its nearest parent that exists."""
    return next(ancestor for ancestor in (folder, *folder.parents) if ancestor.exists())


def is_full(error: BaseException) -> bool:
    """Return whether an error of a file or of SQLite says that there is no space."""
    return (
        getattr(error, "errno", None) in (errno.ENOSPC, errno.EDQUOT)
        or getattr(error, "sqlite_errorname", "") == "SQLITE_FULL"
    )


def advise_on_disk(path: Path) -> str:
    """Return the hint if a file or folder cannot be written because it is read-only or its disk is full, else empty."""
    path = path.absolute()
    present = next(ancestor for ancestor in (path, *path.parents) if os.path.exists(ancestor))  # noqa: PTH110 (it never raises)
    paths = (present,) if present.is_dir() else (present.parent, present)
    for checked_path in paths:
        if not os.access(checked_path, os.W_OK):
            return f"{checked_path} is read-only for this user: mount its disk for writing, or correct its permissions"
    return f"Free up disk space for {present}" if shutil.disk_usage(present).free < MEGABYTE else ""


def with_free_space(reason: object, file: Path) -> str:
    """Return why a file cannot be written, with the space that its disk has left."""
    try:
        return f"{reason}, {shutil.disk_usage(file).free / MEGABYTE:.1f} MB are free"
    except OSError:
        return str(reason)


def allocate(path: Path, size: int) -> None:
    """Let a file grow to a size that it takes from the disk at once, unlike a sparse file."""
    with path.open("ab") as file:
        if hasattr(os, "posix_fallocate"):
            os.posix_fallocate(file.fileno(), 0, size)
        else:
            file.write(bytes(size - file.tell()))
        file.flush()
        sync_descriptor(file.fileno())


def replace_file(path: Path, content: bytes, *, is_durable: bool = True) -> None:
    """Replace a file so that a crash leaves either the old or the new one complete. Only its owner may read it.

    Args:
        path: the file.
        content: its new content.
        is_durable: whether the new one also outlives a power failure, which takes some milliseconds.
    """
    draft = path.with_name(f"{path.name}.new")
    draft.unlink(missing_ok=True)
    with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(content)
        if is_durable:
            file.flush()
            sync_descriptor(file.fileno())
    rename_over(draft, path)
    if is_durable:
        sync(path.parent)


def measure_with_logs(path: Path) -> int:
    """Return the bytes of a database file and of the logs beside it."""
    size = 0
    for file in path.parent.glob(f"{path.name}*"):
        with suppress(FileNotFoundError):  # a write-ahead log disappears when the database has taken it over
            size += file.stat().st_size
    return size
