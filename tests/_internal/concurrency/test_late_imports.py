"""Imports that leave the event loop free."""

import asyncio
import threading

from app_framework._internal.concurrency.late_imports import load_in_thread
from app_framework.testing.virtual_time import VirtualLoop


def test_callers_share_one_load_that_outlives_a_cancelled_one() -> None:
    release = threading.Event()
    runs = []

    def load() -> bool:
        runs.append(1)
        return release.wait(10)

    async def call() -> list[bool]:
        first, *others = [asyncio.create_task(load_in_thread(load)) for _ in range(3)]
        await asyncio.sleep(0)
        first.cancel()
        release.set()
        return await asyncio.gather(*others)

    assert asyncio.run(call()) == [True, True]
    assert runs == [1]


def test_a_simulation_loads_without_a_thread() -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        assert runner.run(load_in_thread(threading.get_ident)) == threading.get_ident()
