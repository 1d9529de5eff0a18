"""Aggregates: stored groups of rows from which a cube answers most queries without reading the rows.

cube.aggregates.build(cube.aggregates.shape(["origin", "month"])).result()
cube.query_sync(CubeQuery(measures=["flights"], levels=["month"]))     # reads the aggregate

Start reading at `store.py`, and at `ahead.py` for the automatic choice.
"""
