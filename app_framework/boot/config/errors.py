"""The errors in a configuration, the text that reports all of them at once, and the secrets that no text may show.

FrameworkError
└── ConfigurationError    one or more ConfigProblem, in the order of the files
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby

from app_framework.boot.origin import Origin
from app_framework.errors import FrameworkError, did_you_mean

_CORRECT = re.compile(r"Correct the value of (?P<key>\S+)\.\Z")


@dataclass(frozen=True, slots=True)
class ConfigProblem:
    """One error in the configuration.

    Args:
        code: the kind of error, such as ``unknown-key`` or ``bad-value``.
        message: one sentence without a full stop. It never contains a secret.
        origin: where the error was written; None for a missing value.
        near: the names that were probably meant.
        action: how to solve it, as a complete sentence.
        snippet: the lines around a syntax error, with a caret below the place.
        key: the property with the error, in its dotted form.

    >>> print(ConfigProblem("unknown-key", "unknown key 'prot' in 'server'", Origin("a.yml", 2, 3), ("port",)))
    a.yml:2:3: unknown key 'prot' in 'server'. Did you mean: port
    """

    code: str
    message: str
    origin: Origin | None = None
    near: tuple[str, ...] = ()
    action: str = ""
    snippet: str = ""
    key: str = ""

    def __str__(self) -> str:
        place = f"{self.origin}: " if self.origin else ""
        hint = f". {did_you_mean(self.near)}" if self.near else ""
        return f"{place}{self.message}{hint}"


class ConfigurationError(FrameworkError):
    """Raised when the configuration has errors. It contains all that were found, not only the first.

    Attributes:
        problems: the errors in the order of the files.
    """

    code = "CONFIGURATION"

    def __init__(self, problems: Iterable[ConfigProblem]) -> None:
        self.problems = tuple(problems)
        super().__init__(self.problems)

    def __str__(self) -> str:
        return describe(self.problems)


def offer_to_ignore(subject: str) -> str:
    """Return the last sentence of a warning, which tells how to silence it. The warning must name the subject."""
    return f'If this is intended, add "{subject}" to app.ignore-warnings'


def is_ignored(warning: str, ignored: Iterable[str]) -> bool:
    """Return whether a warning has one of some texts as whole words.

    >>> is_ignored("@component on shop.old.Till has no effect", ["shop.old"]), is_ignored("shop.older", ["shop.old"])
    (True, False)
    """
    return any(re.search(rf"(?<![\w-]){re.escape(text)}(?![\w-])", warning) for text in ignored if text.strip())


def describe(problems: Sequence[ConfigProblem]) -> str:
    """Return the *Description* part of a failure: every problem, grouped by file."""
    if len(problems) == 1:
        return _format_paragraph(problems[0], indent="")
    blocks = [f"The configuration has {len(problems)} problems:"]
    for _, group in groupby(problems, key=_get_group):
        blocks.append("\n".join(_format_paragraph(problem, indent="  ") for problem in group))
    return "\n\n".join(blocks)


def advise(problems: Sequence[ConfigProblem]) -> str:
    """Return the *Action* part of a failure: each advice once."""
    actions = _joined(dict.fromkeys(problem.action for problem in problems if problem.action))
    if not actions:
        return "Update the configuration and restart."
    if len(actions) == 1:
        return actions[0]
    return "\n".join(f"- {action}" for action in actions)


def _joined(actions: Iterable[str]) -> list[str]:
    """Return the actions, with all "Correct …" actions joined to one sentence."""
    joined: list[str] = []
    keys: list[str] = []
    for action in actions:
        if found := _CORRECT.match(action):
            keys.append(found["key"])
        else:
            joined.append(action)
    if len(keys) == 1:
        return [*joined, f"Correct the value of {keys[0]}."]
    return [*joined, f"Correct the values of {', '.join(keys)}."] if keys else joined


def _format_paragraph(problem: ConfigProblem, indent: str) -> str:
    text = f"{problem}\n{problem.snippet}" if problem.snippet else str(problem)
    return "\n".join(f"{indent}{line}" for line in text.split("\n"))


def _get_group(problem: ConfigProblem) -> str:
    """Return the group of a problem: its file, or one common group for problems without a file."""
    origin = problem.origin
    return origin.source if origin and origin.line is not None else ""
