"""The warnings that stop all figures until somebody answers them, each with its choices."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent

from app_framework._internal.system.terminal import join_command
from app_framework.files.errors import setting
from app_framework.files.settings import SHEET_SEPARATOR
from app_framework.inference.files.file_groups import split_sheet
from app_framework.inference.opened.opened_files import OpenedFiles, shorten_paths
from app_framework.inference.opened.warning_kinds import ModelWarning

QUESTIONS_MAX = 10
"""The most questions in one text."""
REMOVABLE_MAX = 4
"""The most files that one question offers to leave out."""
OPTIONS = re.compile(r"""(?: ?--(set|skip|accept) (?:'[^']*'|"[^"]*"|[^\s'])+)+""")
"""The options of `af open` that follow each other in a text."""

_SHARED = "Should these rows count more than once?", "count all rows as they are"
_TOTAL = "Is this row a total?", "count it like any other row"
_LEFT_OUT = "Should these rows be left out?", "go on without them"
_WORDINGS: Mapping[str, tuple[str, str]] = {
    **dict.fromkeys(("shared-rows", "shared-ids"), _SHARED),
    "overlap": ("Should these files be added up?", "add them up"),
    **dict.fromkeys(("doubtful-row", "total"), _TOTAL),
    **dict.fromkeys(("unread-files", "unread-sheets", "split-tables", "outside"), _LEFT_OUT),
    "missing-columns": ("Should rows count although they lack a column?", "count them without these values"),
}
"""By kind of warning, the question and the effect of accepting it."""


@dataclass(frozen=True, slots=True)
class Choice:
    """One answer to a question."""

    effect: str  # completes "To", as in "leave out a.csv"
    action: str  # what to do, up to the option
    option: str = ""  # the text to copy

    def __str__(self) -> str:
        return f"To {self.effect}, {self.action} {self.option}".rstrip()


@dataclass(frozen=True, slots=True)
class Question:
    """A warning as a question."""

    warning: ModelWarning
    title: str
    choices: Sequence[Choice]  # those that change what is read
    acceptance: Choice

    @classmethod
    def of(cls, warning: ModelWarning, files: OpenedFiles) -> Question:
        """Return the question for a warning that stops tables."""
        title, effect = _WORDINGS[warning.kind]
        choices = [*_list_omissions(warning, files)]
        return cls(warning, title, choices, offer_acceptance(warning, effect, is_saved=files.is_saved))

    def __str__(self) -> str:
        lines = [self.warning.text, *(f"- {choice}" for choice in (*self.choices, self.acceptance))]
        return f"{self.title}\n" + indent("\n".join(lines), "  ")


def write_questions(questions: Iterable[Question]) -> str:
    """Return the text with which the terminal asks, and with which queries are refused."""
    every = [*questions]
    subject = "this question" if len(every) == 1 else f"these {len(every):,} questions"
    lines = [f"There are no figures until you answer {subject} about the files.", *map(str, every[:QUESTIONS_MAX])]
    if len(every) > QUESTIONS_MAX:
        lines.append(f"The overview lists the other {len(every) - QUESTIONS_MAX:,}.")
    return "\n".join(lines)


def split_options(text: str) -> list[str]:
    """Return the parts of a text. Every second one is options, which a page offers to copy.

    >>> split_options("Use --set a=1 --set 'b=x y' to read it")
    ['Use ', "--set a=1 --set 'b=x y'", ' to read it']
    """
    parts = []
    end = 0
    for found in OPTIONS.finditer(text):
        options = found[0].lstrip()
        parts += [text[end : found.end() - len(options)], options]
        end = found.end()
    return [*parts, text[end:]]


def offer_acceptance(warning: ModelWarning, effect: str, *, is_saved: bool) -> Choice:
    """Return the choice that accepts a warning."""
    if is_saved:
        return Choice(effect, "restart with this entry in `opened.accepted-warnings`:", warning.id)
    return Choice(effect, "open the files with", f"--accept {warning.id}")


def _list_omissions(warning: ModelWarning, files: OpenedFiles) -> Iterator[Choice]:
    """Yield the choices that leave out one file or one sheet."""
    if not 0 < len(warning.removable) <= REMOVABLE_MAX:
        return
    names = shorten_paths(files.list_paths())
    (table,) = warning.tables
    for path in warning.removable:
        workbook, sheet = split_sheet(path)
        if not sheet:
            effect = f"leave out {names[path]}"
            if files.is_saved:
                yield Choice(effect, "move it out of the folder, and restart")
            else:
                yield Choice(effect, "open the files with", join_command(["--skip", names[path]]))
        elif len(files.groups[table]) == 1:  # the setting is for all workbooks of a table
            sheets = (split_sheet(file.name)[1] for file in files.list_sheets(table))
            others = SHEET_SEPARATOR.join(name for name in sheets if name != sheet)
            effect = f"leave out the sheet {sheet}"
            if files.is_saved:
                yield Choice(
                    effect, f"restart with this setting in the source of {table}:", setting("sheet", others)[1:-1]
                )
            else:
                yield Choice(
                    effect, "open the files with", join_command(["--set", f"{Path(workbook).name}:sheet={others}"])
                )
