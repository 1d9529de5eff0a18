"""The aggregates that a cube keeps, and the memory that the chosen ones of all cubes share."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING

from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.database.versions.history import DataView

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.versions.holds import Hold
    from app_framework.olap.aggregates.aggregate import Aggregate, AggregateShape
    from app_framework.olap.aggregates.joined_changes import JoinedChanges
    from app_framework.olap.optimizer.statistics import Run

MEMORY_SHARE = 8
"""The chosen aggregates of all cubes take at most the memory of the database divided by this number."""

_uses = count()


@dataclass(slots=True, eq=False)
class MaterializedAggregate:
    """An aggregate with the number of its readers. After it is retired, its table is dropped when nothing reads it."""

    aggregate: Aggregate
    joined: JoinedChanges
    hold: Hold | None
    changes_before: int  # the changed rows of its tables when it was made
    next_shape: AggregateShape  # the shape after the next update
    columns: Sequence[str]  # the columns that it reads of the base table
    size: int  # about how many bytes its table takes
    failed: set[Hashable] = field(default_factory=set)  # the queries for which the correction has failed
    changes_seen: int = 0  # the changed rows of its tables at the last correction
    still_reads: int = 0  # the corrections since they last changed
    is_due: bool = False
    chosen: bool = False
    hits: int = 0
    last_use: int = field(default_factory=_uses.__next__)  # larger for later uses, in all cubes
    readers: int = 0
    retired: bool = False

    def note_hit(self) -> None:
        """Record that a query has read it."""
        self.hits += 1
        self.last_use = next(_uses)

    def is_current(self, database: Database, version: int) -> bool:
        """Return whether its tables are unchanged in a version."""
        changed = ChangedRows(database, self.aggregate.version, DataView(version))
        return not any(map(changed.may_differ, self.joined.tables))

    def find_additions(self, base: str, changed: ChangedRows, run: Run) -> str | None:
        """Return the SQL of the facts that it lacks; None if it also has facts that are gone or different."""
        if not changed.may_have_removals(base):
            return changed.write_added(base)
        added, removed = changed.write_net_changes(base, self.columns, run)
        return None if run(f"SELECT 1 FROM {removed} LIMIT 1", ()) else added  # noqa: S608 - names are quoted


def count_changes(database: Database, joined: JoinedChanges) -> int:
    """Return the number of rows that were added to some tables or removed from them."""
    return sum(changes.rows_added + changes.rows_removed for changes in map(database.changes, joined.tables))


class SharedMemory:
    """The memory for the chosen aggregates of one database. Only its background jobs use it, one after the other."""

    def __init__(self, memory_limit: int) -> None:
        self.size = memory_limit // MEMORY_SHARE
        self._drops: dict[MaterializedAggregate, Callable[[MaterializedAggregate], None]] = {}

    def add(self, materialized: MaterializedAggregate, drop: Callable[[MaterializedAggregate], None]) -> None:
        """Count an aggregate with the function that drops it. Drop the least recently used ones that do not fit."""
        self._drops = {
            aggregate: known for aggregate, known in self._drops.items() if aggregate.chosen and not aggregate.retired
        }
        self._drops[materialized] = drop
        surplus = sum(aggregate.size for aggregate in self._drops) - self.size
        for aggregate in sorted(self._drops, key=lambda aggregate: aggregate.last_use):
            if surplus > 0:
                surplus -= aggregate.size
                self._drops.pop(aggregate)(aggregate)
