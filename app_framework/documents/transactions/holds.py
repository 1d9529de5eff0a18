"""Holds: a backup delays new cluster transactions with documents, until its replica has written those that exist.

A hold is a field of the transaction log. Nothing depends on it but progress: a backup that finds new transactions after
its hold begins again. So every node removes a hold that it has known for `HOLD_S`, and no clocks have to agree.
"""

from __future__ import annotations

import asyncio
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
"""The longest time for which a hold lasts, and for which a transaction waits for several of them."""
RETRY_S = 1.0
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


async def expire_hold(store: ConsensusStore, database_id: str, hold: str) -> None:
    """Remove a hold after its time, because its node may have died, or lost the consensus store."""
    delay_s = HOLD_S
    is_removed = False
    while not is_removed:
        await asyncio.sleep(delay_s)
        is_removed = await _write_hold(store, f"{TRANSACTIONS}.{database_id}", "", expected=hold)
        delay_s = RETRY_S


async def _write_hold(store: ConsensusStore, key: str, hold: str, *, expected: str | None = None) -> bool:
    """Replace the hold of a log, unless it has another than the expected one. Returns False if that has failed."""
    with suppress(ServiceUnavailableError, ValueTooLargeError):
        for _ in range(ATTEMPTS_MAX):
            if (entry := await store.get(key)) is None:
                return True
            log = TransactionLog.from_bytes(entry.value, entry.revision)
            if expected not in (None, log.hold):
                return True
            with suppress(ConflictError):  # a transaction was quicker
                await write_record(store, key, replace(log, hold=hold).as_bytes(), log.revision)
                return True
    return False
