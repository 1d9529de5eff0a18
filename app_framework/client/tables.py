"""Keyed tables, read and written through any node of a cluster.

with connect("http://localhost:8080") as client:
    entries = client.tables["entries"]
    entries.put("greeting", "hello")
    print(entries.get("greeting"))

In a coroutine, `client.tables.asynchronous["entries"]` has the same methods, to be awaited.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Coroutine, Mapping, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from functools import wraps
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar
from urllib.parse import quote, urlencode
from zlib import crc32

from app_framework._internal.json_text import parse, write
from app_framework.client.errors import ProblemError
from app_framework.client.query_document import plain

if TYPE_CHECKING:
    from app_framework.client.client import Client

P = ParamSpec("P")
T = TypeVar("T")
Seconds = float | timedelta
OWNERS_AGE_S = 30.0
"""The time after which the owners of partitions are read again."""
MOVED_AGE_S = 1.0
"""The same while an owner does not answer, because its partitions get another one."""


class Tables:
    """The keyed tables of a cluster by name.

    Args:
        client: sends the requests.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def __getitem__(self, name: str) -> KeyedTable:
        """Return a table. No request is sent before the table is used."""
        return KeyedTable(self._client, name)

    @property
    def asynchronous(self) -> AsyncTables:
        """The same tables for coroutines."""
        return AsyncTables(self)

    def list(self) -> list[dict[str, Any]]:
        """Return every table with its settings."""
        found: list[dict[str, Any]] = self._client.get_json("/tables")
        return found

    def create(
        self, name: str, *, copies: int = 2, partitions: int = 64, storage: str = "disk", **settings: Any
    ) -> KeyedTable:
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
        self._client.post_json("/tables", body)
        return self[name]

    def delete(self, name: str) -> None:
        """Delete a table with all its entries, on every node. This cannot be undone.

        Raises:
            ProblemError: with the code ``UNKNOWN_TABLE`` if there is no such table, or ``CONFLICT`` if the node's
                configuration declares it.
            UnavailableProblemError: if the cluster has no majority now.
        """
        text = quote(name, safe="")
        self._client.send("DELETE", f"/tables/{text}?confirm={text}")

    def __repr__(self) -> str:
        return f"<Tables through {self._client.url}>"


class KeyedTable:
    """One keyed table.

    Requests go straight to the node that owns the key. Each change has an idempotency key, so it is sent again when its
    answer is lost, and still done once.

    Args:
        client: sends the requests.
        name: the name of the table.
    """

    def __init__(self, client: Client, name: str) -> None:
        self.name = name
        self._client = client
        self._path = f"/tables/{quote(name, safe='')}"
        self._owners: Sequence[str] = ()
        """The URL of the owner of each partition."""
        self._owners_read_s = float("-inf")

    def get(self, key: str, default: Any = None) -> Any:
        """Return the value of a key; the default if there is none."""
        entry = self.entry(key)
        return default if entry is None else entry["value"]

    def entry(self, key: str, *, exact: bool = False) -> dict[str, Any] | None:
        """Return an entry with its value and version; None if there is none.

        Args:
            key: the key.
            exact: whether numbers with a point are decimals as they were written, such as 1.50.
        """
        path = f"{self._path}/entries/{quote(key, safe='')}"
        try:
            found: dict[str, Any] = (
                parse(self._client.send("GET", path)) if exact else self._client.get_json(path, first=self._owner(key))
            )
        except ProblemError as error:
            if error.code != "NOT_FOUND":
                raise
            return None
        return _decoded(found)

    def put(
        self, key: str, value: Any, *, expires_in: Seconds | None = None, tags: Sequence[str] | None = None
    ) -> None:
        """Insert an entry, or replace its value. A value is anything that JSON has, or bytes."""
        self._change("put", key, **_encoded(value), **_options(expires_in, tags))

    def insert(
        self, key: str, value: Any, *, expires_in: Seconds | None = None, tags: Sequence[str] | None = None
    ) -> None:
        """Insert an entry that must not exist yet.

        Raises:
            ProblemError: with the code ``ALREADY_EXISTS`` if it does.
        """
        self._change("insert", key, **_encoded(value), **_options(expires_in, tags))

    def update(self, key: str, value: Any) -> Any:
        """Replace the value of an existing entry, and return the one before.

        Raises:
            ProblemError: with the code ``NOT_FOUND`` if there is no such entry.
        """
        return self._change("update", key, **_encoded(value))["before"]["value"]

    def remove(self, key: str) -> bool:
        """Remove an entry. Returns whether there was one."""
        return self._change("remove", key)["before"] is not None

    def remove_if(self, key: str, expected: Any) -> None:
        """Remove an entry if it has the expected value.

        Raises:
            ProblemError: with the code ``CONCURRENCY`` if it has another one, or ``NOT_FOUND``.
        """
        found = _encoded(expected)
        self._change("remove", key, expected=found.pop("value"), **found)

    def swap(self, key: str, expected: Any, value: Any) -> Any:
        """Replace a value if it is the expected one, and return the one before.

        Raises:
            ProblemError: with the code ``CONCURRENCY`` if it is another one, or ``NOT_FOUND``.
        """
        return self._change("cas", key, expected=_encoded(expected)["value"], **_encoded(value))["before"]["value"]

    def add(self, key: str, number: int) -> int:
        """Add an integer to an entry, and return the sum. A missing entry counts as 0."""
        total: int = self._change("add", key, value=number)["entry"]["value"]
        return total

    def expire(self, key: str, expires_in: Seconds | datetime | None) -> None:
        """Let an entry expire after some time, or at a time with its zone; None for never."""
        if isinstance(expires_in, datetime):
            self._change("expire", key, expiresAt=expires_in.isoformat())
        else:
            self._change("expire", key, **_options(expires_in, None))

    def tag(self, key: str, *tags: str) -> None:
        """Replace the tags of an entry."""
        self._change("tag", key, tags=list(tags))

    def keys(self, prefix: str = "", *, tag: str = "", limit: int = 1_000, everywhere: bool = True) -> list[str]:
        """Return keys in their order.

        Args:
            prefix: the beginning of the keys.
            tag: a tag that the entries have; empty for all.
            limit: the largest number of keys.
            everywhere: whether to ask all nodes, and not only the connected one.
        """
        wanted = {"prefix": prefix, "tag": tag, "limit": limit, "scope": "cluster" if everywhere else "local"}
        return [entry["key"] for entry in self._client.get_json(f"{self._path}/entries?{urlencode(wanted)}")["entries"]]

    def partitions(self) -> dict[str, Any]:
        """Return which node has which partition."""
        found: dict[str, Any] = self._client.get_json(f"{self._path}/partitions")
        return found

    def conflicts(self) -> list[dict[str, Any]]:
        """Return the entries that were changed on both sides of a split network, with all their values."""
        found: list[dict[str, Any]] = self._client.get_json(f"{self._path}/conflicts")
        return found

    def restore(self, node: str = "", *, merge: object = None) -> dict[str, Any]:
        """Resolve conflicts, and return what was replaced.

        Args:
            node: the node whose values win.
            merge: how to merge the values instead: ``latest``, or ``{"union": "value"}`` for lists.
        """
        body = {"from": node} if node else {"merge": merge}
        found: dict[str, Any] = self._client.post_json(f"{self._path}/restore", body, replaces=True)
        return found

    def purge(self, *, timeout_s: float = 600.0) -> int:
        """Remove all entries, and return their number.

        Args:
            timeout_s: the time limit. A million entries take a minute or more.

        Raises:
            ProblemError: with the code ``CONFLICT`` if the node does not have ``purge: true`` for the table.
            UnavailableProblemError: with the code ``UNSTABLE`` if a copy is missing. Nothing was removed. With the code
                ``TIMEOUT``, some entries may still be there, and you can purge the table again.
        """
        answer = self._client.post(f"{self._path}/purge", {}, replaces=True, timeout_s=timeout_s)
        removed: int = json.loads(answer)["removed"]
        return removed

    def send(self, /, stream: str, **fields: Any) -> dict[str, Any]:
        """Send a tuple to ``UpdateStream``, ``ReadStream`` or ``DeleteStream``, and return the answer."""
        found: dict[str, Any] = self._client.post_json(
            f"{self._path}/streams/{stream}", _exact_json(fields), replaces=True
        )
        return found

    def execute(
        self, operations: Sequence[Mapping[str, Any]], *, idempotency_key: str | None = None
    ) -> list[dict[str, Any]]:
        """Run operations on keys of one partition in one transaction.

        Args:
            operations: objects such as ``{"do": "put", "key": "a", "value": 1}``; see the reference of endpoints.
            idempotency_key: identifies the request, if you send it again yourself. By default it gets a new one.
        """
        headers = {"Idempotency-Key": idempotency_key or secrets.token_hex(12)}
        body = _exact_json({"operations": operations})
        end_s = time.monotonic() + self._client.timeout_s
        first = self._owner(str(operations[0].get("key"))) if operations else ""
        unclear: ProblemError | None = None
        while True:
            try:
                found: list[dict[str, Any]] = self._client.post_json(
                    f"{self._path}/operations", body, replaces=True, headers=headers, first=first
                )
                return [
                    each | {name: each[name] and _decoded(each[name]) for name in ("entry", "before")} for each in found
                ]
            except ProblemError as error:
                if unclear is not None and error.status == 503:
                    raise unclear from error  # the earlier attempt may still count
                # The owner did not answer in time, and another one is chosen now.
                if error.code != "TIMEOUT" or time.monotonic() > end_s:
                    raise
                unclear, first = error, ""

    def _change(self, do: str, key: str, **more: Any) -> dict[str, Any]:
        return self.execute([{"do": do, "key": key, **more}])[0]

    def _owner(self, key: str) -> str:
        """Return the URL of the node that should get a request for a key; empty for any node, which forwards it."""
        age_s, owner = time.monotonic() - self._owners_read_s, self._known_owner(key)
        if age_s > OWNERS_AGE_S or (age_s > MOVED_AGE_S and self._client.avoids(owner)):
            self._read_owners()
            owner = self._known_owner(key)
        return "" if self._client.avoids(owner) else owner

    def _known_owner(self, key: str) -> str:
        return self._owners[crc32(key.encode(errors="replace")) % len(self._owners)] if self._owners else ""

    def _read_owners(self) -> None:
        self._owners_read_s = time.monotonic()
        try:
            urls = {node["_id"]: node["url"].rstrip("/") for node in self._client.get_federated_nodes()}
            self._owners = [urls.get(each["owner"], "") for each in self.partitions()["partitions"]]
        except ProblemError:
            self._owners = ()  # the table does not exist yet, or the node is alone

    def __repr__(self) -> str:
        return f"<KeyedTable {self.name!r} through {self._client.url}>"


class AsyncTables:
    """The keyed tables of a cluster for coroutines. Requests run in threads.

    Args:
        tables: the tables.
    """

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    def __getitem__(self, name: str) -> AsyncKeyedTable:
        """Return a table. No request is sent before the table is used."""
        return AsyncKeyedTable(self._tables[name])

    def __repr__(self) -> str:
        return f"<AsyncTables of {self._tables!r}>"


def _awaited(
    method: Callable[Concatenate[KeyedTable, P], T],
) -> Callable[Concatenate[AsyncKeyedTable, P], Coroutine[Any, Any, T]]:
    """Return a method of `KeyedTable` for coroutines, with its parameters and its documentation."""

    @wraps(method)
    async def awaited(self: AsyncKeyedTable, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.to_thread(method, self._table, *args, **kwargs)

    return awaited


class AsyncKeyedTable:
    """One keyed table for coroutines, with the methods of `KeyedTable`.

    Args:
        table: the table.
    """

    def __init__(self, table: KeyedTable) -> None:
        self._table = table

    get = _awaited(KeyedTable.get)
    entry = _awaited(KeyedTable.entry)
    put = _awaited(KeyedTable.put)
    insert = _awaited(KeyedTable.insert)
    update = _awaited(KeyedTable.update)
    remove = _awaited(KeyedTable.remove)
    remove_if = _awaited(KeyedTable.remove_if)
    swap = _awaited(KeyedTable.swap)
    add = _awaited(KeyedTable.add)
    expire = _awaited(KeyedTable.expire)
    tag = _awaited(KeyedTable.tag)
    keys = _awaited(KeyedTable.keys)
    partitions = _awaited(KeyedTable.partitions)
    conflicts = _awaited(KeyedTable.conflicts)
    restore = _awaited(KeyedTable.restore)
    purge = _awaited(KeyedTable.purge)
    send = _awaited(KeyedTable.send)
    execute = _awaited(KeyedTable.execute)

    def __repr__(self) -> str:
        return f"<AsyncKeyedTable of {self._table!r}>"


def _exact_json(body: object) -> bytes:
    """Return a body as JSON. Decimals are numbers with all their digits, as in values that were read."""
    return write(_prepared(body)).encode(errors="surrogatepass")


def _prepared(value: object) -> object:
    """Return a value whose parts all have a form in JSON."""
    if isinstance(value, Mapping):
        return {name if isinstance(name, str) else json.dumps(name): _prepared(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [_prepared(each) for each in value]
    return value if value is None or isinstance(value, str | bool | int | float | Decimal) else plain(value)


def _encoded(value: Any) -> dict[str, Any]:
    """Return a value with its encoding, as a request has it."""
    if isinstance(value, bytes | bytearray | memoryview):
        return {"value": b64encode(value).decode(), "encoding": "base64"}
    return {"value": value}


def _decoded(entry: Mapping[str, Any]) -> dict[str, Any]:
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
        options["tags"] = list(tags)
    return options
