"""The rewrite `kept-keys`: the members of a level in a joined table are listed without reading the base table.

It also applies to queries that aggregate nothing, and whose levels and filters read only joined tables.

These members depend only on which keys the rows of the base table use. The used keys are cached until it changes,
and serve every level behind the same reference. For each level, one key per member is cached too, because joining all
keys of a large table takes several times as long as reading it. The ordinary statement then reads these keys in the
place of the base table, so null keys and keys without a match have the same members as before.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import logging
import re
from collections.abc import Hashable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Protocol, cast

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.rows import ArrowStream, ArrowTable
from app_framework.database.versions.branches import MASTER
from app_framework.olap.model.dimension import JoinTree, Level
from app_framework.olap.planner.cells import BaseRows
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.rewrites import AppliedRewrite

if TYPE_CHECKING:
    from app_framework._internal.tabular.columns import Column
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView

_log = logging.getLogger("app_framework.olap.rewrites")

BYTES_MAX = 64 * 1024 * 1024
"""The memory for the keys of one cube, for all its users together."""
KEYS_MAX = 2_000_000
"""The most keys that are cached for one reference. With more, members are read from the base table."""
_ENTRY_BYTES = 16 * 1024
NATIVE = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "DATE", "VARCHAR")
"""The types of keys that are cached as they are. Arrow lacks some of the others, so these are cached as texts."""


class CachedTable(ArrowTable, ArrowStream, Protocol):
    """Rows that statements can read again and again."""

    nbytes: int


@dataclass(frozen=True, slots=True)
class _Keys:
    """The result of a query for keys in one state of its tables."""

    rows: CachedTable | None  # None if they are too many
    state: Hashable
    tables: frozenset[str]
    branch: str
    version: int

    @property
    def size(self) -> int:
        return _ENTRY_BYTES + (0 if self.rows is None else self.rows.nbytes)


class KeyCache:
    """The keys of one cube that were used last, by time zone and the SQL that reads them, which has a user's rule."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.keys = RecentValues[Hashable, _Keys](BYTES_MAX, weigh=lambda keys: keys.size)

    def drop_outdated(self) -> None:
        """Drop the keys that no version that can still be read is known to have."""
        database = self.database

        def is_outdated(keys: _Keys) -> bool:
            if keys.branch != MASTER:
                branch = database.branches.get(keys.branch)
                return branch is None or branch.version != keys.version
            return keys.version not in database.versions and keys.state != self.last_change(keys.tables)

        self.keys.discard(is_outdated)

    def last_change(self, tables: frozenset[str]) -> int:
        """Return the last version that changed one of some tables."""
        return max(self.database.changes(table).last for table in tables)


@dataclass(eq=False, repr=False)
class KeyReader:
    """Finds the keys for one request in one version."""

    cache: KeyCache
    cursor: Cursor
    view: DataView
    branch: str
    _found: dict[Hashable, _Keys] = field(default_factory=dict, init=False)

    def keep(self) -> None:
        """Keep what was read. Call this only when it is certain that no commit came between the statements."""
        self.cache.drop_outdated()
        for name, keys in self._found.items():
            self.cache.keys.keep(name, keys)

    @contextmanager
    def prepare(self, plan: QueryPlan) -> Iterator[QueryPlan]:
        """Yield the plan over one key per combination of members, or the same plan if there are too many."""
        tree = plan.tree
        levels = _list_levels(plan)
        columns = list_key_columns(plan)
        base = quote(tree.joins[()].alias)
        distinct = f"SELECT DISTINCT {names(column.name for column in columns)} FROM {tree.from_clause(())}"
        values = [*(level.sql for level in levels), *filter(None, (key.level.order.key for key in plan.keys))]
        chosen = f"SELECT DISTINCT ON ({', '.join(values)}) {base}.* FROM "
        name = chosen + _replace_base_rows(tree, f"({distinct})").from_clause(plan.joins), plan.time_zone
        used_name = (distinct, plan.time_zone)
        tables = plan.tables
        keys = self._get(name, tables)
        if keys is None:
            used = self._get(used_name, tree.base_tables) or self._read(used_name, tree.base_tables, distinct, columns)
            if used.rows is None:
                yield plan
                return
            with self._as_base(tree, used.rows, columns) as over_used:
                keys = self._read(name, tables, chosen + over_used.from_clause(plan.joins), columns)
        with ExitStack() as reading:
            if keys.rows is not None:
                rows = _KeyRows(reading.enter_context(self._as_base(tree, keys.rows, columns)))
                shown = ", ".join(level.name for level in levels)
                applied = AppliedRewrite("kept-keys", f"{keys.rows.num_rows:,} keys have the members of {shown}")
                _log.debug("cube %r: %s", plan.cube, applied)
                plan = replace(plan, facts={Cuboid(plan.keys): rows}, rewritten=(*plan.rewritten, applied))
            yield plan

    def _get(self, name: Hashable, tables: frozenset[str]) -> _Keys | None:
        keys = self.cache.keys.get(name)
        return keys if keys is not None and keys.state == self._find_state(tables) else None

    def _read(self, name: Hashable, tables: frozenset[str], sql: str, columns: Sequence[Column]) -> _Keys:
        state = self._find_state(tables)
        stored = [
            f"CAST({quote(column.name)} AS {column.type.sql if column.type.sql in NATIVE else 'VARCHAR'}) AS k{i}"
            for i, column in enumerate(columns)
        ]
        rows = cast("CachedTable", self.cursor.arrow(f"SELECT {', '.join(stored)} FROM ({sql}) LIMIT {KEYS_MAX + 1}"))
        fits = rows.num_rows <= KEYS_MAX and rows.nbytes <= BYTES_MAX // 2
        keys = self._found[name] = _Keys(rows if fits else None, state, tables, self.branch, self.view.version)
        return keys

    def _find_state(self, tables: frozenset[str]) -> Hashable:
        """Return a value that is the same as long as the rows of some tables are."""
        changed = self.cache.last_change(tables)
        view = self.view
        is_present = self.branch == MASTER and not view.sources and changed <= view.version
        return changed if is_present else (self.branch, view.version)

    @contextmanager
    def _as_base(self, tree: JoinTree, rows: CachedTable, columns: Sequence[Column]) -> Iterator[JoinTree]:
        """Yield the tree with keys in the place of its base table."""
        typed = [f"CAST(k{i} AS {column.type.sql}) AS {quote(column.name)}" for i, column in enumerate(columns)]
        with self.cursor.registered("##keys", rows):
            yield _replace_base_rows(tree, f"(SELECT {', '.join(typed)} FROM {quote('##keys')})")


class _KeyRows(BaseRows):
    """Cached keys, joined with the rows that they refer to."""

    def __str__(self) -> str:
        return "the kept keys"


def list_key_columns(plan: QueryPlan) -> list[Column]:
    """Return the columns of the base table that refer to the tables of a plan, none if it needs more of the rows."""
    if plan.aggregates or plan.calculations is not None or plan.measured or not plan.keys or not plan.of_rows:
        return []
    if plan.has_bridge:
        return []
    # The engine could test an expression of the user on joined rows that no readable row refers to.
    if plan.has_derived and plan.tree.rule is not None:
        return []
    levels = _list_levels(plan)
    base = plan.tree.joins[()]
    reads_base = re.compile(rf'(?<!\w){re.escape(quote(base.alias)[1:-1])}"?\.', re.IGNORECASE)
    if not levels or any(not level.joins or reads_base.search(f"{level.sql} {level.order.key}") for level in levels):
        return []
    references = [join.reference for join in plan.joins if join.reference is not None and len(join.path) == 1]
    return [
        base.table.columns[name]
        for name in sorted({name for reference in references for name in reference.source_columns})
    ]


def has_few_keys(plan: QueryPlan) -> bool:
    """Return whether a plan reads one plain reference. Several, or one to the latest row, may have a key per row."""
    first, *others = (join.reference for join in plan.joins if len(join.path) == 1)
    return not others and first is not None and not first.latest


def _list_levels(plan: QueryPlan) -> list[Level]:
    """Return the levels of the model that decide in which cell a row is, and whether it passes the filters."""
    levels = {row_level for level in plan.levels_read(Cuboid(plan.keys)) for row_level in level.of_rows}
    return sorted(levels, key=lambda level: level.full_name)


def _replace_base_rows(tree: JoinTree, rows: str) -> JoinTree:
    """Return a tree with other rows of its base table. They have passed the rule, which is not applied again."""
    return JoinTree.at(tree, {**tree.sources, tree.base.name: rows})
