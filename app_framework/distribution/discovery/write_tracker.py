"""Keeps the write records of data cubes, so that one with lost or missed writes is not used without a warning.

What a query cube sees counts for it at once. It reaches the consensus store in the background, so commits need no
decision of the cluster, and go on without a majority.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.cluster.store.records import change_record
from app_framework.distribution.discovery.write_record import NO_WRITES, MissedWrites, WriteRecord
from app_framework.distribution.protocol.contribution import DataCubeId, StoredVersions
from app_framework.distribution.protocol.json_documents import write_json
from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework._internal.concurrency.background import BackgroundTasks
    from app_framework.cluster.store.interface import Entry
    from app_framework.distribution.protocol.data_cube_client import QueryCubeContext

_logger = logging.getLogger("app_framework.distribution.write_tracker")

SAVE_EVERY_S = 5.0
"""The time between two records of how far a data cube has been written."""
SAVE_S = 1.0
"""The time for which a write or a stop waits for the consensus store."""
STARTS_RETAINED = 8


@dataclass(slots=True)
class _TrackedCube:
    saved: WriteRecord
    revision: int = 0
    saved_s: float = -math.inf
    announced: dict[int, StoredVersions] = field(default_factory=dict)  # by their `start`
    unsaved: MissedWrites = NO_WRITES
    saving: asyncio.Task[None] | None = None

    @property
    def record(self) -> WriteRecord:
        return self.saved.merge(self.announced.values(), self.unsaved)


@dataclass(eq=False, repr=False)
class WriteTracker:
    """The write records as one query cube knows them."""

    context: QueryCubeContext
    tasks: BackgroundTasks
    on_change: Callable[[Mapping[str, WriteRecord]], None]  # gets the records that need a warning, by id
    _cubes: dict[DataCubeId, _TrackedCube] = field(default_factory=dict)

    def note_entry(self, entry: Entry) -> None:
        """Take over a record of the consensus store."""
        record = WriteRecord.parse(entry.value)
        cube = self._find(DataCubeId(record.node, record.cube))
        if entry.revision > cube.revision:
            cube.saved, cube.revision, cube.saved_s = record, entry.revision, loop_time_s()
            self._report()

    def note_stored(self, id_: DataCubeId, stored: StoredVersions) -> None:
        """Record how far a data cube has been written."""
        cube = self._find(id_)
        known = cube.announced.get(stored.start)
        if known is None or known.written < stored.written:
            before = cube.record
            cube.announced = dict(sorted({**cube.announced, stored.start: stored}.items())[-STARTS_RETAINED:])
            if cube.record.lost != before.lost:
                if not before.lost:
                    text = (
                        "data cube '%s' has lost commits. Answers are marked until POST /cubes/%s/distribution/accept"
                    )
                    _logger.error(text, id_, self.context.name)
                self._report()
                self._start_saving(cube)

    async def note_missed(self, ids: Iterable[DataCubeId], missed: MissedWrites) -> None:
        """Record that a write is made without some data cubes."""
        if cubes := [cube for cube in map(self._find, ids) if cube.record.missed | missed != cube.record.missed]:
            for cube in cubes:
                cube.unsaved |= missed
            self._report()
            await asyncio.wait([*map(self._start_saving, cubes)], timeout=SAVE_S)

    async def clear_missed(self, id_: DataCubeId, checked: MissedWrites) -> None:
        """Record that a data cube lacks none of some writes, unless it has missed more meanwhile."""
        await self._save(self._find(id_), lambda now: replace(now, missed=NO_WRITES) if now.missed == checked else now)

    async def accept(self, id_: DataCubeId) -> None:
        """Record that the present rows of a data cube are right.

        Raises:
            ServiceUnavailableError: the decision could not be stored.
        """
        await self._save(self._find(id_), WriteRecord.accept)

    def save_due(self, is_heard: Callable[[str], bool]) -> list[asyncio.Task[None]]:
        """Begin to store the records that have changed. The progress of a running data cube can wait."""
        return [
            self._start_saving(cube)
            for id_, cube in self._cubes.items()
            if (record := cube.record) != cube.saved and (record.reason or record.stored.written)
            if record.reason != cube.saved.reason
            or cube.unsaved
            or not is_heard(str(id_))
            or loop_time_s() >= cube.saved_s + SAVE_EVERY_S
        ]

    async def close(self) -> None:
        """Store all changes, if the consensus store responds quickly."""
        if saving := self.save_due(lambda _: False):
            await asyncio.wait(saving, timeout=SAVE_S)

    def _find(self, id_: DataCubeId) -> _TrackedCube:
        return self._cubes.setdefault(id_, _TrackedCube(WriteRecord(id_.node, id_.cube)))

    def _start_saving(self, cube: _TrackedCube) -> asyncio.Task[None]:
        async def save() -> None:
            with suppress(UserError, FrameworkError):  # `save_due` tries it again
                await self._save(cube)
                while cube.unsaved:
                    await self._save(cube)

        if cube.saving is None or cube.saving.done():
            cube.saving = self.tasks.start(save(), "write record")
        return cube.saving

    async def _save(self, cube: _TrackedCube, change: Callable[[WriteRecord], WriteRecord] = lambda same: same) -> None:
        unsaved = cube.unsaved
        revision = cube.revision
        known = cube.saved

        def edit(entry: Entry | None) -> bytes:
            record = WriteRecord.parse(entry.value) if entry else known
            return write_json(change(record.merge(cube.announced.values(), unsaved)))

        entry = await change_record(
            self.context.store, self.context.subjects.write_record(known.node, known.cube), edit
        )
        assert entry is not None
        if cube.unsaved == unsaved:
            cube.unsaved = NO_WRITES
        if cube.revision == revision:  # a store with an earlier disk counts from a lower revision
            cube.revision = 0
        self.note_entry(entry)
        self._report()

    def _report(self) -> None:
        self.on_change({str(id_): record for id_, cube in self._cubes.items() if (record := cube.record).reason})
