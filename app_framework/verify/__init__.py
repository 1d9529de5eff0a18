"""Comparison of the results of a cube with naive statements over its rows.

report = verify(cube, seed=1, seconds=10)
assert report.difference is None, report
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.verify.comparison import Difference as Difference
    from app_framework.verify.proof import Proof as Proof, prove as prove
    from app_framework.verify.report import Report as Report
    from app_framework.verify.verification import verify as verify

lazy_exports(
    globals(),
    {
        "app_framework.verify.comparison": ["Difference"],
        "app_framework.verify.proof": ["Proof", "prove"],
        "app_framework.verify.report": ["Report"],
        "app_framework.verify.verification": ["verify"],
    },
)
