"""The model and the seeded rows that every kind of cube in the matrix shows."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random

import pyarrow as pa
import yaml
from pyarrow import parquet

CUBE = """
dimensions:
  Region: [region]
  Time: {date: day, levels: [year, month, date]}
  Clock: {levels: {hour: hour(paid)}}
  Item: {levels: {family: items.family, item: items.name}}
  Size: {levels: {size: {column: size, order: [S, M, L]}}}
  Country: [shops.country]
  Online: [online]
  Account: {tree: accounts, parent: parent, levels: 2, name: title}
measures:
  orders: {count: "*"}
  revenue: {sum: price}
  mean: {avg: weight}
  buyers: {count_distinct: buyer}
  middle: {median: buyer}
  latest: {max: paid}
  basket: {formula: revenue / orders}
  part: {share: revenue, hierarchy: Item}
  drinks: {filter: buyers, where: {family: drink}}
  to_date: {cumulative: revenue, level: date, partition: year}
  negated: {python: "pyarrow.compute:negate", of: [orders], type: bigint}
"""
REGIONS = ["east", "north", "west"]
SHOPS = [{"id": f"shops/{number}", "country": name} for number, name in enumerate(["AT", "NO", "NO", "JP"])]
ACCOUNTS = [(1, None, "Goods"), (2, 1, "Retail"), (3, 1, "Trade"), (4, None, "Gifts"), (5, 4, "Staff")]
NAMES = ["tea", "toast", "Éclair", 'a "b", c', "Zest"]
"""All of them are sold, because users with a cube rule see no members without readable rows."""


def list_items(state):
    """Return the items in a state, each with other families: `old`, `present`, `trial` or `decoy`."""
    turn, families = (
        ["old", "present", "trial", "decoy"].index(state),
        ["drink", f"food {state}", "drink", "gift", None],
    )
    return [{"id": at, "name": name, "family": families[(at + turn) % 5]} for at, name in enumerate(NAMES)]


@dataclass(frozen=True)
class Shop:
    """Writes the files of one seed into a folder."""

    folder: Path
    seed: int

    def draw_orders(self, regions=REGIONS):
        """Return the facts of some regions. Their times lie around a change of the clocks."""
        return [self._draw_order(region, number) for region in regions for number in range(40)]

    def _draw_order(self, region, number):
        draw = Random(f"{self.seed} {region} {number}")
        values = {
            "day": date(2024, 11, 20) + timedelta(7 * draw.randrange(18)),
            "paid": datetime(2025, 3, 29, 22, tzinfo=UTC) + timedelta(minutes=draw.randrange(300)),
            "item": draw.choice([0, 1, 2, 3, 4, 99]),
            "size": draw.choice(["S", "M", "L", "XL"]),
            "shop": f"shops/{draw.randrange(5)}",
            "online": draw.random() < 0.5,
            "account": draw.randint(1, 5),
            "buyer": draw.randrange(25),
            "price": Decimal(draw.randrange(1000, 9999)).scaleb(-2),
            "weight": draw.randrange(-8, 40) / 8,
        }
        nulls = {name: None for name in values if draw.random() < 0.06}
        return {"id": f"{number:02}{region}", "region": region, **values, **nulls}

    def write_table(self, name, rows):
        """Write a file, and return the settings of its table."""
        parquet.write_table(pa.Table.from_pylist(rows), path := self.folder / f"{name}.parquet")
        return {"key": "id", "source": {"parquet": str(path)}}

    def configure(self, *, cube="sales", regions=REGIONS, items="old", has_documents=True):
        """Return the settings of a node. The shops are documents, so that one that does not fit causes a warning."""
        accounts = [dict(zip(("id", "parent", "title"), row, strict=True)) for row in ACCOUNTS]
        documents = {"source": {"documents": "Chain/Shops"}, "columns": {"country": "varchar", "floors": "integer"}}
        tables = {
            "orders": self.write_table("-".join(regions), self.draw_orders(regions)),
            "items": self.write_table(items, list_items(items)),
            "accounts": self.write_table("accounts", accounts),
            "shops": documents if has_documents else self.write_table("shops", SHOPS),
        }
        references = [f"orders.{name} -> {name}s.id" for name in ("item", "account", "shop")]
        return {
            "database": {"tables": tables, "references": references, "versions": {"keep": 50}},
            "schemas": {"Shop": {"base": "orders", "cubes": {cube: yaml.safe_load(CUBE)}}},
            **({"documents": {"databases": {"Chain": {}}}} if has_documents else {}),
        }
