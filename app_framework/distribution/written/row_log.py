"""The log of one table in its store.

Its keys are `head`, the numbers of entries, `NUMBER/ID/PIECE` for large payloads, and `request/ID` for recent writes.
"""

from __future__ import annotations

import secrets
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.written.records import Base, Columns, Entry, Head, Payload
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogStore

PIECE_BYTES = 512 << 10
INLINE_BYTES = 16 << 10
REQUESTS_RETAINED_S = 300
_HEAD = "head"
_KEYS_AT_ONCE = 64
_REMOVED_MAX = 100_000


class EntryGoneError(ServiceUnavailableError):
    """Raised when a new base has replaced entries while they were read."""

    def __str__(self) -> str:
        return "its log was folded while it was read"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a write, which its repetitions get again."""

    digest: str  # that of its body
    rows: int


@dataclass(frozen=True, slots=True)
class RowLog:
    """Reads and changes a log. The methods that change it return False if its head is no longer the given one.

    All raise `ServiceUnavailableError` if the store does not respond.
    """

    table: str
    store: LogStore

    async def read_head(self, requests: Sequence[str] = ()) -> tuple[Head | None, dict[str, Outcome]]:
        """Return the head, which an empty log lacks, and the outcomes of those requests that count already."""
        head, *found = await self.store.read(self.table, [_HEAD, *map(_name_request, requests)])
        outcomes = {id_: Outcome(*stored) for id_, stored in zip(requests, found, strict=True) if stored}
        return head and read_json(Head, head, "the head of a log"), outcomes

    async def read_entries(self, after: int, last: int) -> list[Entry]:
        """Return the entries after a number, up to another one."""
        keys = [_name_entry(number) for number in range(after + 1, last + 1)]
        texts = []
        for at in range(0, len(keys), _KEYS_AT_ONCE):
            texts += await self._read_all(keys[at : at + _KEYS_AT_ONCE])
        return [read_json(Entry, text, "an entry of a log") for text in texts]

    async def read_payload(self, stored: Entry | Base) -> bytes:
        """Return the rows of an entry or a base."""
        if isinstance(stored, Entry) and not stored.pieces:
            return b64decode(stored.data)
        keys = (_name_piece(stored.number, stored.id, piece) for piece in range(stored.pieces))
        return b"".join([b64decode((await self._read_all([key]))[0]) for key in keys])

    async def begin(self, key: tuple[str, ...], rows: Payload, digest: str) -> bool:
        """Give an empty log its first base, whose rows have a digest."""
        origin = secrets.token_hex(8)
        base = await self.store_base(0, origin, rows)
        return await self._swap(None, Head(origin, digest, key, base, 0, origin, columns=rows.columns))

    async def append(
        self, head: Head, payload: Payload | None, deletes_by: Columns | None, outcomes: Mapping[str, Outcome]
    ) -> Head | None:
        """Record the outcomes of requests, with an entry unless they change nothing. Return the new head, or None."""
        operations: list[dict[str, Any]] = [
            {
                "do": "insert",
                "key": _name_request(id_),
                "value": [outcome.digest, outcome.rows],
                "expiresIn": REQUESTS_RETAINED_S,
            }
            for id_, outcome in outcomes.items()
        ]
        new = head
        if payload is not None:
            entry = Entry(head.number + 1, secrets.token_hex(8), head.id, deletes_by)
            if len(payload.data) <= INLINE_BYTES:
                entry = replace(entry, data=b64encode(payload.data).decode())
            else:
                entry = replace(entry, pieces=await self._store_pieces(entry.number, entry.id, payload.data))
            operations.append({"do": "put", "key": _name_entry(entry.number), "value": write_json(entry).decode()})
            new = head.add(entry, payload)
        return new if await self._swap(head, new, operations) else None

    async def store_base(self, number: int, after: str, rows: Payload) -> Base:
        """Store all rows after an entry. They do not count before `set_base`."""
        id_ = secrets.token_hex(8)
        return Base(number, id_, after, await self._store_pieces(number, id_, rows.data), rows.size)

    async def set_base(self, head: Head, base: Base, size: int) -> bool:
        """Make a stored base that of the log. The entries after it have at most some size."""
        return await self._swap(head, replace(head, base=base, size=size))

    async def remove_before(self, base: Base) -> None:
        """Remove all that a base replaces, also the pieces of appends and compactions that have failed."""
        end = _name_entry(base.number + 1)
        own = _name_piece(base.number, base.id, "")
        listed = await self.store.list_keys(self.table, "0", _REMOVED_MAX)
        keys = [key for key in listed if key < end and not key.startswith(own)]
        entries = [key for key in keys if "/" not in key]
        # The store responds with the removed values, so large ones go one by one.
        groups = [entries[at : at + _KEYS_AT_ONCE] for at in range(0, len(entries), _KEYS_AT_ONCE)]
        for group in (*groups, *([key] for key in keys if "/" in key)):
            await self.store.change(self.table, [{"do": "remove", "key": key} for key in group])

    async def _read_all(self, keys: Sequence[str]) -> list[str]:
        if None in (texts := await self.store.read(self.table, keys)):
            raise EntryGoneError
        return texts

    async def _store_pieces(self, number: int, id_: str, data: bytes) -> int:
        starts = range(0, len(data), PIECE_BYTES)
        for piece, at in enumerate(starts):
            text = b64encode(data[at : at + PIECE_BYTES]).decode()
            await self.store.change(self.table, [{"do": "put", "key": _name_piece(number, id_, piece), "value": text}])
        return len(starts)

    async def _swap(self, old: Head | None, new: Head, operations: Sequence[Mapping[str, Any]] = ()) -> bool:
        swap = {"do": "cas", "expected": write_json(old).decode()} if old else {"do": "insert"}
        head = {**swap, "key": _HEAD, "value": write_json(new).decode()}
        return await self.store.change(self.table, [head, *operations])


def _name_entry(number: int) -> str:
    return f"{number:015}"


def _name_piece(number: int, id_: str, piece: int | str) -> str:
    return f"{_name_entry(number)}/{id_}/{piece}"


def _name_request(id_: str) -> str:
    return f"request/{id_}"
