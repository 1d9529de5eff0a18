"""The progress of long loads, on a terminal and in the log."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from app_framework._internal.text.progress import progress
from app_framework.database.loading.source_rows import (
    count_bytes,
)
from app_framework.files.reading.load_progress import LoadProgress
from app_framework.files.source_file import SourceFile

_logger = logging.getLogger("app_framework.database.table_loader")

PROGRESS_S = 10.0
"""The interval in which a long load is logged."""


class LoadLog:
    """Shows on a terminal that a load continues, and logs it at longer intervals."""

    def __init__(self) -> None:
        self._text = ""
        self._begin_s = 0.0
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None  # one for all tables, because there may be hundreds

    @contextmanager
    def track(self, table: str, shown: str) -> Iterator[LoadProgress]:
        """Report the load of a table inside the block."""
        self._begin_s = time.monotonic()
        self._text = f"table {table}: loading {shown}"
        if self._thread is None:
            self._thread = threading.Thread(target=self._log, name="progress of loads", daemon=True)
            self._thread.start()
        try:
            with progress(f"Loading table {table} from {shown}") as bar:
                yield LoadProgress(bar)
        finally:
            self._text = ""

    def close(self) -> None:
        """End the thread."""
        self._closed.set()

    def _log(self) -> None:
        while not self._closed.wait(PROGRESS_S):
            seconds = time.monotonic() - self._begin_s
            if self._text and seconds >= PROGRESS_S:
                _logger.info("%s, for %.0f s", self._text, seconds)


def describe_files(files: Sequence[SourceFile]) -> str:
    """Return the name or the number of some files, with their size."""
    megabytes = count_bytes(files) / 1e6
    subject = f"{len(files):,} files" if len(files) > 1 else files[0].name
    return f"{subject}, {megabytes:,.0f} MB"
