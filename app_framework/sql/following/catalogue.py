"""The state of a followed table in the system catalogue of PostgreSQL, which shows changes that fire no trigger."""

# ruff: noqa: S608 - only constants are inserted

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from sqlalchemy import Connection, text

from app_framework._internal.tabular.quoting import quote

EVENTS = ("INSERT", "UPDATE", "DELETE", "TRUNCATE")
FUNCTION = "record_keys"
"""The function of the triggers. That of version 0.2 is `record_change`."""
OUR_FUNCTIONS = (
    "SELECT oid FROM pg_proc WHERE pronamespace = to_regnamespace('app_framework')"
    f" AND proname IN ('{FUNCTION}', 'record_change')"
)
MISSES = "missed_changes"
"""The sequence that the function sets if it cannot record a change."""
GRANTS = "`GRANT USAGE ON SCHEMA app_framework` and `GRANT SELECT ON ALL TABLES IN SCHEMA app_framework`"

_RECORDS = f"""
    SELECT pg_class.oid, relfilenode,
        has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(pg_class.oid, 'SELECT') AS is_readable,
        (SELECT bool_and(has_table_privilege(proowner, pg_class.oid, 'INSERT')) FROM pg_proc
            WHERE oid IN ({OUR_FUNCTIONS})) AS is_writable
    FROM pg_class
    WHERE relnamespace = to_regnamespace('app_framework') AND relname IN ('changes', 'ended_transactions')
"""
# It has a row if the function reports its failures. That of version 0.11 does not.
_MISSES = f"""
    SELECT pg_class.oid, has_table_privilege(pg_class.oid, 'SELECT') AS is_readable
    FROM pg_class JOIN pg_proc ON pronamespace = relnamespace
    WHERE relnamespace = to_regnamespace('app_framework') AND relname = '{MISSES}' AND proname = '{FUNCTION}'
        AND strpos(prosrc, '{MISSES}') > 0 AND has_table_privilege(proowner, pg_class.oid, 'UPDATE')
"""
# `xmin` is the transaction that last wrote a row of the catalogue. It reveals a change that was undone since, such as
# a trigger that was off for a moment. That of `pg_class` is left out, because VACUUM and GRANT may change it.
_FINGERPRINT = f"""
WITH RECURSIVE tree(oid) AS (
    SELECT unnest(CAST(:read AS oid[]) || CAST(to_regclass(:name) AS oid))
    UNION SELECT inhrelid FROM pg_inherits, tree WHERE inhparent = oid
), columns AS (
    SELECT attrelid, attnum, attname, atttypid, atttypmod FROM pg_attribute
    WHERE attnum > 0 AND attrelid = ANY (ARRAY(
        TABLE tree EXCEPT SELECT inhrelid FROM pg_inherits WHERE inhparent IN (TABLE tree) -- they have the same ones
    ))
), facts(fact) AS (
    SELECT CAST(ROW(oid, relname, relnamespace, relfilenode, row_security_active(oid)) AS text)
        FROM pg_class WHERE oid IN (TABLE tree)
    UNION ALL SELECT CAST(columns AS text) FROM columns
    UNION ALL SELECT CAST(ROW(oid, enumlabel) AS text) FROM pg_enum WHERE enumtypid IN (SELECT atttypid FROM columns)
    UNION ALL SELECT CAST(ROW(inhrelid, xmin) AS text) FROM pg_inherits WHERE inhrelid IN (TABLE tree)
    UNION ALL SELECT CAST(ROW(oid, xmin) AS text) FROM pg_rewrite WHERE ev_class IN (TABLE tree)
    UNION ALL SELECT CAST(ROW(oid, xmin) AS text) FROM pg_policy WHERE polrelid IN (TABLE tree)
    UNION ALL SELECT CAST(ROW(oid, xmin) AS text) FROM pg_trigger
        WHERE tgrelid IN (TABLE tree) AND tgfoid IN ({OUR_FUNCTIONS})
    UNION ALL SELECT CAST(srrelid AS text) FROM pg_subscription_rel WHERE srrelid IN (TABLE tree)
    UNION ALL SELECT CAST(records AS text) FROM ({_RECORDS}) AS records
    UNION ALL SELECT CAST(misses AS text) FROM ({_MISSES}) AS misses
    UNION ALL SELECT CAST(CAST(to_regclass(:name) AS oid) AS text)
)
SELECT encode(sha256(convert_to(coalesce(string_agg(fact, ' ' ORDER BY fact COLLATE "C"), ''), 'UTF8')), 'hex')
FROM facts
"""
_TABLES = """
WITH RECURSIVE tree(oid) AS (
    SELECT CAST(to_regclass(:name) AS oid) UNION SELECT inhrelid FROM pg_inherits, tree WHERE inhparent = oid
)
SELECT oid, CAST(CAST(oid AS regclass) AS text) AS name, CAST(relkind AS text) AS kind,
    EXISTS (SELECT FROM pg_inherits WHERE oid IN (inhrelid, inhparent)) AS is_linked,
    EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = oid) AS is_subscribed
FROM pg_class JOIN tree USING (oid) ORDER BY oid <> to_regclass(:name), oid
"""
_TRIGGERS = f"""
SELECT tgrelid, tgname AS name, tgtype & 1 = 1 AS is_for_rows, CAST(tgenabled AS text) AS mode,
    tgqual IS NOT NULL AS has_condition, proname = '{FUNCTION}' AS is_current,
    convert_from(substr(tgargs, 1, gap - 1), getdatabaseencoding()) AS source,
    convert_from(substr(tgargs, gap + 1, length(tgargs) - gap - 1), getdatabaseencoding()) AS key
FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid, position(decode('00', 'hex') IN tgargs) AS gap
WHERE tgrelid = ANY (CAST(:tables AS oid[])) AND tgfoid IN ({OUR_FUNCTIONS}) AND tgnargs = 2
"""
_IN_ORIGIN, _IN_REPLICA = ("O", "A"), ("R", "A")
"""The values of `tgenabled` with which a trigger fires in each `session_replication_role`."""
_UPGRADE = "Run `af migrate` as the owner of the table, which renews the triggers"


@dataclass(frozen=True, slots=True)
class Recording:
    """The triggers of a table, and the changes that they miss."""

    source: str = ""  # the name of the table in the records
    key: str = ""  # the column whose values are recorded
    is_readable: bool = False  # whether there are records to read
    has_key: bool = True  # whether the table still has that column. Otherwise, each record stands for all rows
    gap: str = ""  # why changes are missed, with a hint
    warning: str = ""  # why unusual changes would be missed, with a hint
    is_absent: bool = False  # whether the table or its triggers are missing or off
    needs_upgrade: bool = False  # whether new triggers would be better


def quote_table(table: str) -> str:
    """Return the name of a table, perhaps with a schema, as SQL."""
    return ".".join(map(quote, table.split(".")))


def read_fingerprint(connection: Connection, table: str, relations: Sequence[int]) -> str:
    """Return a hash that changes when rows may have changed without a record.

    Args:
        connection: the connection.
        table: the followed table, as SQL.
        relations: the tables and views that the query reads.
    """
    return str(connection.scalar(text(_FINGERPRINT), {"name": table, "read": [*relations]}))


def read_recording(connection: Connection, table: str, shown: str = "", key: str = "id") -> Recording:
    """Return how the changes of a table are recorded.

    Args:
        connection: the connection.
        table: the table, as SQL.
        shown: its name in messages.
        key: the column that messages suggest.
    """
    migration = f'Add a migration with `follow("{shown}", key="{key}")`'
    unrecorded = f"nothing records the changes of table {shown!r}"
    tables = connection.execute(text(_TABLES), {"name": table}).all()
    if not tables:
        return Recording(gap=f"{unrecorded}, which does not exist. Correct `follows`", is_absent=True)
    root = tables[0]
    if root.kind not in ("r", "p"):
        hint = "Follow the table that it reads, or set `every` without `follows`"
        return Recording(gap=f"{shown!r} is not an ordinary table, so it has no records. {hint}", is_absent=True)
    triggers = connection.execute(text(_TRIGGERS), {"tables": [relation.oid for relation in tables]}).all()
    markers = [trigger for trigger in triggers if trigger.tgrelid == root.oid and not trigger.is_for_rows]
    if len(markers) != len(EVENTS) or len({(trigger.source, trigger.key) for trigger in markers}) != 1:
        return Recording(gap=f"{unrecorded}. {migration}", is_absent=True)
    source = markers[0].source
    recorded = markers[0].key
    triggers = [trigger for trigger in triggers if (trigger.source, trigger.key) == (source, recorded)]
    if off := next((trigger for trigger in triggers if trigger.mode == "D"), None):
        name = next(relation.name for relation in tables if relation.oid == off.tgrelid)
        gap = f"{unrecorded} while its triggers are disabled. Run `ALTER TABLE {name} ENABLE TRIGGER USER`"
        found = Recording(source, recorded, gap=gap, is_absent=any(trigger.mode == "D" for trigger in markers))
        return replace(_check_records(found, connection), needs_upgrade=False)
    found = _check_misses(_check_tables(Recording(source, recorded), tables, triggers), connection)
    if not all(trigger.is_current for trigger in markers):
        found = replace(found, warning=f"the triggers of {root.name} are from version 0.2. {_UPGRADE}")
        found = replace(found, needs_upgrade=True)
    column = text("SELECT count(*) FROM pg_attribute WHERE attrelid = CAST(:table AS oid) AND attname = :key")
    if not connection.scalar(column, {"table": root.oid, "key": recorded}):
        renamed = f"the changes of table {shown!r} are recorded by column {recorded!r}, which no longer exists"
        hint = "Call `follow` with the new key in a migration"
        found = replace(found, has_key=False, warning=f"{renamed}, so each change makes nodes read all rows. {hint}")
    return _check_records(found, connection)


def _check_tables(found: Recording, tables: Sequence[Any], triggers: Sequence[Any]) -> Recording:
    """Add the partitions, children and roles whose changes fire no trigger."""
    by_table: dict[int, list[Any]] = {}
    for trigger in triggers:
        by_table.setdefault(trigger.tgrelid, []).append(trigger)
    for table in tables:
        for_rows = [trigger for trigger in by_table.get(table.oid, ()) if trigger.is_for_rows]
        for_statements = [trigger for trigger in by_table.get(table.oid, ()) if not trigger.is_for_rows]
        if table.kind == "f":
            gap = f"the rows of foreign table {table.name} change elsewhere. Set `every` without `follows`"
            return replace(found, gap=gap)
        is_named = table.kind == "r" and not table.is_linked  # each statement that changes it names it
        by_statements = is_named and all(map(_fires_for_clients, for_statements))
        if not by_statements and not any(map(_fires_for_clients, for_rows)):
            gap = f"changes of table {table.name} are missed, because of partitions or inheritance. {_UPGRADE}"
            found = replace(found, gap=found.gap or gap, needs_upgrade=True)
        elif not any(trigger.mode in _IN_REPLICA for trigger in for_rows):
            missed = f"changes of table {table.name} are missed if `session_replication_role` is `replica`"
            if table.is_subscribed:
                found = replace(found, gap=found.gap or f"{missed}, as it is for its subscription. {_UPGRADE}")
            found = replace(found, warning=found.warning or f"{missed}. {_UPGRADE}", needs_upgrade=True)
    return found


def _fires_for_clients(trigger: Any) -> bool:
    return trigger.mode in _IN_ORIGIN and not trigger.has_condition


def _check_misses(found: Recording, connection: Connection) -> Recording:
    """Add the reason why a change that a trigger cannot record would go unnoticed."""
    unnoticed = (
        "a change that a trigger cannot record, as after a `lock_timeout`, only arrives with the next comparison"
    )
    sequence = connection.execute(text(_MISSES)).first()
    if sequence is None:
        return replace(found, warning=found.warning or f"{unnoticed}. {_UPGRADE}", needs_upgrade=True)
    if not sequence.is_readable:
        hint = f"The user needs `GRANT SELECT ON SEQUENCE app_framework.{MISSES}`"
        return replace(found, warning=found.warning or f"{unnoticed}. {hint}")
    return found


def _check_records(found: Recording, connection: Connection) -> Recording:
    """Add the reason why records cannot be written or read."""
    records = connection.execute(text(_RECORDS)).all()
    if len(records) < 2:
        return replace(found, gap=f"a table of the schema app_framework is missing. {_UPGRADE}", needs_upgrade=True)
    if not all(record.is_readable for record in records):
        return replace(found, gap=f"the records of changes cannot be read. The user needs {GRANTS}")
    if not all(record.is_writable for record in records):
        gap = f"the owner of app_framework.{FUNCTION} needs `GRANT INSERT ON ALL TABLES IN SCHEMA app_framework`"
        return replace(found, gap=f"records of changes cannot be written: {gap}")
    return replace(found, is_readable=True)
