"""The steps by which a followed table advances from one snapshot of PostgreSQL to a later one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime

from app_framework.database.feeding.row_copy import RowCopy
from app_framework.database.model.changes import Change
from app_framework.sql.following.catalogue import Recording
from app_framework.sql.following.misses import Misses
from app_framework.sql.following.records import CopiedChanges


@dataclass(frozen=True, slots=True)
class Reading:
    """The state of the database in the snapshot from which tables are read."""

    changes: CopiedChanges
    misses: Misses


@dataclass(frozen=True, slots=True)
class SourceState:
    """The state of the source whose rows a table has."""

    changes: CopiedChanges
    relations: Sequence[int]  # the tables and views that the query reads
    catalogue: str  # their fingerprint
    misses: Misses
    is_unpadded: bool = True  # False for the rows of an earlier release, which has stored the padding of `char(n)`


@dataclass(frozen=True, slots=True)
class Repair:
    """The differences that a comparison has found. Some may only be changes that were made during it."""

    began: datetime
    rows: RowCopy  # all rows of the source at that time
    differences: Sequence[Change]


@dataclass(frozen=True, slots=True)
class Step:
    """Everything that a table has read from one snapshot."""

    state: SourceState
    recording: Recording
    agreed: datetime  # the latest time at which the table is known to have equalled its source, after this step
    keys: Sequence[str] | None  # those of the changed rows; None if all rows were read
    rows: RowCopy | None  # None if no row has changed
    repair: Repair | None = None  # None unless other rows than the changed ones differ

    @property
    def position(self) -> dict[str, object]:
        """The state as the database stores it."""
        changes = {"server": self.state.changes.server, "snapshot": self.state.changes.snapshot}
        return {**asdict(self.state), "changes": changes, "agreed": self.agreed.isoformat()}
