"""What a cube knows about its rows: estimates of their numbers, and the references for which every row has a match.

A wrong estimate only makes a query slower. Whether a reference is complete decides the answer, so this is proved for
the version that a query reads. After a commit that added rows, only these are checked.
"""

# ruff: noqa: S608 - names are quoted, and the expressions come from the model

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from math import inf, prod
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework.database.database import core_of
from app_framework.database.errors import EngineError
from app_framework.database.model.quoting import quote
from app_framework.database.model.schema import Reference
from app_framework.database.versions.history import DataView, rows_since
from app_framework.olap.model.dimension import Join, JoinTree, Level, place_of

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.model.rows import Row
    from app_framework.database.versions.branches import BranchView

Run = Callable[[str, Sequence[object]], "list[Row]"]
"""Runs a statement with its bound values in the version that a query reads, and returns its rows."""

ROWS_MIN = 100_000
"""The smallest base table for which rewrites pay. Choosing them takes longer than reading a smaller one."""
SAMPLE_ROWS = 500_000
SAMPLED_MEMBERS_MAX = 100
"""A sample has some hundred blocks of rows. If the rows are sorted by a level with more members, it misses some."""
ESTIMATES_MAX = 1_000
STALE_USES_MAX = 20
"""How often a finding about a large table is used after the table has changed, before it is looked up again."""


@dataclass(slots=True)
class _Finding:
    """A number that was found in a version."""

    version: int
    value: int
    stale_uses: int = 0

    def has_expired(self, changed: int) -> bool:
        """Record a use, and return whether it is time to look again. `changed` is the last version with changes."""
        self.stale_uses += changed > self.version
        return self.stale_uses > STALE_USES_MAX


class CubeStatistics:
    """The statistics of the tables of one cube. Several threads may use them.

    Args:
        database: has the tables.
        tree: the tables with all their rows, whatever a user may read.
    """

    def __init__(self, database: Database, tree: JoinTree) -> None:
        self._database = database
        self._tree = tree
        self._rows: dict[str, _Finding] = {}
        self._members = RecentValues[Hashable, tuple[int, int]](ESTIMATES_MAX)  # rows at that time, members
        self._unmatched: dict[Reference, _Finding] = {}
        self._with_history: set[str] = set()

    @property
    def is_known_small(self) -> bool:
        """Whether the present rows were counted, and are too few for any rewrite to pay."""
        base = self._tree.base.name
        found = self._rows.get(base)
        return found is not None and found.value < ROWS_MIN and found.version == self._database.changes(base).last

    def is_large(self, run: Run) -> bool:
        """Return whether the base table has enough rows for rewrites to pay."""
        return self.estimate_rows(run, self._tree.base.name) >= ROWS_MIN

    def estimate_rows(self, run: Run, table: str) -> int:
        """Return about how many rows a table has. Small tables are counted after each change."""
        found, changed = self._rows.get(table), self._database.changes(table).last
        if found is None or found.has_expired(changed) or (changed != found.version and found.value < SAMPLE_ROWS):
            # The count may not see a running commit yet, and must then be repeated after it.
            version = min(changed, self._database.version)
            found = self._rows[table] = _Finding(version, _count(run, f"SELECT count(*) FROM {quote(table)}")[0])
        return found.value

    def is_compressed(self, table: str) -> bool:
        """Return whether the repeated texts of a table are stored as entries of dictionaries."""
        return core_of(self._database).compression.is_compressed(table)

    def estimate_groups(self, run: Run, levels: Iterable[Level], *, is_thorough: bool = False) -> int:
        """Return about how many combinations of members the rows have, at least 1.

        A day has one month, so the levels of a hierarchy are counted together. Hierarchies count as independent.
        If `is_thorough`, all rows are read for the members that a sample may miss.
        """
        hierarchies: dict[tuple[str, str], list[Level]] = {}
        for level in sorted(levels, key=lambda level: level.ordinal):
            hierarchies.setdefault(place_of(level), []).append(level)
        if is_thorough:
            return prod(self.estimate_combinations(run, each, inf) for each in hierarchies.values())
        return prod(self._estimate_members(run, each, SAMPLE_ROWS) for each in hierarchies.values())

    def estimate_combinations(self, run: Run, levels: Iterable[Level], most: float) -> int:
        """Count the members of any levels together. Read all rows unless a sample has few, or more than `most`."""
        ordered = sorted(levels, key=lambda level: (level.ordinal, level.full_name))
        sampled = self._estimate_members(run, ordered, SAMPLE_ROWS)
        return self._estimate_members(run, ordered, inf) if SAMPLED_MEMBERS_MAX < sampled <= most else sampled

    def forget_estimates(self) -> None:
        """Estimate the members again when they are needed, because an estimate was far too low."""
        self._members.clear()

    def _estimate_members(self, run: Run, levels: Sequence[Level], sample_rows: float) -> int:
        tree, base, sql = self._tree, self._tree.base.name, ", ".join(level.sql for level in levels)
        rows = max(1, found.value if (found := self._rows.get(base)) else self.estimate_rows(run, base))
        key = sql, rows > sample_rows
        known = self._members.get(key)
        if known is not None and known[0] / 2 <= rows <= known[0] * 2:
            return known[1]
        if rows > sample_rows:
            sample = f"USING SAMPLE {100 * sample_rows / rows:.6f} PERCENT (system, 1)"
            tree = tree.at({base: f"(SELECT * FROM {quote(base)} {sample})"})
        source = tree.from_clause(tree.needed(path for level in levels for path in level.joins))
        try:
            seen, members = _count(run, f"SELECT count(*), approx_count_distinct(hash({sql})) FROM {source}")
        except EngineError as error:
            if error.kind == "value":  # a level cannot be computed for some row, which should fail only one attempt
                self._members.keep(key, (rows, rows))
            raise
        # If members hardly repeat in the sample, the other rows have new ones.
        members = members * rows // seen if members > seen / 2 and seen else members
        return self._members.keep(key, (rows, max(1, members)))[1]

    def is_complete(self, run: Run, view: DataView, join: Join) -> bool:
        """Return whether it is certain that each row that could refer to the table of a join has a row in it."""
        reference = join.reference
        if reference is None or reference.latest or join.flat:
            return False
        if view._branch:
            return self._is_complete_in_branch(run, view._branch, join)
        if view.sources:
            return False
        changes, version = self._database.changes, view.version
        source, target = changes(reference.source), changes(reference.target)
        if 0 < source.last <= version:
            self._with_history.add(reference.source)
        known, since = self._unmatched.get(reference), None
        if known is not None and known.value:
            if not known.has_expired(max(source.removed, target.added)):
                return False
        elif known is not None and known.version > version:
            return False  # it was proved for a later version
        elif known is not None and target.removed <= known.version:
            if source.added <= known.version or known.version == version:
                return True
            since = known.version if reference.source in self._with_history else None
        parent = self._database.tables[reference.source]
        unmatched = self._count_unmatched(run, join, quote(parent.name) if since is None else rows_since(parent, since))
        # Outside a transaction, the statement may have seen a later commit. Further rows in the source do no harm.
        if max(changes(reference.source).removed, changes(reference.target).last) > version:
            return False
        self._unmatched[reference] = _Finding(version, unmatched)
        return not unmatched

    def _is_complete_in_branch(self, run: Run, branch: BranchView, join: Join) -> bool:
        """Extend the proof for master to a branch that has added only referring rows to it."""
        assert join.reference is not None
        source, target = join.reference.source, join.reference.target
        if target in branch.own or any(branch.changed.get(name, 0) > branch.state.base for name in (source, target)):
            return False
        own = branch.own.get(source)
        return self.is_complete(run, DataView(branch.newest), join) and not (
            own and self._count_unmatched(run, join, own.added)
        )

    def _count_unmatched(self, run: Run, join: Join, rows: str) -> int:
        """Count those of some referring rows that have no match."""
        assert join.reference is not None
        parent = self._tree.joins[join.path[:-1]].table
        same = join.reference.matches(parent, "source", join.table, "target")
        # A row has at most one match. This is ten times as fast as an anti join.
        matched = f"SELECT count(*) FROM {rows} AS source JOIN {quote(join.table.name)} AS target ON {same}"
        return _count(run, f"SELECT (SELECT count(*) FROM {rows}) - ({matched})")[0]


def _count(run: Run, sql: str) -> list[int]:
    return [int(str(number)) for number in run(sql, ())[0]]
