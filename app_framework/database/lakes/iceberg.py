"""Tables of Apache Iceberg."""

from __future__ import annotations

import ssl
import weakref
from collections.abc import Callable, Iterator, Mapping, Set
from functools import cached_property
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any, override

import pyarrow as pa
from pyiceberg import expressions
from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.io.pyarrow import ArrowScan, PyArrowFileIO, _read_all_delete_files, schema_to_pyarrow
from pyiceberg.serializers import FromInputFile
from pyiceberg.table import FileScanTask, ManifestGroupPlanner, StaticTable, Table
from pyiceberg.utils.config import Config

from app_framework._internal.system.authorities import create_web_context
from app_framework.database.lakes.folder import ICEBERG_LOG, Folder
from app_framework.database.lakes.logs import find_metadata
from app_framework.database.lakes.predicates import Junction, Predicate
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.model.source import Source, unescape

_EXPRESSIONS: Mapping[str, Any] = {
    "AND": expressions.And, "OR": expressions.Or, "IN": expressions.In, "NOT IN": expressions.NotIn,
    "<": expressions.LessThan, "<=": expressions.LessThanOrEqual, ">": expressions.GreaterThan,
    ">=": expressions.GreaterThanOrEqual, "IS NULL": expressions.IsNull, "IS NOT NULL": expressions.NotNull,
}  # fmt: skip


class IcebergSnapshot(LakeSnapshot):
    """The current snapshot of an Iceberg table."""

    def __init__(self, source: Source) -> None:
        if source.catalog is None:
            self._table = _open_folder(Folder.at(unescape(source.files[0])))
        else:
            properties = dict(source.catalog)
            name = properties.pop("name", None)
            with load_catalog(name, **properties, **self._trust_system(name, properties)) as catalog:
                self._table = catalog.load_table(source.files[0])
        metadata = self._table.metadata
        self.label = str(metadata.current_snapshot_id or "none")
        self.identity = f"{metadata.table_uuid} {metadata.current_schema_id}"

    def _trust_system(self, name: str | None, properties: Mapping[str, str]) -> dict[str, Any]:
        """Return the properties with which a catalog trusts the operating system. PyIceberg takes only a file."""
        config = Config()
        known = {**(config.get_catalog_config(name or config.get_default_catalog_name()) or {}), **properties}
        if "ssl" in known or not str(known.get("uri")).startswith("https:"):
            return {}
        if not (authorities := create_web_context().get_ca_certs(binary_form=True)):
            return {}
        with NamedTemporaryFile("w", encoding="ascii", prefix="app-framework-", suffix=".pem", delete=False) as file:
            file.writelines(map(ssl.DER_cert_to_PEM_cert, authorities))
        weakref.finalize(self, Path(file.name).unlink, missing_ok=True)  # a scan may call the catalog again
        return {"ssl": {"cabundle": file.name}}

    @cached_property
    @override
    def schema(self) -> pa.Schema:
        return schema_to_pyarrow(self._table.schema(), include_field_ids=False)

    @cached_property
    def _tasks(self) -> list[tuple[str, FileScanTask]]:
        return self._plan_files(expressions.AlwaysTrue())

    @override
    def restrict(self, predicate: Predicate) -> None:
        self._tasks = self._plan_files(_translate_predicate(predicate))

    def _plan_files(self, rows: expressions.BooleanExpression) -> list[tuple[str, FileScanTask]]:
        root = self._table.location().rstrip("/") + "/"
        try:
            tasks = self._table.scan(rows).plan_files()
        except TypeError:
            if (snapshot := self._table.current_snapshot()) is None:
                raise
            planner = _PlannerWithoutResiduals(self._table.metadata, self._table.io, rows)
            tasks = planner.plan_files(snapshot.manifests(self._table.io))
        return [(task.file.file_path.removeprefix(root), task) for task in tasks]

    @override
    def list_files(self) -> Mapping[str, bool]:
        return {path: not task.delete_files for path, task in self._tasks}

    @override
    def read_batches(self, files: Set[str] | None = None) -> Iterator[pa.RecordBatch]:
        table = self._table
        tasks = [task for path, task in self._tasks if files is None or path in files]
        scan = ArrowScan(table.metadata, table.io, table.schema(), expressions.AlwaysTrue())
        # The public `to_record_batches` reads all files into memory, however slowly its batches are taken.
        return scan._record_batches_from_scan_tasks_and_deletes(tasks, _read_all_delete_files(table.io, tasks))


class _PlannerWithoutResiduals(ManifestGroupPlanner):
    """Skips the row filter of each file. DuckDB needs none, and PyIceberg fails at `<` for a null partition."""

    @override
    def _build_residual_evaluator(self, spec_id: int) -> Callable[[Any], Any]:
        return ManifestGroupPlanner(self.table_metadata, self.io)._build_residual_evaluator(spec_id)


def _translate_predicate(predicate: Predicate) -> Any:
    build = _EXPRESSIONS[predicate.operator]
    if isinstance(predicate, Junction):
        return build(*map(_translate_predicate, predicate.parts))
    if predicate.operator in ("IN", "NOT IN"):
        return build(predicate.column, predicate.values)
    return build(predicate.column, *predicate.values)


def _open_folder(folder: Folder) -> Table:
    """Return the table in a folder, or the one that a file of metadata describes."""
    io = PyArrowFileIO()
    if folder.bucket is not None:
        io.fs_by_scheme = lambda *_: folder.bucket
    file = folder if folder.path.name.endswith(".metadata.json") else folder / ICEBERG_LOG / find_metadata(folder)
    metadata = FromInputFile.table_metadata(io.new_input(file.address))
    return StaticTable(("folder", folder.path.name), metadata, file.address, io, NoopCatalog("folder"))
