"""References between the tables of several files, and the table whose rows the cube counts."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import combinations, product
from math import prod

from app_framework.database.model.quoting import names, quote
from app_framework.database.model.schema import Reference
from app_framework.inference.column_words import CODES, ROW_NUMBERS, singular, split_name
from app_framework.inference.model import ReferredTable, TableRoles
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.roles import Use

FOUND_MIN = 0.5
"""The smallest share of values that a reference finds if the names of its columns agree."""
TEXTS_FOUND_MIN = 0.9
"""The smallest share of texts that it finds if the names differ."""
OWN_ID_MIN = 0.9
"""The share of different values from which a column identifies the rows of its table, despite a few duplicates."""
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


class _Evidence(IntEnum):
    """The reason to suspect a reference, the strongest first."""

    TABLE_NAME = 1  # `customer_id` for `customers`
    KEY_NAME = 2  # `tailnum` for `planes.tailnum`
    TEXTS = 3  # `dest` for `airports.faa`


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A column that may refer to a unique column of another table."""

    source: TableRoles
    column: ColumnProfile
    target: TableRoles
    key: ColumnProfile
    evidence: _Evidence


def find_references(
    reader: Reader, tables: Sequence[TableRoles], declared: Sequence[Reference], keys: Mapping[str, Sequence[str]]
) -> list[FoundReference]:
    """Return the declared references, and those that are found between other pairs of tables. They form no circle."""
    given = [FoundReference(each, None) for each in declared]
    pairs = {
        (source.profile.name, target.profile.name): (source, target)
        for source in sorted(tables, key=lambda table: -table.profile.rows)
        for target in tables
        if target.profile.name not in reach_tables(given, source.profile.name)
    }
    nouns = _name_rows([table.profile.name for table in tables])
    candidates = [each for pair in pairs.values() for each in _list_candidates(*pair, nouns, keys)]
    found: list[FoundReference] = []
    for each in sorted(candidates, key=lambda each: each.evidence):
        if _is_open(each, [*given, *found]) and (share := _share(reader, each)) is not None:
            found.append(_reference(each.source, (each.column,), each.target, (each.key,), share))
    for (start, goal), (source, target) in pairs.items():
        is_possible = source.profile.rows > target.profile.rows and not any(key.is_unique for key in _keys(target))
        if is_possible and start not in reach_tables([*given, *found], goal):
            found += _together(reader, source, target)
    order = [*pairs]
    found.sort(key=lambda each: order.index((each.reference.source, each.reference.target)))
    return [*given, *_named(found)]


def base_table(tables: Sequence[TableRoles], references: Iterable[FoundReference]) -> TableRoles:
    """Return the table from which most others can be reached; the longest of them."""
    known = list(references)

    return max(tables, key=lambda table: (len(reach_tables(known, table.profile.name)), table.profile.rows))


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


def reach_tables(references: Iterable[FoundReference], start: str) -> set[str]:
    """Return a table and all tables to which references lead from it."""
    known = [each.reference for each in references]
    reached = {start}
    while new := {each.target for each in known if each.source in reached} - reached:
        reached |= new
    return reached


def _name_rows(tables: Sequence[str]) -> dict[str, set[str]]:
    """Return the words for a row of each table, also without the words that all tables share.

    >>> sorted(_name_rows(["raw_orders", "raw_payments"])["raw_orders"])
    ['order', 'orders', 'raworder', 'raworders']
    """
    shared = set.intersection(*({*split_name(name)} for name in tables)) | {"dim"}
    nouns = {}
    for name in tables:
        spellings = {"".join(word for word in split_name(name) if word not in left) for left in (set(), shared)}
        nouns[name] = {one for each in spellings for one in (each, singular(each), each.removesuffix("es"))} - {""}
    return nouns


def _list_candidates(
    source: TableRoles, target: TableRoles, nouns: Mapping[str, set[str]], keys: Mapping[str, Sequence[str]]
) -> Iterator[_Candidate]:
    """Yield the pairs of columns whose names and types allow a reference."""
    start, goal = source.profile.name, target.profile.name
    unique = [key for key in _keys(target) if key.is_unique]
    # In a short table, a city or a name is unique by chance. Only its ids count, if it has some.
    ids = [key for key in unique if key.name in keys[goal] or _is_id(key) or _names_table(key, key, nouns[goal])]
    for key, column in product(unique, _keys(source)):
        if column.kind == "date" or not column.type.comparable_to(key.type):
            continue
        if column.is_unique and source.profile.rows < target.profile.rows:
            continue  # the smaller table is not the one that refers
        if _names_table(column, key, nouns[goal]):
            yield _Candidate(source, column, target, key, _Evidence.TABLE_NAME)
        elif _is_own_id(column, source, nouns[start]) or not (key in ids or key is unique[0] or not ids):
            continue
        elif _spell(column) & _spell(key):
            # Among three tables, a repeated `id` may belong to either of the others.
            if split_name(column.name) != ("id",) or (len(nouns) == 2 and 2 * column.distinct <= column.filled):
                yield _Candidate(source, column, target, key, _Evidence.KEY_NAME)
        elif column.kind == key.kind == "text" and 2 < column.distinct <= key.distinct / TEXTS_FOUND_MIN:
            yield _Candidate(source, column, target, key, _Evidence.TEXTS)


def _spell(column: ColumnProfile) -> set[str]:
    """Return the letters of a column's name, also without a short prefix of its table, as in `l_orderkey`."""
    words = split_name(column.name)
    return {"".join(words), "".join(column.words if column.words != ("id",) else words)} - {""}


def _is_id(column: ColumnProfile) -> bool:
    return bool(column.words) and (column.words[-1] in CODES or column.words[-1].endswith(("id", "key")))


def _is_own_id(column: ColumnProfile, table: TableRoles, nouns: set[str]) -> bool:
    """Return whether a column identifies the rows of its own table."""
    is_first = column.name == next(iter(table.roles))
    is_named = "".join(column.words) in {"id", *(f"{noun}id" for noun in nouns)}
    is_generic = len(column.words) == 1 and (_is_id(column) or column.words in ROW_NUMBERS)
    return column.distinct >= OWN_ID_MIN * column.rows and (is_first or is_named or is_generic or not _is_id(column))


def _names_table(column: ColumnProfile, key: ColumnProfile, nouns: set[str]) -> bool:
    """Return whether a column is named after a table, alone or with its key: `customer`, `customer_id`."""
    own = "".join(key.words)
    if _spell(column) & {each for noun in nouns for each in (noun, noun + own, own + noun)}:
        return True
    return any(name.removeprefix(noun) in CODES - {name} for name in _spell(column) & _spell(key) for noun in nouns)


def _is_open(candidate: _Candidate, found: Sequence[FoundReference]) -> bool:
    """Return whether the references with better evidence leave room for another one."""
    start, goal = candidate.source.profile.name, candidate.target.profile.name
    column, key = (candidate.column.name,), (candidate.key.name,)
    for each in (one.reference for one in found):
        is_same_pair = (each.source, each.target) == (start, goal)
        if is_same_pair and (each.target_columns != key or candidate.column.words == ("id",)):
            return False
        if (each.source, each.source_columns) == (start, column):
            # A second table that begins with the same key describes the same things, such as the budgets of shops.
            is_first = candidate.key.name == next(iter(candidate.target.roles))
            if not is_first or candidate.evidence is _Evidence.TEXTS:
                return False
    return start not in reach_tables(found, goal)


def _keys(table: TableRoles) -> list[ColumnProfile]:
    """Return the columns that can be on a side of a reference, which cannot write names with quotation marks."""
    return [each.column for each in table.roles.values() if each.role not in _NO_KEYS and '"' not in each.column.name]


def _share(reader: Reader, candidate: _Candidate) -> float | None:
    """Return the share of a column's values that a key has, None if these are too few for a reference."""
    source, column, target, key = candidate.source, candidate.column, candidate.target, candidate.key
    least = TEXTS_FOUND_MIN if candidate.evidence is _Evidence.TEXTS else FOUND_MIN
    values = f"SELECT DISTINCT {quote(column.name)} AS v FROM {quote(source.profile.name)}"
    known = f"SELECT {quote(key.name)} FROM {quote(target.profile.name)}"
    share = reader.rows(f"SELECT avg(CAST(v IN ({known}) AS INTEGER)) FROM ({values}) WHERE v IS NOT NULL")[0][0]
    return share if isinstance(share, float) and share >= least else None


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
