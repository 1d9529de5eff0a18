"""A request to the appending node, and its reply. A request is a line of JSON, followed by the bodies of its writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import accumulate, pairwise
from typing import Literal

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.database.commits.request_keys import RequestKey, digest_write
from app_framework.database.errors import BranchConflictError, BranchExistsError, InvalidRowsError, NoSuchBranchError
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.receipt import Receipt
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.table_write import Caller, TableWrite, list_sent_fields
from app_framework.errors import UserError
from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.olap.partial.query import CHUNK_BYTES
from app_framework.security.changes import DataChange

_BRANCH_ACTIONS: Mapping[str, Literal["create-branch", "delete-branch", "fast-forward"]] = {
    "create": "create-branch",
    "delete": "delete-branch",
    "fast-forward": "fast-forward",
}


@dataclass(eq=False)
class LackingColumnError(UserError):
    """Raised when the appending node lacks values that a request compares or rewrites. Another node may have them.

    Without a column, it does not declare the table as a logged one.
    """

    code = "CONFLICT"
    table: str
    column: str
    kind: str

    def __str__(self) -> str:
        if not self.column:
            return (
                f"The branch has changed table {self.table!r}, which no running node declares with `copies: all`."
                " Declare it so, or delete its rows with `database.discard`."
            )
        return (
            f"No running node has column {self.column!r} of table {self.table!r} as {self.kind.lower()}, so this would"
            " change other rows or lose values. Declare it so, or delete the values that do not fit with"
            " `database.discard`."
        )


Refusal = LackingColumnError | InvalidRowsError | QueryError | BranchConflictError | NoSuchBranchError
"""The errors that callers get with their class and their details, also from another node."""


@dataclass(frozen=True, slots=True)
class LogRequest:
    """A commit, or a change of a branch. With `replace`, tables of master get exactly the rows of the writes."""

    action: Literal["commit", "replace", "create", "delete", "fast-forward"]
    id: str  # with it, the request counts once however often it is sent
    branch: str = MASTER
    writes: tuple[TableWrite, ...] = ()
    caller: Caller | None = None  # None for the application's own work
    receipt: Receipt | None = None
    new_version: bool = False
    follow: bool = False
    expected: str = ""  # for a fast-forward, the last entry of the branch that the caller has seen
    closed_tables: tuple[str, ...] = ()  # for a fast-forward, those whose rows a refusal must not name
    skips_copies: bool = False  # whether the sender waits for the other nodes itself, so that the reply need not
    # For `replace`, the result of `pack_lost_rows` for each table.
    lost_rows: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    lengths: tuple[int, ...] = ()  # those of the bodies, while it is sent

    @property
    def tables(self) -> list[str]:
        """The names of the tables that it writes to."""
        return sorted({write.table for write in self.writes})

    @property
    def is_plain(self) -> bool:
        """Whether it is one insert or delete and nothing else, as those of HTTP requests are."""
        return self.action == "commit" and len(self.writes) == 1 and self.receipt is None and not self.new_version

    def identify(self) -> RequestKey:
        """Return the key of its outcome. Only plain writes have ids that users choose."""
        if not self.is_plain:
            return RequestKey(self.id, "", "")
        (write,) = self.writes
        digest = digest_write(write.format, write.encoding, self.branch, write.body)
        return write.name_key(digest) if write.request_id else RequestKey(self.id, write.table, digest)

    def list_changes(self) -> list[DataChange]:
        """Return its changes, as rules see them. Only the resolver knows the tables of a fast-forward."""
        if self.action in _BRANCH_ACTIONS:
            return [DataChange(_BRANCH_ACTIONS[self.action], self.branch)]
        return [write.change for write in self.writes]

    def write(self) -> Iterator[bytes]:
        """Yield the request in pieces."""
        writes = [list_sent_fields(write) for write in self.writes]
        lengths = [len(write.body) for write in self.writes]
        yield write_json({**list_sent_fields(self), "writes": writes, "lengths": lengths}) + b"\n"
        for write in self.writes:
            yield from (write.body[at : at + CHUNK_BYTES] for at in range(0, len(write.body), CHUNK_BYTES))

    @staticmethod
    def read(pieces: Iterable[bytes]) -> LogRequest:
        """Return a received request."""
        header, _, bodies = b"".join(pieces).partition(b"\n")
        request = read_json(LogRequest, header, "a request to the log")
        spans = zip(request.writes, pairwise(accumulate(request.lengths, initial=0)), strict=True)
        return replace(request, writes=tuple(replace(write, body=bodies[low:high]) for write, (low, high) in spans))


@dataclass(frozen=True, slots=True)
class LogReply:
    """The result of a request, or its refusal."""

    rows: tuple[int, ...] = ()  # for each write
    versions: Mapping[str, int] = field(default_factory=dict)  # of the nodes that have applied it
    is_repeated: bool = False  # whether an earlier commit has the same receipt
    code: str = ""  # that of a refusal that concerns the branch
    subject: str = ""  # the table with invalid rows, or the reason of a conflict
    lacking: tuple[str, ...] = ()  # the fields of a `LackingColumnError`
    invalid_rows: tuple[RowProblem, ...] = ()
    invalid_filters: tuple[QueryProblem, ...] = ()

    @staticmethod
    def of_refusal(error: Refusal) -> LogReply:
        """Return the reply that refuses a request."""
        if isinstance(error, InvalidRowsError):
            return LogReply(subject=error.table, invalid_rows=error.problems)
        if isinstance(error, LackingColumnError):
            return LogReply(lacking=(error.table, error.column, error.kind))
        if isinstance(error, QueryError):
            return LogReply(invalid_filters=error.problems)
        return LogReply(code=error.code, subject=error.reason if isinstance(error, BranchConflictError) else "")

    def check(self, branch: str) -> None:
        """Raise the refusal, if it is one."""
        if self.lacking:
            raise LackingColumnError(*self.lacking)
        if self.invalid_rows:
            raise InvalidRowsError(self.subject, self.invalid_rows)
        if self.invalid_filters:
            raise QueryError.of(self.invalid_filters)
        if self.code == NoSuchBranchError.code:
            raise NoSuchBranchError(branch)
        if self.code == BranchExistsError.code:
            raise BranchExistsError(branch)
        if self.code:
            raise BranchConflictError(branch, self.subject)
