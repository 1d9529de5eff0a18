"""Comparison of the results of a cube with naive statements over its rows.

report = verify(cube, seed=1, seconds=10)
assert report.difference is None, report
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
