"""The triggers that record the keys of changed rows, and their installation.

def upgrade() -> None:
    follow("orders", key="id")

A table has four triggers for statements, which are the cheapest kind, and one for rows. PostgreSQL fires only the
latter for logical replication, and for partitions or children that a statement does not name.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import logging
from collections.abc import Sequence

from alembic import op
from sqlalchemy import Connection, text
from sqlalchemy.exc import DBAPIError

from app_framework._internal.tabular.quoting import literal
from app_framework.sql.following.catalogue import EVENTS, FUNCTION, MISSES, OUR_FUNCTIONS, quote_table, read_recording
from app_framework.sql.plain_text import plain_text

_logger = logging.getLogger(__name__)

STATEMENT_KEYS_MAX = 100_000
"""The largest number of keys that are recorded for one statement. Beyond it, one record stands for all rows."""
LOCK_TIMEOUT = "500ms"
"""The longest time that an upgrade makes writers queue. They would look for a deadlock after one second."""
_UPGRADE_LOCK = 27426700680982894

# In a schema of their own. Otherwise, `af migrate check` would expect models of these tables. Even with IF NOT EXISTS,
# these statements would need rights and locks.
_TABLES = """
DO $$ BEGIN
    IF to_regnamespace('app_framework') IS NULL THEN
        CREATE SCHEMA app_framework;
    END IF;
    IF to_regclass('app_framework.changes') IS NULL THEN
        CREATE TABLE app_framework.changes (
            source text NOT NULL,
            key text, -- null stands for all rows
            xid xid8 NOT NULL DEFAULT pg_current_xact_id()
        );
        CREATE INDEX changes_xid ON app_framework.changes (source, xid);
    END IF;
    IF to_regclass('app_framework.ended_transactions') IS NULL THEN
        CREATE TABLE app_framework.ended_transactions (
            ended_before xid8 NOT NULL, -- all earlier transactions had ended at this time
            at timestamptz NOT NULL DEFAULT now(),
            is_removed boolean NOT NULL DEFAULT false -- whether their records were removed
        );
    END IF;
    -- Without an identity, a publication FOR ALL TABLES would forbid the removal of old records.
    IF (SELECT relreplident FROM pg_class WHERE oid = to_regclass('app_framework.changes')) = 'd' THEN
        ALTER TABLE app_framework.changes REPLICA IDENTITY FULL;
    END IF;
    IF (SELECT relreplident FROM pg_class WHERE oid = to_regclass('app_framework.ended_transactions')) = 'd' THEN
        ALTER TABLE app_framework.ended_transactions REPLICA IDENTITY FULL;
    END IF;
END $$
"""
# The blocks that catch errors write nothing, so they use no transaction IDs. With a write in them, 64 statements would
# overflow the cache of subtransactions, and slow down the whole server.
_RECORD_KEYS = f"""
CREATE OR REPLACE FUNCTION app_framework.{FUNCTION}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' SET extra_float_digits = 3 AS $$
DECLARE
    field text := quote_ident(tg_argv[1]) || '::text COLLATE "C"';
    keys text[] := '{{NULL}}';
BEGIN
    BEGIN
        INSERT INTO app_framework.changes (source, key) SELECT NULL, NULL WHERE false;
    EXCEPTION WHEN OTHERS THEN
        -- The table is locked, or it or the right is gone. Standbys would see only every 33rd `nextval`.
        BEGIN
            PERFORM setval('app_framework.{MISSES}', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
        EXCEPTION WHEN OTHERS THEN
            NULL; -- the sequence or the right is gone, which nodes report
        END;
        RETURN NULL;
    END;
    BEGIN
        IF tg_level = 'ROW' THEN
            IF tg_op = 'INSERT' THEN old := new; ELSIF tg_op = 'DELETE' THEN new := old; END IF;
            EXECUTE 'SELECT ARRAY[($1).' || field || ', ($2).' || field || ']' INTO keys USING old, new;
        ELSIF tg_op <> 'TRUNCATE' THEN
            EXECUTE 'SELECT ARRAY(SELECT ' || field || CASE tg_op
                WHEN 'INSERT' THEN ' FROM after'
                WHEN 'DELETE' THEN ' FROM before'
                ELSE ' FROM before UNION SELECT ' || field || ' FROM after'
            END || ' LIMIT {STATEMENT_KEYS_MAX + 1})' INTO keys;
        END IF;
    EXCEPTION WHEN OTHERS THEN
        NULL; -- the column was renamed or dropped, so the record stands for all rows
    END;
    IF cardinality(keys) > {STATEMENT_KEYS_MAX} THEN
        keys := '{{NULL}}';
    ELSIF tg_level = 'ROW' AND keys[1] = keys[2] THEN
        keys := keys[1:1];
    END IF;
    INSERT INTO app_framework.changes (source, key) SELECT tg_argv[0], unnest(keys);
    RETURN NULL;
END $$
"""
# Its value is only a time, so everybody who may use the schema may read it. Readers then need no further grant.
_MISSES = f"""
DO $$
DECLARE
    recorder regrole := (SELECT proowner FROM pg_proc WHERE oid = 'app_framework.{FUNCTION}'::regproc);
BEGIN
    IF to_regclass('app_framework.{MISSES}') IS NULL THEN
        CREATE SEQUENCE app_framework.{MISSES};
        GRANT SELECT ON SEQUENCE app_framework.{MISSES} TO PUBLIC;
    END IF;
    IF NOT has_sequence_privilege(recorder, 'app_framework.{MISSES}', 'UPDATE') THEN
        EXECUTE 'GRANT UPDATE ON SEQUENCE app_framework.{MISSES} TO ' || recorder;
    END IF;
END $$
"""
# A record may be from a transaction that ended long after it began. So each call notes which transactions have ended,
# and a later one removes the records of these. Nodes that miss removed records compare all rows, so every reader of the
# schema may call this.
_REMOVE_OLD_CHANGES = """
CREATE OR REPLACE FUNCTION app_framework.remove_old_changes(keep interval) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    removed record;
BEGIN
    -- A dump of another server brings transaction IDs that this one has not reached.
    DELETE FROM app_framework.ended_transactions WHERE ended_before > pg_snapshot_xmax(pg_current_snapshot());
    IF EXISTS (SELECT FROM app_framework.ended_transactions WHERE at > now() - interval '1 hour') THEN
        RETURN;
    END IF;
    INSERT INTO app_framework.ended_transactions (ended_before) VALUES (pg_snapshot_xmin(pg_current_snapshot()));
    SELECT ended_before, at INTO removed FROM app_framework.ended_transactions
    WHERE at <= now() - keep ORDER BY at DESC LIMIT 1;
    IF FOUND THEN
        UPDATE app_framework.ended_transactions SET is_removed = true WHERE at = removed.at;
        DELETE FROM app_framework.ended_transactions WHERE at < removed.at;
        DELETE FROM app_framework.changes
        WHERE xid < removed.ended_before OR xid >= (SELECT pg_snapshot_xmax(pg_current_snapshot()));
    END IF;
END $$
"""
_SHARED = (
    _TABLES,
    _RECORD_KEYS,
    _MISSES,
    _REMOVE_OLD_CHANGES,
    "GRANT EXECUTE ON FUNCTION app_framework.remove_old_changes(interval) TO PUBLIC",
)
_TREE = """
    WITH RECURSIVE tree(oid) AS (SELECT root::oid UNION SELECT inhrelid FROM pg_inherits, tree WHERE inhparent = oid)
    SELECT oid FROM tree"""
_CHECK = """
    IF (SELECT relkind FROM pg_class WHERE oid = root) NOT IN ('r', 'p') THEN
        RAISE USING MESSAGE = root || ' is not an ordinary table, so triggers cannot record its changes. '
            || 'Follow the table that it reads, or set `every` without `follows`';
    END IF;
    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = root AND attname = key AND attnum > 0) THEN
        RAISE USING MESSAGE = 'table ' || root || ' has no column ' || quote_literal(key) || ' to follow it by';
    END IF;"""
# These are found by the arguments of the triggers that the table has, and by those that it gets: a table that was
# followed may now be a partition of its successor.
_DROP_OTHERS = f"""
    FOR other IN
        SELECT tgname, tgrelid::regclass FROM pg_trigger
        WHERE tgrelid IN ({_TREE}) AND tgparentid = 0 AND tgfoid IN ({OUR_FUNCTIONS}) AND tgargs = ANY (arguments)
            AND (is_ended OR tgname <> row_trigger AND (tgrelid <> root OR NOT starts_with(tgname, 'follow_')))
    LOOP
        EXECUTE 'DROP TRIGGER ' || quote_ident(other.tgname) || ' ON ' || other.tgrelid;
    END LOOP;"""
_ARGUMENTS = "ARRAY(SELECT tgargs FROM pg_trigger WHERE tgrelid = root AND starts_with(tgname, 'follow_'))"
_VARIABLES = f"""
    row_trigger text := 'app_framework_follow_' || root::oid;
    arguments bytea[] := {_ARGUMENTS};
    other record;"""
_TRANSITIONS = {
    "INSERT": "REFERENCING NEW TABLE AS after",
    "UPDATE": "REFERENCING OLD TABLE AS before NEW TABLE AS after",
    "DELETE": "REFERENCING OLD TABLE AS before",
}


def follow(table: str, key: str) -> None:
    """Record the keys of changed rows from now on. Call this in a migration, and again after renaming the key.

    Args:
        table: the table. It can have a schema: ``sales.orders``.
        key: the column that identifies a row.
    """
    for statement in (*_SHARED, _write_installation(quote_table(table), table, key, _CHECK)):
        op.execute(plain_text(statement))


def unfollow(table: str) -> None:
    """Stop recording the changes of a table. Call this in the downgrade of a migration."""
    variables = f"root regclass := to_regclass({literal(quote_table(table))}); is_ended boolean := true;{_VARIABLES}"
    op.execute(plain_text(_write_block(variables, _DROP_OTHERS)))


def upgrade_triggers(connection: Connection) -> None:
    """Renew the triggers of followed tables if they are from an earlier version, or miss changes.

    Triggers that somebody has disabled or dropped stay so, as do those of other owners. This commits.
    """
    for table in list_maintained_tables(connection):
        try:
            if read_recording(connection, table).needs_upgrade:
                connection.execute(text(f"SELECT pg_advisory_xact_lock({_UPGRADE_LOCK})"))
                _upgrade_table(connection, table)
            connection.commit()
        except DBAPIError as error:
            connection.rollback()
            reason = str(error.orig).partition("\n")[0]
            _logger.warning("the triggers of table %s were not upgraded: %s. Run `af migrate` again", table, reason)
    connection.commit()


def list_maintained_tables(connection: Connection) -> Sequence[str]:
    """Return the followed tables whose triggers the user of a connection can renew."""
    followed = text(
        "SELECT tgrelid::regclass::text FROM pg_trigger JOIN pg_class ON pg_class.oid = tgrelid"
        f" WHERE tgname = 'follow_insert' AND tgfoid IN ({OUR_FUNCTIONS})"
        " AND pg_has_role(relowner, 'USAGE') AND NOT pg_is_in_recovery()"
    )
    return connection.scalars(followed).all()


def _upgrade_table(connection: Connection, table: str) -> None:
    recording = read_recording(connection, table)  # another node may have been faster
    if recording.needs_upgrade:
        connection.execute(text(f"SET LOCAL lock_timeout = '{LOCK_TIMEOUT}'"))
        for statement in (*_SHARED, _write_installation(table, recording.source, recording.key)):
            connection.execute(plain_text(statement))
        _logger.info("upgraded the triggers that record the changes of table %s", table)


def _write_installation(table: str, source: str, key: str, check: str = "") -> str:
    """Return the statement that creates the triggers. It looks at the table itself, so `af migrate sql` can print it.

    Args:
        table: the table, as SQL.
        source: its name in the records.
        key: the column that identifies a row.
        check: statements that run first.
    """
    call = literal(f" EXECUTE FUNCTION app_framework.{FUNCTION}({literal(source)}, {literal(key)})")
    variables = f"""root regclass := {literal(table)}; key text := {literal(key)}; is_ended boolean := false;
    is_linked boolean := (SELECT relkind = 'p' FROM pg_class WHERE oid = root)
        OR EXISTS (SELECT FROM pg_inherits WHERE root IN (inhrelid, inhparent));{_VARIABLES}"""
    # Beside the trigger for all rows, these only mark the table as followed, also for nodes of version 0.2.
    for_statements = "".join(
        f"""
    EXECUTE 'CREATE OR REPLACE TRIGGER follow_{event.lower()} AFTER {event} ON ' || root
        || CASE WHEN is_linked THEN ' WHEN (false)' ELSE ' {_TRANSITIONS[event]}' END || {call};"""
        for event in EVENTS
        if event in _TRANSITIONS
    )
    body = f"""{check}{for_statements}
    EXECUTE 'CREATE OR REPLACE TRIGGER follow_truncate AFTER TRUNCATE ON ' || root || {call};
    EXECUTE 'ALTER TABLE ' || root || ' ENABLE ALWAYS TRIGGER follow_truncate';
    arguments := arguments || {_ARGUMENTS};{_DROP_OTHERS}
    -- Partitions get the trigger of their table, also those that are created later.
    FOR other IN
        SELECT oid::regclass FROM pg_class WHERE oid IN ({_TREE}) AND (oid = root OR NOT relispartition)
    LOOP
        EXECUTE 'CREATE OR REPLACE TRIGGER ' || row_trigger || ' AFTER INSERT OR UPDATE OR DELETE ON ' || other.oid
            || ' FOR EACH ROW'
            || CASE WHEN is_linked THEN ''
                ELSE ' WHEN (current_setting(''session_replication_role'') = ''replica'')' END
            || {call};
        EXECUTE 'ALTER TABLE ' || other.oid || ' ENABLE ' || CASE WHEN is_linked THEN 'ALWAYS' ELSE 'REPLICA' END
            || ' TRIGGER ' || row_trigger;
    END LOOP;"""
    return _write_block(variables, body)


def _write_block(variables: str, body: str) -> str:
    return f"DO $follow$\nDECLARE\n    {variables}\nBEGIN{body}\nEND $follow$"
