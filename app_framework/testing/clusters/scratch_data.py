"""A database and a keyed table that chaos creates, writes, deletes and creates again while it restores disks.

So snapshots are older than some of them, and still have others that are deleted. Those of the application are left
alone, because its test relies on them.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import shutil
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.cluster.store.deletions import clear_revocation, find_live_id, record_deletion
from app_framework.errors import FrameworkError, UserError
from app_framework.testing.clusters.simulated_cluster import SimulatedCluster
from app_framework.testing.nodes.simulated_node import NodeIsDownError

NAME = "af-chaos"
BETWEEN_S = (1.0, 4.0)
DELETED_SHARE = 0.15
STEP_S = 5.0
"""The time after which a step is given up, because its node may be cut off."""
_TABLES = "keyed_tables"
_DATABASES = "document_databases"
_KEYS = {
    f"tables/{NAME}-*.db": "SELECT key FROM rows",
    f"documents/{NAME}-*/*.db": "SELECT key FROM documents",
}
_LOSERS = f"conflicts/table-{NAME}.jsonl"


class ScratchData:
    """Changes the database and the table, and checks that only a deletion or a restored disk takes writes away."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._name = f"{cluster.seed}-{cluster.fault_count}"
        self._numbers = itertools.count()
        self._written: dict[str, str] = {}
        """The id of the database or table of each acknowledged key."""
        self._deleted: set[str] = set()
        self._lost: set[str] = set()

    async def run(self, over: asyncio.Event) -> None:
        """Take steps on random nodes until chaos is over."""
        await asyncio.gather(self._change(_TABLES, over), self._change(_DATABASES, over))

    async def _change(self, kind: str, over: asyncio.Event) -> None:
        chance = Random(f"chaos {self._name} {kind}")  # noqa: S311 (not a secret)
        while True:
            await wait_briefly(over, chance.uniform(*BETWEEN_S))
            if over.is_set():
                return
            node = chance.choice([*self._cluster.nodes])
            deletes = chance.random() < DELETED_SHARE
            if (storage := self._find_storage(node, kind)) is not None:
                with suppress(FrameworkError, UserError, NodeIsDownError, TimeoutError):
                    await self._cluster.processes[node].run(self._step(kind, storage, deletes=deletes))

    def _find_storage(self, node: str, kind: str) -> Any:
        """Return a component by its name, because its starter may not be installed; None if the node lacks it now."""
        process = self._cluster.processes[node]
        if not process.alive or not process.life.is_ready or not process.life.context.store.has(kind):
            return None
        return process.life.context.store.get(kind)

    async def _step(self, kind: str, storage: Any, *, deletes: bool) -> None:
        from app_framework.documents.storage.document import change_of
        from app_framework.tables.record import TableSettings

        record = storage.records.get(NAME)
        key = f"{self._name}-{next(self._numbers)}"
        what = f"{'table' if kind == _TABLES else 'database'} {NAME}"
        async with asyncio.timeout(STEP_S):
            if record is None or record.is_deleted:
                if kind == _TABLES:
                    await storage.create(NAME, TableSettings(copies=3, partitions=1))
                else:
                    await storage.create(NAME, replication_factor=min(3, 1 + len(storage.other_nodes())))
                self._cluster.note(f"created {what}")
            elif deletes:
                (entry,) = await storage.registry.store.read([record.key])
                self._deleted |= {record.id, find_live_id(entry)}
                await storage.delete(NAME)
                self._cluster.note(f"deleted {what}")
            else:
                if kind == _TABLES:
                    await storage.execute(NAME, [{"do": "put", "key": key, "value": 1}])
                else:
                    await storage[NAME].write([change_of(key, "{}")])
                if storage.record(NAME).id == record.id:
                    self._written[key] = record.id

    @contextmanager
    def restoring(self) -> Iterator[None]:
        """Give up the writes that only the disks had which are replaced inside."""
        self._lost |= self._find_missing()
        yield
        for key in self._find_missing():
            del self._written[key]

    def finish(self) -> None:
        """Check the disks, and delete the database and the table.

        Raises:
            AssertionError: the framework has lost writes.
        """
        if lost := sorted(self._lost | self._find_missing()):
            raise AssertionError(f"acknowledged writes to {NAME!r} were not deleted, but no disk has them: {lost}")
        for node, kind in itertools.product(self._cluster.nodes, (_TABLES, _DATABASES)):
            if (storage := self._find_storage(node, kind)) is not None:
                disk = self._cluster.processes[node].life.folder
                (disk / _LOSERS).unlink(missing_ok=True)
                ids = {path.name.removeprefix(f"{NAME}-").partition(".")[0] for path in disk.glob(f"*/{NAME}-*")}
                with suppress(FrameworkError):  # the test itself has taken the majority away
                    self._cluster.run_on(node, _delete_all(kind, storage, sorted(ids)))

    def _find_missing(self) -> set[str]:
        missing = {key for key, id_ in self._written.items() if id_ not in self._deleted}
        for process in self._cluster.processes.values():
            if missing and process.disk is not None:
                missing -= {*_read_keys(process.disk)}
        return missing


async def _delete_all(kind: str, storage: Any, ids: list[str]) -> None:
    """Delete the present one, and the retained files of former ones, which the health of the node would name."""
    registry = storage.registry
    for id_ in ids:
        await clear_revocation(registry.store, id_)
        await record_deletion(registry.store, id_)
    with suppress(UserError):  # another node has deleted it
        await storage.delete(NAME)
    await registry.unused.check()


def _read_keys(disk: Path) -> Iterator[str]:
    """Yield the keys on a disk. Files are read as copies, because a killed node still has its locks."""
    if (disk / _LOSERS).exists():
        yield from (json.loads(line)["key"] for line in (disk / _LOSERS).read_text(encoding="utf-8").splitlines())
    for pattern, statement in _KEYS.items():
        for path in disk.glob(pattern):
            with tempfile.TemporaryDirectory() as folder:
                for file in (path, *path.parent.glob(f"{path.name}-wal")):
                    shutil.copy(file, folder)
                with closing(sqlite3.connect(Path(folder, path.name))) as connection:
                    yield from (key for (key,) in connection.execute(statement).fetchall())
