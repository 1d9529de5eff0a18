"""Middleware of the application runs before or after the login, as its order says."""

from __future__ import annotations

import httpx
from fastapi import APIRouter
from starlette.middleware import Middleware
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework import bean
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner

USERS = {"security.tokens.page": {"token": "page-token-123456", "roles": ["reader"]}}
PASSED: list[str] = []


class Note:
    """Notes who was logged in when a request passed."""

    def __init__(self, app: ASGIApp, name: str) -> None:
        self.app, self.name = app, name

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        principal = scope["app_framework.exchange"].principal
        PASSED.append(f"{self.name}: {principal.name if principal else 'nobody'}")
        await self.app(scope, receive, send)


class CookieLogin:
    """Turns a cookie into the credentials that the node checks."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if (b"cookie", b"page=yes") in scope["headers"]:
            scope["headers"] = [*scope["headers"], (b"authorization", b"Bearer page-token-123456")]
        await self.app(scope, receive, send)


@bean(order=-2)
def first() -> Middleware:
    return Middleware(Note, name="first")


@bean(order=-1)
def cookie_login() -> Middleware:
    return Middleware(CookieLogin)


@bean(order=1)
def last() -> Middleware:
    return Middleware(Note, name="last")


def test_a_negative_order_comes_before_the_login(listening: ContextRunner) -> None:
    router = APIRouter()
    router.get("/hello")(lambda: "hello")
    runner = listening.auto(SecurityAutoConfiguration).properties(USERS)
    with runner.sources(last, Middleware(Note, name="middle"), router, cookie_login, first).run() as context:
        url = f"{context.addresses['http']}/hello"
        PASSED.clear()
        assert httpx.get(url).status_code == 401
        assert PASSED == ["first: nobody"]
        PASSED.clear()
        assert httpx.get(url, headers={"Cookie": "page=yes"}).json() == "hello"
        assert PASSED == ["first: nobody", "middle: page", "last: page"]
