"""Tables of Apache Iceberg."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from functools import cached_property

import pyarrow as pa
from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.expressions import AlwaysTrue
from pyiceberg.io.pyarrow import ArrowScan, PyArrowFileIO, _read_all_delete_files, schema_to_pyarrow
from pyiceberg.serializers import FromInputFile
from pyiceberg.table import FileScanTask, StaticTable, Table
from typing_extensions import override

from app_framework.database.lakes.folder import ICEBERG_LOG, Folder
from app_framework.database.lakes.logs import find_metadata
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.model.source import Source, unescape


class IcebergSnapshot(LakeSnapshot):
    """The current snapshot of an Iceberg table."""

    def __init__(self, source: Source) -> None:
        if source.catalog is None:
            self._table = _open_folder(Folder.at(unescape(source.files[0])))
        else:
            properties = dict(source.catalog)
            with load_catalog(properties.pop("name", None), **properties) as catalog:
                self._table = catalog.load_table(source.files[0])
        metadata = self._table.metadata
        self.label = str(metadata.current_snapshot_id or "none")
        self.identity = f"{metadata.table_uuid} {metadata.current_schema_id}"

    @cached_property
    @override
    def schema(self) -> pa.Schema:
        return schema_to_pyarrow(self._table.schema(), include_field_ids=False)

    @cached_property
    def _tasks(self) -> list[tuple[str, FileScanTask]]:
        root = self._table.location().rstrip("/") + "/"
        return [(task.file.file_path.removeprefix(root), task) for task in self._table.scan().plan_files()]

    @override
    def list_files(self) -> Mapping[str, bool]:
        return {path: not task.delete_files for path, task in self._tasks}

    @override
    def read_batches(self, files: Set[str] | None = None) -> Iterator[pa.RecordBatch]:
        table = self._table
        tasks = [task for path, task in self._tasks if files is None or path in files]
        scan = ArrowScan(table.metadata, table.io, table.schema(), AlwaysTrue())
        # The public `to_record_batches` reads all files into memory, however slowly its batches are taken.
        return scan._record_batches_from_scan_tasks_and_deletes(tasks, _read_all_delete_files(table.io, tasks))


def _open_folder(folder: Folder) -> Table:
    """Return the table in a folder, or the one that a file of metadata describes."""
    io = PyArrowFileIO()
    if folder.bucket is not None:
        io.fs_by_scheme = lambda *_: folder.bucket
    file = folder if folder.path.name.endswith(".metadata.json") else folder / ICEBERG_LOG / find_metadata(folder)
    metadata = FromInputFile.table_metadata(io.new_input(file.address))
    return StaticTable(("folder", folder.path.name), metadata, file.address, io, NoopCatalog("folder"))
