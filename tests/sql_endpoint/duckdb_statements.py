"""A reader of statements that lets DuckDB answer them, to test the protocol without cubes."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import duckdb
import pyarrow as pa

from app_framework.boot import Events, component
from app_framework.security import UnauthenticatedError
from app_framework.sql_endpoint import SqlError, types
from app_framework.sql_endpoint.protocol.client_stream import StreamLimits
from app_framework.sql_endpoint.protocol.connection import ConnectionSetup, SqlConnection
from app_framework.sql_endpoint.protocol.cursors import ResultMemory
from app_framework.sql_endpoint.protocol.password_exchange import PasswordExchange
from app_framework.sql_endpoint.protocol.server import SqlServer
from app_framework.sql_endpoint.protocol.session import SessionLimits
from app_framework.sql_endpoint.protocol.startup import Startup
from app_framework.testing import ContextRunner

RECEIVERS = {
    name: f"{name}_recv" for name in ("date", "interval", "json", "numeric", "time", "timestamp", "timestamptz", "uuid")
}
TYPE_TABLE = "({}) pg_type".format(
    " UNION ALL ".join(
        f"SELECT {oid} oid, '{name}' typname, '{receive}' typreceive, 0 typbasetype, 0 typrelid, {array} typarray, "
        "'b' typtype"
        for each in types.TYPES
        for oid, name, receive, array in [
            (each.oid, each.name, RECEIVERS.get(each.name, f"{each.name}recv"), each.array_oid),
            (each.array_oid, f"_{each.name}", "array_recv", 0),
        ]
    )
)
"""The types of PostgreSQL with their numbers, which ADBC reads."""

TYPES = {"int": pa.int32(), "int8": pa.int64(), "date": pa.date32(), "timestamp": pa.timestamp("us")}


@dataclass
class DuckDBStatement:
    database: duckdb.DuckDBPyConnection
    sql: str
    parameters: Sequence[pa.DataType]

    @property
    def columns(self) -> pa.Schema:
        return self._run([None] * len(self.parameters), "SELECT * FROM ({}) LIMIT 0").schema

    async def run(self, arguments: Sequence[object] = ()) -> pa.Table:
        running = asyncio.get_running_loop().run_in_executor(None, self._run, list(arguments))
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            while not running.done():  # it may not have begun
                self.database.interrupt()
                await asyncio.wait({running}, timeout=0.05)
            running.exception()
            raise

    @property
    def notices(self) -> tuple[()]:
        return ()

    @property
    def missing(self) -> tuple[()]:
        return ()

    async def explain(self, arguments: Sequence[object] = ()) -> str:
        return f"DuckDB\n  {self.sql}"

    def _run(self, arguments: Sequence[object], form: str = "{}") -> pa.Table:
        try:
            return self.database.sql(form.format(self.sql), params=arguments).to_arrow_table()
        except duckdb.Error as error:
            raise SqlError(str(error)) from error


@dataclass
class DuckDBStatements:
    """Reads statements of one connection, and remembers its settings."""

    database: duckdb.DuckDBPyConnection = field(default_factory=duckdb.connect)
    settings: Mapping[str, str] = field(default_factory=dict)

    async def read(
        self, sql: str, parameters: Sequence[pa.DataType | None] = (), settings: Mapping[str, str] = {}
    ) -> DuckDBStatement:
        self.settings = settings
        sql = sql.replace("pg_catalog.pg_type", TYPE_TABLE).replace("typreceive != 0 OR typsend != 0", "true")
        casts = {int(number): TYPES.get(kind) for number, kind in re.findall(r"\$(\d+)(?:::(\w+))?", sql)}
        given = dict(enumerate(parameters, 1))
        types = [
            given.get(number) or casts.get(number) or pa.string() for number in range(1, max(casts, default=0) + 1)
        ]
        return DuckDBStatement(self.database.cursor(), sql, types)

    def close(self) -> None:
        self.database.close()


@dataclass
class AnyLogin:
    """Accepts everybody, or the password `open sesame`."""

    needs_password: bool = False
    readers: list[DuckDBStatements] = field(default_factory=list)

    async def reader(self, startup: Startup, client: PasswordExchange) -> DuckDBStatements:
        if self.needs_password and await client.ask_for_password() != "open sesame":
            raise UnauthenticatedError("invalid username or password")
        self.readers.append(DuckDBStatements())
        return self.readers[-1]


@contextmanager
def sql_server(
    login: AnyLogin | None = None,
    limits: SessionLimits | None = None,
    stream_limits: StreamLimits | None = None,
    buffered_bytes_max: int = 1_000_000_000,
    login_timeout_s: float = 30.0,
    **options: Any,
) -> Iterator[SqlServer]:
    """Run a server on a free port, in a thread of its own."""
    setup = ConnectionSetup(
        login or AnyLogin(),
        ResultMemory(buffered_bytes_max),
        limits or SessionLimits(),
        stream_limits or StreamLimits(),
        login_timeout_s,
    )

    @component
    def server(events: Events) -> SqlServer:
        return SqlServer(partial(SqlConnection, setup), events, port=0, **options)

    with ContextRunner(sources=[server]).run() as context:
        yield context[SqlServer]
