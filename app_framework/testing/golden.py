"""Golden files: expected texts that are stored beside the tests and can be read like documentation.

>>> golden = GoldenFiles(Path("tests/olap/golden"))
>>> golden
GoldenFiles('tests/olap/golden')

A test compares with `golden("plan.sql", sql)`. `pytest --rewrite` writes the current texts, so that `git diff` shows
the change for a review.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from difflib import unified_diff
from pathlib import Path

Normalise = Callable[[str], str]
"""Removes text that changes from run to run, such as a port, a duration or a temporary folder."""

DIFF_LINES_MAX = 200
"""The maximum number of lines of a difference in the message. The file contains the complete text."""


@dataclass(eq=False)
class GoldenMismatchError(AssertionError):
    """Raised when a text differs from its golden file, or when the file does not exist yet.

    The message contains the file, the difference, and the command that accepts the new text.
    """

    path: Path
    expected: str | None
    actual: str

    def __str__(self) -> str:
        shown = _shown(self.path)
        if self.expected is None:
            head = f"{shown} does not exist. The text was:\n\n{_cut(self.actual.splitlines())}"
        else:
            head = f"{shown} differs:\n\n{_cut(_difference(shown, self.expected, self.actual))}"
        return f"{head}\n\nIf the new text is right, run the test again with --rewrite and review the diff."


class GoldenFiles:
    """The golden files of one folder. Call the object with a name and a text to compare them.

    Args:
        directory: the folder, which is created with the first file.
        rewrite: whether to write every text instead of comparing it.
        normalise: functions that are applied to each text in turn before it is compared or written.
    """

    def __init__(self, directory: Path, *, rewrite: bool = False, normalise: Sequence[Normalise] = ()) -> None:
        self.directory = directory
        self.rewrite = rewrite
        self._normalise = tuple(normalise)

    def __call__(self, name: str, text: str, *, normalise: Normalise | None = None) -> None:
        """Compare `text` with the file `name`, or write the file in rewrite mode.

        Line endings and the newline at the end of the file are ignored.

        Raises:
            GoldenMismatchError: if they differ, or the file does not exist.
            ValueError: if the name is outside of the folder.
        """
        path = self._path(name)
        for step in (*self._normalise, *([normalise] if normalise else [])):
            text = step(text)
        actual = _ended(text)
        expected = _ended(path.read_text(encoding="utf-8")) if path.exists() else None
        if actual == expected:
            return
        if not self.rewrite:
            raise GoldenMismatchError(path, expected, actual)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(actual, encoding="utf-8", newline="\n")

    def __repr__(self) -> str:
        return f"GoldenFiles({str(self.directory)!r}{', rewrite=True' if self.rewrite else ''})"

    def normalised(self, *normalise: Normalise) -> GoldenFiles:
        """Return the same folder with further functions that normalise every text."""
        return GoldenFiles(self.directory, rewrite=self.rewrite, normalise=(*self._normalise, *normalise))

    def _path(self, name: str) -> Path:
        path = self.directory / name
        if not path.resolve().is_relative_to(self.directory.resolve()):
            raise ValueError(f"golden file {name!r} is outside {self.directory}")
        return path


def _ended(text: str) -> str:
    """Return the text with uniform line endings and exactly one at the end."""
    return text.replace("\r\n", "\n").rstrip("\n") + "\n"


def _difference(shown: str, expected: str, actual: str) -> list[str]:
    return list(
        unified_diff(expected.splitlines(), actual.splitlines(), fromfile=shown, tofile="this run", lineterm="", n=3)
    )


def _cut(lines: list[str]) -> str:
    rest = len(lines) - DIFF_LINES_MAX
    if rest > 0:
        lines = [*lines[:DIFF_LINES_MAX], f"… and {rest} more lines"]
    return "\n".join(lines)


def _shown(path: Path) -> str:
    """Return the path relative to the current folder."""
    try:
        return path.resolve().relative_to(Path.cwd()).as_posix()
    except ValueError:
        return str(path)
