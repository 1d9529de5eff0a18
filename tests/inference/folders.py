"""Folders of exports, opened without a node."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from app_framework.cli.file_settings import read_settings
from app_framework.database import Database
from app_framework.inference.application import InferredApplication, infer_application
from app_framework.inference.files.data_files import open_tables
from app_framework.inference.opened.model_warnings import WarningFinder
from app_framework.inference.opened.warning_kinds import ModelWarning, rank_warnings
from app_framework.olap import Cube


@dataclass(frozen=True)
class Opened:
    application: InferredApplication
    warnings: list[ModelWarning]

    @property
    def kinds(self) -> list[str]:
        return [warning.kind for warning in self.warnings]


def write_files(folder: Path, files: dict[str, list[str]]) -> Path:
    folder.mkdir(exist_ok=True)
    for name, lines in files.items():
        (folder / name).write_text("\n".join(lines) + "\n", encoding="utf-8")
    return folder


def open_folder(folder: Path, settings: Sequence[str] = ()) -> Opened:
    opened = open_tables([str(folder)], read_settings(settings))
    opened.files.is_logged = False
    tables = [replace(table, load_listener=opened.files.receive_warnings) for table in opened.tables]

    async def inspect(database: Database) -> Opened:
        application = await infer_application(database, tables, {})
        model = Cube.of(application.cube.definition, database).model
        reached = {join.table.name for join in model.joins.joins.values()}
        warnings = await WarningFinder(database, opened.files, {}).find(model, reached, application)
        return Opened(application, rank_warnings(warnings))

    with Database.open(tables=tables) as database:
        return asyncio.run(inspect(database))
