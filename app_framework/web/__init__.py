"""The HTTP server of a node: routes of the application and of starters, the actuator, and the frame of the Studio.

router = APIRouter()

@router.get("/greet/{name}")
async def greet(name: str, greeter: Autowired[Greeter]) -> str: ...

app = Application(sources=[Greeter, router])
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.web.access import principal_of as principal_of
    from app_framework.web.app import (
        Direct as Direct,
        Later as Later,
        Routes as Routes,
        WebApp as WebApp,
    )
    from app_framework.web.application.guards import requires as requires
    from app_framework.web.autowired import Autowired as Autowired
    from app_framework.web.errors import (
        BodyTooLargeError as BodyTooLargeError,
        ForeignRequestError as ForeignRequestError,
        InvalidBodyError as InvalidBodyError,
        NotAcceptableError as NotAcceptableError,
        OverloadedError as OverloadedError,
        PortInUseError as PortInUseError,
        RequestError as RequestError,
        RequestTimeoutError as RequestTimeoutError,
    )
    from app_framework.web.exception_handlers import exception_handler as exception_handler
    from app_framework.web.pages import render_page as render_page
    from app_framework.web.properties import ServerProperties as ServerProperties
    from app_framework.web.serving.server import WebServer as WebServer
    from app_framework.web.studio import StudioItem as StudioItem, StudioSection as StudioSection
    from app_framework.web.studio.section import StudioPage as StudioPage

lazy_exports(
    globals(),
    {
        "app_framework.web.access": ["principal_of"],
        "app_framework.web.app": ["Direct", "Later", "Routes", "WebApp"],
        "app_framework.web.application.guards": ["requires"],
        "app_framework.web.autowired": ["Autowired"],
        "app_framework.web.errors": [
            "BodyTooLargeError",
            "ForeignRequestError",
            "InvalidBodyError",
            "NotAcceptableError",
            "OverloadedError",
            "PortInUseError",
            "RequestError",
            "RequestTimeoutError",
        ],
        "app_framework.web.exception_handlers": ["exception_handler"],
        "app_framework.web.pages": ["render_page"],
        "app_framework.web.properties": ["ServerProperties"],
        "app_framework.web.serving.server": ["WebServer"],
        "app_framework.web.studio": ["StudioItem", "StudioSection"],
        "app_framework.web.studio.section": ["StudioPage"],
    },
)
