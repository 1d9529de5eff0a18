"""The console handlers that a process has before an application starts. Customised ones take the place of ours."""

from __future__ import annotations

import copy
import logging
import sys

from app_framework.boot.management.redaction import Redactor


class DelegatingHandler(logging.Handler):
    """Writes the records of one application through a handler of the process, with its level and filters.

    Args:
        delegate: the handler of the process.
        structured: the formatter that `logging.structured` asks for; None keeps the handler's own.
        redactor: masks secrets in every line.
    """

    def __init__(self, delegate: logging.Handler, structured: logging.Formatter | None, redactor: Redactor) -> None:
        super().__init__()
        self._delegate = delegate
        self._structured = structured
        self._redactor = redactor

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record. The handler has our formatter only meanwhile, because applications can share it."""
        if record.levelno < self._delegate.level:
            return
        self._delegate.acquire()
        own = self._delegate.formatter
        try:
            self._delegate.formatter = self.formatter or self._structured or self._mask(own or logging.Formatter())
            self._delegate.handle(record)
        finally:
            self._delegate.formatter = own
            self._delegate.release()

    def _mask(self, formatter: logging.Formatter) -> logging.Formatter:
        masked = copy.copy(formatter)  # handlers may use more of it than `format`
        vars(masked)["format"] = lambda record: self._redactor.mask(formatter.format(record))
        return masked


def writes_to_console(handler: logging.Handler) -> bool:
    """Return whether a handler would repeat the lines of ours. That of the library rich has a `console`."""
    streams = (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
    is_on_console = isinstance(handler, logging.StreamHandler) and handler.stream in streams
    return type(handler) is logging.StreamHandler or is_on_console or hasattr(handler, "console")


def is_customised(handler: logging.Handler) -> bool:
    """Return whether a handler is more than what `logging.basicConfig()` or a server sets up by default."""
    formatter = handler.formatter
    is_plain = (
        formatter is None
        or type(formatter).__module__ == "uvicorn.logging"
        or (type(formatter) is logging.Formatter and formatter._fmt == logging.BASIC_FORMAT)  # noqa: SLF001
        or hasattr(handler, "_gunicorn")
    )
    return type(handler) is not logging.StreamHandler or bool(handler.filters) or not is_plain
