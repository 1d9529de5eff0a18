"""Counts repeated messages of the framework instead of writing them again."""

from __future__ import annotations

import logging
import threading
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass

from app_framework.boot.management.log_context import current_request_fields
from app_framework.boot.management.log_format import ONE_LINE

PERIOD_S = 60.0
"""The time in seconds during which repetitions of a message are only counted."""

KNOWN_MAX = 256


@dataclass(slots=True)
class _Message:
    """A message that was written, and the number of its repetitions.

    It does not keep the record, whose exception would keep all local variables of the failed calls in memory.
    """

    logger: str
    level: int
    text: str
    written_s: float
    again: int = 0


class RepeatFilter(logging.Filter):
    """Writes a repeated message of the framework only once a minute, with the number of repetitions.

    Records of an application's own code, of requests, and of the audit log are never left out.

    Args:
        handler: the filtered handler, which also writes the counts.
    """

    def __init__(self, handler: logging.Handler) -> None:
        super().__init__()
        self._handler = handler
        self._lock = threading.Lock()
        self._messages: OrderedDict[tuple[object, ...], _Message] = OrderedDict()

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether a record is to be written."""
        if (
            not record.name.startswith("app_framework.")
            or record.name in ONE_LINE
            or "request_id" in current_request_fields()
        ):
            return True
        text = record.getMessage()
        key = (record.name, record.levelno, text, str(record.exc_info[1]) if record.exc_info else "")
        with self._lock:
            over = self._over(record.created)
            known = self._messages.get(key)
            if known is None:
                self._messages[key] = _Message(record.name, record.levelno, text, record.created)
            else:
                known.again += 1
        self._count(over)
        return known is None

    def flush(self) -> None:
        """Write all counts that have not been written yet."""
        with self._lock:
            messages = list(self._messages.values())
            self._messages = OrderedDict()
        self._count(messages)

    def _over(self, now_s: float) -> list[_Message]:
        """Remove and return the messages whose period is over. The oldest is the first."""
        over = []
        while self._messages:
            key, oldest = next(iter(self._messages.items()))
            if oldest.written_s + PERIOD_S > now_s and len(self._messages) < KNOWN_MAX:
                break
            over.append(self._messages.pop(key))
        return over

    def _count(self, messages: list[_Message]) -> None:
        for message in messages:
            if message.again:
                times = "once more" if message.again == 1 else f"{message.again} times more"
                record = logging.makeLogRecord({"name": message.logger, "levelno": message.level})
                record.levelname = logging.getLevelName(message.level)
                record.msg = f"{message.text} ({times} within a minute)"
                self._handler.acquire()
                try:
                    self._handler.emit(record)
                finally:
                    self._handler.release()

    def __repr__(self) -> str:
        return f"<RepeatFilter {len(self._messages)} messages>"


def flush_repeats(handlers: Iterable[logging.Handler]) -> None:
    """Write the counts of handlers that have not been written yet."""
    for handler in handlers:
        for log_filter in handler.filters:
            if isinstance(log_filter, RepeatFilter):
                log_filter.flush()
