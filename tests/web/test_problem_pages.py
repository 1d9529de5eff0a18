"""An error is a page for a person who opens an address, and a problem for every program."""

from __future__ import annotations

import pytest

from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.pages import CONTENT_SECURITY_POLICY

BROWSER = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}


def test_a_mistyped_address_is_a_page_with_the_right_one(listening: ContextRunner) -> None:
    with listening.run() as context, Client(context) as client:
        page = client.get("/studioo/<b>", headers=BROWSER)
        assert (page.status_code, page.headers["content-type"]) == (404, "text/html; charset=utf-8")
        assert page.headers["content-security-policy"] == CONTENT_SECURITY_POLICY
        assert "<b>" not in page.text
        assert 'href="/studio"' in client.get("/studi", headers=BROWSER).text


@pytest.mark.slow
@pytest.mark.parametrize("accept", ["*/*", "application/json", "application/json, text/html"])
def test_a_program_gets_the_problem(accept: str, listening: ContextRunner) -> None:
    with listening.run() as context, Client(context) as client:
        assert client.get("/studi", headers={"Accept": accept}).json()["code"] == "NOT_FOUND"
        assert client.post("/studio", headers=BROWSER).json()["code"] == "METHOD_NOT_ALLOWED"


def test_a_login_is_still_asked_for(listening: ContextRunner) -> None:
    users = {"security.users.ana.password": "ana-ana-ana-ana", "security.users.ana.roles": ["reader"]}
    with listening.auto(SecurityAutoConfiguration).properties(users).run() as context, Client(context) as client:
        page = client.get("/studio", headers=BROWSER)
        assert page.status_code == 401
        assert "Basic" in page.headers["www-authenticate"]
        assert "Authentication required" in page.text
