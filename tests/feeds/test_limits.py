"""Each timeout and limit of a feed acts when it is set in the configuration."""

from __future__ import annotations

import asyncio
import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.feeds.autoconfigure import Feeds, FeedsAutoConfiguration
from app_framework.messaging import Messenger, RemoteError
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until

pytestmark = pytest.mark.slow


def configure(feed: str) -> ContextRunner:
    runner = ContextRunner([DatabaseAutoConfiguration, MessagingAutoConfiguration, FeedsAutoConfiguration])
    return runner.yaml(f"database.tables.sales.columns: {{id: int}}\nfeeds.tills: {{table: sales, {feed}}}")


async def send(context: ApplicationContext, *numbers: int) -> list[Any]:
    """Send a message for each number at the same time, and return the responses or errors."""

    async def request(number: int) -> Any:
        return json.loads((await context[Messenger].request("sold", b'{"id": %d}' % number, timeout_s=60)).data)

    return await asyncio.gather(*map(request, numbers), return_exceptions=True)


def test_messages_wait_for_each_other_until_a_commit_has_its_rows() -> None:
    with configure("subject: sold, max-rows: 2, max-delay: 1h").run() as context:
        first, second, third, fourth = (each["version"] for each in context.call(send(context, 1, 2, 3, 4)))
    assert first == second < third == fourth


def test_a_single_message_waits_for_the_delay() -> None:
    with configure("subject: sold, max-delay: 300ms").run() as context:
        began_s = time.monotonic()
        context.call(send(context, 1))
        assert time.monotonic() - began_s > 0.25


def test_waiting_messages_have_a_largest_size() -> None:
    with configure("subject: sold, max-bytes: 20").run() as context:
        answers = context.call(send(context, 1, 2, 3))
    assert ["`max-bytes`" in str(each) for each in answers] == [False, False, True]


@pytest.mark.parametrize("source", ["subject: sold", "directory: in, interval: 10ms"])
def test_a_commit_of_a_feed_has_its_own_timeout(source: str, tmp_path: Path) -> None:
    is_done = threading.Event()

    def wait_for_rows() -> Iterator[dict[str, object]]:
        is_done.wait(60)
        yield {"id": 0}

    (tmp_path / "in").mkdir()
    with configure(f"{source}, commit-timeout: 50ms").directory(tmp_path).run() as context:
        (feed,) = context[Feeds].feeds
        running = context[Database].submit_commit([Insert("sales", wait_for_rows())])
        try:
            if "subject" in source:
                (error,) = context.call(send(context, 1))
                assert (type(error), "0.05 s" in str(error)) == (RemoteError, True)
            else:
                (tmp_path / "1.csv").write_text("id\n1\n")
                (tmp_path / "1.csv").rename(tmp_path / "in" / "1.csv")
                context.call(until(lambda: "0.05 s" in str(feed.state.problem)))
        finally:
            is_done.set()
            running.result()
