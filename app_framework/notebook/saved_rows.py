"""Saving an application together with the rows that exist only in the node."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, override

import pyarrow.parquet

from app_framework._internal.tabular.quoting import quote
from app_framework.database import Database
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.model.amounts import list_amounts, write_doubles
from app_framework.database.versions.history import DataView
from app_framework.inference.application import InferredApplication
from app_framework.inference.opened.opened_files import OpenedFiles
from app_framework.inference.saved_application import FILE, ApplicationExistsError, create_folder
from app_framework.notebook.inputs import declare_parquet
from app_framework.studio.opened_model import OpenedModel

DATA_FOLDER = "data"
BATCH_ROWS = 100_000
SAVE_S_MAX = 3600.0


class ModelWithRows(OpenedModel):
    """A model that is saved with the current rows of its data frames, and of files whose tables were written to."""

    def __init__(
        self, inferred: InferredApplication, database: Database, frames: Collection[str], files: OpenedFiles
    ) -> None:
        super().__init__(inferred, files)
        self._database = database
        self._frames = frames
        self._loaded = database.version

    @override
    def save(
        self,
        application: InferredApplication,
        folder: Path,
        *,
        overwrite: bool,
        views: Path | None,
        warn: Callable[[str], None],
    ) -> Path:
        files = {
            table.name: folder / DATA_FOLDER / f"{table.name}.parquet"
            for table in application.tables
            if table.name in self._frames or self._database.changes(table.name).last > self._loaded
        }
        written = [folder / FILE, *files.values()]
        if not overwrite and (existing := next(filter(Path.exists, written), None)):
            raise ApplicationExistsError(existing)
        if files:
            create_folder(folder / DATA_FOLDER)
            # A full disk must not replace an earlier file with a partial one.
            with TemporaryDirectory(prefix=".saving-", dir=folder / DATA_FOLDER) as staging:
                self._database.submit_job(lambda cursor: self._write(cursor, [*files], staging), SAVE_S_MAX).result()
                for name, file in files.items():
                    Path(staging, name).replace(file)
        tables = [
            declare_parquet(table.name, files[table.name], table.key) if table.name in files else table
            for table in application.tables
        ]
        if branches := ", ".join(self._database.branches):
            warn(f"Only master was saved. Create these branches again in the application: {branches}.")
        return super().save(replace(application, tables=tables), folder, overwrite=overwrite, views=views, warn=warn)

    def _write(self, cursor: Cursor, tables: Sequence[str], folder: str) -> None:
        """Write one version of some tables to Parquet files that are named after them."""

        def write(view: DataView) -> None:
            for name in tables:
                amounts = list_amounts(self._database.tables[name])
                rows = f"FROM {write_doubles(view.sources.get(name, quote(name)), amounts)}"
                empty: Any = cursor.arrow(f"{rows} LIMIT 0")
                with pyarrow.parquet.ParquetWriter(Path(folder, name), empty.schema) as writer:
                    for batch in cursor.stream_arrow(rows, (), BATCH_ROWS):
                        writer.write_batch(batch)

        self._database.read(cursor, write)
