"""The routes of the node that viewers reach. No access rule adds to them, and a new one is closed until it is here."""

from __future__ import annotations

from typing_extensions import override

from app_framework.security.access_rules import WEBSOCKET, Needs
from app_framework.security.authorization import Authorization

VIEWER_ROUTES = frozenset(
    {
        ("GET", "/cubes"),
        ("POST", "/cubes/query"),
        ("GET", "/cubes/{cube}"),
        ("POST", "/cubes/{cube}/drillthrough"),
        ("GET", "/cubes/{cube}/members"),
        ("GET", "/cubes/{cube}/query"),
        ("POST", "/cubes/{cube}/query"),
        (WEBSOCKET, "/cubes/{cube}/stream"),
        ("GET", "/embed/client.d.ts"),
        ("GET", "/embed/client.js"),
    }
)


class NodeAuthorization(Authorization):
    """Admits the HTTP requests and WebSockets that the node owns."""

    @override
    def _find_viewer_needs(self, method: str, path: str) -> Needs | None:
        route = self.doors.protected.declarations.find_route(method, path)
        if route is None or ("GET" if method == "HEAD" else method, route.template) not in VIEWER_ROUTES:
            return None
        return self.doors.restriction(method, path)  # the rules of the application can only demand more
