"""The filters of a query as conditions on `rows`, written from the table of filters in the documentation."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

from app_framework._internal.tabular.quoting import literal
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.naive_model import TIMES, NaiveLevel
from app_framework.verify.trees.tree_model import NaiveTreeModel

BOUNDS = {"from": ">=", "above": ">", "to": "<=", "below": "<"}
LATER = ("to", "below")
"""The ends of a range that lie in the future of its members."""
_DAY = re.compile(r"\d{4}-\d\d-\d\d")


@dataclass(frozen=True, slots=True)
class NaiveCondition:
    """A condition on `rows`."""

    sql: str
    levels: frozenset[NaiveLevel]  # the levels that it reads
    bounds: tuple[tuple[str, object], ...] = ()  # the ends of a range, or of some dates
    default_of: str = ""  # the slicing hierarchy whose default member this is
    at: frozenset[str] = frozenset()  # the hierarchies at one member of which `at` reads a measure
    is_constant: bool = True  # whether it is the same for the whole statement
    depth: str = ""  # the SQL of the depth of the node that it selects, if it selects one node of a tree
    alternatives: tuple[tuple[NaiveCondition, ...], ...] = ()  # those of `any` or of paths


def conditions_of(model: NaiveTreeModel, where: Mapping[str, object]) -> tuple[NaiveCondition, ...]:
    """Return the conditions of the filters under `where`."""
    return tuple(_condition(model, name, wanted) for name, wanted in where.items())


def alternatives_of(model: NaiveTreeModel, listed: Sequence[Mapping[str, object]]) -> tuple[NaiveCondition, ...]:
    """Return the condition that a row passes all filters of at least one alternative. A single one is just filters."""
    if len(listed) < 2:
        return tuple(condition for where in listed for condition in conditions_of(model, where))
    return (_join_alternatives([conditions_of(model, where) for where in listed]),)


def _join_alternatives(found: Sequence[tuple[NaiveCondition, ...]]) -> NaiveCondition:
    sql = " OR ".join("(" + " AND ".join(condition.sql for condition in together) + ")" for together in found)
    levels = frozenset(level for alternative in found for one in alternative for level in one.levels)
    return NaiveCondition(f"({sql or 'false'})", levels, alternatives=tuple(found))


def drop_levels(condition: NaiveCondition, levels: Set[NaiveLevel]) -> tuple[NaiveCondition, ...]:
    """Return a condition without its filters on some levels, also inside alternatives; none if nothing is left."""
    if condition.levels <= levels:
        return ()
    if condition.levels.isdisjoint(levels) or not condition.alternatives:
        return (condition,)
    left = [tuple(kept for one in found for kept in drop_levels(one, levels)) for found in condition.alternatives]
    return (_join_alternatives(left),) if all(left) else ()


def without_end(condition: NaiveCondition, *, past: bool, future: bool) -> NaiveCondition | None:
    """Return a range of dates without the end that lies in the past or in the future, None if nothing is left."""
    (level,) = condition.levels
    left = tuple((key, bound) for key, bound in condition.bounds if not (future if key in LATER else past))
    return _build_range(level, left) if left else None


def _condition(model: NaiveTreeModel, name: str, wanted: object) -> NaiveCondition:
    if isinstance(wanted, Mapping) and "path" in wanted:
        levels = model.hierarchies[model.hierarchy(name)]
        paths = [
            tuple(
                NaiveCondition(same(_write_compared(level, member), written(member)), frozenset([level]))
                for level, member in zip(levels, path, strict=False)
            )
            for path in wanted["path"]
        ]
        read = levels[: max([1, *map(len, wanted["path"])])]
        depth = str(len(read)) if len({*paths}) == 1 else ""
        return replace(_join_alternatives(paths), levels=frozenset(read), depth=depth)
    listed: list[object] | tuple[object, ...]
    if isinstance(wanted, Mapping):
        listed = []
    elif isinstance(wanted, list | tuple):
        listed = wanted
    else:
        listed = [wanted]
    is_one = len({*listed}) == 1 and listed[0] is not None
    if tree := model.find_tree(name):
        # A row is at or below a node if the node is anywhere on its path.
        levels = model.hierarchies[tree]
        tests = [_build_level_condition(level, wanted).sql for level in levels]
        link = " AND " if isinstance(wanted, Mapping) and "not" in wanted else " OR "
        depth = f"CASE {' '.join(f'WHEN {test} THEN {i}' for i, test in enumerate(tests, 1))} END" if is_one else ""
        return NaiveCondition(f"({link.join(tests)})", frozenset(levels), depth=depth)
    level = model.level(name)
    found = _build_level_condition(level, wanted)
    return replace(found, depth=str(len(model.path(level)))) if is_one and level.hierarchy in model.trees else found


def _build_level_condition(level: NaiveLevel, wanted: object) -> NaiveCondition:
    if level.reason:
        raise NotVerifiedError(level.reason)
    column = level.column
    if not isinstance(wanted, Mapping):
        members = wanted if isinstance(wanted, list | tuple) else [wanted]
        is_dated = bool(level.family in TIMES and members and None not in members)
        bounds = _find_ends(level, members) if is_dated else ()
        return NaiveCondition(_write_any_of(level, members), frozenset([level]), bounds)
    if "not" in wanted:
        left_out = wanted["not"]
        sql = f"NOT {_write_any_of(level, left_out if isinstance(left_out, list | tuple) else [left_out], known=True)}"
        return NaiveCondition(sql, frozenset([level]))
    if "prefix" in wanted:
        return NaiveCondition(f"starts_with({column}, {written(wanted['prefix'])})", frozenset([level]))
    if "contains" in wanted:
        return NaiveCondition(f"strpos(lower({column}), lower({written(wanted['contains'])})) > 0", frozenset([level]))
    if level.unordered:
        raise NotVerifiedError(f"a range of {level.name}: {level.unordered}")
    return _build_range(level, tuple(wanted.items()))


def _build_range(level: NaiveLevel, bounds: tuple[tuple[str, object], ...]) -> NaiveCondition:
    sql = " AND ".join(
        f"{_write_compared(level, bound)} {BOUNDS[key]} {written(bound)}" for key, bound in bounds if bound is not None
    )
    # An end that is null is none, but a row without a member is not in any range.
    return NaiveCondition(sql or f"{level.column} IS NOT NULL", frozenset([level]), bounds)


def _is_day(level: NaiveLevel, value: object) -> bool:
    """Return whether a value is a day without a time, and the level has times."""
    is_written = isinstance(value, str) and _DAY.fullmatch(value) is not None
    return level.family in ("timestamp", "zoned") and (type(value) is date or is_written)


def _write_compared(level: NaiveLevel, value: object) -> str:
    """Return what a value is compared with. A day means the whole day, so that is the date of a timestamp."""
    return f"CAST({level.column} AS DATE)" if _is_day(level, value) else level.column


def _find_ends(level: NaiveLevel, members: Sequence[Any]) -> tuple[tuple[str, object], ...]:
    """Return the bounds around some dates or times. A day ends after all of its times."""
    if not any(_is_day(level, member) for member in members):
        return ("from", min(members)), ("to", max(members))
    texts = {member: str(member).replace(" ", "T") for member in members}
    last = max(members, key=lambda member: texts[member] + ("T24" if _is_day(level, member) else ""))
    return ("from", min(members, key=texts.__getitem__)), ("to", last)


def _write_any_of(level: NaiveLevel, members: Iterable[object], *, known: bool = False) -> str:
    """Return the condition that a row has one of some members. With `known`, it is never null, so it can be negated."""
    members = list(members)
    by_column: dict[str, list[str]] = {}
    for member in members:
        if member is not None:
            by_column.setdefault(_write_compared(level, member), []).append(written(member))
    parts = [
        f"{column} IN ({', '.join(listed)})" if len(listed) > 1 else f"{column} = {listed[0]}"
        for column, listed in by_column.items()
    ]
    if None in members:
        parts.append(f"{level.column} IS NULL")
    elif known:
        parts = [f"coalesce({part}, false)" for part in parts]
    return f"({' OR '.join(parts)})" if len(parts) > 1 else "".join(parts) or "false"


def same(column: str, member: str) -> str:
    """Return the condition that a column has a member, given as SQL."""
    return f"{column} IS NULL" if member == "NULL" else f"{column} = {member}"


def is_among(value: str, values: str) -> str:
    """Return the condition that a statement has a value, such as a `ROW` of members. Unlike `IN`, it finds null."""
    return f'EXISTS (FROM ({values}) AS among("#one") WHERE "#one" IS NOT DISTINCT FROM {value})'


def written(value: object) -> str:
    """Return a value as SQL.

    >>> written(date(2024, 1, 31)), written("it's"), written(None)
    ("DATE '2024-01-31'", "'it''s'", 'NULL')
    """
    if value is None:
        return "NULL"
    if isinstance(value, bool | int | Decimal):
        return str(value)
    if isinstance(value, float):
        return repr(value) if value == value and abs(value) != float("inf") else f"CAST('{value}' AS DOUBLE)"
    if isinstance(value, datetime):
        return f"{'TIMESTAMPTZ' if value.tzinfo else 'TIMESTAMP'} '{value}'"
    if isinstance(value, date):
        return f"DATE '{value}'"
    if isinstance(value, time | UUID | str):
        return literal(str(value))
    raise NotVerifiedError(f"a member of type {type(value).__name__}")


def in_json(member: object) -> object:
    """Return a member as in the JSON of a query."""
    if isinstance(member, date | datetime):
        return member.isoformat()
    return str(member) if isinstance(member, Decimal) else member
