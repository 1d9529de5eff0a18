"""Content of backups of distributed cubes: the masks of data cubes, and which of them take part.

Operators decide this at run time, and only the consensus store has it. The data cubes that a query cube requires follow
from it: each one that takes part is required as soon as it has joined.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from app_framework.backup.source import BackupContent
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.majority import STORE_TIMEOUT_S
from app_framework.cluster.store.records import change_record
from app_framework.distribution.discovery.required_data_cubes import CubeRecord
from app_framework.distribution.protocol.subjects import ROOT, token
from app_framework.errors import ServiceUnavailableError


@dataclass(frozen=True, slots=True)
class CubeRegistry:
    """The records that the data cubes of all nodes have in the consensus store."""

    store: ConsensusStore
    cluster: str  # the id of the cluster of this node. Data cubes that name another one keep it.
    has_cubes: bool  # whether this node has distributed cubes itself

    async def is_empty(self) -> bool:
        """Return whether there is nothing to back up. If the store does not respond, this node decides."""
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                return not await self.read()
        except ServiceUnavailableError, TimeoutError:
            return not self.has_cubes

    async def read(self) -> dict[str, CubeRecord]:
        """Return the records by their key."""
        entries = await self.store.entries(ROOT)
        return {entry.key: CubeRecord.parse(entry.value) for entry in entries if entry.key.split(".")[2] == "cubes"}

    async def write(self, before: Mapping[str, Any] | None, path: Path) -> BackupContent:
        """Write a backup into a file, unless nothing has changed.

        Args:
            before: the position of the backup before; None for a full one.
            path: the new file.
        """
        records = await self.read()
        stored = {key: json.loads(record.to_bytes()) for key, record in sorted(records.items())}
        text = json.dumps({"cluster": token(self.cluster), "cubes": stored})
        position = {"sha256": hashlib.sha256(text.encode()).hexdigest()}
        if position == before:
            return BackupContent(position, is_incremental=True, is_empty=True)
        await asyncio.to_thread(path.write_text, text)
        return BackupContent(position, facts_of(records))

    async def restore(self, path: Path) -> list[str]:
        """Restore the records of a backup, and return notes on what differs from it.

        A data cube that has masks already, or was stopped and started, keeps its record.
        """
        cluster, records = await asyncio.to_thread(read_cubes, path)
        ours = token(self.cluster)
        present = await self.read()
        unchanged = []
        missing = []
        for former, record in records.items():
            root, place, rest = former.split(".", 2)
            key = f"{root}.{ours if place == cluster else place}.{rest}"
            now = present.get(key)
            if now is None and record.state == "joined":
                missing.append(record.id)
            if now is not None and now.is_changed and (now.masks, now.state) != (record.masks, record.state):
                unchanged.append(record.id)
            await change_record(self.store, key, partial(_restore_record, record))
        notes = []
        if unchanged:
            notes.append(f"These data cubes keep the masks and the state that they have here: {', '.join(unchanged)}.")
        if missing:
            notes.append(
                f"These data cubes have not joined this cluster yet: {', '.join(missing)}. Totals are without their "
                "rows until then, unless `required-nodes` of the query cube lists their nodes."
            )
        return notes

    async def require_restored(self) -> None:
        """Make query cubes wait for the restored data cubes that have not joined this cluster yet."""

        def require(stored: Entry | None) -> bytes | None:
            return replace(CubeRecord.parse(stored.value), is_required=True).to_bytes() if stored else None

        for key, record in (await self.read()).items():
            if record.is_expected:
                await change_record(self.store, key, require)


def read_cubes(path: Path) -> tuple[str, dict[str, CubeRecord]]:
    """Return the cluster and the records in the file of a backup.

    Raises:
        InvalidContributionError: the file has something else.
    """
    stored = json.loads(path.read_bytes())
    return stored["cluster"], {
        key: CubeRecord.parse(json.dumps(record).encode()) for key, record in stored["cubes"].items()
    }


def facts_of(records: Mapping[str, CubeRecord]) -> dict[str, int]:
    """Return the numbers of data cubes and masked members, which lists of backups show."""
    masked = sum(len(members) for record in records.values() for members in record.masks.values())
    return {"data cubes": len(records), "masked members": masked}


def _restore_record(record: CubeRecord, stored: Entry | None) -> bytes:
    """Return the record of a data cube after a restore.

    A data cube that this cluster does not know yet gets the masks of the backup when it joins.

    Args:
        record: the record in the backup.
        stored: the present record; None if there is none.
    """
    if stored is None:
        absent = replace(record, state="left", turn=0) if record.state == "joined" else record
        return replace(absent, is_required=False).to_bytes()
    now = CubeRecord.parse(stored.value)
    if now.is_changed or (not record.masks and record.state != "stopped"):
        return stored.value
    state = "stopped" if record.state == "stopped" else now.state
    return replace(now, state=state, masks=record.masks, masks_version=now.masks_version + 1).to_bytes()
