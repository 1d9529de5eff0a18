"""The check of branches and retained versions against keys and references that are newer than their rows."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import FROM, TO
from app_framework.database.errors import ModelProblem
from app_framework.database.model.schema import Reference, Table, TableSchema
from app_framework.database.versions.branches import Overlay, list_branch_rows
from app_framework.database.versions.history import present_rows, removed_rows, tables_with_history
from app_framework.database.versions.version import Branch

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


@dataclass(frozen=True, slots=True)
class _Rule:
    """Columns whose values must be unique."""

    table: TableSchema
    columns: Sequence[str]
    path: tuple[str | int, ...]
    reference: Reference | None = None  # None for the key, which must not be null either

    def write_violation(self) -> str:
        """Write the condition that a group of rows with the same values violates the rule."""
        missing = " OR ".join(f"{quote(column)} IS NULL" for column in self.columns)
        return f"count(*) > 1 {'AND NOT' if self.reference else 'OR'} ({missing})"

    def write_suspects(self, rows: str, others: Iterable[str]) -> str:
        """Write those rows whose values are also in some other tables."""
        values = " UNION ALL ".join(f"SELECT {names(self.columns)} FROM {other}" for other in others)
        same = " AND ".join(f"a.{name} IS NOT DISTINCT FROM b.{name}" for name in map(quote, self.columns))
        return f"(FROM {rows} AS a SEMI JOIN ({values}) AS b ON {same})"

    def __str__(self) -> str:
        return f"`{self.reference}`" if self.reference else f"the key of table {self.table.name!r}"


class HistoryCheck:
    """Checks the rows that master does not have now, after `check_rows` has checked the others. See there."""

    def __init__(
        self,
        cursor: Cursor,
        tables: Mapping[str, TableSchema],
        declared: Sequence[Table],
        references: Sequence[tuple[Reference, tuple[str | int, ...]]],
    ) -> None:
        self._cursor = cursor
        self._tables = tables
        changed = tables_with_history(cursor) & tables.keys() if tables else frozenset()
        self._rules = [_Rule(tables[e.name], e.key, (*e.path, "key")) for e in declared if e.key and e.name in changed]
        self._rules += [
            _Rule(tables[reference.target], reference.target_columns, path, reference)
            for reference, path in references
            if reference.target in changed and not is_guaranteed(reference, tables[reference.target])
        ]

    def check_branches(self, branches: Collection[Branch]) -> Iterator[ModelProblem]:
        """Yield a problem for each rule that a branch violates."""
        if self._rules:
            for branch in branches:
                overlay = Overlay(self._cursor, branch, self._tables)
                for rule in self._rules:
                    if reason := self._explain_violation(rule, overlay):
                        text = (
                            f"{rule} does not hold in branch {branch.name!r}: {reason}. Start without it, and correct"
                            " or delete the branch. Deleting it drops the rows that were written to it."
                        )
                        yield ModelProblem(rule.path, "NOT_UNIQUE", text)

    def find_last_violation(self, retained: Sequence[int]) -> tuple[int, str]:
        """Return the newest of some versions that violates a rule, and the reason; 0 if none does."""
        found = [(0, "")]
        version = quote("#(version)")
        for rule in self._rules:
            removed = removed_rows(rule.table)
            rows = f"{rule.write_suspects(present_rows(rule.table), [removed])} UNION ALL BY NAME FROM {removed}"
            violating = (
                f"SELECT {version} FROM ({rows}), (SELECT unnest(CAST(? AS BIGINT[])) AS {version})"
                f" WHERE ({quote(FROM)} > {version} OR {quote(TO)} <= {version}) IS NOT TRUE"
                f" GROUP BY {version}, {names(rule.columns)} HAVING {rule.write_violation()}"
            )
            last = self._cursor.count(f"SELECT max({version}) FROM ({violating})", [[*retained]])
            found.append((last, f"{rule} does not hold there"))
        return max(found)

    def _explain_violation(self, rule: _Rule, overlay: Overlay) -> str:
        table = rule.table
        shown = ", ".join(rule.columns)
        if rule.reference and overlay.branch.follows and overlay.has_own_rows(table):
            return f"master could add a second row beside one of the branch, because ({shown}) is not the key"
        rows = rule.write_suspects(overlay.source(table), [removed_rows(table), *list_branch_rows(self._cursor, table)])
        values = ", ".join(f"coalesce(CAST({quote(column)} AS VARCHAR), 'null')" for column in rule.columns)
        found = self._cursor.rows(
            f"SELECT concat_ws(', ', {values}), count(*) FROM {rows} GROUP BY {names(rule.columns)}"
            f" HAVING {rule.write_violation()} ORDER BY ALL LIMIT 1"
        )
        return "".join(f"({shown}) is ({text}) in {count} of its rows" for text, count in found)


def is_guaranteed(reference: Reference, target: TableSchema) -> bool:
    """Return whether the key of its target already ensures that a reference finds at most one row."""
    return bool(target.key) and {*target.key} <= {*reference.target_columns}
