"""One scenario as one user reads, changes and reviews it. It is never master."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.database import Branch, Commit, Database
from app_framework.database.errors import NoSuchBranchError, ReadOnlyTableError, WriteRefusedError
from app_framework.database.model.changes import Delete
from app_framework.database.versions.branches import MASTER, Overlay
from app_framework.database.versions.version import Ledger
from app_framework.errors import UserError
from app_framework.olap import Manager
from app_framework.security.changes import DataChange
from app_framework.studio.scenarios.edits import Edit, plan_commit, refuse_stale
from app_framework.studio.scenarios.percentage import ScaledRows, scale_column
from app_framework.studio.scenarios.review import PAGE_ROWS, RowChange, describe_changes, list_changes
from app_framework.studio.scenarios.rows import TextRow, count_equal, read_texts, write_rows
from app_framework.studio.scenarios.tables import PlanningTable, list_readable, list_tables
from app_framework.web.access import AccessCheck

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

SCALED_MAX = 100_000
"""The most rows that one percentage changes."""

Cell = Mapping[str, object]
"""The fields of a drillthrough that select its rows, and its `cube`."""


class Scenario:
    """A branch, seen from the page of a cube.

    Raises:
        WriteRefusedError: the cube has no scenarios for this user, or the name is that of master.
    """

    def __init__(self, manager: Manager, cube: str, name: str, access: AccessCheck) -> None:
        self._manager = manager
        self._cube = cube
        self._name = name
        self._access = access
        self._tables = require_tables(manager, cube, access)
        self._database = next(iter(self._tables.values())).database
        if name == MASTER:
            raise WriteRefusedError("Master is no scenario. It changes only when a scenario is approved.")
        access.check_branch(name)

    @property
    def token(self) -> str:
        """The name of its present state. Read it before the rows, which are then at least as new."""
        return self._branch.token

    @property
    def _branch(self) -> Branch:
        if (branch := self._database.branches.get(self._name)) is None:
            raise NoSuchBranchError(self._name)
        return branch

    def find_table(self, name: str) -> PlanningTable:
        """Return a table that the user can change, or refuse it with the reason."""
        if (table := self._tables.get(name)) is None:
            raise WriteRefusedError(f"Cube {self._cube!r} has no table {name!r} that you may read.", "FORBIDDEN")
        self._access.check_change(DataChange("insert", self._name, [name]))
        if table.obstacle:
            raise WriteRefusedError(table.obstacle, "CONFLICT")
        return table

    async def read_rows(self, table: PlanningTable, cell: Cell | None, limit: int) -> tuple[list[TextRow], int]:
        """Return the first rows behind a cell, or of a whole table, and the number of all of them."""
        if cell is not None:
            return await self._read_cell(table, cell, limit)

        def read(cursor: Cursor, source: str) -> tuple[list[TextRow], int]:
            return read_texts(cursor, table.schema, source, limit), cursor.count(f"SELECT count(*) FROM {source}")

        rows, count = await self._read(table, read)
        self._access.check_table(self._cube, table.schema.name, self._name).note(len(rows))
        return rows, count

    async def scale(self, table: PlanningTable, cell: Cell | None, column: str, percent: Decimal) -> ScaledRows:
        """Return what a percentage would do to all rows behind a cell, or of a whole table. Nothing is written."""
        rows, count = await self.read_rows(table, cell, SCALED_MAX)
        if count > len(rows):
            text = f"A percentage changes at most {SCALED_MAX:,} rows, and these are {count:,}. Choose a smaller cell."
            raise WriteRefusedError(text, "TOO_LARGE")
        schema = table.schema

        def scale(cursor: Cursor, source: str) -> ScaledRows:
            distinct = [*dict.fromkeys(rows)]
            copies = count_equal(cursor, schema, source, [*schema.columns], distinct)
            if not all(copies):
                raise refuse_stale("A row has changed while it was read")
            return scale_column(schema, dict(zip(distinct, copies, strict=True)), column, percent)

        return await self._read(table, scale)

    async def commit(self, table: PlanningTable, edits: Sequence[Edit]) -> Commit:
        """Make some edits in one commit."""
        changes = await self._read(table, lambda cursor, source: plan_commit(cursor, table.schema, source, edits))
        if any(isinstance(change, Delete) for change in changes):
            self._access.check_change(DataChange("delete", self._name, [table.schema.name]))
        return await self._database.submit_commit(changes, branch=self._name).wait()

    async def review(self, only: str | None, offset: int) -> dict[str, object]:
        """Return a page of the changes of each table, or `only` of one, and whatever keeps the user from approving."""
        token = self.token
        readable = list_readable(self._manager, self._access)
        database = self._database

        def read(cursor: Cursor) -> tuple[list[str], dict[str, list[RowChange]]]:
            with cursor.snapshot():
                overlay = Overlay(cursor, Ledger(cursor, database.clock).branch(self._name), database.tables)
                written = sorted(overlay.written_tables)
                shown = [name for name in written if name in readable and only in (None, name)]
                return written, {name: list_changes(cursor, overlay, database.tables[name]) for name in shown}

        written, changes = await database.submit_job(read).wait()
        tables = []
        for name, rows in changes.items():
            self._access.check_table(self._cube, name, self._name).note(len(rows[offset : offset + PAGE_ROWS]))
            if rows:
                tables.append(await asyncio.to_thread(describe_changes, database.tables[name], rows, offset))
        return {"token": token, "tables": tables, "obstacle": self._explain_refusal(written, readable)}

    def _explain_refusal(self, written: Sequence[str], readable: set[str]) -> str:
        """Return why the changes to some tables cannot be approved here, apart from conflicts; empty if they can."""
        database = self._database
        if not readable.issuperset(written):
            return "It has also changed tables that no cube shows to you, so this review is incomplete."
        if not self._branch.follows and self._branch.base != database.version:
            return "It does not follow master, and master has changed since it was created."
        if any(table.is_logged and table.is_elsewhere for table in database.tables.values()):
            return "This node lacks a replicated table, so this review may be incomplete. Use a node that has all."
        unlogged = [name for name in written if not database.tables[name].is_logged]
        if placed := [name for name in unlogged if database.tables[name].placement]:
            return f"It has changed table {placed[0]!r}, which has no log, so no commit can apply it on all nodes."
        try:
            self._access.check_change(DataChange("fast-forward", self._name, written))
        except UserError as error:
            return f"You may not approve it: {error}"
        try:
            database.writer.check_writable(unlogged)
        except ReadOnlyTableError as error:
            return str(error)
        return ""

    async def _read[T](self, table: PlanningTable, job: Callable[[Cursor, str], T]) -> T:
        """Run a job that gets the SQL of a table's rows in the scenario."""
        name = table.schema.name

        def read(cursor: Cursor) -> T:
            return self._database.read(
                cursor, lambda view: job(cursor, view.sources.get(name, quote(name))), branch=self._name
            )

        return await self._database.submit_job(read).wait()

    async def _read_cell(self, table: PlanningTable, cell: Cell, limit: int) -> tuple[list[TextRow], int]:
        schema = table.schema
        cube = cell.get("cube")
        if not isinstance(cube, str) or cube not in table.facts_of:
            raise WriteRefusedError(f"The cells of this cube do not count the rows of table {schema.name!r}.")
        self._access.check("POST", f"/cubes/{cube}/drillthrough")
        selection = {name: value for name, value in cell.items() if name != "cube"}
        drillthrough = self._manager.read_drillthrough(
            cube, {**selection, "branch": self._name, "limit": limit, "offset": 0}
        )
        read = self._access.check_drillthrough(cube, drillthrough)
        with await self._manager.drillthrough(cube, drillthrough) as found:
            if found.partial or [column.name for column in found.columns] != [*schema.columns]:
                text = f"The cube does not show all rows and columns of table {schema.name!r}, so none can be changed."
                raise WriteRefusedError(text, "CONFLICT")
            rows = await asyncio.to_thread(write_rows, schema, found)
        read.note(len(rows))
        return rows, found.count


def require_tables(manager: Manager, cube: str, access: AccessCheck) -> dict[str, PlanningTable]:
    """Return the tables of a cube, or refuse a user for whom it has no scenarios."""
    manager.cube(cube)
    access.check_route("POST", f"/studio/cubes/{cube}/scenarios")
    if not (tables := list_tables(manager, cube, access)):
        raise WriteRefusedError(f"Cube {cube!r} has no table on this node that you may plan with.", "FORBIDDEN")
    return tables


async def count_rows(database: Database, names: Sequence[str]) -> list[int]:
    """Return the numbers of rows that this node has of some tables in master."""

    def count(cursor: Cursor) -> list[int]:
        return [cursor.count(f"SELECT count(*) FROM {quote(name)}") for name in names]

    return await database.submit_job(count).wait()
