"""UUIDs that are copied from SQLite are found as the application writes them."""

from __future__ import annotations

from pathlib import Path
from uuid import UUID

import pytest
from sqlalchemy import CHAR, Column, MetaData, NullPool, Table, Uuid, create_engine, text

from app_framework.database import Database
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner

ID = UUID("5dbd2c2e-6a3c-4f7e-9d0a-000000000001")
MODELS = MetaData()
ORDERS = Table("orders", MODELS, Column("id", Uuid, primary_key=True), Column("md5", CHAR(32)))


@pytest.mark.slow
@pytest.mark.parametrize("sql", ["select id as tenant, md5 as id from orders -- all", "select * from renamed"])
def test_a_uuid_of_a_model_finds_its_row_and_a_hash_stays_text(sql: str, tmp_path: Path) -> None:
    address = f"sqlite:///{tmp_path / 'shop.db'}"
    with create_engine(address, poolclass=NullPool).begin() as connection:
        MODELS.create_all(connection)
        connection.execute(text("CREATE VIEW renamed AS SELECT id AS tenant, md5 AS id FROM orders"))
        connection.execute(ORDERS.insert().values(id=ID, md5=ID.hex))
    table = {"source": {"sql": sql, "every": "1s"}, "key": "tenant"}
    settings = {"sql.url": address, "database.path": tmp_path / "a.duckdb", "database.tables.orders": table}
    runner = ContextRunner([DatabaseAutoConfiguration, SqlAutoConfiguration]).properties(settings)
    model = CubeDefinition.of("c", base="orders", dimensions={"D": ["tenant", "id"]}, measures={"n": {"count": "*"}})
    # Without models, the copy has text, as in the files of release 0.5.
    for application, spellings in ((runner, [ID.hex]), (runner.sources(MODELS), [ID, str(ID), ID.hex])):
        with application.run() as context:
            cube = Cube.of(model, context[Database])
            for each in spellings:
                assert cube.query_sync(CubeQuery(["n"], ["id"], where={"tenant": each})).rows == [(ID.hex, 1)]
