"""Converts what earlier releases have stored, when a node opens the log or restores a backup.

Release 0.7 has one log for each table, and keeps receipts on the nodes. The receipts of 0.8 lack their branch.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.log.records import Blob, Columns, Head, Step, TableState, create_id
from app_framework.distribution.log.row_log import (
    HEAD,
    EntryGoneError,
    LogView,
    RowLog,
    name_entry,
    write_swap,
)
from app_framework.distribution.log.table_history import TableHistory
from app_framework.distribution.log.table_rows import TableRows
from app_framework.distribution.protocol.json_documents import read_json

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.feeding.log_store import LogReader, LogStore
    from app_framework.distribution.log.stored_receipts import StoredReceipt

_logger = logging.getLogger(__name__)

_SEALED_KEY = ["moved to the log of release 0.8: upgrade this node"]
"""Release 0.7 ignores unknown fields. But it refuses reads and writes if the key differs, and shows that key."""


class TableLogs:
    """Moves the logs of single tables into the log of all tables."""

    def __init__(self, store: LogStore, database: Database) -> None:
        self._store = store
        self._database = database
        self._checked: set[str] = set()  # the tables for which this node's view of the store suffices

    def check_again(self, table: str) -> None:
        """Let the next `move` of a table make certain that no node has created a log for it."""
        self._checked.discard(table)

    async def move(self, table: str, load: Callable[[TableState, TableRows], Awaitable[object]]) -> bool:
        """Seal the log of a table, and `load` its rows. Return False if it has no log, or has never had rows."""
        has_log = await self._store.has_log(table, is_certain=table not in self._checked)
        self._checked.add(table)
        if not has_log:
            return False
        await _seal_log(self._store, table)
        log = _TableLog(self._store, table)
        if (head := await log.read_head()) is None:
            raise EntryGoneError
        if not head.id:
            return False
        history = await log.read_history(head)
        await load(head.state, await history.rebuild(self._database))
        _logger.info("the rows of table %r have moved from the log of release 0.7 into the log of all tables", table)
        return True


async def read_table_log(backup: LogReader, table: str) -> TableHistory | None:
    """Return the rows of a table in a backup without a log of all tables; None if it has none."""
    log = _TableLog(backup, table)
    head = await log.read_head() if await backup.has_log(table) else None
    return await log.read_history(head) if head and head.id else None


async def read_receipts_before_log(log: RowLog) -> dict[str, StoredReceipt]:
    """Return the receipts that such a backup stands for: those that nodes had before the log of all tables."""
    return {key: receipt for key, receipt in (await log.read_receipts()).items() if receipt.number < 0}


async def add_receipt_branches(
    log: RowLog, head: Head, present: Mapping[str, StoredReceipt], saved: Collection[str]
) -> dict[str, StoredReceipt]:
    """Return receipts with the branches that a restore needs, as far as the log still has their entries."""
    found = dict(present)
    unknown = [key for key, receipt in present.items() if key not in saved and receipt.is_of_master is None]
    if doubtful := [key for key in unknown if present[key].may_be_of_branch(head)]:
        with suppress(EntryGoneError):
            entries = await log.read_entries(head.removed, head)
            of_master = {entry.number for entry in entries if all(step.branch == MASTER for step in entry.steps)}
            for key in doubtful:
                found[key] = replace(present[key], is_of_master=present[key].number in of_master)
    return found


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
class _TableHead:
    """The head of the log of one table."""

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


class _TableLog:
    """Reads the log of one table."""

    def __init__(self, store: LogReader, table: str) -> None:
        self._table = table
        self._view = LogView(store, table)

    async def read_head(self) -> _TableHead | None:
        """Return the head as it was before any seal. A log that was sealed while it was empty has one without an id."""
        (text,) = await self._view.store.read(self._table, [HEAD])
        if text is None:
            return None
        head = read_json(_TableHead, text, "the head of a log")
        return replace(head, key=head.seal.key, id=head.seal.id) if head.seal else head

    async def read_history(self, head: _TableHead) -> TableHistory:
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


async def _seal_log(store: LogStore, table: str) -> None:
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
