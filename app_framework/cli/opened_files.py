"""Messages of `af open`: the decisions about the cube of the files, or the reason why the files cannot be read."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from app_framework.boot import FailureAnalysis, configuration, failure_analyzer
from app_framework.cli.output import description_list
from app_framework.database.errors import ModelError
from app_framework.database.model.schema import Table
from app_framework.inference.application import InferredApplication
from app_framework.inference.profile import TableProfile

_SETTING = re.compile(r"`(?P<name>[a-z-]+): (?P<value>[^`]+)`")
_LOADING = re.compile(r"table '[^']*' cannot be loaded: ")


@configuration
class OpenedFiles:
    """Explains files that cannot be read, for users who have no configuration."""

    @failure_analyzer
    def explain(self, error: ModelError) -> FailureAnalysis:
        """Name the options that decide how the files are read."""
        reasons = [_LOADING.sub("", problem.sentence) for problem in error.problems]
        options = [
            f"--set {found['name']}={found['value'].strip(chr(34))}"
            for reason in reasons
            for found in _SETTING.finditer(reason)
        ]
        action = f"Specify how to read them: {' or '.join(dict.fromkeys(options))}" if options else "Fix the files."
        return FailureAnalysis("\n".join(reasons), action)


def summary(application: InferredApplication) -> str:
    """Return a line for each decision worth knowing."""
    tables = sorted(application.tables, key=lambda table: table.name != application.cube.name)
    lines = [_size(table, application.profiles[table.name]) for table in tables]
    return "\n".join([*lines, description_list([(head, ", ".join(items)) for head, items in _decisions(application)])])


def _size(table: Table, profile: TableProfile) -> str:
    """Return the size of a table in one line."""
    files = len(table.source.files) if table.source else 1
    return f"{table.name}: {profile.rows:,} rows, {len(profile.columns)} columns{f', {files} files' * (files > 1)}"


def _decisions(application: InferredApplication) -> Iterator[tuple[str, list[str]]]:
    cube = application.cube
    if cube.dimensions:
        yield "levels", [_levels(name, dimension) for name, dimension in cube.dimensions.items()]
    yield "measures", [measure["caption"] for measure in cube.measures.values()]
    if odd := [
        f"{' '.join(column.name.split())} is text because of {column.odd_text[:40]!r}, most other values are numbers"
        for column in application.profiles[cube.name].columns.values()
        if column.odd_text
    ]:
        yield "check", odd
    for file, (chosen, *others) in _sheets(application.tables):
        if others:
            yield "sheets", [f"{chosen} of {file}; others with --set sheet=NAME: {', '.join(others)}"]
    if cube.omitted:
        yield "left out", [f"{' '.join(name.split())} ({reason})" for name, reason in cube.omitted.items()]


def _sheets(tables: Iterable[Table]) -> Iterator[tuple[str, list[str]]]:
    """Yield the spreadsheets among the files with their sheets, the one that was read first."""
    for source in (table.source for table in tables if table.source and table.source.format == "xlsx"):
        from app_framework.database.parsing.spreadsheet import sheet_names

        for path in map(Path, source.files):
            names = sheet_names(path) if path.is_file() else [""]
            read = source.settings.sheet or names[0]
            yield path.name, [read, *(name for name in names if name != read)]


def _levels(name: str, dimension: Mapping[str, Any]) -> str:
    """Return a dimension as ``Region > State``, as ``Order date (year, month)``, or with its levels by themselves."""
    if "hierarchies" in dimension:
        return ", ".join(dimension["hierarchies"])
    levels = dimension.get("levels", {})
    if "date" in dimension:
        return f"{name} ({', '.join(levels.values())})"
    return " > ".join(level["caption"] for level in levels.values()) or name
