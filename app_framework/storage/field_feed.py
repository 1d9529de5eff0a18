"""Feeds from documents and keyed tables into tables of the analytic database, so that cubes can read them.

A feed copies everything once, then follows the changes. Each commit contains the position after it, so every change
counts once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import override

from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework._internal.text.json_text import write
from app_framework.database.database import Database
from app_framework.database.feeding.misfits import Misfits, drop_unwanted_misfits, round_to_scale
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.model.changes import Change, Condition, Delete, IncomingRow, Insert
from app_framework.database.model.keys import KeyCondition, with_keys
from app_framework.database.versions.receipt import Receipt
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.storage.upgrades import COUNTED

DOCUMENT = "document."
"""The beginning of a path that leads to a field of the document, in a table with one row for each element of a list."""


class FieldTableFeed(TableFeed):
    """Keeps a table equal to documents or entries. Its columns are their fields.

    Args:
        table: the name of the table.
        followed: what the table follows, for messages.
        name: the name of the feed, under which the database keeps its position.
        id_column: the column that identifies the document or entry from which a row comes.
        database: the analytic database.
    """

    _is_polled = False
    _failures_tolerated = 2
    _quiet_start_s = 30.0  # the source may be on nodes that are still starting

    expected = (*TableFeed.expected, MessengerError, RemoteError)

    def __init__(self, table: str, followed: str, name: str, id_column: str, database: Database) -> None:
        super().__init__(table, followed, name, database)
        self._id_column = id_column
        self._columns = [column for column in database.tables[table].of_source.columns if column != id_column]
        self._is_filtered = False  # whether all rows satisfy `where`, which may have been different before the start
        self._conflicts: Set[str] = set()
        self._misfits: Misfits | None = None  # None while it is not known what is stored
        schema = database.tables[table]
        types = {name: schema.columns[name].type for name in self._columns if name not in schema.key}
        self._rounded = {name: kind for name, kind in types.items() if kind.family == "decimal"}

    @override
    def report(self) -> dict[str, object]:
        found = self.state.find_left_out(self._database.version)
        return {**super().report(), "leftOut": found.count if found else 0, "inConflict": len(self._conflicts)}

    async def _restore(self) -> None:
        misfits = await self._load_misfits()
        await super()._restore()
        if not misfits.history:  # earlier releases have stored only the conflicts
            self.state.left_out = misfits.count_at(0, self.followed, len(self._conflicts), ()).history
        if self.state.left_out:
            self._database.sources.announce()

    async def _load_misfits(self) -> Misfits:
        self._misfits = await Misfits.load(self._database, self.table)
        self.state.left_out = self._misfits.history
        return self._misfits

    async def _commit_rows(
        self,
        rows: Sequence[Mapping[str, object]],
        replaced: Sequence[str] | None,
        conflicts: Set[str],
        where: str,
        position: Mapping[str, object] | None,
    ) -> None:
        """Replace rows in one commit, which also stores the position after it and all that the table then lacks.

        Args:
            rows: the new rows.
            replaced: the ids of the documents or entries whose rows are removed; None for all.
            conflicts: all ids that are in conflict afterwards.
            where: the condition that rows must satisfy; empty for none.
            position: the position after the commit; None if the feed cannot continue there.
        """
        database = self._database
        before = after = self._misfits or await self._load_misfits()
        if where:
            rows = await drop_unwanted_misfits(database, database.tables[self.table].of_source, rows, where)

        def record_rejects(rejected: Sequence[RejectedRow], version: int) -> list[Receipt]:
            nonlocal after
            ids = (str(rows[rejected_row.row - 1][self._id_column]) for rejected_row in rejected)
            readable = [*database.versions, *(branch.base for branch in database.branches.values())]
            after = before.update(replaced, ids).count_at(version, self.followed, len(conflicts), readable)
            self.state.left_out = after.history  # before anybody can read the version
            return after.list_receipts(before)

        changes = self._list_changes(rows, replaced, where)
        receipt = self._receipt({**position, "conflicts": sorted(conflicts), COUNTED: True}) if position else None
        self._misfits = None
        try:
            commit = await database.submit_copy(
                changes, on_error="reject", receipt=receipt, record_rejects=record_rejects
            ).wait()
        except Exception:
            await self._load_misfits()
            raise
        self._misfits, self._conflicts = after, set(conflicts)
        self._is_filtered |= not commit.repeated
        self._count(commit)
        if after.history != before.history:
            database.sources.announce()

    def _list_changes(self, rows: Sequence[IncomingRow], replaced: Sequence[str] | None, where: str) -> list[Change]:
        old = Condition("true" if replaced is None else "false")
        if replaced or (replaced is not None and not rows):
            old = with_keys(self._database.tables[self.table], [(id_,) for id_ in replaced], (self._id_column,))
        changes: list[Change] = [Delete(self.table, old), Insert(self.table, rows)]
        if where:
            unwanted = f"({where}) IS NOT TRUE"
            if self._is_filtered and isinstance(old, KeyCondition):
                changes.append(Delete(self.table, old.narrow(unwanted)))
            else:
                changes.append(Delete(self.table, Condition(unwanted)))
        return changes

    def _rows_of(
        self, id_: str, document: object, fields: Mapping[str, str], list_: str = ""
    ) -> Iterator[Mapping[str, object]]:
        """Yield the row of a document or, with the path of a list, a row for each of its elements."""
        elements: Iterable[object] = [document]
        if list_:
            found = _at(document, list_)
            elements = found if isinstance(found, Sequence) and not isinstance(found, str) else ()
        for element in elements:
            row: dict[str, object] = {self._id_column: id_}
            for column in self._columns:
                path = fields.get(column, column)
                if list_ and path.startswith(DOCUMENT):
                    row[column] = _plain(_at(document, path.removeprefix(DOCUMENT)))
                else:
                    row[column] = _plain(_at(element, path))
            for column, kind in self._rounded.items():
                row[column] = round_to_scale(row[column], kind)
            yield row


def _at(value: object, path: str) -> object:
    """Return the value at a path; None if there is none. A field whose name has dots is found, too."""
    if isinstance(value, Mapping) and path in value:
        return value[path]
    for name in path.split("."):
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def _plain(value: object) -> object:
    """Return a value for a column. Lists and objects become JSON text."""
    return write(value) if isinstance(value, Mapping | list) else value
