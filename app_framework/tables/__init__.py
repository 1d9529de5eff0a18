"""Keyed tables: values by key that every node serves, and that are divided among the nodes by key.

async def count(tables: KeyedTables) -> None:
    await tables.execute("entries", [{"do": "add", "key": "visits", "value": 1}])
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.tables.keyed_tables import KeyedTables as KeyedTables
    from app_framework.tables.record import TableSettings as TableSettings

lazy_exports(
    globals(), {"app_framework.tables.keyed_tables": ["KeyedTables"], "app_framework.tables.record": ["TableSettings"]}
)
