"""Retention of the files that a feed has moved to its folder ``done``."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import stat
import threading
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, date, datetime
from fnmatch import fnmatchcase
from pathlib import Path
from typing import override

from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework._internal.system.files import is_own_file
from app_framework.database.database import Database
from app_framework.database.retention import Retention
from app_framework.database.versions.receipt import Receipt
from app_framework.feeds.folder import Folder

_logger = logging.getLogger(__name__)


class FileRetention(Retention):
    """Deletes committed files. Their age counts from the commit, because a file may be old when it arrives."""

    def __init__(self, feed: str, folder: Folder, period: str, database: Database, confirmed: date | None) -> None:
        super().__init__(f"feed {feed}", period, database, confirmed)
        self._folder = folder
        self._moving = threading.Lock()  # hides a file between its move and its new time

    def move_to_done(self, name: str) -> None:
        """Move a committed file to ``done``, and give it the present time."""
        with self._moving:
            path = self._folder.move(name, "done")
            if path is not None and _can_set_time(path.lstat()):
                now_s = self._clock.now().timestamp()
                os.utime(path, (now_s, now_s))

    @override
    async def _find_latest_day(self, today: date) -> date | None:
        return await asyncio.to_thread(lambda: max((d for _, d in self._list_files() if d <= today), default=None))

    @override
    async def _delete_before(self, first: date, receipt: Receipt) -> None:
        def delete() -> int:
            old = (path for path, day in self._list_files() if day < first)
            return sum(delete_data(path, Evidence("retention", path.name)) for path in old)

        if count := await asyncio.to_thread(delete):
            _logger.info("%s: deleted %d files that were committed before %s (`keep`)", self._name, count, first)
        await self._database.submit_commit([], receipt=receipt).wait()

    def _list_files(self) -> Iterator[tuple[Path, date]]:
        """Yield the files of this feed with the day of their commit. Other feeds may share the folder."""
        with suppress(FileNotFoundError), os.scandir(self._folder.path / "done") as entries:
            for entry in entries:
                path = Path(entry)
                names = path.name, re.sub(r"-[0-9]+$", "", path.stem) + path.suffix  # repeated names get a number
                is_own = any(fnmatchcase(name, self._folder.pattern) for name in names)
                if is_own and not entry.is_dir() and not path.name.startswith("."):
                    with suppress(FileNotFoundError):
                        yield path, self._read_day(path)

    def _read_day(self, path: Path) -> date:
        with self._moving:
            found = path.lstat()
        # The move has set the time of the last status change, also of files that belong to other users.
        return datetime.fromtimestamp(found.st_mtime if _can_set_time(found) else found.st_ctime, UTC).date()


def _can_set_time(found: os.stat_result) -> bool:
    return stat.S_ISREG(found.st_mode) and is_own_file(found)
