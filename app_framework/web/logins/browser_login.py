"""The response to a browser whose user has to log in: the login page instead of the browser's own prompt."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.datastructures import URL, Headers
from starlette.responses import RedirectResponse, Response

if TYPE_CHECKING:
    from starlette.types import Scope

    from app_framework.security.sessions import Sessions
    from app_framework.web.problems import Problem

BROWSER = "Mozilla/"
"""The beginning of the header ``User-Agent`` of every browser. Programs do not send it, unless they imitate one."""


def ask_for_login(scope: Scope, problem: Problem, sessions: Sessions) -> Response:
    """Return the redirect to the login page for a page, and a problem for everything else.

    A browser shows its own prompt if a response offers Basic. Programs that answer this challenge still get it.
    """
    headers = Headers(scope=scope)
    root = scope.get("root_path", "")
    if metadata := sessions.find_metadata(scope["path"].removeprefix(root)):
        address = quote(str(URL(scope=scope).replace(path=root + metadata, query="")), safe=":/[]")
        others = [
            challenge for challenge in problem.challenges if challenge != "Bearer"
        ]  # some clients read only the first one
        problem = replace(problem, challenges=(f'Bearer resource_metadata="{address}"', *others))
    if not headers.get("user-agent", "").startswith(BROWSER):
        return problem.response()
    is_login = scope["path"].removeprefix(root) == "/login/callback"  # a login that has failed says why
    is_page = scope["method"] == "GET" and headers.get("accept", "").lower().startswith("text/html")
    if is_page and not is_login and sessions.has_browser_login:
        query = scope["query_string"].decode("latin-1")
        page = f"{quote(scope['path'])}{f'?{query}' if query else ''}"
        return RedirectResponse(root + sessions.login_url(page, headers.get("cookie", "").encode("latin-1")), 303)
    return replace(problem, challenges=tuple(c for c in problem.challenges if not c.startswith("Basic"))).response()
