"""Failure analysis: explains an error by a description of what happened and an action that solves it.

Analyzers are tried from the deepest cause outwards, those of starters before the framework's. The first result is used.
"""

from __future__ import annotations

import sysconfig
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from logging import getLogger
from pathlib import Path
from textwrap import indent
from typing import TYPE_CHECKING, Any

from app_framework.boot.autowiring.annotations import read_hints, read_signature
from app_framework.boot.autowiring.forms import alternatives, class_of

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment

_logger = getLogger(__name__)

ANALYSIS_NOTE = "\nDescription:"
"""The start of the note with which an error carries its own analysis to a script."""

_FRAMEWORK = Path(__file__).resolve().parent.parent
_LIBRARIES = tuple({sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib")})


@dataclass(frozen=True, slots=True)
class FailureAnalysis:
    """The explanation that users read instead of a traceback.

    Args:
        description: what happened, and where.
        action: what to do about it.
    """

    description: str
    action: str

    def to_text(self) -> str:
        """Return both parts with their headings."""
        description, action = (indent(text.rstrip("\n"), "  ") for text in (self.description, self.action))
        return f"Description:\n\n{description}\n\nAction:\n\n{action}\n"


@dataclass(frozen=True, slots=True)
class FailureReport:
    """An error with its analysis.

    Args:
        error: what was raised.
        analysis: the explanation; None if no analyzer recognised the error.
    """

    error: BaseException
    analysis: FailureAnalysis | None

    @property
    def description(self) -> str:
        """The description of what happened, and where."""
        return self.analysis.description if self.analysis else describe_error(self.error)

    @property
    def action(self) -> str:
        """The action that solves the problem."""
        return self.analysis.action if self.analysis else "Run it again with --debug to see where it was raised."

    def to_text(self) -> str:
        """Return the text that is printed when an application does not start."""
        heading = "The application did not start"
        return f"\n{heading}\n{'=' * len(heading)}\n\n{FailureAnalysis(self.description, self.action).to_text()}"


Analyzer = Callable[..., FailureAnalysis | None]


def analyze_failure(
    error: BaseException, analyzers: Sequence[Analyzer], environment: Environment | None = None
) -> FailureReport:
    """Return the error with the first explanation found, beginning with the deepest cause.

    The explanation of an exception group consists of those of its members.
    """
    if isinstance(error, BaseExceptionGroup):
        members = [analyze_failure(exception, analyzers, environment).analysis for exception in error.exceptions]
        if explained := [member for member in members if member is not None]:
            texts = (
                dict.fromkeys(member.description for member in explained),
                dict.fromkeys(member.action for member in explained),
            )
            return FailureReport(error, FailureAnalysis(*map("\n".join, texts)))
    for link in reversed(list(_walk_causes(error))):
        for analyzer in analyzers:
            analysis = _analyze(analyzer, link, environment)
            if analysis is not None:
                description = "\n".join([analysis.description, *_read_notes(error)])
                return FailureReport(error, replace(analysis, description=description))
    return FailureReport(error, None)


def describe_error(error: BaseException) -> str:
    """Return an error's type, message, and the line that raised it: a line of the user's code, else of a library."""
    kind = type(error).__name__
    lines = [f"{kind}: {error}" if str(error) else kind]
    if isinstance(error, BaseExceptionGroup):
        lines += [f"  - {type(exception).__name__}: {exception}" for exception in error.exceptions]
    if place := raised_at(error):
        lines.append(f"It was raised at {place}.")
    return "\n".join([*lines, *_read_notes(error)])


def raised_at(error: BaseException, *, in_libraries: bool = True) -> str:
    """Return the line that raised an error, ``orders.py:12 (read)``. It is empty for errors within the framework."""
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if not _is_ours(frame.filename)]
    own = [frame for frame in frames if not frame.filename.startswith(_LIBRARIES)]
    # Libraries also generate code, whose file is called `<string>` or the like.
    own = (own or frames) if in_libraries else [frame for frame in own if not frame.filename.startswith("<")]
    return f"{Path(own[-1].filename).name}:{own[-1].lineno} ({own[-1].name})" if own else ""


def error_types(analyzer: Analyzer) -> tuple[type, ...]:
    """Return the types of error that an analyzer explains: those of its first parameter."""
    hints = read_hints(analyzer, list(read_signature(analyzer).parameters)[:1])
    return tuple(map(class_of, alternatives(next(iter(hints.values()), BaseException))))


def _read_notes(error: BaseException) -> list[str]:
    return [note for note in getattr(error, "__notes__", ()) if not note.startswith(ANALYSIS_NOTE)]


def _walk_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield the error and its causes. For an exception group, yield those of each member.

    Only causes given by ``raise … from`` count, not exceptions that were being handled when the error was raised.
    """
    seen: set[int] = set()
    waiting: list[BaseException] = [error]
    while waiting:
        link = waiting.pop(0)
        if id(link) in seen:
            continue
        seen.add(id(link))
        yield link
        waiting += list(link.exceptions) if isinstance(link, BaseExceptionGroup) else []
        waiting += [link.__cause__] if link.__cause__ else []


def _analyze(analyzer: Analyzer, error: BaseException, environment: Environment | None) -> FailureAnalysis | None:
    """Return what an analyzer makes of an error. One that fails itself must not hide the error."""
    try:
        if not isinstance(error, error_types(analyzer)):
            return None
        return analyzer(error, *_choose_extra_arguments(analyzer, environment))
    except Exception:
        _logger.warning("the failure analyzer %s failed", getattr(analyzer, "__qualname__", analyzer), exc_info=True)
        return None


def _choose_extra_arguments(analyzer: Analyzer, environment: Environment | None) -> Iterable[Any]:
    """Return the environment if the analyzer has a second parameter for it."""
    return (environment,) if len(read_signature(analyzer).parameters) > 1 else ()


def _is_ours(filename: str) -> bool:
    return Path(filename).is_relative_to(_FRAMEWORK) or filename.startswith("<frozen")
