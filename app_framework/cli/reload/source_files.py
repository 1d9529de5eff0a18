"""Finds changes of source and configuration files. Events say when to look, and modification times what has changed."""

from __future__ import annotations

import itertools
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

SUFFIXES = (".py", ".yml", ".yaml", ".env")
_FOREIGN = frozenset({"node_modules", "__pycache__", "site-packages"})


class SourceFiles:
    """The files whose changes restart an application.

    These are the Python, YAML and ``.env`` files of a folder. Hidden folders such as ``.venv`` and ``.app``, virtual
    environments of any name, and ignored folders are left out.

    Args:
        folder: the folder, with everything below it.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._others: frozenset[str] = frozenset()
        self._ignored: frozenset[str] = frozenset()
        self._watched: set[str] = set()
        self._events = _watch(self._watched)
        self._seen = self._look()

    def use(self, others: Iterable[str], ignored: Iterable[str]) -> None:
        """Watch other files, too, and ignore some folders. Both replace those of earlier calls."""
        self._others, self._ignored = frozenset(others), frozenset(ignored)
        # Changes since the last look are still reported. Only the difference in what is watched is not a change.
        self._seen = {path: self._seen.get(path, stamp) for path, stamp in self._look().items()}

    def changes(self) -> list[str]:
        """Return the files that were created, changed or deleted since the last call."""
        if not next(self._events):
            return []
        before, self._seen = self._seen, self._look()
        return sorted({path for path, _ in before.items() ^ self._seen.items()})

    def _look(self) -> dict[str, tuple[int, int]]:
        """Return the time and the size of each file, and watch the folders that have them."""
        files = [Path(path) for path in self._others]
        folders = set()
        for folder, inner, names in os.walk(self._folder):
            if "pyvenv.cfg" in names:
                inner.clear()
                continue
            inner[:] = [name for name in inner if self._is_own(Path(folder, name))]
            folders.add(folder)
            files += [Path(folder, name) for name in names if name.endswith(SUFFIXES)]
        stamps = {}
        for file in files:
            with suppress(OSError):  # it was deleted, or may not be read
                found = file.stat()
                stamps[str(file)] = (found.st_mtime_ns, found.st_size)
                if file.is_symlink():
                    folders.add(str(file.resolve().parent))
            if file.parent.is_dir():
                folders.add(str(file.parent))
        if folders != self._watched:
            self._watched = folders
            self._events = _watch(folders)
        return stamps

    def _is_own(self, folder: Path) -> bool:
        return not folder.name.startswith(".") and folder.name not in _FOREIGN and str(folder) not in self._ignored


def _watch(folders: set[str]) -> Iterator[bool]:
    """Yield whether anything may have changed in the folders, without waiting for it."""
    from watchfiles import watch

    # A recursive watch would include virtual environments, whose folders can exhaust the system's limit.
    events = watch(
        *folders, recursive=False, watch_filter=None, step=5, debounce=20, rust_timeout=1, yield_on_timeout=True
    )
    with suppress(OSError, RuntimeError):
        next(events)
        yield True  # for the time before the watch began
        yield from map(bool, events)
    yield from itertools.repeat(True)  # a folder is gone, or the system has no watches left
