"""Calls share a confirmation only if it was sent after they began, and is about what they have read."""

import asyncio
from itertools import count

from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.store.shared_confirmations import SharedConfirmations


def confirm_together(reads, failing=()):
    """Return the number of the confirmation that each read got. The first is sent before the other calls begin."""
    shared, numbers = SharedConfirmations(), count(1)

    async def send():
        number = next(numbers)
        await asyncio.sleep(0)
        if number in failing:
            raise NoQuorumError("no leader")
        return number

    async def confirm_all():
        return await asyncio.gather(*(shared.confirm(*read, send) for read in reads), return_exceptions=True)

    return [result if isinstance(result, int) else None for result in asyncio.run(confirm_all())]


def test_calls_that_arrive_during_a_confirmation_share_the_next_one():
    assert confirm_together([("a", 1)] * 4) == [1, 2, 2, 2]


def test_other_subjects_and_revisions_get_their_own():
    assert len(set(confirm_together([("a", 1), ("a", 1), ("a", 2), ("b", 1)]))) == 4


def test_a_failed_confirmation_serves_nobody():
    assert confirm_together([("a", 1)] * 4, failing={2}) == [1, None, 3, 3]
