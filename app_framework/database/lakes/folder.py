"""Folders on disk or in S3, and the markers by which those of lake tables are recognised."""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePath, PurePosixPath
from typing import TYPE_CHECKING

from app_framework._internal.system.files import read_url_path
from app_framework.database.model.source import shown
from app_framework.files.errors import FileRefusedError
from app_framework.files.file_names import is_remote, shown_address
from app_framework.files.formats import LakeFormat

if TYPE_CHECKING:
    from pyarrow.fs import S3FileSystem

DELTA_LOG = "_delta_log"
ICEBERG_LOG = "metadata"
DELTA_COMMIT = re.compile(r"(\d{20})\.json")
ICEBERG_METADATA = re.compile(r"v?(\d+)(-[0-9a-f-]+)?(\.gz)?\.metadata\.json")


@dataclass(frozen=True, slots=True)
class Folder:
    """A folder, which need not exist."""

    path: PurePath  # an absolute path, or the bucket and the key
    bucket: S3FileSystem | None = field(default=None, compare=False)

    @classmethod
    def at(cls, place: str) -> Folder:
        """Return the folder at a path or an address.

        Raises:
            FileRefusedError: the address cannot be used.
        """
        if not is_remote(place):
            return cls(read_url_path(place.removeprefix("file://")).resolve())
        if not place.startswith("s3://"):
            raise FileRefusedError("a lake table is on disk or in S3", file=shown_address(place))
        from app_framework.files.remote import connect_to_bucket  # imports an HTTP client

        return cls(PurePosixPath(shown_address(place).removeprefix("s3://")), connect_to_bucket(place))

    @property
    def address(self) -> str:
        """Its absolute path, or its address without options."""
        return str(self.path) if self.bucket is None else f"s3://{self.path}"

    def list_names(self) -> list[str]:
        """Return the names of its entries."""
        if self.bucket is None:
            return [entry.name for entry in Path(self.path).iterdir()] if Path(self.path).is_dir() else []
        from pyarrow.fs import FileSelector

        found = self.bucket.get_file_info(FileSelector(str(self.path), allow_not_found=True))
        return [entry.base_name for entry in found]

    def read(self, name: str) -> bytes:
        """Return the content of one of its files."""
        if self.bucket is None:
            return Path(self.path, name).read_bytes()
        with self.bucket.open_input_stream(str(self.path / name), compression=None) as file:
            return bytes(file.read())

    def find_format(self) -> LakeFormat | None:
        """Return the format of the table in this folder, None if it has none that this user can list."""
        try:
            if any(name[:20].isdigit() for name in (self / DELTA_LOG).list_names()):
                return "delta"
            return "iceberg" if any(map(ICEBERG_METADATA.fullmatch, (self / ICEBERG_LOG).list_names())) else None
        except OSError as error:
            if isinstance(error, PermissionError) or "ACCESS_DENIED" in str(error):
                return None
            raise FileRefusedError(f"it cannot be found: {error}", file=str(self)) from None

    def __truediv__(self, name: str) -> Folder:
        return replace(self, path=self.path / name)

    def __str__(self) -> str:
        return shown(Path(self.path)) if self.bucket is None else self.address
