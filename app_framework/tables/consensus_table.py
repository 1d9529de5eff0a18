"""Keyed tables on the consensus store, for a few entries that the whole cluster agrees on.

Each partition is one value of the store. An operation reads it, changes it, and writes it by compare-and-set. So every
operation is linearizable, and the size of a partition is limited.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from pathlib import Path
from random import random
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.cluster.errors import ConflictError, NoQuorumError, UnknownOutcomeError
from app_framework.cluster.store.interface import VALUE_BYTES_MAX, ConsensusStore, Entry as StoreEntry
from app_framework.cluster.store.records import KnownEntries, write_record
from app_framework.storage.local_metadata import copy_metadata
from app_framework.tables.changes import Changes
from app_framework.tables.engine import EndCheck, Keys, TableEngine
from app_framework.tables.errors import TableFullError, UnclearOutcomeError
from app_framework.tables.nodes import TableNodes
from app_framework.tables.operations import matching, result_of, work_of
from app_framework.tables.partition import FeedPosition, PartitionChanges, Row
from app_framework.tables.record import TableRecord
from app_framework.tables.requests import TableRequest

PREFIX = "documents.table-entries"
WAIT_S = 0.005
TIMEOUT_S = 20.0
"""Longer than the consensus store waits while its voters choose a leader. So its refusal arrives, which knows whether
anything was written."""


class PartitionValue:
    """The rows of a partition, as the consensus store has them.

    Args:
        stored: the value in the store; None before the first write.
    """

    def __init__(self, stored: bytes | None) -> None:
        self._rows: dict[str, tuple[int, str]] = {}
        self.end = 0
        if stored is not None:
            document = json.loads(stored)
            self.end = document["end"]
            self._rows = {key: (sequence, value) for key, sequence, value in document["rows"]}

    def get(self, key: str) -> Row | None:
        """Return a row; None if there is none."""
        found = self._rows.get(key)
        return Row(key, *found) if found else None

    def keys(self, after_key: str, limit: int) -> list[str]:
        """Return the larger keys, in their order."""
        return sorted(key for key in self._rows if key > after_key)[:limit]

    def all(self) -> list[Row]:
        """Return all rows."""
        return [Row(key, *found) for key, found in self._rows.items()]

    def changed(self, rows: Iterable[Row]) -> bytes:
        """Return the value for the store after changes."""
        present = dict(self._rows)
        end = self.end
        for row in rows:
            end = max(end, row.sequence)
            if row.value is None:
                present.pop(row.key, None)
            else:
                present[row.key] = (row.sequence, row.value)
        return write({"end": end, "rows": [(key, *found) for key, found in present.items()]}).encode()


class ConsensusTables(TableEngine):
    """Reads and writes the tables with ``policy: consensus``.

    Args:
        nodes: the nodes with keyed tables.
        folder: the folder of the tables. Without a cluster, it has the consensus store.
        store: returns the consensus store.
        known: returns the entries of the store below a prefix, as this node last knew them.
    """

    def __init__(
        self, nodes: TableNodes, folder: Path, store: Callable[[], ConsensusStore], known: KnownEntries | None
    ) -> None:
        super().__init__(nodes)
        self._folder = folder
        self._store = store
        self._known = known or (lambda prefix: store().entries(prefix))

    async def bring(self, former: TableRecord, name: str, *, is_back: bool) -> TableRecord | None:
        """Copy the entries into the store of the cluster."""
        await copy_metadata(self._folder, [PREFIX], former.id, self._store())
        return await super().bring(former, name, is_back=is_back)

    async def run(self, record: TableRecord, request: TableRequest, timeout_s: float | None = None) -> Any:
        """Run operations on a partition, and return their result.

        Raises:
            TableFullError: the partition has no space for the change.
            UnclearOutcomeError: there was no response in time. The change may have been made.
            NoQuorumError: this node does not reach a majority of the cluster.
        """
        key = _key(record, request.number)
        store = self._store()
        work = work_of(request.operations, self.nodes.clock.now_ms(), request.id, request.owner)
        op_id = secrets.token_hex(8)
        is_sent = False
        try:
            async with asyncio.timeout(TIMEOUT_S if timeout_s is None else timeout_s):
                (entry,) = await store.read([key])
                while True:
                    value = PartitionValue(entry.value if entry else None)
                    rows, result, _ = work(value, value.end)  # type: ignore[arg-type]  # work only reads
                    if not rows:
                        return result
                    changed = value.changed(rows)
                    if len(changed) > VALUE_BYTES_MAX:
                        raise TableFullError(record.name, VALUE_BYTES_MAX)
                    is_first = not is_sent
                    is_sent = True
                    try:
                        await write_record(store, key, changed, entry.revision if entry else 0, op_id=op_id)
                        return result
                    except UnknownOutcomeError:
                        continue  # the same call with the same id is safe, and returns the result
                    except NoQuorumError:
                        is_sent = not is_first  # this attempt has written nothing
                        raise
                    except ConflictError:
                        is_sent = False
                        op_id = secrets.token_hex(8)
                        await asyncio.sleep(WAIT_S * random())  # noqa: S311 (only spreads the load)
                        (entry,) = await store.read([key])
        except (TimeoutError, NoQuorumError) as error:
            if is_sent:
                raise UnclearOutcomeError(record.name, request.number) from None
            raise (error if isinstance(error, NoQuorumError) else NoQuorumError()) from None

    async def read_copy(self, record: TableRecord, key: str) -> Any:
        """Return the result of ``get`` as this node last knew it, also without a majority.

        Raises:
            NoQuorumError: this node has not read the consensus store since its start.
        """
        wanted = _key(record, record.partition_of(key))
        value = next((entry.value for entry in await self._known(wanted) if entry.key == wanted), None)
        return result_of(PartitionValue(value).get(key), self.nodes.clock.now_ms())

    async def scan(self, record: TableRecord, *, prefix: str, tag: str, limit: int) -> Keys:
        """Return the keys of the whole table."""
        return matching(await self._rows(record), prefix, tag, self.nodes.clock.now_ms())[:limit]

    async def _rows(self, record: TableRecord) -> list[Row]:
        entries = await self._store().entries(f"{PREFIX}.{record.id}")
        return [row for entry in entries for row in PartitionValue(entry.value).all()]

    async def read_all(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield all entries. The store does not know what was removed, so they begin again."""
        yield {0: PartitionChanges(bool(positions), FeedPosition(0, 1), True, await self._rows(record))}

    async def find_end(
        self, record: TableRecord, positions: Mapping[int, FeedPosition], *, needs_all: bool
    ) -> EndCheck:
        """Return the check for all changes that the store has now."""
        entries = await self._store().entries(f"{PREFIX}.{record.id}")
        ends = {int(entry.key.rpartition(".")[2]): PartitionValue(entry.value).end for entry in entries}
        return lambda now: all(now.get(number, FeedPosition()).sequence >= end for number, end in ends.items())

    async def follow(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of a table as they happen; see `TableChanges.follow`.

        The store does not know what was removed. So if anything has changed since the positions, it begins with a new
        copy. That is small, because a partition is one value of the store.
        """
        prefix = f"{PREFIX}.{record.id}"
        present = {entry.key: entry for entry in await self._store().entries(prefix)}
        known: dict[int, dict[str, Row]] = {}
        ends: dict[int, FeedPosition] = {}
        for number in range(record.settings.partitions):
            found = present.get(_key(record, number))
            value = PartitionValue(found.value if found else None)
            known[number], ends[number] = {row.key: row for row in value.all()}, FeedPosition(0, value.end)
        if positions != ends:
            if positions:
                yield {0: PartitionChanges(True, FeedPosition(), False, ())}
            yield {
                number: PartitionChanges(False, ends[number], True, [*rows.values()]) for number, rows in known.items()
            }
        async for change in self._store().watch(prefix, after=max([0, *map(_get_revision, present.values())])):
            number = int(change.key.rpartition(".")[2])
            value = PartitionValue(change.value)
            rows = {row.key: row for row in value.all()}
            gone = [Row(key, value.end, None) for key in known[number].keys() - rows.keys()]
            new = [row for key, row in rows.items() if known[number].get(key) != row]
            known[number] = rows
            yield {number: PartitionChanges(False, FeedPosition(0, value.end), True, [*gone, *new])}


def _key(record: TableRecord, number: int) -> str:
    return f"{PREFIX}.{record.id}.{number}"


def _get_revision(entry: StoreEntry | None) -> int:
    return entry.revision if entry is not None else 0
