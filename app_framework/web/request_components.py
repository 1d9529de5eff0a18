"""Components that every request has: the request itself, its headers and its sender."""

from __future__ import annotations

from typing import TYPE_CHECKING, NoReturn

from app_framework.boot import bean
from app_framework.boot.graph.container import NoRequestError
from app_framework.security import Principal

if TYPE_CHECKING:
    from starlette.datastructures import Headers
    from starlette.requests import HTTPConnection, Request


def __getattr__(name: str) -> object:
    """Return a class that the annotations below name. A node without the web server never loads it."""
    if name not in ("HTTPConnection", "Request", "Headers"):
        raise AttributeError(name)
    from starlette import datastructures, requests

    found: object = getattr(datastructures if name == "Headers" else requests, name)
    return found


class RequestComponents:
    """Declares the components that every request has."""

    @bean(scope="request", primary=True)
    def http_connection(self) -> HTTPConnection:
        """The current request or WebSocket."""
        _refuse("http_connection")

    @bean(scope="request")
    def http_request(self) -> Request:
        """The current request. A WebSocket has none."""
        _refuse("http_request")

    @bean(scope="request")
    def headers(self) -> Headers:
        """The headers of the current request."""
        _refuse("headers")

    @bean(scope="request")
    def principal(self) -> Principal:
        """The sender of the current request, or None without a login."""
        _refuse("principal")


def _refuse(name: str) -> NoReturn:
    raise NoRequestError(name)
