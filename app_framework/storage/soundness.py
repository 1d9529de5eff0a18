"""Soundness of the SQLite file of a replica: checked when it is opened, once a day, and by every failed read."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from app_framework._internal.files.damage import (
    CHECKED_AT_START_BYTES,
    Check,
    check_pages,
    describe_corruption,
    find_damage,
    find_loss,
    is_corruption,
)
from app_framework._internal.files.disk import size_of
from app_framework.errors import ServiceUnavailableError

SCRUB_EVERY_S = 24 * 3600.0
"""The time between two complete reads of a file, which find damage in pages that no request reads."""
WATCH_EVERY_S = 10.0


@dataclass(eq=False)
class DamagedFileError(ServiceUnavailableError):
    """Raised when the file of a replica turns out to be damaged. Another replica may serve the next request."""

    code = "UNAVAILABLE"
    path: str
    damage: str  # the finding, such as ``is empty``

    def __str__(self) -> str:
        return f"the file {self.path} {self.damage}"


class Soundness:
    """The findings about one file. Any thread may report one.

    Args:
        path: the file.
        check_content: checks what SQLite cannot.
    """

    def __init__(self, path: Path, check_content: Check) -> None:
        self.damage = ""
        """The first finding; empty while the file seems sound."""
        self._path = path
        self._checks = check_pages, check_content
        self._notify: Callable[[], object] = lambda: None
        self._scrubbed_s: float | None = None
        self._is_large = size_of(path) > CHECKED_AT_START_BYTES

    def on_damage(self, listener: Callable[[], object]) -> None:
        """Call a function in the running event loop after the first finding."""
        loop = asyncio.get_running_loop()
        self._notify = lambda: loop.call_soon_threadsafe(listener)

    def check_before_use(self) -> None:
        """Raise `DamagedFileError` for a damaged file. Only `watch` reads all of a large one."""
        with suppress(sqlite3.OperationalError):  # opening the file reports it
            self.report(find_damage(self._path, *(() if self._is_large else self._checks)))

    def scrub(self, is_cancelled: Callable[[], bool] | None = None) -> None:
        """Read the whole file, and raise `DamagedFileError` if it is damaged."""
        self.report(self.damage or find_damage(self._path, *self._checks, is_cancelled=is_cancelled))

    async def watch(self) -> None:
        """Notice that the open file was deleted or emptied, and scrub it if that is due. Call it regularly."""
        now_s = asyncio.get_running_loop().time()
        ended = threading.Event()
        if self._scrubbed_s is None and not self._is_large:
            self._scrubbed_s = now_s
        with suppress(
            DamagedFileError, sqlite3.Error, OSError
        ):  # the listener hears of damage, and writers of the rest
            self.report(find_loss(self._path))
            if self._scrubbed_s is None or now_s >= self._scrubbed_s + SCRUB_EVERY_S:
                self._scrubbed_s = now_s
                try:
                    await asyncio.to_thread(self.scrub, ended.is_set)
                finally:
                    ended.set()

    def diagnose(self, error: BaseException) -> None:
        """Raise `DamagedFileError` instead of an error by which SQLite says so."""
        if is_corruption(error):
            self.report(describe_corruption(error))

    def report(self, damage: str) -> None:
        """Record a finding and raise `DamagedFileError`, unless it is empty."""
        if damage:
            if not self.damage:
                self.damage = damage
                self._notify()
            raise DamagedFileError(str(self._path), damage) from None
