"""References between the tables of several files, and the table whose rows the cube counts."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from math import prod

from app_framework.database.model.quoting import names, quote
from app_framework.database.model.schema import Reference
from app_framework.inference.column_words import singular, split_name
from app_framework.inference.model import ReferredTable, TableRoles
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.roles import Use

FOUND_MIN = 0.5
"""The smallest share of values that a reference finds if the names of its columns agree."""
TEXTS_FOUND_MIN = 0.9
"""The smallest share of texts that it finds if the names differ."""
KEY_COLUMNS_MAX = 3
REFERRED_TABLES_MAX = 12
PATH_LENGTH_MAX = 4
"""The most tables that the cube takes names from, and the most references that lead to one."""

_NO_KEYS = (Use.OMITTED, Use.SUM, Use.MEAN)


@dataclass(frozen=True, slots=True)
class FoundReference:
    """A reference, with the share of the values that it finds."""

    reference: Reference
    found: float | None  # None if the user has declared it

    @property
    def reason(self) -> str:
        """The reason for it."""
        return "declared" if self.found is None else f"{self.found:.0%} of the values are found"


def find_references(
    reader: Reader, tables: Sequence[TableRoles], declared: Sequence[Reference] = ()
) -> list[FoundReference]:
    """Return the declared references, and those that are found between other pairs of tables. They form no circle."""
    given = [FoundReference(each, None) for each in declared]
    joined = {(each.source, each.target) for each in declared}
    found: list[FoundReference] = []
    for source in sorted(tables, key=lambda table: -table.profile.rows):
        for target in tables:
            start, goal = source.profile.name, target.profile.name
            if start != goal and (start, goal) not in joined and not _leads([*given, *found], goal, start):
                found += _between(reader, source, target)
    return [*given, *_named(found)]


def base_table(tables: Sequence[TableRoles], references: Iterable[FoundReference]) -> TableRoles:
    """Return the table from which most others can be reached; the longest of them."""
    known = list(references)

    def reached(table: TableRoles) -> int:
        return sum(_leads(known, table.profile.name, other.profile.name) for other in tables)

    return max(tables, key=lambda table: (reached(table), table.profile.rows))


def referred_tables(
    base: TableRoles, tables: Sequence[TableRoles], references: Sequence[FoundReference]
) -> list[ReferredTable]:
    """Return the tables that the base refers to, the nearest first. One that it refers to itself is no detour."""
    by_name = {table.profile.name: table for table in tables}
    direct = {each.reference.target for each in references if each.reference.source == base.profile.name}
    found: list[ReferredTable] = []
    waiting: list[tuple[str, tuple[str, ...]]] = [(base.profile.name, ())]
    while waiting and len(found) < REFERRED_TABLES_MAX:
        name, path = waiting.pop(0)
        for reference in (each.reference for each in references if each.reference.source == name):
            if len(path) < PATH_LENGTH_MAX and (not path or reference.target not in direct):
                way = (*path, reference.name)
                found.append(ReferredTable(by_name[reference.target], way, reference.target_columns))
                waiting.append((reference.target, way))
    ways = Counter(each.path[-1] for each in found)
    return [replace(each, is_one_of_several=ways[each.path[-1]] > 1) for each in found[:REFERRED_TABLES_MAX]]


def _leads(references: Iterable[FoundReference], start: str, goal: str) -> bool:
    """Return whether references lead from one table to another."""
    known = [each.reference for each in references]
    reached = {start}
    while new := {each.target for each in known if each.source in reached} - reached:
        reached |= new
    return goal in reached and start != goal


def _between(reader: Reader, source: TableRoles, target: TableRoles) -> Iterator[FoundReference]:
    """Yield the references from one table to another: by one column each, or else by several together."""
    keys = [key for key in _keys(target) if key.is_unique]
    is_found = False
    for key in keys:
        for column in _keys(source):
            if (share := _share(reader, source, column, target, key)) is not None:
                is_found = True
                yield _reference(source, (column,), target, (key,), share)
    if not is_found and not keys and source.profile.rows > target.profile.rows:
        yield from _together(reader, source, target)


def _keys(table: TableRoles) -> list[ColumnProfile]:
    """Return the columns that can be on a side of a reference, which cannot write names with quotation marks."""
    return [each.column for each in table.roles.values() if each.role not in _NO_KEYS and '"' not in each.column.name]


def _share(
    reader: Reader, source: TableRoles, column: ColumnProfile, target: TableRoles, key: ColumnProfile
) -> float | None:
    """Return the share of a column's values that a key has, None if it does not refer to the key."""
    agree = _name_agrees(column, key, target.profile.name)
    is_text = column.kind == key.kind == "text" and column.distinct > 2 and not column.is_unique
    may_refer = agree or (is_text and key.distinct >= TEXTS_FOUND_MIN * column.distinct)
    if not may_refer or not column.type.comparable_to(key.type) or column.kind == "date":
        return None
    if column.is_unique and source.profile.rows < target.profile.rows:
        return None  # the smaller table is not the one that refers
    values = f"SELECT DISTINCT {quote(column.name)} AS v FROM {quote(source.profile.name)}"
    known = f"SELECT {quote(key.name)} FROM {quote(target.profile.name)}"
    share = reader.rows(f"SELECT avg(CAST(v IN ({known}) AS INTEGER)) FROM ({values}) WHERE v IS NOT NULL")[0][0]
    return share if isinstance(share, float) and share >= (FOUND_MIN if agree else TEXTS_FOUND_MIN) else None


def _name_agrees(column: ColumnProfile, key: ColumnProfile, target: str) -> bool:
    """Return whether a name is that of the key, of its table, or of both: `id`, `customer`, `customer_id`."""
    name, own, table = "".join(column.words), "".join(key.words), singular("".join(split_name(target)))
    return bool(name) and name in {own, table, table + own, own + table}


def _together(reader: Reader, source: TableRoles, target: TableRoles) -> Iterator[FoundReference]:
    """Yield the reference by the fewest columns with equal names that are unique together in the target."""
    partners = {"".join(column.words): column for column in _keys(source)}
    shared = [key for key in _keys(target) if "".join(key.words) in partners and key.filled == key.rows]
    shared = [key for key in shared if key.type.comparable_to(partners["".join(key.words)].type)]
    for size in range(2, KEY_COLUMNS_MAX + 1):
        for keys in combinations(shared, size):
            if prod(key.distinct for key in keys) < target.profile.rows:
                continue
            chosen = names([key.name for key in keys])
            distinct = f"SELECT count(*) FROM (SELECT DISTINCT {chosen} FROM {quote(target.profile.name)})"
            if reader.rows(distinct)[0][0] == target.profile.rows:
                columns = tuple(partners["".join(key.words)] for key in keys)
                share = _share_together(reader, source, columns, target, keys)
                if share >= FOUND_MIN:
                    yield _reference(source, columns, target, keys, share)
                return


def _share_together(
    reader: Reader,
    source: TableRoles,
    columns: Sequence[ColumnProfile],
    target: TableRoles,
    keys: Sequence[ColumnProfile],
) -> float:
    values = f"SELECT DISTINCT {names([column.name for column in columns])} FROM {quote(source.profile.name)}"
    same = " AND ".join(f"s.{quote(a.name)} = t.{quote(b.name)}" for a, b in zip(columns, keys, strict=True))
    found = f"count(*) FILTER (t.{quote(keys[0].name)} IS NOT NULL) / count(*)"
    share = reader.rows(f"SELECT {found} FROM ({values}) s LEFT JOIN {quote(target.profile.name)} t ON {same}")[0][0]
    return share if isinstance(share, float) else 0.0


def _reference(
    source: TableRoles,
    columns: Sequence[ColumnProfile],
    target: TableRoles,
    keys: Sequence[ColumnProfile],
    share: float,
) -> FoundReference:
    own, others = (tuple(column.name for column in side) for side in (columns, keys))
    name = target.profile.name
    return FoundReference(Reference(source.profile.name, own, name, others, name), share)


def _named(references: Sequence[FoundReference]) -> list[FoundReference]:
    """Return the references with names of their own where several lead from one table to the same other one."""
    ends = Counter((each.reference.source, each.reference.target) for each in references)
    return [
        replace(each, reference=replace(each.reference, name=_role_name(each.reference)))
        if ends[each.reference.source, each.reference.target] > 1
        else each
        for each in references
    ]


def _role_name(reference: Reference) -> str:
    """Return a name such as `dest_airports`."""
    return re.sub(r"\W+", "_", "_".join((*reference.source_columns, reference.target)))
