"""A block without `async` is for threads."""

import asyncio

import pytest

from app_framework.sql import TransactionError, transaction

pytestmark = pytest.mark.promise


def test_a_transaction_never_blocks_the_event_loop():
    entered = []

    def work(place):
        with transaction():
            entered.append(place)

    async def main():
        await asyncio.to_thread(work, "thread")
        with pytest.raises(TransactionError, match="would block the event loop"):
            work("loop")

    asyncio.run(main())
    assert entered == ["thread"]
