"""Holds: a backup delays new cluster transactions with documents, until its replica has written those that exist.

A hold is a field of the transaction log. Nothing depends on it but progress: a node ignores a hold after `HOLD_S`, and
one of the previous release does not know them.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from app_framework.cluster.errors import ConflictError, ValueTooLargeError
from app_framework.cluster.store.interface import ConsensusStore
from app_framework.cluster.store.records import write_record
from app_framework.documents.transactions.compare_exchange import TRANSACTIONS, TransactionLog
from app_framework.errors import ServiceUnavailableError

HOLD_S = 10.0
"""The longest time for which a transaction waits, so that a node that dies during its backup blocks nothing."""
ATTEMPTS_MAX = 100


@asynccontextmanager
async def hold_transactions(store: ConsensusStore, database_id: str) -> AsyncIterator[None]:
    """Delay the transactions that write documents of a database, if the consensus store accepts that."""
    key = f"{TRANSACTIONS}.{database_id}"
    hold = secrets.token_hex(8)
    try:
        await _write_hold(store, key, hold)
        yield
    finally:
        await _write_hold(store, key, "", expected=hold)


async def _write_hold(store: ConsensusStore, key: str, hold: str, *, expected: str | None = None) -> None:
    with suppress(ServiceUnavailableError, ValueTooLargeError):
        for _ in range(ATTEMPTS_MAX):
            if (entry := await store.get(key)) is None:
                return
            log = TransactionLog.from_bytes(entry.value, entry.revision)
            if expected not in (None, log.hold):
                return
            with suppress(ConflictError):  # a transaction was quicker
                await write_record(store, key, replace(log, hold=hold).as_bytes(), log.revision)
                return
