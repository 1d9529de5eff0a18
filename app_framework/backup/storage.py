"""Places for backups: a folder, or a bucket with the protocol of S3.

A backup is a directory with one file of content and a manifest. In a folder, it is written under another name, and
renamed at the end. In a bucket, the manifest is written last. So an interrupted backup is never taken for a whole one.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any, Protocol, override

from app_framework._internal.system.durability import sync
from app_framework.backup.errors import BackupAddressError
from app_framework.backup.labels import ID, LABEL
from app_framework.errors import plain_words
from app_framework.files.remote import open_bucket

MANIFEST = "manifest.json"
CONTENT_FILES = {
    "databases": "documents.db",
    "tables": "entries.db",
    "cluster": "cubes.json",
    "nodes": "database.duckdb",
}
"""The file names that the format has fixed for the first kinds."""
CONTENT = "content"
"""The file name of all other kinds."""
UNFINISHED = ".unfinished"
"""The ending of a directory that is being written."""
UNFINISHED_RETAINED_S = 24 * 3600.0
"""The time after the last change of an unfinished backup until it is removed. The storage's own times have to agree, so
that a node with a wrong clock does not remove what another one is writing."""
PROBE_ATTEMPTS = 3
PIECE_BYTES = 4 << 20
OBJECT_BYTES_MAX = 9_000 * (10 << 20)
"""The largest object of a bucket, because pyarrow uploads at most 10,000 parts of 10 MiB. Larger files have several."""
FIRST_PART_BYTES = 3 * PIECE_BYTES
"""The bytes after which pyarrow has sent a part of an upload."""

_OWN_NAMES = "|".join(map(re.escape, (MANIFEST, LABEL, CONTENT, *CONTENT_FILES.values())))
_OWN_FILE = re.compile(rf"({_OWN_NAMES})(\.\d+|[.-]wal|-shm|-journal)?")
"""The files of a backup, with the further objects of a large one, and the logs of a database that was being written."""
_CHECKSUMS = "AWS_REQUEST_CHECKSUM_CALCULATION"
_CHECKSUM_IS_MISSING = re.compile(r"checksum|content-?md5", re.IGNORECASE)
_ENVIRONMENT = threading.Lock()


class Storage(Protocol):
    """A place for backups. Paths are relative, with slashes. Every method may wait for a disk or a server."""

    address: str
    """The address for people, without secrets."""

    def folders(self, path: str) -> list[str]:
        """Return the names of the directories in a directory, sorted. Unfinished ones are left out."""

    def read(self, path: str) -> bytes | None:
        """Return a small file; None if it does not exist."""

    def size(self, path: str) -> int | None:
        """Return the size of a file; None if it does not exist."""

    def working_folder(self, path: str) -> Path:
        """Return a new folder of this machine in which a backup below `path` is written."""

    def commit(self, folder: Path, path: str) -> None:
        """Make a written folder the directory `path`, whole and durable, or not at all."""

    def local(self, path: str, spool: Path) -> Any:
        """Return a context with a file as a path of this machine. It is copied into `spool` if necessary."""

    def remove(self, path: str) -> None:
        """Remove a directory. After an interruption it counts as unfinished."""

    def remove_unfinished(self, path: str) -> None:
        """Remove what interrupted backups have left in the directory of an item, if it is old.

        Other programs may have put anything there, so only files with the names and the place of a backup are removed.
        """


def open_storage(address: str, spool: Path | None = None) -> Storage:
    """Return the place of an address: a folder, or ``s3://bucket/prefix``.

    Options for the connection follow a question mark: ``s3://bucket/prefix?region=eu-west-1``. The credentials come
    from the environment or the files of the AWS tools.

    Args:
        address: the address.
        spool: the folder for files on their way to a bucket; by default the one for temporary files.

    Raises:
        BackupAddressError: the address cannot be used.
    """
    if address.startswith("s3://"):
        return BucketStorage(address, spool)
    if "://" in address:
        raise BackupAddressError(address, "write a folder, or s3://BUCKET/PREFIX")
    return FolderStorage(Path(address))


def check_reachable(address: str) -> None:
    """Raise `BackupAddressError` soon if a bucket does not respond. Its usual attempts take more than a minute."""
    if address.startswith("s3://"):
        BucketStorage(address, attempts=PROBE_ATTEMPTS).folders("")


class FolderStorage(Storage):
    """Backups in a folder, which may be on another machine.

    Args:
        root: the folder. It is created if the folder above it exists, which shows that a disk is mounted.
    """

    def __init__(self, root: Path) -> None:
        self.address = str(root)
        self._root = root

    @override
    def folders(self, path: str) -> list[str]:
        try:
            with os.scandir(self._root / path) as found:
                return sorted(entry.name for entry in found if entry.is_dir() and not entry.name.endswith(UNFINISHED))
        except FileNotFoundError:
            return []
        except OSError as error:
            raise BackupAddressError(self.address, plain_words(error)) from None

    @override
    def read(self, path: str) -> bytes | None:
        try:
            return (self._root / path).read_bytes()
        except FileNotFoundError:
            return None

    @override
    def size(self, path: str) -> int | None:
        try:
            return (self._root / path).stat().st_size
        except FileNotFoundError:
            return None

    @override
    def working_folder(self, path: str) -> Path:
        try:
            self._root.mkdir(exist_ok=True)
            (self._root / path).mkdir(parents=True, exist_ok=True)
            return Path(tempfile.mkdtemp(UNFINISHED, "", self._root / path))
        except FileNotFoundError:
            reason = f"there is no folder {self._root.parent}. Create it, or mount its disk"
            raise BackupAddressError(self.address, reason) from None
        except OSError as error:
            raise BackupAddressError(self.address, plain_words(error)) from None

    @override
    def commit(self, folder: Path, path: str) -> None:
        target = self._root / path
        for file in folder.iterdir():
            sync(file)
        sync(folder)
        folder.chmod(0o750)  # `mkdtemp` permits nobody else to read it
        folder.rename(target)
        for directory in (target.parent, target.parent.parent, self._root):
            sync(directory)

    @contextmanager
    @override
    def local(self, path: str, spool: Path) -> Iterator[Path]:
        yield self._root / path

    @override
    def remove(self, path: str) -> None:
        target = self._root / path
        removed = target.with_name(f"{target.name}{UNFINISHED}")
        target.rename(removed)
        shutil.rmtree(removed)

    @override
    def remove_unfinished(self, path: str) -> None:
        for folder in (self._root / path).glob(f"*{UNFINISHED}"):
            if folder.is_symlink():
                continue
            with suppress(OSError):  # another node has just finished it, or it is or has a file of another program
                entries = [*folder.iterdir()]
                changed_s = max(entry.lstat().st_mtime for entry in (folder, *entries))
                if min(time.time(), folder.parent.stat().st_mtime) - changed_s <= UNFINISHED_RETAINED_S:
                    continue
                for entry in entries:
                    if _OWN_FILE.fullmatch(entry.name):
                        entry.unlink()
                folder.rmdir()


class BucketStorage(Storage):
    """Backups in a bucket."""

    def __init__(self, address: str, spool: Path | None = None, *, attempts: int | None = None) -> None:
        place, separator, options = address.removeprefix("s3://").partition("?")
        bucket, _, prefix = place.strip("/").partition("/")
        self.address = f"s3://{place.rpartition('@')[2]}"
        self._root = "/".join(filter(None, (bucket.rpartition("@")[2], prefix)))
        self._spool = spool
        try:
            from pyarrow import fs
        except ImportError:
            reason = "S3 URLs require pyarrow. Install it with: pip install pyarrow"
            raise BackupAddressError(self.address, reason) from None
        self._fs = fs
        self._bucket = f"s3://{bucket}{separator}{options}"
        self._attempts = attempts
        # Many servers with the protocol of S3 refuse the additional checksums. The manifest has one of its own.
        self._files = self._connect("when_required")

    def _connect(self, checksums: str) -> Any:
        """Return a client that adds checksums as given, unless the user has set the variable.

        pyarrow has no option for this. The variable is removed again, because other clients of the process read it too.
        """
        with _ENVIRONMENT:
            is_chosen = _CHECKSUMS in os.environ
            os.environ.setdefault(_CHECKSUMS, checksums)
            try:
                return open_bucket(self._bucket, self._attempts)
            except (OSError, ValueError) as error:
                raise BackupAddressError(self.address, str(error)) from None
            finally:
                if not is_chosen:
                    del os.environ[_CHECKSUMS]

    @override
    def folders(self, path: str) -> list[str]:
        selector = self._fs.FileSelector(f"{self._root}/{path}".rstrip("/"), allow_not_found=True)
        with self._reaching():
            found = self._files.get_file_info(selector)
        return sorted(info.base_name for info in found if info.type == self._fs.FileType.Directory)

    @override
    def read(self, path: str) -> bytes | None:
        if self.size(path) is None:
            return None
        with self._reaching(), self._files.open_input_stream(f"{self._root}/{path}") as file:
            return bytes(file.read())

    @override
    def size(self, path: str) -> int | None:
        with self._reaching():
            sizes = [size for _, size in self._objects(path)]
        return sum(sizes) if sizes else None

    def _objects(self, path: str) -> Iterator[tuple[str, int]]:
        """Yield the objects of a file with their sizes. All but the last one have the largest size."""
        for number in count(1):
            info = self._files.get_file_info(f"{self._root}/{_name_object(path, number)}")
            if info.type == self._fs.FileType.File:
                yield info.path, info.size
            if info.size != OBJECT_BYTES_MAX:
                return

    @override
    def working_folder(self, path: str) -> Path:
        if self._spool is not None:
            self._spool.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(UNFINISHED, "backup-", self._spool))

    @override
    def commit(self, folder: Path, path: str) -> None:
        for file in sorted(folder.iterdir(), key=lambda file: file.name == MANIFEST):
            with self._reaching():
                try:
                    self._upload(file, path)
                except OSError as error:
                    if not _CHECKSUM_IS_MISSING.search(str(error).rpartition("AWS Error")[2]):  # without the key
                        raise
                    self._enable_checksums(error)
                    self._upload(file, path)
        shutil.rmtree(folder)

    def _upload(self, file: Path, path: str) -> None:
        with file.open("rb") as source:
            for number in range(1, file.stat().st_size // OBJECT_BYTES_MAX + 2):
                target = f"{self._root}/{path}/{_name_object(file.name, number)}"
                with self._files.open_output_stream(target) as copy:
                    left = OBJECT_BYTES_MAX
                    while left and (piece := source.read(min(left, PIECE_BYTES))):
                        left -= copy.write(piece)
                        if source.tell() == FIRST_PART_BYTES:
                            copy.flush()  # else a refusal would only show after the whole file was sent

    def _enable_checksums(self, refusal: OSError) -> None:
        """Add a checksum to all further uploads, as a bucket with Object Lock demands."""
        with _ENVIRONMENT:
            chosen = os.environ.get(_CHECKSUMS)
        if chosen is not None:
            reason = f"{str(refusal).rstrip('.')}. Remove {_CHECKSUMS}={chosen} from the environment"
            raise BackupAddressError(self.address, reason) from None
        self._files = self._connect("when_supported")

    @contextmanager
    @override
    def local(self, path: str, spool: Path) -> Iterator[Path]:
        with tempfile.TemporaryDirectory(dir=spool) as folder:
            target = Path(folder) / path.rpartition("/")[2]
            with self._reaching(), target.open("wb") as copy:
                for stored, _ in self._objects(path):
                    with self._files.open_input_stream(stored) as source:
                        shutil.copyfileobj(source, copy, PIECE_BYTES)
            yield target

    @override
    def remove(self, path: str) -> None:
        self._delete(f"{self._root}/{path}")

    @override
    def remove_unfinished(self, path: str) -> None:
        item = f"{self._root}/{path}"
        with self._reaching():
            found = self._files.get_file_info(self._fs.FileSelector(item, allow_not_found=True, recursive=True))
        files = [info for info in found if info.type == self._fs.FileType.File]
        now_s = min(time.time(), max((file.mtime_ns / 1e9 for file in files), default=0))
        backups: dict[str, dict[str, float]] = defaultdict(dict)  # the names in each backup, with their ages
        for file in files:
            backup_id, _, name = file.path.removeprefix(f"{item}/").partition("/")
            if ID.match(backup_id) and name:
                backups[backup_id][name] = now_s - file.mtime_ns / 1e9
        for backup_id, ages_s in backups.items():
            if MANIFEST in ages_s or min(ages_s.values()) <= UNFINISHED_RETAINED_S:
                continue
            own = [name for name in ages_s if _OWN_FILE.fullmatch(name)]
            if len(own) == len(ages_s):
                self._delete(f"{item}/{backup_id}")
                continue
            for name in own:
                self._delete_object(f"{item}/{backup_id}/{name}")

    def _delete(self, folder: str) -> None:
        """Delete all files of a directory in one request."""
        try:
            self._files.delete_dir(folder)
        except OSError as error:  # some servers refuse the empty file that then marks the directory above
            found = self._files.get_file_info(self._fs.FileSelector(folder, allow_not_found=True))
            if found:
                raise BackupAddressError(self.address, str(error)) from None

    def _delete_object(self, path: str) -> None:
        try:
            self._files.delete_file(path)
        except OSError as error:  # as in `_delete`
            if self._files.get_file_info(path).type == self._fs.FileType.File:
                raise BackupAddressError(self.address, str(error)) from None

    @contextmanager
    def _reaching(self) -> Iterator[None]:
        """Name the bucket in the errors of its server."""
        try:
            yield
        except FileNotFoundError:
            raise
        except OSError as error:
            raise BackupAddressError(self.address, str(error)) from None


def _name_object(name: str, number: int) -> str:
    return f"{name}.{number}" if number > 1 else name
