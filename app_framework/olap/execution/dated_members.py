"""The members of a calendar's levels that the facts have. After a commit, only those of its rows are read again."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Set
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import quote
from app_framework.database.engine.result_size import find_transfer_limit
from app_framework.olap.calendars.days import DAYS_MAX, Bind, pack, valued_column, write_list
from app_framework.olap.model.dimension import FirstMember
from app_framework.olap.planner.cells import ConditionWriter, key_expressions, select_cells, sort_key, sort_key_columns
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.windows import has_value

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.changed_rows import ChangedRows

TOUCHED_MAX = 100
"""The most days that are looked up. If commits have touched more, all rows are read."""

Texts = tuple[str | None, ...]
DatedMembers = Mapping[Texts, Texts]
"""For each combination of members, their sort keys, and whether each measure has a value."""
Choose = Callable[[QueryPlan], AbstractContextManager[QueryPlan]]
"""Returns a plan over the rows of the version that is read, or over aggregates that cover it."""


class MemberReader:
    """Reads the groups of a plan, whose keys are the levels of a calendar."""

    def __init__(self, cursor: Cursor, plan: QueryPlan, choose: Choose) -> None:
        self._cursor = cursor
        self._plan = plan
        self._choose = choose
        self._types = {quote(key.name): key.level.type.sql for key in plan.keys}
        for key in plan.keys:
            if key.level.order.key and key.level.order.type is not None:
                self._types[quote(sort_key(key.name))] = key.level.order.type.sql

    def read(self, among: Collection[Texts] = ()) -> DatedMembers:
        """Return all groups, or at least those `among` some that exist. Stop after more than `DAYS_MAX`."""
        with self._choose(self._plan) as chosen:
            return self._read_groups(chosen, among)

    def correct(self, known: DatedMembers, changed: ChangedRows) -> DatedMembers | None:
        """Return the groups after some commits, None if all rows have to be read."""
        plan = self._plan
        base = self._plan.tree.base.name
        joined = {join.table.name for join in plan.joins} | (plan.tree.base_tables - {base})
        if any(map(changed.may_differ, joined)):
            return None
        if not changed.may_differ(base):
            return known
        is_own_tree = any(join.path and join.table.name == base for join in plan.tree.joins.values())
        if (
            is_own_tree
            or not changed.are_known(base)
            or any(isinstance(condition, FirstMember) for condition in plan.conditions)
        ):
            return None

        def read_rows(rows: str) -> DatedMembers:
            return self._read_groups(replace(plan.at({**changed.view.sources, base: rows}), aggregates=()))

        added = read_rows(changed.write_added(base))
        removed = read_rows(changed.write_removed(base)) if changed.may_have_removals(base) else {}
        # Whether a measure has a value may depend on all rows of its day.
        touched: Set[Texts] = removed.keys() | added.keys() if plan.aggregates else removed.keys() - added.keys()
        if len(touched) > TOUCHED_MAX or len(removed) > DAYS_MAX:
            return None
        certain = {members: flags for members, flags in {**known, **added}.items() if members not in touched}
        return {**certain, **self.read(touched)} if touched else certain

    def write_table(self, groups: DatedMembers, bind: Bind) -> str:
        """Write the query that returns some groups."""
        types = self._types | {valued_column(i): "BOOLEAN" for i in range(len(self._plan.aggregates))}
        rows = [members + flags for members, flags in groups.items()]
        return "SELECT " + ", ".join(
            f"unnest({write_list(bind(pack(row[i] for row in rows)), kind)}) AS {name}"
            for i, (name, kind) in enumerate(types.items())
        )

    def _read_groups(self, plan: QueryPlan, among: Collection[Texts] = ()) -> DatedMembers:
        facts = plan.facts_of(Cuboid(plan.keys))
        where = ConditionWriter(facts)
        keys = key_expressions(plan.keys, facts)
        values = [replace(aggregate, name=f"#value {i}") for i, aggregate in enumerate(plan.aggregates)]
        columns = [f"{sql} AS {quote(key.name)}" for key, sql in zip(plan.keys, keys, strict=True)]
        columns += sort_key_columns([(key.name, key.level) for key in plan.keys], keys, facts, grouped=False)
        columns += [f"{facts.measure(value)} AS {quote(value.name)}" for value in values]
        conditions = [*map(where.write, plan.conditions)]
        for i, key in enumerate(plan.keys if among else ()):
            members = {group[i] for group in among}
            listed = ", ".join(f"CAST({where.bind(member)} AS {key.level.type.sql})" for member in members)
            conditions.append(f"({keys[i]} IN ({listed}){f' OR {keys[i]} IS NULL' * (None in members)})")
        groups = select_cells(columns, facts.source(join.path for join in plan.joins), conditions, ", ".join(keys))
        texts = ", ".join(f"CAST({sql} AS VARCHAR)" for sql in (*self._types, *map(has_value, values)))
        sql = f"SELECT {texts} FROM ({groups}) LIMIT {DAYS_MAX + 1}"
        rows = self._cursor.rows(sql, where.parameters, bytes_max=find_transfer_limit())
        return {row[: len(keys)]: row[len(keys) :] for row in cast("list[Texts]", rows)}
