"""Each timeout and limit of `management` and `logging` acts when it is set in the configuration."""

from __future__ import annotations

import asyncio
import logging
import time
from pathlib import Path

import pytest

from app_framework import component
from app_framework.boot import Availability, Health, HealthIndicator, Metrics
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow
RUNNER = ContextRunner([WebAutoConfiguration]).properties(
    {"server.enabled": False, "management.endpoints.web.exposure.include": "*"}
)


@component(name="mail")
class SilentMail(HealthIndicator):
    async def health(self) -> Health:
        return await asyncio.Future[Health]()


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"management.endpoint.health.timeout": "50ms"}, "no response within 0.05 s"),
        ({"management.health.mail.timeout": "20ms"}, "no response within 0.02 s"),
        ({"management.endpoint.health.timeout": "20ms", "management.health.mail.timeout": "60ms"}, "within 0.06 s"),
    ],
)
def test_a_silent_indicator_is_down_after_its_timeout(settings: dict[str, object], error: str) -> None:
    runner = RUNNER.sources(SilentMail).properties({"management.endpoint.health.show-details": "always", **settings})
    with runner.run() as context, Client(context) as client:
        mail = client.get("/actuator/health").json()["components"]["mail"]
    assert (mail["status"], error in str(mail["details"])) == ("DOWN", True)


def test_label_sets_beyond_the_limit_count_as_other() -> None:
    with RUNNER.properties({"management.metrics.max-series": 2}).run() as context, Client(context) as client:
        visits = context[Metrics].counter("visits", labels=("path",))
        for path in "abcd":
            visits.add(1, path)
        (tag,) = client.get("/actuator/metrics/visits").json()["availableTags"]
    assert sorted(tag["values"]) == ["a", "b", "other"]


def test_a_blocked_event_loop_breaks_liveness_after_the_limit() -> None:
    async def block(availability: Availability) -> str:
        end_s = time.monotonic() + 8  # before the default limit
        while availability.liveness.state != "BROKEN" and time.monotonic() < end_s:
            time.sleep(0.01)  # noqa: ASYNC251
        return availability.liveness.state

    settings = {"management.watchdog.lag-limit": "50ms", "management.watchdog.interval": "25ms"}
    with RUNNER.properties(settings).run() as context:
        assert context.call(block(context[Availability])) == "BROKEN"


def test_the_log_file_is_rotated_at_its_size_and_few_are_retained(tmp_path: Path) -> None:
    file = {"name": str(tmp_path / "shop.log"), "max-size": "2KB", "max-history": 2}
    with ContextRunner().with_logging().properties({"logging.file": file}).run():
        for number in range(100):
            logging.getLogger("shop").warning("%d %s", number, "x" * 100)
    sizes = [each.stat().st_size for each in tmp_path.glob("shop.log*")]
    assert (len(sizes), max(sizes) <= 2000) == (3, True)
