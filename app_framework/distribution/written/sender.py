"""Sends a request to the node that appends it, and retries it on other nodes until it has an outcome."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.distribution.errors import UnclearWriteError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.json_documents import read_json
from app_framework.distribution.written.peers import APPEND
from app_framework.distribution.written.requests import LogReply, LogRequest
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError

if TYPE_CHECKING:
    from app_framework.distribution.written.peers import Peers

OUTCOME_TIMEOUT_S = 15.0
"""The time after which a request without an outcome is given up."""
ATTEMPT_S = 8.0
"""The time after which it is sent to the next node, although the first one is alive."""
BYTES_PER_S = 256 << 10
"""Both times grow by a second for each so many bytes of the bodies."""
WHOLE_TABLES_S = 105.0
"""They grow by this for a request whose work depends on the size of tables."""
RETRY_S = 0.2
_PASSING = ("OVERLOADED", "SERVICE_UNAVAILABLE", "UNAVAILABLE", "NO_QUORUM", "UNSTABLE", "TIMEOUT", "INTERNAL")
"""The codes of errors that say nothing about the request. It may count, and another node may accept it."""


@dataclass(frozen=True, slots=True)
class RequestSender:
    """Carries out the requests that begin on this node."""

    peers: Peers
    append_here: Callable[[LogRequest], Awaitable[LogReply]]

    async def send(self, request: LogRequest, timeout_s: float = math.inf) -> LogReply:
        """Carry out a request once, on the first node that can append it.

        Raises:
            WriteUnavailableError: no node with its tables runs.
            UnclearWriteError: it may count.
            UserError: it is refused.
        """
        extra_s = sum(len(write.body) for write in request.writes) / BYTES_PER_S
        extra_s += WHOLE_TABLES_S if request.action in ("replace", "fast-forward") else 0
        end_s = loop_time_s() + min(OUTCOME_TIMEOUT_S + extra_s, timeout_s)
        failure: ServiceUnavailableError = WriteUnavailableError(
            self.peers.listed[0], "no node with the table responds"
        )
        while True:
            nodes = self.peers.list_appending(request.tables)
            lacking = 0
            for node in nodes:
                if (left_s := end_s - loop_time_s()) <= 0:
                    break
                try:
                    reply = await self._send_to(node, request, min(ATTEMPT_S + extra_s, left_s))
                except NoRespondersError:
                    continue
                except UnclearWriteError as error:
                    failure = error
                else:
                    if reply.lacking and (lacking := lacking + 1) < len(nodes):
                        continue
                    is_invalid = bool(reply.invalid_rows or reply.invalid_filters)
                    is_early = loop_time_s() < end_s - ATTEMPT_S
                    if is_invalid and is_early and self.peers.has_better_judge(node, request.tables):
                        continue
                    reply.check(request.branch)
                    return reply
            if loop_time_s() + RETRY_S >= end_s:
                raise failure
            await asyncio.sleep(RETRY_S)

    async def _send_to(self, node: str, request: LogRequest, timeout_s: float) -> LogReply:
        try:
            async with asyncio.timeout(timeout_s):
                if node == self.peers.node:
                    return await self.append_here(request)
                message = await REPLIES.pack(self.peers.messenger, request.write())
                pieces = await self.peers.call(node, APPEND, message, timeout_s)
                return read_json(LogReply, b"".join(pieces), "the reply of the appending node")
        except NoRespondersError:
            raise
        except RemoteError as error:
            if error.code in _PASSING:
                raise UnclearWriteError(node, error.detail) from error
            raise WriteRefusedError(error.detail, error.code) from error
        except (MessengerError, DataCubeFailedError, TimeoutError) as error:
            raise UnclearWriteError(node, "it does not respond") from error
        except (UserError, FrameworkError) as error:
            if getattr(error, "code", "INTERNAL") in _PASSING:
                raise UnclearWriteError(node, str(error)) from error
            raise
