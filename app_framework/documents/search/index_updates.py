"""Keeps the indexes of a database up to date in the background."""

from __future__ import annotations

import asyncio
import functools
import logging
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.documents.search.index_file import LARGE, DocumentIndexes
from app_framework.documents.storage.database_file import DatabaseFile
from app_framework.storage.soundness import DamagedFileError

_logger = logging.getLogger("app_framework.documents.index_updates")

THREADS = ThreadPoolExecutor(2, thread_name_prefix="document-indexes")
"""The threads for the indexes of a node. They are few, so that queries and writes keep a processor."""
DELAY_S = 0.05
"""The delay between two updates, in which changes gather."""
RETRY_S = 5.0


class IndexUpdates:
    """Updates the indexes of a database when its documents have changed. It belongs to one event loop.

    Args:
        file: the documents.
        now_ms: returns the time, in milliseconds since 1970.
    """

    def __init__(self, file: DatabaseFile, now_ms: Callable[[], int]) -> None:
        self._loop = asyncio.get_running_loop()
        self.indexes = DocumentIndexes(file, lambda: self._loop.call_soon_threadsafe(self._wake))
        self._file = file
        self._now_ms = now_ms
        self._is_wanted = False
        self._is_closed = False
        self._closing = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def changed(self) -> None:
        """Take over new changes of the documents, if there are indexes or the database is large."""
        if self.indexes.exist or self._file.changes_after(0) > LARGE:
            self._wake()

    def _wake(self) -> None:
        self._is_wanted = True
        if self._task is None and not self._is_closed:
            self._task = asyncio.create_task(self._run(), name=f"indexes of {self._file.path.name}")

    async def _run(self) -> None:
        while self._is_wanted and not self._is_closed:
            self._is_wanted = False
            update = functools.partial(self.indexes.update, now_ms=self._now_ms())
            delay_s = DELAY_S
            try:
                while not self._is_closed and await self._loop.run_in_executor(THREADS, update):
                    pass
            except DamagedFileError:  # the replica is about to be closed
                break
            except sqlite3.OperationalError as error:  # the disk is full, for instance
                if self._closing.is_set():
                    break
                _logger.warning("the indexes in %s cannot be written now: %s", self.indexes.path, error)
                self._is_wanted = True
                delay_s = RETRY_S
            except Exception:
                _logger.exception("the indexes in %s cannot be written, and it is tried again", self.indexes.path)
                self._is_wanted = True
                delay_s = RETRY_S
            await wait_briefly(self._closing, delay_s)
        self._task = None

    async def close(self) -> None:
        """Interrupt the present step, and close the file. The next start does it again."""
        self._is_closed = True
        self._closing.set()
        self.indexes.interrupt()
        if self._task is not None:
            await asyncio.wait((self._task,))
        self.indexes.close()
