"""The orders of a shop, as a star and as one wide table. Members are uneven, and their names have ordinary lengths."""

from __future__ import annotations

import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import duckdb
import pyarrow as pa

from benchmarks.facts import Ground

Layout = Literal["star", "wide"]
LAYOUTS: Mapping[Layout, str] = {"star": "a star", "wide": "one wide table"}
FORMULA = 1
"""Counts up with every change of the data, so that older files are not taken for it."""

YEARS = [2022, 2023, 2024, 2025]
REGIONS = ["North America", "Western Europe", "Eastern Europe", "South East Asia"]
SEGMENTS = ["Households", "Large companies", "Freelancers", "Schools and offices", "Resellers"]
CHANNELS = ["Web shop", "Retail store", "Marketplace", "Telephone"]
MEMBERS: Mapping[str, Sequence[object]] = {
    "year": YEARS,
    "category": [f"Category {number}" for number in range(10)],
    "region": REGIONS,
    "country": [f"Country number {number:02}" for number in range(18)],
    "segment": SEGMENTS,
    "channel": CHANNELS,
}
"""The levels by which users filter."""

KEYS = {"products": "product_id", "stores": "store_id", "customers": "customer_id"}
TABLE_OF = {
    **dict.fromkeys(["category", "subcategory", "product", "brand"], "products"),
    **dict.fromkeys(["region", "country", "city"], "stores"),
    "segment": "customers",
}
"""The levels that the star has outside of its orders."""

DIMENSION_TABLES = {
    "products": """
        SELECT i::INT AS product_id, printf('Article number %05d', i) AS product,
          printf('Subcategory %02d', i % 60) AS subcategory, printf('Category %d', i % 10) AS category,
          printf('Brand %03d', hash(i, 1) % 120) AS brand
        FROM range(8000) AS numbers(i)""",
    "stores": f"""
        SELECT i::INT AS store_id, printf('City number %03d', i % 144) AS city,
          printf('Country number %02d', i % 18) AS country, {REGIONS}[i % 18 % 4 + 1] AS region
        FROM range(400) AS numbers(i)""",
    "customers": f"""
        SELECT i::INT AS customer_id, {SEGMENTS}[(hash(i, 2) % 5)::INT + 1] AS segment
        FROM range(150000) AS numbers(i)""",
}
MEASURES = {
    "orders": {"count": "*"},
    "units": {"sum": "quantity"},
    "revenue": {"sum": "amount"},
    "costs": {"sum": "cost"},
    "basket": {"avg": "amount"},
    "margin": {"formula": "(revenue - costs) / revenue"},
    "buyers": {"count_distinct": "customer_id"},
}


@dataclass(frozen=True, slots=True)
class Shop:
    """The Parquet files of one layout, by the names of their tables."""

    layout: Layout
    rows: int
    files: Mapping[str, Path]

    @classmethod
    def generate(cls, ground: Ground, layout: Layout, *, times: int = 1) -> Shop:
        """Return a shop with half as many orders as other fact tables have rows, or some times that many."""
        rows = ground.rows // 2 * times
        folder = ground.cache / f"shop-{layout}-{rows}-{FORMULA}"
        tables = {"orders": _write_orders(layout, 0, rows, rows), **(DIMENSION_TABLES if layout == "star" else {})}
        if not folder.exists():
            ground.cache.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=ground.cache) as unfinished, duckdb.connect() as connection:
                (files := Path(unfinished, "files")).mkdir()
                for name, sql in tables.items():
                    connection.sql(sql).write_parquet(str(files / f"{name}.parquet"))
                files.rename(folder)
        return cls(layout, rows, {name: folder / f"{name}.parquet" for name in tables})

    def generate_orders(self, count: int) -> pa.Table:
        """Return the orders that follow those of the files."""
        with duckdb.connect() as connection:
            return connection.sql(_write_orders(self.layout, self.rows, self.rows + count, self.rows)).to_arrow_table()

    def list_joined(self, levels: Sequence[str]) -> list[str]:
        """Return the tables beside the orders that have some levels."""
        return [table for table in KEYS if table in self.files and table in map(TABLE_OF.get, levels)]

    def define_model(self, cubes: Sequence[str], options: Mapping[str, object]) -> dict[str, object]:
        """Return the configuration of a node with equal cubes, which have some options beside their model."""

        def locate(*levels: str) -> list[str]:
            return [".".join([*self.list_joined([level]), level]) for level in levels]

        dimensions = {
            "Date": {"date": "day", "levels": ["year", "month", "day"]},
            "Product": locate("category", "subcategory", "product"),
            "Store": locate("region", "country", "city"),
            **{level.title(): locate(level) for level in ("brand", "segment", "channel", "payment")},
            "Customer": ["customer_id"],
        }
        tables = {
            name: {"source": {"parquet": str(file)}, "key": [KEYS[name]] if name in KEYS else []}
            for name, file in self.files.items()
        }
        references = [f"orders.{key} -> {table}.{key}" for table, key in KEYS.items() if table in tables]
        cube = {"dimensions": dimensions, "measures": MEASURES, **options}
        return {
            "database": {"tables": tables, "references": references},
            "schemas": {"Shop": {"base": "orders", "cubes": dict.fromkeys(cubes, cube)}},
        }


def _write_orders(layout: Layout, first: int, end: int, rows: int) -> str:
    """Write the query for a range of orders, in the order of their days. `rows` of them fill four years."""

    def draw(count: int, series: int, skew: float) -> str:
        return f"floor({count} * pow(hash(i, {series}) % 999983 / 999983, {skew}))::INT"

    orders = f"""
        SELECT DATE '{YEARS[0]}-01-01' + (i * 1461 // {rows})::INT AS day,
          {draw(8000, 3, 2)} AS product_id, {draw(400, 4, 1.5)} AS store_id, {draw(150_000, 5, 1.5)} AS customer_id,
          {CHANNELS}[{draw(len(CHANNELS), 6, 1.5)} + 1] AS channel,
          ['Credit card', 'Bank transfer', 'Cash', 'Gift voucher', NULL][{draw(5, 7, 1.5)} + 1] AS payment,
          (hash(i, 8) % 9 + 1)::BIGINT AS quantity,
          (hash(i, 9) % 50000 + 100) / 100 AS amount, (hash(i, 10) % 30000 + 50) / 100 AS cost
        FROM range({first}, {end}) AS numbers(i)"""
    joins = " ".join(f"JOIN ({DIMENSION_TABLES[table]}) USING ({key})" for table, key in KEYS.items())
    return orders if layout == "star" else f"FROM ({orders}) {joins} ORDER BY day"
