"""The tables, views and functions in which DuckDB has PostgreSQL's catalogue, and the rows of cubes in them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from importlib.resources import as_file

import duckdb

from app_framework._internal.tabular.datatype import DataType
from app_framework.olap.execution.arrow import arrow_type
from app_framework.sql_endpoint.relations import FOLDER, SCHEMAS, Relation, relations
from app_framework.sql_endpoint.settings import ConnectionSettings
from app_framework.sql_endpoint.tables import CubeTable
from app_framework.sql_endpoint.types import oid_of

SETTINGS = {
    **ConnectionSettings({}),
    "default_table_access_method": "heap",
    "jit": "off",
    "max_index_keys": "32",
}
"""The values of `current_setting` and `pg_settings` without settings of the connection."""

_NAMESPACES = {"pg_catalog": 11, "information_schema": 13207, "public": 2200}
_FIRST_OID = 16384  # PostgreSQL's number of the first table that a user creates

_TYPES = {
    **dict.fromkeys(("oid", "xid", "regproc", "regtype", "int4", "cardinal_number"), "INTEGER"),
    **dict.fromkeys(("_oid", "oidvector", "_regtype"), "INTEGER[]"),
    **dict.fromkeys(("_int2", "int2vector"), "SMALLINT[]"),
    **dict.fromkeys(("_text", "_name", "_char", "_aclitem", "anyarray"), "VARCHAR[]"),
    **dict.fromkeys(("timestamptz", "time_stamp"), "TIMESTAMP WITH TIME ZONE"),
    "bool": "BOOLEAN",
    "bytea": "BLOB",
    "int2": "SMALLINT",
    "int8": "BIGINT",
    "float4": "FLOAT",
    "float8": "DOUBLE",
    "numeric": "DOUBLE",
    "interval": "INTERVAL",
}
"""DuckDB's types of the columns. Other types are texts."""

_DEFAULTS = {
    **dict.fromkeys(("oid", "xid", "regproc", "int2", "int4", "int8", "float4"), "0"),
    **dict.fromkeys(("char", "name"), "''"),
    "bool": "false",
}
"""The values of columns that have none. In the other types they are empty."""


_TABLES = """
CREATE TABLE rows.relations (owner INTEGER, oid INTEGER, namespace INTEGER, name VARCHAR, kind VARCHAR,
    width SMALLINT, description VARCHAR);
CREATE TABLE rows.columns (owner INTEGER, relation INTEGER, number SMALLINT, name VARCHAR, type INTEGER,
    modifier INTEGER, description VARCHAR, length SMALLINT, by_value BOOLEAN, alignment VARCHAR, storage VARCHAR,
    collation_oid INTEGER, category VARCHAR);
"""

_ADD_RELATIONS = """
INSERT INTO rows.relations SELECT $owner, unnest($oids::INTEGER[]), unnest($namespaces::INTEGER[]),
    unnest($names::VARCHAR[]), unnest($kinds::VARCHAR[]), unnest($widths::SMALLINT[]), unnest($descriptions::VARCHAR[])
"""

_ADD_COLUMNS = """
INSERT INTO rows.columns SELECT $owner, c.*, typlen, typbyval, typalign, typstorage, typcollation, typcategory
FROM (SELECT unnest($relations::INTEGER[]), unnest($numbers::SMALLINT[]), unnest($names::VARCHAR[]),
    unnest($types::INTEGER[]) AS type, unnest($modifiers::INTEGER[]), unnest($descriptions::VARCHAR[])) c
JOIN rows.types t ON t.oid = c.type
"""


@dataclass(frozen=True, slots=True)
class _CatalogColumn:
    name: str
    type_oid: int
    modifier: int = -1
    description: str = ""


@dataclass(frozen=True, slots=True)
class _CatalogTable:
    oid: int
    schema: str
    name: str
    kind: str
    columns: Sequence[_CatalogColumn]
    description: str = ""


@dataclass(frozen=True, slots=True)
class Names:
    """The objects of the catalogue that are no tables."""

    functions: frozenset[str]
    type_oids: Mapping[str, int]


def create(connection: duckdb.DuckDBPyConnection) -> Names:
    """Create the catalogue without cubes."""
    for schema in ("rows", *SCHEMAS.values()):
        connection.execute(f"CREATE SCHEMA {schema}")
    connection.execute(_TABLES)
    _load(connection, "types", relations()["pg_catalog", "pg_type"])
    _load(connection, "functions", relations()["pg_catalog", "pg_proc"])
    for relation in relations().values():
        connection.execute(_write_definition(connection, relation))
    oids = dict(connection.execute("SELECT typname, oid FROM rows.types").fetchall())
    _add(
        connection,
        0,
        [
            _CatalogTable(
                relation.oid,
                relation.schema,
                relation.name,
                relation.kind,
                [_CatalogColumn(name, oids[t]) for name, t in relation.columns.items()],
            )
            for relation in relations().values()
        ],
    )
    connection.execute((FOLDER / "functions.sql").read_text(encoding="utf-8"))
    found = connection.execute("SELECT DISTINCT function_name FROM duckdb_functions() WHERE schema_name = 'postgres'")
    return Names(frozenset(name for (name,) in found.fetchall()), oids)


def add_cubes(connection: duckdb.DuckDBPyConnection, owner: int, cubes: Iterable[CubeTable]) -> None:
    """Add the cubes that some connections see.

    Args:
        connection: any connection to the catalogue.
        owner: the value of the variable `tables` of these connections.
        cubes: the cubes.
    """
    tables = []
    for oid, cube in enumerate(cubes, _FIRST_OID):
        columns = [
            _CatalogColumn(
                column.name, oid_of(arrow_type(column.type)), _encode_modifier(column.type), column.description
            )
            for column in cube.columns
        ]
        tables.append(_CatalogTable(oid, "public", cube.name, "r", columns, cube.description))
    _add(connection, owner, tables)


_NAMES = {
    "types": "list(sql_name)) FROM rows.types",
    "short_types": "list(typname)) FROM rows.types",
    "functions": "list(proname)) FROM rows.functions",
    "schemas": "list(nspname)) FROM postgres.pg_namespace",
    "relations": "list(relname)) FROM postgres.pg_class",
}
"""Variables with names by their numbers, and where the names are."""


def set_variables(connection: duckdb.DuckDBPyConnection, owner: int, user: str, database: str) -> None:
    """Set what views and functions of the catalogue read about a connection.

    Args:
        connection: the connection.
        owner: the number of its cubes, see `add_cubes`.
        user: the name of the user.
        database: the name of the database to which the client connected.
    """
    for name, value in (("tables", owner), ("user", user), ("database", database)):
        connection.execute(f"SET VARIABLE {name} = ?", [value])
    for name, source in _NAMES.items():
        connection.execute(f"SET VARIABLE {name} = (SELECT map(list(oid), {source})")


def remove_cubes(connection: duckdb.DuckDBPyConnection, owners: Sequence[int]) -> None:
    """Remove cubes that no connection sees. The tables are written again, because deleted rows keep their memory."""
    for table in ("relations", "columns"):
        connection.execute(
            f"CREATE OR REPLACE TABLE rows.{table} AS SELECT * FROM rows.{table} WHERE NOT list_contains(?, owner)",  # noqa: S608
            [owners],
        )


def _add(connection: duckdb.DuckDBPyConnection, owner: int, tables: Sequence[_CatalogTable]) -> None:
    connection.execute(
        _ADD_RELATIONS,
        {
            "owner": owner,
            "oids": [table.oid for table in tables],
            "namespaces": [_NAMESPACES[table.schema] for table in tables],
            "names": [table.name for table in tables],
            "kinds": [table.kind for table in tables],
            "widths": [len(table.columns) for table in tables],
            "descriptions": [table.description for table in tables],
        },
    )
    columns = [(table.oid, number, column) for table in tables for number, column in enumerate(table.columns, 1)]
    connection.execute(
        _ADD_COLUMNS,
        {
            "owner": owner,
            "relations": [oid for oid, _, _ in columns],
            "numbers": [number for _, number, _ in columns],
            "names": [column.name for _, _, column in columns],
            "types": [column.type_oid for _, _, column in columns],
            "modifiers": [column.modifier for _, _, column in columns],
            "descriptions": [column.description for _, _, column in columns],
        },
    )


def _encode_modifier(type_name: str) -> int:
    """Return the digits of a decimal as PostgreSQL encodes them, -1 for other types."""
    kind = DataType.parse(type_name)
    return (kind.width << 16 | kind.scale) + 4 if kind.family == "decimal" else -1


def _load(connection: duckdb.DuckDBPyConnection, name: str, relation: Relation) -> None:
    """Create the table of a file, with the types that the columns have in a relation."""
    with as_file(FOLDER / f"{name}.csv") as path:
        connection.read_csv(str(path), all_varchar=True).create(f"rows.text_{name}")
    columns = [row[0] for row in connection.execute(f"DESCRIBE rows.text_{name}").fetchall()]
    types = {column: relation.columns.get(column, "text") for column in columns}
    values = ", ".join(f"{_cast(column, kind)} AS {column}" for column, kind in types.items())
    connection.execute(f"CREATE TABLE rows.{name} AS SELECT {values} FROM rows.text_{name}")  # noqa: S608
    connection.execute(f"DROP TABLE rows.text_{name}")


def _write_definition(connection: duckdb.DuckDBPyConnection, relation: Relation) -> str:
    """Return the statement that creates a relation: a view if its rows depend on the connection or the time."""
    name = f'{SCHEMAS[relation.schema]}."{relation.name}"'
    if not relation.rows:
        columns = ", ".join(f'"{column}" {_TYPES.get(kind, "VARCHAR")}' for column, kind in relation.columns.items())
        return f"CREATE TABLE {name} ({columns})"
    given = connection.sql(relation.rows).columns
    unknown = set(given) - relation.columns.keys()
    assert not unknown, f"{relation.name} has no columns {', '.join(sorted(unknown))}"
    values = ", ".join(
        f"{_cast(_quote(column) if column in given else _DEFAULTS.get(kind, 'NULL'), kind)} AS {_quote(column)}"
        for column, kind in relation.columns.items()
    )
    form = "VIEW" if "getvariable" in relation.rows or "now()" in relation.rows else "TABLE"
    return f"CREATE {form} {name} AS SELECT {values} FROM ({relation.rows})"  # noqa: S608


def _quote(name: str) -> str:
    return f'"{name}"'


def _cast(value: str, kind: str) -> str:
    return f"CAST({value} AS {_TYPES.get(kind, 'VARCHAR')})"
