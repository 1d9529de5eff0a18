"""Formats log records: as one text line for people, or one JSON line (ECS or Logstash) for machines.

Every format masks secrets with the application's `Redactor`, also in exceptions and extra fields.
"""

from __future__ import annotations

import json
import logging
import os
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Literal

from app_framework.boot.management.log_context import LogOwner, current_request_fields
from app_framework.boot.management.redaction import Redactor

LINE_MAX = 300
"""The maximum length of a text line written by the framework."""

ONE_LINE = ("app_framework.audit", "app_framework.web.access")
"""The loggers with a line for each event, which programs read. Nothing of them is wrapped or left out."""

TRACE = 5
OFF = logging.CRITICAL + 10

LEVELS: Mapping[str, int] = {
    "OFF": OFF,
    "FATAL": logging.CRITICAL,
    "ERROR": logging.ERROR,
    "WARN": logging.WARNING,
    "INFO": logging.INFO,
    "DEBUG": logging.DEBUG,
    "TRACE": TRACE,
}
"""Spring's names of the log levels, the most severe first."""

_ALIASES = {"WARNING": "WARN", "CRITICAL": "FATAL"}
_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029]")

StructuredFormat = Literal["ecs", "logstash"]


def parse_level(text: str) -> int:
    """Return the number of a log level.

    Raises:
        ValueError: when the level does not exist.

    >>> parse_level("warning")
    30
    """
    name = str(text).strip().upper()
    try:
        return LEVELS[_ALIASES.get(name, name)]
    except KeyError:
        raise ValueError(f"is not a log level ({', '.join(LEVELS).lower()})") from None


def level_name(level: int) -> str:
    """Return the name of a log level, or that of the nearest level below it.

    >>> level_name(35)
    'WARN'
    """
    return next((name for name, number in LEVELS.items() if level >= number), "TRACE")


def make_formatter(structured: StructuredFormat | None, owner: LogOwner, redactor: Redactor) -> logging.Formatter:
    """Return the formatter of a handler."""
    if structured == "ecs":
        return EcsFormatter(owner, redactor)
    if structured == "logstash":
        return LogstashFormatter(owner, redactor)
    return TextFormatter(owner, redactor)


class _Formatter(logging.Formatter):
    def __init__(self, owner: LogOwner, redactor: Redactor) -> None:
        super().__init__()
        self._owner = owner
        self._redactor = redactor


class TextFormatter(_Formatter):
    """Formats records as lines of text.

    ``2030-01-31T12:00:00.123Z  INFO [sample/node-a] app.orders : 3 orders read [request_id=4f2a]``

    Continuation lines are indented and control characters escaped, so that text from a client can neither imitate a log
    record nor control a terminal. Long messages of the framework are wrapped.
    """

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as text."""
        fields = "".join(f" [{name}={value}]" for name, value in current_request_fields().items())
        head = f"{format_time(record.created)} {level_name(record.levelno):>5} [{self._owner}] {record.name} : "
        text = head + _escape_and_indent(record.getMessage() + fields)
        if len(text) > LINE_MAX and record.name.startswith("app_framework.") and record.name not in ONE_LINE:
            text = "\n".join(piece for line in text.split("\n") for piece in _wrap_line(line))
        stack = format_stack(record)
        return self._redactor.mask(text + _escape_and_indent(f"\n{stack}") if stack else text)


class _JsonFormatter(_Formatter):
    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of JSON."""
        return json.dumps(self._redactor.mask_value(self._document(record)), ensure_ascii=False)

    def _document(self, record: logging.LogRecord) -> dict[str, object]:
        raise NotImplementedError


class EcsFormatter(_JsonFormatter):
    """Formats records as nested JSON of Elastic Common Schema 8.11, like Spring Boot."""

    def _document(self, record: logging.LogRecord) -> dict[str, object]:
        service: dict[str, object] = {"name": self._owner.application}
        if self._owner.version:
            service["version"] = self._owner.version
        if self._owner.node:
            service["node"] = {"name": self._owner.node}
        document: dict[str, object] = {
            "@timestamp": format_time(record.created),
            "log": {"level": level_name(record.levelno), "logger": record.name},
            "process": {"pid": os.getpid(), "thread": {"name": record.threadName}},
            "service": service,
            "message": record.getMessage(),
            **_extract_extra_fields(record),
        }
        request = current_request_fields()
        for field, name in (("request_id", "http.request"), ("trace_id", "trace"), ("span_id", "span")):
            if field in request:
                document[name] = {"id": request[field]}
        if "http.request" in document:
            document["http"] = {"request": document.pop("http.request")}
        stack = format_stack(record)
        if stack:
            document["error"] = {**_extract_error_fields(record), "stack_trace": stack}
        document["ecs"] = {"version": "8.11"}
        return document


class LogstashFormatter(_JsonFormatter):
    """Formats records as flat JSON with the fields of the Logstash encoder."""

    def _document(self, record: logging.LogRecord) -> dict[str, object]:
        document: dict[str, object] = {
            "@timestamp": format_time(record.created),
            "@version": "1",
            "message": record.getMessage(),
            "logger_name": record.name,
            "thread_name": record.threadName,
            "level": level_name(record.levelno),
            "level_value": record.levelno * 1000,
            "application": self._owner.application,
            "node": self._owner.node or self._owner.application,
            **_extract_extra_fields(record),
            **current_request_fields(),
        }
        stack = format_stack(record)
        if stack:
            document["stack_trace"] = stack
        return document


def format_stack(record: logging.LogRecord) -> str:
    """Return the stacks of the exception and of the call, without what ``format`` caches on the record."""
    error = record.exc_text
    if record.exc_info and record.exc_info[0] is not None:
        error = logging.Formatter().formatException(record.exc_info)
    return "\n".join(filter(None, (error, record.stack_info)))


def format_time(created_s: float) -> str:
    """Return the time of a record in UTC."""
    moment = datetime.fromtimestamp(created_s, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _extract_extra_fields(record: logging.LogRecord) -> dict[str, object]:
    """Return the values that the caller passed as ``extra=…``."""
    return {name: value for name, value in vars(record).items() if name not in _STANDARD}


def _extract_error_fields(record: logging.LogRecord) -> dict[str, object]:
    if not record.exc_info or record.exc_info[1] is None:
        return {}
    error = record.exc_info[1]
    return {"type": f"{type(error).__module__}.{type(error).__qualname__}", "message": str(error)}


def _wrap_line(line: str) -> Iterator[str]:
    """Yield the pieces of a long line, broken between words if possible."""
    while len(line) > LINE_MAX:
        end = line.rfind(" ", LINE_MAX // 2, LINE_MAX) + 1 or LINE_MAX
        yield line[:end].rstrip()
        line = f"    {line[end:]}"
    yield line


def _escape_and_indent(message: str) -> str:
    return _escaped(message).replace("\n", "\n    ")


def _escaped(text: str) -> str:
    return _CONTROL.sub(lambda found: found.group().encode("unicode_escape").decode(), text)
