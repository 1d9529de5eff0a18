"""Shows that a process is alive, and what it works on. Its claims hold while it has a row in `af_processes`.

No clock decides about that. A process removes the rows that have not changed during several of its own beats in a row,
so neither a wrong clock nor an outage of the database makes a living process look dead. It spares those whose
job may be holding the GIL.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import Any, override

import sqlalchemy as sa

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.private_state import PrivateState
from app_framework.outbox.clock import DatabaseClock
from app_framework.outbox.processes import RECENT_S, ProcessLock, ProcessRecord, may_be_busy, name_process
from app_framework.outbox.sessions import Sessions
from app_framework.outbox.tables import add_schema, processes
from app_framework.sql.database import SqlDatabase
from app_framework.sql.errors import ReadOnlyDatabaseError

_logger = logging.getLogger(__name__)

BEAT_S = 2.0
SILENT_BEATS = 5
"""The number of beats after which a silent process counts as dead."""
ID_CHARS = 32

_INSTANCES: weakref.WeakKeyDictionary[SqlDatabase, str] = weakref.WeakKeyDictionary()
_row = processes.c
_BEAT = (
    "INSERT INTO af_processes VALUES (:id, :application, :work, 0, :now) "
    "ON CONFLICT (id) DO UPDATE SET beats = af_processes.beats + 1, seen = excluded.seen, work = excluded.work"
)
_OTHERS = processes.select().where(_row.application == sa.bindparam("application"), _row.id != sa.bindparam("id"))


@dataclass(slots=True)
class Peer:
    """Another process of the application."""

    record: ProcessRecord
    beats: int
    is_older: bool  # whether it had a row when this process started
    is_stale: bool  # whether its last beat was long ago then, and none has followed
    is_confirmed: bool = False  # whether this process has seen it beat
    missed: int = 0


class Heartbeat:
    """Beats in a thread and on a connection of its own, so that neither a busy event loop nor a full pool stops it.

    Attributes:
        id: the id of this process.
        peers: the other processes at the last beat, by id.
        on_departure: called on the event loop when one of them has stopped or died.
    """

    def __init__(
        self, application: str, sessions: Sessions, clock: DatabaseClock, private: Sequence[PrivateState]
    ) -> None:
        self.id = uuid.uuid4().hex
        self.peers: dict[str, Peer] = {}
        self.on_departure: Callable[[], None] = lambda: None
        self._sessions = sessions
        self._database = sessions.database
        self._clock = clock
        self._private = private
        self._lock = ProcessLock(self.id)
        self._keeps_row = False
        self._values = {"id": self.id, "application": application}
        self._loop = asyncio.get_running_loop()
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None
        self._last_s: float | None = None

    async def start(self, record: ProcessRecord) -> None:
        """Make the first beat, which publishes the record of this process, and go on in the background."""
        self._record = replace(record, name=name_process(), instance=_INSTANCES.setdefault(self._database, self.id))
        first: concurrent.futures.Future[None] = concurrent.futures.Future()

        def run() -> None:
            with closing(asyncio.new_event_loop()) as loop:  # for drivers such as asyncpg
                loop.set_default_executor(_SameThread())
                try:
                    loop.run_until_complete(self._run(first))
                finally:
                    self._lock.release()

        self._thread = DaemonThread(run, "heartbeat", self._stopping.set)
        self._thread.start()
        try:
            await asyncio.to_thread(first.result)
        except asyncio.CancelledError:
            self._stopping.set()
            raise

    async def stop(self, *, keeps_row: bool = False) -> None:
        """Remove the row, which frees all claims of this process. If it is kept, they end as after a crash."""
        self._keeps_row = keeps_row
        self._stopping.set()
        if self._thread is not None:
            await asyncio.to_thread(self._thread.join, self._database.settings.pool_timeout_s)

    async def _run(self, first: concurrent.futures.Future[None]) -> None:
        own = SqlDatabase(replace(self._database.settings, pool_size=1, pool_reserve=0, slow_s=0))
        try:
            await self._execute(own, self._beat)
        except Exception as error:
            if self._record.work or not isinstance(error, ReadOnlyDatabaseError):  # only claims need the row
                await own.close()
                first.set_exception(error)
                return
        first.set_result(None)
        while not self._stopping.wait(BEAT_S):
            try:
                await self._execute(own, self._beat)
            except Exception as error:
                _logger.debug("the heartbeat was not stored: %s", error)
                self._forget_silence()
        if not self._keeps_row:
            with suppress(Exception):  # otherwise, the other processes remove it
                await self._execute(
                    own, lambda connection: connection.execute(processes.delete().where(_row.id == self.id))
                )
        await own.close()

    async def _execute(self, own: SqlDatabase, work: Callable[[sa.Connection], object]) -> None:
        with self._database.background_write:
            if self._database.bound_to is None:
                # A frozen process must hold no lock on a row.
                await own.run(work, isolation_level="AUTOCOMMIT", **self._sessions.options)

    def _beat(self, connection: sa.Connection) -> None:
        self._clock.adjust(connection)
        now_s = self._clock.now_s()
        is_first = self._last_s is None
        # Reading comes first, so that two processes never both take the other for the older one.
        rows = connection.execute(_OTHERS, self._values).all()
        self._record.has_lock = self._lock.hold(connection)
        connection.execute(add_schema(connection, _BEAT), {**self._values, "now": now_s, "work": self._record.encode()})
        if self._last_s is not None and time.monotonic() - self._last_s > BEAT_S * SILENT_BEATS / 2:
            self._forget_silence()  # whatever has held up this process may have held up the others
        self._last_s = time.monotonic()
        peers = {}
        for row in rows:
            if (peer := self.peers.get(row.id)) is None:
                record = ProcessRecord.decode(row.work)
                late_s = now_s - row.seen - RECENT_S
                is_stale = late_s > 0 and not may_be_busy(connection, row.id, record, late_s)
                peer = Peer(record, row.beats, is_older=is_first, is_stale=is_stale)
            elif peer.beats == row.beats:
                peer.missed += 1
            else:
                peer.beats = row.beats
                peer.missed = 0
                peer.is_confirmed = True
                peer.is_stale = False
            late_s = (peer.missed - SILENT_BEATS) * BEAT_S
            if late_s < 0 or may_be_busy(connection, row.id, ProcessRecord.decode(row.work), late_s):
                peers[row.id] = peer
            else:
                connection.execute(processes.delete().where(_row.id == row.id, _row.beats == row.beats))
                ProcessLock(row.id).remove_leftover(connection)
        departed = self.peers.keys() - peers.keys()
        self.peers = peers
        if departed:
            self._loop.call_soon_threadsafe(self.on_departure)
        living = (
            other_peer.record for other_peer in peers.values() if other_peer.is_confirmed or not other_peer.is_older
        )
        others = [peer_record.name for peer_record in living if peer_record.instance != self._record.instance]
        for state in self._private:
            self._loop.call_soon_threadsafe(state.note_peers, self.id, others)

    def _forget_silence(self) -> None:
        for peer in self.peers.values():
            peer.missed = 0


class _SameThread(concurrent.futures.ThreadPoolExecutor):
    """Makes blocking calls at once. The heartbeat has nothing else to do, and simulated nodes run threads in turns."""

    @override
    def submit(self, call: Callable[..., Any], /, *args: Any, **kwargs: Any) -> concurrent.futures.Future[Any]:
        result: concurrent.futures.Future[Any] = concurrent.futures.Future()
        result.set_result(call(*args, **kwargs))
        return result
