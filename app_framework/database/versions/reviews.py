"""Names for the state of a branch that was reviewed: its token, and the versions that this node has reported."""

# ruff: noqa: S608 - names are constants

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.database.errors import BranchConflictError
from app_framework.database.versions.receipt import LOG_POSITION, Receipt, Receipts
from app_framework.database.versions.version import META, Branch

if TYPE_CHECKING:
    from collections.abc import Callable

    from app_framework.database.engine.duckdb import Cursor

TOKEN_CHARS = 24
_OWN_WRITE = "#branch write"
"""The source of the receipts with a random id for the last write to each branch that did not come from the log."""


@dataclass(frozen=True, slots=True)
class Review:
    """The state of a branch that a fast-forward may apply. Without a version and a token, that is any state."""

    version: int | None = None
    token: str | None = None

    @property
    def is_required(self) -> bool:
        """Whether it names a state."""
        return self.version is not None or self.token is not None

    def check(self, branch: Branch, is_own_version: Callable[[Branch, int], bool]) -> None:
        """Refuse a branch that is, or may be, in another state.

        Args:
            branch: the branch now, with its token.
            is_own_version: returns whether a number cannot be a version that the branch has had on another node.
        """
        if self.token not in (None, branch.token):
            reason = "it was written to since this `token` was read, or it has never had it. Review it again"
            raise BranchConflictError(branch.name, reason)
        if self.version is None:
            return
        if not branch.is_unchanged_since(self.version):
            raise refuse_version(branch, f"it is at version {branch.version}, not at {self.version}")
        if not is_own_version(branch, self.version):
            raise refuse_version(branch, f"this node has not reported version {self.version} for it")


def refuse_version(branch: Branch, reason: str) -> BranchConflictError:
    """Return the refusal of a `version`, which names the token as the alternative."""
    hint = f"Review it again, and send its `token`, which is now {branch.token!r}"
    return BranchConflictError(branch.name, f"{reason}. {hint}")


@dataclass(frozen=True, slots=True)
class LastWrites:
    """The ids of the last writes to branches, by their names. A token is a hash of them.

    All nodes have the same entries of the log, and a write that only one node knows has an id that no other one has.
    """

    logged: Mapping[str, str] = field(default_factory=dict)
    own: Mapping[str, str] = field(default_factory=dict)

    @staticmethod
    def read(cursor: Cursor) -> LastWrites:
        """Return the stored ids."""
        sources = f"source IN ('{LOG_POSITION}', '{_OWN_WRITE}')"
        rows = cursor.rows(f"SELECT source, item, digest FROM {META}.receipts WHERE {sources}")
        positions = [json.loads(str(digest)) for source, _, digest in rows if source == LOG_POSITION]
        logged = positions[-1].get("branches", {}) if positions else {}
        own = {str(item): str(digest) for source, item, digest in rows if source == _OWN_WRITE}
        return LastWrites({name: state["changed"] for name, state in logged.items()}, own)

    def add_token(self, branch: Branch) -> Branch:
        """Return a branch with its token."""
        position = self.logged.get(branch.name) or branch.changed or branch.version
        text = f"{branch.name} {position} {self.own.get(branch.name, '')}"
        return replace(branch, token=hashlib.sha256(text.encode()).hexdigest()[:TOKEN_CHARS])

    def add_tokens(self, branches: Mapping[str, Branch]) -> dict[str, Branch]:
        """Return branches with their tokens."""
        return {name: self.add_token(branch) for name, branch in branches.items()}


def record_own_write(cursor: Cursor, branch: str) -> None:
    """Give a branch a new token, in the transaction of a write that does not come from the log."""
    Receipts(cursor).record(Receipt(_OWN_WRITE, branch, secrets.token_hex(8), replaces=True), [], 0)


def forget_own_writes(cursor: Cursor, branch: str) -> None:
    """Remove the record of `record_own_write`, because the branch no longer has these rows."""
    cursor.execute(f"DELETE FROM {META}.receipts WHERE source = ? AND item = ?", [_OWN_WRITE, branch])
