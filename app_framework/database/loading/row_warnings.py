"""The warnings about the rows of a table's files. They are stored for the starts that do not parse the files."""

from __future__ import annotations

import json
from collections.abc import Sequence

from app_framework.database.versions.load_record import LoadRecord
from app_framework.database.versions.receipt import ROW_WARNINGS, Receipt, Receipts
from app_framework.files.load_warning import LoadWarning


class RowWarnings:
    """Reads and writes the records in the transaction of a start. A database in memory needs none."""

    def __init__(self, receipts: Receipts, *, is_new: bool) -> None:
        self._receipts = receipts
        self._is_new = is_new

    def find(self, table: str, record: LoadRecord) -> list[LoadWarning] | None:
        """Return the warnings about the files of a load; None if no load of the table had any."""
        for receipt in self._receipts.of(ROW_WARNINGS):
            if receipt.item == table:
                entries = json.loads(receipt.digest).get(f"{record.files} data", ())
                return [LoadWarning(kind, text, (*facts,), column) for kind, text, facts, column in entries]
        return None

    def record(self, table: str, record: LoadRecord, warnings: Sequence[LoadWarning]) -> None:
        """Store the warnings of a load."""
        if warnings and not self._is_new:
            entries = [(warning.kind, warning.text, warning.facts, warning.column) for warning in warnings]
            stored = json.dumps({f"{record.files} data": entries})
            self._receipts.record(Receipt(ROW_WARNINGS, table, stored, replaces=True), [table], 0)
