"""Sends a request to the node that appends it, and retries it on other nodes until it has an outcome."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.errors import MemoryLimitError
from app_framework.database.incoming.row_formats import UnreadableBodyError
from app_framework.distribution.errors import UnclearWriteError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.log.peers import APPEND
from app_framework.distribution.log.progress import tag_request
from app_framework.distribution.log.requests import LogReply, LogRequest
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.json_documents import read_json
from app_framework.distribution.protocol.remote_refusals import is_refusal
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError

if TYPE_CHECKING:
    from app_framework.distribution.log.peers import Peers

OUTCOME_TIMEOUT_S = 15.0
"""The time after which a request is given up, if no node has reported progress with it."""
ATTEMPT_S = 8.0
"""The time without such a report after which it is sent to the next node, although the first one is alive."""
BYTES_PER_S = 256 << 10
"""Both times grow by a second for each so many bytes of the bodies."""
WHOLE_TABLES_S = 105.0
"""They grow by this for a request whose work depends on the size of tables."""
RETRY_S = 0.2
CHECK_S = 0.25
"""The interval at which a waiting request looks at the heartbeat of its node."""
_PASSING = ("OVERLOADED", "SERVICE_UNAVAILABLE", "UNAVAILABLE", "NO_QUORUM", "UNSTABLE", "TIMEOUT", "INTERNAL")
"""The codes of errors that say nothing about the request. It may count, and another node may accept it."""


@dataclass(slots=True)
class _Schedule:
    """The times of one request, on the clock of the event loop."""

    extra_s: float  # the time that its own size adds
    deadline_s: float
    progress_s: float  # that of its start, or of the last report of progress

    @property
    def end_s(self) -> float:
        """The time at which it is given up, unless a node reports progress before."""
        return min(self.progress_s + OUTCOME_TIMEOUT_S + self.extra_s, self.deadline_s)


@dataclass(frozen=True, slots=True)
class RequestSender:
    """Carries out the requests that begin on this node."""

    peers: Peers
    append_here: Callable[[LogRequest], Awaitable[LogReply]]
    default_timeout_s: float  # for a request without a timeout, in addition to the time for its size

    async def send(self, request: LogRequest, timeout_s: float = math.inf) -> LogReply:
        """Carry out a request once, on the first node that can append it.

        Raises:
            WriteUnavailableError: no node with its tables runs.
            UnclearWriteError: it may count.
            UserError: it is refused.
        """
        extra_s = sum(len(write.body) for write in request.writes) / BYTES_PER_S
        extra_s += WHOLE_TABLES_S if request.action in ("replace", "fast-forward") else 0
        if timeout_s == math.inf:
            timeout_s = max(self.default_timeout_s, OUTCOME_TIMEOUT_S) + extra_s
        schedule = _Schedule(extra_s, loop_time_s() + timeout_s, loop_time_s())
        failure: ServiceUnavailableError = WriteUnavailableError(
            self.peers.listed[0], "no node with the table responds"
        )
        while True:
            nodes = self.peers.list_appending(request.tables)
            lacking = 0
            for node in nodes:
                if loop_time_s() >= schedule.end_s:
                    break
                try:
                    reply = await self._send_to(node, request, schedule)
                except NoRespondersError:
                    continue
                except UnclearWriteError as error:
                    failure = error
                else:
                    if reply.lacking and (lacking := lacking + 1) < len(nodes):
                        continue
                    is_invalid = bool(reply.invalid_rows or reply.invalid_filters)
                    is_early = loop_time_s() < schedule.end_s - ATTEMPT_S
                    if is_invalid and is_early and self.peers.has_better_judge(node, request.tables):
                        continue
                    reply.check(request.branch)
                    return reply
            if loop_time_s() + RETRY_S >= schedule.end_s:
                raise failure
            await asyncio.sleep(RETRY_S)

    async def _send_to(self, node: str, request: LogRequest, schedule: _Schedule) -> LogReply:
        try:
            async with self._waiting_for(node, request, schedule):
                if node == self.peers.node:
                    return await self.append_here(request)
                message = await REPLIES.pack(self.peers.messenger, request.write())
                pieces = await self.peers.call(node, APPEND, message, schedule.deadline_s - loop_time_s())
                return read_json(LogReply, b"".join(pieces), "the reply of the appending node")
        except NoRespondersError:
            raise
        except RemoteError as error:
            if error.code in _PASSING:
                raise UnclearWriteError(node, error.detail) from error
            if is_refusal(error, MemoryLimitError):
                raise MemoryLimitError(None, "commit") from error
            if is_refusal(error, UnreadableBodyError):
                raise UnreadableBodyError(error.detail, error.code) from error
            raise WriteRefusedError(error.detail, error.code) from error
        except (MessengerError, DataCubeFailedError, TimeoutError) as error:
            raise UnclearWriteError(node, "it does not respond") from error
        except (UserError, FrameworkError) as error:
            if getattr(error, "code", "INTERNAL") in _PASSING:
                raise UnclearWriteError(node, str(error)) from error
            raise

    @asynccontextmanager
    async def _waiting_for(self, node: str, request: LogRequest, schedule: _Schedule) -> AsyncIterator[None]:
        """End a block with `TimeoutError` when a node makes no progress with a request, or another would be quicker."""
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        timer: asyncio.TimerHandle

        def find_end_s() -> float:
            return min(max(began_s, schedule.progress_s) + ATTEMPT_S + schedule.extra_s, schedule.end_s)

        def check() -> None:
            nonlocal timer
            if timeout.expired():
                return
            workload = self.peers.find_workload(node)
            if tag_request(request.id) in workload.advancing:
                schedule.progress_s = loop.time()
            is_overtaken = workload.is_occupied and self._has_idle_preferred(request)
            timeout.reschedule(loop.time() if is_overtaken else find_end_s())
            timer = loop.call_later(CHECK_S, check)

        async with asyncio.timeout_at(find_end_s()) as timeout:
            timer = loop.call_later(CHECK_S, check)
            try:
                yield
            finally:
                timer.cancel()

    def _has_idle_preferred(self, request: LogRequest) -> bool:
        preferred = self.peers.list_appending(request.tables)[:1]
        return any(not self.peers.find_workload(node).is_occupied for node in preferred)
