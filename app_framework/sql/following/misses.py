"""Changes that a trigger could not record, such as after a `lock_timeout`.

The trigger then gives a sequence a new value. That needs no lock of a table, but it is not transactional: nodes see it
before the change is committed, and do not know whose it is. So each transaction that has begun by then is a *suspect*,
and a table reads all rows whenever one of them has ended.
"""

from __future__ import annotations

from dataclasses import dataclass

from sqlalchemy import Connection, text

from app_framework.sql.following.catalogue import MISSES
from app_framework.sql.following.records import CopiedChanges

# The view has no value instead of an error if the sequence is missing, or may not be read.
_LAST_MISS = f"SELECT last_value FROM pg_sequences WHERE schemaname = 'app_framework' AND sequencename = '{MISSES}'"  # noqa: S608
# Running transactions can be later than the end of a snapshot. Without an ID of its own, a transaction measures ages
# from the next ID that the server would assign at its first call of `age`.
_NEXT_TRANSACTION = """
SELECT CAST(CAST(id AS text) AS bigint) + age(xid(id)) FROM pg_snapshot_xmax(pg_current_snapshot()) AS id
"""


@dataclass(frozen=True, slots=True)
class Misses:
    """The known changes without a record, of all followed tables of a database."""

    last: int = 0  # the value of the sequence; 0 if no trigger has failed
    suspects_before: int = 0  # the first transaction that had not begun when this value was found

    def may_lack_changes(self, earlier: Misses, copied: CopiedChanges, position: CopiedChanges) -> bool:
        """Return whether a change without a record may have been committed between two positions."""
        return self.last != earlier.last or position.has_ended_any(copied, before=earlier.suspects_before)


def read_misses(connection: Connection) -> Misses:
    """Return the misses of all transactions that a snapshot sees, and perhaps later ones. Call it once for each."""
    last = connection.scalar(text(_LAST_MISS))
    if last is None:
        return Misses()
    return Misses(last, connection.execute(text(_NEXT_TRANSACTION)).scalar_one())
