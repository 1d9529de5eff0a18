"""Keeps the log of the written tables in a hidden keyed table."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, override

from app_framework._internal.log_names import SHARED_LOG, LogName, name_log
from app_framework.database.feeding.log_store import ALL_TABLES, LogStore
from app_framework.errors import ServiceUnavailableError
from app_framework.storage.errors import DatabaseExistsError
from app_framework.tables.access.checks import prepare_operation
from app_framework.tables.errors import UnknownTableError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import RESTORING
from app_framework.tables.record import TableSettings

_SETTINGS = TableSettings(copies=3, partitions=1)
"""With one partition, all keys can share a transaction."""


def name_stored_log(table: str) -> LogName:
    """Return the name of the keyed table with a log."""
    return SHARED_LOG if table == ALL_TABLES else name_log(table)


class KeyedLogStore(LogStore):
    """The logs in the keyed tables of a cluster."""

    def __init__(self, tables: KeyedTables) -> None:
        self._tables = tables

    @property
    @override
    def is_alone(self) -> bool:
        return not self._tables.nodes.is_in_cluster

    @override
    async def has_log(self, table: str, *, is_certain: bool = True) -> bool:
        if is_certain:
            with suppress(UnknownTableError):
                await self._tables.find(name_stored_log(table))
        return name_stored_log(table) in self._tables.records

    @override
    async def read(self, table: str, keys: Sequence[str]) -> list[Any]:
        if (name := name_stored_log(table)) not in self._tables.records:
            with suppress(DatabaseExistsError):
                await self._tables.create(name, _SETTINGS)
        restoring, *found = await self._run(table, [{"do": "get", "key": key} for key in (RESTORING, *keys)])
        if restoring["entry"] is not None:
            raise ServiceUnavailableError("its log is being restored")
        return [outcome["entry"] and json.loads(outcome["entry"])["value"] for outcome in found]

    @override
    async def change(self, table: str, operations: Sequence[Mapping[str, Any]]) -> bool:
        return isinstance(await self._run(table, [*map(prepare_operation, operations)]), list)

    @override
    async def list_keys(self, table: str, prefix: str, limit: int) -> list[str]:
        try:
            keys, missing = await self._tables.keys(name_stored_log(table), prefix=prefix, limit=limit, everywhere=True)
        except UnknownTableError:
            return []
        if missing:
            raise ServiceUnavailableError(f"{', '.join(missing)} does not list the keys of its log")
        return [key for key, _ in keys]

    @override
    def count_copies(self, table: str) -> tuple[int, int]:
        record = self._tables.records.get(name_stored_log(table))
        wanted = min(_SETTINGS.copies, len(self._tables.nodes.possible()))
        return len(record.partitions[0].active) if record else 0, wanted

    @override
    def describe_copy(self, table: str) -> str:
        return self._tables.owned.describe_position(name_stored_log(table))

    async def _run(self, table: str, operations: Sequence[Mapping[str, Any]]) -> Any:
        try:
            return await self._tables.run(name_stored_log(table), operations)
        except UnknownTableError:  # it had lost its only copy, and has just made way for its backup
            raise ServiceUnavailableError("its log was deleted") from None
