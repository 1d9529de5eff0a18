"""Records that belong to databases, such as their tasks and subscriptions, in the consensus store."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.interface import Entry
from app_framework.cluster.store.records import change_record
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import DatabaseUnavailableError


class DatabaseRecords[R]:
    """Records of one type. The id of a database and a name follow the prefix in their keys.

    Args:
        databases: have the store. It is not used before there is a database.
        prefix: the prefix.
        parse: returns a record from its value and its revision. `to_bytes` of the record returns the value.
    """

    def __init__(self, databases: DocumentDatabases, prefix: str, parse: Callable[[bytes, int], R]) -> None:
        self._databases = databases
        self._prefix = prefix
        self._parse = parse

    def key(self, database: str, name: str = "") -> str:
        """Return the key of a record, or the prefix of all records of a database.

        Raises:
            UnknownDatabaseError: the cluster has no such database.
        """
        return f"{self._prefix}.{self._databases.record(database).id}{name and f'.{name}'}"

    def known(self, database: str) -> list[R]:
        """Return the records of a database by name, as this node last knew them."""
        key = self.key(database)
        return [self._parse(entry.value, entry.revision) for entry in self._databases.store.known(key)]

    async def list_known(self, database: str) -> list[R]:
        """Return `known` for people. After a start without a majority, these are the records of the last run.

        Raises:
            NoQuorumError: this node does not know its cluster yet.
        """
        entries = await self._databases.registry.known_entries(self.key(database))
        return [self._parse(entry.value, entry.revision) for entry in entries]

    def find(self, key: str) -> R | None:
        """Return the record with a key, as this node last knew it."""
        return next((self._parse(entry.value, entry.revision) for entry in self._databases.store.known(key)), None)

    async def get(self, database: str, name: str) -> R | None:
        """Return a record as it is now for the whole cluster; None if there is none.

        Raises:
            NoQuorumError: the cluster cannot decide now.
        """
        (entry,) = await self._databases.store.read([self.key(database, name)])
        return self._parse(entry.value, entry.revision) if entry is not None else None

    async def change[E](self, database: str, name: str, edit: Callable[[R | None], E]) -> E:
        """Change a record as it is now for the whole cluster, and return the new one.

        Args:
            database: the database.
            name: the name of the record.
            edit: returns the changed record, or None to delete it. See `change_record`.

        Raises:
            DatabaseUnavailableError: others change it all the time.
            NoQuorumError: the cluster cannot decide now.
        """

        def edited(entry: Entry | None) -> bytes | None:
            before = self._parse(entry.value, entry.revision) if entry is not None else None
            after: Any = edit(before)
            if entry is not None and after == before:
                return entry.value
            return after.to_bytes() if after is not None else None

        try:
            entry = await change_record(self._databases.store, self.key(database, name), edited, is_linearizable=True)
        except ConflictError:
            raise DatabaseUnavailableError(database, f"{name!r} is being modified concurrently; try again") from None
        return cast("E", self._parse(entry.value, entry.revision) if entry is not None else None)
