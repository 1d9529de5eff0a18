"""The part of logging that all applications in one process share: levels of loggers, and existing handlers.

Each logger has the lowest level that any application needs. Filters on the handlers of each application then select
the records that belong to it and are severe enough.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

from app_framework.boot.management.log_console import is_customised, writes_to_console
from app_framework.boot.management.log_context import LogOwner, current_log_owner
from app_framework.boot.management.log_format import TRACE
from app_framework.boot.management.log_repeats import RepeatFilter, flush_repeats

_CACHED_NAMES_MAX = 10_000
_FOREIGN = ("", "uvicorn", "uvicorn.error", "uvicorn.access")
_lock = threading.RLock()  # Applications may start in several threads, but there is only one root logger.


class LevelTable:
    """The log levels of one application, by logger.

    >>> levels = LevelTable({"": 20, "orders": 10})
    >>> levels.effective("orders.book"), levels.effective("stock")
    (10, 20)
    """

    def __init__(self, levels: Mapping[str, int]) -> None:
        self.configured: dict[str, int] = {"": logging.INFO, **levels}
        self._effective: dict[str, int] = {}

    def set(self, name: str, level: int | None) -> None:
        """Set the level of a logger. None makes it inherit the level of its parent again."""
        if level is not None:
            self.configured[name] = level
        elif name == "":
            self.configured[name] = logging.INFO
        else:
            self.configured.pop(name, None)
        self._effective = {}

    def effective(self, name: str) -> int:
        """Return the effective level of a logger: its own, or that of the nearest parent with one."""
        cache = self._effective  # `set` replaces it in another thread, and must not find an old level in the new one
        known = cache.get(name)
        if known is None:
            if len(cache) >= _CACHED_NAMES_MAX:
                cache = self._effective = {}
            known = cache[name] = self._nearest(name)
        return known

    def _nearest(self, name: str) -> int:
        while name not in self.configured:
            name = name.rpartition(".")[0]
        return self.configured[name]


class LogMember(Protocol):
    """The logging of one application as part of the process."""

    owner: LogOwner
    table: LevelTable

    @property
    def handlers(self) -> Sequence[logging.Handler]:
        """The handlers of the application."""


class OwnRecords:
    """The filter of an application's handlers, which keeps only the records of this application.

    The root logger has the handlers of all running applications, so their logging can be found through these filters.
    Records without an owner, or of an application that has stopped, belong to the application that started first.
    """

    def __init__(self, member: LogMember, process: LogProcess) -> None:
        self.member = member
        self.process = process

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether a record belongs to this application and is severe enough."""
        return record.levelno >= self.member.table.effective(record.name) and self._is_mine()

    def _is_mine(self) -> bool:
        owner = current_log_owner()
        if owner is self.member.owner:
            return True
        return self.process.first is self.member and not self.process.knows(owner)


class LogProcess:
    """The applications that currently log. When the last one leaves, the logging of the process is restored."""

    def __init__(self) -> None:
        self._members: list[LogMember] = []
        self._levels_before: dict[str, int] = {}
        self.handlers_before: dict[str, tuple[list[logging.Handler], bool]] = {}

    @property
    def first(self) -> LogMember | None:
        """The application that started to log first."""
        return self._members[0] if self._members else None

    def knows(self, owner: LogOwner | None) -> bool:
        """Return whether an application currently logs."""
        return any(member.owner is owner for member in self._members)

    def enter(self, member: LogMember) -> None:
        """Add the logging of an application."""
        with _lock:
            if not self._members:
                logging.addLevelName(TRACE, "TRACE")
                self._take_over()
            self._members = [*self._members, member]
            for handler in member.handlers:
                handler.addFilter(OwnRecords(member, self))
                handler.addFilter(RepeatFilter(handler))
                logging.getLogger().addHandler(handler)
            self.apply()

    def leave(self, member: LogMember) -> None:
        """Remove the logging of an application."""
        with _lock:
            flush_repeats(member.handlers)
            for handler in member.handlers:
                logging.getLogger().removeHandler(handler)
            self._members = [other for other in self._members if other is not member]
            self.apply()
            if not self._members:
                self._give_back()

    def apply(self) -> None:
        """Give each logger the lowest level that any application needs."""
        with _lock:
            tables = [member.table for member in self._members]
            wanted = {name for table in tables for name in table.configured}
            for name in wanted:
                logger = logging.getLogger(name or None)
                self._levels_before.setdefault(name, logger.level)
                logger.setLevel(min(table.effective(name) for table in tables))
            for name in self._levels_before.keys() - wanted:
                logging.getLogger(name or None).setLevel(self._levels_before.pop(name))

    def _take_over(self) -> None:
        """Remove the console handlers of root and uvicorn for now, because each line would appear twice."""
        for name in _FOREIGN:
            logger = logging.getLogger(name or None)
            aside = [handler for handler in logger.handlers if writes_to_console(handler)]
            if name and any(map(is_customised, aside)):  # those of root come back inside of a `DelegatingHandler`
                continue
            if not aside and (logger.propagate or name in ("", "uvicorn.access")):  # `--no-access-log` stays in force
                continue
            self.handlers_before[name] = (aside, logger.propagate)
            for handler in aside:
                logger.removeHandler(handler)
            logger.propagate = True

    def _give_back(self) -> None:
        for name, (aside, propagate) in self.handlers_before.items():
            logger = logging.getLogger(name or None)
            logger.propagate = propagate
            for handler in aside:
                logger.addHandler(handler)
        self.handlers_before = {}


def join_logging(member: LogMember) -> LogProcess:
    """Add the logging of an application to the process, and return what all applications share."""
    with _lock:
        process = next((own_filter.process for own_filter in _running()), None) or LogProcess()
        process.enter(member)
        return process


def list_customised_consoles() -> list[logging.Handler]:
    """Return the console handlers of the root logger that have a class, format or filter of their own."""
    with _lock:
        process = next((own_filter.process for own_filter in _running()), None)
        handlers = process.handlers_before.get("", ([], True))[0] if process else logging.getLogger().handlers
        return [handler for handler in handlers if writes_to_console(handler) and is_customised(handler)]


def current_log_member() -> LogMember | None:
    """Return the logging of the application for which the current code runs, or None if it has none."""
    owner = current_log_owner()
    return next((own_filter.member for own_filter in _running() if own_filter.member.owner is owner), None)


def _running() -> Iterator[OwnRecords]:
    for handler in list(logging.getLogger().handlers):
        yield from (log_filter for log_filter in handler.filters if isinstance(log_filter, OwnRecords))


def process_level(name: str) -> int:
    """Return the effective level of a logger without creating it. The name may come from a client."""
    while name:
        logger = logging.Logger.manager.loggerDict.get(name)
        if isinstance(logger, logging.Logger):
            return logger.getEffectiveLevel()
        name = name.rpartition(".")[0]
    return logging.getLogger().level


def existing_loggers() -> list[str]:
    """Return the names of the existing loggers."""
    known = logging.Logger.manager.loggerDict
    return [name for name, logger in list(known.items()) if isinstance(logger, logging.Logger)]
