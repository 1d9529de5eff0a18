"""Definitions of the tasks that send the documents of a database to other systems.

>>> billing = TaskDefinition.parse({"collection": "Orders", "webhook": {"url": "https://billing.example/orders"}})
>>> billing.kind, billing.query.collection, billing.target.urls
('etl', 'Orders', ('https://billing.example/orders',))

This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal
from urllib.parse import urlsplit

from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.tasks.errors import TaskChangeError
from app_framework.errors import near_matches
from app_framework.storage.names import NAME

TaskKind = Literal["replication", "etl"]

HIDDEN = "***"
"""Stands for a secret in responses. In a request, it keeps the present one."""
QUERY_KEYS = ("collection", "where", "any")
SECRETS = ("token", "password")
CHARS_MAX = 32_768
"""The largest definition as text."""
NAME_CHARS_MAX = 1_000
URLS_MAX = 10
URL_CHARS_MAX = 2_000
HEADERS_MAX = 20
SIZE = 100
SIZE_MAX = 1_000
ATTEMPTS = 10
ATTEMPTS_MAX = 1_000
_HEADER = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}\Z")
_OWN_HEADERS = frozenset({"content-type", "content-length", "host", "idempotency-key", "transfer-encoding"})


@dataclass(frozen=True, slots=True)
class ReplicationTarget:
    """A database of another cluster, or another one of the same cluster."""

    urls: tuple[str, ...]  # nodes of that cluster; the next one is used when one does not respond
    database: str
    token: str = field(default="", repr=False)  # a bearer token with the role of a writer
    user: str = ""  # user and password, instead of a token
    password: str = field(default="", repr=False)

    @property
    def place(self) -> object:
        """The destination. A task with another one begins anew."""
        return self.urls, self.database


@dataclass(frozen=True, slots=True)
class WebhookTarget:
    """An address that receives documents by POST."""

    urls: tuple[str, ...]  # the address
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)  # further headers, such as Authorization
    size: int = SIZE  # the largest number of documents in a request
    attempts: int = ATTEMPTS  # the number of errors of the receiver after which documents are quarantined

    @property
    def place(self) -> object:
        """The destination. A task with another one begins anew."""
        return self.urls

    @property
    def shown_url(self) -> str:
        """The address as readers may see it."""
        return shorten_address(self.urls[0])


@dataclass(frozen=True, slots=True)
class TableTarget:
    """A table of the analytic database. Each node that has the table fills its own."""

    table: str
    fields: Mapping[str, str] = field(default_factory=dict)  # see `DocumentSource`
    rows: str = ""  # see `DocumentSource`

    @property
    def place(self) -> object:
        """The destination. A task with another one begins anew."""
        return self


Target = ReplicationTarget | WebhookTarget | TableTarget


@dataclass(frozen=True, slots=True)
class TaskDefinition:
    """Definition of a task: its documents and its destination."""

    target: Target
    query: DocumentQuery  # the documents that it sends
    node: str = ""  # the only node that may do it; empty for any node of the database

    @property
    def kind(self) -> TaskKind:
        """The kind of the task."""
        return "replication" if isinstance(self.target, ReplicationTarget) else "etl"

    @property
    def sends_everything(self) -> bool:
        """Whether all documents belong to it."""
        return self.query == DocumentQuery()

    @staticmethod
    def parse(document: Mapping[str, Any]) -> TaskDefinition:
        """Return the definition that a user wrote.

        Raises:
            TaskChangeError: it is invalid.
            DocumentQueryError: the query is invalid.
        """
        parsers: dict[str, Callable[[Mapping[str, Any]], Target]] = {
            "replicate": _parse_replication,
            "webhook": _parse_webhook,
            "table": _table,
        }
        known = (*parsers, *QUERY_KEYS, "node")
        for name in document:
            if name not in known:
                raise TaskChangeError(str(name), f"a task has no {name!r}", near_matches(str(name), known))
        kinds = [name for name in parsers if name in document]
        if len(kinds) != 1:
            raise TaskChangeError(
                kinds[-1] if kinds else "replicate",
                'a task has "replicate", to send documents to a database, "webhook", to send them to an address, or '
                '"table", to fill a table',
            )
        if len(repr(document)) > CHARS_MAX:
            raise TaskChangeError("where", f"the definition of a task has at most {CHARS_MAX:,} characters")
        content = document[kinds[0]]
        node = document.get("node", "")
        if not isinstance(content, Mapping):
            raise TaskChangeError(kinds[0], f"{kinds[0]} is an object")
        if not isinstance(node, str) or len(node) > 200:
            raise TaskChangeError("node", "node is the name of a node that has the database")
        query = DocumentQuery.parse({key: document[key] for key in QUERY_KEYS if key in document})
        if kinds[0] == "table":
            _check_table_task(query, node)
        return TaskDefinition(parsers[kinds[0]](content), query, node)


def shorten_address(url: str) -> str:
    """Return the scheme and host of an address. Many receivers have their key in the rest.

    >>> shorten_address("https://hooks.example:8443?key=7")
    'https://hooks.example:8443'
    """
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc}"


def hide_secrets(document: Mapping[str, Any], *, shows_address: bool = True) -> dict[str, Any]:
    """Return a definition with `HIDDEN` in the place of secrets.

    >>> hide_secrets({"webhook": {"url": "http://localhost/", "headers": {"Authorization": "Bearer 7"}}})
    {'webhook': {'url': 'http://localhost/', 'headers': {'Authorization': '***'}}}
    """

    def shown(target: Mapping[str, Any]) -> dict[str, Any]:
        found = {key: HIDDEN if key in SECRETS else value for key, value in target.items()}
        if "url" in found and not shows_address:
            found["url"] = shorten_address(found["url"])
        if "headers" in found:
            found["headers"] = dict.fromkeys(found["headers"], HIDDEN)
        return found

    return {key: shown(value) if key in ("replicate", "webhook") else value for key, value in document.items()}


def restore_secrets(document: Mapping[str, Any], former: Mapping[str, Any]) -> dict[str, Any]:
    """Return a definition with the secrets of the former one where it has `HIDDEN`.

    A secret is kept only for the same destination. Otherwise, a changed address would receive it.
    """

    def whole(key: str, target: Any) -> Any:
        before = former.get(key, {})
        places = ("to", "url", "database")
        if not isinstance(target, Mapping) or any(target.get(place) != before.get(place) for place in places):
            return target
        found = {name: before.get(name) if value == HIDDEN else value for name, value in target.items()}
        if isinstance(found.get("headers"), Mapping):
            headers = before.get("headers", {})
            found["headers"] = {
                name: headers.get(name, value) if value == HIDDEN else value for name, value in found["headers"].items()
            }
        return found

    return {key: whole(key, value) if key in ("replicate", "webhook") else value for key, value in document.items()}


def _parse_replication(content: Mapping[str, Any]) -> ReplicationTarget:
    _check_fields(
        "replicate", content, {"to": (str, list), "database": str, "token": str, "user": str, "password": str}
    )
    to = content.get("to", [])
    listed = [to] if isinstance(to, str) else to
    urls = tuple(_url(url, "replicate.to") for url in listed)
    if not 1 <= len(urls) <= URLS_MAX:
        raise TaskChangeError(
            "replicate.to", f"replicate.to has the URLs of 1 to {URLS_MAX} nodes of the other cluster"
        )
    for url in urls:
        if urlsplit(url).path.strip("/") or urlsplit(url).query:
            raise TaskChangeError(
                "replicate.to", f"{url!r} is not the URL of a node, such as https://node1.example:8080"
            )
    database = content.get("database", "")
    if not NAME.match(database):
        raise TaskChangeError("replicate.database", "replicate.database is the name of the database there")
    token, user, password = (_read_secret(content, name) for name in ("token", "user", "password"))
    if (token and user) or bool(user) != bool(password):
        raise TaskChangeError("replicate.token", "replicate has either a token, or user and password")
    return ReplicationTarget(tuple(url.rstrip("/") for url in urls), database, token, user, password)


def _parse_webhook(content: Mapping[str, Any]) -> WebhookTarget:
    _check_fields("webhook", content, {"url": str, "headers": Mapping, "size": int, "attempts": int})
    headers = content.get("headers", {})
    if len(headers) > HEADERS_MAX:
        raise TaskChangeError("webhook.headers", f"webhook.headers has at most {HEADERS_MAX} headers")
    for name, value in headers.items():
        if not _HEADER.match(name) or name.lower() in _OWN_HEADERS:
            raise TaskChangeError("webhook.headers", f"{name!r} cannot be a header of a webhook")
        _check_secret(f"webhook.headers.{name}", value)
    size = content.get("size", SIZE)
    attempts = content.get("attempts", ATTEMPTS)
    for name, number, most in (("size", size, SIZE_MAX), ("attempts", attempts, ATTEMPTS_MAX)):
        if not 1 <= number <= most:
            raise TaskChangeError(f"webhook.{name}", f"webhook.{name} is a number from 1 to {most:,}")
    return WebhookTarget((_url(content.get("url"), "webhook.url"),), dict(headers), size, attempts)


def _table(content: Mapping[str, Any]) -> TableTarget:
    _check_fields("table", content, {"name": str, "fields": Mapping, "rows": str})
    name = content.get("name", "")
    fields = content.get("fields", {})
    rows = content.get("rows", "")
    if not name or len(name) > NAME_CHARS_MAX:
        raise TaskChangeError("table.name", "table.name is the name of a table of the analytic database")
    for column, path in fields.items():
        if not isinstance(path, str) or not path or len(path) > NAME_CHARS_MAX:
            raise TaskChangeError(f"table.fields.{column}", f"table.fields.{column} is the path of a field")
    return TableTarget(name, dict(fields), rows)


def _check_table_task(query: DocumentQuery, node: str) -> None:
    """Refuse what a table that follows documents cannot do.

    Raises:
        TaskChangeError: the task selects only some documents, or names a node.
    """
    if not query.collection:
        raise TaskChangeError("collection", "a table follows one collection; name it with `collection`")
    if query.where or query.any:
        name = "where" if query.where else "any"
        raise TaskChangeError(name, "a table gets the whole collection; filter its rows in queries and cubes")
    if node:
        raise TaskChangeError("node", "each node that has the table fills its own, so the task cannot be pinned")


def _check_fields(
    name: str, content: Mapping[str, Any], fields: Mapping[str, type[Any] | tuple[type[Any], ...]]
) -> None:
    for key, value in content.items():
        if key not in fields:
            raise TaskChangeError(f"{name}.{key}", f"{name} has no {key!r}", near_matches(str(key), fields))
        if not isinstance(value, fields[key]) or isinstance(value, bool):
            raise TaskChangeError(f"{name}.{key}", f"{name}.{key} has a value of another type")


def _url(url: object, where: str) -> str:
    """Return a valid address unchanged."""
    if not isinstance(url, str) or not 1 <= len(url) <= URL_CHARS_MAX or not url.isprintable() or " " in url:
        raise TaskChangeError(where, f"{where} is an address such as https://example.com")
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or parts.fragment:
        raise TaskChangeError(where, f"{url!r} is not an address: it begins with http:// or https:// and a host")
    if parts.username is not None or parts.password is not None:
        raise TaskChangeError(
            where, f"{where} has a password, which lists would show; write it into a field of its own"
        )
    return url


def _read_secret(content: Mapping[str, Any], name: str) -> str:
    text = content.get(name, "")
    _check_secret(f"replicate.{name}", text)
    return str(text)


def _check_secret(where: str, text: object) -> None:
    if (
        not isinstance(text, str)
        or len(text) > URL_CHARS_MAX
        or not text.isascii()
        or (text and not text.isprintable())
    ):
        raise TaskChangeError(where, f"{where} has at most {URL_CHARS_MAX:,} ASCII characters")
    if text == HIDDEN:
        raise TaskChangeError(where, f"{where} is {HIDDEN!r}, which only keeps the secret of the same destination")
