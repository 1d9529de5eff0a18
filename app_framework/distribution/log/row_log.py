"""The log in its store.

Its keys are `head`, the numbers of entries, `NUMBER/ID/PIECE` for large payloads, `request/ID` for recent writes,
`origin/ID` for the files of frozen branches, and those of `stored_receipts`.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from app_framework.database.commits.request_keys import RETAINED_S
from app_framework.database.feeding.log_store import ALL_TABLES
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.receipt import Receipt
from app_framework.distribution.log.records import FORMAT, Blob, Draft, Entry, Head, Snapshot, Step, create_id
from app_framework.distribution.log.stored_receipts import (
    RECEIPTS,
    StoredReceipt,
    find_source_hash,
    hash_text,
    name_item,
    name_receipt,
    name_source,
)
from app_framework.distribution.protocol.json_documents import fields_of, read_json, write_json
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogReader, LogStore

PIECE_BYTES = 512 << 10
INLINE_BYTES = 16 << 10
RECEIPTS_MAX = 1_000_000
"""The most receipts that can be listed: those of one source, or all for a restore."""
HEAD = "head"
_ORIGINS = "origin/"
_KEYS_AT_ONCE = 64
_SOURCES_MAX = 64
_REMOVED_MAX = 100_000
_DROP_OF_MASTER = (Step("drop", branch=MASTER),)
"""Release 0.8 can append these steps. No node can apply them, so they were never acknowledged, and count as none."""


class EntryGoneError(ServiceUnavailableError):
    """Raised when a snapshot has replaced entries while they were read."""

    def __str__(self) -> str:
        return "its log was compacted while it was read"


class NewerLogError(UserError):
    """Raised when the log has a format that this release does not know."""

    def __str__(self) -> str:
        return "its log has the format of a later release. Upgrade this node"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a request, which its repetitions get again."""

    digest: str  # that of its body
    rows: tuple[int, ...]  # for each change


@dataclass(frozen=True, slots=True)
class Addition:
    """Everything that one compare-and-set adds to the log."""

    drafts: Sequence[Draft] = ()
    outcomes: Mapping[str, Outcome] = field(default_factory=dict)  # by the name of their request
    receipt: Receipt | None = None
    measured: Mapping[str, int] = field(default_factory=dict)  # the sizes of some tables afterwards
    tables: Collection[str] = ()  # those of the commit with the receipt
    branch: str = MASTER  # the same


@dataclass(frozen=True)
class LogView:
    """Reads a log, in the store or in a backup. All raise `ServiceUnavailableError` if the store does not respond."""

    store: LogReader
    name: str = ALL_TABLES

    async def read_head(self, requests: Sequence[str] = ()) -> tuple[Head | None, dict[str, Outcome]]:
        """Return the head, which an empty log lacks, and the outcomes of those requests that count already."""
        text, *found = await self.store.read(self.name, [HEAD, *map(_name_outcome, requests)])
        stored = zip(requests, found, strict=True)
        outcomes = {id_: Outcome(row[0], tuple(row[1])) for id_, row in stored if row}
        if text is None:
            return None, outcomes
        head = read_json(Head, text, "the head of the log")
        if head.format > FORMAT:
            raise NewerLogError
        return replace(head, text=text), outcomes

    async def read_entries(self, after: int, head: Head) -> list[Entry]:
        """Return the entries after a number, up to a head."""
        texts = await self.read_values([name_entry(number) for number in range(after + 1, head.number + 1)])
        entries = [_read_entry(text) for text in texts]
        if entries and [entry.id for entry in entries] != [*(entry.after for entry in entries[1:]), head.id]:
            raise EntryGoneError  # the log was restored meanwhile
        return entries

    async def read_steps(self, entries: Sequence[Entry], tables: Collection[str]) -> list[tuple[Step, bytes]]:
        """Return the steps of entries that concern branches or some tables, each with its payload."""
        steps = []
        for entry in entries:
            wanted = [step for step in entry.steps if not step.table or step.table in tables]
            shared = await self.read_blob(entry.blob) if any(step.end for step in wanted) else b""
            for step in wanted:
                data = await self.read_blob(step.blob) if step.blob else shared[step.start : step.end]
                steps.append((step, data))
        return steps

    async def read_blob(self, blob: Blob) -> bytes:
        """Return stored bytes."""
        if not blob.pieces:
            return b64decode(blob.inline)
        keys = (f"{_name_blob(blob)}{piece}" for piece in range(blob.pieces))
        return b"".join([b64decode((await self.read_values([key]))[0]) for key in keys])

    async def check_receipt_count(self) -> None:
        """Check that `read_receipts` can return all receipts."""
        await self._list_receipt_keys(RECEIPTS)

    async def read_receipts(self, prefix: str = RECEIPTS) -> dict[str, StoredReceipt]:
        """Return the receipts whose keys have a prefix, also those that are no longer valid."""
        while True:
            keys = await self._list_receipt_keys(prefix)
            with suppress(EntryGoneError):  # a commit has replaced one
                return dict(zip(keys, map(StoredReceipt.read, await self.read_values(keys)), strict=True))

    async def read_values(self, keys: Sequence[str]) -> list[str]:
        """Return the values of keys that a head has named."""
        texts = []
        for at in range(0, len(keys), _KEYS_AT_ONCE):
            texts += await self.store.read(self.name, keys[at : at + _KEYS_AT_ONCE])
            if None in texts[at:]:
                raise EntryGoneError
        return texts

    async def _list_receipt_keys(self, prefix: str) -> list[str]:
        keys = await self.store.list_keys(self.name, prefix, RECEIPTS_MAX + 1)
        if len(keys) > RECEIPTS_MAX:
            raise UserError(f"This would read more than {RECEIPTS_MAX:,} receipts from the log. Use `replaces=True`.")
        return keys


@dataclass(frozen=True)
class RowLog(LogView):
    """Also changes the log. Those methods return None or False if its head is no longer the given one."""

    store: LogStore

    async def append(self, head: Head, addition: Addition) -> Head | None:
        """Record the outcomes of requests, with an entry unless they change nothing. Return the new head."""
        operations = [_store_outcome(id_, outcome) for id_, outcome in addition.outcomes.items()]
        new = head
        if addition.drafts:
            entry = await self._store_payloads(head, addition.drafts)
            operations.append({"do": "put", "key": name_entry(entry.number), "value": write_json(entry).decode()})
            new = head.add(entry.id, addition.drafts, addition.measured)
        if addition.receipt is not None:
            operations += await self._write_receipt(addition.receipt, new, addition)
            new = _add_sources(new, [hash_text(addition.receipt.source)])
        return await self._swap(head, new, operations)

    async def store_blob(self, number: int, data: bytes) -> Blob:
        """Store bytes in pieces while the log has a number of entries. They do not count before a head names them."""
        starts = range(0, len(data), PIECE_BYTES)
        blob = Blob(number=number, id=create_id(), pieces=len(starts))
        for piece, at in enumerate(starts):
            text = b64encode(data[at : at + PIECE_BYTES]).decode()
            await self.store.change(self.name, [{"do": "put", "key": f"{_name_blob(blob)}{piece}", "value": text}])
        return blob

    async def set_snapshot(self, head: Head, snapshot: Snapshot, removed: int, size: int) -> Head | None:
        """Make a stored snapshot that of the log, and give up the entries up to a number. Later ones have a size."""
        return await self._swap(head, replace(head, snapshot=snapshot, removed=removed, size=size))

    async def remove_unused(self, head: Head) -> None:
        """Remove what a head has given up, and the pieces of appends and compactions that have failed."""
        entries = await self.read_entries(head.removed, head)
        blobs = [part.blob for part in head.snapshot.parts.values()]
        blobs += [blob for entry in entries for blob in (entry.blob, *(step.blob for step in entry.steps)) if blob]
        used = {_name_blob(blob) for blob in blobs}
        end = name_entry(head.removed)
        keys = [key for key in await self.store.list_keys(self.name, "0", _REMOVED_MAX) if key <= end]
        numbers = [key for key in keys if "/" not in key]
        pieces = [key for key in keys if "/" in key and f"{key.rpartition('/')[0]}/" not in used]
        unused = [*numbers, *await self._list_unused_origins()]
        # The store responds with the removed values, so large ones go one by one.
        groups = [unused[at : at + _KEYS_AT_ONCE] for at in range(0, len(unused), _KEYS_AT_ONCE)]
        for group in (*groups, *([key] for key in pieces)):
            await self.store.change(self.name, [{"do": "remove", "key": key} for key in group])

    async def settle_origin(self, id_: str, known: str) -> str | None:
        """See `CommitLog.settle_origin`."""
        key = _ORIGINS + id_
        if known and await self.store.change(self.name, [{"do": "insert", "key": key, "value": known}]):
            return known
        (stored,) = await self.store.read(self.name, [key])
        if stored is not None:
            return str(stored)
        head, _ = await self.read_head()
        return "" if head and any(own.id == id_ and own.is_recorded for own in head.branches.values()) else None

    async def has_receipt(self, receipt: Receipt, head: Head) -> bool:
        """Return whether a commit had an equal receipt."""
        (row,) = await self.store.read(self.name, [name_receipt(receipt)])
        return row is not None and StoredReceipt.read(row).is_valid(head)

    async def list_receipts(self, source: str) -> list[Receipt]:
        """Return the receipts of a source, oldest first."""
        head, _ = await self.read_head()
        if head is None or not may_have_receipts(head.sources, source):
            return []
        stored = sorted((await self.read_receipts(name_source(source))).values(), key=lambda receipt: receipt.number)
        return [receipt.with_source(source) for receipt in stored if receipt.is_valid(head)]

    async def copy_receipts(self, table: str, receipts: Sequence[Receipt]) -> None:
        """Add the receipts of the commits that a table had before it entered the log, oldest first."""
        for at in range(0, len(receipts), _KEYS_AT_ONCE):
            some = receipts[at : at + _KEYS_AT_ONCE]
            is_copied = False
            while not is_copied:
                head, _ = await self.read_head()
                if head is None or table not in head.tables or await self.has_receipt(receipts[-1], head):
                    return
                numbered = enumerate(some, at - len(receipts))  # before the first entry
                operations = [
                    _put_receipt(receipt, StoredReceipt.of(receipt, number, head, [table], is_of_master=None))
                    for number, receipt in numbered
                ]
                new = _add_sources(head, [hash_text(receipt.source) for receipt in some])
                is_copied = await self._swap(head, new, operations) is not None

    async def exchange_receipts(
        self, stored: Mapping[str, StoredReceipt], changes: Mapping[str, StoredReceipt | None]
    ) -> bool:
        """Replace or remove receipts by key, in several transactions. Each fails if one of its receipts has changed."""
        head, _ = await self.read_head()
        if head is None:
            return False
        new = _add_sources(head, [find_source_hash(key) for key, receipt in changes.items() if receipt])
        if new.sources != head.sources and await self._swap(head, new) is None:
            return False
        operations = [_exchange_receipt(key, stored.get(key), changes[key]) for key in sorted(changes)]
        starts = range(0, len(operations), _KEYS_AT_ONCE)
        return all([await self.store.change(self.name, operations[at : at + _KEYS_AT_ONCE]) for at in starts])

    async def _list_unused_origins(self) -> list[str]:
        if not (keys := await self.store.list_keys(self.name, _ORIGINS, _REMOVED_MAX)):
            return []
        head, _ = await self.read_head()  # after the keys, so that it has the branches that were created meanwhile
        used = {_ORIGINS + branch.id for branch in head.branches.values()} if head else {*keys}
        return [key for key in keys if key not in used]

    async def _write_receipt(self, receipt: Receipt, head: Head, addition: Addition) -> list[dict[str, Any]]:
        key = name_receipt(receipt)
        stored = StoredReceipt.of(receipt, head.number, head, addition.tables, is_of_master=addition.branch == MASTER)
        if (branch := head.branches.get(addition.branch)) and branch.is_recorded:
            stored = replace(stored, branch_id=branch.id)
        replaced = await self.store.list_keys(self.name, name_item(key), _KEYS_AT_ONCE) if receipt.replaces else []
        removals = [{"do": "remove", "key": old} for old in replaced if old != key]
        return [_put_receipt(receipt, stored), *removals]

    async def _store_payloads(self, head: Head, drafts: Sequence[Draft]) -> Entry:
        """Return the next entry. Its blob has the payloads of all steps without one that is still safe from removal."""
        steps = []
        data = bytearray()
        for draft in drafts:
            step = draft.step
            if draft.payload is not None and (step.blob is None or step.blob.number < head.removed):
                step = replace(step, blob=None, start=len(data), end=len(data) + len(draft.payload.data))
                data += draft.payload.data
            steps.append(step)
        is_small = len(data) <= INLINE_BYTES
        blob = Blob(b64encode(data).decode()) if is_small else await self.store_blob(head.number, bytes(data))
        return Entry(head.number + 1, create_id(), head.id, tuple(steps), blob)

    async def _swap(self, old: Head, new: Head, operations: Sequence[Mapping[str, Any]] = ()) -> Head | None:
        text = write_json({name: value for name, value in fields_of(new).items() if name != "text"}).decode()
        is_swapped = await self.store.change(self.name, [write_swap(old.text, text), *operations])
        return replace(new, text=text) if is_swapped else None


def write_swap(old: str, new: str) -> dict[str, Any]:
    """Return the operation that replaces the text of a head. That of an empty log is empty."""
    return {**({"do": "cas", "expected": old} if old else {"do": "insert"}), "key": HEAD, "value": new}


def name_entry(number: int) -> str:
    """Return the key of an entry."""
    return f"{number:015}"


def may_have_receipts(sources: Collection[str], source: str) -> bool:
    """Return whether a log with some `sources` may have receipts of one. It does not list more than a few."""
    return len(sources) >= _SOURCES_MAX or hash_text(source) in sources


def _read_entry(text: str) -> Entry:
    entry = read_json(Entry, text, "an entry of the log")
    return replace(entry, steps=()) if entry.steps == _DROP_OF_MASTER else entry


def _store_outcome(request: str, outcome: Outcome) -> dict[str, Any]:
    value = [outcome.digest, outcome.rows]
    return {"do": "insert", "key": _name_outcome(request), "value": value, "expiresIn": RETAINED_S}


def _name_outcome(request: str) -> str:
    return f"request/{request}"


def _add_sources(head: Head, hashes: Collection[str]) -> Head:
    return replace(head, sources=(*sorted({*head.sources, *hashes})[:_SOURCES_MAX],))


def _put_receipt(receipt: Receipt, stored: StoredReceipt) -> dict[str, Any]:
    return {"do": "put", "key": name_receipt(receipt), "value": stored.write()}


def _exchange_receipt(key: str, old: StoredReceipt | None, new: StoredReceipt | None) -> dict[str, Any]:
    expected = {"expected": old.write()} if old else {}
    if new is None:
        return {"do": "remove", "key": key, **expected}
    return {"do": "cas" if old else "insert", "key": key, "value": new.write(), **expected}


def _name_blob(blob: Blob) -> str:
    return f"{name_entry(blob.number)}/{blob.id}/"
