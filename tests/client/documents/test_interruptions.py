"""Loops of ordinary functions that are interrupted, and errors in functions of users."""

from __future__ import annotations

import asyncio
import signal
import threading
from collections.abc import AsyncIterator, Mapping, Sequence
from concurrent.futures import CancelledError, Future
from typing import Any

import pytest

from app_framework.client.background_loop import BACKGROUND
from app_framework.client.documents.access import DatabaseAccess, DocumentChange, DocumentWrite
from app_framework.client.documents.bulk_insert import BulkInsertContext, Progress
from app_framework.client.documents.changes import Changes
from app_framework.client.documents.subscription import Subscription

CLEAN_UP_S = 0.05
AGAIN_S = 5.0


class QuietDatabase(DatabaseAccess):
    """A database without changes, whose connections take a moment to close."""

    def __init__(self) -> None:
        self.waiting = threading.Event()
        self.interrupted = threading.Event()

    async def _wait(self) -> None:
        self.waiting.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.interrupted.set()
            await asyncio.sleep(CLEAN_UP_S)

    async def changes(self, *, after: str, collection: str) -> AsyncIterator[DocumentChange]:
        await self._wait()
        yield DocumentChange("x", "X", "A:1", is_deleted=False, is_conflicted=False, position="1")

    async def subscription(
        self, name: str, operation: str, request: Mapping[str, Any] | None, *, timeout_s: float | None = None
    ) -> Mapping[str, Any]:
        if operation == "batch":
            await self._wait()
        return {}

    async def write(self, writes: Sequence[DocumentWrite], **_: Any) -> list[str]:
        return ["A:1"] * len(writes)


@pytest.mark.parametrize("kind", ["changes", "subscription"])
def test_ctrl_c_ends_a_loop_with_its_own_exception(kind: str) -> None:
    database = QuietDatabase()
    loops = {
        "changes": Changes(lambda: database, BACKGROUND.run, "", ""),
        "subscription": Subscription(
            lambda: database, BACKGROUND.run, "s", None, None, size=1, idle_s=None, options={}
        ),
    }

    def interrupt() -> None:
        """Press Ctrl+C, and again if nothing happens: a signal just before the thread begins to wait is not noticed."""
        database.waiting.wait()
        while not database.interrupted.is_set():
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
            database.interrupted.wait(AGAIN_S)

    threading.Thread(target=interrupt).start()
    with pytest.raises(KeyboardInterrupt):
        list(loops[kind])  # type: ignore[call-overload]


@pytest.mark.parametrize("has_begun", [True, False])
def test_ctrl_c_ends_work_that_was_just_handed_over(monkeypatch: pytest.MonkeyPatch, *, has_begun: bool) -> None:
    """The signal arrives when the event loop has the work, and the caller does not wait for it yet."""
    begun, ended, release = threading.Event(), threading.Event(), threading.Event()
    submit = asyncio.run_coroutine_threadsafe

    async def work() -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    def interrupted(coroutine: Any, loop: asyncio.AbstractEventLoop) -> None:
        if not has_begun:
            loop.call_soon_threadsafe(release.wait)
        futures.append(submit(coroutine, loop))
        if has_begun:
            begun.wait()
        raise KeyboardInterrupt

    futures: list[Future[None]] = []
    monkeypatch.setattr(asyncio, "run_coroutine_threadsafe", interrupted)
    with pytest.raises(KeyboardInterrupt):
        BACKGROUND.run(work())
    release.set()
    with pytest.raises(CancelledError):
        futures[0].result(60)
    assert begun.is_set() == ended.is_set() == has_begun


def test_an_error_in_the_function_for_the_progress_is_raised() -> None:
    database = QuietDatabase()

    def report(progress: Progress) -> None:
        raise OSError("the terminal is closed")

    with (
        pytest.raises(OSError, match="closed"),
        BulkInsertContext(lambda: database, BACKGROUND.run, report, None) as bulk,
    ):
        bulk.store({"n": 1}, collection="Numbers")
