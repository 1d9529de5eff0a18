"""Finds for the planner the levels that show the columns that divide the rows of a placed table. It is pure."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import product
from math import prod
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.query import In

if TYPE_CHECKING:
    from app_framework.distribution.model.published_model import PublishedModel
    from app_framework.distribution.querying.routing import NamedFilter
    from app_framework.olap.model.cube_model import CubeModel

HASHED_MAX = 100
"""The most combinations of members whose parts are computed. More of them are in nearly all parts anyway."""
_HASHED_TYPES = {"integer": int, "text": str}


class Division:
    """The levels of a cube whose members are the values of a column in `by` or in the key."""

    def __init__(self, model: CubeModel) -> None:
        table = model.joins.base
        alias = quote(model.joins.joins[()].alias)
        assert table.parts is not None
        self._table = table
        self._parts = table.parts
        # In a time zone, two moments may be one member.
        names = [column for column in (*table.parts.by, *table.key) if table.columns[column].type.family != "zoned"]
        by_sql = {f"{alias}.{quote(name)}": name for name in names}
        levels = [level for level in model.levels if level.sql in by_sql]
        self._columns = {level.full_name: by_sql[level.sql] for level in levels}
        self._texts = {level.full_name: level.expression.text for level in levels}

    def describes(self, published_model: PublishedModel) -> bool:
        """Return whether these levels show the same columns in the model of another node."""
        return all(
            published_model.levels[name].text == text
            for name, text in self._texts.items()
            if name in published_model.levels
        )

    def has_whole_cells(self, levels: Iterable[str]) -> bool:
        """Return whether all rows with the same members of some levels are in one part."""
        shown = {self._columns.get(level) for level in levels}
        return any(columns and shown.issuperset(columns) for columns in (self._parts.by, self._table.key))

    def select_parts(self, where: Iterable[NamedFilter]) -> list[int] | None:
        """Return the parts that can have rows which pass some conditions; None if any part can."""
        listed = {}
        for condition in where:
            if (name := self._columns.get(condition.name, "")) in self._parts.by and isinstance(condition.filter, In):
                kind = _HASHED_TYPES.get(self._table.columns[name].type.family)
                if all(member is None or type(member) is kind for member in condition.filter.members):
                    listed[name] = condition.filter.members
        if not listed or listed.keys() != {*self._parts.by} or prod(map(len, listed.values())) > HASHED_MAX:
            return None
        rows = (dict(zip(listed, values, strict=True)) for values in product(*listed.values()))
        return sorted({*map(self._parts.find_part, rows)})
