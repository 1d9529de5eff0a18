"""Aggregates: stored groups of rows from which a cube answers most queries without reading the rows.

cube.aggregates.build(cube.aggregates.shape(["origin", "month"])).result()
cube.query_sync(CubeQuery(measures=["flights"], levels=["month"]))     # reads the aggregate

Start reading at `store.py`.
"""

from __future__ import annotations

from app_framework.olap.aggregates.advisor import Advice, Choice
from app_framework.olap.aggregates.aggregate import Aggregate, AggregateShape, covers, requirements_of
from app_framework.olap.aggregates.store import AggregateStore

__all__ = [
    "Advice",
    "Aggregate",
    "AggregateShape",
    "AggregateStore",
    "Choice",
    "covers",
    "requirements_of",
]
