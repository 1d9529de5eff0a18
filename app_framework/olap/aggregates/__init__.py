"""Aggregates: stored groups of rows from which a cube answers most queries without reading the rows.

cube.aggregates.build(cube.aggregates.shape(["origin", "month"])).result()
cube.query_sync(CubeQuery(measures=["flights"], levels=["month"]))     # reads the aggregate

Start reading at `store.py`, and at `ahead.py` for the automatic choice.
"""

from __future__ import annotations

from app_framework._internal.lazy_exports import lazy_exports

with lazy_exports(globals()):
    from app_framework.olap.aggregates.advisor import Advice as Advice, Choice as Choice
    from app_framework.olap.aggregates.aggregate import (
        Aggregate as Aggregate,
        AggregateShape as AggregateShape,
        covers as covers,
        requirements_of as requirements_of,
    )
    from app_framework.olap.aggregates.store import AggregateStore as AggregateStore
