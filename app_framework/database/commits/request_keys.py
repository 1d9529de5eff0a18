"""Idempotency keys. A write that is sent again with its key counts once, and gets the result of the first attempt."""

# ruff: noqa: S608 - names are constants, values are bound

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from hashlib import file_digest, sha256
from io import BytesIO
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, NamedTuple, cast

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


@dataclass(frozen=True, slots=True)
class RequestKey:
    """Identifies a write to one table."""

    id: str  # differs for each user and `Idempotency-Key`
    table: str
    digest: str  # see `digest_write`

    @staticmethod
    def of(owner: str, key: str, table: str, digest: str) -> RequestKey:
        """Return the key of a write with an `Idempotency-Key`. Each `owner` has its own; see `identify_user`."""
        return RequestKey(sha256(repr((("owner", owner), key)).encode()).hexdigest()[:32], table, digest)

    @property
    def name(self) -> str:
        """The name under which the outcome is stored. It differs for each user, key and table."""
        return f"{self.id}/{sha256(self.table.casefold().encode()).hexdigest()[:8]}"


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


class RecentRequests:
    """The outcomes of the writes with a key on this node. They are receipts that expire.

    Their `size` is a number from the id, because scanning numbers is far quicker than scanning texts.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._swept_ns = 0

    def find(self, cursor: Cursor, keys: Collection[RequestKey]) -> dict[str, RecentWrite]:
        """Return the stored outcomes of some keys, by their names."""
        if not keys:
            return {}
        numbers = ", ".join(str(_number_name(key.name)) for key in keys)
        rows = cursor.rows(
            f"SELECT item, digest, version FROM {META}.receipts WHERE size IN ({numbers}) AND source = '{_SOURCE}'"
            f" AND changed_ns > {self._read_now_ns() - RETAINED_S * 10**9}"
        )
        found = {}
        for name, text, version in rows:
            digest, counts, rejected, rejects, *_ = json.loads(str(text))
            outcome = Commit(whole(version), tuple(counts), rejected, rejects and Path(rejects), repeated=True)
            found[str(name)] = RecentWrite(digest, outcome)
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
