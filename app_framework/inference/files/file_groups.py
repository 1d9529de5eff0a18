"""Decides which files are parts of one table."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import chain
from pathlib import Path, PurePath

from app_framework.files.compression import SUFFIXES as COMPRESSED
from app_framework.files.file_names import is_remote
from app_framework.files.formats import FORMATS, FileFormat
from app_framework.files.renamed_columns import (
    RenamedColumns,
    collect_renames,
    find_new_names,
    list_renames,
)
from app_framework.inference.files.file_heads import FileHead, simplify_name

SHARED_MIN = 0.8
"""The share of common columns that makes files of different names one table, if one has all columns of the other."""
SHARED_COLUMNS_MIN = 5

_PERIOD = re.compile(
    r"\d+|(?<![^\W\d_])(?:jan(?:uary?|vier)?|feb(?:ruary?)?|f[eé]vrier|mar(?:ch|s|zo)?|m(?:ä|ae)rz|apr(?:il)?|avril|abril"
    r"|ma[iy]o?|jun[eio]*|juin|jul[yio]*|juillet|aug(?:ust)?|ao[uû]t|agosto|sep(?:t|ti?emb[er]{2})?|o[ck]t(?:[ou]b[er]{2})?"
    r"|nov(?:i?emb[er]{2})?|d[eéi][cz](?:i?emb[er]{2})?|enero|febrero)(?![^\W\d_])"
)
"""The numbers and months by which the parts of a table are named."""
_MONTHS = ("ja|en", "f", "mar|mä|mae", "a[pvb]", "ma", "jun|juin", "ju", "a", "s", "o", "n", "d")
"""The beginnings of the names in `_PERIOD`. The first one that fits decides."""
_SHEET = re.compile(r"(.*?\.(?:xls[xmb]?|ods))#([^/\\]+)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class DataFile:
    """A file that is opened."""

    name: str  # its path or address
    format: FileFormat
    head: FileHead | None  # None if its columns are not known
    sheets: tuple[str, ...] = ()  # those with this table, in a workbook with several tables
    renames: tuple[tuple[str, str], ...] = ()  # the columns with another name in `head`, each with that in the file
    may_lack_columns: bool = False  # whether its settings allow that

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

    def rename_columns(self, renamed: RenamedColumns, *, in_any_spelling: bool = False) -> DataFile:
        """Return the file as a table with renamed columns sees it."""
        if self.head is None or not renamed:
            return self
        names = self.head.names
        renames = list_renames(renamed)
        if in_any_spelling:
            own = [*map(simplify_name, names)]
            for new, old in list_renames(renamed):
                if own.count(simplify_name(old)) == 1 and simplify_name(new) not in own:
                    renames.append((new, names[own.index(simplify_name(old))]))
        new_names = find_new_names(names, collect_renames(renames))
        originals = dict(self.renames)
        for old, new in new_names.items():
            originals[new] = originals.pop(old, old)
        return replace(self, head=self.head.rename_columns(new_names), renames=tuple(originals.items()))


@lru_cache(4_096)
def remove_suffixes(name: str) -> str:
    """Return a path or an address in lower case, without the suffixes of its format and its compression."""
    name, sheet = split_sheet(name)
    path = PurePath(name.partition("?")[0].casefold())
    path = path.with_suffix("") if path.suffix in COMPRESSED else path
    return str(path.parent / path.stem) + (f"#{sheet.casefold()}" if sheet else "")


def split_sheet(name: str) -> tuple[str, str]:
    """Return the workbook and the sheet in a name such as `sales.xlsx#March`. Other names have an empty sheet."""
    found = _SHEET.fullmatch(name)
    return (found[1], found[2]) if found else (name, "")


@lru_cache(4_096)
def remove_periods(name: str) -> str:
    """Return a name in lower case without its numbers and months."""
    return _PERIOD.sub("", name)


def name_series(path: str) -> str:
    """Return the name of a file without its folder, numbers, months and suffixes."""
    return remove_periods(PurePath(remove_suffixes(path)).name)


def cut_at_period(name: str) -> str:
    """Return the beginning of a name, up to its first number or month."""
    period = _PERIOD.search(name.lower())
    return name[: period.start()] if period else name


def locate_file(name: str) -> str:
    """Return the address or the absolute path of a file. A link keeps its own name."""
    return name if is_remote(name) else str(Path(name).parent.resolve() / Path(name).name)


def ends_with(path: str, name: str) -> bool:
    """Return whether a name is that of a file, with or without some of its folders.

    >>> [ends_with("/data/2024/sales.csv", name) for name in ("sales.csv", "2024/sales.csv", "les.csv")]
    [True, True, False]
    """
    parts = PurePath(name).parts
    return PurePath(path).parts[-len(parts) :] == parts


def order_in_series(file: DataFile) -> tuple[list[int], str]:
    """Return the key by which the files of a series follow each other: their years, and their other numbers and months.

    >>> names = ["sales June 2024.csv", "sales Jan 2025.csv", "sales May 2024.csv"]
    >>> [file.name for file in sorted((DataFile(name, "csv", None) for name in names), key=order_in_series)]
    ['sales May 2024.csv', 'sales June 2024.csv', 'sales Jan 2025.csv']
    """
    periods = sorted(_PERIOD.findall(remove_suffixes(file.name)), key=lambda text: not re.fullmatch(r"\d{4,}", text))
    return [*map(_number_period, periods)], file.name


def _number_period(text: str) -> int:
    if text.isdecimal():
        return int(text)
    return next(number for number, start in enumerate(_MONTHS, 1) if re.match(start, text))


def group_files(files: Sequence[DataFile]) -> list[list[DataFile]]:
    """Return the files by table, in their order."""
    same: dict[object, list[DataFile]] = {}
    for file in files:
        same.setdefault((file.format, file.head.columns, file.sheets) if file.head else file.series, []).append(file)
    groups: list[list[DataFile]] = []
    # Files with unknown columns come last, so that they join a table and do not connect two.
    for group in sorted(same.values(), key=lambda members: members[0].head is None):
        partner = next((other for other in groups if belong_together(other, group, columns_of)), None)
        if partner is None:
            groups.append(group)
        else:
            partner += group
    order = {file: place for place, file in enumerate(files)}
    return sorted((sorted(group, key=order.__getitem__) for group in groups), key=lambda group: order[group[0]])


def columns_of(files: Sequence[DataFile]) -> frozenset[str]:
    """Return the known columns of some files, in lower case."""
    return frozenset(name for file in files if file.head for name in file.head.columns)


def simple_columns_of(files: Sequence[DataFile]) -> frozenset[str]:
    """Return the known columns of some files, without case, spaces and underscores."""
    return frozenset(map(simplify_name, columns_of(files)))


def list_file_renames(files: Sequence[DataFile]) -> list[tuple[str, str]]:
    """Return pairs of a new and a previous name, with which a table reads files as their heads say."""
    return [(new, old) for file in files for new, old in file.renames if new.casefold() != old.casefold()]


def has_other_columns(files: Sequence[DataFile]) -> bool:
    """Return whether some files lack a column that others have."""
    return len({file.head.columns for file in files if file.head}) > 1


def name_file_column(group: Sequence[DataFile], tables: Iterable[str]) -> str:
    """Return a name for the column with the file of each row, which no column and no join can have."""
    taken = {*columns_of(group), *map(str.casefold, tables)}
    is_known = all(file.head for file in group) and not FORMATS[group[0].format].objects
    name = "file" if is_known and not any(other.startswith("file") for other in taken) else "opened_file"
    while name in taken:
        name += "_"
    return name


def are_related(first: Sequence[DataFile], second: Sequence[DataFile]) -> bool:
    """Return whether files with different columns are named alike, or have nearly the same columns."""
    if (first[0].format, first[0].sheets) != (second[0].format, second[0].sheets):
        return False
    one = simple_columns_of(first)
    other = simple_columns_of(second)
    shared = len(one & other)
    most = max(len(one), len(other))
    if {file.series for file in first} & {file.series for file in second}:
        return shared > 0
    if {name_series(file.name) for file in first} & {name_series(file.name) for file in second}:
        return 2 * shared > most
    return shared >= max(SHARED_COLUMNS_MIN, SHARED_MIN * most)


def find_families(groups: Sequence[Sequence[DataFile]]) -> list[list[int]]:
    """Return the positions of the groups that are related, directly or through others."""
    families: list[list[int]] = []
    for place, group in enumerate(groups):
        related = [family for family in families if any(are_related(groups[member], group) for member in family)]
        families = [family for family in families if family not in related]
        families.append(sorted([*chain(*related), place]))
    return sorted(families)


def belong_together(
    first: Sequence[DataFile], second: Sequence[DataFile], list_columns: Callable[[Sequence[DataFile]], frozenset[str]]
) -> bool:
    """Return whether files with different columns are one table, to which columns were added over time."""
    if (first[0].format, first[0].sheets) != (second[0].format, second[0].sheets):
        return False
    one = list_columns(first)
    other = list_columns(second)
    shared = len(one & other)
    every = len(one | other)
    if {file.series for file in first} & {file.series for file in second}:
        is_part = shared == min(len(one), len(other))
        return not one or not other or (2 * shared >= every and (is_part or bool(FORMATS[first[0].format].objects)))
    return shared == min(len(one), len(other)) and shared >= max(SHARED_COLUMNS_MIN, SHARED_MIN * every)
