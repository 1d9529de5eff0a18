"""Compressed files, recognised by their first bytes."""

from __future__ import annotations

import gzip
import shutil
import zlib
from compression import zstd
from pathlib import Path
from typing import IO, Literal, cast

from app_framework.files.errors import FileRefusedError

Compression = Literal["gzip", "zstd"]
SUFFIXES: tuple[str, ...] = (".gz", ".zst")
PIECE_BYTES = 1 << 20
DISK_SHARE = 2
"""An unpacked file may use the free disk space divided by this number."""

_MAGIC_BYTES: dict[bytes, Compression] = {b"\x1f\x8b": "gzip", b"\x28\xb5\x2f\xfd": "zstd"}


class UnpackedTooLargeError(FileRefusedError):
    """Raised when a compressed file is too large to be unpacked."""

    def __init__(self, bytes_max: int, file: str) -> None:
        super().__init__(f"it has more than {bytes_max:,} bytes when it is unpacked", file=file)


def compression_of(path: Path) -> Compression | None:
    """Return the compression of a file, or None."""
    with path.open("rb") as file:
        start = file.read(4)
    return next((name for magic, name in _MAGIC_BYTES.items() if start.startswith(magic)), None)


def unpacked(path: Path, folder: Path, *, file: str = "", bytes_max: int | None = None) -> Path:
    """Unpack a file and return its path. If it is not compressed, its own path is returned.

    Args:
        path: the file.
        folder: the folder for the unpacked file.
        file: the name for messages.
        bytes_max: the maximum size of the unpacked file; by default half of the free disk space.

    Raises:
        UnpackedTooLargeError: it is larger.
        FileRefusedError: it is damaged.
    """
    compression = compression_of(path)
    if compression is None:
        return path
    folder.mkdir(exist_ok=True)
    limit = shutil.disk_usage(folder).free // DISK_SHARE if bytes_max is None else bytes_max
    target = folder / "unpacked"
    try:
        with _opened(path, compression) as source, target.open("wb") as written:
            while piece := source.read(PIECE_BYTES):
                if written.tell() + len(piece) > limit:
                    raise UnpackedTooLargeError(limit, file)
                written.write(piece)
    except (OSError, EOFError, zlib.error, zstd.ZstdError) as error:
        raise FileRefusedError(f"the {compression} file is damaged: {error}", file=file) from None
    return target


def _opened(path: Path, compression: Compression) -> IO[bytes]:
    if compression == "gzip":
        return cast("IO[bytes]", gzip.open(path))
    return cast("IO[bytes]", zstd.open(path))
