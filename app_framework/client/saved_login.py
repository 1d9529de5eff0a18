"""Logins of `af login` on this machine: each has the address of a node and a token that acts for a person.

They are in `$XDG_CONFIG_HOME/app-framework/logins.json`, which only its owner can read.
"""

from __future__ import annotations

import json
import secrets
import ssl
import time
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import httpx

from app_framework._internal.system.authorities import LazyWebContext, describe_certificate_error
from app_framework._internal.system.user_folders import find_user_folder
from app_framework.client.address import is_same_node
from app_framework.client.errors import UnreachableError, problem_error
from app_framework.client.failover import error_of
from app_framework.client.topology import write_private

TIMEOUT_S = 15.0


@dataclass(frozen=True, slots=True)
class ProgramLogin:
    """A login that has begun. The person allows it at `url`, and gets a code for `finish`.

    Args:
        node: the URL of the node.
        port: the port on this machine to which the browser brings the code; 0 if the person copies it.
    """

    node: str
    port: int = 0
    secret: str = field(default_factory=lambda: secrets.token_urlsafe(32), repr=False)

    @property
    def url(self) -> str:
        """The address of the page on which the person allows the login."""
        challenge = urlsafe_b64encode(sha256(self.secret.encode()).digest()).decode().rstrip("=")
        return f"{self.node}/login/cli?{urlencode({'challenge': challenge, 'port': self.port})}"

    def check(self, *, tls: ssl.SSLContext | None = None) -> None:
        """Check that people can log in at the node, before one of them opens the page.

        Raises:
            ProblemError: nobody has to log in there, or it is not a node.
            UnreachableError: the node does not respond.
        """
        response = _send("GET", self.url, {}, {}, tls)
        if response.status_code != HTTPStatus.UNAUTHORIZED:  # which a program gets instead of the page
            detail = f"there is no login at {self.node}: it has no users, or it is not the address of a node"
            raise problem_error(self.node, response.status_code, {"code": "NOT_FOUND", "detail": detail})

    def finish(self, code: str, *, tls: ssl.SSLContext | None = None) -> Mapping[str, Any]:
        """Exchange a code for a token, save the token, and return it with the ``name`` and the end of the login.

        Raises:
            ProblemError: the code is wrong or too old.
            UnreachableError: the node does not respond.
        """
        response = _post(f"{self.node}/login/token", {"code": code.strip(), "secret": self.secret}, {}, tls)
        login: Mapping[str, Any] = response.json()
        others = {url: saved for url, saved in _read().items() if not is_same_node(url, self.node)}
        write_private(_file(), {**others, self.node: login})
        return login


def saved_token(node: str) -> str | None:
    """Return the token of the saved login at a node, None if there is none or it has ended."""
    found = next((login for url, login in _read().items() if is_same_node(url, node)), None)
    return str(found["token"]) if found is not None and found["ends"] > time.time() else None


def end_login(node: str, *, tls: ssl.SSLContext | None = None) -> bool:
    """Forget the saved login at a node, and end it on all nodes. Return whether there was one.

    Raises:
        UnreachableError: the node does not respond, so the login ends only on this machine.
    """
    token = saved_token(node)
    logins = _read()
    write_private(_file(), {url: login for url, login in logins.items() if not is_same_node(url, node)})
    if token is not None:
        _post(f"{node}/logout", {}, {"Authorization": f"Bearer {token}"}, tls)
    return token is not None


def _post(url: str, form: Mapping[str, str], headers: Mapping[str, str], tls: ssl.SSLContext | None) -> httpx.Response:
    response = _send("POST", url, form, headers, tls)
    if response.is_error:
        raise error_of(response)
    return response


def _send(
    method: str, url: str, form: Mapping[str, str], headers: Mapping[str, str], tls: ssl.SSLContext | None
) -> httpx.Response:
    verify = tls or LazyWebContext()
    try:
        return httpx.request(method, url, data=form, headers=headers, timeout=TIMEOUT_S, verify=verify, trust_env=False)
    except httpx.HTTPError as error:
        raise UnreachableError([(url.partition("?")[0], describe_certificate_error(error) or str(error))]) from None


def _file() -> Path:
    return find_user_folder("config") / "logins.json"


def _read() -> dict[str, dict[str, Any]]:
    """Return the logins by the URL of the node. A damaged file has none."""
    with suppress(OSError, ValueError):
        found = json.loads(_file().read_text(encoding="utf-8"))
        if isinstance(found, dict):
            return {
                url: login for url, login in found.items() if isinstance(login, dict) and {"token", "ends"} <= {*login}
            }
    return {}
