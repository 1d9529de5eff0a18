"""Cube rules over the generated cube, each with the rows that it leaves."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

Row = Mapping[str, Any]
RULES: dict[str, tuple[Sequence[Mapping[str, object]], Callable[[Row], bool]]] = {
    "one region": ([{"region": "N"}], lambda row: row["region"] == "N"),
    "some shops": ([{"shop": [1, 4]}], lambda row: row["shop"] in (1, 4)),
    "alternatives": (
        [{"region": "S"}, {"item": "tea", "year": 2024}],
        lambda row: row["region"] == "S" or (row["item"] == "tea" and str(row["day"]).startswith("2024")),
    ),
    "no rows": ([], lambda row: False),
}  # fmt: skip
