"""The records of the log, and the position of a database in it. They are stored, so the names of their fields stay.

Tables and columns have their names in lower case, because the database ignores case.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from app_framework._internal.tabular.datatype import DataType
from app_framework.database.loading.conversions import is_widening
from app_framework.database.versions.branches import MASTER

FORMAT = 2
"""The newest format of the log. Increase it for a new kind of step, and use that only when all members know it.

A head gets format 2 with the first step that `removes_oldest`.
"""
Columns = Mapping[str, str]
"""Types in SQL, by the name of their column. The names of types in results would lose nanoseconds."""


@dataclass(frozen=True, slots=True)
class Payload:
    """Rows as compressed Arrow, which are not stored yet."""

    data: bytes
    columns: Columns  # those with a value
    size: int  # the bytes that count for the limit of the table
    count: int  # the number of rows that it inserts or deletes


@dataclass(frozen=True, slots=True)
class Blob:
    """Bytes in the store: a few in the record itself, or many in pieces."""

    inline: str = ""  # in base64
    number: int = 0  # that of the last entry when the pieces were stored
    id: str = ""
    pieces: int = 0


@dataclass(frozen=True, slots=True)
class Step:
    """One change in an entry. It has typed values, never SQL, times, versions or row ids.

    `change` inserts or deletes rows in a branch, and `subtract` removes one equal row of master for each of its rows.
    `create` and `drop` concern a branch. `load` gives a table all its rows, in master and in the branches, and `remove`
    takes it out of the log. An approval ends with a `drop` and a `create`, which both have the next id of the branch.
    """

    action: Literal["change", "subtract", "create", "drop", "load", "remove"]
    table: str = ""
    branch: str = MASTER
    deletes_by: Columns | None = None  # the columns that a delete compares, which are none for all rows
    id: str = ""  # that of a new branch, because names return
    follows: bool = False
    blob: Blob | None = None  # its payload, unless that is in the blob of the entry
    start: int = 0
    end: int = 0
    # Entries that release 0.9 has stored lack the other fields. Their defaults are its behaviour.
    removes_oldest: bool = False  # whether a `subtract` removes the oldest of equal rows, and not the newest
    settles_at_once: bool = True  # for a `change` of a following branch; see `Settlement`
    ends_commit: bool = False  # whether no further `change` of such a commit concerns this table
    applied: tuple[str, ...] = ()  # for the `drop` of an approval, the tables to which the branch has written


@dataclass(frozen=True, slots=True)
class Entry:
    """Steps that every node applies in one transaction. Its key is its number."""

    number: int
    id: str
    after: str  # the id of the entry before it
    steps: tuple[Step, ...]
    blob: Blob = Blob()


@dataclass(frozen=True, slots=True)
class TableState:
    """A table in the log."""

    origin: str  # distinguishes it from another table with the same name
    first_rows: str  # the digest of the rows that a node brought in; empty without any
    key: tuple[str, ...]
    columns: Columns  # all that ever had a value, each with its widest type
    size: int  # at least that of its rows in master and in the branches
    id: str = ""  # this and the number are those of the last entry that changed it
    number: int = 0
    generation: str = ""  # changes when its rows are discarded, which ends the receipts of earlier commits
    is_migrated: bool = False  # whether it had a log of its own, beside which nodes kept its receipts


@dataclass(frozen=True, slots=True)
class BranchState:
    """A logged branch."""

    id: str
    follows: bool
    master: int  # the last entry that had changed master when it was created
    changed: str  # the id of the last entry that changed it
    tables: tuple[str, ...] = ()  # those to which it has written
    # Whether it was created while no member ran release 0.8, whose snapshots lack the lost rows of branches.
    is_recorded: bool = False


@dataclass(frozen=True, slots=True)
class Part:
    """The rows of one table in a snapshot; see `TableRows`."""

    blob: Blob
    size: int


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state after some entry."""

    number: int = 0
    parts: Mapping[str, Part] = field(default_factory=dict)
    branches: Mapping[str, BranchState] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Draft:
    """A step that is not stored yet."""

    step: Step
    payload: Payload | None = None
    state: TableState | None = None  # that of a loaded table


@dataclass(frozen=True, slots=True)
class Head:
    """The state of the log. Every change of the log replaces it with a compare-and-set."""

    origin: str  # distinguishes the log from an earlier one that was lost
    id: str  # this and the number are those of the last entry
    number: int = 0
    format: int = 1
    tables: Mapping[str, TableState] = field(default_factory=dict)
    branches: Mapping[str, BranchState] = field(default_factory=dict)
    snapshot: Snapshot = Snapshot()
    removed: int = 0  # the log no longer has the entries up to this number
    size: int = 0  # that of the entries after the snapshot
    master: int = 0  # the last entry that changed master
    # The origin of each table that was removed, so that no old copy and no log of release 0.7 brings it back.
    discarded: Mapping[str, str] = field(default_factory=dict)
    sources: tuple[str, ...] = ()  # hashes of the sources with receipts; see `may_have_receipts`
    text: str = field(default="", compare=False)  # as it is stored, with the fields of later releases; never written

    @staticmethod
    def begin() -> Head:
        """Return the head of a new log, which is not stored yet."""
        origin = create_id()
        return Head(origin, origin)

    def add(self, id_: str, drafts: Iterable[Draft], measured: Mapping[str, int]) -> Head:
        """Return the head after an entry. The sizes of some tables after it were `measured`."""
        head = replace(self, number=self.number + 1, id=id_)
        for draft in drafts:
            head = head.add_step(draft)
            if draft.step.removes_oldest:
                head = replace(head, format=max(head.format, 2))
        sizes = {name: replace(head.tables[name], size=size) for name, size in measured.items()}
        return replace(head, tables={**head.tables, **sizes})

    def estimate_growth(self, step: Step, payload: Payload) -> int:
        """Return about the most by which a change lets a table grow. Branches also store the rows that they lack."""
        if step.branch != MASTER:
            return 2 * payload.size
        frozen = sum(not branch.follows for branch in self.branches.values())
        return payload.size * (1 + 2 * frozen if step.deletes_by is None else frozen)

    def add_step(self, draft: Draft) -> Head:
        """Return the head after one step of its last entry."""
        step = draft.step
        if step.action == "create":
            created = BranchState(step.id, step.follows, self.master, self.id, is_recorded=True)
            return replace(self, branches={**self.branches, step.branch: created})
        if step.action == "drop":
            return replace(self, branches={name: state for name, state in self.branches.items() if name != step.branch})
        if step.action == "remove":
            tables = {name: state for name, state in self.tables.items() if name != step.table}
            return replace(
                self,
                tables=tables,
                discarded={**self.discarded, step.table: self.tables[step.table].origin},
                master=self.number,
            )
        assert draft.payload is not None
        state = draft.state or self._change_table(step, draft.payload)
        tables = {**self.tables, step.table: replace(state, number=self.number, id=state.id or self.id)}
        head = replace(self, tables=tables, size=self.size + draft.payload.size)
        if step.branch != MASTER:
            branch = self.branches[step.branch]
            changed = replace(branch, changed=self.id, tables=(*sorted({*branch.tables, step.table}),))
            return replace(head, branches={**self.branches, step.branch: changed})
        is_empty_beginning = step.table not in self.tables and not draft.payload.size
        return head if is_empty_beginning else replace(head, master=self.number)

    def _change_table(self, step: Step, payload: Payload) -> TableState:
        state = self.tables[step.table]
        columns = dict(state.columns)
        if step.deletes_by is None:
            for name, kind in payload.columns.items():
                if name not in columns or holds(kind, columns[name]):
                    columns[name] = kind
        return replace(state, id="", columns=columns, size=state.size + self.estimate_growth(step, payload))


@dataclass(frozen=True, slots=True)
class TablePosition:
    """The last entry that changed a table of a database. It is stored in the same transaction."""

    origin: str
    number: int
    id: str
    columns: Columns  # those of the table at that time
    version: int  # with the number of rows, it shows whether the table was changed without its log
    rows: int


@dataclass(frozen=True, slots=True)
class Position:
    """The last entry that a database has. It is stored in the same transaction."""

    origin: str
    number: int
    id: str
    branches: Mapping[str, BranchState]
    tables: Mapping[str, str]  # for each table that has followed the log up to here, the id of its last change
    left: Mapping[str, str]  # the same for tables that it has followed until they lost their placement
    sources: tuple[str, ...]

    def list_heads(self, entries: Iterable[Entry], last: Head) -> Iterator[Head]:
        """Yield the head after each of the entries that follow, as far as a node needs it to apply them.

        The log stores only the `last` one. The entries must not load or remove a table that has followed up to here.
        """
        tables = {name: replace(last.tables[name], id=id_) for name, id_ in self.tables.items() if name in last.tables}
        head = replace(last, id=self.id, number=self.number, tables=tables, branches=self.branches, master=self.number)
        no_rows = Payload(b"", {}, 0, 0)
        for entry in entries:
            steps = [step for step in entry.steps if not step.table or step.table in tables]
            head = head.add(entry.id, [Draft(step, no_rows) for step in steps], {})
            yield head


def create_id() -> str:
    """Return a new id for a log, an entry, a branch or a blob."""
    return secrets.token_hex(8)


def create_successor_id(id_: str) -> str:
    """Return the id of a branch after its approval. It shows a node that has missed the entry what has happened.

    >>> is_successor(create_successor_id(create_successor_id("a1")), "a1"), is_successor(create_id(), "a1")
    (True, False)
    """
    return f"{id_.partition('-')[0]}-{create_id()}"


def is_successor(id_: str, other: str) -> bool:
    """Return whether only approvals lie between the branches with two ids."""
    return id_.partition("-")[0] == other.partition("-")[0]


def holds(kind: str, other: str) -> bool:
    """Return whether a type has all values of another one.

    >>> holds("BIGINT", "INTEGER"), holds("INTEGER", "BIGINT")
    (True, False)
    """
    return kind == other or is_widening(DataType.of_engine(other), DataType.of_engine(kind))


def list_lacking(own: Columns, wanted: Columns) -> list[str]:
    """Return the wanted columns of which a table cannot have all values."""
    return [name for name, kind in wanted.items() if name not in own or not holds(own[name], kind)]


def list_inexact(own: Columns, wanted: Columns) -> list[str]:
    """Return the wanted columns that a table lacks or rounds. Other narrow types refuse a value that does not fit."""
    return [name for name in list_lacking(own, wanted) if own.get(name, "FLOAT").startswith(("FLOAT", "DOUBLE"))]
