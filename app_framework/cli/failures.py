"""Errors of commands, and the message and exit code for any error.

UserError
└── CommandError          a command cannot do its work; has a description and an action
    └── NotPreparedError  the application would not start; has its analysed failure
"""

from __future__ import annotations

import traceback
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from app_framework.cli.output import say
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.boot import FailureReport
    from app_framework.boot.management.redaction import Redactor

INTERRUPTED = 130
"""The exit code of a command that was ended by Ctrl+C."""


@dataclass(eq=False)
class CommandError(UserError):
    """Raised when a command cannot do its work."""

    description: str  # the problem and its place
    action: str  # the way to solve the problem

    def __str__(self) -> str:
        return f"{self.description} {self.action}"


class NotPreparedError(CommandError):
    """Raised when the application would not start, for a reason that is known without starting it.

    Attributes:
        failure: the error with its analysis.
        redactor: hides the secrets of the application.
    """

    def __init__(self, failure: FailureReport, redactor: Redactor) -> None:
        self.failure = failure
        self.redactor = redactor
        super().__init__(failure.description, failure.action)


def report(error: Exception, *, debug: bool) -> int:
    """Print an error on standard error.

    Args:
        error: the error that ended a command.
        debug: whether to print the traceback, too.

    Returns:
        The exit code.
    """
    if isinstance(error, click.Abort):
        return INTERRUPTED
    if debug:
        stack_trace = "".join(traceback.format_exception(error))
        say(error.redactor.mask(stack_trace) if isinstance(error, NotPreparedError) else stack_trace)
    description, action = _describe_error(error)
    say(
        f"\n{_format_heading('Description')}\n{_indent_text(description)}\n\n{_format_heading('Action')}\n{_indent_text(action)}\n"
    )
    return error.exit_code if isinstance(error, click.ClickException) else 1


def _describe_error(error: Exception) -> tuple[str, str]:
    from app_framework._internal.files.disk import (
        LostFileError,
        is_full,  # it loads asyncio, which would be a fifth of the time of `af --help`
    )

    if isinstance(error, CommandError | LostFileError):
        return error.description, error.action
    if isinstance(error, click.ClickException):
        context = getattr(error, "ctx", None)
        action = getattr(error, "action", None)
        return error.format_message(), action or f"See {context.command_path if context else 'af'} --help."
    if isinstance(error, UserError):
        return str(error), "Fix the problem and try again."
    if isinstance(error, OSError) and is_full(error):
        place = f" for {error.filename}" if error.filename else ""
        action = "Free space on the disks of this folder and of app.data-dir."
        return f"A disk is full: there is no space{place}.", action
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}.", "Choose another place, or change its permissions."
    return f"{type(error).__name__}: {error}", "Run again with --debug to see the traceback."


def _format_heading(title: str) -> str:
    return click.style(f"{title}:", bold=True) + "\n"


def _indent_text(text: str) -> str:
    return "\n".join(f"  {line}" if line else "" for line in text.splitlines())
