"""The keyed tables that components receive as `AsyncTables` and `Tables`. They call `KeyedTables`, without HTTP."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from typing import Any

from app_framework._internal.concurrency.deadline import refuse_after_deadline, share_timeout
from app_framework._internal.text.json_text import parse
from app_framework._internal.text.json_values import exact_number, to_json_value
from app_framework.client.access.modes import Work, in_node
from app_framework.client.access.tables import TableAccess
from app_framework.tables.access.checks import (
    BODY_BYTES_MAX,
    KEYS_MAX,
    REQUEST_ID_CHARS_MAX,
    prepare_operation,
    prepare_request,
)
from app_framework.tables.access.descriptions import describe_conflicts, describe_restored, describe_table, list_keys
from app_framework.tables.errors import InvalidOperationError, OperationRefusedError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import shown
from app_framework.tables.summary import summary_of

_parse_floats = json.JSONDecoder(parse_float=exact_number).decode


class NodeTableAccess(TableAccess):
    """Reads and writes the keyed tables of the cluster. Create it in the event loop of the node.

    Rare requests are checked by the models of their routes, which are imported then, because they load Starlette.
    """

    def __init__(self, tables: KeyedTables) -> None:
        self._tables = tables
        self._loop = asyncio.get_running_loop()

    @property
    def place(self) -> str:
        """This node."""
        return f"node {self._tables.node!r}"

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop of the node."""
        return self._loop

    async def run_in_loop[T](self, work: Work[T]) -> T:
        """Run a coroutine in the event loop, under the deadline of the caller."""
        with share_timeout():
            return await super().run_in_loop(work)

    @in_node
    async def list_tables(self, /) -> list[dict[str, Any]]:
        """Return every table with its settings."""
        return [to_json_value(describe_table(record)) for record in await self._tables.list_records()]

    @in_node
    async def create(self, settings: Mapping[str, Any], /) -> None:
        """Create a table."""
        from app_framework.tables.http.bodies import Table

        refuse_after_deadline()
        table = Table.check(to_json_value(settings))
        await self._tables.create(table.name, table.to_settings())

    @in_node
    async def delete(self, table: str, /) -> None:
        """Delete a table."""
        await self._tables.delete(table)

    @in_node
    async def read(self, table: str, key: str, exact: bool, /) -> dict[str, Any] | None:
        """Return an entry, or None."""
        (found,) = _raise_refusal(await self._tables.run(table, [prepare_operation({"do": "get", "key": key})]))
        if found["entry"] is None:
            return None
        fields = (parse if exact else _parse_floats)(found["entry"])
        return {"key": key, **fields, "version": found["version"], "sourcenode": self._tables.node}

    @in_node
    async def execute(self, table: str, body: bytes, request_id: str, key: str, /) -> list[dict[str, Any]]:
        """Run the operations in a JSON body."""
        if len(body) > BODY_BYTES_MAX:
            raise OperationRefusedError(
                "TOO_LARGE", f"the operations of a request have at most {BODY_BYTES_MAX:,} bytes"
            )
        if len(request_id) > REQUEST_ID_CHARS_MAX:
            raise InvalidOperationError(f"an idempotency key has at most {REQUEST_ID_CHARS_MAX} characters")
        found = await self._tables.run(table, prepare_request(parse(body)), request_id=request_id)
        return list(to_json_value(shown(_raise_refusal(found))))

    @in_node
    async def list_keys(self, table: str, wanted: Mapping[str, Any], /) -> dict[str, Any]:
        """Return the ``entries`` for a prefix, tag, limit and scope, and the ``missing`` nodes."""
        if not isinstance(limit := wanted["limit"], int) or not 1 <= limit <= KEYS_MAX:
            raise InvalidOperationError(f"limit is an integer from 1 to {KEYS_MAX:,}, and not {limit!r}", "limit")
        return await list_keys(self._tables, table, **wanted)

    @in_node
    async def describe_partitions(self, table: str, /) -> dict[str, Any]:
        """Return which node has which partition."""
        return await summary_of(self._tables, table)

    @in_node
    async def list_conflicts(self, table: str, /) -> list[dict[str, Any]]:
        """Return the entries that are in conflict."""
        return list(to_json_value(describe_conflicts(await self._tables.conflicts(table))))

    @in_node
    async def restore(self, table: str, choice: Mapping[str, Any], /) -> dict[str, Any]:
        """Resolve conflicts."""
        from app_framework.tables.http.bodies import Restore

        checked = Restore.check(choice)
        report = await self._tables.restore(table, node=checked.from_, strategy=checked.merge)
        return dict(to_json_value(describe_restored(report)))

    @in_node
    async def purge(self, table: str, timeout_s: float, /) -> int:
        """Remove all entries, and return their number."""
        try:
            async with asyncio.timeout(timeout_s):
                return await self._tables.purge(table)
        except TimeoutError:
            text = f"table {table!r} may still have entries after {timeout_s:g} s (timeout_s); purge it again"
            raise OperationRefusedError("TIMEOUT", text) from None

    @in_node
    async def send(self, table: str, stream: str, body: bytes, /) -> dict[str, Any]:
        """Send the tuple in a JSON body to a stream."""
        from app_framework.tables.http.bodies import Tuple

        return dict(to_json_value(await self._tables.send(table, stream, Tuple.read(body).to_fields(stream))))


def _raise_refusal(found: list[dict[str, Any]] | dict[str, Any]) -> list[dict[str, Any]]:
    if isinstance(found, dict):
        raise OperationRefusedError(found["code"], found["detail"], f"operations.{found['at']}")
    return found
