"""Decides whether changes of joined tables affect a result, which they do only if its facts join the changed rows.

A new row can only be joined by a key that had no match. These keys are usually few, and are remembered, so that a new
customer does not make anybody read all orders.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote

if TYPE_CHECKING:
    from app_framework.database.versions.changed_rows import ChangedRows
    from app_framework.olap.model.dimension import Join, JoinTree, Path
    from app_framework.olap.optimizer.statistics import Run

KEYS_MAX = 10_000
CHECKS_MAX = 64


@dataclass(frozen=True, slots=True)
class _UnmatchedKeys:
    """The keys without a match in a version, and perhaps others."""

    version: int
    hashes: frozenset[object] | None  # None if there are too many


class JoinedChanges:
    """Checks the tables that one result joins, through all its versions. Several threads may use it.

    Args:
        tree: the tables of the cube.
        paths: the joins that the result reads.
        columns: the columns that it reads of each table; by default all.

    Attributes:
        tables: the names of the joined tables and of the base table.
    """

    def __init__(
        self, tree: JoinTree, paths: Iterable[Path], columns: Mapping[str, Sequence[str]] | None = None
    ) -> None:
        self._columns = columns
        self._tree = tree
        self._joins = tree.needed(paths)
        self.tables = frozenset({tree.base.name, *(join.table.name for join in self._joins)})
        self._unmatched: dict[Path, _UnmatchedKeys] = {}
        self._checks = RecentValues[Hashable, bool](CHECKS_MAX)

    def allow_correction(self, changed: ChangedRows, run: Run) -> bool:
        """Return whether a result can be corrected by reading only the added and removed rows of the base table."""
        if not changed.is_readable or not all(map(changed.are_known, self.tables)):
            return False
        joins = [join for join in self._joins if changed.may_differ(join.table.name)]
        if not joins:
            return True
        changes = changed.database.changes
        branch = changed.view.branch
        version = branch.state.base if branch else changed.view.version
        lasts = tuple(min(changes(join.table.name).last, version) for join in self._joins)
        own = branch and (branch.state.changed if branch.state.follows and version >= changed.since else branch.state)
        if (is_allowed := self._checks.get(state := (changed.since, lasts, own))) is None:
            is_allowed = not any(self._is_joined(join, changed, run) for join in joins)
            is_settled = branch or all(changes(join.table.name).last <= version for join in joins)
            if is_settled and self._is_undisturbed(changed):
                self._checks.keep(state, is_allowed)
        return is_allowed

    def _is_undisturbed(self, changed: ChangedRows) -> bool:
        """Return whether statements saw the earlier version, even if they ran beside a commit without a transaction."""
        if changed.view.branch:  # it is always read in a transaction
            return True
        changes = changed.database.changes
        return all(changed.are_known(name) and changes(name).first <= changed.view.version for name in self.tables)

    def _is_joined(self, join: Join, changed: ChangedRows, run: Run) -> bool:
        """Return whether a fact of the earlier version may join a changed row."""
        assert join.reference is not None
        if self._has_only_unused_keys(join, changed, run):
            return False
        name = join.table.name
        parent = self._tree.joins[join.path[:-1]]
        earlier = self._tree.at({table: changed.write_earlier(table) for table in self.tables})
        rows = " UNION ALL ".join(self._write_changes(join, changed, run))
        if join.flat is not None:  # a node also changes the rows of its relatives
            old, new = (
                join.flat.write_rows(join_tree.source(name))
                for join_tree in (earlier, earlier.at(changed.view.sources))
            )
            rows = f"(FROM {old} EXCEPT FROM {new}) UNION ALL (FROM {new} EXCEPT FROM {old})"
        facts = earlier.from_clause(earlier.needed([parent.path]))
        same = join.reference.matches(parent.table, parent.alias, join.table, "#changed")
        return bool(run(f'SELECT 1 FROM {facts} SEMI JOIN ({rows}) AS "#changed" ON {same} LIMIT 1', ()))

    def _write_changes(self, join: Join, changed: ChangedRows, run: Run) -> tuple[str, str]:
        """Return the SQL of the added and the removed rows that matter to the result."""
        name = join.table.name
        if self._columns is None:
            return changed.write_added(name), changed.write_removed(name)
        return changed.write_net_changes(name, self._columns[name], run)

    def _has_only_unused_keys(self, join: Join, changed: ChangedRows, run: Run) -> bool:
        """Return whether it is certain, without reading the facts again, that they use none of the changed rows."""
        assert join.reference is not None
        reference = join.reference
        parent = self._tree.joins[join.path[:-1]].table
        pairs = zip(reference.source_columns, reference.target_columns, strict=True)
        types = [(parent.columns[source].type, join.table.columns[target].type) for source, target in pairs]
        added, removed = self._write_changes(join, changed, run)
        hashes = f"SELECT {_write_hash('target', reference.target_columns)} FROM {added} AS target"
        if not (keys := run(f"{hashes} UNION SELECT NULL FROM {removed} LIMIT {KEYS_MAX + 1}", ())):
            return True
        if join.flat or reference.latest or not all(a.family == b.family in _HASHED_FAMILIES for a, b in types):
            return False
        if len(keys) > KEYS_MAX or (None,) in keys:
            return False
        unmatched = self._read_unmatched(join, changed, run)
        return unmatched is not None and unmatched.isdisjoint(keys)

    def _read_unmatched(self, join: Join, changed: ChangedRows, run: Run) -> frozenset[object] | None:
        """Return the hashes of the keys that had no match in the earlier version, None if there are too many."""
        assert join.reference is not None
        known = self._unmatched.get(join.path)
        name = join.table.name
        columns = join.reference.source_columns
        if known and (known.version == changed.since or known.hashes is None):
            return known.hashes
        if known and not changed.database.changes(name).removed <= known.version < changed.since:
            known = None
        parent = self._tree.joins[join.path[:-1]].table
        sources = changed.write_earlier(parent.name, known.version if known else None)
        same = join.reference.matches(parent, "source", join.table, "target")
        found = run(
            f"SELECT DISTINCT {_write_hash('source', columns)} FROM {sources} AS source"
            f" ANTI JOIN {changed.write_earlier(name)} AS target ON {same} LIMIT {KEYS_MAX + 1}",
            (),
        )
        hashes = None if len(found) > KEYS_MAX else frozenset[object](found).union((known and known.hashes) or ())
        if known and (hashes is None or len(hashes) > KEYS_MAX):
            self._unmatched.pop(join.path, None)  # many of them may have a match by now
        elif self._is_undisturbed(changed):
            self._unmatched[join.path] = _UnmatchedKeys(changed.since, hashes)
        return hashes


_HASHED_FAMILIES = ("integer", "text", "uuid", "date")
"""The families of types in which equal values have the same text."""


def _write_hash(alias: str, columns: Iterable[str]) -> str:
    return f"hash({', '.join(f'CAST({alias}.{quote(column)} AS VARCHAR)' for column in columns)})"
