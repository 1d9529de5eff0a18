"""Login of the command line through the browser: a code that any node can exchange for a session.

`af login` opens `/login/cli` with the hash of a secret. The person allows it, and the page passes a code to the
program, which exchanges code and secret for a session of its own. The code is a signed document, so no node has to
remember it. The id of the new session follows from the code, so the consensus store accepts it only once.
"""

from __future__ import annotations

import secrets
import time
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Annotated
from urllib.parse import urlencode

from fastapi import Query
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from app_framework.login.browser_sessions import BrowserSessions
from app_framework.login.errors import LoginRefusedError
from app_framework.login.forms import read_form
from app_framework.login.session import Session
from app_framework.security import UnauthenticatedError
from app_framework.security.password import encoded
from app_framework.security.sessions import PROGRAM
from app_framework.web.autowired import Autowired
from app_framework.web.pages import json_page, render_page, with_forms_to

TEMPLATES = Path(__file__).parent / "templates"
PURPOSE = "program"
PORT_MAX = 65_535
CODE_S = 60
"""The time within which a code has to be exchanged."""


async def ask_for_program(
    request: Request,
    sessions: Autowired[BrowserSessions],
    challenge: Annotated[str, Query(min_length=43, max_length=43)],
    port: Annotated[int, Query(ge=0, le=65535)] = 0,
) -> Response:
    """Return the page on which a person allows the program `af` to act for them."""
    session = _session(request, sessions)
    ends = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(session.ends_s))
    page = render_page(
        TEMPLATES / "login_cli.html", name=session.name, ends=ends, challenge=challenge, port=port, code=""
    )
    return with_forms_to(page, f"http://127.0.0.1:{port}") if port else page


async def allow_program(request: Request, sessions: Autowired[BrowserSessions]) -> Response:
    """Pass a code to the program, or show it if the program runs on another machine."""
    session = _session(request, sessions)
    form = await read_form(request)
    port = form.get("port", "0")
    challenge = form.get("challenge", "")
    if not (port.isascii() and port.isdecimal() and len(port) <= 5 and int(port) <= PORT_MAX):
        raise UnauthenticatedError("a form that this node did not make")
    document = {"session": session.to_cookie(), "challenge": challenge, "until": sessions.records.now_s() + CODE_S}
    code = (await sessions.key()).seal(PURPOSE, document)
    if int(port):
        return RedirectResponse(f"http://127.0.0.1:{port}/?{urlencode({'code': code})}", 303)
    return render_page(TEMPLATES / "login_cli.html", name=session.name, ends="", challenge="", port=0, code=code)


async def exchange_code(request: Request, sessions: Autowired[BrowserSessions]) -> Response:
    """Return the token of a new session for a code and the secret of the program."""
    form = await read_form(request)
    key = await sessions.key()
    found = key.open(PURPOSE, form.get("code", ""))
    challenge = encoded(sha256(form.get("secret", "").encode()).digest())
    if (
        found is None
        or found["until"] < sessions.records.now_s()
        or not secrets.compare_digest(found["challenge"].encode(), challenge.encode())
    ):
        raise LoginRefusedError("the code is wrong, or older than a minute")
    carried = Session.of(found["session"])
    ended = LoginRefusedError("the session that allowed it has ended")
    allowing = await sessions.resolve(carried)
    if allowing is None:
        raise ended
    session = replace(allowing, id=sha256(form["code"].encode()).hexdigest()[:24])
    # It ends with the session at the identity provider, but its own logout leaves the browser logged in.
    details = replace(await sessions.records.fetch_details(allowing.id), id_token="", replaced=())
    sealed = await sessions.begin(session, request.headers.get("user-agent", "af"), details, once=True)
    if await sessions.resolve(carried) is None:  # a logout came while the new session was being stored
        raise ended
    token = PROGRAM.decode().removeprefix("Bearer ") + sealed
    return json_page({"token": token, "name": session.name, "ends": session.ends_s})


def _session(request: Request, sessions: BrowserSessions) -> Session:
    session = sessions.find(request.headers.get("cookie", "").encode("latin-1"))
    if session is None:  # a browser that sends a password with each request
        raise UnauthenticatedError("no session")
    return session
