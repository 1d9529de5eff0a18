"""A shop whose rows change at random, and the results that plain SQL gives over a separate copy of them."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from random import Random
from typing import Any

import duckdb

from app_framework.database import Condition, Delete, Insert, Table

COLUMNS = {
    "sales": {"id": "bigint", "item": "text", "shop": "bigint", "n": "bigint", "price": "decimal(9,2)", "w": "double"},
    "shops": {"id": "int", "city": "text"},
    "cities": {"id": "text", "country": "text"},
    "visits": {"id": "bigint"},
}
TABLES = [Table(name, columns=columns, key="id") for name, columns in COLUMNS.items()]
REFERENCES = ["sales.shop -> shops.id", "shops.city -> cities.id"]
DIMENSIONS: dict[str, Any] = {
    "Item": [{"item": {"column": "item", "order": {"by": "upper(item)"}}}],
    "Place": [{"country": "cities.country"}, {"city": "shops.city"}, "shop"],
}
LEVELS = ["item", "country", "city", "shop"]
_MEASURES = {
    "lines": ({"count": "*"}, "count(*)"),
    "units": ({"sum": "n"}, "sum(n)"),
    "revenue": ({"sum": "price"}, "sum(price)"),
    "mean": ({"avg": "price"}, "avg(price)"),
    "weight": ({"sum": "w"}, "sum(w)"),
    "mean_weight": ({"avg": "w"}, "avg(w)"),
    "least": ({"min": "n"}, "min(n)"),
    "heaviest": ({"max": "w"}, "max(w)"),
    "last_item": ({"max": "item"}, "max(item)"),
    "items": ({"count_distinct": "item"}, "count(DISTINCT item)"),
    "one_price": ({"single_value": "price"}, "CASE WHEN count(DISTINCT price) = 1 THEN min(price) END"),
    "latest": ({"last": "price", "by": "n"}, "last(price ORDER BY n, price) FILTER (n + price IS NOT NULL)"),
    "spread": ({"variance": "n"}, "var_samp(n)"),
}
MEASURES: dict[str, Any] = {name: definition for name, (definition, _) in _MEASURES.items()}


class LiveShop:
    """Makes random changes and queries, and checks results."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self._copy = duckdb.connect(config={"threads": 1})
        for name, columns in COLUMNS.items():
            self._copy.execute(f"CREATE TABLE {name} ({', '.join(map(' '.join, columns.items()))}, PRIMARY KEY (id))")

    def fill(self) -> list[Insert]:
        """Return the first rows. Some sales have no shop yet, and some shops have no sales."""
        sales = self._insert("sales", [self._make_sale(i) for i in range(30)])
        shops = self._insert("shops", [{"id": i, "city": f"city {i % 3}"} for i in (0, 1, 2, 7)])
        return [sales, shops, self._insert("cities", [{"id": "city 0", "country": "A"}])]

    def change(self) -> Insert | Delete:
        """Return the next change."""
        random = self.random
        (kind,) = random.choices(["sale", "delete", "shop", "close", "city", "visit"], [10, 3, 3, 1, 1, 3])
        if kind == "sale":
            return self._insert("sales", [*map(self._make_sale, random.sample(range(45), random.randint(1, 3)))])
        if kind == "shop":
            return self._insert("shops", [{"id": random.randrange(12), "city": f"city {random.randrange(5)}"}])
        if kind == "city":
            return self._insert("cities", [{"id": f"city {random.randrange(6)}", "country": random.choice("AB")}])
        if kind == "visit":
            return self._insert("visits", [{"id": random.randrange(3)}])
        table = "sales" if kind == "delete" else "shops"
        where = random.choice([f"id % 12 = {random.randrange(12)}", "item = 'a'" if kind == "delete" else "id > 8"])
        self._copy.execute(f"DELETE FROM {table} WHERE {where}")
        return Delete(table, Condition(where))

    def replace_sale(self) -> Insert:
        """Return a change of one of the first sales."""
        return self._insert("sales", [self._make_sale(self.random.randrange(30))])

    def replace_rows(self, tables: dict[str, list[dict[str, object]]]) -> None:
        """Forget the changes so far, and go on with other rows."""
        for name, rows in tables.items():
            self._copy.execute(f"DELETE FROM {name}")
            if rows:
                self._insert(name, rows)

    def record(self, version: int) -> None:
        """Remember the present rows as those of a version."""
        joined = "sales LEFT JOIN shops ON shop = shops.id LEFT JOIN cities ON city = cities.id"
        self._copy.execute(f"CREATE OR REPLACE TABLE v{version} AS SELECT sales.*, city, country FROM {joined}")

    def make_query(self) -> dict[str, Any]:
        """Return a random query."""
        return {
            "measures": self.random.sample([*MEASURES], self.random.randint(1, 2)),
            "levels": self.random.choice([[], ["item"], ["country"], ["item", "country"], LEVELS[1:]]),
            "where": self.random.choice([{}, {}, {"item": "b"}, {"city": "city 1"}]),
        }

    def check(self, query: dict[str, Any], version: int, rows: Iterable[Sequence[Any]]) -> None:
        """Compare a result with plain SQL over the rows of its version."""
        columns = ", ".join([*query["levels"], *(_MEASURES[name][1] for name in query["measures"])])
        where = " AND ".join(f"{level} = '{member}'" for level, member in query["where"].items()) or "true"
        expected = self._copy.sql(
            f"SELECT {columns} FROM v{version} WHERE {where} GROUP BY ALL ORDER BY ALL"
        ).fetchall()
        for row, right in zip(rows, expected, strict=True):
            assert all(_is_same(*pair) for pair in zip(row, right, strict=True)), (query, row, right)

    def _make_sale(self, key: int) -> dict[str, object]:
        choice = self.random.choice
        return {
            "id": key,
            "item": choice(["a", "b", "b", "c", None]),
            "shop": choice([0, 0, 1, 1, 2, 3, None, self.random.randrange(12)]),
            "n": choice([None, 1, 1, 2, 9, self.random.randint(-20, 20)]),
            "price": choice([None, "1.25", "1.25", "-3.10"]),
            "w": choice([None, 0.0, 0.1, 0.7, 3.75, 1e-12, choice([0.2, 1e17])]),
        }

    def _insert(self, table: str, rows: list[dict[str, object]]) -> Insert:
        values = ", ".join(f"({', '.join('?' * len(row))})" for row in rows)
        self._copy.execute(f"INSERT OR REPLACE INTO {table} VALUES {values}", [v for row in rows for v in row.values()])
        return Insert(table, rows)


def _is_same(found: Any, right: Any) -> bool:
    if isinstance(found, float) and right is not None:
        return math.isclose(found, right, rel_tol=1e-11)
    return bool(found == right)
