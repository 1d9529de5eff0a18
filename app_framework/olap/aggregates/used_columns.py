"""The columns that an aggregate reads. Rows that change only in other columns leave it as it is."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from app_framework.olap.aggregates.aggregate import AggregateShape, groups_of_rows

if TYPE_CHECKING:
    from app_framework.olap.model.dimension import JoinTree

_NAME = r'[\w$\x80-\U0010ffff]+|(?:"[^"]*")+'
_TEXT_OR_NAME = re.compile(rf"'[^']*'|(?:({_NAME})\.)?({_NAME})")


def find_used_columns(shape: AggregateShape, tree: JoinTree) -> dict[str, list[str]]:
    """Return the columns of each table that may decide the groups of a shape, at least one.

    They are taken from the statement, so that those of joins, trees, sort keys and witnesses cannot be missed. A name
    without the alias of a join counts for every table.
    """
    joins = [tree.joins[()], *tree.needed(shape.joins)]
    tables = {join.alias.casefold(): join.table.name for join in joins}
    used: set[tuple[str | None, str]] = set()
    for parts in _TEXT_OR_NAME.findall(groups_of_rows(shape, tree)):
        alias, name = map(_fold, parts)
        used |= {(tables[alias], name)} if alias in tables else {(None, alias), (None, name)}
    return {
        table.name: [name for name in table.columns if {(None, name.casefold()), (table.name, name.casefold())} & used]
        or [*table.columns][:1]
        for table in (join.table for join in joins)
    }


def _fold(name: str) -> str:
    return (name[1:-1].replace('""', '"') if name.startswith('"') else name).casefold()
