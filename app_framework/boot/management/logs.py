"""Logging in one format for the application, uvicorn and all libraries, to standard error or a file of limited size.

`logging` belongs to the process, which can run several applications. Each has its own handlers, levels and secrets, and
receives the records that were written in it (see `log_context`). Records without an owner, such as those of a library's
own thread, belong to the application that started first. When the last application stops, the logging of the process
is restored.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from logging.handlers import RotatingFileHandler, TimedRotatingFileHandler
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

from app_framework._internal.clock import RetentionClock, SystemClock
from app_framework._internal.system.locks import lock_for_renaming
from app_framework._internal.text.progress import hide_progress
from app_framework.boot.management import defaults
from app_framework.boot.management.log_buffer import LogBuffer
from app_framework.boot.management.log_console import DelegatingHandler
from app_framework.boot.management.log_context import LogOwner, current_log_owner, set_log_owner
from app_framework.boot.management.log_format import LEVELS, StructuredFormat, level_name, make_formatter, parse_level
from app_framework.boot.management.log_process import (
    LevelTable,
    LogProcess,
    current_log_member,
    existing_loggers,
    join_logging,
    list_customised_consoles,
    process_level,
)
from app_framework.boot.management.log_repeats import flush_repeats
from app_framework.boot.management.properties import LoggingProperties
from app_framework.boot.management.redaction import Redactor, known_secrets
from app_framework.errors import FrameworkError

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment

ROOT = "ROOT"

LOG_GROUPS: Mapping[str, tuple[str, ...]] = {
    "web": ("app_framework.web", "fastapi", "starlette", "uvicorn"),
    "sql": ("app_framework.database", "app_framework.olap"),
}
"""The predefined logger groups."""


@dataclass(eq=False)
class LogFileError(FrameworkError):
    """Raised when the log file cannot be written."""

    path: Path  # the file
    reason: str
    setting: str = "logging.file.name"  # the property that requires the file

    def __str__(self) -> str:
        return f"the log file {self.path} cannot be opened: {self.reason} ({self.setting})"


QUIET_LIBRARIES = {
    "uvicorn": logging.WARNING,
    "httpx": logging.WARNING,
    "httpcore": logging.WARNING,
    "clickhouse_connect": logging.ERROR,  # it also raises what it logs
    "urllib3": logging.ERROR,
}
"""Libraries whose routine messages are left out, because the framework logs the same. `logging.level` overrides it."""


class LoggingSystem:
    """The logging of one application.

    Args:
        owner: the application, as owner of its records.
        levels: the levels by logger or group. The empty name is the root logger.
        groups: the loggers of each group.
        redactor: masks secrets in every line.
        console: the format on standard error; None for text.
        file: a file that is written as well.
        file_format: its format; None for text.
        file_size_max: the size in bytes at which the file is rotated.
        file_history_max: the number of rotated files that are retained.
    """

    def __init__(
        self,
        owner: LogOwner,
        *,
        levels: Mapping[str, int] | None = None,
        groups: Mapping[str, Iterable[str]] | None = None,
        redactor: Redactor | None = None,
        console: StructuredFormat | None = None,
        file: Path | None = None,
        file_format: StructuredFormat | None = None,
        file_size_max: int = defaults.LOG_FILE_BYTES_MAX,
        file_history_max: int = defaults.LOG_FILE_HISTORY_MAX,
    ) -> None:
        self.owner = owner
        self.groups = {**LOG_GROUPS, **{name: tuple(members) for name, members in (groups or {}).items()}}
        self.redactor = redactor or Redactor()
        self.buffer = LogBuffer(self.redactor)
        self.table = LevelTable(self._by_logger(levels or {}))
        self._console = console
        self._file = file
        self._file_format = file_format
        self._file_size_max = file_size_max
        self._file_history_max = file_history_max
        self._handlers: list[logging.Handler] = []
        self._group_levels = {name: level for name, level in (levels or {}).items() if name in self.groups}
        self._process: LogProcess | None = None
        self._changed: dict[str, int] = {}

    @classmethod
    def of(cls, environment: Environment, *, application: str, node: str = "") -> LoggingSystem:
        """Return the logging that an environment configures.

        Args:
            environment: has levels, formats, files, and the secrets to mask.
            application: the application's name in the records.
            node: the name of its node.
        """
        settings = environment.bind(LoggingProperties)
        return cls(
            LogOwner(application, "" if node == application else node, str(environment.get("app.version") or "")),
            levels={**QUIET_LIBRARIES, **_read_server_levels(environment), **settings.levels()},
            groups=settings.group,
            redactor=Redactor(known_secrets(environment)),
            console=settings.structured.format.console,
            file=settings.file.name,
            file_format=settings.structured.format.file,
            file_size_max=settings.file.max_size,
            file_history_max=settings.file.max_history,
        )

    def start(self) -> None:
        """Begin to log. This task and those that it starts belong to the application. Further calls have no effect.

        Raises:
            LogFileError: when the file cannot be opened.
        """
        if self._process is None:
            self._handlers = [*self._console_handlers(), *self._file_handlers(), self.buffer]
            self._process = join_logging(self)
        set_log_owner(self.owner)

    def flush(self) -> None:
        """Write the counts of repeated messages now instead of at the end of their minute."""
        flush_repeats(self._handlers)

    def stop(self) -> None:
        """End the logging of this application. If it was the last one, restore the logging of the process."""
        if self._process is None:
            self._take_back()
            return
        self._process.leave(self)
        self._process = None
        for handler in self._handlers:
            handler.close()
        self.buffer.filters.clear()
        self._handlers = []
        if current_log_owner() is self.owner:
            set_log_owner(None)

    @contextmanager
    def daily_files(self, logger: str, path: Path, days: int, setting: str) -> Iterator[Path]:
        """Write the records of a logger also to a file for each day.

        Args:
            logger: the name of the logger.
            path: the file of the present day.
            days: the age in days up to which files are retained.
            setting: the property that requires the files, for errors.

        Raises:
            LogFileError: when the file cannot be opened.
        """
        try:
            handler = _DailyFile(path, days)
        except OSError as error:
            raise LogFileError(path, error.strerror or str(error), setting) from error
        handler.setFormatter(make_formatter(self._file_format, self.owner, self.redactor))
        handler.addFilter(lambda _: current_log_owner() in (None, self.owner))
        logging.getLogger(logger).addHandler(handler)
        try:
            yield path
        finally:
            logging.getLogger(logger).removeHandler(handler)
            handler.close()

    @property
    def handlers(self) -> tuple[logging.Handler, ...]:
        """The handlers of this application."""
        return tuple(self._handlers)

    def set_level(self, name: str, level: str | None) -> None:
        """Set the level of a logger or group. None makes it inherit the level of its parent again.

        Raises:
            ValueError: when the level does not exist.
        """
        number = None if level is None else parse_level(level)
        members = self.groups.get(name, (_convert_to_python_name(name),))
        for member in members:
            self.table.set(member, number)
        if name in self.groups:
            self._group_levels = {
                known: group_level for known, group_level in self._group_levels.items() if known != name
            }
            if number is not None:
                self._group_levels[name] = number
        if self._process is not None:
            self._process.apply()
        else:
            self._change_directly(members, number)

    def describe(self) -> dict[str, object]:
        """Return all levels in the shape of Spring Boot's ``loggers`` endpoint."""
        names = sorted({*self.table.configured, *existing_loggers()})
        return {
            "levels": list(LEVELS),
            "loggers": {_convert_to_shown_name(name): self.describe_logger(name) for name in names},
            "groups": {name: self.describe_group(name) for name in sorted(self.groups)},
        }

    def describe_logger(self, name: str) -> dict[str, object]:
        """Return the configured and the effective level of one logger."""
        name = _convert_to_python_name(name)
        configured = self.table.configured.get(name)
        described = {} if configured is None else {"configuredLevel": level_name(configured)}
        return {**described, "effectiveLevel": level_name(self._effective(name))}

    def describe_group(self, name: str) -> dict[str, object]:
        """Return the configured level of a group, and its members."""
        configured = self._group_levels.get(name)
        described = {} if configured is None else {"configuredLevel": level_name(configured)}
        return {**described, "members": list(self.groups[name])}

    def _effective(self, name: str) -> int:
        """Return the effective level of a logger. It may be higher than ours if a library has set it."""
        return max(self.table.effective(name), process_level(name))

    def _change_directly(self, names: Iterable[str], level: int | None) -> None:
        """Change only the given loggers, because other code has set up logging, as in a test."""
        for name in names:
            logger = logging.getLogger(name or None)
            before = self._changed.setdefault(name, logger.level)
            logger.setLevel(before if level is None else level)

    def _take_back(self) -> None:
        for name, level in self._changed.items():
            logging.getLogger(name or None).setLevel(level)
        self._changed = {}

    def _by_logger(self, levels: Mapping[str, int]) -> dict[str, int]:
        """Replace groups by their members. Levels of single loggers override those of groups."""
        found: dict[str, int] = {}
        for name, level in sorted(levels.items(), key=lambda item: item[0] not in self.groups):
            for member in self.groups.get(name, (_convert_to_python_name(name),)):
                found[member] = level
        return found

    def _console_handlers(self) -> list[logging.Handler]:
        """Return the console handlers that the process has customised, or else ours."""
        formatter = make_formatter(self._console, self.owner, self.redactor)
        if customised := list_customised_consoles():
            return [
                DelegatingHandler(original, formatter if self._console else None, self.redactor)
                for original in customised
            ]
        handler = _ConsoleHandler()
        handler.setFormatter(formatter)
        return [handler]

    def _file_handlers(self) -> list[logging.Handler]:
        """Return a handler for the log file, or none if no file is configured."""
        if self._file is None:
            return []
        try:
            self._file.parent.mkdir(parents=True, exist_ok=True)
            handler = _SizedFile(
                self._file, maxBytes=self._file_size_max, backupCount=self._file_history_max, encoding="utf-8"
            )
        except OSError as error:
            raise LogFileError(self._file, error.strerror or str(error)) from error
        handler.setFormatter(make_formatter(self._file_format, self.owner, self.redactor))
        return [handler]

    def __repr__(self) -> str:
        return f"<LoggingSystem {self.owner} root at {level_name(self.table.effective(''))}>"


class _LogFile(logging.FileHandler):
    """Writes to a file. When its disk is full, standard error says so once, and the application goes on."""

    _is_failing = False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 (its own name for it)
        """Report why a record could not be written."""
        error = sys.exception()
        if not isinstance(error, OSError):
            super().handleError(record)
        elif not self._is_failing:
            self._is_failing = True
            sys.stderr.write(f"The log file {self.baseFilename} cannot be written now: {error.strerror or error}.\n")

    def close(self) -> None:
        """Close the file, also when its last lines cannot be written."""
        with suppress(OSError):
            super().close()


class _SizedFile(_LogFile, RotatingFileHandler):
    """Begins another file when one is full. Workers and commands share the file, and any of them may do that."""

    def shouldRollover(self, record: logging.LogRecord) -> int:  # noqa: N802 (its own name for it)
        """Return whether the file is full, after following a rotation by another process."""
        self._follow_rotation()
        if self.stream is not None and self.stream.seekable():
            self.stream.seek(0, os.SEEK_END)
        return super().shouldRollover(record)

    def doRollover(self) -> None:  # noqa: N802 (its own name for it)
        """Rotate the files, unless another process comes first."""
        with nullcontext() if self.stream is None else lock_for_renaming(self.stream.fileno()):
            if not self._follow_rotation():
                super().doRollover()

    def _follow_rotation(self) -> bool:
        """Open the file again if its name now belongs to another one, and return whether it did."""
        if self.stream is None:
            return False
        with suppress(FileNotFoundError):
            if os.path.samestat(Path(self.baseFilename).stat(), os.fstat(self.stream.fileno())):
                return False
        rotated, self.stream = self.stream, self._open()
        rotated.close()
        return True


class _DailyFile(_LogFile, TimedRotatingFileHandler):
    """Begins another file at midnight (UTC), and deletes those that are too old.

    Args:
        path: the file of the present day. The others have their date at the end of their names.
        days: the age in days up to which files are retained.
    """

    def __init__(self, path: Path, days: int) -> None:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        super().__init__(path, when="midnight", backupCount=days, encoding="utf-8", utc=True)
        self._path = path
        self._days = days
        self._clock = RetentionClock(SystemClock())
        for old in self.getFilesToDelete():
            Path(old).unlink()

    def shouldRollover(self, record: logging.LogRecord) -> int:  # noqa: N802 (its own name for it)
        """Return whether a new day has begun. After a clock was set back, the base class waits for the old date."""
        self._clock.now_s()  # notices a correction
        now_s = int(time.time())
        began = datetime.fromtimestamp(self.rolloverAt - self.interval, UTC)
        # The base class would replace the file of a day that has come twice. Its lines go into the next one instead.
        is_repeated = now_s >= self.rolloverAt and Path(f"{self._path}.{began.date()}").exists()
        if is_repeated or now_s < began.timestamp():
            self.rolloverAt = self.computeRollover(now_s)
        return super().shouldRollover(record)

    def getFilesToDelete(self) -> list[str]:  # noqa: N802 (its own name for it)
        """Return the files that are too old. The base class counts them, which keeps old ones after a pause."""
        oldest = f".{datetime.fromtimestamp(self._clock.now_s(), UTC).date() - timedelta(self._days)}"
        return [str(file) for file in self._path.parent.glob(f"{self._path.name}.????-??-??") if file.suffix < oldest]


class _ConsoleHandler(logging.StreamHandler):  # type: ignore[type-arg]
    """Writes to the current standard error, which tests and tools may replace."""

    def __init__(self) -> None:
        logging.Handler.__init__(self)

    @property
    def stream(self) -> TextIO:
        return sys.stderr

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, in the place of a line that shows progress."""
        with hide_progress():
            super().emit(record)


def current_logging_system() -> LoggingSystem | None:
    """Return the running logging of the application for which the current code runs."""
    member = current_log_member()
    return member if isinstance(member, LoggingSystem) else None


def _read_server_levels(environment: Environment) -> dict[str, int]:
    """Return the levels with which an external uvicorn keeps its own messages, and its access log instead of ours."""
    configured = environment.bind(LoggingProperties).levels()
    server = logging.getLogger("uvicorn.error")
    access = logging.getLogger("uvicorn.access")
    is_external = environment.get("server.enabled") is False and server.level
    if not is_external or not (server.handlers or logging.getLogger("uvicorn").handlers) or "web" in configured:
        return {}
    levels = {} if environment.contains("server.access-log") else {"app_framework.web.access": logging.WARNING}
    if "uvicorn" not in configured:
        lowest = configured.get("", logging.NOTSET)
        limited = (server, access) if levels else (server,)
        levels |= {logger.name: max(logger.level, lowest) for logger in limited}
    return levels


def _convert_to_python_name(name: str) -> str:
    return "" if name.upper() == ROOT else name


def _convert_to_shown_name(name: str) -> str:
    return name or ROOT
