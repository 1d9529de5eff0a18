"""The keyed tables of a remote cluster."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode
from zlib import crc32

from app_framework._internal.text.json_text import parse
from app_framework.client.access.modes import over_http
from app_framework.client.access.tables import TableAccess
from app_framework.client.errors import ProblemError

if TYPE_CHECKING:
    from app_framework.client.sender import Sender

OWNERS_AGE_S = 30.0
"""The time after which the owners of partitions are read again."""
MOVED_AGE_S = 1.0
"""The same while an owner does not respond, because its partitions get another one."""


class HttpTableAccess(TableAccess):
    """Sends the requests for keyed tables through a client, straight to the node that owns a key."""

    def __init__(self, client: Sender) -> None:
        self._client = client
        self._find_owners = lru_cache(maxsize=1_000)(partial(_Owners, client))

    @property
    def place(self) -> str:
        """The URL of the node that gets the next request."""
        return self._client.url

    @property
    def timeout_s(self) -> float:
        """The time limit of the client."""
        return self._client.timeout_s

    @over_http
    def list_tables(self, /) -> list[dict[str, Any]]:
        """Return every table with its settings."""
        return list(self._client.get_json("/tables"))

    @over_http
    def create(self, settings: Mapping[str, Any], /) -> None:
        """Create a table."""
        self._client.post_json("/tables", settings)

    @over_http
    def delete(self, table: str, /) -> None:
        """Delete a table."""
        self._client.send("DELETE", f"{_build_path(table)}?{urlencode({'confirm': table})}")

    @over_http
    def read(self, table: str, key: str, exact: bool, /) -> dict[str, Any] | None:
        """Return an entry, or None."""
        # Dots are escaped, or the keys "." and ".." would be steps of the path.
        path = f"{_build_path(table)}/entries/{quote(key, safe='').replace('.', '%2E')}"
        try:
            if exact:
                return dict(parse(self._client.send("GET", path)))
            return dict(self._client.get_json(path, first=self._find_owners(table).choose(key)))
        except ProblemError as error:
            if error.code != "NOT_FOUND":
                raise
            return None

    @over_http
    def execute(self, table: str, body: bytes, request_id: str, key: str, /) -> list[dict[str, Any]]:
        """Run the operations in a JSON body. The owner of `key`, if one is given, is asked first."""
        path = f"{_build_path(table)}/operations"
        headers = {"Idempotency-Key": request_id}
        first = key and self._find_owners(table).choose(key)
        return list(self._client.post_json(path, body, replaces=True, headers=headers, first=first))

    @over_http
    def list_keys(self, table: str, wanted: Mapping[str, Any], /) -> dict[str, Any]:
        """Return the ``entries`` for a prefix, tag, limit and scope, and the ``missing`` nodes."""
        return dict(self._client.get_json(f"{_build_path(table)}/entries?{urlencode(wanted)}"))

    @over_http
    def describe_partitions(self, table: str, /) -> dict[str, Any]:
        """Return which node has which partition."""
        return dict(self._client.get_json(f"{_build_path(table)}/partitions"))

    @over_http
    def list_conflicts(self, table: str, /) -> list[dict[str, Any]]:
        """Return the entries that are in conflict."""
        return list(self._client.get_json(f"{_build_path(table)}/conflicts"))

    @over_http
    def restore(self, table: str, choice: Mapping[str, Any], /) -> dict[str, Any]:
        """Resolve conflicts."""
        return dict(self._client.post_json(f"{_build_path(table)}/restore", choice, replaces=True))

    @over_http
    def purge(self, table: str, timeout_s: float, /) -> int:
        """Remove all entries, and return their number."""
        response = self._client.post(f"{_build_path(table)}/purge", {}, replaces=True, timeout_s=timeout_s)
        return int(parse(response)["removed"])

    @over_http
    def send(self, table: str, stream: str, body: bytes, /) -> dict[str, Any]:
        """Send the tuple in a JSON body to a stream."""
        return dict(self._client.post_json(f"{_build_path(table)}/streams/{stream}", body, replaces=True))


class _Owners:
    """The URL of the owner of each partition of a table."""

    def __init__(self, client: Sender, table: str) -> None:
        self._client = client
        self._path = f"{_build_path(table)}/partitions"
        self._owners: Sequence[str] = ()
        self._owners_read_s = float("-inf")

    def choose(self, key: str) -> str:
        """Return the URL of the node that should get a request for a key; empty for any node, which forwards it."""
        age_s = time.monotonic() - self._owners_read_s
        owner = self._known_owner(key)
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
            self._owners = [
                urls.get(partition["owner"], "") for partition in self._client.get_json(self._path)["partitions"]
            ]
        except ProblemError:
            self._owners = ()  # the table does not exist yet, or the node is alone


def _build_path(table: str) -> str:
    return f"/tables/{quote(table, safe='')}"
