"""Finds the files of an opened folder that may hold data, but have a format that no source reads."""

from __future__ import annotations

import zipfile
import zlib
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path, PurePosixPath

from app_framework.database.model.source import unescape
from app_framework.files.compression import PIECE_BYTES
from app_framework.files.formats import format_of
from app_framework.inference.files.file_groups import remove_periods, remove_suffixes
from app_framework.inference.files.folder_tree import FolderTree, is_data_file
from app_framework.inference.files.locations import is_folder

ARCHIVE_SUFFIXES = frozenset({".zip", ".7z", ".rar", ".tar", ".tgz", ".gz", ".bz2", ".xz", ".zst"})


def find_unsupported_files(locations: Iterable[str], read_paths: Collection[str]) -> list[str]:
    """Return the archives in the folders among some locations, and the files that are named like a further month.

    An archive is left out only if it is a zip file whose data files are read. Any other file is left out if one with
    its name is read, because it is the original of that file, or a printout.
    """
    read_stems = {remove_suffixes(path) for path in read_paths}
    read_series = {remove_periods(stem) for stem in read_stems}
    folders = {Path(unescape(location)).resolve() for location in locations if is_folder(location)}
    data_folders = folders | {Path(path).parent for path in read_paths}
    found = set()
    for file in _list_other_files(folders):
        stem = remove_suffixes(str(file))
        is_archive = file.suffix.lower() in ARCHIVE_SUFFIXES
        if remove_periods(stem) not in read_series and not (is_archive and file.parent in data_folders):
            continue
        if members := _list_data_members(file):
            is_read = all(_is_unpacked(member, read_paths) for member in members)
        else:
            is_read = not is_archive and stem in read_stems
        if not is_read:
            found.add(str(file))
    return sorted(found)


def list_packed_files(file: Path) -> list[str]:
    """Return the names of the data files in a zip archive; nothing for any other file."""
    return [member.filename for member in _list_data_members(file)] if file.suffix.lower() == ".zip" else []


def _list_other_files(folders: Iterable[Path]) -> Iterator[Path]:
    """Yield the files of unknown formats in some folders, and in the folders below them."""
    for folder in folders:
        yield from (file for file in FolderTree.of(folder).files if not is_data_file(file))


def _list_data_members(file: Path) -> list[zipfile.ZipInfo]:
    """Return the data files in a zip archive; nothing if the file is damaged or of another kind."""
    try:
        with zipfile.ZipFile(file) as archive:
            members = archive.infolist()
    except zipfile.BadZipFile, NotImplementedError, OSError, ValueError:
        return []
    named = ((PurePosixPath(member.filename).name, member) for member in members)
    return [member for name, member in named if format_of(name) and not name.startswith(".")]


def _is_unpacked(member: zipfile.ZipInfo, read_paths: Collection[str]) -> bool:
    """Return whether a file with the same content is read. Names prove nothing: monthly downloads often share one."""
    files = (file for file in map(Path, read_paths) if file.is_file() and file.stat().st_size == member.file_size)
    return any(_compute_checksum(file) == member.CRC for file in files)


def _compute_checksum(file: Path) -> int:
    checksum = 0
    with file.open("rb") as content:
        while piece := content.read(PIECE_BYTES):
            checksum = zlib.crc32(piece, checksum)
    return checksum
