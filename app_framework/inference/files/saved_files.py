"""Finds today's files for the tables of a saved application, by the rules with which `af open` groups files."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from app_framework.database.errors import ModelError, ModelProblem
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source, unescape
from app_framework.errors import near_matches
from app_framework.files.errors import join_names
from app_framework.files.file_names import is_remote
from app_framework.files.formats import FORMATS, LAKES, format_of, format_of_files
from app_framework.files.renamed_columns import (
    collect_renames,
    find_new_names,
    list_renames,
)
from app_framework.files.settings import SHEET_SEPARATOR
from app_framework.inference.files.data_files import list_folder, source_of_group
from app_framework.inference.files.file_groups import (
    DataFile,
    are_related,
    columns_of,
    group_files,
    list_file_renames,
    locate_file,
)
from app_framework.inference.files.file_heads import read_head, read_sheet_heads
from app_framework.inference.files.folder_tree import is_data_file, list_files
from app_framework.inference.files.known_tables import SIMILARITY_MIN, KnownTable, measure_similarity
from app_framework.inference.files.locations import expand_location, is_folder, is_pattern
from app_framework.inference.files.merging import merge_files
from app_framework.inference.files.rename_advice import advise_merging, write_former_advice
from app_framework.inference.files.series import find_namesakes
from app_framework.inference.opened.opened_files import OpenedFiles, shorten_paths
from app_framework.inference.opened.warning_kinds import ModelWarning

SECTION = "opened"
COMPARED_MAX = 50
"""The most unread files whose columns are compared with those of a table. They are the newest ones."""


def find_saved_files(
    tables: Sequence[Table],
    locations: Sequence[str],
    columns: Mapping[str, Sequence[str]],
    unused: Collection[str] = (),
    skipped: Sequence[str] = (),
) -> OpenedFiles:
    """Return the files of some tables.

    Args:
        tables: the declared tables.
        locations: the folders and patterns whose files are all expected in some table.
        columns: for the tables that take only the fitting files of their patterns, the columns of those files.
        unused: the tables that nothing else refers to. They are left out once their files are gone.
        skipped: the files that patterns do not stand for.

    Raises:
        ModelError: no file fits one of the other tables, or a source names a file that is to be skipped.
    """
    sources = {table.name: table.source for table in tables if table.source is not None}
    _check_names(columns, sources)
    left_out = {path for name in skipped for path in expand_location(name)}
    expected = {path for location in locations for path in _list_expected(location)} - left_out
    folders = [Path(unescape(location)).resolve() for location in locations if is_folder(location)]
    finder = _FileFinder(tables, columns, expected, folders, left_out)
    groups = {name: finder.list_named(name) for name, source in sources.items() if source.format not in LAKES}
    read = {table.name: table for table in tables if table.name in sources}
    for name, found in finder.match_patterns(groups).items():
        by_place = {(file.path, file.sheets): file for file in (*groups[name], *found)}
        groups[name] = sorted(by_place.values(), key=lambda file: file.name)
        if not groups[name] and name in unused:
            del read[name]
            continue
        if not groups[name]:
            text = f"no file of table {name!r} has its columns: {', '.join(columns[name])}."
            raise ModelError([ModelProblem((*read[name].path, "source", sources[name].format), "SOURCE_MISSING", text)])
        renames = collect_renames([*list_renames(read[name].renamed_columns), *list_file_renames(groups[name])])
        read[name] = replace(read[name], source=source_of_group(sources[name], groups[name]), renamed_columns=renames)
    patterns = {name: sources[name].files for name in columns}
    files = OpenedFiles(read, {name: group for name, group in groups.items() if group}, locations, patterns)
    files.skipped = sorted(left_out)
    files.is_saved = True
    used = {file.path for group in groups.values() for file in group}
    if named := sorted(left_out & used):
        text = f"a table reads {Path(named[0]).name} all the same. Remove it from the source of that table instead."
        raise ModelError([ModelProblem((SECTION, "skipped-files"), "INVALID_VALUE", text)])
    renamed: set[str] = set()
    for table in files.groups:
        if warning := _describe_renamed(files, table, finder.group_unread(table, expected - used - renamed)):
            renamed.update(warning.uncounted)
            files.warnings.append(warning)
    if unread := sorted(expected - used - renamed):
        names = shorten_paths(expected)
        subject = "fits no table, so it is" if len(unread) == 1 else "fit no table, so they are"
        hint = "The files of a table need its columns, its format, and a path that its source matches"
        if local := sorted(
            {Path(pattern).name for own in patterns.values() for pattern in own if not is_remote(pattern)}
        ):
            hint += f" ({join_names(local)})"
        text = f"{join_names(names[path] for path in unread)} {subject} not read. {hint}"
        files.warnings.append(files.warn_of_unread(unread, text))
    files.warnings += _describe_unlisted_files(files, finder, expected | used | left_out)
    files.warnings += _describe_unread_sheets(files.groups, sources)
    files.check_files(read.keys() - {*unused})
    return files


def _describe_renamed(files: OpenedFiles, table: str, unread: Sequence[Sequence[DataFile]]) -> ModelWarning | None:
    """Return one warning about all unread files that a table would read with other names for their columns."""
    group = files.groups[table]

    def explain(others: Sequence[DataFile], advice: str) -> str:
        opening = files.name_unread(file.path for file in others)
        odd = join_names(sorted(columns_of(group) ^ columns_of(others)))
        return ". ".join(
            filter(None, [f"{opening}, because columns differ from those of table {table}: {odd}", advice])
        )

    similar = [others for others in unread if _is_similar(group, others)]
    advice = advise_merging(group, similar, table, files.tables[table].renamed_columns) if similar else ""
    if not advice:
        return None
    every = [file for others in similar for file in others]
    former = [explain(others, write_former_advice(group, others, table)) for others in similar]
    warning = files.warn_of_unread((file.path for file in every), explain(every, advice), former)
    return replace(warning, stops=(table,))


def _is_similar(group: Sequence[DataFile], others: Sequence[DataFile]) -> bool:
    return are_related(group, others) or measure_similarity(columns_of(group), columns_of(others)) >= SIMILARITY_MIN


def _describe_unlisted_files(files: OpenedFiles, finder: _FileFinder, known: set[str]) -> Iterator[ModelWarning]:
    """Yield a warning for each table of files that were named one by one, if others like them are beside them."""
    named = {locate_file(unescape(location)) for location in files.locations if not is_pattern(location)}
    for table, group in files.groups.items():
        listed = [file.path for file in group if file.path in named and not is_remote(file.path)]
        if not listed:
            continue
        folders = {Path(path).parent for path in listed}
        # Next month may get a folder of its own, beside those of the earlier ones.
        parents = {folder.parent for folder in folders}
        roots = parents if len(parents) < len(folders) else folders
        unlisted = {path for root in roots for path in find_namesakes(root, listed)} - known
        beside = {str(file) for folder in folders for file in list_files(folder)} - known - unlisted
        own = [finder.describe(listed[0], table, needs_head=True)]
        for others in finder.group_unread(table, beside):
            if columns_of(own) and (columns_of(own) == columns_of(others) or are_related(own, others)):
                unlisted.update(file.path for file in others)
        if unlisted:
            text = f"{files.name_unread(unlisted)}, because the source of table {table} names only other files"
            hint = f"To read such files, write a pattern there. To ignore them, remove its files from `{SECTION}.files`"
            # The user has chosen these files among the others, so their total is the one that was meant.
            yield replace(files.warn_of_unread(unlisted, f"{text}. {hint}"), stops=())


def _describe_unread_sheets(
    groups: Mapping[str, Sequence[DataFile]], sources: Mapping[str, Source]
) -> Iterator[ModelWarning]:
    """Yield a warning for each workbook with further sheets like those that are read, such as that of a new month."""
    sheets: dict[str, set[str]] = {}
    settings = {}
    for table, group in groups.items():
        for file in group:
            sheets.setdefault(file.path, set()).update(map(str.casefold, file.sheets))
            settings[file.path] = sources[table].settings
    names = shorten_paths(sheets)
    for path, read in sheets.items():
        if len(read) < 2:  # the user has chosen one sheet, or all of them
            continue
        columns = {sheet: head.columns for sheet, head in read_sheet_heads(path, settings[path]).items() if head}
        known = [own for sheet, own in columns.items() if sheet.casefold() in read]
        unread = [
            sheet
            for sheet, own in columns.items()
            if sheet.casefold() not in read and any(measure_similarity(own, other) >= SIMILARITY_MIN for other in known)
        ]
        if unread:
            text = f"{names[path]} has sheets with the columns of a table that are not read: {join_names(unread)}"
            text += ". To read them, add them to `sheet` in the source of that table"
            tables = tuple(table for table, group in groups.items() if any(file.path == path for file in group))
            yield ModelWarning("unread-sheets", text, (names[path], *unread), tables)


class _FileFinder:
    """Reads the heads of the files that sources match."""

    def __init__(
        self,
        tables: Sequence[Table],
        columns: Mapping[str, Sequence[str]],
        expected: set[str],
        folders: Sequence[Path],
        skipped: Collection[str],
    ) -> None:
        self._sources = {table.name: table.source for table in tables if table.source is not None}
        self._renamed = {table.name: table.renamed_columns for table in tables}
        self._known: dict[str, KnownTable] = {}
        for name, own in columns.items():
            source = self._sources[name]
            new = find_new_names(own, self._renamed[name])
            folded = frozenset(new.get(column, column).casefold() for column in own)
            self._known[name] = KnownTable(name, source.format, folded, _list_sheets(source))
        self._expected = expected
        self._folders = folders
        self._skipped = skipped
        self._read_head = cache(read_head)

    def list_named(self, table: str) -> list[DataFile]:
        """Return the files that a table reads whatever their columns are."""
        names = [name for name in self._sources[table].files if table not in self._known or not is_pattern(name)]
        if table in self._known:  # a missing file stays in the source, so that the load reports it
            paths = [name if is_remote(name) else locate_file(unescape(name)) for name in names]
        else:
            paths = [path for name in names for path in expand_location(name)]
        needs_heads = len(paths) > 1 or table in self._known
        return [self.describe(path, table, needs_head=needs_heads) for path in paths]

    def match_patterns(self, named: Mapping[str, Sequence[DataFile]]) -> dict[str, Sequence[DataFile]]:
        """Return the files of patterns that fit each table. Those that another table names are not among them."""
        taken = {(file.path, file.sheets) for name in named.keys() - self._known.keys() for file in named[name]}
        readings: dict[tuple[str, tuple[str, ...]], tuple[tuple[float, bool], DataFile]] = {}
        for name, table in self._known.items():
            # Tables have their own settings, and a file belongs to the table whose settings make sense of it.
            has_own_header = not isinstance(self._sources[name].settings.header, tuple)
            for file in (*named[name], *self._list_candidates(name)):
                rating = measure_similarity(file.head.columns, table.columns) if file.head else -1.0, has_own_header
                key = file.path, file.sheets
                if key not in taken and (key not in readings or rating > readings[key][0]):
                    readings[key] = rating, file
        tables = merge_files([file for _, file in readings.values()], [*self._known.values()])
        matches = {table.known.name: table.files for table in tables if table.known}
        return {name: matches.get(name, ()) for name in self._known}

    def group_unread(self, table: str, paths: Collection[str]) -> list[list[DataFile]]:
        """Return those of some files that have the format of a table, grouped by the columns that it would see."""
        written = self._sources[table].format
        own = [path for path in paths if is_data_file(Path(path)) and _find_source_format(path) == written]
        own.sort(key=lambda path: (Path(path).stat().st_mtime_ns, path), reverse=True)
        return group_files([self.describe(path, table, needs_head=True) for path in sorted(own[:COMPARED_MAX])])

    def _list_candidates(self, table: str) -> Iterator[DataFile]:
        source = self._sources[table]
        for pattern in filter(is_pattern, source.files):
            for path in expand_location(pattern):
                is_in_folder = any(Path(path).is_relative_to(folder) for folder in self._folders)
                is_data = path in self._expected or not is_in_folder
                if is_data and path not in self._skipped and _find_source_format(path) == source.format:
                    yield self.describe(path, table, needs_head=True)

    def describe(self, path: str, table: str, *, needs_head: bool) -> DataFile:
        """Return a file as a table would read it."""
        source = self._sources[table]
        written = format_of_files(source.format)
        head = self._read_head(path, written, source.settings) if needs_head else None
        file = DataFile(
            path, written, head, _list_sheets(source), may_lack_columns=bool(source.settings.allow_missing_columns)
        )
        return file.rename_columns(self._renamed[table], in_any_spelling=table in self._known)


def _check_names(columns: Mapping[str, Sequence[str]], sources: Mapping[str, Source]) -> None:
    for name in columns:
        if name not in sources or sources[name].format in LAKES:
            text = f"there is no table {name!r} that reads files."
            problem = ModelProblem((SECTION, "columns", name), "UNKNOWN_TABLE", text, near_matches(name, sources), True)
            raise ModelError([problem])


def _list_sheets(source: Source) -> tuple[str, ...]:
    return tuple(source.settings.sheet.split(SHEET_SEPARATOR)) if source.settings.sheet else ()


def _find_source_format(path: str) -> str:
    return FORMATS[format_of(path) or "csv"].source


def _list_expected(location: str) -> list[str]:
    """Return the local data files of a location, including those in all folders below a folder."""
    if is_folder(location):
        return [*map(locate_file, list_folder(Path(unescape(location))))]
    return expand_location(location) if is_pattern(location) else []
