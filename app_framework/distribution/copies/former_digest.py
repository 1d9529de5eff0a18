"""The digest that release 0.10 computes for a model, so that equal models look equal during an upgrade.

That release compares only this digest, which includes its version and the names of the fields of calculations.
"""

from __future__ import annotations

from typing import Any

from app_framework.olap.model.calculation import Cumulative, ExtremeMember, Per, Siblings, Unfiltered
from app_framework.olap.model.cube_model import CubeModel, digest_model, list_compared

_RELEASE = "0.10.0"
_FIELDS: dict[type, str] = {
    Cumulative: "of level aggregation window partition above ignored coarser merged kept with_empty is_over_cells",
    ExtremeMember: "of level largest applications reach",
    Per: "of levels aggregation applications reach fractions decided",
    Siblings: "of hierarchy aggregation exclude_self window",
    Unfiltered: "of walk along without instead holding applications rivals kept with_rows",
}
"""The fields of the classes that have changed since."""
_PRESENT_NAMES = {"reach": "look_back", "rivals": "compared"}


def digest_former_model(model: CubeModel, *more: object) -> str:
    """Return what `digest_model` of release 0.10 returns for the same configuration."""
    return digest_model(model, *more, release=_RELEASE, list_fields=_list_former_fields)


def _list_former_fields(part: Any) -> list[tuple[str, object]]:
    if type(part) not in _FIELDS:
        return list_compared(part)
    return [(name, getattr(part, _PRESENT_NAMES.get(name, name))) for name in _FIELDS[type(part)].split()]
