"""The doubts about files that can change a number, each with the settings that decide it.

A doubt about rows stops the load. One about a column stays with its table, and stops the cubes that read the column.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, get_args

from app_framework.files.errors import FileRefusedError, setting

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
ColumnUse = Literal["level", "measure", "arithmetic"]
"""The uses of a column, each of which asks more of it than the one before. Arithmetic adds or compares values."""

_QUOTED = re.compile("`(.*)`")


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
    advice: str = ""  # what else decides it, such as a change of the files, as a sentence without its full stop
    file: str = field(default="", kw_only=True)  # the files or the sheet, as messages name them
    line: int = field(default=0, kw_only=True)  # from 1; 0 if it is not about one line
    column: str = field(default="", kw_only=True)  # empty if it is about rows
    stops: ColumnUse = field(default="level", kw_only=True)  # the first use of the column that it stops

    def __str__(self) -> str:
        return str(self.to_error())

    @property
    def facts(self) -> tuple[str, ...]:
        """Its place and the cells that it quotes, which identify it whatever its wording is."""
        return self.file, str(self.line), *_QUOTED.findall(self.reason)

    def forbids(self, use: ColumnUse) -> bool:
        """Return whether it stops a use of its column."""
        uses = get_args(ColumnUse)
        return uses.index(use) >= uses.index(self.stops)

    def to_error(self) -> FileRefusedError:
        """Return the refusal of the files."""
        choices = ", or ".join(map(str, self.choices))
        if not choices:
            advice = self.advice
        elif self.advice:
            advice = f"{self.advice}, or set {choices}"
        else:
            advice = f"Set {choices}"
        return FileRefusedError(self.reason, file=self.file, line=self.line, column=self.column, advice=advice)
