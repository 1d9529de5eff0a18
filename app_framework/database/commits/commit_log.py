"""The point at which commits to replicated tables, and changes of their branches, leave the database for their log."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.database.model.changes import Change, Commit
    from app_framework.database.versions.receipt import Receipt
    from app_framework.database.versions.reviews import Review
    from app_framework.database.versions.version import Branch
    from app_framework.files.formats import FileFormat

LOGGED_TABLE = (
    "it is replicated through a log. Write through a cube, with POST /database/tables/{table}/rows, or with"
    " `Database.commit` once the node has joined its cluster"
)
"""The reason why other ways of writing to a logged table are refused."""


@dataclass(frozen=True, slots=True)
class Sender:
    """The user on whose behalf a change is made, whose rights the appending node checks again."""

    principal: Any  # None without a login
    is_direct: bool = True  # False if a handler or a component makes the change
    # Refuses a fast-forward of some tables. Only the writer knows them, because the branch can change until then.
    check_tables: Callable[[Collection[str]], None] = lambda tables: None
    closed_tables: Collection[str] = ()  # those whose rows the refusal of a fast-forward must not name


@dataclass(frozen=True, slots=True)
class WrittenBody:
    """The body of a request that inserts or deletes rows."""

    table: str
    branch: str
    format: FileFormat | None  # that of the rows; None for the filters of a delete
    content: bytes
    key: str  # the `Idempotency-Key`; empty without one
    encoding: str = ""
    unpacked_max: int | None = None


class CommitLog(ABC):
    """Orders the commits to the tables with `copies: all` and no source, for all nodes. `distribution` provides it."""

    @property
    @abstractmethod
    def is_current(self) -> bool:
        """Whether this node has reached the head of the log, and has not failed to follow it since."""

    @property
    @abstractmethod
    def late_branches(self) -> Collection[str]:
        """The ids of the branches that this node has created long after the others, or rebuilt from a snapshot."""

    @abstractmethod
    def takes(self, tables: Collection[str], branch: str) -> bool:
        """Return whether a commit to some tables goes to the log.

        Raises:
            UserError: only some of the tables are logged.
        """

    @abstractmethod
    def may_be_logged(self, branch: str) -> bool:
        """Return whether a branch is logged, or unknown, so that this node may just be behind."""

    @abstractmethod
    def submit_commit(
        self, changes: Sequence[Change], branch: str, receipt: Receipt | None, *, new_version: bool, timeout_s: float
    ) -> PendingResult[Commit]:
        """Append a commit that the log `takes`."""

    @abstractmethod
    async def send_body(self, body: WrittenBody, sender: Sender) -> tuple[int, Mapping[str, int]]:
        """Append a write that the log `takes`. Return its number of rows, and the versions of the nodes with it."""

    @abstractmethod
    def create_branch(
        self, name: str, sender: Sender | None, here: Callable[[], PendingResult[Branch]], *, follow: bool
    ) -> PendingResult[Branch]:
        """Create a branch in the log, or with `here` on this node if it cannot be logged."""

    @abstractmethod
    def delete_branch(
        self, name: str, sender: Sender | None, here: Callable[[], PendingResult[Branch]]
    ) -> PendingResult[Branch]:
        """Delete a branch in the log, or with `here` on this node if it is not logged."""

    @abstractmethod
    def fast_forward(
        self, name: str, review: Review, sender: Sender | None, here: Callable[[], PendingResult[Branch]]
    ) -> PendingResult[Branch]:
        """Apply a branch to master in the log, or with `here` on this node if it has changed no logged table."""

    @abstractmethod
    async def refresh_branches(self) -> None:
        """Try briefly to learn of the newest writes to branches, if writes do not wait for this node."""

    @abstractmethod
    def read_receipts(
        self, source: str, here: Callable[[], PendingResult[list[Receipt]]]
    ) -> PendingResult[list[Receipt]]:
        """Return the receipts of a source that `here` finds on this node, followed by those in the log."""

    @abstractmethod
    async def settle_origin(self, id_: str, known: str) -> str | None:
        """Return the text that describes the files of a frozen branch. The first `known` one that is not empty counts.

        Until then it is empty, or None if release 0.8 may have created the branch, which stores none.
        """

    @abstractmethod
    async def is_preferred(self, table: str) -> bool:
        """Wait until this node has read the log, and return whether it is the first choice for appending to a table."""
