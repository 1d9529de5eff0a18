"""Reads the rows of one table from a log alone, by replaying it in a scratch database.

So a node can load, migrate, compact, convert or restore a table whatever its own copy has, and whatever it declares.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database import Database, Table
from app_framework.database.loading.conversions import write_cast, write_loss
from app_framework.distribution.log.payloads import pack_rows
from app_framework.distribution.log.records import BranchState, Columns, Entry, Head, Payload, Step
from app_framework.distribution.log.table_rows import (
    TableRows,
    apply_step,
    export_table,
    load_branches,
    load_master,
)
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.distribution.log.row_log import LogView

WORK_S = 3_600.0
"""The time for work on all rows of a table."""
_SCRATCH = "rows"
_NO_COLUMNS = {"none": "BOOLEAN"}
"""Stands in for the columns of a table in which no row ever had a value."""


@dataclass(eq=False)
class LossyConversionError(UserError):
    """Raised when values of a column would change in another type."""

    column: str

    def __str__(self) -> str:
        return f"values of column {self.column!r} would change in its new type"


@dataclass(frozen=True, slots=True)
class Conversion:
    """New types for some columns, and the end of others."""

    types: Columns
    dropped: Collection[str]
    given_up: Collection[str]  # the columns whose values may be lost

    def pack(self, cursor: Cursor, table: TableSchema, rows: str) -> Payload:
        """Return converted rows.

        Raises:
            LossyConversionError: a value changes that is not given up.
        """
        columns = {name: column for name, column in table.columns.items() if name not in self.dropped}
        values = {name: quote(name) for name in table.columns}
        for name, kind in self.types.items():
            old = columns[name].type
            new = DataType.of_engine(kind)
            if name not in self.given_up and cursor.rows(f"FROM {rows} WHERE {write_loss(name, old, new)} LIMIT 1"):
                raise LossyConversionError(name)
            values[name] = write_cast(name, old, new)
            columns[name] = Column(name, new)
        if not columns:
            return Payload(b"", {}, 0, 0)
        selected = ", ".join(f"{values[name]} AS {quote(name)}" for name in columns)
        return pack_rows(cursor, replace(table, columns=columns), f"(SELECT {selected} FROM {rows})")


@dataclass(frozen=True, slots=True)
class TableHistory:
    """All rows of a table at some entry, and the steps since."""

    columns: Columns
    key: tuple[str, ...]
    first: TableRows
    branches: Mapping[str, BranchState]  # those at that entry
    steps: Sequence[tuple[Step, bytes]]

    async def rebuild(self, like: Database, conversion: Conversion | None = None) -> TableRows:
        """Return the rows after the steps. The scratch database has the limits of another one."""
        if conversion is None and not any(step.table for step, _ in self.steps):
            return self.first
        return await asyncio.to_thread(self._replay, like, conversion)

    def _replay(self, like: Database, conversion: Conversion | None) -> TableRows:
        compared = {name: kind for step, _ in self.steps for name, kind in (step.deletes_by or {}).items()}
        columns = {**compared, **self.columns} or _NO_COLUMNS
        declared = Table(_SCRATCH, columns=columns, key=self.key if {*self.key} <= columns.keys() else ())
        with Database.open(tables=[declared], limits=like.limits, inline=like.is_inline) as scratch:
            table = scratch.tables[_SCRATCH]

            def work(replay: Replay) -> TableRows:
                load_master(replay, table, self.first)
                for name, state in self.branches.items():
                    replay.create_branch(name, state.id, follows=state.follows)
                load_branches(replay, table, self.first, self.branches)
                for step, data in self.steps:
                    apply_step(replay, {step.table: table}, step, data)
                overlays = {replay.created[name]: replay.open_overlay(name) for name in replay.ledger.branches()}
                return export_table(replay.cursor, table, overlays, conversion.pack if conversion else pack_rows)

            return scratch.submit_commit_job(
                lambda cursor: scratch.writer.replay(cursor, [], work, is_trial=True), WORK_S
            ).result()


async def read_history(log: LogView, head: Head, table: str) -> TableHistory:
    """Return the history of a table from its last load or snapshot up to a head."""
    entries = await log.read_entries(head.snapshot.number, head)
    loads = [at for at, entry in enumerate(entries) if any(_is_load(step, table) for step in entry.steps)]
    start = loads[-1] if loads else 0
    steps = await log.read_steps(entries[start:], {table})
    # A load has an entry of its own.
    first = steps.pop(0)[1] if loads else await log.read_blob(head.snapshot.parts[table].blob)
    state = head.tables[table]
    branches = _follow_branches(head.snapshot.branches, entries[:start])
    return TableHistory(state.columns, state.key, TableRows.unpack(first), branches, steps)


def _is_load(step: Step, table: str) -> bool:
    return step.action == "load" and step.table == table


def _follow_branches(first: Mapping[str, BranchState], entries: Sequence[Entry]) -> dict[str, BranchState]:
    branches = dict(first)
    for step in (step for entry in entries for step in entry.steps):
        if step.action == "create":
            branches[step.branch] = BranchState(step.id, step.follows, 0, "")
        elif step.action == "drop":
            del branches[step.branch]
    return branches
