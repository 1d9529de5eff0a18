"""The rewrite `member-codes`: rows are grouped by small numbers instead of texts.

The engine hashes and compares each text of each row, unless there is only one key. But it computes a `TRY_CAST` only
once for each entry of a block's dictionary, and finds the groups of ENUMs by their position in an array.

A text that the ENUM lacks would become null. So the texts of a column are proved for the version that a query reads.
After a commit, and in a branch, only the added rows are read for that. A text that no row has any more does no harm.
"""

# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import literal, names, quote
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.database.versions.history import DataView, rows_since
from app_framework.olap.optimizer.statistics import STALE_USES_MAX, Run

if TYPE_CHECKING:
    from collections.abc import Mapping

    from app_framework.database import Database
    from app_framework.olap.model.cube_model import AggregateMeasure
    from app_framework.olap.model.dimension import Join, JoinTree, Level, Path


TEXTS_MAX = 255
"""The most texts of a column with codes, which then take one byte."""
CHARS_MAX = 8_000
"""The largest length of these texts together. They are part of each statement."""


@dataclass(frozen=True, slots=True)
class TextColumn:
    """A column whose texts are the members of a level."""

    join: Join
    name: str

    @staticmethod
    def of(level: Level, tree: JoinTree) -> TextColumn | None:
        """Return the column of a level, None if its members are computed or are not texts."""
        read = next(iter(level.expression.names), None)
        if level.type.sql != "VARCHAR" or level.derived or not isinstance(read, tuple):
            return None
        return TextColumn._if_plain(tree.joins[read[0]], read[1], level.sql)

    @staticmethod
    def of_argument(measure: AggregateMeasure, tree: JoinTree) -> TextColumn | None:
        """Return the column that a measure aggregates, None if its values are computed or are not texts."""
        if len(measure.columns) != 1 or measure.arguments[0].type.sql != "VARCHAR":
            return None
        [(path, name)] = measure.columns
        return TextColumn._if_plain(tree.joins[path], name, measure.arguments[0].sql)

    @staticmethod
    def _if_plain(join: Join, name: str, sql: str) -> TextColumn | None:
        is_plain = join.flat is None and sql == f"{quote(join.alias)}.{quote(name)}"
        return TextColumn(join, name) if is_plain else None


@dataclass(slots=True)
class _Proof:
    """The texts of a column in the versions from `oldest` to `newest`, and in the rows that stay after them."""

    texts: frozenset[str] | None  # None if they cannot have codes
    oldest: int
    newest: int
    stale_uses: int = 0


class ColumnTexts:
    """The texts that the columns of a database have. Several threads may use it."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._proofs: dict[tuple[str, str], _Proof] = {}

    def find(self, run: Run, view: DataView, column: TextColumn) -> frozenset[str] | None:
        """Return all texts of a column in a view, and perhaps others. Return None if that is not certain."""
        table = column.join.table.name
        branch = view.branch
        version = branch.state.base if branch else view.version
        if version < self._database.snapshots.opened:  # nothing is known about changes before that
            return None
        proof = self._prove(run, view, table, column.name)
        if proof.texts is None or version < proof.oldest:
            return None
        if branch is None:
            return proof.texts
        changed = ChangedRows(self._database, proof.newest, view)
        if not changed.is_readable:
            return None
        if not changed.may_differ(table):
            return proof.texts
        return _add_texts(run, proof.texts, changed.write_added(table), column.name)

    def _prove(self, run: Run, view: DataView, table: str, column: str) -> _Proof:
        """Return a proof whose newest version of the table is at least that of the view, or one without texts."""
        version = view.branch.newest if view.branch else view.version
        known = self._proofs.get((table, column))
        texts = None
        if known is not None and known.texts is None:
            known.stale_uses += self._database.changes(table).removed > known.newest
            if known.stale_uses <= STALE_USES_MAX:
                return known
        elif known is not None and known.texts is not None:
            if not ChangedRows(self._database, known.newest, DataView(version)).may_differ(table):
                return known
            added = rows_since(self._database.tables[table], known.newest)
            texts = _add_texts(run, known.texts, added, column)
        if texts is None:  # also if texts that are gone have filled the list
            texts = read_texts(run, quote(table), column)
        # The statement has read the present rows of this or a later version. So it has missed only removed rows.
        oldest = self._database.changes(table).removed
        proof = self._proofs[table, column] = _Proof(texts, oldest, version)
        return proof


def _add_texts(run: Run, known: frozenset[str], rows: str, column: str) -> frozenset[str] | None:
    """Return some texts together with those of rows, None if they cannot have codes."""
    distinct = f"SELECT DISTINCT {quote(column)} AS text FROM {rows} LIMIT {TEXTS_MAX + 2}"
    found = run(f"SELECT left(text, {CHARS_MAX + 1}) FROM ({distinct})", ())
    texts = known | {str(text) for (text,) in found if text is not None}
    # Line breaks and unusual spaces may not survive in the text of a statement.
    fits = len(texts) <= TEXTS_MAX and sum(map(len, texts)) <= CHARS_MAX and all(map(str.isprintable, texts))
    return texts if fits else None


def read_texts(run: Run, rows: str, column: str) -> frozenset[str] | None:
    """Return the texts of a column in some rows, None if they cannot have codes."""
    return _add_texts(run, frozenset(), rows, column)


def write_enum(texts: frozenset[str]) -> str:
    """Return the type whose values are some texts, at least one."""
    return f"ENUM({', '.join(map(literal, sorted(texts)))})"


def write_codes(
    tree: JoinTree, texts: Mapping[Level, tuple[TextColumn, frozenset[str]]]
) -> tuple[JoinTree, dict[Level, str]]:
    """Return the tables over which levels have codes, and the SQL of each code.

    A joined table gets a column for the code, because it has fewer rows than the join.
    """
    own: dict[Level, str] = {}
    joined: dict[Level, tuple[Join, str]] = {}
    for level, (column, members) in texts.items():
        if column.join.path:
            joined[level] = column.join, f"TRY_CAST({quote(column.name)} AS {write_enum(members)})"
        else:
            own[level] = f"TRY_CAST({level.sql} AS {write_enum(members)})"
    tree, added = add_columns(tree, "code", joined)
    return tree, own | added


def add_columns[K](tree: JoinTree, kind: str, columns: Mapping[K, tuple[Join, str]]) -> tuple[JoinTree, dict[K, str]]:
    """Return the tree whose joined tables have further columns, and the SQL that reads each of them.

    Args:
        tree: the tables.
        kind: the beginning of the names of the columns. A tree gets each kind once.
        columns: the table of each column, and its SQL over a row of that table.
    """
    read: dict[K, str] = {}
    added: dict[Path, list[str]] = {}
    free = (f"#{kind} {number}" for number in count())
    for key, (join, sql) in columns.items():
        taken = {name.casefold() for name in join.table.columns}
        name = quote(next(name for name in free if name not in taken))
        added.setdefault(join.path, []).append(f"{sql} AS {name}")
        read[key] = f"{quote(join.alias)}.{name}"
    for path, more in added.items():
        table = tree.joins[path].table
        known = "*" if path in tree.prepared else names(table.columns)
        source = tree.prepared.get(path) or tree.source(table.name)
        # Without the OFFSET, the engine moves the casts behind the join, where they take longer than all the rest.
        alias = quote(tree.joins[path].alias)
        tree = tree.with_rows(path, f"(SELECT {known}, {', '.join(more)} FROM {source} AS {alias} OFFSET 0)")
    return tree, read
