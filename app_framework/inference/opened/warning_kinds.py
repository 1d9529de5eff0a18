"""The kinds of doubts about the numbers of opened files, with their effects and their identities."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import date
from enum import IntEnum
from hashlib import sha256

from app_framework.inference.opened.currency_guards import CurrencyColumn


class Effect(IntEnum):
    """The effect of a doubt on the numbers, the worst first. Pages never fold away the first four."""

    MISSING = 0  # rows or amounts are not counted
    REPEATED = 1  # some are counted twice
    WRONG = 2  # values are misread, or cannot be added up
    UNJOINED = 3  # the rows of other tables are not in the cube
    DOUBTFUL = 4  # totals are right, but perhaps not their groups
    NOTE = 5  # pages list it only on request


EFFECTS: Mapping[str, Effect] = {
    **dict.fromkeys(("unread-files", "unread-sheets", "split-tables", "unsearched"), Effect.MISSING),
    **dict.fromkeys(("gap", "series-gap", "empty-files", "unmatched"), Effect.MISSING),
    **dict.fromkeys(("shared-rows", "shared-ids", "overlap", "doubtful-row", "total"), Effect.REPEATED),
    **dict.fromkeys(
        ("currencies", "spread-dates", "doubtful-notation", "rounded", "misfits", "infinite"), Effect.WRONG
    ),
    **dict.fromkeys(("outside", "unreached"), Effect.UNJOINED),
    **dict.fromkeys(("corrections", "text-column", "skipped", "missing-columns", "float-column"), Effect.DOUBTFUL),
    **dict.fromkeys(("outer-spaces", "leading-zeros", "late-text", "order", "lake-files"), Effect.DOUBTFUL),
}
"""The kinds. Accepted warnings are stored under these names."""


@dataclass(frozen=True, slots=True)
class ModelWarning:
    """A reason why the numbers of a cube may be wrong."""

    kind: str
    text: str
    facts: tuple[object, ...]  # all files, columns, numbers and values that it is about, without any wording
    tables: tuple[str, ...] = ()  # the tables that it reveals something about; empty if it may concern any
    is_minor: bool = False  # whether it changes no total
    columns: tuple[str, ...] = ()  # the columns that it is about, where another check or its headline needs them
    lost: tuple[str, ...] = ()  # those of them that files lack without leave, and that no series has gained since
    lacks_amounts: bool = False  # whether files lack one of these that is added up
    uncounted: tuple[str, ...] = ()  # the paths of the files whose rows are not in the cube
    gaps: tuple[tuple[date, date], ...] = ()  # the first and the last day of each period without its file
    files: tuple[str, ...] = ()  # the names of the files or sheets that were compared
    rows: int = 0  # the number of rows that it is about, where its headline needs it
    stops: tuple[str, ...] = ()  # the tables that cubes do not read until it is accepted, which makes it a question
    removable: tuple[str, ...] = ()  # the paths of the files or sheets without any one of which it would end
    are_copies: bool = False  # whether its files have exactly the same rows
    currency: CurrencyColumn | None = None  # the currencies by which amounts stay apart until it is accepted
    former_facts: tuple[tuple[object, ...], ...] = ()  # those with which earlier releases have stored it as accepted
    # Its other wordings, which `upgrades.py` also takes for it. When you reword one, keep its old text here.
    other_texts: tuple[str, ...] = ()
    former_parts: tuple[str, ...] = ()  # the texts of the warnings that it replaces together

    @property
    def id(self) -> str:
        """Its identity, which changes with its facts, but not with its wording."""
        return self._write_id(self.facts)

    @property
    def former_ids(self) -> list[str]:
        """Its other identities in earlier releases."""
        return [self._write_id(facts) for facts in self.former_facts if facts != self.facts]

    def _write_id(self, facts: tuple[object, ...]) -> str:
        digest = sha256(json.dumps(facts, default=str).encode()).hexdigest()
        return f"{self.kind}-{digest[:16]}"

    @property
    def effect(self) -> Effect:
        """Its effect on the numbers."""
        if self.lacks_amounts:
            return Effect.MISSING
        return Effect.NOTE if self.is_minor else EFFECTS[self.kind]


def rank_warnings(warnings: Iterable[ModelWarning]) -> list[ModelWarning]:
    """Return warnings by their effect. Those that leave out the most files come first."""
    return sorted(warnings, key=lambda warning: (warning.effect, -len(warning.uncounted)))


def describe_counted_files(counted: Collection[str], warnings: Iterable[ModelWarning]) -> str:
    """Return a line such as "5 of 17 files counted"; an empty text if no file is left out."""
    found = {*counted}.union(*(warning.uncounted for warning in warnings))
    return f"{len({*counted}):,} of {len(found):,} files counted" if len(found) > len({*counted}) else ""
