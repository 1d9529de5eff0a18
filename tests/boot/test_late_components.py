"""Components that begin when one of them is first used, and not with the application."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Annotated

import pytest

from app_framework.boot import (
    Lifecycle,
    Named,
    bean,
    component,
    configuration,
    on_event,
    on_property,
)
from app_framework.boot.lifecycle import LateStartError
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow


def runs(test: Callable[[], Coroutine[object, object, None]]) -> Callable[[], None]:
    """Run an asynchronous test on an event loop of its own."""

    @functools.wraps(test)
    def run() -> None:
        asyncio.run(test())

    return run


UNUSED = on_property("info.archive", "off", match_if_missing=True)


class Story(list[str]):
    """What happened, in order."""


class Archive:
    """Keeps what was written."""


class Ping:
    """An event."""


class Writer(Lifecycle):
    """Writes into the archive while it runs."""

    phase = 10

    def __init__(self, story: Story, archive: Archive) -> None:
        self.story = story
        self.archive = archive

    async def start(self) -> None:
        """Begin."""
        self.story.append("start writer")
        if "disk is full" in self.story:
            self.story.remove("disk is full")
            raise OSError("no space left")

    async def stop(self) -> None:
        """End."""
        self.story.append("stop writer")

    @on_event
    def answer(self, event: Ping) -> None:
        """Answer."""
        self.story.append("pong")


@component
class Server(Lifecycle):
    """Stops before the writer, although it started earlier."""

    phase = 20

    def __init__(self, story: Story) -> None:
        self.story = story

    async def start(self) -> None:
        """Begin."""
        self.story.append("start server")

    async def stop(self) -> None:
        """End."""
        self.story.append("stop server")


@configuration
class Late:
    """An archive that nobody may need."""

    @bean
    def story(self) -> Story:
        """Return an empty story."""
        return Story()

    @bean(late=UNUSED)
    def archive(self, story: Story) -> Archive:
        """Open the archive."""
        story.append("open archive")
        return Archive()

    @bean(late=UNUSED)
    def writer(self, story: Story, archive: Archive) -> Writer:
        """Return its writer."""
        return Writer(story, archive)


RUNNER = ContextRunner(sources=[Late, Server])


@pytest.mark.promise
def test_the_first_use_of_one_begins_all_and_the_stop_ends_them_in_their_phase() -> None:
    with RUNNER.run() as context:
        story = context[Story]
        assert story == ["start server"]
        assert context.is_late(Archive)
        assert "archive" not in context.definitions
        assert context[Writer].archive is context[Archive]
        assert story == ["start server", "open archive", "start writer"]
        assert not context.is_late(Archive)
    assert story[3:] == ["stop server", "stop writer"]


def test_the_report_says_why_they_have_not_begun() -> None:
    with RUNNER.run() as context:
        assert context.conditions["late.archive"].matched
        assert "did not find the property, which is enough" in context.conditions["late.archive"].reason


@runs
async def test_uses_at_the_same_time_begin_them_once_and_a_cancelled_one_does_not_stop_it() -> None:
    async with RUNNER.start() as context:
        first = asyncio.create_task(context.begin(Archive))
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.gather(*(context.begin(wanted) for wanted in (Archive, Writer, list[Archive])))
        assert context[Story] == ["start server", "open archive", "start writer"]


@runs
async def test_a_failure_is_reported_with_its_reason_and_the_next_use_retries() -> None:
    async with RUNNER.start() as context:
        context[Story].append("disk is full")
        with pytest.raises(LateStartError, match=r"'writer' .* could not be started: .*no space left"):
            await context.begin(Archive)
        assert context.is_late(Archive)
        assert context[Story][-1] == "stop writer"
        assert context[Writer].archive is context[Archive]
        await context.events.publish(Ping())
        assert context[Story][-2:] == ["start writer", "pong"]


@runs
async def test_they_do_not_inherit_the_variables_of_the_request_that_begins_them() -> None:
    """Otherwise the log lines of their tasks would have its id for ever."""
    request = ContextVar("request", default="none")

    @bean(late=UNUSED)
    def archive(story: Story) -> Archive:
        story.append(request.get())
        return Archive()

    async with ContextRunner(sources=[archive, Story]).start() as context:
        request.set("1")
        assert context[Archive]
        assert context[Story] == ["none"]
    async with ContextRunner(sources=[archive, Story]).start() as context:
        request.set("2")
        await context.begin(Archive)
        assert context[Story] == ["1"]  # as where the application was started


@runs
async def test_a_request_that_has_begun_earlier_finds_them() -> None:
    async with RUNNER.start() as context, context.request_scope() as request:
        assert await request.get(Archive) is context[Archive]


@runs
async def test_another_thread_can_begin_them() -> None:
    async with RUNNER.start() as context:
        assert isinstance(await asyncio.to_thread(context.get, Archive), Archive)
        assert context[Story].count("start writer") == 1


@runs
async def test_a_start_that_has_to_wait_needs_a_caller_that_can() -> None:
    @bean(late=UNUSED)
    async def slow() -> Archive:
        await asyncio.sleep(0)
        return Archive()

    async with ContextRunner(sources=[slow]).start() as context:
        with pytest.raises(Exception, match=r"await context\.begin\(Archive\)"):
            context[Archive]
        await context.begin(Archive)
        assert isinstance(context[Archive], Archive)


@component
class Reader:
    """Requires the archive."""

    def __init__(self, archive: Archive) -> None:
        self.archive = archive


@component
class Visitor:
    """Requires it when something happens."""

    @on_event
    def visit(self, event: Ping, archive: Annotated[Archive, Named("archive")]) -> None:
        """Visit the archive."""


@pytest.mark.parametrize(
    "runner",
    [
        RUNNER.sources(Reader),
        RUNNER.sources(Visitor),
        RUNNER.properties({"info.archive": "on"}),
    ],
    ids=["a component", "a method", "a setting"],
)
def test_whoever_requires_one_begins_them_with_the_application(runner: ContextRunner) -> None:
    with runner.run() as context:
        assert context[Story] == ["open archive", "start writer", "start server"]


def test_a_replaced_one_is_there_from_the_start() -> None:
    mine = Archive()
    with RUNNER.override(Archive, mine).run() as context:
        assert context[Writer].archive is mine
