"""The scope of one request outside of the web server."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator

import pytest

from app_framework import bean
from app_framework.testing import ContextRunner


class Session:
    """A component that a generator without `async` makes, in a thread."""


@bean(scope="request")
def session() -> Iterator[Session]:
    yield Session()


@pytest.mark.slow
def test_a_component_made_in_a_thread_can_end_at_once() -> None:
    """The thread that makes it may still run when the next one closes it, which shows when threads switch often."""

    async def requests() -> None:
        async with ContextRunner(sources=[session]).start() as context:
            for _ in range(300):
                async with context.request_scope() as scope:
                    await scope.get(Session)

    loop, interval_s = asyncio.new_event_loop(), sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        done, _ = loop.run_until_complete(asyncio.wait([loop.create_task(requests())], timeout=120))
    finally:
        sys.setswitchinterval(interval_s)
        loop.close()
    assert [task.exception() for task in done] == [None]


def test_tasks_of_one_request_share_a_component() -> None:
    """Also when a second one needs it while it is created."""

    async def check() -> None:
        async with ContextRunner(sources=[session]).start() as context, context.request_scope() as scope:
            one, other = await asyncio.gather(scope.get(Session), scope.get(Session))
            assert one is other

    asyncio.run(check())
