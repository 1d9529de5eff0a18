"""The nodes that the filters of a plan name. They are looked up in the version that the plan reads.

A name that is no node is refused, because it would silently select nothing: names change when nodes are renamed, and
when another node gets the same one. Signed sums also need the depth of a node.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, cast

from app_framework._internal.recent import RecentValues
from app_framework.errors import NEAR_KNOWN_MAX, near_matches
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.execution.node_names import choose_names, list_levels, list_plans, list_read_levels, with_names
from app_framework.olap.model.calculation import Signed
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel
from app_framework.olap.model.dimension import AnyOf, Condition, Join, JoinTree, Level, Predicate, Subtrees
from app_framework.olap.model.tree import find_owner
from app_framework.olap.optimizer.statistics import Run
from app_framework.olap.planner.cells import BaseRows, ConditionWriter
from app_framework.olap.query import In, member_text

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.versions.history import DataView
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.stages.inputs import AggregateRows

Depths = Mapping[object, int]
"""The depth of each node of a tree, by its member."""

REPORTED_MAX = 3
"""The most missing nodes that an error names for one filter."""
COMPARED_MAX = 20_000
"""The most nodes among which similar names are looked for."""
LOOKUPS_CACHED = 256
CACHED_NODES_MAX = 100
READABLE_CACHED = 8


def list_node_filters(plan: QueryPlan) -> dict[Subtrees, str]:
    """Return the filters of a plan that name nodes, each with its place in the query."""
    found = {subtree: subtree.place for subtree in _list_subtrees(plan.conditions)}
    if plan.calculations:
        for context in plan.calculations.contexts:
            found |= {subtree: "measures" for subtree in _list_subtrees(context) if subtree not in found}
    for _, members in plan.measured:
        found = list_node_filters(members) | found
    return found


def _list_subtrees(conditions: Iterable[Condition]) -> Iterator[Subtrees]:
    for condition in conditions:
        if isinstance(condition, Subtrees):
            yield from [condition] if condition.nodes else ()
        elif isinstance(condition, AnyOf):
            yield from _list_subtrees(condition.parts)


def list_signed(plan: QueryPlan) -> list[tuple[CalculatedMeasure, Signed]]:
    """Return the signed sums that a plan computes, each with its calculation."""
    owners = dict.fromkeys(
        owner for aggregate in plan.aggregates if (owner := find_owner(aggregate.name)) != aggregate.name
    )
    found = [cast("CalculatedMeasure", plan.calculations.measure(name)) for name in owners if plan.calculations]
    return [(measure, cast("Signed", measure.calculation)) for measure in found]


def with_depths(plan: QueryPlan, depths: Mapping[Subtrees, Depths]) -> QueryPlan:
    """Return a plan whose signed sums know the depths of the nodes that filters select alone."""
    alone = [(depth, *depth.nodes) for depth in depths if len(depth.nodes) == 1]
    known = tuple(((subtree.hierarchy, node), depths[subtree].get(node, 0)) for subtree, node in alone)
    if not known:
        return plan
    signed = {
        measure.name: replace(measure, calculation=replace(own, depths=known)) for measure, own in list_signed(plan)
    }
    measured = tuple((level, with_depths(members, depths)) for level, members in plan.measured)
    return replace(plan.measuring(signed) if signed else plan, measured=measured)


def refuse_missing(
    filter_: Subtrees, field: str, found: Collection[object], names: Iterable[object], *, is_part: bool
) -> None:
    """Refuse a filter that names other nodes than those that were found.

    Args:
        filter_: the filter.
        field: its place in the query.
        found: the nodes that exist.
        names: the nodes that may have been meant. They are read only if one is missing.
        is_part: whether rules limit the rows. A node without readable rows is then as unknown as a wrong name, and
            measures that name one have no value.

    Raises:
        QueryError: a node is missing.
    """
    missing = [*islice((node for node in filter_.nodes if node not in found), REPORTED_MAX)]
    if not missing or (is_part and field == "measures"):
        return
    known = [member_text(name) for name in islice(names, COMPARED_MAX) if name is not None]
    tree = filter_.levels[0].hierarchy
    whose = " with rows that you may read" if is_part else ""
    problems = []
    for node in missing:
        text = f"tree {tree!r} has no node {repr(node) if isinstance(node, str) else member_text(node)}{whose}."
        problems.append(QueryProblem(INVALID_QUERY, field, text, _suggest(member_text(node), known)))
    raise QueryError.of(problems)


def _suggest(name: str, known: Sequence[str]) -> tuple[str, ...]:
    """Return the nodes that have a name with their key appended, or else those with a similar name."""
    if shared := sorted(candidate for candidate in known if candidate.startswith(f"{name} (")):
        return tuple(shared[:REPORTED_MAX])
    chunks = (known[start : start + NEAR_KNOWN_MAX] for start in range(0, len(known), NEAR_KNOWN_MAX))
    return near_matches(name, [match for chunk in chunks for match in near_matches(name, chunk)])


class NodeFinder:
    """Looks up nodes in the tables of one cube, and remembers them until these tables change."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._found = RecentValues[object, Depths](LOOKUPS_CACHED)
        self._readable = RecentValues[object, Sequence[object]](READABLE_CACHED)

    def name(
        self, model: CubeModel, plan: QueryPlan, view: DataView, run: Run, aggregate: AggregateRows | None = None
    ) -> QueryPlan:
        """Return the plan of a restricted user with the names that the nodes have for her."""
        names = {}
        joins = [join for own in list_plans(plan) for join in own.joins]
        joins += plan.tree.needed({path for level in list_read_levels(plan) for path in level.joins})
        for join in {join.path: join for join in joins}.values():
            if join.flat and join.flat.name and (levels := list_levels(model, join.tree)):
                tree = plan.tree.at(view.sources)
                key = None if aggregate else self._find_state(levels, tree, view, plan.time_zone)
                readable = self._readable.get((join.path, key)) if key else None
                if readable is None:
                    readable = _read_readable(join, levels, tree, run, aggregate)
                    if key:
                        self._readable.keep((join.path, key), readable)
                names[join.tree] = choose_names(model, plan, join.tree, readable)
        return with_names(plan, names)

    def resolve(self, plan: QueryPlan, view: DataView, run: Run, aggregate: AggregateRows | None = None) -> QueryPlan:
        """Return a plan with the depths of its nodes in a version, or in the engine that `aggregate` asks.

        Raises:
            QueryError: a filter names a node that does not exist.
        """
        depths = {}
        for filter_, field in list_node_filters(plan).items():
            tree = plan.tree.at(view.sources)
            members = _write_members(filter_.levels, tree, aggregate)
            state = None if aggregate else self._find_state(filter_.levels, tree, view, plan.time_zone)
            key = filter_, state, tree.node_names.get(filter_.hierarchy)
            is_cacheable = state is not None and len(filter_.nodes) <= CACHED_NODES_MAX
            found = self._found.get(key) if is_cacheable else None
            depths[filter_] = _read_depths(filter_, tree, members, run) if found is None else found
            if is_cacheable:
                self._found.keep(key, depths[filter_])
            names = _list_names(members, run)
            refuse_missing(filter_, field, depths[filter_], names, is_part=tree.rule is not None)
        return with_depths(plan, depths)

    def _find_state(self, levels: Sequence[Level], tree: JoinTree, view: DataView, time_zone: str) -> Hashable | None:
        """Return a value that is the same while the readable nodes of a tree are; None for older rows or a branch."""
        tables = {join.table.name for join in tree.needed(levels[0].joins) if join.flat}
        if tree.rule is not None:
            tables |= tree.base_tables | {join.table.name for join in tree.needed(levels[0].joins)}
        changed = max(self._database.changes(table).last for table in tables)
        return (changed, time_zone) if changed <= view.version and not view.sources else None


def _read_readable(
    join: Join, levels: Sequence[Level], tree: JoinTree, run: Run, aggregate: AggregateRows | None
) -> Sequence[object]:
    """Return the members of a tree that have readable rows and may end with a key."""
    # Most trees have no two nodes with one name, and their table shows that without the facts.
    if aggregate is None and not run(tree.flatten(join).write_has_shared_names(tree.source(join.table.name)), ()):
        return ()
    sql = f"SELECT DISTINCT m FROM {_write_members(levels, tree, aggregate)} WHERE ends_with(m, ')')"
    return [member for (member,) in run(sql, ())]


def _read_depths(filter_: Subtrees, tree: JoinTree, members: str, run: Run) -> Depths:
    where = ConditionWriter(BaseRows(tree))
    wanted = where.write(Predicate(replace(filter_.levels[0], sql="m"), In(filter_.nodes)))
    sql = f"SELECT m, min(depth) FROM {members} WHERE {wanted} GROUP BY m"
    return dict(cast("list[tuple[object, int]]", run(sql, where.parameters)))


def _list_names(members: str, run: Run) -> Iterator[object]:
    """Yield the nodes of a tree, those near the roots first."""
    sql = f"SELECT m FROM {members} GROUP BY m ORDER BY min(depth), m LIMIT {COMPARED_MAX}"
    yield from (row[0] for row in run(sql, ()))


def _write_members(of_tree: Sequence[Level], tree: JoinTree, aggregate: AggregateRows | None = None) -> str:
    """Return a table with the members of all levels, `m`, and the `depth` of their level."""
    levels = {f"m{i}": level.sql for i, level in enumerate(of_tree)}
    (path,) = of_tree[0].joins
    columns = ", ".join(f"{sql} AS {name}" for name, sql in levels.items())
    rows = f"SELECT DISTINCT {columns} FROM {tree.from_referenced(path, tree.needed([path]))}"
    paths = f"SELECT [{', '.join(levels)}] AS path FROM ({aggregate(rows, ()) if aggregate else rows})"
    return f"(SELECT unnest(path) AS m, unnest(range(1, len(path) + 1)) AS depth FROM ({paths}))"
