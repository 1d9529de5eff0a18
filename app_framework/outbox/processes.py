"""The rows of `af_processes`: what each process works on, and whether a silent one still exists.

A job that holds the GIL stops the heartbeat. So each process also holds a lock that ends with it, and for which no
Python code has to run: an advisory lock in PostgreSQL, and with SQLite the lock of a file beside the database.
"""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from app_framework._internal.system.locks import try_lock
from app_framework.outbox.tables import deliveries, make_digest, processes

RECENT_S = 30.0
"""The age up to which reports trust a row. After a crash, nobody may be left to remove it."""

_DETAILS = "details:"
"""The start of the last entry in the column `work`. To 0.5, it is the name of a target that has no events."""
_HAS_LOCK = "app_framework.process lock"
# The kernel answers these probes for a busy process. Those to a lost machine end the session within ten seconds.
_LOCK = sa.text(
    "SELECT pg_try_advisory_lock_shared(:key), count(set_config(name, wanted, false)) FROM pg_settings JOIN (VALUES "
    "('tcp_keepalives_idle', '4'), ('tcp_keepalives_interval', '2'), ('tcp_keepalives_count', '3'), "
    "('tcp_user_timeout', '10000'), ('idle_session_timeout', '0')) AS own (name, wanted) USING (name)"
)
_IS_LOCKED = sa.text(
    "SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' "
    "AND (classid::bigint << 32 | objid::bigint) = :key)"
)


def name_process() -> str:
    """Return the name of this process for people."""
    return f"{socket.gethostname()} (process {os.getpid()})"


@dataclass(slots=True)
class ProcessRecord:
    """The facts that a process publishes about itself. Those of 0.5 have only `work`."""

    work: list[str]  # the targets or tasks that it runs
    name: str = "a process of an earlier release"
    instance: str = ""  # the same in the rows for the events and for the tasks of one running application
    types: dict[str, list[str]] = field(default_factory=dict)  # the subjects that its listeners take, by target
    expected: dict[str, list[str]] = field(default_factory=dict)  # the same for its listeners of other profiles
    timeout_s: float = 0.0  # the longest time for which one of its jobs may hold the GIL
    has_lock: bool = False

    @classmethod
    def decode(cls, text: str) -> ProcessRecord:
        """Read the column `work`."""
        work = json.loads(text)
        details = json.loads(work.pop().removeprefix(_DETAILS)) if work and work[-1].startswith(_DETAILS + "{") else {}
        return cls(
            work, **{declared.name: details[declared.name] for declared in fields(cls) if declared.name in details}
        )

    def encode(self) -> str:
        """Return the value of that column."""
        details = asdict(self)
        return json.dumps([*details.pop("work"), _DETAILS + json.dumps(details)])


class ProcessLock:
    """The lock of the process with some id."""

    def __init__(self, process: str) -> None:
        self._digest = make_digest(process)
        self._key = {"key": int(self._digest[:15], 16)}
        self._files = ExitStack()
        self._has_file: bool | None = None

    def hold(self, connection: sa.Connection) -> bool:
        """Take the lock, also after a reconnection. Return whether that is possible."""
        if connection.dialect.name == "postgresql":
            if _HAS_LOCK not in connection.info:
                connection.info[_HAS_LOCK] = _is_direct(connection) and connection.scalar(_LOCK, self._key)
            return bool(connection.info[_HAS_LOCK])
        if self._has_file is None:
            self._has_file = False
            with suppress(OSError):
                self._files.callback((path := self._find_file(connection)).unlink)
                self._has_file = try_lock(self._files.enter_context(path.open("xb")).fileno())
        return self._has_file

    def is_held(self, connection: sa.Connection) -> bool:
        """Return whether its process holds it."""
        if connection.dialect.name == "postgresql":
            return bool(connection.scalar(_IS_LOCKED, self._key))
        with suppress(OSError), self._find_file(connection).open("rb") as file:
            return not try_lock(file.fileno())
        return False

    def release(self) -> None:
        """Close and delete the file of this process. An advisory lock ends with its connection."""
        with suppress(OSError):
            self._files.close()

    def remove_leftover(self, connection: sa.Connection) -> None:
        """Delete the file of another process, if that has died."""
        if connection.dialect.name == "sqlite" and not self.is_held(connection):
            with suppress(OSError):
                self._find_file(connection).unlink()

    def _find_file(self, connection: sa.Connection) -> Path:
        database = connection.exec_driver_sql("PRAGMA database_list").all()[0].file
        return Path(f"{database}-process-{self._digest[:12]}")


def may_be_busy(connection: sa.Connection, process: str, record: ProcessRecord, silent_s: float) -> bool:
    """Return whether a job that holds the GIL within its timeout can explain the silence of a process."""
    if silent_s >= record.timeout_s:
        return False
    if record.has_lock:
        return ProcessLock(process).is_held(connection)
    # Without a lock, busy and dead look the same. An event that has silenced another process before gets its time.
    row = deliveries.c
    is_repeated = sa.exists().where(row.claimed_until.is_not(None), row.claim.startswith(process), row.takeovers > 0)
    return bool(connection.scalar(sa.select(is_repeated)))


def list_running(connection: sa.Connection, application: str, now_s: float) -> list[ProcessRecord]:
    """Return the running processes of an application."""
    rows = connection.execute(processes.select().where(processes.c.application == application)).all()
    found = ((row, ProcessRecord.decode(row.work), now_s - row.seen - RECENT_S) for row in rows)
    return [process for row, process, late_s in found if late_s < 0 or may_be_busy(connection, row.id, process, late_s)]


def list_served(running: Iterable[ProcessRecord]) -> set[str]:
    """Return the targets and tasks that some processes work on."""
    return {name for process in running for name in process.work}


def _is_direct(connection: sa.Connection) -> bool:
    """Return whether the session ends with the connection. A pooler keeps it, and gives its clients ids of its own."""
    driver: Any = connection.connection.driver_connection
    reported_pid = (
        getattr(getattr(driver, "info", None), "backend_pid", None) or getattr(driver, "get_server_pid", int)()
    )
    return bool(reported_pid == connection.scalar(sa.select(sa.func.pg_backend_pid())))
