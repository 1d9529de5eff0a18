"""Limits on the cost of the aggregates of a cube."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AggregateLimits:
    """The limits of the aggregates of one cube.

    Args:
        rows_min: the smallest base table, in rows, for which aggregates are built. If queries add up arrays, each
            element counts as a row.
        share_max: the largest number of groups in one aggregate, as a share of the rows of the base table.
        rows_max: the largest number of groups in all aggregates together.
        questions: after its first aggregates, a cube may build one more for this many queries. After this many
            queries that had to read rows, a node without idle periods builds one, too.
        floor_rows: the number of groups below which a smaller aggregate is not faster, because every statement takes
            some time. Further levels are added to a chosen aggregate up to twice this size.
    """

    rows_min: int = 200_000
    share_max: float = 0.05
    rows_max: int = 1_000_000
    questions: int = 50
    floor_rows: int = 60_000
