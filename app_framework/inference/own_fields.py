"""Measures and ranges that somebody has added on the pivot page, as a part of an inferred cube."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from itertools import pairwise
from typing import Any

from app_framework.errors import UserError
from app_framework.inference.application import InferredApplication
from app_framework.inference.model import InferredCube, lead_with_amount
from app_framework.olap.builder.row_formulas import split_formulas

REASON = "added in the Studio"


class NoRangesError(UserError):
    """Raised when a field cannot be grouped into ranges."""

    code = "INVALID_REQUEST"


@dataclass(frozen=True, slots=True)
class NumberRanges:
    """Ranges of a level, or of the column of a measure. Each ends before the next one begins."""

    of: str
    is_whole: bool  # whether the numbers are integers
    width: Decimal | None = None
    bounds: Sequence[Decimal] = ()  # instead of a width

    def write_level(self, number: str) -> dict[str, object]:
        """Return the level over an expression. Its members are the names that the page shows.

        >>> NumberRanges("age", True, bounds=[Decimal(18), Decimal(65)]).write_level("age")["order"]
        ['< 18', '18 – 64', '≥ 65']
        """  # noqa: RUF002 - ranges have a dash
        scale = max(-int(each.normalize().as_tuple().exponent) for each in (*self.bounds, self.width or Decimal(1)))
        step = int(self.is_whole and scale <= 0)  # whole numbers end with the last one in the range
        if self.width is None:
            names = [f"< {self.bounds[0]}"]
            names += [f"{a} \N{EN DASH} {b - step}" if b - step != a else str(a) for a, b in pairwise(self.bounds)]
            cases = " ".join(
                f"WHEN {number} < {bound} THEN '{name}'" for bound, name in zip(self.bounds, names, strict=True)
            )
            last = f"≥ {self.bounds[-1]}"
            return {"column": f"CASE {cases} WHEN {number} IS NOT NULL THEN '{last}' END", "order": [*names, last]}
        kind = f"DECIMAL(38, {scale})" if scale > 0 else "BIGINT"
        lower = f"TRY_CAST(floor(round({number} / {self.width}, 12)) * {self.width} AS {kind})"
        if self.width == step:
            return {"column": lower}
        return {"column": f"{lower} || ' \N{EN DASH} ' || ({lower} + {self.width - step})", "order": {"by": lower}}


def add_own_fields(
    application: InferredApplication, formulas: Mapping[str, dict[str, str]], ranges: Mapping[str, NumberRanges]
) -> InferredApplication:
    """Return an application whose cube also has some formulas, and a dimension for each of some ranges.

    Raises:
        NoRangesError: the cube has no column for one of the ranges.
    """
    cube = application.cube
    measures = {name: dict(part.declaration) for name, part in split_formulas(formulas).items()}
    dimensions, reasons = dict(cube.dimensions), cube.reasons | {("measures", name): REASON for name in formulas}
    # Saved views define their ranges under the caption, so the level needs another name.
    taken = {
        name.casefold()
        for name in (*cube.measures, *measures, *ranges, *(each.name for each in cube.definition.levels))
    }
    for caption, each in ranges.items():
        name, dimension = re.sub(r"\W+", "_", caption.lower()).strip("_") or "ranges", caption
        while name.casefold() in taken:
            name += "_"
        while dimension.casefold() in map(str.casefold, dimensions):
            dimension += " ranges"
        taken.add(name.casefold())
        dimensions[dimension] = {
            "levels": {name: {"caption": caption, **each.write_level(_find_column(cube, each.of))}}
        }
        reasons["dimensions", dimension] = REASON
    extended = replace(cube, dimensions=dimensions, measures={**cube.measures, **measures}, reasons=reasons)
    return replace(application, cube=lead_with_amount(extended))


def _list_levels(cube: InferredCube) -> dict[str, Any]:
    hierarchies = (each for one in cube.dimensions.values() for each in one.get("hierarchies", {"": one}).values())
    return {name: level for each in hierarchies if "tree" not in each for name, level in each["levels"].items()}


def _find_column(cube: InferredCube, name: str) -> str:
    """Return the expression over the rows that a level or a measure reads."""
    body = _list_levels(cube).get(name) or cube.measures.get(name)
    for key in ("column", "expression", "sum", "avg") if isinstance(body, dict) else ():
        if body and key in body:
            return str(body[key]) if re.fullmatch(r'[\w."]+', body[key]) else f"({body[key]})"
    raise NoRangesError(f"{name!r} has no column of numbers to group into ranges.")
