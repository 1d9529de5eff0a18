"""Finds changes of source and configuration files by their modification times."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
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
        self._seen = dict(self._stamps())

    def use(self, others: Iterable[str], ignored: Iterable[str]) -> None:
        """Watch other files, too, and ignore some folders. Both replace those of earlier calls."""
        self._others, self._ignored = frozenset(others), frozenset(ignored)
        before = self._seen
        now = dict(self._stamps())
        # Changes since the last look are still reported. Only the difference in what is watched is not a change.
        self._seen = {path: before.get(path, stamp) for path, stamp in now.items()}

    def changes(self) -> list[str]:
        """Return the files that were created, changed or deleted since the last call."""
        before, self._seen = self._seen, dict(self._stamps())
        return sorted(path for path in before.keys() | self._seen.keys() if before.get(path) != self._seen.get(path))

    def _stamps(self) -> Iterator[tuple[str, tuple[int, int]]]:
        folders = [str(self._folder)]
        while folders:
            try:
                entries = list(os.scandir(folders.pop()))
            except OSError:  # the folder was deleted, or may not be read
                continue
            if any(entry.name == "pyvenv.cfg" for entry in entries):
                continue
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    if (
                        not entry.name.startswith(".")
                        and entry.name not in _FOREIGN
                        and entry.path not in self._ignored
                    ):
                        folders.append(entry.path)
                elif entry.name.endswith(SUFFIXES):
                    yield from _read_stamp(entry.path)
        for path in self._others:
            yield from _read_stamp(path)


def _read_stamp(path: str) -> Iterator[tuple[str, tuple[int, int]]]:
    try:
        found = Path(path).stat()
    except OSError:
        return
    yield path, (found.st_mtime_ns, found.st_size)
