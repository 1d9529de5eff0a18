"""One commit of a stream to all its tables: their rows, their key records and their positions."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import LeftOut
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.row_problems import RejectedRow
from app_framework.database.commits.staging import find_unique_references
from app_framework.database.feeding.misfits import extend_history
from app_framework.database.feeding.source_status import SourceStatus
from app_framework.database.model.changes import Condition, Delete
from app_framework.database.streams.key_records import KeyRecords, RecordCounts, prepare_key_records
from app_framework.database.streams.keyed_changes import ChangeRules, Dismissal, KeyedChange, KeyedWriter
from app_framework.database.streams.position import TablePosition
from app_framework.database.value_retention import write_counted
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.history import present_rows
from app_framework.database.versions.receipt import RETAINED_FROM, Receipts
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay
    from app_framework.database.database import Database
    from app_framework.database.engine.duckdb import Cursor


@dataclass(frozen=True, slots=True)
class TableProgress:
    """A table after a commit."""

    position: TablePosition
    counts: RecordCounts = field(default_factory=RecordCounts)
    outdated: int = 0  # the number of the commit's changes that were older than their key
    rejected: int = 0  # the number of those that did not fit
    rejects: Path | None = None  # the file with them
    has_version: bool = False  # whether the commit has made a version of the table


@dataclass(frozen=True, slots=True)
class TableStep:
    """The part of a commit for one table."""

    rules: ChangeRules
    status: SourceStatus
    records_max: int
    before: TableProgress | None  # None if the rows so far are not those of the position's edition, and are removed
    position: TablePosition
    changes: Sequence[KeyedChange] = ()
    dismissals: Sequence[Dismissal] = ()
    forgets_boundary: bool = False  # whether the stored boundary of `keep` belongs to other rows or another period


def read_progress(database: Database, cursor: Cursor, table: str) -> TableProgress | None:
    """Return what the last commit has stored. Call this in a job of the writer, which waits for a running commit."""
    database.snapshots.prepare_ledger()
    with cursor.transaction():
        # A start that fails gets the former positions back.
        prepare_key_records(cursor, drops_unused=not database.writer.is_provisional)
    position = TablePosition.read(Receipts(cursor), table)
    return None if position is None else TableProgress(position, KeyRecords(cursor, position.edition).count())


def list_left_out(table: str, status: SourceStatus, position: TablePosition) -> Sequence[tuple[int, LeftOut]]:
    """Return the rejected changes of a position as `SourceStatus.left_out`."""
    return tuple((version, LeftOut(table, status.followed, count, 0)) for version, count in position.rejected)


def commit_steps(database: Database, cursor: Cursor, steps: Sequence[TableStep]) -> list[TableProgress]:
    """Make one commit, in a job of the writer. It has a version only if rows or warnings have changed.

    Raises:
        UserError: a table has too many tombstones, or rows violate a constraint; nothing was changed.
    """
    files: list[Path] = []
    warnings = [step.status.left_out for step in steps]

    def apply(replay: Replay) -> list[TableProgress]:
        return [_apply_step(database, replay, step, files) for step in steps]

    try:
        return database.writer.replay(cursor, [step.rules.table.name for step in steps], apply)
    except BaseException:
        for step, left_out in zip(steps, warnings, strict=True):
            step.status.left_out = left_out
        for file in files:
            with suppress(OSError):
                file.unlink()
        raise


def _apply_step(database: Database, replay: Replay, step: TableStep, files: list[Path]) -> TableProgress:
    table = step.rules.table
    receipts = Receipts(replay.cursor)
    records = KeyRecords(replay.cursor, step.position.edition)
    if references := find_unique_references(table, database.writer.references):
        raise UserError(f"`{references[0]}` needs unique values in other columns than the key of {table.name!r}")
    if step.before is None:
        replay.apply(MASTER, Delete(table.name, Condition("true")))
    if step.forgets_boundary:
        receipts.forget_source(RETAINED_FROM.format(table.name))
    counts = step.before.counts if step.before else RecordCounts()
    position = step.position
    if first := _find_later_boundary(replay.cursor, step):
        position = replace(position, retained_from=first)
        records.drop_before(first, table.columns[step.rules.period].type)
        counts = records.count()
    writer = KeyedWriter(replay, step.rules, position.key, records, counts)
    writer.apply(
        step.changes, step.dismissals, position.retained_from, partial(_keeps_older, database, replay.cursor, step)
    )
    _check_room(step, counts, writer.counts)
    position = _publish_rejected(database, replay, step, position, writer.counts.rejected)
    version = replay.ledger.version()
    if step.before is None:
        receipts.record(position.write_receipt(table.name), [table.name], version)
    elif position != step.before.position:
        receipts.update(position.write_receipt(table.name), version)
    file = _write_rejected(database, table.name, version, writer.rejected)
    if file is not None:
        files.append(file)
    has_version = table.name in replay.master.effects
    return TableProgress(position, writer.counts, writer.outdated, len(writer.rejected), file, has_version)


def _find_later_boundary(cursor: Cursor, step: TableStep) -> str:
    """Return the first value that `keep` retains if that has advanced; otherwise an empty text.

    It moves back when a clock is corrected, but late messages must not bring back rows whose tombstones are gone.
    """
    table = step.rules.table
    known = step.position.retained_from
    boundaries = Receipts(cursor).of(RETAINED_FROM.format(table.name)) if step.rules.period else []
    if not boundaries or (first := boundaries[-1].digest) == known:
        return ""
    kind = table.columns[step.rules.period].type.sql
    is_later = not known or cursor.rows(f"SELECT CAST(? AS {kind}) > CAST(? AS {kind})", [first, known])[0][0]
    return first if is_later else ""


def _keeps_older(database: Database, cursor: Cursor, step: TableStep) -> bool:
    """Return whether a table has fewer values than it retains, as after a mistyped date has been withdrawn."""
    rules = step.rules
    if rules.retained_values is None:
        return False
    rows = f"{present_rows(rules.table)} WHERE {write_counted(database, rules.table, rules.period)}"
    return cursor.count(f"SELECT count(DISTINCT {quote(rules.period)}) FROM {rows}") < rules.retained_values  # noqa: S608


def _check_room(step: TableStep, before: RecordCounts, after: RecordCounts) -> None:
    if after.tombstones + after.rejected > max(step.records_max, before.tombstones + before.rejected):
        name = step.rules.table.name
        raise UserError(
            f"table {name!r} would remember more than {step.records_max:,} deleted keys and rejected messages. Give it"
            f" `keep`, which drops old ones, or raise `database.tables.{name}.source.max-tombstones`"
        )


def _publish_rejected(
    database: Database, replay: Replay, step: TableStep, position: TablePosition, count: int
) -> TablePosition:
    """Give another number of rejected changes a version, and let results know it before anybody can read that."""
    table = step.rules.table
    history = list_left_out(table.name, step.status, position)
    if count != (position.rejected[-1][1] if position.rejected else 0):
        replay.exchange_rows(table, [], None)
        readable = [*replay.ledger.retained(), *database.snapshots.retained]
        readable += [branch.base for branch in database.snapshots.branches.values()]
        now = LeftOut(table.name, step.status.followed, count, 0)
        history = extend_history(history, replay.ledger.version(), now, readable)
    step.status.left_out = history
    return replace(position, rejected=tuple((version, left_out.count) for version, left_out in history))


def _write_rejected(database: Database, table: str, version: int, rows: Sequence[RejectedRow]) -> Path | None:
    rejects = database.writer.rejects
    return rejects.write(table, version, rows) if rejects and rows else None
