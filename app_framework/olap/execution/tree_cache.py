"""The rewrite `kept-trees`: statements join the levels of a tree as they were computed when its table last changed."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Hashable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, cast

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.execution.key_cache import NATIVE, CachedTable
from app_framework.olap.model.dimension import Join
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.rewrites import AppliedRewrite

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor

BYTES_MAX = 64 * 1024 * 1024
"""The memory for the trees of one cube, for all its users together."""
NODES_MAX = 200_000
"""The most nodes of a tree that is cached. Each statement flattens a larger one itself."""
_ENTRY_BYTES = 16 * 1024


@dataclass(frozen=True, slots=True)
class _Nodes:
    """The flattened rows of a tree."""

    rows: CachedTable | None  # None if they are too many, or have a type that Arrow lacks
    changed: int  # the last version that changed its table

    @property
    def size(self) -> int:
        return _ENTRY_BYTES + (0 if self.rows is None else self.rows.nbytes)


class TreeCache:
    """The newest trees of one cube, by path, time zone and the names of their nodes."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.trees = RecentValues[Hashable, _Nodes](BYTES_MAX, weigh=lambda nodes: nodes.size)


@dataclass(eq=False, repr=False)
class TreeReader:
    """Finds the trees for one request in a version of master."""

    cache: TreeCache
    cursor: Cursor
    version: int
    _found: dict[Hashable, _Nodes] = field(default_factory=dict, init=False)

    def keep(self) -> None:
        """Keep what was read. Call this only when it is certain that no commit came between the statements."""
        for name, nodes in self._found.items():
            self.cache.trees.keep(name, nodes)

    @contextmanager
    def prepare(self, plan: QueryPlan) -> Iterator[QueryPlan]:
        """Yield the plan with the cached rows in the place of its recursive queries."""
        with ExitStack() as reading:
            for number, join in enumerate(plan.joins):
                if (rows := self._find(plan, join)) is not None:
                    reading.enter_context(self.cursor.registered(name := f"##tree {number}", rows))
                    applied = AppliedRewrite("kept-trees", f"{rows.num_rows:,} nodes of {join.table.name}")
                    tree = plan.tree.with_rows(join.path, quote(name))
                    plan = replace(plan, tree=tree, rewritten=(*plan.rewritten, applied))
            yield plan

    def _find(self, plan: QueryPlan, join: Join) -> CachedTable | None:
        table = join.table.name
        name = (join.path, plan.time_zone, plan.tree.node_names.get(join.tree))
        changed = self.cache.database.changes(table).last
        if join.flat is None or table in plan.tree.sources or changed > self.version:
            return None
        nodes = self.cache.trees.get(name)
        if nodes is None or nodes.changed != changed:
            flattened = plan.tree.flatten(join).write_rows(quote(table))
            nodes = self._found[name] = _Nodes(self._read(table, flattened), changed)
        return nodes.rows

    def _read(self, table: str, flattened: str) -> CachedTable | None:
        ((is_small,),) = self.cursor.rows(f"SELECT count(*) <= {NODES_MAX} FROM {quote(table)}")
        if not is_small or any(kind not in NATIVE for _, kind, *_ in self.cursor.rows(f"DESCRIBE FROM {flattened}")):
            return None
        rows = cast("CachedTable", self.cursor.arrow(f"SELECT * FROM {flattened}"))
        return rows if rows.nbytes <= BYTES_MAX // 2 else None
