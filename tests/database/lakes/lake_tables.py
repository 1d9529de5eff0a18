"""Delta and Iceberg tables that their own libraries write."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.health import DatabaseHealth
from app_framework.testing import ContextRunner
from tests.files.file_servers import bucket as bucket, files as files

SCHEMA = pa.schema(
    {"id": pa.int64(), "city": pa.string(), "amount": pa.decimal128(9, 2), "at": pa.timestamp("us", "UTC")}
)
CITIES = ["Graz", "São Paulo/50%", None, "007"]


def make_rows(*ids: int, amount: int = 1) -> pa.Table:
    rows = [(n, CITIES[n % 4], Decimal(amount) / 4, datetime(2025, 3, 30, n % 24, tzinfo=UTC)) for n in ids]
    return pa.Table.from_pylist([dict(zip(SCHEMA.names, row, strict=True)) for row in rows], SCHEMA)


class Delta:
    kind = "delta"

    def __init__(self, folder: Path) -> None:
        from deltalake import DeltaTable

        self.path = folder / "orders"
        self.table = DeltaTable.create(self.path, SCHEMA, partition_by=["city"])

    def append(self, rows: pa.Table) -> None:
        from deltalake import write_deltalake

        write_deltalake(self.table, rows, mode="append", schema_mode="merge")

    def delete(self, id_: int) -> None:
        self.table.delete(f"id = {id_}")

    def update(self, id_: int) -> None:
        self.table.update({"amount": "7"}, predicate=f"id = {id_}")

    def compact(self, _: int = 0) -> None:
        self.table.optimize.compact()
        self.table.create_checkpoint()

    def rename(self) -> None:
        from deltalake import write_deltalake

        rows = self.read().rename_columns({"amount": "price"})
        write_deltalake(self.table, rows, mode="overwrite", schema_mode="overwrite")

    def read(self) -> pa.Table:
        return pa.table(self.table.scan())

    def label(self) -> str:
        return str(self.table.version())


class Iceberg:
    kind = "iceberg"

    def __init__(self, folder: Path, **properties: str) -> None:
        from pyiceberg.catalog.sql import SqlCatalog

        self.path, self.uri = folder / "shop/orders", f"sqlite:///{folder}/catalog.db"
        self.catalog = SqlCatalog("lake", **{"uri": self.uri, "warehouse": f"file://{folder}", **properties})
        self.catalog.create_namespace("shop")
        self.table = self.catalog.create_table("shop.orders", SCHEMA)
        self.table.update_spec().add_identity("city").commit()

    def append(self, rows: pa.Table) -> None:
        self.table.update_schema().union_by_name(rows.schema).commit()
        self.table.append(rows)

    def delete(self, id_: int) -> None:
        self.table.delete(f"id = {id_}")

    def update(self, id_: int) -> None:
        self.table.overwrite(make_rows(id_, amount=28), f"id = {id_}")

    def compact(self, _: int = 0) -> None:
        self.table.overwrite(self.read())

    def rename(self) -> None:
        self.table.update_schema().rename_column("amount", "price").commit()

    def read(self) -> pa.Table:
        return self.table.scan().to_arrow()

    def label(self) -> str:
        return str(self.table.metadata.current_snapshot_id)


Lake = Delta | Iceberg


@pytest.fixture(params=[Delta, Iceberg])
def lake(request: pytest.FixtureRequest, tmp_path: Path) -> Lake:
    made: Lake = request.param(tmp_path)
    made.append(make_rows(*range(8)))
    return made


def load(**source: Any) -> list[object]:
    with Database.open(tables=[Table("t", Source.of(**source))]) as database:
        return [row[0] for row in database.query("SELECT id FROM t ORDER BY id")]


def configure(folder: Path, **source: object) -> ContextRunner:
    settings = {"database": {"path": "shop.duckdb", "tables": {"t": {"source": source}}}}
    (folder / "application.yml").write_text(json.dumps(settings))
    return ContextRunner([DatabaseAutoConfiguration]).directory(folder)


def wait_for(node: ApplicationContext, is_reached: Callable[[Any], object]) -> Any:
    end_s = time.monotonic() + 40
    while not is_reached(state := node[DatabaseHealth].health().details["lakes"]["t"]):
        assert time.monotonic() < end_s, state
        time.sleep(0.02)
    return state


def assert_equal(node: ApplicationContext, lake: Lake) -> None:
    wait_for(node, lambda state: state["snapshot"] == lake.label())
    expected = lake.read().select([*node[Database].tables["t"].columns]).to_pylist()
    assert Counter(node[Database].query("FROM t")) == Counter(tuple(row.values()) for row in expected)
