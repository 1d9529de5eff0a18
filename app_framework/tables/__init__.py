"""Keyed tables: values by key that every node serves, and that are divided among the nodes by key.

async def count(tables: KeyedTables) -> None:
    await tables.execute("entries", [{"do": "add", "key": "visits", "value": 1}])
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
