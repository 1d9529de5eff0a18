"""Decides which files are parts of one table."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePath

from app_framework.database.files.compression import SUFFIXES as COMPRESSED
from app_framework.database.files.formats import FORMATS, FileFormat
from app_framework.database.files.source_file import is_remote
from app_framework.inference.files.file_heads import FileHead

SHARED_MIN = 0.8
"""The share of common columns that makes files of different names one table, if one has all columns of the other."""
SHARED_COLUMNS_MIN = 5

_PERIOD = re.compile(
    r"\d+|(?<![^\W\d_])(?:jan(?:uary?|vier)?|feb(?:ruary?)?|f[eé]vrier|mar(?:ch|s|zo)?|m(?:ä|ae)rz|apr(?:il)?|avril|abril"
    r"|ma[iy]o?|jun[eio]*|juin|jul[yio]*|juillet|aug(?:ust)?|ao[uû]t|agosto|sep(?:t|ti?emb[er]{2})?|o[ck]t(?:[ou]b[er]{2})?"
    r"|nov(?:i?emb[er]{2})?|d[eéi][cz](?:i?emb[er]{2})?|enero|febrero)(?![^\W\d_])"
)
"""The numbers and months by which the parts of a table are named."""


@dataclass(frozen=True, slots=True)
class DataFile:
    """A file that is opened."""

    name: str  # its path or address
    format: FileFormat
    head: FileHead | None  # None if its columns are not known
    sheets: tuple[str, ...] = ()  # those with this table, in a workbook with several tables

    @property
    def path(self) -> str:
        """Its absolute path, or its address."""
        return locate_file(self.name)

    @property
    def label(self) -> str:
        """Its name in settings, such as `shop.xlsx#sales` for a sheet."""
        return f"{self.name}#{self.sheets[0]}" if self.sheets else self.name

    @property
    def series(self) -> tuple[FileFormat, str, tuple[str, ...]]:
        """The format, the place and name without numbers, months and suffixes, and the sheets."""
        return self.format, remove_periods(remove_suffixes(self.name)), self.sheets


def remove_suffixes(name: str) -> str:
    """Return a path or an address in lower case, without the suffixes of its format and its compression."""
    path = PurePath(name.partition("?")[0].casefold())
    path = path.with_suffix("") if path.suffix in COMPRESSED else path
    return str(path.parent / path.stem)


def remove_periods(name: str) -> str:
    """Return a name in lower case without its numbers and months."""
    return _PERIOD.sub("", name)


def locate_file(name: str) -> str:
    """Return the address or the absolute path of a file. A link keeps its own name."""
    return name if is_remote(name) else str(Path(name).parent.resolve() / Path(name).name)


def group_files(files: Sequence[DataFile]) -> list[list[DataFile]]:
    """Return the files by table, in their order."""
    same: dict[object, list[DataFile]] = {}
    for file in files:
        same.setdefault((file.format, file.head.columns, file.sheets) if file.head else file.series, []).append(file)
    groups: list[list[DataFile]] = []
    # Files with unknown columns come last, so that they join a table and do not connect two.
    for group in sorted(same.values(), key=lambda members: members[0].head is None):
        partner = next((other for other in groups if _belong_together(other, group)), None)
        if partner is None:
            groups.append(group)
        else:
            partner += group
    order = {file: place for place, file in enumerate(files)}
    return sorted((sorted(group, key=order.__getitem__) for group in groups), key=lambda group: order[group[0]])


def columns_of(files: Sequence[DataFile]) -> frozenset[str]:
    """Return the known columns of some files, in lower case."""
    return frozenset(name for file in files if file.head for name in file.head.columns)


def has_other_columns(files: Sequence[DataFile]) -> bool:
    """Return whether some files lack a column that others have."""
    return len({file.head.columns for file in files if file.head}) > 1


def remarks_on(groups: Sequence[Sequence[DataFile]]) -> Iterator[str]:
    """Yield the reasons why the tables of files may have too many or too few rows."""
    for number, group in enumerate(groups):
        beginnings: dict[str, DataFile] = {}
        for file in group:
            if file.head and file.head.first and (other := beginnings.setdefault(file.head.first, file)) is not file:
                yield (
                    f"{_shown(other)} and {_shown(file)} begin with the same rows, which may be counted twice."
                    " If one is a copy, remove it"
                )
        columns = columns_of(group)
        yield from _describe_missing_columns(group)
        for earlier in groups[:number]:
            if columns and columns == columns_of(earlier):
                cause = "their formats differ. Save them in one format"
                if earlier[0].format == group[0].format:
                    cause = "their sheets have other names. Give them the same names"
                yield (
                    f"{_shown(earlier[0])} and {_shown(group[0])} have the same columns, but are separate tables"
                    f" because {cause} to see all rows together"
                )
            elif group[0].series == earlier[0].series and columns & columns_of(earlier):
                odd = ", ".join(sorted(columns ^ columns_of(earlier))[:5])
                yield (
                    f"{_shown(earlier[0])} and {_shown(group[0])} are separate tables because their columns differ:"
                    f" {odd}. Give the columns the same names to see all rows together"
                )


def _describe_missing_columns(group: Sequence[DataFile]) -> Iterator[str]:
    """Yield a remark for each set of columns that files lack. Optional keys of objects do not count."""
    expected = columns_of(group) - {name for file in group if file.head for name in file.head.optional}
    lacking: dict[frozenset[str], list[DataFile]] = {}
    for file in group:
        if file.head and (missing := expected - file.head.columns):
            lacking.setdefault(missing, []).append(file)
    for missing, (first, *others) in lacking.items():
        text = f"{_shown(first)} lacks columns of other files, so its rows have no value for "
        text += ", ".join(sorted(missing)[:5])
        if others:
            text += ". So does 1 more file" if len(others) == 1 else f". So do {len(others):,} more files"
        yield text


def _belong_together(first: Sequence[DataFile], second: Sequence[DataFile]) -> bool:
    """Return whether files with different columns are one table, to which columns were added over time."""
    if (first[0].format, first[0].sheets) != (second[0].format, second[0].sheets):
        return False
    one = columns_of(first)
    other = columns_of(second)
    shared = len(one & other)
    every = len(one | other)
    if {file.series for file in first} & {file.series for file in second}:
        is_part = shared == min(len(one), len(other))
        return not one or not other or (2 * shared >= every and (is_part or bool(FORMATS[first[0].format].objects)))
    return shared == min(len(one), len(other)) and shared >= max(SHARED_COLUMNS_MIN, SHARED_MIN * every)


def _shown(file: DataFile) -> str:
    return Path(file.label).name
