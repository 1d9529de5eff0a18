"""The tables of durable events. They are created and upgraded here, apart from the application's migrations.

A delivery is in one of four states:

=======  =================  ======================================================================
state    column that is set
=======  =================  ======================================================================
ready    ``due``            it can be claimed from that time on, if it is the first of its key
claimed  ``claimed_until``  a process is handling it, until that time or the end of its heartbeat
dead     ``dead_since``     it waits for an operator
parked   none               it waits for an earlier delivery of its key, which has ``has_followers``
=======  =================  ======================================================================

Claims read only ready rows, so their cost does not depend on the backlog.
"""

from __future__ import annotations

import hashlib
import json
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any

import sqlalchemy as sa

from app_framework.sql.database import WRITES_FIRST, SqlDatabase

metadata = sa.MetaData()
SCHEMA_MAP = "schema_translate_map"
"""The execution option that gives these tables their schema, whatever `search_path` or map a session has."""


def _build_partial_index(name: str, *columns: str, where: str, unique: bool = False) -> sa.Index:
    is_set = sa.text(f"{where} IS NOT NULL")
    return sa.Index(f"af_deliveries_{name}", *columns, unique=unique, sqlite_where=is_set, postgresql_where=is_set)


deliveries = sa.Table(
    "af_deliveries",
    metadata,
    sa.Column("id", sa.BigInteger().with_variant(sa.Integer, "sqlite"), primary_key=True),
    sa.Column("application", sa.Text, nullable=False),  # several may share a database
    sa.Column("target", sa.Text, nullable=False),
    sa.Column("sequence", sa.Text),  # a digest of application, target and key; NULL without a key
    sa.Column("begun", sa.Text),  # the same from the first claim on, so that only one row of a key can have begun
    sa.Column("has_followers", sa.Boolean, nullable=False, server_default=sa.false()),
    sa.Column("created", sa.Double, nullable=False),
    sa.Column("due", sa.Double),
    sa.Column("claimed_until", sa.Double),
    sa.Column("dead_since", sa.Double),
    sa.Column("claim", sa.Text),
    sa.Column("attempts", sa.Integer, nullable=False, server_default="0"),
    sa.Column("takeovers", sa.Integer, nullable=False, server_default="0"),  # the claims in a row that have expired
    sa.Column("error", sa.Text),
    sa.Column("event", sa.Text, nullable=False),
    sa.Column("type", sa.Text, nullable=False),
    sa.Column("key", sa.Text),  # for people; it may be shortened
    sa.Column("traceparent", sa.Text),
    sa.Column("tracestate", sa.Text),
    sa.Column("body", sa.LargeBinary, nullable=False),
    _build_partial_index("ready", "application", "target", "due", "id", where="due"),
    _build_partial_index("claimed", "claimed_until", where="claimed_until"),
    _build_partial_index("order", "sequence", "id", where="sequence"),
    _build_partial_index("begun", "begun", where="begun", unique=True),
    sqlite_autoincrement=True,
)
received = sa.Table(
    "af_received",
    metadata,
    sa.Column("event", sa.Text, primary_key=True),  # a digest of application, type and id
    sa.Column("expires", sa.Double, nullable=False, index=True),
)
EVENT_COLUMNS = ("application", "target", "sequence", "event", "type", "key", "traceparent", "tracestate", "body")
delayed = sa.Table(
    "af_delayed",
    metadata,
    sa.Column("id", deliveries.c.id.type, sa.Identity(), primary_key=True),  # unlike a serial, it needs no grant
    *(sa.Column(name, deliveries.c[name].type) for name in ("created", "due", *EVENT_COLUMNS)),
    sa.Index("af_delayed_due", "application", "due", "id"),
    sa.Index("af_delayed_created", "application", "created"),
)
subscriptions = sa.Table(
    "af_subscriptions",
    metadata,
    *(sa.Column(name, sa.Text, primary_key=True) for name in ("application", "name", "type")),
    sa.Column("target", sa.Text, nullable=False),
    sa.Column("key", sa.Text, nullable=False),
    sa.Column("json_key", sa.Text),
    sa.Column("has_secrets", sa.Boolean, nullable=False),
    sa.Column("since", sa.Double, nullable=False),
    sa.Column("until", sa.Double),  # NULL once a process has had the listener, and 0 when it is retired
)
processes = sa.Table(
    "af_processes",
    metadata,
    sa.Column("id", sa.Text, primary_key=True),
    sa.Column("application", sa.Text, nullable=False),
    sa.Column("work", sa.Text, nullable=False),  # see `ProcessRecord`
    sa.Column("beats", sa.BigInteger, nullable=False),
    sa.Column("seen", sa.Double, nullable=False),
)
schedules = sa.Table(
    "af_schedules",
    metadata,
    *(sa.Column(name, sa.Text, primary_key=True) for name in ("application", "task")),
    sa.Column("runs", sa.BigInteger, nullable=False),
    sa.Column("due", sa.Double, nullable=False),
    sa.Column("began", sa.Double, nullable=False),
    sa.Column("process", sa.Text, nullable=False),
    sa.Column("running_on", sa.Text, nullable=False),  # the process for people; empty when the run has ended
)
versions = sa.Table("af_outbox_versions", metadata, sa.Column("version", sa.Integer, primary_key=True))

_LIST_GRANTS = sa.text(
    "SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END "
    "FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE oid = to_regclass(:name)"
)
_FIND_SCHEMA = sa.text(
    "SELECT (SELECT nspname FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace "
    "WHERE pg_class.oid = to_regclass('af_outbox_versions')), current_schema()"
)


def _add_job_tables(connection: sa.Connection) -> None:
    """Add the tables of version 2. Each user gets its rights for the deliveries, so that it still starts."""
    metadata.create_all(connection, added := [delayed, subscriptions, processes, schedules])
    if connection.dialect.name == "postgresql":
        prefix = _write_prefix(connection)
        for right, user in connection.execute(_LIST_GRANTS, {"name": prefix + deliveries.name}).all():
            grant = f"GRANT {right} ON {', '.join(prefix + table.name for table in added)} TO {user}"
            connection.exec_driver_sql(grant, execution_options={"no_parameters": True})


UPGRADES: list[Callable[[sa.Connection], object]] = [_add_job_tables]
"""The steps from version 1 on. They only add, because nodes of the previous release still use the tables."""


async def prepare_tables(database: SqlDatabase) -> dict[str, Any]:
    """Create or upgrade the tables, and return the execution options with which statements find them.

    If the tables are current, this needs no lock and no right to change tables.
    """
    current = len(UPGRADES) + 1
    schema = await database.run(_find_schema)
    options = {SCHEMA_MAP: {None: schema} if schema else None}
    if await database.run(_read_version, **options) >= current:
        return options
    from app_framework.sql.migrations.locks import lock_tables  # it loads Alembic

    is_cancelled = threading.Event()

    def upgrade(connection: sa.Connection) -> None:
        with lock_tables(connection, is_cancelled):
            if (found := _read_version(connection)) < current:
                steps = UPGRADES[found - 1 :] if found else [metadata.create_all]
                for step in steps:
                    step(connection)
                connection.execute(versions.insert(), {"version": current})

    try:
        await database.run(upgrade, **options, **{WRITES_FIRST: True})
    finally:
        is_cancelled.set()
    return options


@contextmanager
def use_own_schema(connection: sa.Connection, options: dict[str, Any]) -> Iterator[None]:
    """Apply those options for a while to a connection of the application, which may belong to a tenant."""
    before = connection.get_execution_options().get(SCHEMA_MAP)
    connection.execution_options(**options)
    try:
        yield
    finally:
        connection.execution_options(schema_translate_map=before)


def add_schema(connection: sa.Connection, statement: str) -> sa.TextClause:
    """Return an INSERT in plain SQL, which ignores those options, with the schema before its table."""
    return _parse_text(statement.replace("INTO ", "INTO " + _write_prefix(connection).replace(":", "\\:"), 1))


_parse_text = lru_cache(maxsize=64)(sa.text)


def _write_prefix(connection: sa.Connection) -> str:
    schema = connection.schema_for_object(deliveries)
    return '"' + schema.replace('"', '""') + '".' if schema else ""


def _find_schema(connection: sa.Connection) -> str | None:
    if connection.dialect.name != "postgresql":
        return None
    found_now, _ = connection.execute(_FIND_SCHEMA).one()
    connection.exec_driver_sql("SET LOCAL search_path TO DEFAULT")  # an earlier user may have left a tenant's
    found, default = connection.execute(_FIND_SCHEMA).one()
    return next((str(schema) for schema in (found, found_now, default) if schema), None)


def _read_version(connection: sa.Connection) -> int:
    if not sa.inspect(connection).has_table(versions.name, connection.schema_for_object(versions)):
        return 0
    return connection.scalar(sa.select(sa.func.max(versions.c.version))) or 0


def check_writable(connection: sa.Connection) -> None:
    """Raise the error of the database if the tables can only be read."""
    connection.execute(processes.delete().where(sa.false()))


def is_forbidden(error: Exception) -> bool:
    """Return whether an error says that the database is read-only, or that its user lacks a right."""
    cause = getattr(error, "orig", None)
    if isinstance(cause, sqlite3.Error):
        return getattr(cause, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN)
    return (getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None)) in ("25006", "42501", "3F000")


def explain_forbidden(error: Exception, *, awaits_primary: bool) -> str:
    """Return the reason and the hint for such an error."""
    hint = "Run `af migrate` as the owner of the database, and let this user write to the tables af_*"
    return (
        f"durable events cannot be stored in sql.url: {str(getattr(error, 'orig', error)).splitlines()[0]}. "
        f"{'Let sql.url lead to the primary' if awaits_primary else hint}"
    )


def make_digest(*texts: str) -> str:
    """Return a short value for an index, which stands for texts of any length and with any characters."""
    return hashlib.blake2b(json.dumps(texts).encode(), digest_size=16).hexdigest()


def clean_text(text: str, length: int) -> str:
    """Return the start of a text, without the characters that a database refuses."""
    return text[:length].replace("\0", "\\0").encode(errors="backslashreplace").decode()
