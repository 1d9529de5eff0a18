"""The records of changed rows, and the position up to which a table has them."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import chain

from sqlalchemy import Connection, text

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.model.schema import TableSchema
from app_framework.sql.plain_text import plain_text

EXAMINED_MAX = 1_000_000
RUNNING_MAX = 10_000
"""The numbers of transactions that one look examines on a standby, and lists as running. Later ones are read again."""

# A copy of the files that is simply started keeps identifier and timeline, and uses transaction IDs again. So each
# start of a primary counts as another server. Standbys of one primary have the same history.
_POSITION = """
SELECT concat_ws('/', system_identifier, timeline_id, (SELECT oid FROM pg_database WHERE datname = current_database()),
        CASE WHEN NOT pg_is_in_recovery() THEN extract(epoch FROM pg_postmaster_start_time()) END),
    CAST(pg_current_snapshot() AS text), pg_is_in_recovery()
FROM pg_control_system(), pg_control_checkpoint()
"""
_REPLAY = """
SELECT extract(epoch FROM pg_postmaster_start_time()), pg_backend_pid(),
    CAST(coalesce(pg_last_wal_replay_lsn() - '0/0', 0) AS bigint)
"""
_RUNNING = f"""
SELECT id FROM (
    SELECT unnest(CAST(:running AS bigint[])) UNION ALL SELECT generate_series(CAST(:first AS bigint), :last)
) AS candidates(id) WHERE pg_xact_status(CAST(CAST(id AS text) AS xid8)) = 'in progress'
ORDER BY id LIMIT {RUNNING_MAX + 1}
"""


@dataclass(frozen=True, slots=True)
class Replay:
    """The position to which a standby has replayed the log of its primary."""

    started: Decimal  # the start of the standby, which identifies it
    process: int  # the one that serves the connection
    log_bytes: int

    def covers(self, earlier: Replay | None) -> bool:
        """Return whether this standby has all commits that one had earlier. They show just before the number grows."""
        return earlier is not None and (self.started == earlier.started or self.log_bytes > earlier.log_bytes)

    def is_same_process(self, other: Replay | None) -> bool:
        """Return whether both were read through one connection to one standby."""
        return other is not None and (self.started, self.process) == (other.started, other.process)


@dataclass(frozen=True, slots=True)
class CopiedChanges:
    """The changes that a table has."""

    server: str  # identifies the server and its history, in which transactions have their numbers
    snapshot: str  # the transactions that had ended, as a `pg_snapshot`
    replay: Replay | None = None  # that of the standby after it was examined. It is not stored

    def continues(self, earlier: CopiedChanges) -> bool:
        """Return whether both positions are from one history, and this one is not older."""
        return self.server == earlier.server and _parse(self.snapshot)[1] >= _parse(earlier.snapshot)[1]

    def has_ended_any(self, earlier: CopiedChanges, *, before: int) -> bool:
        """Return whether a transaction with an ID below a limit has ended since an earlier position.

        >>> first = CopiedChanges("a", "10:12:10")
        >>> [CopiedChanges("a", now).has_ended_any(first, before=13) for now in ("10:15:10,12", "10:15:10", "12:12:")]
        [False, True, True]
        """
        _, earlier_end, earlier_running = _parse(earlier.snapshot)
        _, end, running = _parse(self.snapshot)
        still_running = set(running)
        limit = min(before, end)
        candidates = chain(earlier_running, range(earlier_end, limit))
        return any(transaction_id < limit and transaction_id not in still_running for transaction_id in candidates)


def read_position(connection: Connection) -> tuple[CopiedChanges, bool]:
    """Return the position of all rows that the transaction of a connection sees, and whether it is on a standby."""
    server, snapshot, is_standby = connection.execute(text(_POSITION)).one()
    return CopiedChanges(server, snapshot), is_standby


def add_running(connection: Connection, position: CopiedChanges, earlier: Iterable[CopiedChanges]) -> CopiedChanges:
    """Return the position of a standby with its running transactions, which its snapshots leave out.

    Transactions may end while they are examined, so the position only holds for a snapshot that is taken afterwards.
    Those that had ended at the latest of the `earlier` positions are not examined again, unless that is from another
    standby, which may be ahead.
    """
    replay = read_replay(connection)
    reached = [other for other in earlier if position.continues(other) and replay.covers(other.replay)]
    oldest, end, _ = _parse(position.snapshot)
    first = oldest
    known = list[int]()
    if snapshots := [_parse(other.snapshot) for other in reached]:
        _, examined, known = max(snapshots, key=lambda snapshot: snapshot[1])
        first = max(oldest, examined)
    end = min(end, first + EXAMINED_MAX)
    candidates = {
        "running": [transaction_id for transaction_id in known if transaction_id >= oldest],
        "first": first,
        "last": end - 1,
    }
    running = [*connection.scalars(text(_RUNNING), candidates)]
    if len(running) > RUNNING_MAX:
        end = running.pop()
    return CopiedChanges(position.server, f"{oldest}:{end}:{','.join(map(str, running))}", read_replay(connection))


def read_replay(connection: Connection) -> Replay:
    """Return the state of the standby that serves a connection."""
    return Replay(*connection.execute(text(_REPLAY)).one())


def read_keys(connection: Connection, source: str, position: CopiedChanges, limit: int) -> Sequence[str] | None:
    """Return the keys of the rows that have changed since a position; None if all rows have to be read again."""
    changed = f"SELECT key FROM ({_select_keys(source, position)}) AS changed LIMIT {limit + 1}"
    keys = [key for (key,) in connection.execute(plain_text(changed))]
    return None if None in keys or len(keys) > limit else keys


def changed_since(source: str, position: CopiedChanges, table: TableSchema) -> str:
    """Return the SQL condition for the rows of a query that have changed since a position.

    Args:
        source: the name of the followed table in the records.
        position: the position.
        table: the table that copies the query. It has one key column.
    """
    column = table.columns[table.key[0]]
    keys = f"SELECT key FROM ({_select_keys(source, position)}) AS changed"
    if column.type.family in ("integer", "uuid"):  # an index is of the type of the column
        kind = "uuid" if column.type.family == "uuid" else "bigint"
        return f"{quote(column.name)} IN (SELECT CAST(key AS {kind}) FROM ({keys}) AS keys)"
    return f"CAST({quote(column.name)} AS text) IN ({keys})"


def remove_old_records(connection: Connection, keep_s: float) -> None:
    """Remove records that are older than `keep_s`, unless this was done less than an hour ago."""
    connection.execute(text("SELECT app_framework.remove_old_changes(make_interval(secs => :keep))"), {"keep": keep_s})


def _select_keys(source: str, position: CopiedChanges) -> str:
    """Return the query for the changed keys. Their transactions have ended since, in whatever order they began.

    A dump of another server brings transaction IDs that this one has not reached. They would be new at every look.
    """
    seen = f"{literal(position.snapshot)}::pg_snapshot"
    reached = "pg_snapshot_xmax(pg_current_snapshot())"
    return (
        f"SELECT key FROM app_framework.changes WHERE source = {literal(source)}"
        f" AND xid >= pg_snapshot_xmin({seen}) AND xid < {reached} AND NOT pg_visible_in_snapshot(xid, {seen})"
        " UNION SELECT NULL FROM app_framework.ended_transactions"
        f" WHERE is_removed AND ended_before > pg_snapshot_xmin({seen}) AND ended_before <= {reached}"
    )


def _parse(snapshot: str) -> tuple[int, int, list[int]]:
    """Return the oldest running transaction of a snapshot, the first one after it, and the running ones.

    >>> _parse("10:20:10,14")
    (10, 20, [10, 14])
    """
    oldest, end, running = snapshot.split(":")
    return int(oldest), int(end), [int(transaction_id) for transaction_id in running.split(",") if transaction_id]
