"""Keyed tables, read and written through any node of a cluster.

with connect("http://localhost:8080") as client:
    entries = client.tables["entries"]
    entries.put("greeting", "hello")
    print(entries.get("greeting"))

In a coroutine, `client.tables.asynchronous["entries"]` has the same methods, to be awaited. Inside a node, components
receive `AsyncTables` or `Tables`.
"""

from __future__ import annotations

import json
import secrets
import time
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework._internal.text.row_json import to_mapping
from app_framework.client.access.modes import blocking, complete
from app_framework.client.access.tables import TableAccess
from app_framework.client.errors import ProblemError, UnavailableProblemError
from app_framework.client.frames import warn
from app_framework.client.query_document import plain

Seconds = float | timedelta
KEYS_BY_DEFAULT = 1_000


class AsyncTables:
    """The keyed tables by name, for coroutines: ``await tables["carts"].put("ada", cart, expires_in=60)``.

    A component receives them as a parameter, and a client has ``client.tables.asynchronous``.
    """

    __iter__ = None  # Python would try the names 0, 1, 2 … for ever

    def __init__(self, access: TableAccess) -> None:
        self._access = access

    def __getitem__(self, name: str) -> AsyncKeyedTable:
        """Return a table. If it does not exist, its first use fails."""
        return AsyncKeyedTable(self._access, name)

    async def list(self) -> list[dict[str, Any]]:
        """Return every table with its settings."""
        return await self._access.list_tables()

    async def create(
        self, name: str, *, copies: int = 2, partitions: int = 64, storage: str = "disk", **settings: Any
    ) -> AsyncKeyedTable:
        """Create a table, and return it.

        Args:
            name: its name.
            copies: the number of nodes that have each entry.
            partitions: the number of parts into which the keys are divided.
            storage: ``disk`` or ``memory``.
            settings: further settings: ``ack``, ``onSplit``, ``policy``, ``columns`` and ``conflicts``.

        Raises:
            ProblemError: if it exists already, or a setting is invalid.
            UnavailableProblemError: if the cluster has no majority now.
        """
        body = {"name": name, "copies": copies, "partitions": partitions, "storage": storage, **settings}
        await self._access.create(body)
        return self[name]

    async def delete(self, name: str) -> None:
        """Delete a table with all its entries, on every node. This cannot be undone.

        Raises:
            ProblemError: with the code ``UNKNOWN_TABLE`` if there is no such table, or ``CONFLICT`` if the node's
                configuration declares it.
            UnavailableProblemError: if the cluster has no majority now.
        """
        await self._access.delete(name)

    def __repr__(self) -> str:
        return f"<AsyncTables through {self._access.place}>"


class AsyncKeyedTable:
    """One keyed table for coroutines. A refusal is a `ProblemError` with a code.

    Each change has an idempotency key, so it is sent again when its response is lost, and still done once.
    """

    def __init__(self, access: TableAccess, name: str) -> None:
        self.name = name
        self._access = access

    async def get(self, key: str, default: Any = None) -> Any:
        """Return the value of a key; the default if there is none."""
        entry = await self.entry(key)
        return default if entry is None else entry["value"]

    async def entry(self, key: str, *, exact: bool = False) -> dict[str, Any] | None:
        """Return an entry with its value and version; None if there is none.

        Args:
            key: the key.
            exact: whether numbers with a point are decimals as they were written, such as 1.50.
        """
        if not isinstance(key, str):
            raise TypeError(f"a key is a text, and not {key!r}")
        found = await self._access.read(self.name, key, exact)
        return found and _decode_entry(found)

    async def put(
        self, key: str, value: Any, *, expires_in: Seconds | None = None, tags: Sequence[str] | None = None
    ) -> None:
        """Insert an entry, or replace its value.

        Args:
            key: the key.
            value: anything that JSON has, or bytes. A pydantic model or a dataclass is stored as a dictionary.
            expires_in: the time to live (TTL), in seconds or as a `timedelta`; None for an entry that lasts.
            tags: the new tags; None keeps the present ones.
        """
        await self._change("put", key, value=value, **_options(expires_in, tags))

    async def insert(
        self, key: str, value: Any, *, expires_in: Seconds | None = None, tags: Sequence[str] | None = None
    ) -> None:
        """Insert an entry that must not exist yet.

        Raises:
            ProblemError: with the code ``ALREADY_EXISTS`` if it does.
        """
        await self._change("insert", key, value=value, **_options(expires_in, tags))

    async def update(
        self, key: str, value: Any, *, expires_in: Seconds | None = None, tags: Sequence[str] | None = None
    ) -> Any:
        """Replace the value of an existing entry, and return the one before. See `put`.

        Raises:
            ProblemError: with the code ``NOT_FOUND`` if there is no such entry.
        """
        return (await self._change("update", key, value=value, **_options(expires_in, tags)))["before"]["value"]

    async def remove(self, key: str) -> bool:
        """Remove an entry. Returns whether there was one."""
        return (await self._change("remove", key))["before"] is not None

    async def remove_if(self, key: str, expected: Any) -> None:
        """Remove an entry if it has the expected value.

        Raises:
            ProblemError: with the code ``CONCURRENCY`` if it has another one, or ``NOT_FOUND``.
        """
        await self._change("remove", key, expected=expected)

    async def swap(
        self,
        key: str,
        expected: Any,
        value: Any,
        *,
        expires_in: Seconds | None = None,
        tags: Sequence[str] | None = None,
    ) -> Any:
        """Replace a value if it is the expected one, and return the one before. See `put`.

        Raises:
            ProblemError: with the code ``CONCURRENCY`` if it is another one, or ``NOT_FOUND``.
        """
        done = await self._change("cas", key, expected=expected, value=value, **_options(expires_in, tags))
        return done["before"]["value"]

    async def add(self, key: str, number: int) -> int:
        """Add an integer to an entry, and return the sum. A missing entry counts as 0."""
        total: int = (await self._change("add", key, value=number))["entry"]["value"]
        return total

    async def expire(self, key: str, expires_in: Seconds | datetime | None) -> None:
        """Let an entry expire after some time, or at a time with its zone; None for never."""
        if isinstance(expires_in, datetime):
            await self._change("expire", key, expiresAt=expires_in.isoformat())
        else:
            await self._change("expire", key, **_options(expires_in, None))

    async def tag(self, key: str, *tags: str) -> None:
        """Replace the tags of an entry."""
        await self._change("tag", key, tags=list(tags))

    async def keys(
        self, prefix: str = "", *, tag: str = "", limit: int | None = None, everywhere: bool = True
    ) -> list[str]:
        """Return keys in their order.

        Args:
            prefix: the beginning of the keys.
            tag: a tag that the entries have; empty for all.
            limit: the largest number of keys, up to 10,000. Without it, you get 1,000, and an `AnswerWarning` if there
                are more.
            everywhere: whether to ask all nodes, and not only the connected one.

        Raises:
            UnavailableProblemError: if a node with some of the keys does not respond.
        """
        most = KEYS_BY_DEFAULT + 1 if limit is None else limit
        wanted = {"prefix": prefix, "tag": tag, "limit": most, "scope": "cluster" if everywhere else "local"}
        found = await self._access.list_keys(self.name, wanted)
        if missing := found.get("missing"):
            detail = f"the keys of table {self.name!r} are incomplete without {', '.join(missing)}; try it again soon"
            problem = {"code": "UNAVAILABLE", "detail": detail, "missing": [{"node": node} for node in missing]}
            raise UnavailableProblemError(self._access.place, 503, problem)
        keys = [entry["key"] for entry in found["entries"]]
        if limit is None and len(keys) > KEYS_BY_DEFAULT:
            warn(f"these are only the first {KEYS_BY_DEFAULT:,} keys of table {self.name!r}; pass `limit` or `prefix`")
            keys.pop()
        return keys

    async def partitions(self) -> dict[str, Any]:
        """Return which node has which partition."""
        return await self._access.describe_partitions(self.name)

    async def conflicts(self) -> list[dict[str, Any]]:
        """Return the entries that were changed on both sides of a split network, with all their values."""
        return await self._access.list_conflicts(self.name)

    async def restore(self, node: str = "", *, merge: object = None) -> dict[str, Any]:
        """Resolve conflicts, and return what was replaced.

        Args:
            node: the node whose values win.
            merge: how to merge the values instead: ``latest``, or ``{"union": "value"}`` for lists.
        """
        return await self._access.restore(self.name, ({"from": node} if node else {}) | {"merge": merge})

    async def purge(self, *, timeout_s: float = 600.0) -> int:
        """Remove all entries, and return their number.

        Args:
            timeout_s: the time limit. A million entries take a minute or more.

        Raises:
            ProblemError: with the code ``CONFLICT`` if the node does not have ``purge: true`` for the table.
            UnavailableProblemError: with the code ``UNSTABLE`` if a copy is missing. Nothing was removed. With the code
                ``TIMEOUT``, some entries may still be there, and you can purge the table again.
        """
        return await self._access.purge(self.name, timeout_s)

    async def send(self, /, stream: str, **fields: Any) -> dict[str, Any]:
        """Send a tuple to ``UpdateStream``, ``ReadStream`` or ``DeleteStream``, and return the response."""
        return await self._access.send(self.name, stream, _encode_exact_json(fields))

    async def execute(
        self, operations: Sequence[Mapping[str, Any]], *, idempotency_key: str | None = None
    ) -> list[dict[str, Any]]:
        """Run operations on keys of one partition in one transaction.

        Args:
            operations: objects such as ``{"do": "put", "key": "a", "value": 1}``; see the reference of endpoints.
            idempotency_key: identifies the request, if you send it again yourself. By default it gets a new one.
        """
        request_id = idempotency_key or secrets.token_hex(12)
        sent = [_encode_bytes(operation) if isinstance(operation, Mapping) else operation for operation in operations]
        body = _encode_exact_json({"operations": sent})
        end_s = time.monotonic() + self._access.timeout_s
        first = str(sent[0].get("key")) if sent and isinstance(sent[0], Mapping) else ""
        unclear: ProblemError | None = None
        while True:
            try:
                found = await self._access.execute(self.name, body, request_id, first)
                return [
                    result | {name: result[name] and _decode_entry(result[name]) for name in ("entry", "before")}
                    for result in found
                ]
            except ProblemError as error:
                if unclear is not None and error.status == 503:
                    raise unclear from error  # the earlier attempt may still count
                # The owner did not respond in time, and another one is chosen now.
                if error.code != "TIMEOUT" or time.monotonic() > end_s:
                    raise
                unclear = error
                first = ""

    async def _change(self, do: str, key: str, **more: Any) -> dict[str, Any]:
        return (await self.execute([{"do": do, "key": key, **more}]))[0]

    def __repr__(self) -> str:
        return f"<AsyncKeyedTable {self.name!r} through {self._access.place}>"


class Tables:
    """The keyed tables by name, for ordinary functions: ``client.tables``, or a parameter of a component."""

    __iter__ = None

    def __init__(self, access: TableAccess) -> None:
        self._access = access.with_mode(is_blocking=True)
        self._twin = AsyncTables(self._access)

    def __getitem__(self, name: str) -> KeyedTable:
        """Return a table. If it does not exist, its first use fails."""
        return KeyedTable(self._twin[name])

    @property
    def asynchronous(self) -> AsyncTables:
        """The same tables for coroutines."""
        return AsyncTables(self._access.with_mode(is_blocking=False))

    def create(
        self, name: str, *, copies: int = 2, partitions: int = 64, storage: str = "disk", **settings: Any
    ) -> KeyedTable:
        """Create a table, and return it. See `AsyncTables.create`."""
        complete(self._twin.create(name, copies=copies, partitions=partitions, storage=storage, **settings))
        return self[name]

    list = blocking(AsyncTables.list)
    delete = blocking(AsyncTables.delete)

    def __repr__(self) -> str:
        return f"<Tables through {self._access.place}>"


class KeyedTable:
    """One keyed table for ordinary functions, with the methods of `AsyncKeyedTable`."""

    def __init__(self, twin: AsyncKeyedTable) -> None:
        self.name = twin.name
        self._twin = twin

    get = blocking(AsyncKeyedTable.get)
    entry = blocking(AsyncKeyedTable.entry)
    put = blocking(AsyncKeyedTable.put)
    insert = blocking(AsyncKeyedTable.insert)
    update = blocking(AsyncKeyedTable.update)
    remove = blocking(AsyncKeyedTable.remove)
    remove_if = blocking(AsyncKeyedTable.remove_if)
    swap = blocking(AsyncKeyedTable.swap)
    add = blocking(AsyncKeyedTable.add)
    expire = blocking(AsyncKeyedTable.expire)
    tag = blocking(AsyncKeyedTable.tag)
    keys = blocking(AsyncKeyedTable.keys)
    partitions = blocking(AsyncKeyedTable.partitions)
    conflicts = blocking(AsyncKeyedTable.conflicts)
    restore = blocking(AsyncKeyedTable.restore)
    purge = blocking(AsyncKeyedTable.purge)
    send = blocking(AsyncKeyedTable.send)
    execute = blocking(AsyncKeyedTable.execute)

    def __repr__(self) -> str:
        return f"<KeyedTable {self.name!r} through {self._twin._access.place}>"  # noqa: SLF001


def _encode_exact_json(body: object) -> bytes:
    """Return a body as JSON. Decimals are numbers with all their digits, as in values that were read."""
    return write(_prepare_value(body)).encode(errors="surrogatepass")


def _prepare_value(value: object) -> object:
    """Return a value whose parts all have a form in JSON."""
    if isinstance(value, Mapping):
        return {
            name if isinstance(name, str) else json.dumps(name): _prepare_value(item) for name, item in value.items()
        }
    if isinstance(value, list | tuple):
        return [_prepare_value(item) for item in value]
    if value is None or isinstance(value, str | bool | int | float | Decimal):
        return value
    inner = value.value if isinstance(value, Enum) else to_mapping(value)
    return plain(value) if inner is value else _prepare_value(inner)


def _encode_bytes(operation: Mapping[str, Any]) -> dict[str, Any]:
    """Return an operation with its bytes as base64."""
    texts = {
        name: b64encode(value).decode()
        for name in ("value", "expected")
        if isinstance(value := operation.get(name), bytes | bytearray | memoryview)
    }
    return {**operation, **texts, **({"encoding": "base64"} if "value" in texts else {})}


def _decode_entry(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Return an entry whose value is bytes if it was stored as such."""
    found = dict(entry)
    if found.pop("encoding", None) == "base64":
        found["value"] = b64decode(found["value"])
    return found


def _options(expires_in: Seconds | None, tags: Sequence[str] | None) -> dict[str, Any]:
    options: dict[str, Any] = {}
    if expires_in is not None:
        seconds = expires_in.total_seconds() if isinstance(expires_in, timedelta) else expires_in
        options["expiresIn"] = seconds
    if tags is not None:
        options["tags"] = tags
    return options
