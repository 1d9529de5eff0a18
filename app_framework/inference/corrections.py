"""Corrections of an inferred cube: another caption for a field, a hidden field, or another aggregation.

Names stay, so that links, saved views and formulas keep working.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from app_framework.errors import UserError
from app_framework.inference.model import InferredCube, Path, lead_with_amount

REASON = "corrected in the Studio"


class CorrectionError(UserError):
    """Raised when a cube cannot be corrected in some way."""

    code = "INVALID_REQUEST"


@dataclass(frozen=True, slots=True)
class FieldSettings:
    """The settings of a measure, a level, a date or a tree that a user can correct."""

    caption: str
    visible: bool = True
    aggregation: str | None = None  # sum, avg or closing; None if the field has no choice
    level: str | None = None  # the date of a closing balance
    per: str | None = None  # the level whose members have a last day each


def list_fields(cube: InferredCube) -> dict[Path, FieldSettings]:
    """Return the fields of a cube as it was inferred, by their places in its document."""
    fields = {}
    for path, body in _walk_fields(cube):
        settings = FieldSettings(body.get("caption", path[-1]), body.get("visible", True), _find_aggregation(body))
        if path[-1] in cube.balances and body.get("closing") in cube.parts:
            settings = replace(settings, aggregation="closing", level=body["level"], per=body.get("per", [None])[0])
        fields[path] = settings
    return fields


def correct_cube(inferred: InferredCube, fields: Mapping[Path, FieldSettings]) -> InferredCube:
    """Return a cube with the settings of each of its fields.

    Raises:
        CorrectionError: the settings do not fit the fields or each other.
    """
    cube = deepcopy(inferred)
    before = list_fields(inferred)
    for path, body in [*_walk_fields(cube)]:
        wanted = fields[path]
        if wanted == before[path]:
            continue
        _check(path, before[path], fields)
        if wanted.caption != before[path].caption:
            body["caption"] = wanted.caption
            _rename_headings(cube, path, before[path].caption, wanted.caption)
        if replace(before[path], caption=wanted.caption, visible=wanted.visible) != wanted:
            body = _change_aggregation(cube, path[-1], str(before[path].aggregation), wanted)  # noqa: PLW2901
            cube.reasons[path] = REASON
        if not wanted.visible or not before[path].visible:
            for hierarchy in list_hierarchies(body).values():
                hierarchy["visible"] = wanted.visible
    if not any(field.visible for path, field in fields.items() if path[0] == "measures"):
        raise CorrectionError("At least one measure must stay visible.")
    # Pages begin with the first date, which should not be a hidden one.
    hidden = {path for path, field in fields.items() if not field.visible}
    dimensions = dict(sorted(cube.dimensions.items(), key=lambda item: ("dimensions", item[0]) in hidden))
    return lead_with_amount(replace(cube, dimensions=dimensions))


def _find_aggregation(body: Mapping[str, Any]) -> str | None:
    """Return the aggregation of a plain sum or mean. Another one would drop the further settings of other measures."""
    kinds = body.keys() - {"caption", "format", "visible"}
    return kinds.pop() if kinds in ({"sum"}, {"avg"}) else None


def _walk_fields(cube: InferredCube) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the declaration of each field with its place. A date and a tree are one field each."""
    yield from ((("measures", name), body) for name, body in cube.measures.items() if name not in cube.parts)
    aliased = {name for names in cube.aliases.values() for name in names}
    for name, dimension in cube.dimensions.items():
        hierarchies = list_hierarchies(dimension).values()
        if any("date" in hierarchy or "tree" in hierarchy for hierarchy in hierarchies):
            yield ("dimensions", name), dimension
        else:
            yield from (
                (("dimensions", name, key), body)
                for hierarchy in hierarchies
                for key, body in hierarchy["levels"].items()
                if body.get("visible", True) or key not in aliased  # other fields stand for the column of such a level
            )


def list_hierarchies(body: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the hierarchies of a dimension by name, or else the declaration itself."""
    return dict(body.get("hierarchies", {"": body}))


def _check(path: Path, before: FieldSettings, fields: Mapping[Path, FieldSettings]) -> None:
    wanted = fields[path]
    if (before.aggregation is None) != (wanted.aggregation is None):
        raise CorrectionError(f"The aggregation of {before.caption!r} cannot be changed.")
    if wanted.aggregation == "closing" and wanted.level is None:
        raise CorrectionError(f"The closing balance {wanted.caption!r} needs a date as its `level`.")
    if wanted.aggregation != "closing" and (wanted.level, wanted.per) != (None, None):
        raise CorrectionError("Only a closing balance has `level` and `per`.")
    others = {field.caption.casefold() for place, field in fields.items() if place != path and field.visible}
    if wanted.visible and wanted.caption != before.caption and wanted.caption.casefold() in others:
        raise CorrectionError(f"The name {wanted.caption!r} is already in use.")


def _rename_headings(cube: InferredCube, path: Path, before: str, after: str) -> None:
    """Rename the dimension and the hierarchies that are named after a field."""
    if path[0] == "dimensions":
        dimension = cube.dimensions[path[1]]
        for name, body in [(path[1], dimension), *list_hierarchies(dimension).items()]:
            if (shown := body.get("caption", name)) in (before, f"{before} by month"):
                body["caption"] = after + shown.removeprefix(before)


def _change_aggregation(cube: InferredCube, name: str, before: str, wanted: FieldSettings) -> dict[str, Any]:
    """Give a measure another aggregation, and return its new declaration."""
    column = cube.balances[name] if before == "closing" else cube.measures[name][before]
    pattern = cube.measures[name].get("format", "")
    body: dict[str, Any] = {str(wanted.aggregation): column}
    if wanted.aggregation == "closing":
        taken = {
            field_name.casefold() for field_name in (*cube.measures, *(level.name for level in cube.definition.levels))
        }
        summed = f"{name}_sum"
        while summed.casefold() in taken:
            summed += "_"
        cube.measures[summed] = {"sum": column, "visible": False}
        body = {"closing": summed, "level": wanted.level, **({"per": [wanted.per]} if wanted.per else {})}
    if wanted.aggregation == "avg" or not pattern.startswith("#"):  # whole numbers have no whole average
        pattern = "#,##0.00"
    cube.measures[name] = body | {"caption": wanted.caption, "format": pattern}
    return cube.measures[name]
