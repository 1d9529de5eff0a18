"""The stages of reading files, for a progress bar."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path

from app_framework._internal.tabular.sessions import Session
from app_framework._internal.text.progress import ProgressBar, is_shown
from app_framework.files.source_file import SourceFile

PREPARED, CHECKED = 0.35, 0.6
"""The shares of a load that are done when the files are taken apart, and when all values are checked."""


class LoadProgress:
    """Moves a bar while files are taken apart, checked and loaded.

    Args:
        bar: the bar; None to show nothing.
    """

    def __init__(self, bar: ProgressBar | None = None) -> None:
        self._bar = bar if is_shown() else None

    def files[T](self, parts: Sequence[tuple[SourceFile, T]], folder: Path) -> Iterator[tuple[SourceFile, T]]:
        """Yield files while they are converted to files in a folder, whose size shows how far that has come."""
        sizes = [file.path.stat().st_size + 1 if self._bar else 1 for file, _ in parts]
        step = PREPARED / max(1, sum(sizes))
        before = 0
        for number, (part, size) in enumerate(zip(parts, sizes, strict=True)):
            if self._bar is not None:
                done = partial(_estimate_written_share, folder / str(number), size)
                self._bar.begin_stage(before * step, (before + size) * step, done)
            before += size
            yield part

    def checking(self, cursor: Session) -> AbstractContextManager[None]:
        """Follow the queries that check the values."""
        return self._following(cursor, PREPARED, CHECKED)

    def loading(self, cursor: Session, *, is_all: bool = False) -> AbstractContextManager[None]:
        """Follow the statement that reads the rows. `is_all` is true for files that need no other stage."""
        return self._following(cursor, 0.0 if is_all else CHECKED, 1.0)

    @contextmanager
    def _following(self, cursor: Session, start: float, end: float) -> Iterator[None]:
        if self._bar is None:
            yield
            return
        self._bar.begin_stage(start, end, cursor.follow_progress())
        yield
        self._bar.begin_stage(end, end)


def _estimate_written_share(folder: Path, size: int) -> float:
    """Return a share that grows with the files in a folder. Their final size is only about that of the original."""
    with suppress(OSError):
        written = sum(file.stat().st_size for file in folder.iterdir())
        return written / (written + size / 2)
    return 0.0


NO_PROGRESS = LoadProgress()
