"""Checks the sources of tables without reading them: their settings, and whether their files exist."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from app_framework._internal.tabular.datatype import DataType
from app_framework.database.errors import ModelProblem
from app_framework.database.lakes.folder import Folder
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError, Source, shown, unescape
from app_framework.files.file_names import is_remote, shown_address
from app_framework.files.formats import FORMATS, LAKES, FileFormat, format_of_files
from app_framework.files.settings import FileSettings

_logger = logging.getLogger("app_framework.database.setting_checks")

_OF_VALUES = ("null_values", "range", "skip_totals")
"""The settings without which a file has other rows or values. The others only describe how it is written."""
_CONVERTED = {"decimal": ("integer", "decimal", "float"), "date_format": ("date", "timestamp", "zoned")}
"""The types to which texts of JSON and spreadsheets are converted with these settings, if a column declares them."""


def check_source(table: Table, declared: Iterable[DataType] | None = None) -> list[ModelProblem]:
    """Check the settings in the source of a table, as `check_settings` does."""
    source = table.source
    if source is None:
        return []
    files = ", ".join(shown_address(file) if is_remote(file) else shown(Path(file)) for file in source.files)
    return check_settings((*table.path, "source"), source.settings, format_of_files(source.format), files, declared)


def check_files(table: Table) -> list[ModelProblem]:
    """Return the error if a file of a table does not exist. Files on other machines are not looked for."""
    source = table.source
    if source is None:
        return []
    if source.format in LAKES:
        place = unescape(source.files[0])
        if source.catalog is not None or source.is_remote or Path(Folder.at(place).path).exists():
            return []
        return [missing_file(table, source, MissingFileError(place, "there is no table", ()))]
    try:
        replace(source, files=tuple(file for file in source.files if not is_remote(file))).found()
    except MissingFileError as error:
        return [missing_file(table, source, error)]
    return []


def missing_file(table: Table, source: Source, error: MissingFileError) -> ModelProblem:
    """Return the problem for a file that does not exist."""
    path = (*table.path, "source", source.format)
    named = Folder.at(error.name)
    above = named.path.parents if Path(error.name).is_dir() else ()
    for folder in (named, *map(Folder, above)):
        if kind := folder.find_format():
            text = f"{folder} is a table of {kind.title()}. Use `{kind}: {folder}`."
            return ModelProblem(path, "SOURCE_MISSING", text)
    return ModelProblem(path, "SOURCE_MISSING", str(error), error.near, word=Path(error.name).name)


def check_settings(
    path: tuple[str | int, ...],
    settings: FileSettings,
    written: FileFormat | None,
    files: str,
    declared: Iterable[DataType] | None = None,
) -> list[ModelProblem]:
    """Return the settings that files of this format cannot follow, and log those that change nothing.

    Args:
        path: the place of the settings in the configuration.
        settings: the settings.
        written: the format of the files; None for documents and keyed tables.
        files: the files, for messages.
        declared: the types of the columns that have a declared one; None if they are not known.
    """
    kind, used = (FORMATS[written].title, FORMATS[written].settings) if written else ("not a file", frozenset())
    families = None if declared is None or settings.convert_texts else {data_type.family for data_type in declared}
    problems: list[ModelProblem] = []
    for name in settings.chosen():
        word = name.replace("_", "-")
        if name not in used:
            if name in _OF_VALUES:
                text = f"`{word}` does not apply to {files}, which is {kind}. Remove it, or correct the format."
                problems.append(ModelProblem((*path, word), "UNUSED_SETTING", text, of_key=True))
            else:
                _logger.warning("%s has no effect on %s, which is %s", ".".join(map(str, (*path, word))), files, kind)
        elif written != "csv" and name in _CONVERTED and families is not None and families.isdisjoint(_CONVERTED[name]):
            _logger.warning(
                "%s has no effect on %s: texts in %s stay texts, unless `columns` gives them another type."
                " Set `convert-texts: true` to recognise their types",
                ".".join(map(str, (*path, word))),
                files,
                kind,
            )
    return problems
