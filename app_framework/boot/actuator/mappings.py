"""The ``mappings`` endpoint: shows the routes and their handlers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from app_framework.boot.actuator.endpoint import Endpoint, EndpointRequest, EndpointResponse


@dataclass(frozen=True, slots=True)
class RouteMapping:
    """One route."""

    methods: tuple[str, ...]  # ``("GET",)``; empty for a WebSocket or a mounted application
    pattern: str  # the path, such as ``/cubes/{cube}``
    handler: str  # the name of the function, such as ``app_framework.web.cubes.list_cubes``
    produces: tuple[str, ...] = ()  # the media types of its responses
    is_own: bool = field(default=False, kw_only=True, compare=False)  # whether it is a route of the application
    # By method, the login, role and groups that a caller needs.
    access: Mapping[str, Mapping[str, object]] = field(default_factory=dict, kw_only=True, compare=False)


class RouteMappings:
    """Holds the function by which the web server lists its routes."""

    def __init__(self) -> None:
        self._describe: Callable[[], Sequence[RouteMapping]] = tuple

    def describe_with(self, describe: Callable[[], Sequence[RouteMapping]]) -> None:
        """Set the function that returns the routes. It is called whenever they are needed."""
        self._describe = describe

    def routes(self) -> Sequence[RouteMapping]:
        """Return the routes, or none if no web server runs."""
        return self._describe()


class MappingsEndpoint(Endpoint):
    """Shows the routes of the web server, and who may call them."""

    id = "mappings"

    def __init__(self, application: str, mappings: RouteMappings) -> None:
        self._application = application
        self._mappings = mappings

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all routes."""
        routes = await asyncio.to_thread(self._mappings.routes)  # this imports all deferred routes
        handlers = [_serialize_mapping(mapping) for mapping in routes]
        mappings = {"dispatcherHandlers": {"webHandler": handlers}}
        return EndpointResponse({"contexts": {self._application: {"mappings": mappings}}})


def _serialize_mapping(mapping: RouteMapping) -> dict[str, object]:
    module, _, name = mapping.handler.rpartition(".")
    methods = " ".join(mapping.methods)
    return {
        "predicate": f"{{{methods} {mapping.pattern}}}" if methods else f"{{{mapping.pattern}}}",
        "handler": mapping.handler,
        "own": mapping.is_own,
        "access": mapping.access,
        "details": {
            "handlerMethod": {"className": module, "name": name},
            "requestMappingConditions": {
                "methods": list(mapping.methods),
                "patterns": [mapping.pattern],
                "produces": [{"mediaType": media_type, "negated": False} for media_type in mapping.produces],
            },
        },
    }
