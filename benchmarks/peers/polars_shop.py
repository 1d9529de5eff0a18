"""The shop of the visits in Polars: frames in memory, categorical texts, lazy queries."""

from __future__ import annotations

import polars as pl

from benchmarks.visits.by_hand import Rows, split_filters
from benchmarks.visits.queries import PAGE_ROWS, Pivot
from benchmarks.visits.shop import KEYS, Shop

_DAY = pl.col("day")
_PERIODS = {"year": _DAY.dt.year().alias("year"), "month": _DAY.dt.month().alias("month")}
_PARTS = {
    "orders": pl.len(),
    "units": pl.col("quantity").sum(),
    "revenue": pl.col("amount").sum(),
    "costs": pl.col("cost").sum(),
    "buyers": pl.col("customer_id").n_unique(),
}
_FORMULAS = {
    "basket": pl.col("revenue") / pl.col("orders"),
    "margin": (pl.col("revenue") - pl.col("costs")) / pl.col("revenue"),
}


class PolarsShop:
    """The tables of a shop as frames."""

    def __init__(self, shop: Shop) -> None:
        self._shop = shop
        self._frames = {
            name: pl.read_parquet(file).cast({pl.String: pl.Categorical}).rechunk().lazy()
            for name, file in shop.files.items()
        }

    def answer(self, pivot: Pivot) -> Rows:
        """Return the rows of a query."""
        measures = [_FORMULAS.get(name, pl.col(name)).alias(name) for name in pivot.measures]
        parts = {name: _PARTS[name] for measure in measures for name in measure.meta.root_names()}
        levels = pivot.levels
        rows = self._select_rows(pivot)
        if not levels:
            return rows.select(**parts).select(measures).collect().rows()
        cells = rows.group_by(_PERIODS.get(level, level) for level in levels).agg(**parts)
        cells = cells.cast({pl.Categorical: pl.String})
        if pivot.has_totals:  # Polars has no ROLLUP. Adding up the cells is faster than reading the rows again.
            cells = cells.collect().lazy()
            sums = pl.col(parts).sum()
            totals = [cells.group_by(levels[:depth]).agg(sums) for depth in range(1, len(levels))]
            cells = pl.concat([cells, *totals, cells.select(sums)], how="diagonal_relaxed")
        if pivot.page is None:
            cells = cells.sort(levels)
        else:
            cells = cells.sort("revenue", *levels, descending=[True, False]).slice(pivot.page * PAGE_ROWS, PAGE_ROWS)
        return cells.select(*levels, *measures).fill_nan(None).collect().rows()

    def _select_rows(self, pivot: Pivot) -> pl.LazyFrame:
        rows = self._frames["orders"]
        for table in self._shop.list_joined(pivot.used_levels):
            rows = rows.join(self._frames[table], on=KEYS[table])
        days, members = split_filters(pivot)
        if days:
            rows = rows.filter(_DAY.is_between(*days, closed="left"))
        return rows.filter(**members) if members else rows
