"""Tasks that send the documents of a database to other systems.

with connect("http://localhost:8080") as client:
    tasks = client.tasks["Shop"]
    tasks.put("offsite", replicate={"to": "https://node1.other.example", "database": "Shop"})
    for task in tasks.list():
        print(task["name"], task["node"], task["lag"], task["reason"])
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework._internal.text.json_text import parse, write

if TYPE_CHECKING:
    from app_framework.client.sender import Sender

Refusals = list[dict[str, Any]]
"""Documents with the responses of the receiver that has refused them."""


class Tasks:
    """The tasks of all document databases, by the name of the database.

    Args:
        client: sends the requests.
    """

    def __init__(self, client: Sender) -> None:
        self._client = client

    def __getitem__(self, database: str) -> TasksOfDatabase:
        """Return the tasks of a database. No request is sent before they are used."""
        return TasksOfDatabase(self._client, database)

    def __repr__(self) -> str:
        return f"<Tasks through {self._client.url}>"


class TasksOfDatabase:
    """The tasks of one database.

    Args:
        client: sends the requests.
        database: the name of the database.
    """

    def __init__(self, client: Sender, database: str) -> None:
        self.database = database
        self._client = client

    def list(self) -> list[dict[str, Any]]:
        """Return every ongoing task, also subscriptions and backups: its node, its lag, and why it waits."""
        found: list[dict[str, Any]] = self._send("GET", "")
        return found

    def get(self, name: str) -> dict[str, Any]:
        """Return the definition of a task, with ``***`` in the place of secrets."""
        found: dict[str, Any] = self._send("GET", name)
        return found

    def put(
        self,
        name: str,
        *,
        replicate: Mapping[str, Any] | None = None,
        webhook: Mapping[str, Any] | None = None,
        table: Mapping[str, Any] | None = None,
        collection: str | None = None,
        where: Mapping[str, Any] | None = None,
        any: Sequence[Mapping[str, Any]] | None = None,  # noqa: A002 (the word of queries)
        node: str | None = None,
    ) -> dict[str, Any]:
        """Create or change a task, and return its definition.

        Args:
            name: letters, digits, ``-`` and ``_``.
            replicate: another database that gets the documents: ``to``, ``database``, and ``token`` if it has users.
            webhook: an address that gets them instead: ``url``, and ``headers`` if it needs some.
            table: a table of the application that gets them instead: ``name``, and ``fields`` by column if they differ.
            collection: the collection; all documents without it.
            where: conditions by field, as in a query.
            any: alternatives, as in a query.
            node: the only node that may do the task.

        Raises:
            ProblemError: if something is invalid.
            UnavailableProblemError: if the cluster has no majority now.
        """
        targets = {"replicate": replicate, "webhook": webhook, "table": table}
        fields = {**targets, "collection": collection, "where": where, "any": any, "node": node}
        return self.put_definition(name, {key: value for key, value in fields.items() if value is not None})

    def put_definition(self, name: str, definition: Mapping[str, Any]) -> dict[str, Any]:
        """Create or change a task like `put`, given its definition as one object."""
        found: dict[str, Any] = self._send("PUT", name, definition)
        return found

    def delete(self, name: str) -> None:
        """Delete a task. What it has sent stays at its destination."""
        self._send("DELETE", name)

    def undelivered(self, name: str) -> Refusals:
        """Return the documents that the receiver of a webhook has refused, with its responses."""
        found: Refusals = self._send("GET", name, last="/undelivered")
        return found

    def send_again(self, name: str, ids: Iterable[str] = ()) -> Refusals:
        """Send refused documents again: some, or all without any id. Returns the list."""
        found: Refusals = self._send("POST", name, {"ids": [*ids]}, last="/undelivered")
        return found

    def _send(self, method: str, name: str, body: object = None, *, last: str = "") -> Any:
        path = f"/databases/{quote(self.database, safe='')}/tasks" + (f"/{quote(name, safe='')}" if name else "")
        text = None if body is None else write(body)
        return parse(self._client.send(method, path + last, text, replaces=True))

    def __repr__(self) -> str:
        return f"<TasksOfDatabase {self.database!r}>"
