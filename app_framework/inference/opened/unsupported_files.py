"""Finds the files of an opened folder that may hold data, but have a format that no source reads."""

from __future__ import annotations

import zipfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path, PurePosixPath

from app_framework.database.files.formats import format_of
from app_framework.database.model.source import unescape
from app_framework.inference.file_groups import remove_periods, remove_suffixes
from app_framework.inference.opened.locations import is_folder, list_entries

ARCHIVE_SUFFIXES = frozenset({".zip", ".7z", ".rar", ".tar", ".tgz", ".gz", ".bz2", ".xz", ".zst"})


def find_unsupported_files(locations: Iterable[str], read_paths: Collection[str]) -> list[str]:
    """Return the archives in the folders among some locations, and the files that are named like a further month.

    A file with the name of one that is read is left out: it is its original, or a printout.
    """
    read_stems = {remove_suffixes(path) for path in read_paths}
    read_series = {remove_periods(stem) for stem in read_stems}
    read_names = {Path(path).name.casefold() for path in read_paths}
    folders = {Path(unescape(location)).resolve() for location in locations if is_folder(location)}
    data_folders = folders | {Path(path).parent for path in read_paths}
    found = set()
    for file in _list_other_files(folders):
        stem = remove_suffixes(str(file))
        if stem in read_stems:
            continue
        is_archive = file.suffix.lower() in ARCHIVE_SUFFIXES
        is_expected = remove_periods(stem) in read_series or (is_archive and file.parent in data_folders)
        if is_expected and not _is_unpacked(file, read_names):
            found.add(str(file))
    return sorted(found)


def _list_other_files(folders: Iterable[Path]) -> Iterator[Path]:
    """Yield the files of unknown formats in some folders, and in the folders directly below them."""
    for folder in folders:
        for entry in list_entries(folder):
            files = list_entries(entry) if entry.is_dir() else [entry]
            yield from (file for file in files if not format_of(file.name) and file.is_file())


def _is_unpacked(file: Path, read_names: Collection[str]) -> bool:
    """Return whether a file is a zip archive with data files, all of which are read."""
    try:
        with zipfile.ZipFile(file) as archive:
            names = [PurePosixPath(member).name.casefold() for member in archive.namelist()]
    except (zipfile.BadZipFile, NotImplementedError, OSError, ValueError):
        return False
    data_names = [name for name in names if format_of(name) and not name.startswith(".")]
    return bool(data_names) and all(name in read_names for name in data_names)
