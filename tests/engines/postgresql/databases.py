"""A database of PostgreSQL whose collation, time zone and settings are all unlike DuckDB's."""

from __future__ import annotations

import io
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb
import psycopg
import pyarrow.csv
from sqlalchemy import make_url

from tests.engines.twins import ENGINE_ZONE

DEFAULTS = {
    "TimeZone": ENGINE_ZONE,
    "DateStyle": "German, DMY",
    "extra_float_digits": "-3",
    "standard_conforming_strings": "off",
    "transform_null_equals": "on",
    "array_nulls": "off",
}
_TYPES = {"DOUBLE": "float8", "FLOAT": "real", "TINYINT": "smallint", "VARCHAR": "text", "DOUBLE[]": "float8[]"}


@dataclass
class ForeignDatabase:
    """The database, with the rights of its owner."""

    address: str

    def connect(self, **options: Any) -> psycopg.Connection[Any]:
        plain = "-cDateStyle=ISO -cTimeZone=UTC -cstandard_conforming_strings=on -ctransform_null_equals=off"
        return psycopg.connect(self.address, options=plain, **options)

    def execute(self, sql: str) -> list[tuple[Any, ...]]:
        with self.connect(autocommit=True) as connection:
            result = connection.execute(sql)
            return result.fetchall() if result.description else []

    def load(self, table: str, file: Path | str, where: str = "true", **types: str) -> None:
        """Create a table from a Parquet file, with other types for some columns."""
        with duckdb.connect() as local, self.connect() as connection:
            local.execute("SET TimeZone = 'UTC'")
            rows = f"(SELECT * FROM '{file}' WHERE {where})"
            described = local.execute(f"DESCRIBE {rows}").fetchall()
            columns = ", ".join(f'"{name}" {types.get(name) or _TYPES.get(kind, kind)}' for name, kind, *_ in described)
            if "." in table:
                connection.execute(f"CREATE SCHEMA IF NOT EXISTS {table.partition('.')[0]}")
            connection.execute(f"CREATE TABLE {table} ({columns})")
            text = io.BytesIO()
            texts = ", ".join(_write_text(name, kind) for name, kind, *_ in described)
            pyarrow.csv.write_csv(local.sql(f"SELECT {texts} FROM {rows}").to_arrow_table(), text)
            with connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv, HEADER)") as copy:
                copy.write(text.getvalue())
            connection.execute(f"ANALYZE {table}")


def _write_text(column: str, kind: str) -> str:
    text = f'CAST("{column}" AS VARCHAR)'
    return f"translate({text}, '[]', '{{}}')" if kind == "DOUBLE[]" else text


@contextmanager
def create_foreign_database(server: str) -> Iterator[ForeignDatabase]:
    name = f"engine_{secrets.token_hex(6)}"
    with psycopg.connect(server, autocommit=True) as owner:
        owner.execute(f"CREATE DATABASE {name} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'")
        for setting, value in DEFAULTS.items():
            owner.execute(f"ALTER DATABASE {name} SET {setting} = '{value}'")
        try:
            yield ForeignDatabase(make_url(server).set(database=name).render_as_string(hide_password=False))
        finally:
            owner.execute(f"DROP DATABASE {name} WITH (FORCE)")
