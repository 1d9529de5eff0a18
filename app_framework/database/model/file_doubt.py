"""The doubts about files that can change a number, each with the settings that decide it.

A doubt about rows stops the load. One about a column stays with its table, and stops the cubes that read the column.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from app_framework.database.files.errors import FileRefusedError, setting

DoubtKind = Literal[
    "total-row",
    "unlabelled-sum",
    "upper-table",
    "skipped-sheet",
    "same-rows",
    "missing-column",
    "error-cells",
    "words",
    "century",
    "notation",
    "rounded",
]


@dataclass(frozen=True, slots=True)
class DoubtChoice:
    """One way to decide a doubt."""

    effect: str  # completes "Set these settings to", as in "leave it out"
    # By their names in YAML. `columns` belongs to the table, and all others to its source.
    settings: Mapping[str, object] = field(hash=False)

    def __str__(self) -> str:
        settings = " and ".join(setting(name, value) for name, value in self.settings.items())
        return f"{settings} to {self.effect}"


@dataclass(frozen=True, slots=True)
class FileDoubt:
    """A reason why the numbers of a table may not be those that its files mean.

    >>> choice = DoubtChoice("count both", {"allow-duplicate-files": True})
    >>> print(FileDoubt("same-rows", "it has the rows of a.csv", (choice,), "Remove one of them", file="b.csv"))
    b.csv: it has the rows of a.csv. Remove one of them, or set `allow-duplicate-files: true` to count both
    """

    kind: DoubtKind
    reason: str  # the facts, without the place
    choices: tuple[DoubtChoice, ...] = ()
    correction: str = ""  # the change of the files that decides it, as a sentence without its full stop
    file: str = field(default="", kw_only=True)  # the files or the sheet, as messages name them
    line: int = field(default=0, kw_only=True)  # from 1; 0 if it is not about one line
    column: str = field(default="", kw_only=True)  # empty if it is about rows
    stops_levels: bool = field(default=True, kw_only=True)  # otherwise, only measures must not read the column

    def __str__(self) -> str:
        return str(self.to_error())

    def to_error(self) -> FileRefusedError:
        """Return the refusal of the files."""
        choices = ", or ".join(map(str, self.choices))
        if not choices:
            advice = self.correction
        elif self.correction:
            advice = f"{self.correction}, or set {choices}"
        else:
            advice = f"Set {choices}"
        return FileRefusedError(self.reason, file=self.file, line=self.line, column=self.column, advice=advice)
