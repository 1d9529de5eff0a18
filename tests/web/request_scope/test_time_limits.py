"""A request ends exactly at its time limit, although it gets its timer later."""

import asyncio

import pytest

from app_framework.testing.virtual_time import VirtualLoop
from app_framework.web.request_scope.time_limits import Cancellation, TimeLimits
from app_framework.web.serving.request_context import BODY_IDLE_S, RequestContext


async def ignore(_: object) -> None: ...


async def wait_for_end(limits: TimeLimits, after_s: float, action: str) -> float | None:
    """Return the seconds after which a request was ended, or None if it never was."""
    await asyncio.sleep(after_s)
    request, loop = RequestContext(b"id", ignore), asyncio.get_running_loop()
    began_s = loop.time()
    try:
        with Cancellation() as request.deadline.cancellation:
            limits.begin(request.deadline, lambda: ignore(None))
            if action == "answer":
                await request.send({"type": "http.response.start", "status": 200})
            elif action:
                getattr(request, action)()
            await asyncio.sleep(1000)
    except TimeoutError:
        return round(loop.time() - began_s, 3)
    finally:
        limits.end(request.deadline)
        await request.deadline.wait_for_response()
    return None


@pytest.mark.parametrize("timeout_s", [0.02, 30, 300])
def test_each_request_has_its_own_time(timeout_s: float) -> None:
    expected = {"": timeout_s, "answer": None, "end": 0, "extend": max(timeout_s, BODY_IDLE_S)}
    limits = TimeLimits(timeout_s)

    async def main() -> list[float | None]:
        return await asyncio.gather(*(wait_for_end(limits, at, each) for at in (0, 0.01, 5) for each in expected))

    for _ in range(2):  # also on another event loop than the first
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            assert runner.run(main()) == [*expected.values()] * 3


@pytest.mark.parametrize(
    ("causes", "expected"),
    [({"own"}, TimeoutError), ({"other"}, asyncio.CancelledError), ({"own", "other"}, asyncio.CancelledError)],
)
def test_only_its_own_cancellation_becomes_a_timeout(causes: set[str], expected: type[BaseException]) -> None:
    async def serve() -> None:
        with Cancellation() as ended_in_time:
            ended_in_time.request()
        await asyncio.sleep(0)
        with pytest.raises(expected), Cancellation() as cancellation:  # noqa: PT012
            if "own" in causes:
                cancellation.request()
            if "other" in causes:
                asyncio.current_task().cancel()
            await asyncio.sleep(10)

    asyncio.run(serve())
