"""Idempotency keys. A write that is sent again with its key counts once, and gets the result of the first attempt."""

# ruff: noqa: S608 - names are constants, values are bound

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from hashlib import file_digest, sha256
from io import BytesIO
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, NamedTuple, Protocol, TypeVar, cast

from app_framework._internal.tabular.rows import whole
from app_framework.database.model.changes import Commit
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.version import META
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework._internal.clock import Clock
    from app_framework.database.engine.duckdb import Cursor

RETAINED_S = 300
"""The time for which a key is recognised."""
_SWEEP_S = 60
_SOURCE = "#request"


class KeyReusedError(UserError):
    """Raised when an idempotency key is sent again with another write."""

    code = "CONFLICT"

    def __str__(self) -> str:
        return "Another write has had this Idempotency-Key."


class StoredOutcome(Protocol):
    """The outcome of a write, as a node or a log stores it under each name of its key."""

    @property
    def is_alias(self) -> bool:
        """Whether release 0.9 has stored it under `former_name` as well, where it may be that of another user."""


OutcomeT = TypeVar("OutcomeT", bound=StoredOutcome)


@dataclass(frozen=True, slots=True)
class RequestKey:
    """Identifies a write to one table."""

    id: str  # see `name_request`
    table: str
    digest: str  # see `digest_write`
    # The id under which release 0.8 has stored this write, and perhaps to those of other users; empty if that is `id`.
    former_id: str = ""

    @staticmethod
    def of(owner: str, former_user: str | None, key: str, table: str, digest: str) -> RequestKey:
        """Return the key of a user's write.

        Args:
            owner: the user, see `identify_user`; empty if the key counts for everybody.
            former_user: the name under which release 0.8 has stored the key.
            key: the `Idempotency-Key`.
            table: the table.
            digest: the digest of the write.
        """
        former_id = name_request(former_user, key)
        if not owner:
            return RequestKey(former_id, table, digest)
        return RequestKey(name_request(("owner", owner), key), table, digest, former_id)

    @property
    def name(self) -> str:
        """A text that differs for each user, key and table."""
        return self._add_table(self.id)

    @property
    def former_name(self) -> str:
        """The name under which release 0.8 has stored the outcome. A retry may arrive after the upgrade."""
        return self._add_table(self.former_id or self.id)

    @property
    def names(self) -> list[str]:
        """The names under which an outcome may be stored."""
        return [self.name, self.former_name] if self.former_id else [self.name]

    def find(self, outcomes: Mapping[str, OutcomeT]) -> OutcomeT | None:
        """Return the outcome of an earlier attempt, among those that are stored by name."""
        if self.name in outcomes:
            return outcomes[self.name]
        former = outcomes.get(self.former_name)
        return None if former is None or former.is_alias else former  # an alias is that of another user

    def _add_table(self, id_: str) -> str:
        return f"{id_}/{sha256(self.table.casefold().encode()).hexdigest()[:8]}"


def name_request(user: object, key: str) -> str:
    """Return the id of a request. Each user has keys of their own."""
    return sha256(repr((user, key)).encode()).hexdigest()[:32]


def digest_write(row_format: str | None, encoding: str, branch: str, body: bytes | IO[bytes]) -> str:
    """Return a digest of everything that a repetition must have in common with a write. A file is rewound."""
    begun = sha256(f"{row_format} {encoding} {'' if branch == MASTER else f'{branch} '}".encode())
    file = BytesIO(body) if isinstance(body, bytes) else body
    digest = file_digest(cast("Any", file), lambda: begun).hexdigest()[:16]
    file.seek(0)
    return digest


class RecentWrite(NamedTuple):
    """The outcome of a write with a key on this node."""

    digest: str
    commit: Commit
    is_alias: bool = False


class RecentRequests:
    """The outcomes of the writes with a key on this node. They are receipts that expire.

    Their `size` is a number from the id, because scanning numbers is far quicker than scanning texts.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._swept_ns = 0

    def find(self, cursor: Cursor, keys: Collection[RequestKey]) -> dict[str, RecentWrite]:
        """Return the outcomes that are stored under the names of some keys, for `RequestKey.find`."""
        if not keys:
            return {}
        numbers = ", ".join(str(_number_name(name)) for key in keys for name in key.names)
        rows = cursor.rows(
            f"SELECT item, digest, version FROM {META}.receipts WHERE size IN ({numbers}) AND source = '{_SOURCE}'"
            f" AND changed_ns > {self._read_now_ns() - RETAINED_S * 10**9}"
        )
        found = {}
        for name, text, version in rows:
            digest, counts, rejected, rejects, *more = json.loads(str(text))
            outcome = Commit(whole(version), tuple(counts), rejected, rejects and Path(rejects), repeated=True)
            found[str(name)] = RecentWrite(digest, outcome, is_alias=any(more))
        return found

    def record(self, cursor: Cursor, outcomes: Mapping[RequestKey, Commit]) -> None:
        """Store outcomes in the caller's transaction, and remove expired ones now and then."""
        now_ns = self._read_now_ns()
        if now_ns - self._swept_ns > _SWEEP_S * 10**9:
            self._swept_ns = now_ns
            expired = f"source = '{_SOURCE}' AND changed_ns <= {now_ns - RETAINED_S * 10**9}"
            cursor.execute(f"DELETE FROM {META}.receipts WHERE {expired}")
        values: list[object] = []
        for key, commit in outcomes.items():
            fields = [key.digest, commit.rows, commit.rejected, commit.rejects and str(commit.rejects)]
            values += [key.name, json.dumps(fields), _number_name(key.name), now_ns, commit.version]
        rows = ", ".join([f"('{_SOURCE}', ?, ?, ?, ?, [], ?)"] * len(outcomes))
        cursor.execute(
            f"INSERT INTO {META}.receipts (source, item, digest, size, changed_ns, tables, version) VALUES {rows}",
            values,
        )

    def _read_now_ns(self) -> int:
        return int(self._clock.now().timestamp() * 1e9)


def _number_name(name: str) -> int:
    return int(name[:15], 16)
