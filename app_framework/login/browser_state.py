"""The state that a browser keeps for the login: the cookie of its session, and one for each login that has begun."""

from __future__ import annotations

import secrets
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework.login.browser_sessions import SECURE_PREFIX, BrowserSessions
from app_framework.security.sessions import proof_of_session

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from app_framework.login.session import Session, SessionKey

START_PAGE = "/studio"
NEXT_CHARS_MAX = 1_500
ENDED_S = 86_400
"""The time that browsers keep the cookie of a session after its end, so that the login page can say why it appears."""
BEGUN = "af-login"
"""The beginning of the names of the cookies of begun logins."""
BEGUN_S = 600
BEGUN_CHARS_MAX = 4_500
"""The size of all cookies of begun logins, about 20 tabs. By default, nginx refuses more than 8 kB of cookies."""
_URL_CHARS = "/:?#[]@!$&'()*+,;=%"


def find_session(request: Request, sessions: BrowserSessions) -> Session | None:
    """Return the session of a request, None if it came with a password or a token."""
    return sessions.find(read_proof(request))


def read_proof(request: Request) -> bytes:
    """Return the header that proves the session of a request; empty if it came with a password or a token."""
    credentials, cookies = (request.headers.get(name, "").encode("latin-1") for name in ("authorization", "cookie"))
    return proof_of_session(credentials or None, cookies) or b""


def set_session_cookie(request: Request, response: Response, sessions: BrowserSessions, sealed: str) -> None:
    """Set the cookie of a session. Its path is ``/`` also behind a prefix, because ``__Host-`` requires that."""
    is_secure = request.url.scheme == "https"
    name = f"{SECURE_PREFIX if is_secure else ''}{sessions.cookie}"
    max_age_s = int(sessions.lifetime_s) + ENDED_S
    response.set_cookie(name, sealed, max_age=max_age_s, path="/", secure=is_secure, httponly=True, samesite="lax")


def delete_session_cookie(response: Response, sessions: BrowserSessions) -> None:
    """Delete the cookie of a session under both of its names."""
    response.delete_cookie(sessions.cookie)
    response.delete_cookie(f"{SECURE_PREFIX}{sessions.cookie}", secure=True)


def remember_login(request: Request, response: Response, key: SessionKey, state: str, goal: str) -> None:
    """Bind a login to this browser, beside those of other tabs. The oldest ones are dropped if there are too many."""
    path = _build_login_path(request)
    is_secure = request.url.scheme == "https"
    name = f"{BEGUN}-{state[:8]}"
    sealed = key.seal(BEGUN, {"state": state, "next": goal, "until": int(time.time()) + BEGUN_S})
    response.set_cookie(name, sealed, max_age=BEGUN_S, path=path, httponly=True, samesite="lax", secure=is_secure)
    size = len(name) + len(sealed)
    others = _read_begun_logins(request, key)
    for name in reversed(sorted(others, key=lambda name: others[name]["until"])):  # noqa: C413 (keeps ties in order)
        size += len(name) + len(request.cookies[name])
        if size > BEGUN_CHARS_MAX:
            response.delete_cookie(name, path=path)


def find_goal(request: Request, key: SessionKey, state: str) -> str | None:
    """Return the page to show after a login; None if this browser has not begun it in the last ten minutes."""
    found = _find_logins_by_state(request, key, state)
    return found[max(found, key=len)]["next"] if found else None


def forget_login(request: Request, response: Response, key: SessionKey, state: str) -> None:
    """Delete the cookies of a finished login, so that its state works once."""
    for name in _find_logins_by_state(request, key, state):
        response.delete_cookie(name, path=_build_login_path(request))


def own_path(request: Request, path: str) -> str:
    """Return a path of this node with the prefix of its proxy, and the start page instead of any other address."""
    root: str = request.scope.get("root_path", "")
    is_own = path.startswith("/") and path[1:2] not in ("/", "\\") and path.isprintable()
    encoded = quote(path, safe=_URL_CHARS) if is_own else ""
    if not encoded or len(encoded) > NEXT_CHARS_MAX:
        return root + START_PAGE
    return encoded if encoded.startswith(f"{root}/") else root + encoded


def _find_logins_by_state(request: Request, key: SessionKey, state: str) -> dict[str, Any]:
    return {
        name: begun
        for name, begun in _read_begun_logins(request, key).items()
        if begun["until"] >= time.time() and secrets.compare_digest(begun["state"].encode(), state.encode())
    }


def _read_begun_logins(request: Request, key: SessionKey) -> dict[str, Any]:
    """Return the begun logins of this cluster by the names of their cookies."""
    opened = {name: key.open(BEGUN, value) for name, value in request.cookies.items() if name.startswith(BEGUN)}
    return {name: begun for name, begun in opened.items() if begun is not None}


def _build_login_path(request: Request) -> str:
    return f"{request.scope.get('root_path', '')}/login"
