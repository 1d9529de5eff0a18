"""The dashboard in a real Chromium, with a record of what it sends."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import httpx

from app_framework.web.studio.asset_files import CHART_LIBRARY
from benchmarks.machine import wait_until_idle
from benchmarks.pivot import FLAGS
from benchmarks.viewers.shops import CARDS, ORDERS_PATH, WRITER_HEADERS, ShopNode, issue_token, make_order

if TYPE_CHECKING:
    from playwright.sync_api import BrowserContext, Request, Route, WebSocket

TIMEOUT_MS = 120_000
SETTLED_MS = 1_500
"""The time without a request after which a page has done all that a message makes it do."""
_EMBED = """async (token) => {
  const { connect } = await import("/embed/client.js");
  await connect({ token: () => token }).embed(document.body, { dashboard: "Sales" });
}"""


@dataclass(frozen=True, slots=True)
class SentRequest:
    """A request for data, without its token."""

    method: str
    path: str
    accept: str
    body: str


@contextlib.contextmanager
def open_browser() -> Iterator[BrowserContext]:
    """Yield a browser, which keeps the files of a node after its first visit.

    Raises:
        RuntimeError: there is no Chromium.
    """
    chromium = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("chromium-headless-shell")
    if chromium is None:
        raise RuntimeError("needs Chromium: apt-get install chromium")
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=chromium, args=FLAGS) as browser:
        context = browser.new_context()
        context.set_default_timeout(TIMEOUT_MS)
        context.route("**/embed/assets/**", partial(_serve_file, {}))
        yield context


def _serve_file(files: dict[str, tuple[bytes, str]], route: Route) -> None:
    """Request each file once. A browser's own cache would decide by the age of the checkout."""
    url = route.request.url
    if url not in files:
        response = route.fetch()
        files[url] = response.body(), response.headers["content-type"]
    body, media_type = files[url]
    route.fulfill(body=body, content_type=media_type)


class Dashboard:
    """The open dashboard of a tenant.

    Attributes:
        requests: its requests for data so far.
        files: the paths of the frame's own files.
        registrations: the messages that it has sent over WebSockets.
    """

    def __init__(self, browser: BrowserContext, node: ShopNode, tenant: int) -> None:
        self.requests: list[SentRequest] = []
        self.files: list[str] = []
        self.registrations: list[str] = []
        self._node = node
        self._tenant = tenant
        self._page = browser.new_page()
        self._page.on("request", self._note_request)
        self._page.on("websocket", self._note_socket)
        self._page.goto(f"{node.url}/embed/client.js")  # any page of the node's origin may be the parent
        self._page.evaluate(_EMBED, issue_token(tenant))
        self._frame = self._page.frame_locator("iframe")
        self._frame.locator("article[aria-busy=false]").nth(len(CARDS) - 1).wait_for()
        self._frame.locator(".sheet:visible").get_by_text("product 1").first.wait_for()
        self._settle()

    def add_order(self, tenant: int) -> list[SentRequest]:
        """Commit an order of any tenant, and return the requests that it causes."""
        before = len(self.requests)
        order = make_order(tenant)
        httpx.post(self._node.url + ORDERS_PATH, json=order, headers=WRITER_HEADERS, timeout=120).raise_for_status()
        if tenant == self._tenant:
            self._frame.locator(".sheet:visible").get_by_text(str(order["product"])).first.wait_for()
        self._settle()
        return self.requests[before:]

    def close(self) -> None:
        """Close its page."""
        self._page.close()

    def _settle(self) -> None:
        count = -1
        while count != len(self.requests):
            count = len(self.requests)
            wait_until_idle(self._node.pid)
            self._page.wait_for_timeout(SETTLED_MS)

    def _note_request(self, request: Request) -> None:
        path = request.url.removeprefix(self._node.url)
        if path.startswith("/embed/assets/") and not path.endswith(CHART_LIBRARY):
            self.files.append(path)
        elif "authorization" in request.headers:
            accept = request.headers.get("accept", "*/*")
            self.requests.append(SentRequest(request.method, path, accept, request.post_data or ""))

    def _note_socket(self, socket: WebSocket) -> None:
        socket.on("framesent", lambda text: self.registrations.append(str(text)))
