"""Creates API descriptions outside the event loop: with thousands of routes, the first one takes seconds."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from fastapi import FastAPI
from fastapi.routing import APIRoute
from starlette.requests import Request
from starlette.responses import Response

DESCRIBING = threading.Lock()
"""Lets simultaneous requests wait for the first description, instead of each creating one."""


def describe_in_thread(app: FastAPI) -> None:
    """Move FastAPI's own handler of `/openapi.json` to a thread. It is a coroutine that awaits nothing."""
    for route in app.routes:
        if not isinstance(route, APIRoute) or route.path != app.openapi_url:
            continue
        if route.endpoint.__module__ == "fastapi.applications":
            route.dependant.call = partial(_await_description, route.endpoint)


async def _await_description(handler: Callable[[Request], Coroutine[Any, Any, Response]], req: Request) -> Response:
    """Create the description in a thread. FastAPI passes the request by this name."""
    return await asyncio.to_thread(_describe, handler, req)


def _describe(handler: Callable[[Request], Coroutine[Any, Any, Response]], request: Request) -> Response:
    with DESCRIBING:
        return asyncio.run(handler(request))
