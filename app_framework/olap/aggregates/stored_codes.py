"""The codes in the table of an aggregate. Its texts are not compressed, and grouping by them takes three times as long.

The table never changes after it is made. So an ENUM of the texts that it has needs no further proof.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.optimizer.member_codes import read_texts, write_enum

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.olap.model.dimension import Level

CODED_GROUPS_MIN = 5_000
"""The fewest groups of an aggregate for which it is worth turning texts into codes."""


def store_codes(cursor: Cursor, table: str, levels: Iterable[Level], *, adds_codes: bool) -> frozenset[str]:
    """Return the full names of the levels that have codes in the new table of an aggregate.

    Args:
        cursor: has created the table.
        table: its name, as SQL.
        levels: the levels of the aggregate. Those that were grouped by codes have them already.
        adds_codes: whether the other levels with few texts get codes.
    """
    names = [level.full_name for level in levels if level.type.sql == "VARCHAR"]
    if not names:
        return frozenset()
    types = {column[0]: str(column[1]) for column in cursor.rows(f"DESCRIBE {table}")}
    coded = set()
    for name in names:
        if types[name].startswith("ENUM"):
            coded.add(name)
        elif adds_codes and (texts := read_texts(cursor.rows, table, name)):
            cursor.execute(f"ALTER TABLE {table} ALTER {quote(name)} TYPE {write_enum(texts)}")
            coded.add(name)
    return frozenset(coded)
