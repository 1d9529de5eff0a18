"""A browser that logs in through OpenID Connect."""

from __future__ import annotations

import uuid
from pathlib import Path

import httpx

from app_framework.login.autoconfigure import CompanyLoginAutoConfiguration
from app_framework.testing import ContextRunner
from tests.login.fake_provider import FakeProvider
from tests.login.own_users import AUTO, BROWSER, MODEL

ME = "/login/sessions?format=json"
GROUPS = [str(uuid.UUID(int=number * 7919**9)) for number in range(199)] + ["sales"]


def runner(folder: Path, provider: FakeProvider, *auto: type, **oidc: object) -> ContextRunner:
    node = ContextRunner([CompanyLoginAutoConfiguration, *AUTO, *auto]).yaml(MODEL)
    return node.properties({"server.port": 0, "app.data-dir": str(folder), **provider.settings(**oidc)})


def new_browser(url: str) -> httpx.Client:
    """Return a client like a browser. It uses plain HTTP, so it saves the time to load certificates."""
    return httpx.Client(base_url=url, headers=BROWSER, follow_redirects=True, verify=False, timeout=30)


def log_in(browser: httpx.Client) -> httpx.Response:
    return browser.get("/login/company", params={"next": ME})


def is_logged_in(browser: httpx.Client) -> bool:
    return browser.get("/cubes", headers={"accept": "*/*"}).status_code != 401
