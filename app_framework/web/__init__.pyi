from .access import principal_of as principal_of
from .app import WebApp as WebApp
from .application.guards import requires as requires
from .autowired import Autowired as Autowired
from .errors import (
    BodyTooLargeError as BodyTooLargeError,
    ForeignRequestError as ForeignRequestError,
    InvalidBodyError as InvalidBodyError,
    NotAcceptableError as NotAcceptableError,
    OverloadedError as OverloadedError,
    PortInUseError as PortInUseError,
    RequestError as RequestError,
    RequestTimeoutError as RequestTimeoutError,
)
from .exception_handlers import exception_handler as exception_handler
from .pages import render_page as render_page
from .properties import ServerProperties as ServerProperties
from .route_sets import Direct as Direct, Later as Later, Routes as Routes
from .serving.server import WebServer as WebServer
from .studio.section import StudioItem as StudioItem, StudioPage as StudioPage, StudioSection as StudioSection
