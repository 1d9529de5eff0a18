"""The files that continue a series: patterns for those that a shell has listed, and those that no table reads."""

from __future__ import annotations

import glob
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from app_framework._internal.prefixes import find_common_prefix
from app_framework.files.file_names import is_remote
from app_framework.inference.files.file_groups import DataFile, cut_at_period, locate_file, name_series, remove_suffixes
from app_framework.inference.files.folder_tree import FolderTree, is_data_file
from app_framework.inference.files.locations import expand_location, find_root
from app_framework.inference.files.unsupported_files import ARCHIVE_SUFFIXES


def infer_pattern(group: Sequence[DataFile], named: Collection[str]) -> str:
    """Return a pattern for the files of a series. It is empty unless it matches only files that the user has named."""
    if len(group) < 2 or len({file.series for file in group}) > 1 or any(is_remote(file.name) for file in group):
        return ""
    paths = [Path(file.path) for file in group]
    if len({(len(path.parts), path.anchor, path.suffix) for path in paths}) > 1:
        return ""
    for keeps_year in (False, True):
        parts = [
            _generalise(names, keeps_year=keeps_year) for names in zip(*(path.parts for path in paths), strict=True)
        ]
        pattern = str(Path(*parts))
        if pattern.endswith("*"):
            pattern += glob.escape(paths[0].suffix)
        if {*map(str, paths)} <= {*expand_location(pattern)} <= {*named}:
            return pattern
    return ""


def _generalise(names: Sequence[str], *, keeps_year: bool) -> str:
    """Return a pattern for the names of files or folders.

    >>> [_generalise(["sales-2024-01", "sales-2024-02"], keeps_year=keeps) for keeps in (False, True)]
    ['sales-*', 'sales-2024-*']
    """
    if len({*names}) == 1:
        return glob.escape(names[0])
    shared = find_common_prefix([name if keeps_year else cut_at_period(name) for name in names])
    return glob.escape(re.sub(r"[^\W_]+$", "", shared) if keeps_year else shared) + "*"


def find_near_misses(patterns: Iterable[str], read: Collection[str]) -> Iterator[str]:
    """Yield the files of a series that patterns miss only because of their folder, suffix or letter case."""
    for pattern in patterns:
        stem = Path(remove_suffixes(pattern)).name
        matched = {*expand_location(pattern)}
        for path in find_namesakes(find_root(pattern), read):
            if path not in matched and fnmatchcase(Path(remove_suffixes(path)).name, stem):
                yield path


def find_namesakes(folder: Path, read: Collection[str]) -> Iterator[str]:
    """Yield the data files and archives below a folder that are named like those that are read."""
    series = {*map(name_series, read)}
    stems = {*map(remove_suffixes, read)}  # with another suffix, such a file is the original of one that is read
    for file in FolderTree.of(folder).files:
        if name_series(file.name) in series and (is_data_file(file) or file.suffix.lower() in ARCHIVE_SUFFIXES):
            path = locate_file(str(file))
            if remove_suffixes(path) not in stems:
                yield path
