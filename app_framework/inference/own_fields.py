"""The user's own fields as a part of an inferred cube: formulas and ranges from a page, and definitions from Python."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from itertools import pairwise
from typing import Any, TypeAlias

from app_framework.inference.corrections import CorrectionError
from app_framework.inference.definitions import Definitions, define_fields
from app_framework.inference.model import InferredCube, lead_with_amount
from app_framework.olap.builder.row_formulas import split_formulas

REASON = "added in the Studio"

OwnDefinition: TypeAlias = "PageFormula | NumberRanges | Mapping[str, Any]"


@dataclass(frozen=True, slots=True)
class PageFormula:
    """A measure from a page. It comes before the inferred ones, so that the overview begins with it."""

    body: Mapping[str, str]  # its formula, perhaps with a format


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
        scale = max(-int(bound.normalize().as_tuple().exponent) for bound in (*self.bounds, self.width or Decimal(1)))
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


def add_own_fields(cube: InferredCube, own: Mapping[str, OwnDefinition]) -> tuple[InferredCube, dict[str, str]]:
    """Return a cube with some fields, and the name that each of them has in queries.

    Raises:
        CorrectionError: the cube has no column for one of the ranges, or a field would replace a part of a date.
    """
    cube = define_fields(cube, _list_definitions(own))
    names = {name: name for name in own}
    leading = [name for name, definition in own.items() if isinstance(definition, PageFormula)]
    measures = {name: cube.measures[name] for name in leading} | cube.measures
    dimensions = dict(cube.dimensions)
    reasons = cube.reasons | {("measures", name): REASON for name in leading}
    # Links and views may define ranges under the caption, so the level needs another name.
    taken = {name.casefold() for name in (*measures, *own, *(existing.name for existing in cube.definition.levels))}
    for caption, definition in own.items():
        if not isinstance(definition, NumberRanges):
            continue
        name = re.sub(r"\W+", "_", caption.lower()).strip("_") or "ranges"
        dimension = caption
        while name.casefold() in taken:
            name += "_"
        while dimension.casefold() in map(str.casefold, dimensions):
            dimension += " ranges"
        taken.add(name.casefold())
        level = {"caption": caption, **definition.write_level(_find_column(cube, definition.of, caption))}
        dimensions[dimension] = {"levels": {name: level}}
        reasons["dimensions", dimension] = REASON
        names[caption] = name
    return lead_with_amount(replace(cube, dimensions=dimensions, measures=measures, reasons=reasons)), names


def describe_field(own: OwnDefinition) -> dict[str, object] | None:
    """Return a definition as a link has it; None if it has more than the dialogs of a page can show."""
    if isinstance(own, NumberRanges):
        sizes = {"bounds": [*map(float, own.bounds)]} if own.width is None else {"width": float(own.width)}
        return {"ranges": own.of, **sizes}
    body = own.body if isinstance(own, PageFormula) else own
    return dict(body) if isinstance(body.get("formula"), str) and body.keys() <= {"formula", "format"} else None


def list_owners(own: Mapping[str, OwnDefinition]) -> dict[str, str]:
    """Return the field that each defined name belongs to. A formula has a hidden measure for each aggregation."""
    return {name: part.owner for name, part in split_formulas(_list_definitions(own)).items()}


def _list_definitions(own: Mapping[str, OwnDefinition]) -> Definitions:
    return {
        name: definition.body if isinstance(definition, PageFormula) else definition
        for name, definition in own.items()
        if not isinstance(definition, NumberRanges)
    }


def _list_levels(cube: InferredCube) -> dict[str, Any]:
    hierarchies = (
        hierarchy for one in cube.dimensions.values() for hierarchy in one.get("hierarchies", {"": one}).values()
    )
    return {
        name: level
        for hierarchy in hierarchies
        if "tree" not in hierarchy
        for name, level in hierarchy["levels"].items()
    }


def _find_column(cube: InferredCube, name: str, ranges: str) -> str:
    """Return the expression over the rows that a level or a measure reads."""
    body = _list_levels(cube).get(name) or cube.measures.get(name)
    if isinstance(body, dict):
        for key in ("column", "expression", "sum", "avg"):
            if body and key in body:
                return str(body[key]) if re.fullmatch(r'[\w."]+', body[key]) else f"({body[key]})"
    raise CorrectionError(f"{name!r} has no column of numbers to group into ranges. Edit or delete {ranges!r}.")
