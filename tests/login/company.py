"""A node whose users log in with the identity provider of their company."""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from app_framework.login.autoconfigure import CompanyLoginAutoConfiguration
from app_framework.testing import ContextRunner
from tests.login.own_users import AUTO, MODEL

API = "https://shop.example/api"


def runner(folder: Path, issuer: str) -> ContextRunner:
    model = MODEL.replace("security:\n", f"""security:
  roles: {{reader: [sales], admin: [platform]}}
  oidc: {{issuer: "{issuer}", client-id: shop, client-secret: a-secret, audience: "{API}", name-claim: sub}}
""")  # fmt: skip
    auto = [CompanyLoginAutoConfiguration, *AUTO]
    return ContextRunner(auto).yaml(model).properties({"server.port": 0, "app.data-dir": str(folder)})


@pytest.fixture(scope="module")
def issuer() -> Iterator[str]:
    with warnings.catch_warnings(record=True):  # Authlib overrides all filters to show its deprecations
        import oidc_provider_mock
    with oidc_provider_mock.run_server_in_thread() as server:
        url = f"http://localhost:{server.server_port}"
        for name, groups in {"carl": ["sales"], "zoe": []}.items():
            httpx.put(f"{url}/users/{name}", json={"groups": groups}).raise_for_status()
        yield url
