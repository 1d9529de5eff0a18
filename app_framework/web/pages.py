"""HTML pages from Jinja2 templates, with a content security policy that allows only resources of this node."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, override

from starlette.datastructures import Headers
from starlette.requests import HTTPConnection
from starlette.responses import RedirectResponse, Response

from app_framework._internal.concurrency.late_imports import import_in_thread
from app_framework.web.access import access_of
from app_framework.web.content.encoding import dumps
from app_framework.web.serving.guard import PREFIX_HEADER

if TYPE_CHECKING:
    from jinja2 import Environment
    from starlette.requests import Request
    from starlette.types import Receive, Scope, Send

CONTENT_SECURITY_POLICY = "; ".join(
    [
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self' data:",
        "font-src 'self'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'self'",
        "frame-ancestors 'none'",
    ]
)
HEADERS = {
    "Content-Security-Policy": CONTENT_SECURITY_POLICY,
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-store",
}
PAGE_VALUES = "app_framework.page_values"
"""The key in the scope of a request under which middleware gives further values to the template."""
_PREFIX = re.compile(r"(/[A-Za-z0-9._~-]+)+")


TEMPLATES = Path(__file__).parent / "templates"
"""The frame of the Studio, and the pages that every node has."""


def render_page(template: Path, /, **values: object) -> Response:
    """Return an HTML page of the Studio.

    Args:
        template: a Jinja2 file. It can use the files beside it, and extend ``base.html``, the frame of the Studio, with
            the blocks ``title``, ``head`` and ``main``. It begins each path of this node with ``{{ root }}``.
        **values: the variables of the template; they are escaped.
    """
    return HtmlPage(Path(template), values)


class HtmlPage(Response):
    """An HTML page that is rendered when it is sent, because its links depend on the path prefix of the request."""

    media_type = "text/html"

    def __init__(self, template: Path, values: Mapping[str, object]) -> None:
        super().__init__(headers=HEADERS)
        self._template = template
        self._values = values

    def render_below(self, root: str) -> bytes:
        """Return the body for a path prefix, and set its length."""
        template = _load_templates(self._template.parent).get_template(self._template.name)
        self.body = template.render(root=root, **self._values).encode()
        self.headers["content-length"] = str(len(self.body))
        return self.body

    @override
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await import_in_thread("jinja2")
        if "node" not in self._values:
            self._values = {**self._values, "node": scope["app"].state.describe_node()}
        self._values = {**self._values, **scope.get(PAGE_VALUES, {})}
        if isinstance(node := self._values["node"], Mapping) and "pages" in node:
            self._values = {**self._values, "node": keep_open_pages(node, HTTPConnection(scope))}
        self.render_below(path_prefix(scope))
        await super().__call__(scope, receive, send)


def keep_open_pages(node: Mapping[str, Any], connection: HTTPConnection) -> dict[str, Any]:
    """Return the description of a node with only those pages in its navigation that the user may open."""
    access = access_of(connection)
    return {**node, "pages": [page for page in node["pages"] if access.opens(page["url"])]}


def path_prefix(scope: Scope) -> str:
    """Return the path below which the browser sees this node, such as ``/shop``; empty without a proxy."""
    passed_on = Headers(scope=scope).get(PREFIX_HEADER, "")
    return passed_on if _PREFIX.fullmatch(passed_on) else str(scope.get("root_path", ""))


def redirect(request: Request, path: str, status: int = 303) -> Response:
    """Return the redirect to a path of this node."""
    return RedirectResponse(path_prefix(request.scope) + path, status)


def with_forms_to(page: Response, site: str) -> Response:
    """Return a page whose forms may lead to another site, such as ``http://127.0.0.1:4711``."""
    page.headers["Content-Security-Policy"] = CONTENT_SECURITY_POLICY.replace(
        "form-action 'self'", f"form-action 'self' {site}"
    )
    return page


def json_page(document: object) -> Response:
    """Return the content of a page as JSON."""
    return Response(dumps(document), headers={"Cache-Control": "no-store"}, media_type="application/json")


@cache
def _load_templates(folder: Path) -> Environment:
    from jinja2 import Environment, FileSystemLoader, StrictUndefined

    templates = Environment(
        loader=FileSystemLoader([folder, TEMPLATES]),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    templates.filters["below"] = _put_below
    return templates


def _put_below(url: str, root: str) -> str:
    """Put a path of this node below a prefix. Sections of the application may also link to other sites."""
    return root + url if url.startswith("/") and not url.startswith("//") else url
