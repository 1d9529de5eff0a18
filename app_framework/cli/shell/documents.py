"""The commands of `af shell` for the documents of a database.

>>> query_of(["Users", "Age>=18", "City=Rome", "order=-Age"])
{'collection': 'Users', 'order': ['-Age'], 'where': {'Age': {'from': 18}, 'City': ['Rome']}}
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework._internal.text.json_text import parse, write
from app_framework.cli.failures import CommandError
from app_framework.cli.output import table
from app_framework.cli.query_words import combined
from app_framework.client.documents.access import document_path

if TYPE_CHECKING:
    from app_framework.client import Client

Lines = Iterator[str]

_CONDITION = re.compile(r"(?P<name>[^=!<>]+)(?P<sign>!=|>=|<=|=)(?P<value>.*)", re.DOTALL)
_LISTS = ("order", "fields")
_NUMBERS = ("limit", "offset")
_TEXTS = ("search", "cursor")


class Documents:
    """Reads and writes documents for the shell.

    Args:
        client: sends the requests.
        database: the name of the database.
        json: whether to print responses as JSON.
    """

    def __init__(self, client: Client, database: str, *, json: bool) -> None:
        self._client = client
        self._path = f"/databases/{quote(database)}"
        self._json = json

    def put(self, given: Sequence[str]) -> Lines:
        """Create a document."""
        return self._written(self._client.send("POST", self._at(given[0]), given[1]))

    def get(self, given: Sequence[str]) -> Lines:
        """Print a document with all digits of its numbers."""
        yield self._client.send("GET", self._at(given[0]))

    def update(self, given: Sequence[str]) -> Lines:
        """Create or replace a document."""
        return self._written(self._client.send("PUT", self._at(given[0]), given[1], replaces=True))

    def replace(self, given: Sequence[str]) -> Lines:
        """Replace a document that must have a change vector."""
        id_, vector, text = given
        headers = {"If-Match": f'"{vector}"'}
        return self._written(self._client.send("PUT", self._at(id_), text, headers=headers))

    def remove(self, given: Sequence[str]) -> Lines:
        """Delete a document."""
        return self._written(self._client.send("DELETE", self._at(given[0]), replaces=True))

    def query(self, given: Sequence[str]) -> Lines:
        """Print the documents that fulfil conditions, one in a line."""
        response = parse(self._client.send("POST", f"{self._path}/query", write(query_of(given)), replaces=True))
        if self._json:
            yield write(response)
            return
        yield from map(write, response["results"])
        if response.get("cursor"):
            yield f"… and more: add cursor={response['cursor']}"

    def conflicts(self, _: Sequence[str]) -> Lines:
        """Print the documents that were changed on several nodes at the same time."""
        conflicts: list[Any] = []
        after = ""
        while page := parse(self._client.send("GET", f"{self._path}/conflicts?after={quote(after, safe='')}")):
            conflicts += page
            after = page[-1]["id"]
        if self._json:
            yield write(conflicts)
            return
        rows = [
            [found["id"], version["node"] or "", version["changeVector"], write(version["document"])]
            for found in conflicts
            for version in found["versions"]
        ]
        yield table(("DOCUMENT", "NODE", "CHANGE VECTOR", "CONTENT"), rows) if rows else "no conflicts"

    def _at(self, id_: str) -> str:
        return f"{self._path}{document_path(id_)}"

    def _written(self, response: str) -> Lines:
        document = parse(response)
        yield response if self._json else f"{document['@id']}  {document['@change-vector']}"


def query_of(given: Sequence[str]) -> dict[str, Any]:
    """Return the query for the words of a line: a collection, conditions, and options such as ``order=-Age``.

    A field with the name of an option is written ``where.limit=5``.

    Raises:
        CommandError: a word is none of them, or the conditions of a field cannot be combined.
    """
    query: dict[str, Any] = {}
    where: dict[str, Any] = {}
    for word in given:
        found = _CONDITION.fullmatch(word)
        if found is None:
            if "collection" in query:
                raise CommandError(f"{word!r} is not a condition.", 'Write FIELD=VALUE, or "FIELD>=VALUE" in quotes.')
            query["collection"] = word
            continue
        name = found["name"]
        sign = found["sign"]
        value = found["value"]
        if sign == "=" and name in _LISTS:
            query[name] = value.split(",")
        elif sign == "=" and name in _NUMBERS:
            query[name] = _value(value)
        elif sign == "=" and name in _TEXTS:
            query[name] = value
        else:
            field = name.removeprefix("where.")
            # A text that looks like a number stands for both.
            members = [value] if _value(value) == value else [value, _value(value)]
            where[field] = combined(f"The conditions of {field!r}", where.get(field), sign, members)
    return query | ({"where": where} if where else {})


def _value(text: str) -> Any:
    """Return a JSON number, true, false or null as such, and everything else as text."""
    try:
        value = parse(text)
    except ValueError:
        return text
    return text if isinstance(value, str | dict | list) else value
