"""Running measures in cells that do not show their level: such a cell has the value of its last member.

The last member is found among all cells of the cube, so that a day is the last one for every item. A cell without rows
on this day gets an empty one: the seven days up to 31 January also contain an item that was last sold on the 28th.

Closing balances of accounts that have a last day each are merged from the rows of all accounts. These are aggregated by
account and day first. A cell then has those of each account on its last day, so a distinct count or a mean is computed
over the rows of all accounts together.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from app_framework.database.model.quoting import quote
from app_framework.olap.model.calculation import AtEnd, LastMember
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import Measure
from app_framework.olap.model.dimension import Level, is_along, place_of
from app_framework.olap.planner.cells import EMPTY
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, Key, target
from app_framework.olap.planner.windows import by_grouping, has_value, in_order, left_join

OF, LAST = quote("#of"), quote("#last")
"""The columns with the grouping of a coarse cell, and with its last member as a struct."""
BESIDE = quote("#beside")
"""The column with the number of cells that differ only in levels of other hierarchies of time."""
FROM, UNTIL = quote("#from"), quote("#until")
"""The columns with the first member at which a value holds, and the next one of the same account."""


def members_with_value(last: LastMember, members: Cuboid, base: Measure, cells: str) -> str:
    """Write the members at which a measure has a value, or for each member the last one so far."""
    member, there = _member(last, members), has_value(base)
    if not last.carried:
        return f"SELECT *, {member} AS {LAST} FROM {cells} WHERE {quote(GROUPING)} = 0 AND {there}"
    path = _path(last, members)
    apart = [quote(key.name) for key in _own(last, members)]
    apart += [_known(path)] if _is_timed(last) else []  # rows without a date come after no others
    partition = f"PARTITION BY {', '.join(apart)} " if apart else ""
    window = f"({partition}ORDER BY {in_order(path)})"
    so_far = f"last_value(CASE WHEN {there} THEN {member} END IGNORE NULLS) OVER {window}"
    until = f", lead({member}) OVER {window} AS {UNTIL}" if last.own else ""
    return f"SELECT *, {member} AS {FROM}, {so_far} AS {LAST}{until}\nFROM {cells}\nWHERE {quote(GROUPING)} = 0"


def up_to(last: LastMember, members: Cuboid, coarse: Cuboid, shown: str, known: str) -> str:
    """Write the members that pass the filters, each with the last one that has a value so far."""
    if last.own:  # the last one of each member is valid until its next one
        path, own = _path(last, members), _own(last, members)
        day = f"struct_pack({', '.join(f'm{i} := s.{quote(key.name)}' for i, key in enumerate(path))})"
        valid = f"k.{FROM} <= {day} AND (k.{UNTIL} IS NULL OR {day} < k.{UNTIL})"
        first = quote(path[0].name)
        if _is_timed(last):
            valid += f" AND (k.{first} IS NULL) = (s.{first} IS NULL)"
        # Only the last one that each coarse cell shows matters, which leaves few to join with all members.
        apart = [quote(key.name) for key in coarse.keys if key in members.keys and key not in own]
        last_one = (
            f"lead(1) OVER (PARTITION BY {', '.join([*apart, f'{first} IS NULL'])} ORDER BY {in_order(path)}) IS NULL"
        )
        shown = f"(SELECT * FROM {shown} WHERE {quote(GROUPING)} = 0 QUALIFY {last_one})"
        columns = ", ".join(f"k.{name}" for name in [*(quote(key.name) for key in own), LAST])
        return f"SELECT s.*, {columns} FROM {shown} AS s\nJOIN {known} AS k ON {valid}"
    same = [f"s.{quote(key.name)} IS NOT DISTINCT FROM k.{quote(key.name)}" for key in _path(last, members)]
    details = f"WHERE s.{quote(GROUPING)} = 0"
    return f"SELECT s.*, k.{LAST} FROM {shown} AS s\nJOIN {known} AS k ON {' AND '.join(same)}\n{details}"


def last_members(last: LastMember, members: Cuboid, coarse: Cuboid, groupings: Iterable[int], source: str) -> str:
    """Write the last member within each time that the coarse cells show."""
    path = _path(last, members)
    order, parts = in_order(path), []
    found = f"last({LAST} ORDER BY {order})"
    if _is_timed(last):  # rows without a date are the last ones only if there are no others
        found = f"coalesce({found} FILTER (WHERE {_known(path)}), {found})"
    times = [key for key in coarse.keys if key in members.keys]
    alike: dict[tuple[Key, ...], list[int]] = {}
    for grouping in groupings:
        alike.setdefault(tuple(key for _, key in coarse.shown(grouping) if key in times), []).append(grouping)
    for own, of in alike.items():
        columns = [quote(key.name) if key in own else f"NULL AS {quote(key.name)}" for key in times]
        by = f" GROUP BY {', '.join(quote(key.name) for key in own)}" if own else ""
        parts.append(
            f"SELECT {', '.join([*columns, f'unnest({of}) AS {OF}', f'{found} AS {LAST}'])} FROM {source}"
            f" WHERE {LAST} IS NOT NULL{by}"
        )
    return "\nUNION ALL\n".join(parts)


def with_ends(
    last: LastMember, coarse: Cuboid, groupings: Sequence[tuple[int, int]], finer: Cuboid, tables: tuple[str, str, str]
) -> str:
    """Write finer cells with an empty one at the last member of each coarse cell that has none there.

    Args:
        last: the last member.
        coarse: the cuboid of the coarse cells.
        groupings: the groupings of the coarse cells, each with that of the finer ones.
        finer: the cuboid of the finer cells.
        tables: the tables with the finer cells, the coarse cells and the last members.
    """
    cells, rough, ends = tables
    if not groupings:
        return f"SELECT * FROM {cells}"
    places, targets = _places(last), dict(groupings)
    to = by_grouping(targets, lambda one: str(targets[one]), "c.")
    values = {quote(key.name): _there(key, places, "c.", "l.") for key in finer.keys}  # null where they are rolled up
    same = [f"f.{quote(GROUPING)} = {to}", *(f"f.{name} IS NOT DISTINCT FROM {sql}" for name, sql in values.items())]
    columns = [*(f"{sql} AS {name}" for name, sql in values.items()), f"{to} AS {quote(GROUPING)}"]
    return (
        f"SELECT * FROM {cells}\nUNION ALL BY NAME\n(SELECT DISTINCT {', '.join(columns)}, true AS {quote(EMPTY)}"
        f"\nFROM {rough} AS c JOIN {ends} AS l ON {_same_time(last, coarse, 'l')}"
        f"\nANTI JOIN {cells} AS f ON {' AND '.join(same)}"
        f"\nWHERE c.{quote(GROUPING)} IN ({', '.join(map(str, targets))}) AND l.{LAST} IS NOT NULL)"
    )


def last_join(
    calculation: AtEnd, table: str, ends: str, alias: str, cuboid: Cuboid, finer: Cuboid, groupings: Sequence[int]
) -> str:
    """Write the joins with the last member of a cell and with the finer cell there."""
    last, places = calculation.last, _places(calculation.last)
    to = by_grouping(groupings, lambda one: str(target(calculation, cuboid, one)), "c.")
    same = [f"{alias}.{quote(GROUPING)} = {to}", f"{alias}l.{LAST} IS NOT NULL"]
    # The last member may lie in an earlier month, so the levels above it are not compared.
    times = [key for key in finer.keys if key.level.full_name not in places and is_time(key.level, last)]
    compared = [key for key in finer.keys if key not in times]
    same += [
        f"{alias}.{quote(key.name)} IS NOT DISTINCT FROM {_there(key, places, 'c.', f'{alias}l.')}" for key in compared
    ]
    if any(place_of(key.level) != place_of(last.level) for key in times):
        # A year has one fiscal year, but several weekdays. Of these, only that of the cell counts.
        by = ", ".join(quote(name) for name in [GROUPING, *(key.name for key in compared)])
        table = f"(SELECT *, count(*) OVER (PARTITION BY {by}) AS {BESIDE} FROM {table})"
        own = [f"{alias}.{quote(key.name)} IS NOT DISTINCT FROM c.{quote(key.name)}" for key in times]
        same.append(f"({alias}.{BESIDE} = 1 OR ({' AND '.join(own)}))")
    return f"{left_join(ends, f'{alias}l', [_same_time(last, cuboid, f'{alias}l')])}\n{left_join(table, alias, same)}"


def cells_at_ends(
    cuboid: Cuboid,
    last: LastMember,
    rows: Cuboid,
    groupings: Iterable[tuple[int, int]],
    columns: Sequence[str],
    tables: tuple[str, str],
) -> str:
    """Write the cells of a cuboid that have the rows of each account on its last day.

    Args:
        cuboid: the cuboid.
        last: the last members.
        rows: the cuboid with the cells of each account and day.
        groupings: the groupings of the cells, each with that of the last members.
        columns: the merged measures.
        tables: the tables with the cells of each account and day, and with the last members.
    """
    own = [f"l.{quote(key.name)} IS NOT DISTINCT FROM f.{quote(key.name)}" for key in _own(last, rows)]
    same = [f"f.{quote(key.name)} IS NOT DISTINCT FROM l.{LAST}.m{i}" for i, key in enumerate(_path(last, rows))]
    cells = []
    for grouping, of in groupings:
        shown = [key for _, key in cuboid.shown(grouping)]
        values = [f"{'l' if is_time(key.level, last) else 'f'}.{quote(key.name)}" for key in shown]
        keys = [f"{value} AS {quote(key.name)}" for key, value in zip(shown, values, strict=True)]
        there = [f"l.{OF} = {of}", *own, *same]
        by = f"\nGROUP BY {', '.join(values)}" if values else "\nHAVING count(*) > 0"
        cells.append(
            f"SELECT {', '.join([*keys, *columns, f'{grouping} AS {quote(GROUPING)}'])}"
            f"\nFROM {tables[0]} AS f JOIN {tables[1]} AS l ON {' AND '.join(there)}"
            f"\nWHERE f.{quote(GROUPING)} = {grouping_at_ends(cuboid, last, rows, grouping)}{by}"
        )
    return "\nUNION ALL BY NAME\n".join(cells)


def rows_at_ends(cuboid: Cuboid, end: AtEnd) -> Cuboid:
    """Return the cuboid with the cells of each account and day, from which those of a cuboid are merged."""
    last = end.last
    kept = tuple(key for key in cuboid.keys if not is_time(key.level, last))
    others = replace(cuboid, keys=kept, windows=cuboid.windows[:-1], ends=None, reached=None)
    return others.beyond(end).plus((*last.own, *last.path))


def grouping_at_ends(cuboid: Cuboid, last: LastMember, rows: Cuboid, grouping: int) -> int:
    """Return the grouping of the cells of each account and day from which the cells of a grouping are merged."""
    hidden = [key.level for i, key in enumerate(cuboid.keys) if grouping >> i & 1 and key.level not in last.own]
    return rows.bits(level for level in hidden if not is_time(level, last))


def is_time(level: Level, last: LastMember) -> bool:
    """Return whether a level of longer cells says in which time their last member is."""
    finer = place_of(level) == place_of(last.level) and level.ordinal > last.level.ordinal
    return is_along(level, last.level) and not finer


def is_last(last: LastMember, level: str, ends: str) -> str:
    """Write the condition that only keeps rows of last members. `level` is the SQL of the level over a row."""
    return f"({level} IS NULL OR {level} IN (SELECT {LAST}.m{len(last.path) - 1} FROM {ends}))"


def _is_timed(last: LastMember) -> bool:
    return last.level.type.family in TIMES or last.level.part is not None


def _known(path: Iterable[Key]) -> str:
    return "(" + " AND ".join(f"{quote(key.name)} IS NOT NULL" for key in path) + ")"


def _path(last: LastMember, cuboid: Cuboid) -> list[Key]:
    known = {key.level.full_name: key for key in cuboid.keys}
    return [known[level.full_name] for level in last.path]


def _own(last: LastMember, cuboid: Cuboid) -> list[Key]:
    """Return the keys of which each member has its own last one."""
    return [key for key in cuboid.keys if key.level in last.own]


def _member(last: LastMember, members: Cuboid) -> str:
    return f"struct_pack({', '.join(f'm{i} := {quote(key.name)}' for i, key in enumerate(_path(last, members)))})"


def _places(last: LastMember) -> dict[str, int]:
    return {level.full_name: i for i, level in enumerate(last.path)}


def _there(key: Key, places: dict[str, int], own: str, last: str) -> str:
    """Write the member that a finer cell has at the last member."""
    place = places.get(key.level.full_name)
    return f"{own}{quote(key.name)}" if place is None else f"{last}{LAST}.m{place}"


def _same_time(last: LastMember, coarse: Cuboid, alias: str) -> str:
    times = [key for key in coarse.keys if is_time(key.level, last) or key.level in last.own]
    same = [f"{alias}.{OF} = c.{quote(GROUPING)}"]
    same += [f"{alias}.{quote(key.name)} IS NOT DISTINCT FROM c.{quote(key.name)}" for key in times]
    return " AND ".join(same)
