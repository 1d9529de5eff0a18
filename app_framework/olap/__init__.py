"""Cubes: dimensions and measures over the tables of a database, queried with one `CubeQuery` by every client.

cube = Cube.of(CubeDefinition.of("flights", base="flights", dimensions={"Origin": ["origin"]},
                                 measures={"flights": {"count": "*"}}), database)
cube.query_sync(CubeQuery(measures=["flights"], levels=["origin"], totals="grand"))
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
