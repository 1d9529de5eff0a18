"""Handlers without `async` run in a bounded number of threads, and requests for them wait in a bounded queue."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
from fastapi import APIRouter

from app_framework.testing import ContextRunner

LIMITS = {"server.threads.max": 2, "server.threads.max-queue-capacity": 1}
METRICS = {"management.endpoints.web.exposure.include": "metrics,health"}


def test_a_full_queue_refuses_and_everything_else_goes_on(listening: ContextRunner) -> None:
    router, entered, leave = APIRouter(), threading.Semaphore(0), threading.Event()

    @router.get("/slow")
    def slow() -> str:
        entered.release()
        leave.wait()
        return "done"

    @router.get("/quick")
    async def quick() -> str:
        return "done"

    with listening.sources(router).properties({**LIMITS, **METRICS}).run() as context, ThreadPoolExecutor() as clients:
        url = context.addresses["http"]

        def measured(name: str) -> float:
            return float(
                httpx.get(f"{url}/actuator/metrics/http.server.threads.{name}").json()["measurements"][0]["value"]
            )

        try:
            running = [clients.submit(httpx.get, f"{url}/slow", timeout=30) for _ in range(2)]
            for _ in running:
                entered.acquire()
            running.append(clients.submit(httpx.get, f"{url}/slow", timeout=30))
            while measured("queued") < 1:
                pass
            refused = httpx.get(f"{url}/slow")
            assert (refused.status_code, refused.json()["code"]) == (429, "OVERLOADED")
            assert "server.threads.max-queue-capacity" in refused.json()["detail"]
            assert "retry-after" in refused.headers
            assert httpx.get(f"{url}/quick").json() == "done"
            assert (measured("busy"), measured("max")) == (2, 2)
        finally:
            leave.set()
        assert [request.result().json() for request in running] == ["done"] * 3


def test_a_handler_that_outlives_its_request_keeps_its_thread_until_it_ends(listening: ContextRunner) -> None:
    router, leave, calls = APIRouter(), threading.Event(), list[int]()

    @router.get("/slow")
    def slow() -> str:
        calls.append(1)
        leave.wait()
        return "done"

    limits = {"server.threads.max": 1, "server.request-timeout": "100ms"}
    with listening.sources(router).properties(limits).run() as context:
        url = f"{context.addresses['http']}/slow"
        try:
            while not calls:
                assert httpx.get(url).status_code == 504
            assert (httpx.get(url).status_code, calls) == (504, [1])
        finally:
            leave.set()
        assert any(httpx.get(url).is_success for _ in range(100))
