"""Health checks before the first other request get the same responses as after it."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

USERS = "security: {users: {ana: {password: 'a long password', roles: [reader]}}}"
CHANGING = {"date", "x-request-id"}
CHECKS = [
    ("GET", "/actuator/health", {}),
    ("GET", "/actuator/health/readiness", {}),
    ("HEAD", "/actuator/health/liveness", {}),
    ("GET", "/livez", {"Host": "load-balancer"}),
    ("GET", "/actuator/health/no-such-part", {}),
    ("GET", "/actuator/health/no-such-part", {"Accept": "text/html"}),
    ("GET", "/actuator/health", {"Authorization": "Basic YW5hOndyb25n"}),
]


@pytest.mark.parametrize("security", ["", USERS])
def test_the_api_changes_no_response_to_a_health_check(security: str) -> None:
    """Also with a login, a wrong password, an unknown part, and for a browser."""
    runner = ContextRunner(auto=[WebAutoConfiguration, SecurityAutoConfiguration]).properties({"server.port": 0})
    settings = {"management.endpoint.health.probes.add-additional-paths": True}
    with (
        runner.properties(settings).yaml(security).run() as context,
        httpx.Client(base_url=context.addresses["http"]) as client,
    ):
        before = [answer(client, *check) for check in CHECKS]
        with ThreadPoolExecutor(8) as threads:
            statuses = set(threads.map(lambda _: client.get("/openapi.json").status_code, range(8)))
        assert statuses == {401 if security else 200}
        assert [answer(client, *check) for check in CHECKS] == before
        assert [status for status, *_ in before[:4]] == [200] * 4


def answer(client: httpx.Client, method: str, path: str, headers: dict[str, str]) -> tuple[int, object, bytes]:
    found = client.request(method, path, headers=headers)
    kept = sorted((name, value) for name, value in found.headers.items() if name not in CHANGING)
    return found.status_code, kept, found.content
