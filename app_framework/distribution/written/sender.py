"""Sends a write to the node that appends it, and retries it on other nodes until it has an outcome."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING
from uuid import uuid4

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.client.cube_writes import CubeCommit
from app_framework.database.errors import InvalidRowsError
from app_framework.distribution.errors import UnclearWriteError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.writing.table_write import TableWrite, WriteReply, read_message, write_message
from app_framework.distribution.written.peers import APPEND
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.messaging.errors import MessengerError, NoRespondersError, RemoteError
from app_framework.olap.errors import QueryError

if TYPE_CHECKING:
    from app_framework.distribution.written.peers import Peers

OUTCOME_TIMEOUT_S = 15.0
"""The time after which a write without an outcome is given up."""
ATTEMPT_S = 8.0
"""The time after which it is sent to the next node, although the first one is alive."""
BYTES_PER_S = 256 << 10
"""Both times grow by a second for each so many bytes of the body."""
RETRY_S = 0.2
_PASSING = ("OVERLOADED", "SERVICE_UNAVAILABLE", "UNAVAILABLE", "NO_QUORUM", "UNSTABLE", "TIMEOUT", "INTERNAL")
"""The codes of errors that say nothing about the write. It may count, and another node may accept it."""


@dataclass(frozen=True, slots=True)
class WriteSender:
    """Carries out the writes that this node receives."""

    peers: Peers
    append_here: Callable[[TableWrite], Awaitable[WriteReply]]

    async def send(self, write: TableWrite, first_listed: str) -> CubeCommit:
        """Carry out a write to master once, on the first node that can append it.

        Raises:
            WriteUnavailableError: no node with the table runs.
            UnclearWriteError: the write may count.
            UserError: it is refused.
        """
        sender = write.caller and write.caller.name, write.request_id or uuid4().hex  # each user has keys of their own
        write = replace(write, request_id=sha256(repr(sender).encode()).hexdigest()[:32])
        extra_s = len(write.body) / BYTES_PER_S
        end_s = loop_time_s() + OUTCOME_TIMEOUT_S + extra_s
        failure: ServiceUnavailableError = WriteUnavailableError(first_listed, "no node with the table answers")
        while True:
            for node in self._list_appending(write.table):
                if (left_s := end_s - loop_time_s()) < RETRY_S:
                    break
                try:
                    return _read_reply(write, await self._send_to(node, write, min(ATTEMPT_S + extra_s, left_s)))
                except NoRespondersError:
                    continue
                except UnclearWriteError as error:
                    failure = error
            if loop_time_s() >= end_s:
                raise failure
            await asyncio.sleep(RETRY_S)

    def _list_appending(self, table: str) -> list[str]:
        """Return the nodes for a write, the preferred one first. In a rolling change, that has the same columns."""
        statuses = self.peers.list_statuses(table)
        own = self.peers.read_columns(table)
        return sorted(statuses, key=lambda node: (statuses[node].state != "current", statuses[node].columns != own))

    async def _send_to(self, node: str, write: TableWrite, timeout_s: float) -> WriteReply:
        try:
            async with asyncio.timeout(timeout_s):
                if node == self.peers.node:
                    return await self.append_here(write)
                message = await REPLIES.pack(self.peers.messenger, write_message(write))
                return read_message(WriteReply, await self.peers.call(node, APPEND, message, timeout_s))
        except NoRespondersError:
            raise
        except RemoteError as error:
            if error.code in _PASSING:
                raise UnclearWriteError(node, error.detail) from error
            raise WriteRefusedError(error.detail, error.code) from error
        except (MessengerError, DataCubeFailedError, TimeoutError) as error:
            raise UnclearWriteError(node, "it does not answer") from error
        except (UserError, FrameworkError) as error:
            if getattr(error, "code", "INTERNAL") in _PASSING:
                raise UnclearWriteError(node, str(error)) from error
            raise


def _read_reply(write: TableWrite, reply: WriteReply) -> CubeCommit:
    if reply.invalid_filters:
        raise QueryError.of(reply.invalid_filters)
    if reply.invalid_rows:
        raise InvalidRowsError(write.table, reply.invalid_rows)
    return CubeCommit(write.table, reply.rows, reply.versions)
