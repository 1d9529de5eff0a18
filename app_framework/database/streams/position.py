"""What a table has of its stream. It is stored in the transaction of the rows."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace

from app_framework.database.versions.receipt import Receipt, Receipts

STREAM_POSITION = "stream into {}"
"""The source of the receipt with the position of a table."""


@dataclass(frozen=True, slots=True)
class TablePosition:
    """The record of the last commit from a stream to a table."""

    stream: str
    declaration: str  # a digest of the settings that decide which rows the messages lead to
    edition: str  # names the key records. Each reading from the beginning has its own, so a failed start loses none.
    sequence: int = 0  # the table has all messages up to this one
    time_ns: int = 0  # the time of that message; 0 if it was not read
    created: str = ""  # the time at which the stream was created
    is_complete: bool = False  # whether the table has been at the end of the stream
    has_gap: bool = False  # whether a gap was accepted, so that the stream could not give the same rows again
    keep: str = ""  # the setting of the table
    key: Sequence[str] = ()  # the columns of the key, in the order of their values in key records
    previous_names: Sequence[str] = ()  # those of columns, under which fields of messages were taken too
    retained_from: str = ""  # the boundary of `keep` up to which key records were dropped
    rejected: Sequence[tuple[int, int]] = ()  # the number of rejected changes from each version on, oldest first

    @staticmethod
    def read(receipts: Receipts, table: str) -> TablePosition | None:
        """Return the stored position of a table; None if it has none."""
        if not (stored := receipts.of(STREAM_POSITION.format(table))):
            return None
        fields = json.loads(stored[-1].digest)
        position = TablePosition(**{**fields, "rejected": tuple(map(tuple, fields["rejected"]))})
        return replace(position, key=tuple(position.key), previous_names=tuple(position.previous_names))

    def fits(self, declaration: str, previous_names: Iterable[str]) -> bool:
        """Return whether the rows are those of some settings. A previous name that is given up takes no values away."""
        return self.declaration == declaration and {*previous_names} <= {*self.previous_names}

    def write_receipt(self, table: str) -> Receipt:
        """Return the receipt that stores this as the position of a table."""
        return Receipt(STREAM_POSITION.format(table), "position", json.dumps(asdict(self)), replaces=True)
