"""Checks of keys and references: keys are unique, references find at most one row, and they form no circle."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.commits.row_checks import check_stored_rows
from app_framework.database.errors import ModelProblem
from app_framework.database.model.equality import have_order
from app_framework.database.model.schema import Reference, ReferenceSyntaxError, Table, TableSchema
from app_framework.database.versions.version import PROVED_KEYS
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

EXAMPLES_MAX = 3


class ReferenceCheck:
    """Reads the references of a model and collects all their errors.

    Args:
        tables: the existing tables.
        declared: the names of all declared tables. References to tables that failed to load are not reported again.

    Attributes:
        references: the valid references, with the path of each.
    """

    def __init__(self, tables: Mapping[str, TableSchema], declared: Iterable[str]) -> None:
        self.references: list[tuple[Reference, tuple[str | int, ...]]] = []
        self.problems: list[ModelProblem] = []
        self._tables = tables
        self._declared = frozenset(declared)

    def read(self, texts: Sequence[str | Reference]) -> tuple[Reference, ...]:
        """Return the valid references, and collect the problems of the others."""
        for position, text in enumerate(texts):
            path = ("database", "references", position)
            try:
                reference = text if isinstance(text, Reference) else Reference.parse(text)
            except ReferenceSyntaxError as error:
                self._add(path, "INVALID_REFERENCE", str(error))
                continue
            if self._makes_sense(reference, path):
                self.references.append((reference, path))
        self._refuse_cycle()
        return tuple(reference for reference, _ in self.references)

    def _makes_sense(self, reference: Reference, path: tuple[str | int, ...]) -> bool:
        before = len(self.problems)
        known = [
            self._knows(reference.source, reference.source_columns, path),
            self._knows(reference.target, reference.target_columns, path),
        ]
        if all(known):
            self._compare_types(reference, path)
        twin = next((r for r, _ in self.references if (r.source, r.name) == (reference.source, reference.name)), None)
        if twin is not None:
            self._add(
                path,
                "DUPLICATE_REFERENCE",
                f"table {reference.source!r} has two references called {reference.name!r}:"
                f" `{twin}` and `{reference}`. Name one with `as`.",
            )
        return all(known) and len(self.problems) == before

    def _knows(self, table: str, columns: Iterable[str], path: tuple[str | int, ...]) -> bool:
        schema = self._tables.get(table)
        if schema is None:
            if table not in self._declared:
                near = near_matches(table, self._declared)
                self._add(path, "UNKNOWN_TABLE", f"there is no table {table!r}.", near, table)
            return False
        unknown = [column for column in columns if column not in schema.columns]
        for column in unknown:
            near = near_matches(column, schema.columns)
            self._add(path, "UNKNOWN_COLUMN", f"{schema.explain_absence(column)}.", near, column)
        return not unknown

    def _compare_types(self, reference: Reference, path: tuple[str | int, ...]) -> None:
        source = self._tables[reference.source]
        target = self._tables[reference.target]
        for a, b in zip(reference.source_columns, reference.target_columns, strict=True):
            left = source.columns[a].type
            right = target.columns[b].type
            latest = b == reference.latest
            if not (have_order(left, right) if latest else left.comparable_to(right)):
                why = "nothing says which one is later" if latest else "they can never be equal"
                self._add(
                    path,
                    "TYPE_MISMATCH",
                    f"{source.name}.{a} is {left} and {target.name}.{b} is {right}: {why}."
                    " Declare the type of one of them in its table's `columns`.",
                )

    def _refuse_cycle(self) -> None:
        targets: dict[str, list[str]] = {}
        for reference, path in self.references:
            way = _way(targets, reference.target, reference.source)
            if way:
                circle = " -> ".join([reference.source, *way])
                self._add(path, "REFERENCE_CYCLE", f"the references form a cycle: {circle}.")
            else:
                targets.setdefault(reference.source, []).append(reference.target)

    def _add(
        self, path: tuple[str | int, ...], code: str, message: str, near: tuple[str, ...] = (), word: str = ""
    ) -> None:
        self.problems.append(ModelProblem(path, code, message, near, word=word))


def renew_proofs(
    cursor: Cursor, tables: Mapping[str, TableSchema], references: Sequence[Reference], unchanged: Set[str]
) -> set[str]:
    """Record the keys of all tables of a file as proved, and return the tables whose rows need no check.

    Commits keep unique what was unique at the start, so the next start with the same rules need not read the rows.
    The caller checks the other tables in the same transaction, and rolls it back if one fails.

    Args:
        cursor: the cursor of the transaction that opens the database.
        tables: the declared tables.
        references: the declared references.
        unchanged: the tables that still have the rows of the last run.
    """
    rules = {name: _describe_rules(table, references) for name, table in tables.items()}
    proved = {str(name): text for name, text in cursor.rows(f"SELECT table_name, rules FROM {PROVED_KEYS}")}
    if proved != rules:
        cursor.execute(f"DELETE FROM {PROVED_KEYS}")
        cursor.append(PROVED_KEYS, ["table_name", "rules"], [*rules.items()])
    return {name for name in unchanged & rules.keys() if proved.get(name) == rules[name]}


def _describe_rules(table: TableSchema, references: Sequence[Reference]) -> str:
    """Return the key of a table, its other unique columns and its checks, with the types of their columns."""
    targets = {reference.target_columns for reference in references if reference.target == table.name} - {table.key}
    types = {name: column.type.sql for name, column in table.columns.items()}
    unique = [{name: types.get(name) for name in columns} for columns in (table.key, *sorted(targets))]
    checks = [[check.sql, *(types[name] for name in check.columns)] for check in table.checks]
    return json.dumps([*unique, *checks])


def check_rows(
    cursor: Cursor,
    tables: Mapping[str, TableSchema],
    declared: Sequence[Table],
    references: Sequence[tuple[Reference, tuple[str | int, ...]]],
) -> list[ModelProblem]:
    """Return the problems that only the rows can show: failed checks, and repeated keys or targets of references."""
    problems = [problem for table in tables.values() for problem in check_stored_rows(cursor, table)]
    checked: set[tuple[str, frozenset[str]]] = set()
    for table in declared:
        if table.key and table.name in tables and set(table.key) <= tables[table.name].columns.keys():
            checked.add((table.name, frozenset(table.key)))
            path = (*table.path, "key")
            problems += _nulls(cursor, tables[table.name], table.key, path)
            problems += _collisions(cursor, tables[table.name], table.key, path, "")
    for reference, path in references:
        columns = (reference.target, frozenset(reference.target_columns))
        if columns not in checked and reference.target in tables:
            checked.add(columns)
            why = f"`{reference}` needs at most one row: "
            problems += _collisions(cursor, tables[reference.target], reference.target_columns, path, why)
    return problems


def _collisions(
    cursor: Cursor, table: TableSchema, columns: Sequence[str], path: tuple[str | int, ...], why: str
) -> Iterable[ModelProblem]:
    """Yield a problem with examples if several rows have the same values in `columns`. Rows with a null are ignored."""
    complete = " AND ".join(f"{quote(column)} IS NOT NULL" for column in columns)
    shared = f"SELECT {names(columns)} FROM {quote(table.name)} WHERE {complete} GROUP BY ALL HAVING count(*) > 1"
    examples = cursor.rows(f"{shared} ORDER BY ALL LIMIT {EXAMPLES_MAX}")
    if not examples:
        return
    total = cursor.rows(f"SELECT count(*) FROM ({shared})")[0][0]
    values = ", ".join(columns)
    lines = [
        f"    ({', '.join(_shown(value) for value in example)}): {_rows_with(cursor, table, columns, example)}"
        for example in examples
    ]
    yield ModelProblem(
        path,
        "NOT_UNIQUE",
        f"{why}({values}) is not a key of table {table.name!r}; values that several rows share: {total:,}.\n"
        + "\n".join(lines),
    )


def _rows_with(cursor: Cursor, table: TableSchema, columns: Sequence[str], values: Sequence[object]) -> str:
    """Describe rows with the same values by the columns in which they differ, so that a person can find them."""
    same = " AND ".join(f"{quote(column)} = ?" for column in columns)
    others = [column for column in table.columns.values() if column.name not in columns]
    select = ", ".join(f"CAST({quote(column.name)} AS VARCHAR)" for column in others) or "NULL"
    rows = cursor.rows(
        f"SELECT {select} FROM {quote(table.name)} WHERE {same} ORDER BY ALL LIMIT {EXAMPLES_MAX + 1}", values
    )
    differing = [i for i, _ in enumerate(others) if len({row[i] for row in rows}) > 1][:4]
    if not differing:
        return f"{len(rows)} equal rows"
    return " | ".join(
        ", ".join(f"{others[i].name}={row[i] if row[i] is not None else 'N/A'}" for i in differing) for row in rows
    )


def _nulls(
    cursor: Cursor, table: TableSchema, columns: Sequence[str], path: tuple[str | int, ...]
) -> Iterable[ModelProblem]:
    missing = " OR ".join(f"{quote(column)} IS NULL" for column in columns)
    count = cursor.rows(f"SELECT count(*) FROM {quote(table.name)} WHERE {missing}")[0][0]
    if count:
        text = f"the key ({', '.join(columns)}) of table {table.name!r} is null in rows: {count:,}."
        yield ModelProblem(path, "NULL_KEY", text)


def _way(targets: Mapping[str, Sequence[str]], start: str, goal: str) -> list[str]:
    """Return the tables on a path of references from `start` to `goal`, empty if there is none."""
    if start == goal:
        return [start]
    for step in targets.get(start, ()):
        if way := _way(targets, step, goal):
            return [start, *way]
    return []


def _shown(value: object) -> str:
    return repr(value) if isinstance(value, str) else str(value)
