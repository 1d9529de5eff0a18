"""A user who allows a program to act in her name."""

from __future__ import annotations

import re
from collections.abc import Callable
from hashlib import sha256

import httpx

from app_framework.security.password import encoded

ANA = {"name": "ana", "password": "ana-pass-1234"}


def allow_program(browser: httpx.Client) -> Callable[[], httpx.Response]:
    """Allow `af login` in a browser, and return the exchange of its code."""
    page = browser.post("/login/cli", data={"challenge": encoded(sha256(b"secret").digest())})
    form = {"code": re.findall(r'data-testid="code">([^<]+)<', page.text)[0], "secret": "secret"}
    return lambda: browser.post("/login/token", data=form)
