"""Blocks of one transaction that are started side by side take turns, and each stays all or nothing."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress

import pytest
from sqlalchemy import Engine, text
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework.boot import ApplicationContext
from app_framework.sql import TransactionError, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner


class Ledger:
    def __init__(self, context: ApplicationContext) -> None:
        self.context = context
        self.session = context[AsyncSession]

    async def insert(self, number: int) -> None:
        await self.session.execute(text("INSERT INTO entries VALUES (:number)"), {"number": number})

    @transactional
    async def add(
        self, number: int, then: Callable[[], Awaitable[object]] | None = None, *, fails: bool = False
    ) -> None:
        await self.insert(number)
        await (then() if then is not None else asyncio.sleep(0))
        if fails:
            raise LookupError

    def run(self, work: Callable[[], Awaitable[object]]) -> None:
        self.context.call(self.context.run(work))

    def take_rows(self) -> list[int]:
        with self.context[Engine].begin() as connection:
            rows = sorted(connection.scalars(text("SELECT number FROM entries")))
            connection.execute(text("DELETE FROM entries"))
        return rows


@pytest.fixture(scope="module")
def ledger(session_address: str) -> Iterator[Ledger]:
    settings = {"sql.url": session_address, "sql.pool-timeout": "1s"}
    with ContextRunner(auto=(SqlAutoConfiguration,)).properties(settings).run() as context:
        with context[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE entries (number int)"))
        yield Ledger(context)


@pytest.mark.slow
def test_nested_blocks_store_what_they_would_one_after_the_other(ledger: Ledger) -> None:
    async def add_tree(number: int, choices: random.Random) -> list[int]:
        """Add a row and gather further blocks, and return the rows that stay."""
        rows = [number]
        children = [random.Random(choices.random()) for _ in range(choices.randrange(4) if number < 100 else 0)]

        async def add_children() -> None:
            for found in await asyncio.gather(*(add_tree(10 * number + at, one) for at, one in enumerate(children))):
                rows.extend(found)

        with suppress(LookupError):
            await ledger.add(number, add_children, fails=choices.random() < 0.3)
            return rows
        return []

    expected: list[int] = []

    async def work() -> None:
        for rows in await asyncio.gather(*(add_tree(seed, random.Random(seed)) for seed in range(1, 10))):
            expected.extend(rows)

    ledger.run(work)
    assert len(expected) > 20
    assert ledger.take_rows() == sorted(expected)


def test_commits_take_turns_with_blocks(ledger: Ledger) -> None:
    async def add_and_commit(number: int) -> None:
        async with ledger.session.begin():
            await ledger.insert(number)

    async def work() -> None:
        await asyncio.gather(*map(add_and_commit, range(3)))
        await ledger.add(3)
        raise LookupError

    with pytest.raises(LookupError):
        ledger.run(work)
    assert ledger.take_rows() == [0, 1, 2]


def test_a_block_that_is_cancelled_while_it_waits_passes_the_turn_on(ledger: Ledger) -> None:
    async def work() -> None:
        tasks = [asyncio.create_task(ledger.add(number)) for number in range(4)]
        await asyncio.sleep(0)
        tasks[1].cancel()
        await asyncio.wait(tasks)

    ledger.run(work)
    assert ledger.take_rows() == [0, 2, 3]


def test_blocks_that_a_failed_block_has_left_behind_change_nothing(ledger: Ledger) -> None:
    async def work() -> None:
        has_begun = asyncio.Event()
        may_end = asyncio.Event()
        tasks = []

        async def begin_and_wait() -> None:
            has_begun.set()
            await may_end.wait()

        async def leave_tasks() -> None:
            tasks.extend(asyncio.create_task(ledger.add(number, begin_and_wait)) for number in (2, 3))
            await has_begun.wait()

        with suppress(LookupError):
            await ledger.add(1, leave_tasks, fails=True)
        await ledger.insert(4)
        may_end.set()
        for task in tasks:
            with pytest.raises(TransactionError, match="has failed"):
                await task
        await ledger.add(5)

    ledger.run(work)
    assert ledger.take_rows() == [4, 5]


def test_the_commit_waits_for_a_block_that_is_running(ledger: Ledger) -> None:
    tasks = []

    async def work() -> None:
        await ledger.add(1)
        has_begun = asyncio.Event()

        async def go_on() -> None:
            has_begun.set()
            await ledger.insert(3)

        tasks.append(asyncio.create_task(ledger.add(2, go_on)))
        await has_begun.wait()

    ledger.run(work)
    assert ledger.take_rows() == [1, 2, 3]


def test_a_write_beside_a_block_that_fails_is_not_lost_silently(ledger: Ledger) -> None:
    async def work() -> None:
        has_begun = asyncio.Event()
        has_written = asyncio.Event()

        async def wait_for_write() -> None:
            has_begun.set()
            await has_written.wait()

        block = asyncio.create_task(ledger.add(1, wait_for_write, fails=True))
        await has_begun.wait()
        await ledger.insert(2)
        has_written.set()
        with suppress(LookupError):
            await block

    with pytest.raises(TransactionError, match="what another task wrote"):
        ledger.run(work)
    assert ledger.take_rows() == []


@pytest.mark.slow
def test_blocks_that_wait_for_each_other_get_an_error(ledger: Ledger) -> None:
    async def work() -> None:
        second = asyncio.create_task(ledger.add(2))
        await ledger.add(1, lambda: second)

    with pytest.raises(TransactionError, match=r"waiting for each other.*new=True"):
        ledger.run(work)
    assert ledger.take_rows() == []


@pytest.mark.slow
def test_a_block_that_keeps_working_may_take_longer_than_the_timeout(ledger: Ledger) -> None:
    async def keep_reading() -> None:
        for _ in range(12):
            await asyncio.sleep(0.1)
            await ledger.session.execute(text("SELECT 1"))

    async def work() -> None:
        await asyncio.gather(ledger.add(1, keep_reading), ledger.add(2))

    ledger.run(work)
    assert ledger.take_rows() == [1, 2]
