"""A small cube of sales with aggregates."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from app_framework.database import Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery

TABLES = [
    Table("sales", columns={"id": "bigint", "item": "text", "shop": "bigint", "n": "bigint", "price": "decimal(9,2)"}),
    Table("shop", columns={"id": "bigint", "city": "text"}, key="id"),
]
SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={"Item": ["item"], "Shop": [{"city": "shop.city"}, "shop"], "Size": {"levels": {"big": "n > 3"}}},
    measures={
        "lines": {"count": "*"},
        "total": {"sum": "n"},
        "price": {"avg": "price"},
        "cheapest": {"min": "price"},
        "shops": {"count_distinct": "shop"},
        "items": {"count_distinct": "item"},
        "middle": {"median": "n"},
        "share": {"share": "total", "hierarchy": "Shop"},
        "per_shop": {"per": ["shop"], "aggregate": "max", "of": "total"},
    },
)


def sale(i: int, item: str | None = None) -> dict[str, object]:
    return {"id": i, "item": item or "abc"[i % 3], "shop": i % 5, "n": i % 7, "price": f"{i % 11}.25"}


def explained(cube: Cube, query: CubeQuery) -> str:
    """Return the last step of the plan: what is read."""
    return str(asyncio.run(cube.explain(query))["plan"]).splitlines()[-1].strip()


def scan(cube: Cube, *measures: str, levels: Sequence[str] = (), **more: object) -> str:
    return explained(cube, CubeQuery(measures=[*measures], levels=[*levels], **more))  # type: ignore[arg-type]
