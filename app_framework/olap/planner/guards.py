"""The levels that may be computed only for readable rows, because a value of another tenant can make them fail.

An engine tests conditions in any order, and tests those on a joined table before the join. Only CASE has an order.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import cast

from app_framework.olap.model.calendar import TIMES, is_truncation, read_date
from app_framework.olap.model.dimension import AnyOf, JoinTree, Level, Path


@dataclass(frozen=True, slots=True)
class ReceivedRule(AnyOf):
    """The rule of a query cube's user among the conditions of a data cube, whose tables have all rows."""


def can_fail(level: Level, tree: JoinTree) -> bool:
    """Return whether some values may have no member. Only columns and parts of dates certainly have one."""
    if level.derived:
        return level.computed is not None
    if level.type.family == "decimal":  # a column of PostgreSQL may have NaN, which is refused where it is read
        return True
    expression = level.expression
    if expression.tree.get("class", "COLUMN_REF") == "COLUMN_REF":  # the levels of trees have no syntax tree
        return False
    if not (read_date(expression.text) or is_truncation(expression.text)):
        return True
    columns = cast("frozenset[tuple[Path, str]]", expression.names)
    return any(tree.joins[path].table.columns[name].type.family not in TIMES for path, name in columns)
