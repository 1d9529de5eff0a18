"""Engines whose operations run on certain nodes. Every other node forwards them there."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping
from typing import Any

from app_framework.messaging.errors import DeadlineExceededError, MessengerError, RemoteError
from app_framework.storage.subjects import subject_of
from app_framework.tables.engine import TableEngine
from app_framework.tables.errors import ListTimeoutError, PartitionUnavailableError, UnclearOutcomeError
from app_framework.tables.nodes import TableNodes
from app_framework.tables.operations import PURGE
from app_framework.tables.partition import SILENCE_S
from app_framework.tables.record import TableRecord
from app_framework.tables.registry import TableRegistry
from app_framework.tables.replicas import Outcome
from app_framework.tables.requests import TableRequest, pack, unpack

RETRY_S = 0.05
TIMEOUT_S = 5.0
SCAN_S = 60.0
"""The longest time for which a list waits for a node that is alive."""
HEARTBEAT_S = 0.6
"""The time that a node without a majority waits before it refuses, in case that the network has just been repaired."""
COPY_AFTER_S = 1.0
"""The time after which a copy responds instead of an owner that cannot be reached, if the request permits it."""
READS = ("get", PURGE)
"""Operations that may be sent again after an unclear outcome."""


class ForwardingEngine(TableEngine):
    """Runs operations on one of the nodes that `order_of` returns.

    Args:
        nodes: the nodes with keyed tables.
        registry: the records of the tables.
    """

    retryable: Collection[str] = READS
    """Operations that may be sent to several nodes, one after the other."""

    def __init__(self, nodes: TableNodes, registry: TableRegistry) -> None:
        super().__init__(nodes)
        self.registry = registry
        self._open_calls: dict[asyncio.Timeout, tuple[str, int, str]] = {}
        """The time limits of requests to other nodes, each with the table, the partition and the node."""

    async def run(self, record: TableRecord, request: TableRequest, timeout_s: float | None = None) -> Any:
        """Run operations on the first node that accepts them, and look for another one until the time is over."""
        loop = asyncio.get_running_loop()
        table = record.name
        number = request.number
        began_s = loop.time()
        node = self.nodes.name
        end_s = began_s + (TIMEOUT_S if timeout_s is None else max(timeout_s, RETRY_S))
        kinds = {operation["do"] for operation in request.operations}
        # With an id, the owner knows whether it has done the request.
        can_retry = bool(request.id) or kinds.issubset(self.retryable)
        is_unclear = is_retry = False
        refuses_s = began_s + HEARTBEAT_S
        while (began_s := loop.time()) < end_s:
            left_s = max(end_s - began_s, 2 * RETRY_S)  # with less time, the outcome might remain unclear
            newest = self.registry.record(table)
            if newest is not record and newest.settings != record.settings:
                break  # it was deleted, and created again with other partitions
            order = self.order_of(newest, number)
            links = self.nodes.links()
            has_faults = links.broken or links.majority
            if has_faults and timeout_s is None and (refusal := self.refusal(newest, number)) is not None:
                if not links.majority or began_s >= refuses_s:
                    raise UnclearOutcomeError(table, number) if is_unclear else refusal
                await asyncio.sleep(RETRY_S)
                continue
            candidates = (
                sorted(order, key=links.unreachable_from(self.nodes.name).__contains__) if links.broken else order
            )
            for place, node in enumerate(candidates):
                wait_s = left_s if place == len(order) - 1 or not can_retry else min(left_s, SILENCE_S)
                if node != self.nodes.name:
                    outcome, result = await self._call(node, request, wait_s, can_retry=can_retry)
                elif is_retry:
                    outcome, result = await self._execute_within(left_s, newest, request)
                else:  # the time limit is for missing nodes, not for a slow disk
                    outcome, result = await self.execute(newest, request)
                if outcome == "ok":
                    return result
                is_unclear = is_unclear or (outcome == "unknown" and not kinds.issubset(READS))
                if is_unclear and not can_retry:
                    raise UnclearOutcomeError(table, number)
            is_retry = can_retry
            took_long = loop.time() > began_s + SILENCE_S
            if took_long and not can_retry and self.order_of(self.registry.record(table), number) == order:
                break  # the owner cannot reach the other copies, so another attempt would end late or unclear
            self.registry.refresh(table)
            await asyncio.sleep(RETRY_S if (remaining_s := end_s - loop.time()) > 3 * RETRY_S else remaining_s)
        if is_unclear:
            raise UnclearOutcomeError(table, number)
        raise PartitionUnavailableError(table, number, node, self.reason(self.registry.record(table), number, node))

    def refusal(self, record: TableRecord, number: int) -> PartitionUnavailableError | None:
        """Return the error for a partition whose nodes run, but are all behind broken links."""
        links = self.nodes.links()
        me = self.nodes.name
        order = self.order_of(record, number) if links.broken else ()
        if not order or not links.unreachable_from(me).issuperset(order):
            return None
        reason = f"has a broken link to {me!r}; use {links.describe(order)}"
        return PartitionUnavailableError(record.name, number, order[0], reason)

    def reason(self, record: TableRecord, number: int, node: str) -> str:
        """Return why a node does not run operations on a partition."""
        return "does not respond"

    async def read_copy(self, record: TableRecord, key: str) -> Any:
        """Return the result of ``get``, for which it waits only a short time."""
        request = TableRequest(record.name, record.partition_of(key), [{"do": "get", "key": key}])
        return await self.run(record, request, COPY_AFTER_S)

    async def _execute_within(self, timeout_s: float, record: TableRecord, request: TableRequest) -> Outcome:
        try:
            return await asyncio.wait_for(self.execute(record, request), timeout_s)
        except TimeoutError:
            return "unknown", None

    async def _call(self, node: str, request: TableRequest, timeout_s: float, *, can_retry: bool) -> Outcome:
        """Let another node run operations. If they can be retried, stop waiting when the owner changes."""
        if (messenger := self.nodes.messenger) is None:
            return "refused", None
        limit = asyncio.timeout(None)
        try:
            async with limit:
                if can_retry:
                    self._open_calls[limit] = request.table, request.number, node
                data = await pack(messenger, request.to_bytes())
                reply = await messenger.request(
                    subject_of(node, "execute"), data, timeout_s=timeout_s, headers=request.headers
                )
                outcome, result = json.loads(await unpack(messenger, reply.data))
        except DeadlineExceededError, TimeoutError:
            return "unknown", None
        except MessengerError, RemoteError:
            return "refused", None
        finally:
            self._open_calls.pop(limit, None)
        return outcome, result

    def cancel_calls_to_former_owners(self, record: TableRecord) -> None:
        """End the requests to nodes that do not own the partition any more. They may be dead."""
        for limit, (table, number, node) in tuple(self._open_calls.items()):
            if table == record.name and (
                number >= len(record.partitions) or record.partitions[number].owner[0] != node
            ):
                del self._open_calls[limit]
                limit.reschedule(asyncio.get_running_loop().time())

    async def scan_on(self, node: str, record: TableRecord, wanted: Mapping[str, Any]) -> Any:
        """Return the response of a node to `scan`; None if it is not there. A node that is alive gets more time.

        Raises:
            ListTimeoutError: the node is alive, and has not responded within `SCAN_S`.
        """
        if node == self.nodes.name:
            return await self.scan(record, **wanted)
        request = json.dumps({"table": record.name, **wanted}).encode()
        scanning = asyncio.create_task(self._request_scan(node, request))
        try:
            await asyncio.wait([scanning], timeout=TIMEOUT_S)
            while not scanning.done():
                if not self.nodes.is_alive((node, "")) or node in self.nodes.links().unreachable_from(self.nodes.name):
                    return None
                await asyncio.wait([scanning], timeout=HEARTBEAT_S)
            return scanning.result()
        except DeadlineExceededError:
            raise ListTimeoutError(record.name, node, SCAN_S) from None
        except MessengerError, RemoteError:
            return None
        finally:
            scanning.cancel()

    async def _request_scan(self, node: str, request: bytes) -> Any:
        assert self.nodes.messenger is not None
        reply = await self.nodes.messenger.request(subject_of(node, "keys"), request, timeout_s=SCAN_S)
        return json.loads(await unpack(self.nodes.messenger, reply.data))
