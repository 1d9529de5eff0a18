"""The logs of release 0.7, one for each table. They are read in backups, and by the migration that seals them."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.distribution.log.records import Blob, Columns, Step, TableState, create_id
from app_framework.distribution.log.row_log import (
    HEAD,
    EntryGoneError,
    LogView,
    name_entry,
    write_swap,
)
from app_framework.distribution.log.table_history import TableHistory
from app_framework.distribution.log.table_rows import TableRows
from app_framework.distribution.protocol.json_documents import read_json

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogReader, LogStore

_SEALED_KEY = ["moved to the log of release 0.8: upgrade this node"]
"""Release 0.7 ignores unknown fields. But it refuses reads and writes if the key differs, and shows that key."""


@dataclass(frozen=True, slots=True)
class _Entry:
    number: int
    id: str
    after: str
    deletes_by: Columns | None = None
    data: str = ""
    pieces: int = 0


@dataclass(frozen=True, slots=True)
class _Base:
    number: int
    id: str
    after: str  # the id of the last entry that it has
    pieces: int
    size: int


@dataclass(frozen=True, slots=True)
class _Seal:
    """The original values of the fields that the seal has changed."""

    key: tuple[str, ...]
    id: str  # empty if the log had no head


@dataclass(frozen=True, slots=True)
class FormerHead:
    """The head of such a log."""

    origin: str
    first_rows: str
    key: tuple[str, ...]
    base: _Base
    number: int
    id: str
    size: int = 0
    columns: Columns = field(default_factory=dict)
    seal: _Seal | None = None

    @property
    def state(self) -> TableState:
        """The same as the state of a table in today's log."""
        size = self.base.size + self.size
        return TableState(
            self.origin, self.first_rows, self.key, self.columns, size, self.id, self.number, is_migrated=True
        )


class FormerLog:
    """Reads the log of one table."""

    def __init__(self, store: LogReader, table: str) -> None:
        self._table = table
        self._view = LogView(store, table)

    async def read_head(self) -> FormerHead | None:
        """Return the head as it was before any seal. A log that was sealed while it was empty has one without an id."""
        (text,) = await self._view.store.read(self._table, [HEAD])
        if text is None:
            return None
        head = read_json(FormerHead, text, "the head of a log")
        return replace(head, key=head.seal.key, id=head.seal.id) if head.seal else head

    async def read_history(self, head: FormerHead) -> TableHistory:
        """Return the base with all entries."""
        base = head.base
        numbers = range(base.number + 1, head.number + 1)
        texts = await self._view.read_values([*map(name_entry, numbers)])
        entries = [read_json(_Entry, text, "an entry of a log") for text in texts]
        if [base.after, *(entry.id for entry in entries)] != [*(entry.after for entry in entries), head.id]:
            raise EntryGoneError
        steps = []
        for entry in entries:
            data = await self._view.read_blob(Blob(entry.data, entry.number, entry.id, entry.pieces))
            steps.append((Step("change", self._table, deletes_by=entry.deletes_by), data))
        rows = await self._view.read_blob(Blob("", base.number, base.id, base.pieces))
        return TableHistory(head.columns, head.key, TableRows(rows, {}, head.columns, base.size), {}, steps)


async def seal_log(store: LogStore, table: str) -> None:
    """End the log of a table, so that no node of release 0.7 appends to it or serves its copy."""
    while True:
        (text,) = await store.read(table, [HEAD])
        empty_base = {"number": 0, "id": "", "after": "", "pieces": 0, "size": 0}
        empty = {"origin": create_id(), "first_rows": "", "key": [], "base": empty_base, "number": 0, "id": ""}
        head = json.loads(text) if text else empty
        if "seal" in head:
            return
        sealed = {**head, "key": _SEALED_KEY, "id": "sealed", "seal": {"key": head["key"], "id": head["id"]}}
        if await store.change(table, [write_swap(text or "", json.dumps(sealed))]):
            return
