"""The HTTP server of a node: routes of an application, cubes, actuator endpoints and the Studio.

router = APIRouter()

@router.get("/greet/{name}")
async def greet(name: str, greeter: Autowired[Greeter]) -> str: ...

app = Application(sources=[Greeter, router])
"""

from __future__ import annotations

from app_framework.web.access import principal_of
from app_framework.web.app import Direct, Later, Routes, WebApp, asgi_app
from app_framework.web.application.guards import requires
from app_framework.web.autowired import Autowired, autowired_types
from app_framework.web.errors import (
    BodyTooLargeError,
    ForeignRequestError,
    InvalidBodyError,
    NotAcceptableError,
    OverloadedError,
    PortInUseError,
    RequestError,
    RequestTimeoutError,
)
from app_framework.web.exception_handlers import exception_handler
from app_framework.web.properties import ServerProperties
from app_framework.web.server import WebServer
from app_framework.web.studio import StudioItem, StudioSection

__all__ = [
    "Autowired",
    "BodyTooLargeError",
    "Direct",
    "ForeignRequestError",
    "InvalidBodyError",
    "Later",
    "NotAcceptableError",
    "OverloadedError",
    "PortInUseError",
    "RequestError",
    "RequestTimeoutError",
    "Routes",
    "ServerProperties",
    "StudioItem",
    "StudioSection",
    "WebApp",
    "WebServer",
    "asgi_app",
    "autowired_types",
    "exception_handler",
    "principal_of",
    "requires",
]
