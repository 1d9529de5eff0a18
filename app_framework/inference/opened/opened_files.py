"""The files behind the tables of opened data or of a saved application, with the doubts about them."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import override

from app_framework.database.model.file_selection import FileSelection
from app_framework.database.model.schema import Table
from app_framework.database.model.source import shown, unescape
from app_framework.files.errors import join_names
from app_framework.files.file_names import is_remote, shown_address
from app_framework.files.formats import format_of_files
from app_framework.files.load_warning import LoadWarning, log_load_warnings
from app_framework.inference.files.column_warnings import describe_missing_columns, describe_split_tables
from app_framework.inference.files.file_groups import DataFile, columns_of, name_series
from app_framework.inference.files.folder_tree import FOLDERS_MAX, FolderTree
from app_framework.inference.files.locations import is_folder, is_pattern
from app_framework.inference.files.series import find_near_misses
from app_framework.inference.files.sheets import split_workbooks
from app_framework.inference.files.skipped_rows import count_skipped_rows, list_skipping_settings
from app_framework.inference.files.unsupported_files import find_unsupported_files, list_packed_files
from app_framework.inference.opened.upgrades import write_former_advice
from app_framework.inference.opened.warning_kinds import ModelWarning


@dataclass(slots=True)
class OpenedFiles(FileSelection):
    """The files of each table, and the folders and patterns in which they were found."""

    tables: Mapping[str, Table] = field(default_factory=dict)  # with sources that list single files
    groups: Mapping[str, Sequence[DataFile]] = field(default_factory=dict)  # by table; lake tables have none
    locations: Sequence[str] = ()  # the folders, patterns and files that the user has named, as absolute patterns
    patterns: Mapping[str, Sequence[str]] = field(default_factory=dict)  # the sources of the tables that may grow
    warnings: list[ModelWarning] = field(default_factory=list)  # those that are known before the load
    load_warnings: dict[str, list[ModelWarning]] = field(default_factory=dict)  # by table
    skipped: Sequence[str] = ()  # the paths of the files that the user leaves out
    is_saved: bool = False  # whether a configuration declares the tables, instead of options
    is_logged: bool = True  # whether the doubts of a load also go to the log
    # Rewrites the advice in a text about a table, for users who have options instead of a configuration.
    write_advice: Callable[[str, str], str] = field(default=lambda text, _: text)
    _sheets: dict[str, Sequence[DataFile]] = field(default_factory=dict)  # by table

    @override
    def select(self, tables: Sequence[Table]) -> Sequence[Table]:
        without_files = self.patterns.keys() - self.tables.keys()
        return [self._narrow(table) for table in tables if table.name not in without_files]

    @override
    def receive_warnings(self, table: str, warnings: Sequence[LoadWarning]) -> None:
        if self.is_logged:
            log_load_warnings(table, warnings)
        names = self._shorten_paths() if warnings else {}

        def shorten(text: str) -> str:
            for file in self.groups.get(table, ()):
                if not is_remote(file.name) and Path(file.name).name in text:
                    text = text.replace(shown(Path(file.name).absolute()), names[file.path])
            return text

        self.load_warnings[table] = []  # a second load with other types has other doubts
        for warning in warnings:
            text = shorten(warning.text if len(self.tables) == 1 else f"table {table}: {warning.text}")
            facts = (table, *map(shorten, warning.facts))
            found = ModelWarning(warning.kind, text, facts, (table,), columns=(warning.column,))
            if warning.kind == "skipped":  # a total that adds up
                found = replace(found, is_minor=True)
            if warning.kind == "text-column":
                former = write_former_advice(text, [*self._list_null_values(table), *warning.facts[2:]])
                found = replace(found, other_texts=(former,))
            self.load_warnings[table].append(self.add_options(found))

    def add_options(self, warning: ModelWarning) -> ModelWarning:
        """Return a warning about a table with the advice that its user can follow."""
        text = self.write_advice(warning.text, warning.tables[0])
        with_options = (self.write_advice(other, warning.tables[0]) for other in warning.other_texts)
        return replace(warning, text=text, other_texts=(*warning.other_texts, *with_options, warning.text))

    def _list_null_values(self, table: str) -> Sequence[str]:
        declared = self.tables.get(table)
        return declared.source.settings.over(declared.settings).null_values if declared and declared.source else ()

    def list_sheets(self, table: str) -> Sequence[DataFile]:
        """Return the sheets that a table reads together, as if they were files; none unless a workbook has several."""
        if table not in self._sheets:
            self._sheets[table] = split_workbooks(self.tables[table], self.groups.get(table, ()))
        return self._sheets[table]

    def allows_copies(self, table: str) -> bool:
        """Return whether the settings of a table say that files with the same rows all count."""
        source = self.tables[table].source
        return source is not None and bool(source.settings.over(self.tables[table].settings).allow_duplicate_files)

    def list_warnings(self) -> list[ModelWarning]:
        """Return the doubts about the files and about their load."""
        return [*self.warnings, *(warning for own in self.load_warnings.values() for warning in own)]

    def list_files(self) -> dict[str, list[str]]:
        """Return the files of each table, without the folder that all of them are in."""
        names = self._shorten_paths()
        files = {}
        for name, table in self.tables.items():
            if name in self.groups:
                files[name] = [names[file.path] for file in self.groups[name]]
            elif table.source is not None:
                places = table.source.files
                files[name] = [shown_address(p) if is_remote(p) else Path(unescape(p)).name for p in places]
        return files

    def list_columns(self, table: str) -> list[str]:
        """Return the columns by which further files of a table are recognised."""
        return sorted(columns_of(self.groups[table]))

    def check_files(self, used: Collection[str]) -> None:
        """Add the warnings about missing columns, split tables, skipped rows and files that are not read.

        Args:
            used: the tables whose column names a model relies on.
        """
        for name, group in self.groups.items():
            of_files = describe_missing_columns(name, group)
            self.warnings += of_files or describe_missing_columns(name, self.list_sheets(name))
        self.warnings += describe_split_tables(self.groups, used, self.tables if self.is_saved else {})
        self.warnings += self._describe_skipped_rows()
        self.warnings += self._describe_skipped_files()
        self.warnings += self._describe_unsupported_files()
        self.warnings += self._describe_near_misses()
        self.warnings += self._describe_unsearched_folders()

    def list_paths(self, tables: Iterable[str] | None = None) -> list[str]:
        """Return the absolute paths and the addresses of the files that are read, by all tables or by some."""
        return [file.path for name in (self.groups if tables is None else tables) for file in self.groups.get(name, ())]

    def warn_of_unread(self, paths: Iterable[str], text: str, former_parts: Sequence[str] = ()) -> ModelWarning:
        """Return a warning about some files that are not read. It stops the tables whose files are named like them."""
        unread = tuple(sorted({*paths}))
        facts = tuple(Path(path).name for path in unread)
        contents = [*unread, *(name for path in unread for name in list_packed_files(Path(path)))]
        stops = tuple(table for table in self.groups if self.count_namesakes(table, contents))
        return ModelWarning("unread-files", text, facts, uncounted=unread, stops=stops, former_parts=(*former_parts,))

    def count_namesakes(self, table: str, paths: Iterable[str]) -> int:
        """Return the number of a table's files whose names differ from one of some others only in their periods."""
        read = self.list_paths([table])
        series = {name_series(path) for path in paths if path not in read}  # other sheets are other tables
        return sum(name_series(path) in series for path in read)

    def name_unread(self, paths: Iterable[str]) -> str:
        """Return the beginning of a warning about some files that are not read."""
        unread = sorted({*paths})
        names = shorten_paths([*self.list_paths(), *unread])
        return f"{join_names(names[path] for path in unread)} {'is' if len(unread) == 1 else 'are'} not read"

    def _narrow(self, table: Table) -> Table:
        """Return a table with single files, unless its source lists them already."""
        patterns = tuple(self.patterns.get(table.name, ()))
        if table.source is None or not patterns:
            return table
        if table.source.files == patterns:  # today's files may have further spellings of its columns
            own = self.tables[table.name]
            table = replace(table, source=own.source, renamed_columns=own.renamed_columns)
        return replace(table, source=table.source and replace(table.source, patterns=patterns))

    def _describe_near_misses(self) -> Iterator[ModelWarning]:
        if missed := {*find_near_misses(filter(is_pattern, self.locations), self.list_paths())} - {*self.skipped}:
            hint = "Put such a file beside the others, with the same format and suffix"
            yield self.warn_of_unread(missed, f"{self.name_unread(missed)}, because no pattern matches. {hint}")

    def _describe_unsearched_folders(self) -> Iterator[ModelWarning]:
        for location in filter(is_folder, self.locations):
            root = Path(unescape(location))
            if unsearched := FolderTree.of(root).unsearched:
                names = join_names(folder.relative_to(root).as_posix() for folder in unsearched)
                text = f"the search for files that are not read ends after {FOLDERS_MAX:,} folders, before {names}"
                yield ModelWarning("unsearched", text, (names,))

    def _describe_skipped_rows(self) -> Iterator[ModelWarning]:
        names = self._shorten_paths()
        for name, group in self.groups.items():
            source = self.tables[name].source
            assert source is not None
            written = format_of_files(source.format)
            settings = source.settings.over(self.tables[name].settings)
            causes = ", ".join(list_skipping_settings(written, settings))
            if not causes:
                continue
            if source.is_remote:
                yield ModelWarning("skipped", f"rows of {name} may be skipped ({causes})", (name, causes), (name,))
                continue
            counts = {names[file.path]: count_skipped_rows(Path(file.name), written, settings) for file in group}
            if total := sum(counts.values()):
                files = join_names(file for file, count in counts.items() if count)
                facts = (causes, {file: count for file, count in counts.items() if count})
                subject = f"1 row of {files} is" if total == 1 else f"{total:,} rows of {files} are"
                yield ModelWarning("skipped", f"{subject} skipped ({causes})", facts, (name,))

    def _describe_skipped_files(self) -> Iterator[ModelWarning]:
        if self.skipped:
            text = f"{self.name_unread(self.skipped)}, as you have chosen"
            facts = tuple(Path(path).name for path in self.skipped)
            yield ModelWarning("skipped", text, facts, is_minor=True, uncounted=(*self.skipped,))

    def _describe_unsupported_files(self) -> Iterator[ModelWarning]:
        read = self.list_paths()
        if unsupported := find_unsupported_files(self.locations, [*read, *self.skipped]):
            names = shorten_paths([*read, *unsupported])
            subject = "may hold data, but is" if len(unsupported) == 1 else "may hold data, but are"
            hint = "Unpack archives and move them away, and save other formats as CSV, JSON, Parquet or a spreadsheet"
            text = f"{join_names(names[path] for path in unsupported)} {subject} not read. {hint}"
            yield self.warn_of_unread(unsupported, text)

    def _shorten_paths(self) -> dict[str, str]:
        return shorten_paths(self.list_paths())


def shorten_paths(paths: Iterable[str]) -> dict[str, str]:
    """Return a name for each file that reveals neither the folders above all of them nor a password."""
    every = [*paths]
    names = {path: shown_address(path) for path in every if is_remote(path)}
    local = [Path(path) for path in every if not is_remote(path)]
    try:
        common = os.path.commonpath([path.parent for path in local])
    except ValueError:  # there are none, or they are on several drives
        return names | {str(path): path.name for path in local}
    return names | {str(path): path.relative_to(common).as_posix() for path in local}
