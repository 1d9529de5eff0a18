"""A cube with measures over arrays."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from app_framework.olap import (
    CubeDefinition,
)  # fmt: skip

COLUMNS = {"book": "varchar", "trade": "integer", "lots": "integer", "pnl": "double[]", "cash": "decimal(9,2)[]"}
MEASURES: dict[str, Mapping[str, Any]] = {
    "pnl": {"sum": "pnl"},
    "mean_pnl": {"avg": "pnl"},
    "cash": {"sum": "cash"},
    "lots": {"sum": "lots"},
    "risk": {"array_quantile": "pnl", "q": 0.25},
    "all": {"array_sum": "pnl"},
    "mean": {"array_avg": "cash"},
    "worst": {"array_min": "pnl"},
    "best": {"array_max": "cash"},
    "size": {"array_length": "pnl"},
    "last_day": {"array_element": "pnl", "position": -1},
    "times_lots": {"array_scale": "pnl", "by": "lots"},
    "booked": {"per": ["trade"], "aggregate": "sum", "of": "times_lots"},
    "booked_risk": {"formula": "array_quantile(booked, 0.5) - coalesce(worst, 0)"},
    "small": {"filter": "pnl", "where": {"trade": {"to": 2}}},
    "small_risk": {"filter": "risk", "where": {"trade": {"to": 2}}},
    "whole": {"total": "pnl", "hierarchy": "Book"},
    "rest": {"formula": "whole - pnl"},
    "marginal": {"formula": "array_quantile(whole, 0.25) - array_quantile(rest, 0.25)"},
    "part": {"formula": "array_scale(pnl, 2) * pnl / (pnl + whole)"},
    "lowest": {"array_lowest": "pnl", "n": 2},
    "shortfall": {"formula": "array_avg(array_lowest(-pnl, 0.4))"},
}
DEFINITION = CubeDefinition.of(
    "risk", base="trades", dimensions={"Book": ["book"], "Trade": ["trade"]}, measures=MEASURES
)
