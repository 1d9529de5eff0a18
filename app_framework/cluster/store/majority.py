"""Checks that a cluster can decide, without which no node knows whether it has heard of everything."""

from __future__ import annotations

import asyncio

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.interface import ConsensusStore

STORE_TIMEOUT_S = 5.0
"""The time in which the consensus store has to respond."""


async def check_majority(store: ConsensusStore) -> None:
    """Raise `NoQuorumError` unless a majority of the voters responds in time."""
    try:
        async with asyncio.timeout(STORE_TIMEOUT_S):
            await store.barrier()
    except TimeoutError:
        raise NoQuorumError(f"the voting nodes did not respond within {STORE_TIMEOUT_S:g} s") from None
