"""References between the tables of several files."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import combinations, product
from math import floor, prod

from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.model.schema import Reference
from app_framework.inference.column_words import CODES, ROW_NUMBERS, caption, singular, split_name
from app_framework.inference.model import ReferredTable, TableRoles
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.roles import Use

FOUND_MIN = 0.5
"""The smallest share of values that a reference finds if the names of its columns agree."""
TEXTS_FOUND_MIN = 0.9
"""The smallest share of texts that it finds if the names differ."""
OWN_ID_MIN = 0.9
"""The share of different values from which a column identifies the rows of its table, despite a few duplicates."""
FEW_SHARE, FEW_ROWS = 0.1, 2
"""The share of a table's rows that may lack a key or be unused, and their number in a short table."""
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


@dataclass(frozen=True, slots=True)
class RejectedReference:
    """A reference that names or values suggest, and that the cube does not have."""

    reference: Reference
    reason: str
    can_be_declared: bool  # false if the database would refuse it


class _Evidence(IntEnum):
    """The reason to suspect a reference, the strongest first."""

    TABLE_NAME = 1  # `customer_id` for `customers`
    KEY_NAME = 2  # `tailnum` for `planes.tailnum`
    TEXTS = 3  # `dest` for `airports.faa`


@dataclass(frozen=True, slots=True)
class _Candidate:
    """A column that may refer to a column of another table."""

    source: TableRoles
    column: ColumnProfile
    target: TableRoles
    key: ColumnProfile
    evidence: _Evidence
    obstacle: str  # the reason why the database would refuse the reference, if there is one
    doubt: str  # the reason not to guess it, if there is one

    @property
    def found_min(self) -> float:
        """The smallest share of the column's values that the key must have."""
        return TEXTS_FOUND_MIN if self.evidence is _Evidence.TEXTS else FOUND_MIN


def find_references(
    reader: Reader, tables: Sequence[TableRoles], declared: Sequence[Reference], keys: Mapping[str, Sequence[str]]
) -> list[FoundReference]:
    """Return the declared references, and those that are found between other pairs of tables. They form no circle."""
    given = [FoundReference(reference, None) for reference in declared]
    pairs = {
        (source.profile.name, target.profile.name): (source, target)
        for source in sorted(tables, key=lambda table: -table.profile.rows)
        for target in tables
        if target.profile.name not in reach_tables(given, source.profile.name)
    }
    nouns = _name_rows([table.profile.name for table in tables])
    candidates = [candidate for pair in pairs.values() for candidate in _list_candidates(*pair, nouns, keys)]
    found: list[FoundReference] = []
    for candidate in sorted(candidates, key=lambda candidate: candidate.evidence):
        is_plausible = not (candidate.obstacle or candidate.doubt or _find_rival(candidate, [*given, *found]))
        if is_plausible and (share := _measure_share(reader, candidate)) >= candidate.found_min:
            found.append(_reference(candidate.source, (candidate.column,), candidate.target, (candidate.key,), share))
    for (start, goal), (source, target) in pairs.items():
        is_possible = source.profile.rows > target.profile.rows and not any(map(_is_key, _keys(target)))
        if is_possible and start not in reach_tables([*given, *found], goal):
            found += (
                link for link in _find_composite_reference(reader, source, target) if (link.found or 0) >= FOUND_MIN
            )
    order = [*pairs]
    found.sort(key=lambda link: order.index((link.reference.source, link.reference.target)))
    return [*given, *_named(found)]


def list_rejected(
    reader: Reader,
    tables: Sequence[TableRoles],
    references: Sequence[FoundReference],
    keys: Mapping[str, Sequence[str]],
    base: str,
) -> list[RejectedReference]:
    """Return the likeliest reference between each two tables that have none, with the reason against it."""
    nouns = _name_rows([table.profile.name for table in tables])
    in_cube = reach_tables(references, base)
    rejected = []
    for pair in combinations(sorted(tables, key=lambda table: -table.profile.rows), 2):
        one, other = (table.profile.name for table in pair)
        if one in reach_tables(references, other) or other in reach_tables(references, one):
            continue
        candidates = [*_list_candidates(*pair, nouns, keys), *_list_candidates(*pair[::-1], nouns, keys)]
        if {one, other} <= in_cube:  # equal names and texts are common, and nobody misses a table
            candidates = [candidate for candidate in candidates if candidate.evidence is _Evidence.TABLE_NAME]
        candidates.sort(key=lambda candidate: (candidate.evidence, bool(candidate.obstacle), not _is_id(candidate.key)))
        found = next(
            filter(None, (_reject(reader, candidate, references, len(tables)) for candidate in candidates)), None
        )
        if (found is None or not found.can_be_declared) and other not in in_cube:
            for link in _find_composite_reference(reader, *pair):
                if (link.found or 0) < FOUND_MIN:
                    found = RejectedReference(link.reference, _describe_share(link.found or 0), True)
        rejected += [found] if found else []
    return sorted(rejected, key=lambda link: link.reference.source not in in_cube)


def _reject(
    reader: Reader, candidate: _Candidate, references: Sequence[FoundReference], tables: int
) -> RejectedReference | None:
    """Return a candidate with the reason against it; None if nobody would expect it."""
    rival = _find_rival(candidate, references)
    is_named = candidate.evidence is _Evidence.TABLE_NAME
    if not is_named and (rival or (tables > 2 and split_name(candidate.column.name) == ("id",))):
        return None
    reference = _reference(candidate.source, (candidate.column,), candidate.target, (candidate.key,), 0).reference
    if candidate.obstacle:
        return RejectedReference(reference, candidate.obstacle, False)
    share = _measure_share(reader, candidate)
    if candidate.evidence is _Evidence.TEXTS and share < FOUND_MIN:
        return None
    reason = _describe_share(share) if share < candidate.found_min else candidate.doubt or rival
    return RejectedReference(reference, reason, True) if reason else None


def _describe_share(share: float) -> str:
    return f"only {max(1, floor(100 * share))}% of the values are found" if share else "none of the values is found"


def referred_tables(
    base: TableRoles, tables: Sequence[TableRoles], references: Sequence[FoundReference]
) -> list[ReferredTable]:
    """Return the tables that the base refers to, the nearest first. One that it refers to itself is no detour."""
    by_name = {table.profile.name: table for table in tables}
    direct = {link.reference.target for link in references if link.reference.source == base.profile.name}
    found: list[ReferredTable] = []
    waiting: list[tuple[str, tuple[str, ...]]] = [(base.profile.name, ())]
    while waiting and len(found) < REFERRED_TABLES_MAX:
        name, path = waiting.pop(0)
        for reference in (link.reference for link in references if link.reference.source == name):
            if len(path) < PATH_LENGTH_MAX and (not path or reference.target not in direct):
                way = (*path, reference.name)
                found.append(ReferredTable(by_name[reference.target], way, reference.target_columns))
                waiting.append((reference.target, way))
    ways = Counter(referred_table.path[-1] for referred_table in found)
    del found[REFERRED_TABLES_MAX:]
    captions = sum(map(_count_captions, found), _count_captions(ReferredTable(base, (), ())))
    return [
        replace(
            referred_table,
            is_one_of_several=ways[referred_table.path[-1]] > 1,
            taken=captions - _count_captions(referred_table),
        )
        for referred_table in found
    ]


def _count_captions(table: ReferredTable) -> Counter[str]:
    """Return the captions of a table's columns in lower case. Its key is hidden."""
    columns = table.table.profile.columns.values()
    return Counter(caption(column.label).casefold() for column in columns if column.name not in table.keys)


def reach_tables(references: Iterable[FoundReference], start: str) -> set[str]:
    """Return a table and all tables to which references lead from it."""
    known = [link.reference for link in references]
    reached = {start}
    while new := {reference.target for reference in known if reference.source in reached} - reached:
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
        nouns[name] = {
            one for spelling in spellings for one in (spelling, singular(spelling), spelling.removesuffix("es"))
        } - {""}
    return nouns


def _list_candidates(
    source: TableRoles, target: TableRoles, nouns: Mapping[str, set[str]], keys: Mapping[str, Sequence[str]]
) -> Iterator[_Candidate]:
    """Yield the pairs of columns whose names or texts suggest a reference, with all that speaks against it."""
    start = source.profile.name
    goal = target.profile.name
    unique = [*filter(_is_key, _keys(target))]
    ids = [
        key
        for key in _list_columns(target)
        if key.name in keys[goal] or _is_id(key) or _names_table(key, key, nouns[goal])
    ]
    # In a short table, a city or a name is unique by chance. Only its ids count, if it has some.
    likely = [key for key in unique if key in ids or key is unique[0]] if any(key in ids for key in unique) else unique
    possible = {key.name: key for key in (*unique, *ids, *_list_columns(target)[:1])}
    for key, column in product(possible.values(), _list_columns(source)):
        if _names_table(column, key, nouns[goal]):
            evidence = _Evidence.TABLE_NAME
        elif _spell(column) & _spell(key) and (key in likely or key not in unique):
            evidence = _Evidence.KEY_NAME
        elif column.kind == key.kind == "text" and key in likely:
            if not 2 < column.distinct <= key.distinct / TEXTS_FOUND_MIN:
                continue
            evidence = _Evidence.TEXTS
        else:
            continue
        candidate = _Candidate(source, column, target, key, evidence, "", "")
        doubt = _find_doubt(candidate, nouns[start], len(nouns))
        yield replace(candidate, obstacle=_find_obstacle(candidate), doubt=doubt)


def _find_obstacle(candidate: _Candidate) -> str:
    column = candidate.column
    key = candidate.key
    if not column.type.comparable_to(key.type):
        return f"their types differ: {column.type.name} and {key.type.name}"
    if key.distinct != key.filled:
        return f"{candidate.target.profile.name} has several rows with the same {key.name}"
    return ""


def _find_doubt(candidate: _Candidate, nouns: set[str], tables: int) -> str:
    """Return the reason not to guess a reference, whatever it finds. `nouns` are those of the referring table."""
    column = candidate.column
    key = candidate.key
    evidence = candidate.evidence
    start = candidate.source.profile.name
    goal = candidate.target.profile.name
    if not _are_few(key.rows - key.filled, key.rows):
        return f"{key.rows - key.filled:,} of the {key.rows:,} rows of {goal} have no {key.name}"
    if column.kind == "date":
        return "dates are equal in many tables that have nothing else in common"
    if evidence is not _Evidence.TABLE_NAME and _is_own_id(column, candidate.source, nouns):
        return f"{column.name} looks like the id of {start} itself"
    for table, end in ((candidate.source, column), (candidate.target, key)):
        if (role := table.roles[end.name]).role in _NO_KEYS:
            return f"{table.profile.name}.{end.name} does not look like a key ({role.reason})"
    unused = key.rows - column.rows
    if column.is_unique and unused > 0 and (evidence is _Evidence.TEXTS or not _are_few(unused, key.rows)):
        return f"{start} has rows for at most {column.rows:,} of the {key.rows:,} rows of {goal}"
    is_bare = evidence is _Evidence.KEY_NAME and split_name(column.name) == ("id",)
    if is_bare and (tables > 2 or 2 * column.distinct > column.filled):
        return f"the name {column.name} does not say which table it belongs to"
    return ""


def _is_key(column: ColumnProfile) -> bool:
    """Return whether no value is repeated, and only a few are missing."""
    return column.distinct == column.filled and _are_few(column.rows - column.filled, column.rows)


def _are_few(count: int, rows: int) -> bool:
    return count <= max(FEW_SHARE * rows, min(FEW_ROWS, rows // 4))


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
    if _spell(column) & {spelling for noun in nouns for spelling in (noun, noun + own, own + noun)}:
        return True
    return any(name.removeprefix(noun) in CODES - {name} for name in _spell(column) & _spell(key) for noun in nouns)


def _find_rival(candidate: _Candidate, found: Sequence[FoundReference]) -> str:
    """Return the reason why the references with better evidence leave no room for another one, if they do not."""
    start = candidate.source.profile.name
    goal = candidate.target.profile.name
    column = (candidate.column.name,)
    key = (candidate.key.name,)
    for reference in (one.reference for one in found):
        is_same_pair = (reference.source, reference.target) == (start, goal)
        if is_same_pair and (reference.target_columns != key or candidate.column.words == ("id",)):
            return f"the tables are joined by {reference}"
        if (reference.source, reference.source_columns) == (start, column):
            # A second table that begins with the same key describes the same things, such as the budgets of shops.
            is_first = candidate.key.name == next(iter(candidate.target.roles))
            if not is_first or candidate.evidence is _Evidence.TEXTS:
                return f"{candidate.column.name} refers to {reference.target} already"
    return f"{goal} leads to {start}" if start in reach_tables(found, goal) else ""


def _list_columns(table: TableRoles) -> list[ColumnProfile]:
    """Return the columns with plain values whose names a reference can write, which excludes quotation marks."""
    return [column for column in table.profile.columns.values() if column.kind != "other" and '"' not in column.name]


def _keys(table: TableRoles) -> list[ColumnProfile]:
    """Return the columns that may be on a side of a guessed reference."""
    return [column for column in _list_columns(table) if table.roles[column.name].role not in _NO_KEYS]


def _measure_share(reader: Reader, candidate: _Candidate) -> float:
    """Return the share of a column's values that a key has."""
    source = candidate.source
    column = candidate.column
    target = candidate.target
    key = candidate.key
    values = f"SELECT DISTINCT {quote(column.name)} AS v FROM {quote(source.profile.name)}"
    known = f"SELECT {quote(key.name)} FROM {quote(target.profile.name)} WHERE {quote(key.name)} IS NOT NULL"
    share = reader.rows(f"SELECT avg(CAST(v IN ({known}) AS INTEGER)) FROM ({values}) WHERE v IS NOT NULL")[0][0]
    return share if isinstance(share, float) else 0.0


def _find_composite_reference(reader: Reader, source: TableRoles, target: TableRoles) -> Iterator[FoundReference]:
    """Yield the reference by the fewest columns with equal names that are unique together in the target."""
    partners = {"".join(column.words): column for column in _keys(source)}
    shared = [key for key in _keys(target) if "".join(key.words) in partners]
    shared = [key for key in shared if _are_few(key.rows - key.filled, key.rows)]
    shared = [key for key in shared if key.type.comparable_to(partners["".join(key.words)].type)]
    for size in range(2, KEY_COLUMNS_MAX + 1):
        for keys in combinations(shared, size):
            if prod(key.distinct for key in keys) < min(key.filled for key in keys):
                continue
            complete = " AND ".join(f"{quote(key.name)} IS NOT NULL" for key in keys)
            groups = f"FROM {quote(target.profile.name)} WHERE {complete} GROUP BY {names([key.name for key in keys])}"
            if not reader.rows(f"SELECT 1 {groups} HAVING count(*) > 1 LIMIT 1"):
                columns = tuple(partners["".join(key.words)] for key in keys)
                yield _reference(
                    source, columns, target, keys, _measure_composite_share(reader, source, columns, target, keys)
                )
                return


def _measure_composite_share(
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
    ends = Counter((link.reference.source, link.reference.target) for link in references)
    return [
        replace(link, reference=replace(link.reference, name=_name_role(link.reference)))
        if ends[link.reference.source, link.reference.target] > 1
        else link
        for link in references
    ]


def _name_role(reference: Reference) -> str:
    """Return a name such as `dest_airports`."""
    return re.sub(r"\W+", "_", "_".join((*reference.source_columns, reference.target)))
