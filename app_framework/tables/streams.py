"""Streams of a keyed table: tuples that update, read or delete entries by name, as messages.

A request on the subject ``tables.entries.ReadStream`` with ``{"name": "ibm"}`` gets the response
``{"sourcenode": "node-a", "name": "ibm", "value": 1}``, by any node of the cluster.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, Protocol

from app_framework._internal.text.json_text import parse, write
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call, Service
from app_framework.tables.errors import InvalidTupleError
from app_framework.tables.operations import explain_invalid_key

SUBJECTS = "tables"
Stream = Literal["UpdateStream", "ReadStream", "DeleteStream"]
STREAMS: Mapping[str, str] = {"UpdateStream": "put", "ReadStream": "get", "DeleteStream": "remove"}
"""The operation of each stream."""


class TableExecutor(Protocol):
    """Runs operations on the tables of a cluster."""

    node: str
    """The name of this node."""

    async def execute(
        self, table: str, operations: Sequence[Mapping[str, Any]], *, request_id: str = ""
    ) -> list[dict[str, Any]] | dict[str, Any]:
        """Run operations in one transaction, and return their results or a refusal."""


async def send(tables: TableExecutor, table: str, stream: str, given: object, request_id: str = "") -> dict[str, Any]:
    """Run the operation of a stream for a tuple, and return the tuple of the entry with the node that got the request.

    An entry that does not exist is a tuple of nulls, and no error.

    Raises:
        InvalidTupleError: the tuple lacks a field, or has others.
    """
    fields = {"name", "value"} if stream == "UpdateStream" else {"name"}
    if stream not in STREAMS:
        raise InvalidTupleError(stream, f"there is no stream {stream!r}; there are {', '.join(STREAMS)}")
    if not isinstance(given, Mapping) or given.keys() != fields:
        raise InvalidTupleError(stream, f"a tuple for {stream} has the fields {', '.join(sorted(fields))}")
    name = given["name"]
    do = STREAMS[stream]
    if problem := explain_invalid_key(name):
        raise InvalidTupleError(stream, f"name: {problem}")
    operation = {"do": do, "key": name, **({"value": given["value"]} if do == "put" else {})}
    found = await tables.execute(table, [operation], request_id=request_id)
    assert isinstance(found, list), "none of these operations is ever refused"
    entry = found[0]["before" if stream == "DeleteStream" else "entry"]
    content = {"name": name, "value": entry["value"]} if entry else {"name": None, "value": None}
    return {"sourcenode": tables.node, **content}


async def serve(tables: TableExecutor, messenger: Messenger) -> Service:
    """Serve requests on the subjects of the streams. Only one node gets each, the nearest one if possible."""

    async def handle(call: Call) -> bytes:
        _, table, stream = call.subject.rsplit(".", 2)
        try:
            given = parse(call.data)
        except ValueError as error:
            raise InvalidTupleError(stream, f"the message is not JSON: {error}") from None
        return write(await send(tables, table, stream, given)).encode()

    return await messenger.serve(f"{SUBJECTS}.*.*", handle, queue=SUBJECTS)
