"""Records of changed rows in PostgreSQL, which triggers write, so that tables of cubes can follow them.

def upgrade() -> None:
    follow("orders", key="id")
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from alembic import op
from sqlalchemy import Connection, text

from app_framework.database.model.quoting import literal, quote
from app_framework.database.model.schema import TableSchema
from app_framework.sql.table_query import plain_text

REMOVED_EVERY = "1 hour"
"""The time between two removals of old records, whichever node makes them."""

# In a schema of their own. Otherwise, `af migrate check` would expect models of these tables.
_TABLES = """
CREATE SCHEMA IF NOT EXISTS app_framework;
CREATE TABLE IF NOT EXISTS app_framework.changes (
    source text NOT NULL,
    key text, -- null stands for all rows, after TRUNCATE
    xid xid8 NOT NULL DEFAULT pg_current_xact_id()
);
CREATE INDEX IF NOT EXISTS changes_xid ON app_framework.changes (source, xid);
CREATE TABLE IF NOT EXISTS app_framework.ended_transactions (
    ended_before xid8 NOT NULL, -- all earlier transactions had ended at this time
    at timestamptz NOT NULL DEFAULT now(),
    is_removed boolean NOT NULL DEFAULT false -- whether their records were removed
)
"""
_FUNCTION = """
CREATE OR REPLACE FUNCTION app_framework.record_change() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' AS $$
DECLARE
    rows text := CASE tg_op
        WHEN 'INSERT' THEN 'SELECT %1$I::text AS key FROM after'
        WHEN 'DELETE' THEN 'SELECT %1$I::text AS key FROM before'
        ELSE 'SELECT %1$I::text AS key FROM before UNION SELECT %1$I::text FROM after'
    END;
BEGIN
    IF tg_op = 'TRUNCATE' THEN
        INSERT INTO app_framework.changes (source) VALUES (tg_argv[0]);
    ELSE
        EXECUTE format(
            'INSERT INTO app_framework.changes (source, key) SELECT %2$L, key FROM (' || rows || ') AS changed',
            tg_argv[1], tg_argv[0]
        );
    END IF;
    RETURN NULL;
END $$
"""
_EVENTS = {
    "INSERT": "REFERENCING NEW TABLE AS after",
    "UPDATE": "REFERENCING OLD TABLE AS before NEW TABLE AS after",
    "DELETE": "REFERENCING OLD TABLE AS before",
    "TRUNCATE": "",
}
_TRIGGER = "follow_"


def follow(table: str, key: str) -> None:
    """Record the keys of changed rows from now on. Call this in a migration.

    Args:
        table: the table, as `follows` names it. It can have a schema: ``sales.orders``.
        key: the column that identifies a row.
    """
    for statement in (*_TABLES.split(";"), _FUNCTION):
        op.execute(plain_text(statement))
    for event, rows in _EVENTS.items():
        trigger = (
            f"CREATE OR REPLACE TRIGGER {_TRIGGER}{event.lower()} AFTER {event} ON {_quoted(table)} {rows} "
            f"FOR EACH STATEMENT EXECUTE FUNCTION app_framework.record_change({literal(table)}, {literal(key)})"
        )
        op.execute(plain_text(trigger))


def unfollow(table: str) -> None:
    """Stop recording the changes of a table. Call this in the downgrade of a migration."""
    for event in _EVENTS:
        op.execute(plain_text(f"DROP TRIGGER IF EXISTS {_TRIGGER}{event.lower()} ON {_quoted(table)}"))


@dataclass(frozen=True, slots=True)
class CopiedChanges:
    """The changes that a table has."""

    server: str  # identifies the server and its history, in which transactions have their numbers
    snapshot: str  # the transactions that had ended


class FollowedChanges:
    """The records of one table.

    Args:
        table: the table, as `follow` names it.
    """

    def __init__(self, table: str) -> None:
        self.table = table

    def recorded_key(self, connection: Connection) -> str | None:
        """Return the column whose values triggers record; None if they do not record all changes."""
        found = text(
            "SELECT tgargs FROM pg_trigger WHERE tgrelid = to_regclass(:name) AND starts_with(tgname, :trigger)"
            " AND tgenabled <> 'D'"
        )
        triggers = connection.scalars(found, {"name": _quoted(self.table), "trigger": _TRIGGER}).all()
        keys = {bytes(arguments).split(b"\0")[1].decode() for arguments in triggers}
        return keys.pop() if len(triggers) == len(_EVENTS) and len(keys) == 1 else None

    def position(self, connection: Connection) -> CopiedChanges:
        """Return the position of all rows that the transaction of a connection sees."""
        found = connection.execute(
            text(
                "SELECT concat_ws('/', system_identifier, timeline_id,"
                " (SELECT oid FROM pg_database WHERE datname = current_database())), pg_current_snapshot()::text"
                " FROM pg_control_system(), pg_control_checkpoint()"
            )
        )
        return CopiedChanges(*found.one())

    def condition(self, position: CopiedChanges, table: TableSchema) -> str:
        """Return the SQL condition for the rows of a query that have changed since a position.

        Args:
            position: the position.
            table: the table that copies the query. It has one key column.
        """
        column = table.columns[table.key[0]]
        keys = f"SELECT key FROM ({self._since(position)}) AS changed"
        if column.type.family in ("integer", "uuid"):  # an index is of the type of the column
            return f"{quote(column.name)} IN (SELECT CAST(key AS {column.type.sql}) FROM ({keys}) AS keys)"
        return f"CAST({quote(column.name)} AS text) IN ({keys})"

    def _since(self, position: CopiedChanges) -> str:
        """Return the query for the changed keys. Their transactions have ended since, in whatever order they began."""
        seen = f"{literal(position.snapshot)}::pg_snapshot"
        return (
            f"SELECT key FROM app_framework.changes WHERE source = {literal(self.table)}"
            f" AND xid >= pg_snapshot_xmin({seen}) AND NOT pg_visible_in_snapshot(xid, {seen})"
            " UNION SELECT NULL FROM app_framework.ended_transactions"
            f" WHERE is_removed AND ended_before > pg_snapshot_xmin({seen})"
        )

    def keys(self, connection: Connection, position: CopiedChanges, limit: int) -> Sequence[str] | None:
        """Return the keys of the rows that have changed since a position; None if all rows have to be read again."""
        changed = f"SELECT key FROM ({self._since(position)}) AS changed LIMIT {limit + 1}"
        found = connection.execute(plain_text(changed))
        keys = [key for (key,) in found]
        return None if None in keys or len(keys) > limit else keys


def remove_old_records(connection: Connection, keep_s: float) -> None:
    """Remove records that are older than `keep_s`, unless this was done less than an hour ago.

    A record may be from a transaction that ended long after it began. So each removal notes which transactions have
    ended, and a later one removes the records of these.
    """
    recent = f"SELECT FROM app_framework.ended_transactions WHERE at > now() - interval '{REMOVED_EVERY}'"
    noted = connection.execute(
        text(
            "INSERT INTO app_framework.ended_transactions (ended_before)"
            f" SELECT pg_snapshot_xmin(pg_current_snapshot()) WHERE NOT EXISTS ({recent})"
        )
    )
    if not noted.rowcount:
        return
    last = "SELECT max(at) FROM app_framework.ended_transactions WHERE at <= now() - make_interval(secs => :keep)"
    old = text(
        f"UPDATE app_framework.ended_transactions SET is_removed = true WHERE at = ({last})"
        " RETURNING ended_before::text AS ended, at"
    )
    if removed := connection.execute(old, {"keep": keep_s}).mappings().first():
        connection.execute(text("DELETE FROM app_framework.changes WHERE xid < CAST(:ended AS xid8)"), dict(removed))
        connection.execute(text("DELETE FROM app_framework.ended_transactions WHERE at < :at"), dict(removed))


def _quoted(table: str) -> str:
    """Return the name of a table, perhaps with a schema, as SQL."""
    return ".".join(map(quote, table.split(".")))
