"""Decides which files are parts of one table."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePath

from app_framework.database.files.compression import SUFFIXES as COMPRESSED
from app_framework.database.files.errors import join_names, setting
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

    def rename_columns(self, renamed: Mapping[str, str]) -> DataFile:
        """Return the file as a table with renamed columns sees it."""
        return replace(self, head=self.head.rename_columns(renamed)) if self.head and renamed else self


def remove_suffixes(name: str) -> str:
    """Return a path or an address in lower case, without the suffixes of its format and its compression."""
    path = PurePath(name.partition("?")[0].casefold())
    path = path.with_suffix("") if path.suffix in COMPRESSED else path
    return str(path.parent / path.stem)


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


def name_file_column(group: Sequence[DataFile], tables: Iterable[str]) -> str:
    """Return a name for the column with the file of each row, which no column and no join can have."""
    taken = {*columns_of(group), *map(str.casefold, tables)}
    is_known = all(file.head for file in group) and not FORMATS[group[0].format].objects
    name = "file" if is_known and not any(other.startswith("file") for other in taken) else "opened_file"
    while name in taken:
        name += "_"
    return name


def explain_separation(earlier: Sequence[DataFile], later: Sequence[DataFile]) -> str:
    """Return why files that seem to be one table are two, with the fix. It is empty for unrelated files."""
    files = f"{_shown(earlier[0])} and {_shown(later[0])}"
    if columns_of(later) and columns_of(later) == columns_of(earlier):
        cause = "their formats differ. Save them in one format"
        if earlier[0].format == later[0].format:
            cause = "their sheets have other names. Give them the same names"
        return f"{files} have the same columns, but are separate tables because {cause} to see all rows together"
    if not are_related(earlier, later):
        return ""
    odd = join_names(sorted(columns_of(later) ^ columns_of(earlier)))
    advice = advise_renaming(earlier, later) or "Give the columns the same names to see all rows together"
    if len(later) > 1:
        files += f" (with {join_names(map(_shown, later[1:]))})"
    return f"{files} are separate tables because their columns differ: {odd}. {advice}"


def are_related(first: Sequence[DataFile], second: Sequence[DataFile]) -> bool:
    """Return whether files with different columns are named alike, or have nearly the same columns."""
    if (first[0].format, first[0].sheets) != (second[0].format, second[0].sheets):
        return False
    shared = len(columns_of(first) & columns_of(second))
    most = max(len(columns_of(first)), len(columns_of(second)))
    if {file.series for file in first} & {file.series for file in second}:
        return shared > 0
    if {name_series(file.name) for file in first} & {name_series(file.name) for file in second}:
        return 2 * shared > most
    return shared >= max(SHARED_COLUMNS_MIN, SHARED_MIN * most)


def advise_renaming(earlier: Sequence[DataFile], later: Sequence[DataFile], table: str = "") -> str:
    """Return the setting that reads later files with the column names of earlier ones, which cubes and views use."""
    lacking = _list_own_columns(earlier, later)
    further = _list_own_columns(later, earlier)
    if len(lacking) == len(further):
        pairs = dict(zip(lacking, further, strict=True))
    else:
        by_position = {position: name for name, position in further.items()}
        pairs = {name: by_position[position] for name, position in lacking.items() if position in by_position}
    if not pairs:
        return ""
    same = " and ".join(f"{other!r} is the same column as {name!r}" for name, other in pairs.items())
    columns = setting("columns", {name: {"renamed-from": other} for name, other in pairs.items()})
    return f"If {same}, give the table {table} {columns}" if table else f"If {same}, set {columns}"


def _list_own_columns(files: Sequence[DataFile], others: Sequence[DataFile]) -> dict[str, int]:
    """Return the columns that the last of some files has, and the others have not, each with its position."""
    head = next((file.head for file in reversed(files) if file.head), None)
    if head is None:
        return {}
    own = head.columns - head.optional - columns_of(others)
    return {name: position for position, name in enumerate(head.names) if name.casefold() in own}


def describe_missing_columns(group: Sequence[DataFile]) -> Iterator[str]:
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
        complete = [file for file in group[: group.index(first)] if file.head and missing <= file.head.columns]
        advice = advise_renaming(complete, [first])
        yield f"{text}. {advice}" if advice else text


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
