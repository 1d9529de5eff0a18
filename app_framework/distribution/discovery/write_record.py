"""The record of how far a data cube has been written, and of the writes that it may lack. It is pure.

Every change is idempotent, because several query cubes make the same ones.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from app_framework._internal.result_warnings import LOST, MISSED
from app_framework.distribution.protocol.contribution import StoredVersions
from app_framework.distribution.protocol.json_documents import Text, Whole, read_json

DELETES_MAX = 100
DELETES_CHARS_MAX = 16 << 10


@dataclass(frozen=True, slots=True)
class MissedWrites:
    """The writes that were made without a data cube. They may or may not concern its rows."""

    receivers: tuple[str, ...] = ()  # the data cubes that got facts
    deletes: tuple[tuple[str, str], ...] = ()  # each with its table, and its filters as JSON
    needs_decision: bool = False  # whether no check can decide any more, as after too many deletes to keep them

    def __bool__(self) -> bool:
        return bool(self.receivers or self.deletes or self.needs_decision)

    def __or__(self, other: MissedWrites) -> MissedWrites:
        receivers = sorted({*self.receivers, *other.receivers})
        deletes = sorted({*self.deletes, *other.deletes})
        is_long = len(deletes) > DELETES_MAX or sum(len(filters) for _, filters in deletes) > DELETES_CHARS_MAX
        if is_long or self.needs_decision or other.needs_decision:
            return MissedWrites(needs_decision=True)
        return MissedWrites(tuple(receivers), tuple(deletes))


NO_WRITES = MissedWrites()
_UNWRITTEN = StoredVersions(0, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class WriteRecord:
    """The record of one data cube. It stays when the data cube leaves."""

    node: Text
    cube: Text
    stored: StoredVersions = _UNWRITTEN  # as of the latest start of its node
    # A version that it has lost, and the earliest time of a start without it. A file between the two has it.
    lost: tuple[Whole, Whole] | None = None
    accepted: Whole = 0  # the start before which an operator has accepted all losses
    missed: MissedWrites = NO_WRITES

    @staticmethod
    def parse(data: bytes) -> WriteRecord:
        """Return the record from its stored form."""
        return read_json(WriteRecord, data, "the record of the writes to a data cube")

    @property
    def reason(self) -> str:
        """The reason of the warning for the data cube; empty if it needs none."""
        if self.lost:
            return LOST
        if self.missed:
            return MISSED
        return ""

    def merge(self, announced: Iterable[StoredVersions], missed: MissedWrites) -> WriteRecord:
        """Return the record with what one query cube has seen."""
        record = replace(self, missed=self.missed | missed)
        for versions in announced:
            record = record._advance(versions)  # noqa: SLF001
        return record

    def accept(self) -> WriteRecord:
        """Return the record after the decision that the present rows are right."""
        return WriteRecord(self.node, self.cube, self.stored, accepted=self.stored.start)

    def _advance(self, new: StoredVersions) -> WriteRecord:
        old = self.stored
        lost = self.lost
        if new.start < old.start:  # of an earlier start, whose last commits others may not have seen
            is_lost = new.start >= self.accepted and old.found < new.written
            if is_lost and (lost is None or lost[0] < new.written):
                return replace(self, lost=(new.written, lost[1] if lost else old.opened_ms))
            return self
        if new.opened_ms != old.opened_ms:
            if new.found < old.written:  # after a second loss, no file has everything
                return replace(self, stored=new, lost=(old.written, 0 if lost else new.opened_ms))
            if lost:
                lost = None if lost[0] <= new.found <= lost[1] else (lost[0], min(lost[1], new.opened_ms))
        return replace(self, stored=replace(new, written=max(old.written, new.written)), lost=lost)
