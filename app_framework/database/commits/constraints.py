"""The check of each commit against the constraints of the model."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.database.errors import InvalidRowsError
from app_framework.database.model.model_constraint import FunctionalDependency, ModelConstraint
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.history import rows_since

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

PAIRS_MAX = 50_000
"""The largest number of pairs that are remembered for a dependency. With more, each commit checks all rows."""


class Constraints:
    """Refuses commits that violate a constraint.

    For a functional dependency, it remembers pairs that include those of all rows. New rows that agree with these
    cannot violate it, so the other rows are read only after a disagreement.
    """

    def __init__(self, tables: Mapping[str, TableSchema]) -> None:
        self._tables = tables
        self._all: frozenset[ModelConstraint] = frozenset()
        self._pairs: dict[ModelConstraint, dict[object, object]] = {}
        self._uncommitted: set[ModelConstraint] = set()  # their pairs lack the rows that a rollback would bring back
        self._too_large: set[ModelConstraint] = set()

    def exchange(self, old: Set[ModelConstraint], new: Set[ModelConstraint]) -> None:
        """Replace some constraints."""
        self._all = (self._all - old) | new
        self._pairs, self._too_large = {}, set()

    def covers(self, table: str) -> bool:
        """Return whether changes of a table have to be checked."""
        return any(table in constraint.tables for constraint in self._all)

    def check(self, cursor: Cursor, changed: Set[str], version: int) -> None:
        """Check the changes that the open transaction has made to some tables, as a new version.

        Raises:
            InvalidRowsError: a constraint is violated.
        """
        for constraint in self._all:
            tables = constraint.tables & changed
            if not tables or self._is_proven(cursor, constraint, tables, version):
                continue
            if violations := [str(row[0]) for row in cursor.rows(constraint.sql)]:
                raise InvalidRowsError(min(tables), [RowProblem(0, "", constraint.sentence(violations))])

    def end_transaction(self, *, is_committed: bool) -> None:
        """Keep or forget the pairs that were read in the transaction."""
        if not is_committed:
            for constraint in self._uncommitted:
                self._pairs.pop(constraint, None)
        self._uncommitted.clear()

    def _is_proven(self, cursor: Cursor, constraint: ModelConstraint, changed: Set[str], version: int) -> bool:
        dependency = constraint.dependency
        if dependency is None or constraint in self._too_large:
            return False
        pairs = self._pairs.pop(constraint, None)
        added = rows_since(self._tables[dependency.table], version - 1)
        if pairs is None or changed != {dependency.table} or not _add_pairs(cursor, dependency, added, pairs):
            pairs = {}
            self._uncommitted.add(constraint)
            if not _add_pairs(cursor, dependency, quote(dependency.table), pairs):
                if len(pairs) > PAIRS_MAX:
                    self._too_large.add(constraint)
                return False
        self._pairs[constraint] = pairs
        return True


def _add_pairs(cursor: Cursor, dependency: FunctionalDependency, rows: str, pairs: dict[object, object]) -> bool:
    """Add the pairs of some rows, and return whether they all fit. Members with one hash only cause a full check."""
    found = cursor.rows(
        f"SELECT hash(m), md5_number(CAST(k AS VARCHAR)) FROM ({dependency.write_pairs(rows)}) LIMIT {PAIRS_MAX + 1}"  # noqa: S608
    )
    agrees = all(pairs.setdefault(member, value) == value for member, value in found)
    return agrees and max(len(found), len(pairs)) <= PAIRS_MAX
