"""Turns a query with `@branch` into ordinary ones, and their results into one. It is pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from app_framework._internal.result_warnings import merge_warnings
from app_framework.database.versions.branches import MASTER
from app_framework.olap.cellset import CellColumn, CellSet
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.query import AtPath, Between, Contains, CubeQuery, Filter, In, NotIn, StartsWith, Top
from app_framework.olap.scenarios.level import BRANCH_LEVEL

FILTER_FIELD = f"where.{BRANCH_LEVEL}"


def select_branches(query: CubeQuery, listed: Iterable[str]) -> list[str]:
    """Return the branches that a query names, or the listed ones that pass its filter, in the order of the result."""
    if any(BRANCH_LEVEL in alternative for alternative in query.any):
        raise refuse("any", f"alternatives cannot choose branches. Filter {BRANCH_LEVEL!r} in `where`.")
    if query.branch != MASTER:
        raise refuse("branch", f"{BRANCH_LEVEL!r} chooses the branches. Name {query.branch!r} in `{FILTER_FIELD}`.")
    names = filter_names(query.filters.get(BRANCH_LEVEL, NotIn(())), listed)
    if BRANCH_LEVEL not in query.levels and len(names) != 1:
        text = f"branches are never added up. Choose exactly one, or group by {BRANCH_LEVEL!r}."
        raise refuse(FILTER_FIELD, text)
    is_descending = any(order.by == BRANCH_LEVEL and order.descending for order in query.orders)
    return sorted(names, key=lambda name: (name != MASTER, name), reverse=is_descending)


def filter_names(wanted: Filter, listed: Iterable[str]) -> set[str]:
    """Return the branches that a filter names, or the listed ones that pass it."""
    match wanted:
        case In(members) if all(isinstance(member, str) for member in members):
            return {*map(str, members)}
        case NotIn(members) if all(isinstance(member, str | None) for member in members):
            return {name for name in listed if name not in members}
        case StartsWith() | Contains():
            return {*filter(wanted.matches, listed)}
        case Between(str() | None, str() | None):
            return {*filter(wanted.contains, listed)}
        case AtPath(paths) if all(len(path) == 1 for path in paths):
            return filter_names(In(tuple(path[0] for path in paths)), listed)
    raise refuse(FILTER_FIELD, 'the members are names of branches, such as ["master", "plan"].')


def narrow_query(query: CubeQuery, branch: str) -> CubeQuery:
    """Return the ordinary query for one branch."""
    version = query.version
    if isinstance(version, int) and BRANCH_LEVEL in query.levels:
        raise refuse("version", "each branch has its own version. Pass the `versions` of an answer.")
    part = query.copy_with(
        branch=branch,
        where={name: filter_ for name, filter_ in query.where.items() if name != BRANCH_LEVEL},
        version=(pick_versions(version, branch) or None) if isinstance(version, Mapping) else version,
        min_version={},
        fresh=False,
    )
    if BRANCH_LEVEL not in query.levels:
        return part
    top = query.best and Top(query.best.count, _drop_level(query.best.per))
    limit = query.limit
    if top and not top.per:
        left = max(0, top.count - query.offset)
        top = None
        limit = left if limit is None else min(left, limit)
    return part.copy_with(
        levels=_drop_level(query.levels),
        all_members=_drop_level(query.all_members),
        order=tuple(order for order in query.orders if order.by != BRANCH_LEVEL),
        top=top,
        limit=limit,
    )


def _drop_level(names: Sequence[str]) -> tuple[str, ...]:
    return tuple(name for name in names if name != BRANCH_LEVEL)


def locate_problem(problem: QueryProblem, query: CubeQuery) -> QueryProblem:
    """Return an error in the query of one branch with its place in the whole query."""
    if problem.field == "branch":
        return replace(problem, field=FILTER_FIELD)
    lists = {"levels": query.levels, "all-members": query.all_members, "order": [order.by for order in query.orders]}
    found = re.fullmatch(r"([\w-]+)\[(\d+)\](.*)", problem.field)
    if found and BRANCH_LEVEL in query.levels and BRANCH_LEVEL in lists.get(found[1], ())[: int(found[2]) + 1]:
        return replace(problem, field=f"{found[1]}[{int(found[2]) + 1}]{found[3]}")
    return problem


def stack_answers(query: CubeQuery, answers: Mapping[str, CellSet], template: CellSet) -> CellSet:
    """Return the results of branches one below the other. Columns and further warnings are those of `template`."""
    columns = [*template.columns]
    parts = [template, *answers.values()]
    if BRANCH_LEVEL in query.levels:
        at = query.levels.index(BRANCH_LEVEL)
        columns.insert(at, CellColumn(BRANCH_LEVEL, "level", "string"))
        rows = [(*row[:at], name, *row[at:]) for name, cells in answers.items() for row in cells.rows]
        before = (1 << at) - 1  # the bits of later levels move up, and that of the branch is never set
        grouping = [(bits & before) | (bits & ~before) << 1 for cells in answers.values() for bits in cells.grouping]
    else:
        rows = parts[1].rows
        grouping = parts[1].grouping
    stacked = CellSet(
        template.cube,
        columns,
        rows=rows,
        grouping=grouping,
        versions=join_versions({name: cells.versions for name, cells in answers.items()}),
        partial=any(cells.partial for cells in parts),
        missing=merge_warnings(warning for cells in parts for warning in cells.missing),
    )
    stacked.periods = _drop_repeats([period for cells in answers.values() for period in cells.periods])
    stacked.hints = template.hints
    return stacked


def _drop_repeats[T](values: Sequence[T]) -> list[T]:
    return [value for at, value in enumerate(values) if value not in values[:at]]


def join_versions(by_branch: Mapping[str, Mapping[str, int]]) -> dict[str, int]:
    """Return the versions of several branches as a result has them.

    >>> join_versions({"master": {"a": 7}, "plan": {"a": 8}})
    {'a': 7, 'a@plan': 8}
    """
    return {
        node if branch == MASTER else f"{node}@{branch}": version
        for branch, versions in by_branch.items()
        for node, version in versions.items()
    }


def pick_versions(versions: Mapping[str, int], branch: str) -> dict[str, int]:
    """Return the versions of one branch by node."""
    return {key.partition("@")[0]: version for key, version in versions.items() if read_branch(key) == branch}


def read_branch(key: str) -> str:
    """Return the branch in a key of `versions`."""
    return key.partition("@")[2] or MASTER


def refuse(field: str, text: str) -> QueryError:
    """Return the exception for one problem."""
    return QueryError.of([QueryProblem(INVALID_QUERY, field, text)])
