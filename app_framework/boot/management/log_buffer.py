"""Keeps the latest log records in memory, as text and without secrets, for the ``logs`` endpoint."""

from __future__ import annotations

import itertools
import logging
from collections import deque
from typing import NamedTuple

from app_framework.boot.management.log_context import current_request_fields
from app_framework.boot.management.log_format import OFF, format_stack
from app_framework.boot.management.redaction import Redactor

LINES_MAX = 1000
"""The number of retained lines below WARN. Warnings and errors have as many, so routine lines displace none."""
MESSAGE_CHARS_MAX = 2000
STACK_CHARS_MAX = 8000


class LogLine(NamedTuple):
    """The text of a record. The record itself would keep its arguments and the frames of its exception alive."""

    number: int
    created_s: float
    level: int
    logger: str
    message: str
    stack: str
    request_id: str


class LogBuffer(logging.Handler):
    """The latest lines of one application."""

    def __init__(self, redactor: Redactor) -> None:
        super().__init__()
        self._redactor = redactor
        self._numbers = itertools.count(1)
        self._routine: deque[LogLine] = deque(maxlen=LINES_MAX)
        self._severe: deque[LogLine] = deque(maxlen=LINES_MAX)

    def emit(self, record: logging.LogRecord) -> None:
        """Keep the text of a record."""
        try:
            message = self._clean(record.getMessage(), MESSAGE_CHARS_MAX)
            stack = self._clean(format_stack(record), STACK_CHARS_MAX)
        except Exception:  # the console's handler reports a record that cannot be formatted
            return
        request_id = current_request_fields().get("request_id", "")
        lines = self._severe if record.levelno >= logging.WARNING else self._routine
        number = next(self._numbers)
        lines.append(LogLine(number, record.created, record.levelno, record.name, message, stack, request_id))

    def list_lines(self) -> list[LogLine]:
        """Return the lines, the latest first."""
        return sorted([*self._routine.copy(), *self._severe.copy()], reverse=True)

    def disable(self) -> None:
        """Forget all lines and accept no more, so that a node without the endpoint does not pay for it."""
        self.setLevel(OFF)
        self._routine.clear()
        self._severe.clear()

    def _clean(self, text: str, chars_max: int) -> str:
        text = self._redactor.mask(text)  # first, because half of a secret would not be recognised
        if len(text) > chars_max:
            half = chars_max // 2
            text = f"{text[:half]} [{len(text) - chars_max:,} characters omitted] {text[-half:]}"
        return text.encode(errors="backslashreplace").decode()  # JSON has no lone surrogates
