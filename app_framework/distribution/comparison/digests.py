"""Digests of whole tables, in master and in branches. They are sums, so a change needs only its own rows."""
# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import literal, names, quote
from app_framework.database.loading.stored_parts import hash_document
from app_framework.database.model.parts import PART
from app_framework.database.versions.branches import Overlay
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.distribution.checks.digests import write_fast_hash
from app_framework.distribution.comparison.records import BranchRecord, Digests
from app_framework.olap.model.dimension import Join

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.history import DataView
    from app_framework.database.versions.version import Branch

_Sums = Mapping[int, int]
"""The sum of the hashes of rows, by part."""


def find_own_version(branch: Branch) -> int:
    """Return the version of the last change of a branch itself, without those that it takes from master."""
    return branch.changed or branch.version


class TableDigests:
    """Reads the digests of one node, in one job at a time."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._master: Mapping[str, _Sums] = {}
        self._version = 0
        self._bases: dict[tuple[int, str], _Sums] = {}  # by the base version of branches, and table
        self._engine = ""  # the version of the engine, on which hashes depend

    def read_master(self, cursor: Cursor, tables: Collection[str]) -> tuple[int, Digests]:
        """Return the newest version of master, and the digests of some tables in it."""

        def read(view: DataView, table: TableSchema) -> _Sums:
            changed = ChangedRows(self._database, self._version, view)
            known = self._master.get(table.name)
            if known is not None and self._database.changes(table.name).last <= self._version:
                return known
            if known is not None and changed.are_known(table.name):
                return _add(known, _sum_changes(cursor, table, changed))
            return _sum_rows(cursor, table, view.sources.get(table.name) or quote(table.name))

        self._version, self._master = self._database.read(
            cursor, lambda view: (view.version, {name: read(view, self._database.tables[name]) for name in tables})
        )
        return self._version, _write_digests(self._master)

    def read_branch(self, cursor: Cursor, name: str, tables: Collection[str]) -> BranchRecord:
        """Return the digests of a branch. Of one that follows master, they cover only its own changes."""
        self._engine = self._engine or str(cursor.rows("SELECT version()")[0][0])
        bases = {branch.base for branch in self._database.branches.values()}
        self._bases = {key: sums for key, sums in self._bases.items() if key[0] in bases}

        def read(view: DataView) -> tuple[BranchRecord, dict[tuple[int, str], _Sums]]:
            assert view.branch is not None
            branch = view.branch.state
            found = dict[str, _Sums]()
            bases = dict(self._bases)
            for table in map(self._database.tables.__getitem__, tables):
                if branch.follows:
                    is_written = table.name in view.branch.own
                    found[table.name] = self._sum_own(cursor, table, branch) if is_written else _list_parts(table)
                    continue
                changes = _sum_changes(cursor, table, ChangedRows(self._database, branch.base, view))
                if (key := (branch.base, table.name)) not in bases:
                    rows = view.sources.get(table.name) or quote(table.name)
                    bases[key] = _add(_sum_rows(cursor, table, rows), changes, -1)
                found[table.name] = _add(bases[key], changes)
            written = tuple(sorted(name for name in view.branch.own if not self._database.tables[name].is_logged))
            return BranchRecord(find_own_version(branch), _write_digests(found), written=written), bases

        record, self._bases = self._database.snapshots.read(cursor, read, branch=name)  # it reports no version
        return record

    def describe_base(self, name: str) -> dict[str, tuple[str, str]]:
        """Return the form and the digest of each table without a log in the base of a frozen branch that was read."""
        branch = self._database.branches.get(name)
        if branch is None or branch.follows:
            return {}
        tables = self._database.tables
        sums = {table: parts for (base, table), parts in self._bases.items() if base == branch.base}
        described = {}
        for table, parts in _write_digests(sums).items():
            if not tables[table].is_logged:
                columns = sorted((column.name, column.type.sql) for column in tables[table].columns.values())
                described[table] = hash_document([self._engine, columns])[:8], parts.get("0", "")
        return described

    def _sum_own(self, cursor: Cursor, table: TableSchema, branch: Branch) -> _Sums:
        """Return the sums of the rows that a following branch adds, less those of the keys that it hides."""
        overlay = Overlay(cursor, branch, self._database.tables)
        added = overlay.added(table)
        hidden = overlay.select_hidden(table)
        if table.key:  # a node may have had a key in master earlier than another one
            key = names([*table.key, PART] if table.parts else table.key)
            hidden = f"(SELECT {key} FROM {hidden} EXCEPT SELECT {key} FROM {added})"
        return _add(_sum_rows(cursor, table, added), _sum_rows(cursor, table, hidden, table.key), -1)


def digest_rows(cursor: Cursor, table: TableSchema, rows: str) -> str:
    """Return a digest of the rows of an undivided table; empty without any."""
    return f"{_sum_rows(cursor, table, rows)[0]:x}" if cursor.rows(f"FROM {rows} LIMIT 1") else ""


def _sum_changes(cursor: Cursor, table: TableSchema, changed: ChangedRows) -> _Sums:
    if not changed.may_differ(table.name):
        return {}
    added = changed.write_added(table.name)
    removed = changed.write_removed(table.name)
    return _add(_sum_rows(cursor, table, added), _sum_rows(cursor, table, removed), -1)


def _sum_rows(cursor: Cursor, table: TableSchema, rows: str, columns: Iterable[str] = ()) -> _Sums:
    """Return the sums of rows. Nulls add nothing to a row, so a new column does not make nodes differ."""
    if table.engine:  # no node has its rows
        return _list_parts(table)
    join = Join((), table, "t")
    values = [
        f"if(t.{quote(name)} IS NULL, 0, hash({write_fast_hash(join, [name])}, {literal(name)}) >> 12)"
        for name in columns or table.of_source.columns
    ]
    while len(values) > 1:  # in pairs, because the depth of expressions is limited
        values = [f"({' + '.join(values[at : at + 2])})" for at in range(0, len(values), 2)]
    part = quote(PART) if table.parts else "0::SMALLINT"
    found = cursor.rows(f"SELECT {part}, sum(hash({values[0]} + 1)) FROM {rows} AS t GROUP BY 1")
    return {**_list_parts(table), **{int(str(part)): int(str(total)) for part, total in found}}


def _list_parts(table: TableSchema) -> _Sums:
    return dict.fromkeys(table.parts.own if table.parts else [0], 0)


def _add(sums: _Sums, others: _Sums, sign: int = 1) -> _Sums:
    return {part: total + sign * others.get(part, 0) for part, total in sums.items()}


def _write_digests(tables: Mapping[str, _Sums]) -> Digests:
    return {name: {str(part): f"{total % 2**64:x}" for part, total in sums.items()} for name, sums in tables.items()}
