"""Files of databases and keyed tables that the cluster no longer lists: deleted on evidence, and otherwise retained.

They are found in the folder itself, so none is forgotten after a crash. A retained file stays in its place, where it is
opened again if its record returns.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from app_framework._internal.files.damage import describe_quarantined
from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework.cluster.store.deletions import REVOKED, deletion_key
from app_framework.cluster.store.interface import ConsensusStore
from app_framework.errors import FrameworkError

_logger = logging.getLogger("app_framework.storage.deletion")

RETRY_S = 2.0
_ITEM = re.compile(r"(?P<name>[^.]+)-(?P<id>[0-9a-f]{16})(?:\..+)?")


@dataclass(eq=False, repr=False)
class UnusedFiles:
    """The unused files in the folder of databases, or in that of keyed tables."""

    folder: Path
    prefix: str  # the prefix of the records in the consensus store
    store: Callable[[], ConsensusStore]  # returns the consensus store
    used: Callable[[], Collection[str]]  # returns the ids of the databases or tables that this node uses
    content: Sequence[str]  # the SQLite tables in which a file has its data

    def __post_init__(self) -> None:
        self.pending: set[str] = set()
        """The ids whose files are being made, before they have a record."""
        self._deleted: set[str] = set()
        self._retained: dict[str, list[Path]] = {}
        self._due = asyncio.Event()
        self._checking = asyncio.Lock()

    def describe(self) -> str:
        """Return the retained files and what to do with them; empty without any."""
        return "; ".join(filter(None, (self._describe_unused(), describe_quarantined(self.folder))))

    def _describe_unused(self) -> str:
        retained = [
            str(path)
            for id_, paths in self._retained.items()
            if self._is_unused(id_)
            for path in paths
            if path.exists()
        ]
        if not retained:
            return ""
        return (
            f"files are kept whose data the cluster no longer has, and for which no deletion is recorded: "
            f"{', '.join(retained)}. Get their data back with 'af restore FILE --as NAME', and then delete them"
        )

    def note_deletion(self, id_: str) -> None:
        """Remember that a record was marked as deleted. That stays evidence if the record is replaced."""
        self._deleted.add(id_)

    async def discard_pending(self, id_: str) -> None:
        """Delete the files of a failed creation, unless it has had a record, so that clients may have written to it."""
        for (_, item_id), paths in (await asyncio.to_thread(self._list_items)).items():
            if item_id == id_ and id_ in self.pending:
                for path in paths:
                    await asyncio.to_thread(delete_data, path, Evidence("empty", id_))
        self.pending.discard(id_)

    def check_soon(self) -> None:
        """Let `run` look at the folder again."""
        self._due.set()

    async def run(self) -> None:
        """Check the folder at once, and whenever that is due, until cancelled."""
        while True:
            self._due.clear()
            if await self.check():
                await self._due.wait()
            else:
                await asyncio.sleep(RETRY_S)

    async def check(self) -> bool:
        """Delete or keep each unused file. Return False if that is not possible now; `run` then tries it again."""
        async with self._checking:
            try:
                items = await asyncio.to_thread(self._list_items)
                self._deleted &= {id_ for _, id_ in items}
                for (name, id_), paths in items.items():
                    if self._is_unused(id_):
                        await self._delete_or_retain(name, id_, paths)
            except (FrameworkError, OSError) as error:
                _logger.debug("unused files in %s are checked later: %s", self.folder, error)
                self.check_soon()
                return False
            return True

    def _list_items(self) -> dict[tuple[str, str], list[Path]]:
        """Return the files and folders by the name and id of their database or table."""
        items = defaultdict(list)
        for path in sorted(self.folder.glob("*")):
            if found := _ITEM.fullmatch(path.name):
                items[found["name"], found["id"]].append(path)
        return items

    def _is_unused(self, id_: str) -> bool:
        return id_ not in self.pending and id_ not in self.used()

    async def _delete_or_retain(self, name: str, id_: str, paths: Sequence[Path]) -> None:
        has_rows = await asyncio.to_thread(self._inspect, paths)
        files = [file for file in has_rows if has_rows[file]]
        entry, deletion = await self.store().read([f"{self.prefix}.{name}", deletion_key(id_)])
        record = json.loads(entry.value) if entry is not None else {}
        has_record = record.get("id") == id_
        is_live = bool(record) and not record.get("is_deleted")
        if (has_record and is_live) or not self._is_unused(id_):
            self._deleted.discard(id_)
            return  # this node is about to open it
        evidence = None
        if deletion.value != REVOKED if deletion is not None else has_record or id_ in self._deleted:
            evidence = Evidence("deleted", id_)
        elif has_rows and not files and (is_live or deletion is not None):  # otherwise, its record may still come
            evidence = Evidence("empty", id_)
        if evidence is not None:
            self._retained.pop(id_, None)
            for path in paths:
                await asyncio.to_thread(delete_data, path, evidence)
        elif files and self._retained.get(id_) != files:
            self._retained[id_] = files
            _logger.warning("%s", self._describe_unused())

    def _inspect(self, paths: Sequence[Path]) -> dict[Path, bool]:
        """Return for each SQLite file whether it may have data."""
        files = (file for path in paths for file in (sorted(path.iterdir()) if path.is_dir() else [path]))
        return {file: self._has_rows(file) for file in files if file.suffix in (".db", ".renamed")}

    def _has_rows(self, file: Path) -> bool:
        try:
            with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=rw", uri=True)) as connection:
                statements = (f"SELECT 1 FROM {table} LIMIT 1" for table in self.content)  # noqa: S608 (constants)
                return any(connection.execute(statement).fetchall() for statement in statements)
        except sqlite3.Error:
            return True  # a damaged file may still be worth something
