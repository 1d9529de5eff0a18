"""Applies the changes of a stream to a table by key and version. The result does not depend on where a batch ends."""

# ruff: noqa: S608 - names are quoted, values are bound, and conditions were parsed

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import ROW_NUMBER, literal, quote
from app_framework._internal.tabular.row_problems import RejectedRow, RowProblem
from app_framework._internal.tabular.values import Bound
from app_framework.database.commits.row_checks import find_failed_rows
from app_framework.database.commits.staging import BATCH, ROW
from app_framework.database.model.parts import write_stable_text
from app_framework.database.model.schema import TableSchema
from app_framework.database.streams.key_records import KeyRecord, KeyRecords, Kind, RecordCounts
from app_framework.database.versions.history import present_rows, write_rowids

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay

REASON_CHARS_MAX = 500
_DROPPED = (
    "`keep` has dropped the rows before {}, and counts back from an earlier value now. Let it retain more values,"
    " so that the table reads its stream again"
)
_LOWEST = -(2**63)
_HIGHEST = 2**63 - 1


@dataclass(frozen=True, slots=True)
class ChangeRules:
    """How a table takes the changes of its stream."""

    table: TableSchema
    version: str = ""  # the column that orders the changes of a key; without one, the later change wins
    where: str = ""  # the SQL of the condition for the table's rows
    period: str = ""  # the column of `keep`, which is in the key
    retained_values: int | None = None  # their number in `keep: last N values`


@dataclass(slots=True)
class KeyedChange:
    """One object of a message."""

    sequence: int  # the number of the message in its stream
    fields: Mapping[str, object]  # as they were sent, for the file of rejected rows
    is_deletion: bool = False
    problems: tuple[RowProblem, ...] = ()
    values: Sequence[Bound] = ()  # those of all columns; null where a value does not fit


@dataclass(frozen=True, slots=True)
class Dismissal:
    """A message by which an operator gives up the rejected changes of earlier messages."""

    sequence: int
    dismissed: range


@dataclass(slots=True)
class _Key:
    """What is known about one key while a batch is read."""

    rank: tuple[int, bool] = (_LOWEST, False)  # the newest version, and whether it is a deletion
    rowid: int | None = None  # that of its stored row
    tombstone: int | None = None  # the rowid of its stored tombstone
    stored_rejected: list[tuple[int, int]] = field(default_factory=list)  # their versions and rowids
    new_rejected: list[KeyRecord] = field(default_factory=list)
    winner: tuple[int, KeyRecord] | None = None  # the change of the batch that decides, with its number


class KeyedWriter:
    """Applies one batch to one table in an open transaction. `key` is that of its position.

    Attributes:
        counts: the numbers of the table's records, before and then after the batch.
        rejected: the changes that do not fit the table.
        outdated: the number of changes that were older than their key.
    """

    def __init__(
        self, replay: Replay, rules: ChangeRules, key: Sequence[str], records: KeyRecords, counts: RecordCounts
    ) -> None:
        self.counts = counts
        self.rejected: list[RejectedRow] = []
        self.outdated = 0
        self._replay = replay
        self._cursor = replay.cursor
        self._rules = rules
        self._table = rules.table
        self._key_columns = key
        self._records = records
        self._keys = defaultdict[str | None, _Key](_Key)
        self._replaced_rejected: list[int] = []

    def apply(
        self,
        changes: Sequence[KeyedChange],
        dismissals: Sequence[Dismissal],
        retained_from: str,
        keeps_older: Callable[[], bool],
    ) -> None:
        """Change the rows and the records.

        Changes before `retained_from` are ignored, unless that is empty. Their rows are rejected instead if
        `keeps_older` says that `keep` would retain them now: their tombstones are gone, so they cannot be taken.
        """
        for dismissal in dismissals:
            self._records.dismiss(dismissal.dismissed)
        if dismissals:
            self.counts = self._records.count()
        if not changes:
            return
        columns = self._table.of_source.columns
        declared = ", ".join(f"{quote(name)} {column.type.sql}" for name, column in columns.items())
        self._cursor.execute(f"CREATE TEMP TABLE {BATCH} ({ROW} BIGINT, {declared})")
        try:
            rows = [(number, *change.values) for number, change in enumerate(changes)]
            self._cursor.append(f"temp.main.{BATCH}", [ROW_NUMBER, *columns], rows)
            examined = self._examine(retained_from)
            self._read_stored({row[0]: row[1] for row in examined})
            self._decide(changes, [row[:-1] for row in examined if not row[-1]])
            self._write_rows(len(changes))
            expired = [row for row in examined if row[-1] and row[4] and not changes[row[0]].is_deletion]
            if expired and keeps_older():
                problems = (RowProblem(0, self._rules.period, _DROPPED.format(retained_from)),)
                for number, key, version, period, *_ in expired:
                    self._reject(changes[number], problems, key, version, period)
            self._write_records(dismissals)
        finally:
            with suppress(DatabaseError):
                self._cursor.execute(f"DROP TABLE IF EXISTS temp.{BATCH}")

    def _examine(self, retained_from: str) -> Sequence[Any]:
        """Return the number, key, version, period, `where`, failure of checks and expiry of this node's changes."""
        table = self._table
        conditions = ["true"]
        if table.parts:
            conditions.append(f"(NOT ({self._has_key}) OR {table.parts.write_condition(table.columns)})")
        period = "NULL"
        has_expired = "false"
        if name := self._rules.period:
            period = f"CAST({quote(name)} AS VARCHAR)"
            if retained_from:
                first = f"CAST({literal(retained_from)} AS {table.columns[name].type.sql})"
                has_expired = f"{quote(name)} < {first}"
        is_wanted = f"TRY(({self._rules.where}) IS TRUE)" if self._rules.where else "true"
        has_failed = " OR ".join(check.failure for check in table.checks) or "false"
        return self._cursor.rows(
            f"SELECT {ROW}, {self._key}, {self._version}, {period}, {is_wanted}, {has_failed}, {has_expired}"
            f" FROM {BATCH} AS {quote(table.name)} WHERE {' AND '.join(conditions)} ORDER BY 1"
        )

    def _read_stored(self, keys: Mapping[int, str | None]) -> None:
        """Find the rows and the records of the keys, which are given by the numbers of their changes."""
        found = self._replay.master.find_rows(self._table, BATCH)
        rows: Sequence[Any] = [(rowid, 0) for rowid in found]
        if found and self._rules.version:
            versions = f"SELECT rowid, coalesce({self._version}, {_LOWEST}) FROM {present_rows(self._table)}"
            rows = self._cursor.rows(f"{versions} WHERE {write_rowids([*found])}")
        for rowid, version in rows:
            if found[rowid] in keys:
                known = self._keys[keys[found[rowid]]]
                known.rowid = rowid
                known.rank = (version, False)
        if self.counts == RecordCounts():
            return
        for rowid, key, kind, version in self._records.find(f"SELECT {self._key} FROM {BATCH}"):
            known = self._keys[key]
            if kind == Kind.REJECTED:
                known.stored_rejected.append((version, rowid))
            else:
                known.tombstone = rowid
                known.rank = (version, kind == Kind.DELETED)

    def _decide(self, changes: Sequence[KeyedChange], examined: Sequence[Any]) -> None:
        """Go through the changes in their order."""
        failed = {}
        if any(has_failed and not changes[number].is_deletion for number, _, _, _, _, has_failed in examined):
            failed = {problem.row: problem for problem in find_failed_rows(self._cursor, self._table, BATCH)}
        for number, key, version, period, is_wanted, _ in examined:
            change = changes[number]
            problems = change.problems
            # Checks come before `where`. Otherwise, a bad row could leave this node and arrive on no other.
            is_row = not (problems or change.is_deletion)
            if is_row and number in failed:
                problems = (failed[number],)
            elif is_row and is_wanted is None:
                problems = (RowProblem(0, "", "`where` cannot be computed for it"),)
            elif not problems and version is None:
                problems = (RowProblem(0, self._rules.version, "it is no finite version"),)
            if problems:
                self._reject(change, problems, key, version, period)
                continue
            kind = Kind.ROW if is_wanted else Kind.EXCLUDED
            if change.is_deletion:
                kind = Kind.DELETED
            self._accept(number, KeyRecord(key, int(kind), version, change.sequence, period))

    def _reject(
        self,
        change: KeyedChange,
        problems: tuple[RowProblem, ...],
        key: str | None,
        version: int | None,
        period: str | None,
    ) -> None:
        self.rejected.append(RejectedRow(change.sequence, problems, change.fields))
        known = self._keys[key]
        if version is None:  # a repetition of the present version must not pass for the correction
            version = min(known.rank[0] + 1, _HIGHEST)
        if (version, change.is_deletion) >= known.rank:  # otherwise, the table would not have it if it were valid
            reason = "; ".join(f"{p.column}: {p.reason}" if p.column else p.reason for p in problems)
            text = reason[:REASON_CHARS_MAX].encode(errors="replace").decode()
            known.new_rejected.append(KeyRecord(key, int(Kind.REJECTED), version, change.sequence, period, text))

    def _accept(self, number: int, change: KeyRecord) -> None:
        known = self._keys[change.key]
        rank = (change.version, change.kind == Kind.DELETED and bool(self._rules.version))
        if rank < known.rank:
            self.outdated += 1
            return
        known.rank = rank
        known.winner = (number, change)
        if known.stored_rejected or known.new_rejected:
            self._replaced_rejected += [rowid for version, rowid in known.stored_rejected if version <= change.version]
            known.stored_rejected = [stored for stored in known.stored_rejected if stored[0] > change.version]
            known.new_rejected = [record for record in known.new_rejected if record.version > change.version]

    def _write_records(self, dismissals: Sequence[Dismissal]) -> None:
        def is_dismissed(record: KeyRecord) -> bool:
            return any(record.sequence < later.sequence and record.sequence in later.dismissed for later in dismissals)

        keys = self._keys.values()
        ended = [key.tombstone for key in keys if key.winner and key.tombstone is not None]
        tombstones = []
        if self._rules.version:  # without versions, no message is late
            tombstones = [key.winner[1] for key in keys if key.winner and key.winner[1].kind != Kind.ROW]
        rejected = [record for key in keys for record in key.new_rejected if not is_dismissed(record)]
        self._records.exchange([*ended, *self._replaced_rejected], [*tombstones, *rejected])
        self.counts = RecordCounts(
            self.counts.tombstones + len(tombstones) - len(ended),
            self.counts.rejected + len(rejected) - len(self._replaced_rejected),
        )

    def _write_rows(self, count: int) -> None:
        keys = self._keys.values()
        replaced = [key.rowid for key in keys if key.winner and key.rowid is not None]
        winners = {key.winner[0] for key in keys if key.winner and key.winner[1].kind == Kind.ROW}
        added = None
        if winners:  # a text with a digit for each change costs less than a statement that removes the others
            digits = "".join("01"[number in winners] for number in range(count))
            added = f"(FROM {BATCH} WHERE get_bit('{digits}'::BIT, {ROW}::INT) = 1)"
        if replaced or added:
            self._replay.exchange_rows(self._table, replaced, added)

    @property
    def _has_key(self) -> str:
        return " AND ".join(f"{quote(name)} IS NOT NULL" for name in self._table.key)

    @property
    def _key(self) -> str:
        """The SQL of a text that is equal exactly for equal keys. Lengths keep the values of several columns apart."""
        texts = [write_stable_text(quote(name), self._table.columns[name].type) for name in self._key_columns]
        parts = [f"length({text}), ':', {text}" for text in texts[:-1]]
        return f"CASE WHEN {self._has_key} THEN concat({', '.join([*parts, texts[-1]])}) END"

    @property
    def _version(self) -> str:
        if not (name := self._rules.version):
            return "0"
        kind = self._table.columns[name].type
        if kind.family == "integer":
            return f"TRY_CAST({quote(name)} AS BIGINT)"
        return f"{'epoch_ns' if kind.sql == 'TIMESTAMP_NS' else 'epoch_us'}({quote(name)})"
