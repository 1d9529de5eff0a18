"""The actuator: shows the state of a running application, in the formats of Spring Boot.

registry = context[EndpointRegistry]
response = await registry.read("health", EndpointRequest(selector="readiness"))
response.status, response.body          # 200, {"status": "UP"}
"""

from __future__ import annotations

from app_framework.boot.actuator.endpoint import (
    ACTUATOR_JSON,
    Access,
    Endpoint,
    EndpointError,
    EndpointRequest,
    EndpointResponse,
    InvalidBodyError,
    Show,
    UnknownNameError,
    WriteRefusedError,
)
from app_framework.boot.actuator.info import InfoContributor
from app_framework.boot.actuator.mappings import RouteMapping, RouteMappings
from app_framework.boot.actuator.registry import EndpointAccess, EndpointRegistry, Exposure

__all__ = [
    "ACTUATOR_JSON",
    "Access",
    "EndpointAccess",
    "Endpoint",
    "EndpointError",
    "EndpointRegistry",
    "EndpointRequest",
    "EndpointResponse",
    "Exposure",
    "InfoContributor",
    "InvalidBodyError",
    "RouteMapping",
    "RouteMappings",
    "Show",
    "UnknownNameError",
    "WriteRefusedError",
]
