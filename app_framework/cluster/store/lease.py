"""Leases with fencing tokens on any consensus store: the right of one candidate to do something for a while.

Clocks of different machines are never compared. The holder counts its lease from before it sent the write, on its own
monotonic clock. The others consider it over when its entry has not changed for the same time on theirs. A holder that
was paused may still believe in a lease that is over. So everything that it does carries the token, and a receiver that
has seen a larger token refuses.

>>> import asyncio
>>> from app_framework.cluster.store.sqlite import LocalConsensusStore
>>> async def take_turns() -> None:
...     store = LocalConsensusStore(None)
...     a, b = Lease(store, "lease.backup", "a"), Lease(store, "lease.backup", "b")
...     print(await a.acquire(), await b.acquire(), a.held, a.token)
...     await a.release()
...     print(await b.acquire(), b.token)
>>> asyncio.run(take_turns())
True False True 1
True 3
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from app_framework._internal.clock import Clock, SystemClock
from app_framework.cluster.errors import ConflictError, NoQuorumError, StoreMovedError, UnknownOutcomeError
from app_framework.cluster.store.interface import ConsensusStore, Entry
from app_framework.cluster.store.records import write_record

TTL_S = 15.0
"""Longer than an election of the store (4 to 9 s). Otherwise a live holder would lose its lease with every crash of a
voter."""
MARGIN_S = 0.5
RENEWALS_PER_TTL = 3


class Lease:
    """One lease, as one candidate sees it.

    The candidate calls `acquire` regularly until it returns True, then `renew` every `renew_s`. It checks `held` before
    everything that only the holder may do.

    Args:
        store: the consensus store that all candidates use.
        key: the key of the lease's entry.
        holder: the name of this candidate, for people.
        ttl_s: how long the lease lasts after the last renewal.
        margin_s: how much earlier the holder considers the lease over than the others, because clocks differ in speed.
        clock: the source of times.

    Attributes:
        token: the fencing token, larger than all earlier ones; None without the lease.
    """

    def __init__(
        self,
        store: ConsensusStore,
        key: str,
        holder: str,
        *,
        ttl_s: float = TTL_S,
        margin_s: float = MARGIN_S,
        clock: Clock | None = None,
    ) -> None:
        if not 0 <= margin_s < ttl_s:
            raise ValueError(f"margin_s ({margin_s:g}) must be less than ttl_s ({ttl_s:g})")
        self.key = key
        self.holder = holder
        self.ttl_s = ttl_s
        self.margin_s = margin_s
        self.token: int | None = None
        self._store = store
        self._clock = clock or SystemClock()
        self._nonce = ""
        self._revision = 0
        self._valid_until_s = 0.0
        self._foreign: tuple[int, float] = (0, 0.0)

    @property
    def held(self) -> bool:
        """True if this candidate certainly has the lease."""
        return self.token is not None and self._clock.monotonic_s() < self._valid_until_s

    @property
    def remaining_s(self) -> float:
        """The seconds for which the lease is held without another renewal."""
        return max(0.0, self._valid_until_s - self._clock.monotonic_s()) if self.token is not None else 0.0

    @property
    def renew_s(self) -> float:
        """The seconds between two renewals."""
        return self.ttl_s / RENEWALS_PER_TTL

    async def acquire(self) -> bool:
        """Take the lease if it is free, released or over. Returns whether it is held now.

        Raises:
            NoQuorumError: the store cannot decide. Try again later.
        """
        if self.token is not None:
            return await self.renew()
        entry = await self._store.get(self.key)
        if entry is not None and not self._may_take(entry):
            return False
        self._nonce = self._nonce or secrets.token_hex(8)
        sent_s = self._clock.monotonic_s()
        try:
            revision = await write_record(self._store, self.key, self._document(None), entry.revision if entry else 0)
        except ConflictError:
            return False
        except UnknownOutcomeError:
            return False  # the next call finds this nonce or another one
        self._hold(revision, revision, sent_s)
        return self.held

    async def renew(self) -> bool:
        """Renew the lease. Returns whether it is held now.

        A failure that leaves the result open does not end the lease. `held` becomes False when the time is over.

        Raises:
            NoQuorumError: the store cannot decide. Try again later.
        """
        if self.token is None:
            return False
        sent_s = self._clock.monotonic_s()
        try:
            revision = await write_record(self._store, self.key, self._document(self.token), self._revision)
        except ConflictError:
            return await self._look_again()
        except UnknownOutcomeError:
            return self.held
        self._hold(self.token, revision, sent_s)
        return self.held

    async def release(self) -> None:
        """Release the lease, so that the next holder need not wait.

        If the store is not available, the lease ends by itself.
        """
        revision = self._revision
        nonce = self._nonce
        if self.token is None:
            return
        self._lose()
        with suppress(NoQuorumError, StoreMovedError, UnknownOutcomeError):
            try:
                await write_record(self._store, self.key, None, revision)
            except ConflictError:
                entry = await self._store.get(self.key)
                if entry is not None and _read(entry.value).get("nonce") == nonce:  # a renewal without a response
                    with suppress(ConflictError):
                        await write_record(self._store, self.key, None, entry.revision)

    def __repr__(self) -> str:
        state = f"held, token {self.token}, {self.remaining_s:.1f} s left" if self.held else "not held"
        return f"<Lease {self.key!r} by {self.holder!r}: {state}>"

    def _may_take(self, entry: Entry) -> bool:
        """Return whether the entry is this candidate's own, or has not changed for its whole time on this clock."""
        document = _read(entry.value)
        if self._nonce and document.get("nonce") == self._nonce:
            return True
        now_s = self._clock.monotonic_s()
        if self._foreign[0] != entry.revision:
            self._foreign = entry.revision, now_s
        ttl_s = document.get("ttl_s")
        return now_s - self._foreign[1] >= (ttl_s if isinstance(ttl_s, int | float) else self.ttl_s)

    async def _look_again(self) -> bool:
        """Return whether the lease is held after a conflict.

        A renewal without a response may have been written after all.
        """
        entry = await self._store.get(self.key)
        if entry is not None and _read(entry.value).get("nonce") == self._nonce:
            if entry.revision == self._revision:
                return self.held
            self._revision = entry.revision
            return await self.renew()
        self._lose()
        return False

    def _hold(self, token: int, revision: int, sent_s: float) -> None:
        self.token = token
        self._revision = revision
        self._valid_until_s = sent_s + self.ttl_s - self.margin_s

    def _lose(self) -> None:
        self.token = None
        self._nonce = ""
        self._valid_until_s = 0.0

    def _document(self, token: int | None) -> bytes:
        """Return the content of the entry. Without a token in it, the revision of the entry is the token."""
        document = {"holder": self.holder, "nonce": self._nonce, "ttl_s": self.ttl_s, "token": token}
        return json.dumps(document).encode()


def _read(value: bytes) -> Mapping[str, Any]:
    """Return the content of an entry. One that cannot be read counts as a holder that never renews."""
    try:
        document = json.loads(value)
    except ValueError:
        return {}
    return document if isinstance(document, dict) else {}
