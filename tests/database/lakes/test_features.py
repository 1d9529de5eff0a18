"""Features of lake tables that Spark and Flink write, and the two libraries only read."""

from __future__ import annotations

import json
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import parquet

from app_framework.database import Database, ModelError, Source, Table
from tests.database.lakes.lake_tables import Iceberg, assert_equal, configure, load, make_rows

pytestmark = pytest.mark.slow


def add_delete_file(lake: Iceberg, rows: pa.Table, **more: object) -> None:
    """Commit a delete file for the partition of Graz, in a manifest of deletes."""
    from pyiceberg.manifest import DataFile, FileFormat, ManifestContent, ManifestWriterV2
    from pyiceberg.typedef import Record

    parquet.write_table(rows, path := lake.path / "data/deletes.parquet")
    file = DataFile.from_args(
        file_path=path.as_uri(),
        file_format=FileFormat.PARQUET,
        partition=Record("Graz"),
        record_count=len(rows),
        file_size_in_bytes=path.stat().st_size,
        **more,
    )
    file.spec_id = lake.table.spec().spec_id
    with pytest.MonkeyPatch.context() as patch, lake.table.transaction() as transaction:
        patch.setattr(ManifestWriterV2, "content", lambda _: ManifestContent.DELETES)
        with transaction.update_snapshot().overwrite() as snapshot:
            snapshot.append_data_file(file)


def test_position_deletes_remove_rows_of_a_followed_table(tmp_path: Path) -> None:
    lake = Iceberg(tmp_path)
    lake.append(make_rows(0, 4, 8))
    (task,) = lake.table.scan().plan_files()
    with configure(tmp_path, iceberg=str(lake.path), every="200ms").run() as node:
        lake.append(make_rows(12, 16))
        assert_equal(node, lake)
        add_delete_file(lake, pa.table({"file_path": [task.file.file_path], "pos": [1]}), content=1)
        assert_equal(node, lake)
    assert load(iceberg=lake.path) == [0, 8, 12, 16]
    with pytest.raises(ModelError, match="has rows that are not in that table"):
        load(parquet=lake.path / "data/*/*.parquet")


def test_equality_deletes_are_refused_by_name(tmp_path: Path) -> None:
    lake = Iceberg(tmp_path)
    lake.append(make_rows(0, 4))
    add_delete_file(lake, pa.table({"id": [4]}), content=2, equality_ids=[1])
    with pytest.raises(ModelError, match="equality deletes"):
        load(iceberg=lake.path)
    with pytest.raises(ModelError, match="Use `iceberg: "):
        load(parquet=lake.path / "data/*/*.parquet")


@pytest.mark.parametrize("mode", ["name", "id"])
def test_mapped_columns_have_their_current_names(mode: str, tmp_path: Path) -> None:
    """The file was written before `a` and `b` exchanged their names, and before `c` was dropped and added again."""
    stored = [pa.field(name, pa.int64(), metadata={"PARQUET:field_id": str(n)}) for n, name in enumerate("abc", 1)]
    parquet.write_table(pa.table([[1], [2], [3]], schema=pa.schema(stored)), file := tmp_path / "rows.parquet")
    fields = [
        {
            "name": name,
            "type": "long",
            "nullable": True,
            "metadata": {"delta.columnMapping.id": number, "delta.columnMapping.physicalName": physical},
        }
        for name, number, physical in [("b", 1, "a"), ("a", 2, "b"), ("fiscal year", 4, "col-4"), ("c", 5, "col-5")]
    ]
    actions = {
        "protocol": {"minReaderVersion": 2, "minWriterVersion": 5},
        "metaData": {
            "id": "orders",
            "format": {"provider": "parquet", "options": {}},
            "schemaString": json.dumps({"type": "struct", "fields": fields}),
            "partitionColumns": ["fiscal year"],
            "configuration": {"delta.columnMapping.mode": mode, "delta.columnMapping.maxColumnId": "5"},
        },
        "add": {
            "path": file.name,
            "partitionValues": {"col-4": "2025"},
            "size": file.stat().st_size,
            "modificationTime": 0,
            "dataChange": True,
        },
    }
    (log := tmp_path / "_delta_log").mkdir()
    (log / f"{0:020}.json").write_text("\n".join(json.dumps({name: each}) for name, each in actions.items()))
    with Database.open(tables=[Table("t", Source.of(delta=tmp_path))]) as database:
        assert database.query('SELECT a, b, c, "fiscal year" FROM t') == [(2, 1, None, 2025)]
    with Database.open(
        tables=[Table("t", Source.of(delta=tmp_path, where='a = 2 AND c IS NULL AND "fiscal year" > 9'))]
    ) as database:
        assert database.query("SELECT b FROM t") == [(1,)]
