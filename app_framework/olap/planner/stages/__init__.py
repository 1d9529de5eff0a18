"""The tables in which the measures of a plan are computed, as a chain of which each adds columns to the one before.

`cells` are aggregated once for all filters and totals. A measure that reads neighbouring cells becomes a window over
the cells of its grouping. A measure that reads another grouping, fewer rows or finer cells becomes a join on the
members, where null equals null. Measures that read the same cell share it.

Start reading at `writer.py`.
"""
