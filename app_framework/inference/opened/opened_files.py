"""The files behind the tables of opened data or of a saved application, with the doubts about them."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import combinations, islice
from pathlib import Path
from typing import Literal

from typing_extensions import override

from app_framework.database.files.errors import join_names
from app_framework.database.files.formats import format_of_files
from app_framework.database.files.source_file import is_remote, shown_address
from app_framework.database.loading.table_loader import WARNED_TABLE
from app_framework.database.model.file_selection import FileSelection
from app_framework.database.model.schema import Table
from app_framework.database.model.source import shown, unescape
from app_framework.inference.files.file_groups import DataFile, columns_of, describe_missing_columns, explain_separation
from app_framework.inference.files.folder_tree import FOLDERS_MAX, FolderTree
from app_framework.inference.files.locations import is_folder, is_pattern
from app_framework.inference.files.series import find_near_misses
from app_framework.inference.files.skipped_rows import count_skipped_rows, list_skipping_settings
from app_framework.inference.files.unsupported_files import find_unsupported_files

REMARKS_MAX = 10
"""The most remarks on the files of one table."""

WarningKind = Literal["files", "load", "skipped", "overlap", "outside", "values", "joins", "types", "corrections"]


@dataclass(frozen=True, slots=True)
class ModelWarning:
    """A reason why the numbers of a cube may be wrong."""

    kind: WarningKind
    text: str
    tables: tuple[str, ...] = ()  # the tables that it reveals something about; empty if it may concern any
    is_minor: bool = False  # whether it changes no total, so that pages list it only on request
    facts: str = ""  # the text that a saved application has instead, if its advice differs


@dataclass(slots=True)
class OpenedFiles(FileSelection):
    """The files of each table, and the folders and patterns in which they were found."""

    tables: Mapping[str, Table] = field(default_factory=dict)  # with sources that list single files
    groups: Mapping[str, Sequence[DataFile]] = field(default_factory=dict)  # by table; lake tables have none
    locations: Sequence[str] = ()  # the folders, patterns and files that the user has named, as absolute patterns
    patterns: Mapping[str, Sequence[str]] = field(default_factory=dict)  # the sources of the tables that may grow
    warnings: list[ModelWarning] = field(default_factory=list)
    is_logged: bool = True  # whether the doubts of a load also go to the log
    # Rewrites the advice in a text about a table, for users who have options instead of a configuration.
    write_advice: Callable[[str, str], str] = field(default=lambda text, _: text)

    @override
    def select(self, tables: Sequence[Table]) -> Sequence[Table]:
        without_files = self.patterns.keys() - self.tables.keys()
        return [self._narrow(table) for table in tables if table.name not in without_files]

    @override
    @contextmanager
    def watch_load(self) -> Iterator[None]:
        self.warnings = [warning for warning in self.warnings if warning.kind != "load"]  # of a load with other types
        names = self._shorten_paths()

        def collect(record: logging.LogRecord) -> bool:
            table = getattr(record, WARNED_TABLE, None)
            if table is None:
                return True
            text = record.getMessage()
            if len(self.tables) == 1:
                text = text.removeprefix(f"table {table}: ")
            for file in self.groups.get(table, ()):
                if not is_remote(file.name) and Path(file.name).name in text:
                    text = text.replace(shown(Path(file.name).absolute()), names[file.path])
            self.warnings.append(ModelWarning("load", self.write_advice(text, table), (table,), facts=text))
            return self.is_logged

        logger = logging.getLogger("app_framework.database.table_loader")
        logger.addFilter(collect)
        try:
            yield
        finally:
            logger.removeFilter(collect)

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

    def check_files(self) -> None:
        """Add the warnings about missing columns, split tables, skipped rows and files that are not read."""
        for name, group in self.groups.items():
            remarks = (ModelWarning("files", text, (name,)) for text in describe_missing_columns(group))
            self.warnings += _limit_remarks(remarks)
        self.warnings += _limit_remarks(self._describe_split_tables())
        self.warnings += self._describe_skipped_rows()
        self.warnings += self._describe_unsupported_files()
        self.warnings += self._describe_near_misses()
        self.warnings += self._describe_unsearched_folders()

    def list_paths(self) -> list[str]:
        """Return the absolute paths and the addresses of the files that are read."""
        return [file.path for group in self.groups.values() for file in group]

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
        source = self.tables[table.name].source if table.source.files == patterns else table.source
        return replace(table, source=source and replace(source, _patterns=patterns))

    def _describe_split_tables(self) -> Iterator[ModelWarning]:
        for earlier, later in combinations(self.groups, 2):
            if text := explain_separation(self.groups[earlier], self.groups[later]):
                yield ModelWarning("files", text, (later, earlier))

    def _describe_near_misses(self) -> Iterator[ModelWarning]:
        if missed := [*find_near_misses(filter(is_pattern, self.locations), self.list_paths())]:
            hint = "Put such a file beside the others, with the same format and suffix"
            yield ModelWarning("files", f"{self.name_unread(missed)}, because no pattern matches. {hint}")

    def _describe_unsearched_folders(self) -> Iterator[ModelWarning]:
        for location in filter(is_folder, self.locations):
            root = Path(unescape(location))
            if unsearched := FolderTree.of(root).unsearched:
                names = join_names(folder.relative_to(root).as_posix() for folder in unsearched)
                text = f"the search for files that are not read ends after {FOLDERS_MAX:,} folders, before {names}"
                yield ModelWarning("files", text)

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
                yield ModelWarning("skipped", f"rows of {name} may be skipped ({causes})", (name,))
                continue
            counts = {names[file.path]: count_skipped_rows(Path(file.name), written, settings) for file in group}
            if total := sum(counts.values()):
                files = join_names(file for file, count in counts.items() if count)
                subject = f"1 row of {files} is" if total == 1 else f"{total:,} rows of {files} are"
                yield ModelWarning("skipped", f"{subject} skipped ({causes})", (name,))

    def _describe_unsupported_files(self) -> Iterator[ModelWarning]:
        read = self.list_paths()
        if unsupported := find_unsupported_files(self.locations, read):
            names = shorten_paths([*read, *unsupported])
            subject = "may hold data, but is" if len(unsupported) == 1 else "may hold data, but are"
            hint = "Unpack archives and move them away, and save other formats as CSV, JSON, Parquet or a spreadsheet"
            yield ModelWarning("files", f"{join_names(names[path] for path in unsupported)} {subject} not read. {hint}")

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


def _limit_remarks(remarks: Iterator[ModelWarning]) -> Iterator[ModelWarning]:
    """Yield the first remarks, and count the others, so that a new one shows also when the first are accepted."""
    yield from islice(remarks, REMARKS_MAX - 1)
    last = next(remarks, None)
    if last is None:
        return
    count = sum(1 for _ in remarks)
    yield replace(last, text=f"{last.text}. Further warnings of this kind are left out: {count:,}") if count else last
