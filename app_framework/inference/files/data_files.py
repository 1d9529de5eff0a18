"""The tables of the files that a user names. Files with the same columns are parts of one table."""

from __future__ import annotations

import glob
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path, PurePath

from app_framework._internal.prefixes import find_common_prefix
from app_framework.database.lakes.folder import Folder
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError, Source, shown
from app_framework.files.compression import SUFFIXES as COMPRESSED
from app_framework.files.encoding import is_utf_8
from app_framework.files.errors import FileRefusedError, join_names
from app_framework.files.file_names import is_remote
from app_framework.files.formats import (
    FORMATS,
    SOURCES,
    FileFormat,
    LakeFormat,
    format_of,
)
from app_framework.files.parsing.csv_layout import column_name
from app_framework.files.renamed_columns import (
    collect_renames,
    list_renames,
)
from app_framework.files.settings import RECOGNISED, SHEET_SEPARATOR, FileSettings
from app_framework.inference.files.file_choices import FileChoice, choice_for, settings_for
from app_framework.inference.files.file_groups import (
    DataFile,
    columns_of,
    ends_with,
    find_families,
    group_files,
    has_other_columns,
    list_file_renames,
    locate_file,
    name_file_column,
)
from app_framework.inference.files.file_heads import read_head, read_sheet_heads, simplify_name
from app_framework.inference.files.folder_tree import FolderTree, is_data_file, list_files
from app_framework.inference.files.known_tables import NO_NAMES, EarlierNames, KnownTable
from app_framework.inference.files.locations import expand_location, is_pattern, list_entries
from app_framework.inference.files.merging import merge_files
from app_framework.inference.files.series import infer_pattern
from app_framework.inference.opened.opened_files import OpenedFiles
from app_framework.inference.opened.warning_kinds import ModelWarning

NAME_CHARS_MAX = 60
TABLES_MAX = 50
"""The most tables that are opened at once."""

_READABLE = f"Give files such as {', '.join(FORMATS[name].suffixes[0] for name in SOURCES.values())}"
_SPECIAL = re.compile(r"[*?[]")


@dataclass(frozen=True, slots=True)
class OpenedTables:
    """The tables of some files."""

    tables: list[Table]
    first_files: dict[str, str]  # a name by which a user can refer to the files of each table
    files: OpenedFiles = field(default_factory=OpenedFiles)
    titles: dict[str, str] = field(default_factory=dict)  # the names that known tables would get today
    cube: str = ""  # the name that the cube had when the files were last opened
    earlier: EarlierNames = NO_NAMES

    @property
    def remarks(self) -> list[str]:
        """The reasons why the tables may have too many or too few rows."""
        return [warning.text for warning in self.files.warnings if warning.kind != "skipped"]


def tables_of_files(names: Sequence[str], settings: FileSettings = RECOGNISED) -> list[Table]:
    """Return the tables of files.

    Args:
        names: paths, patterns, folders or addresses.
        settings: the notation of values in text files.

    Raises:
        FileRefusedError: there is no such file, or none that can be read.
    """
    tables = open_tables(names, [FileChoice(settings=settings)]).tables
    return [set_file_column(table, "") for table in tables]


def open_tables(
    names: Sequence[str], choices: Sequence[FileChoice], earlier: Sequence[KnownTable] = (), skipped: Sequence[str] = ()
) -> OpenedTables:
    """Return the tables of files with settings for some of them, as `tables_of_files` does.

    Tables that were opened `earlier` keep their names. Those with several files get a file column. The files with
    the names in `skipped` are left out.
    """
    lakes = {place: kind for name in names for place, kind in _find_lakes(name)}
    names = [name for name in names if name not in lakes]
    found = {name: [*_files(name)] for name in names}
    folders = [Path(name) for name in names if skipped and not is_remote(name) and Path(name).is_dir()]
    left_out = _find_skipped(skipped, [*map(locate_file, chain(*found.values(), *map(list_folder, folders)))])
    found = {name: [file for file in own if locate_file(file) not in left_out] for name, own in found.items()}
    if left_out and not lakes and not any(found.values()):
        raise FileRefusedError("all files are skipped")
    paths = {file if is_remote(file) else Path(file).resolve(): file for own in found.values() for file in own}
    formats = {file: _format(file) for file in paths.values()}
    needs_heads = len(formats) > 1 or bool(earlier) or any(own != [name] for name, own in found.items())
    files = [
        data_file for file, written in formats.items() for data_file in _describe(file, written, choices, needs_heads)
    ]
    known = [*formats, *lakes, *(file.label for file in files)]
    if unused := next((candidate for candidate in choices if not any(map(candidate.concerns, known))), None):
        raise FileRefusedError(f"a setting is for {unused.files!r}, which is not among the files")
    merged = merge_files(_rename_columns(files, choices), earlier)
    groups = [table.files for table in merged]
    if (count := len(groups) + len(lakes)) > TABLES_MAX:
        raise FileRefusedError(f"these are {count} tables, at most {TABLES_MAX} can be opened together")
    opened = OpenedTables([], {})
    matches = {position: table.known for position, table in enumerate(merged) if table.known}
    by_table = {}
    short = [Path(file).name for file in formats]
    for position, group in enumerate(groups):
        title = _name_sheets(group[0].sheets) or _name_table([file.name for file in group])
        if position in matches:
            name = matches[position].name
            opened.titles[name] = title
        else:
            name = _make_unique(title, [*opened.first_files, *(table.name for table in matches.values())])
        by_table[name] = group
        opened.tables.append(_table(name, group, choices, [other for other in groups if other is not group]))
        first = group[0]
        opened.first_files[name] = Path(first.label).name if short.count(Path(first.name).name) == 1 else first.label
    for place, kind in lakes.items():
        name = _make_unique(
            table_name(place if is_remote(place) else str(Path(place).resolve())) or "data", opened.first_files
        )
        choice = choice_for([place], choices)
        settings = settings_for("parquet", choice.settings, formats.values())
        if any(choice.trimmed.values()) and not groups:
            raise FileRefusedError(f"trim is for files, and {place} is a lake table", advice="Trim in Edit model")
        opened.tables.append(
            Table(
                name,
                Source(kind, (_escape_path(place),), settings=settings),
                columns=choice.columns,
                renamed_columns=choice.renamed,
            )
        )
        opened.first_files[name] = place
    for position, (name, group) in enumerate(by_table.items()):
        if len(group) > 1:
            column = name_file_column(group, opened.first_files.keys() - {name})
            opened.tables[position] = set_file_column(opened.tables[position], column)
    opened.files.tables = {table.name: table for table in opened.tables}
    opened.files.groups = by_table
    opened.files.skipped = left_out
    opened.files.locations = [_write_location(name) for name in names if not is_remote(name)]
    opened.files.patterns = {name: own for name, group in by_table.items() if (own := _write_patterns(group, found))}
    _restore_patterns(opened.files)
    opened.files.check_files([table.name for table in matches.values() if table.is_used])
    opened.files.warnings += _report_closed_folders(names, opened.files)
    return opened


def source_of_group(source: Source, group: Sequence[DataFile]) -> Source:
    """Return a source that reads exactly the files of a group, also if some of them lack columns."""
    settings = source.settings
    if has_other_columns(group) and "allow_missing_columns" in FORMATS[group[0].format].settings:
        settings = settings.over(FileSettings(allow_missing_columns=True))
    filled = [file for file in group if file.head or not _is_empty(file.name)]  # a warning names the others
    files = tuple(_escape_path(file.name) for file in filled or group)
    return replace(source, files=files, settings=settings, patterns=source.files)


def _is_empty(file: str) -> bool:
    return not is_remote(file) and Path(file).is_file() and not Path(file).stat().st_size


def set_file_column(table: Table, column: str) -> Table:
    """Return a table whose rows have their file in a column, or in none if its name is empty."""
    return replace(table, source=table.source and replace(table.source, file_column=column))


def list_folder(folder: Path) -> list[str]:
    """Return the files that can be read in a folder and in all folders below it."""
    near = [file for place in (folder, *_list_folders(folder)) for file in _list_files(place)]  # without any limit
    return [*dict.fromkeys([*near, *map(str, FolderTree.of(folder).readable)])]


def _find_skipped(names: Sequence[str], paths: Sequence[str]) -> list[str]:
    """Return the file that each name stands for: the uppermost one whose path ends with it, or else that path.

    Raises:
        FileRefusedError: a name fits no file, or several.
    """
    local = [path for path in dict.fromkeys(paths) if not is_remote(path)]
    skipped = set()
    for name in names:
        fitting = [path for path in local if ends_with(path, name)] or {locate_file(name)} & {*local}
        if not fitting:
            raise FileRefusedError(f"{name!r} is to be skipped, but is not among the files", advice="Check its name")
        depth = min(len(Path(path).parts) for path in fitting)
        uppermost = [path for path in fitting if len(Path(path).parts) == depth]
        if len(uppermost) > 1:
            raise FileRefusedError(f"{name!r} is to be skipped, but is in several folders", advice="Add its folder")
        skipped.update(uppermost)
    return sorted(skipped)


def _rename_columns(files: Sequence[DataFile], choices: Sequence[FileChoice]) -> Sequence[DataFile]:
    """Apply each rename to the files that it names, to the rest of their series, and to those with similar columns."""
    for choice in choices:
        if choice.renamed:
            named = [file for file in files if choice.concerns(file.name) or choice.concerns(file.label)]
            series = {file.series for file in named}
            columns = {columns_of([file]) for file in named}
            concerned = {file for file in files if file.series in series or columns_of([file]) in columns}
            groups = group_files(files)
            for family in find_families(groups):
                related = {file for place in family for file in groups[place]}
                if related & concerned:
                    concerned |= related
            files = [
                file.rename_columns(choice.renamed, in_any_spelling=True) if file in concerned else file
                for file in files
            ]
    return files


def _restore_patterns(files: OpenedFiles) -> None:
    """Give a pattern to each table whose files are a whole series, as a shell lists them for `sales/*.csv`."""
    read = {*files.list_paths(), *files.skipped}
    for name, group in files.groups.items():
        if name not in files.patterns and columns_of(group) and (pattern := infer_pattern(group, read)):
            files.patterns = {**files.patterns, name: [pattern]}
            widest = str(Path(pattern).with_name(f"*{Path(pattern).suffix}"))
            if read.issuperset(expand_location(widest)):
                listed = {_escape_path(file.path) for file in group}
                files.locations = [*dict.fromkeys(widest if place in listed else place for place in files.locations)]


def _write_location(name: str) -> str:
    """Return a file, a folder or a pattern that the user has named as an absolute pattern."""
    if is_remote(name) or Path(name).exists():
        return _escape_path(locate_file(name) if not Path(name).is_dir() else str(Path(name).resolve()))
    return str(Path(glob.escape(str(Path.cwd())), name))


def _write_patterns(group: Sequence[DataFile], found: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the files of a table as the user has named them; nothing if no later file can belong to it."""
    paths = {file.path for file in group}
    patterns = []
    for name, files in found.items():
        if any(locate_file(file) in paths for file in files):
            location = _write_location(name)
            if not is_remote(name) and Path(name).is_dir():
                location = str(Path(location, "*" if Path(files[0]).parent == Path(name) else "*/*"))
            patterns.append(location)
    return [*dict.fromkeys(patterns)] if columns_of(group) and any(map(is_pattern, patterns)) else []


def _describe(file: str, written: FileFormat, choices: Sequence[FileChoice], needs_head: bool) -> list[DataFile]:
    """Return a file, or each table of a workbook whose sheets have different columns."""
    settings = settings_for(written, choice_for([file], choices).settings)
    heads = read_sheet_heads(file, settings) if written == "xlsx" and not settings.sheet else {}
    alike: dict[object, list[str]] = {}
    for sheet, head in heads.items():
        alike.setdefault(head.columns if head else sheet, []).append(sheet)
    described = DataFile(file, written, None, may_lack_columns=bool(settings.allow_missing_columns))
    if len(alike) > 1:
        return [replace(described, head=heads[sheets[0]], sheets=tuple(sheets)) for sheets in alike.values()]
    return [replace(described, head=read_head(file, written, settings) if needs_head else None)]


def _find_lakes(name: str) -> Iterator[tuple[str, LakeFormat]]:
    """Yield the lake table that a name stands for, or those in the folder with this name."""
    is_folder = not is_remote(name) and Path(name).is_dir()
    may_be_table = is_folder or (name.startswith("s3://") and not format_of(name.partition("?")[0]))
    if may_be_table and (kind := Folder.at(name).find_format()):
        yield name, kind
    elif is_folder:
        for inner in sorted(str(entry) for entry in list_entries(Path(name)) if entry.is_dir()):
            if kind := Folder.at(inner).find_format():
                yield inner, kind


def _table(
    name: str, group: Sequence[DataFile], choices: Sequence[FileChoice], others: Sequence[Sequence[DataFile]]
) -> Table:
    """Return a table without the settings that can only be meant for other tables."""
    files = [file.name for file in group]
    written = group[0].format
    choice = choice_for([*files, *(file.label for file in group)], choices)
    settings = settings_for(written, choice.settings, [other[0].format for other in others])
    if group[0].sheets:
        settings = replace(settings, sheet=SHEET_SEPARATOR.join(group[0].sheets))
    if others and settings.encoding and all(not is_remote(file) and is_utf_8(Path(file)) for file in files):
        settings = replace(settings, encoding="")
    foreign = frozenset[str]().union(*map(columns_of, others)) - columns_of(group) if columns_of(group) else ()
    of_files = list_file_renames(group)
    spelled = {old.casefold(): new for new, old in of_files if simplify_name(new) == simplify_name(old)}

    def name_own(columns: Iterable[str]) -> dict[str, str]:
        """Return the names in this table, of those columns that are not another table's."""
        names = {column: spelled.get(column.casefold(), column) for column in columns}
        return {column: own for column, own in names.items() if column_name(own).casefold() not in foreign}

    columns = {own: choice.columns[column] for column, own in name_own(choice.columns).items()}
    trimmed = tuple(own for column, own in name_own(choice.trimmed).items() if choice.trimmed[column])
    declared = [(new, old) for new, old in list_renames(choice.renamed) if name_own([new])]
    source = source_of_group(Source(written, (), settings=settings, trimmed_columns=trimmed), group)
    return Table(name, source, columns=columns, renamed_columns=collect_renames([*declared, *of_files]))


def table_name(file: str) -> str:
    """Return the name of the table for a file: its words without the suffixes.

    >>> table_name("data/Sales 2024 (final).csv.gz"), table_name("https://example.com/a/flights.parquet?x=1")
    ('Sales_2024_final', 'flights')
    """
    path = PurePath(file.partition("?")[0] if is_remote(file) else file)
    if path.suffix.lower() in COMPRESSED:
        path = path.with_suffix("")
    return re.sub(r"\W+", "_", path.stem).strip("_")[:NAME_CHARS_MAX]


def _files(name: str) -> Iterator[str]:
    """Yield the files that a name stands for."""
    path = Path(name)
    if is_remote(name) or path.is_file():
        yield name
        return
    if path.is_dir():
        found = _list_files(path) or [file for folder in _list_folders(path) for file in _list_files(folder)]
        if not found and not any(_find_lakes(name)):
            if deeper := FolderTree.of(path).readable:
                reason = f"its files are more than one folder deep, such as {deeper[0].relative_to(path)}"
                advice = f'Open them with a pattern in quotes: "{path / "**" / "*"}{deeper[0].suffix}"'
                raise FileRefusedError(reason, file=shown(path), advice=advice)
            raise FileRefusedError("the folder has no files that can be read", file=shown(path), advice=_READABLE)
        yield from found
        return
    try:
        yield from (str(file.path) for file in Source("csv", (name,)).found())
    except MissingFileError as error:
        advice = f"Did you mean {error.near[0]}" if error.near else ""
        raise FileRefusedError(str(error).rstrip("."), advice=advice) from None


def _list_files(folder: Path) -> list[str]:
    return [str(file) for file in list_files(folder) if is_data_file(file)]


def _list_folders(folder: Path) -> list[Path]:
    """Return the folders in a folder that have files that can be read, apart from lake tables."""
    inner = (entry for entry in list_entries(folder) if entry.is_dir() and _list_files(entry))
    return sorted(subfolder for subfolder in inner if not Folder(subfolder).find_format())


def _report_closed_folders(names: Sequence[str], opened: OpenedFiles) -> Iterator[ModelWarning]:
    """Yield a remark for each named folder below which there are files that are not opened."""
    known = {Path(path).resolve() for path in (*opened.list_paths(), *opened.skipped)}
    for folder in (Path(name) for name in names if not is_remote(name) and Path(name).is_dir()):
        if closed := [file for file in map(Path, list_folder(folder)) if file.resolve() not in known]:
            known.update(file.resolve() for file in closed)
            folders = join_names(dict.fromkeys(str(file.parent) for file in closed))
            files = join_names(file.name for file in closed)
            text = f"the files in {folders} are not opened: {files}. Name such folders, too, to include them"
            yield opened.warn_of_unread(map(locate_file, map(str, closed)), text)


def _format(file: str) -> FileFormat:
    """Return the format of a file. Without a known suffix, it is read as CSV."""
    found = format_of(file.partition("?")[0] if is_remote(file) else file) or "csv"
    if not FORMATS[found].source:
        raise FileRefusedError(
            f"{FORMATS[found].title} files cannot be used as table sources", file=file, advice=_READABLE
        )
    return SOURCES[FORMATS[found].source]


def _name_table(files: Sequence[str]) -> str:
    """Return the name of a table: what the names of its files have in common, else the name of their folder."""
    names = [table_name(file) for file in files]
    if len(names) == 1:
        return names[0] or "data"
    return _find_common_name(names) or table_name(str(Path(files[0]).absolute().parent)) or "data"


def _name_sheets(sheets: Sequence[str]) -> str:
    """Return the name of a table: that of its sheet, or what several have in common; empty if that is nothing."""
    names = [re.sub(r"\W+", "_", sheet).strip("_") for sheet in sheets]
    return names[0] if len(names) == 1 else _find_common_name(names)


def _find_common_name(names: Sequence[str]) -> str:
    common = re.sub(r"[\d_]+$", "", find_common_prefix(names))
    return common if len(common) > 2 else ""


def _escape_path(file: str) -> str:
    """Return a file as a source names it: absolute, and without characters that would make it a pattern."""
    return file if is_remote(file) else _SPECIAL.sub(lambda found: f"[{found[0]}]", str(Path(file).absolute()))


def _make_unique(name: str, taken: Iterable[str]) -> str:
    names = {taken_name.casefold() for taken_name in taken}
    chosen = name
    number = 1
    while chosen.casefold() in names:
        number += 1
        chosen = f"{name}_{number}"
    return chosen
