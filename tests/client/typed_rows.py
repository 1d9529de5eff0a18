"""A cube and rows with a value of every type."""

from __future__ import annotations

from datetime import UTC, date, datetime
from decimal import Decimal

COLUMNS = {
    "id": "bigint",
    "region": "text",
    "day": "date",
    "seen": "timestamptz",
    "amount": "decimal(20,2)",
    "weight": "double",
}
CUBE = {
    "dimensions": {"Region": ["region"], "Day": ["day"], "Seen": ["seen"], "Amount": ["amount"]},
    "measures": {"revenue": {"sum": "amount"}, "orders": {"count": "*"}, "load": {"sum": "weight"}},
}
ONE = {
    "app": {"name": "a"},
    "tables": {"carts": {"partitions": 4, "purge": True}, "notes": {"partitions": 2, "on-split": "available"}},
    "database": {"tables": {"sales": {"columns": COLUMNS, "key": "id"}}},
    "schemas": {"Shop": {"base": "sales", "cubes": {"sales": CUBE}}},
}
THREE = ONE | {
    "schemas": {"Shop": {"base": "sales", "cubes": {"part": CUBE}}},
    "distribution": {
        "data-cubes": {"part": {"application": "shop"}},
        "query-cubes": {"sales": {"applications": {"shop": {"distributing-levels": ["region"]}}}},
    },
}
DAY, NOON, WIDE = date(2026, 1, 2), datetime(2026, 1, 2, 12, 0, 0, 500, UTC), Decimal("12345678901234567.89")
