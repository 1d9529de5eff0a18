"""Aggregates: stored groups of rows from which a cube answers most queries without reading the rows.

cube.aggregates.build(cube.aggregates.shape(["origin", "month"])).result()
cube.query_sync(CubeQuery(measures=["flights"], levels=["month"]))     # reads the aggregate

Start reading at `store.py`, and at `ahead.py` for the automatic choice.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.olap.aggregates.advisor import Advice as Advice, Choice as Choice
    from app_framework.olap.aggregates.aggregate import (
        Aggregate as Aggregate,
        AggregateShape as AggregateShape,
        covers as covers,
        requirements_of as requirements_of,
    )
    from app_framework.olap.aggregates.store import AggregateStore as AggregateStore

lazy_exports(
    globals(),
    {
        "app_framework.olap.aggregates.advisor": ["Advice", "Choice"],
        "app_framework.olap.aggregates.aggregate": ["Aggregate", "AggregateShape", "covers", "requirements_of"],
        "app_framework.olap.aggregates.store": ["AggregateStore"],
    },
)
