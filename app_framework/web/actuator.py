"""Routes of `/actuator`, with the paths and bodies that tools for Spring Boot expect."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from app_framework.boot import Endpoint, EndpointRequest, EndpointResponse
from app_framework.boot.actuator.endpoint import UnknownNameError
from app_framework.boot.actuator.endpoints import HealthEndpoint
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.errors import NoSuchNameError
from app_framework.web.access import AccessCheck, access_of, principal_of
from app_framework.web.application.paths import routed_path
from app_framework.web.content.encoding import dumps, loads, read_json

if TYPE_CHECKING:
    from fastapi import APIRouter

HEALTH = "health"
"""The id of the endpoint that load balancers read."""

_REVEALING_ENDPOINTS = frozenset({"beans", "conditions", "configprops", "env", "metrics", "prometheus", "tasks"})
"""The endpoints of the core that describe data, also if an application replaces them."""

_NO_STORE = {"Cache-Control": "no-store"}


def actuator_router(registry: EndpointRegistry) -> APIRouter:
    """Return the routes of every exposed endpoint, and of the page that links to them."""
    from fastapi import APIRouter

    router = APIRouter(tags=["actuator"])
    base = registry.base_path
    if base:
        router.add_api_route(base, _links(registry), operation_id="actuatorLinks", summary="Links to what is exposed")
    for endpoint in registry.exposed:
        _add(router, registry, endpoint, f"{base}/{endpoint.id}")
    for path, (endpoint_id, selector) in registry.additional_paths.items():
        handler = _reader(registry, endpoint_id, selector)
        router.add_api_route(
            path, handler, operation_id=f"probe{path.strip('/').title()}", summary=f"Probe: {selector}"
        )
    return router


def health_routes(registry: EndpointRegistry) -> list[Route]:
    """Return the routes of health checks, without FastAPI and its documentation."""
    paths = {path: _reader(registry, *target) for path, target in registry.additional_paths.items()}
    if any(endpoint.id == HEALTH for endpoint in registry.exposed):
        base = f"{registry.base_path}/{HEALTH}"
        paths |= dict.fromkeys((base, f"{base}/{{path:path}}"), _reader(registry, HEALTH))
    return [Route(path, handler) for path, handler in paths.items()]


def _add(router: APIRouter, registry: EndpointRegistry, endpoint: Endpoint, path: str) -> None:
    """Add the routes of one endpoint to read it and, if allowed, to write it."""
    title = endpoint.id.title()
    paths: dict[str, tuple[str, dict[str, Any]]] = {path: (title, {})}
    if endpoint.selectors:
        name = f"{title}Of{endpoint.selectors.title()}"
        paths[f"{path}/{{{endpoint.selectors}:path}}"] = name, {"parameters": [_parameter(endpoint.selectors)]}
    for route_path, (name, more) in paths.items():
        read = _reader(registry, endpoint.id)
        write = _writer(registry, endpoint.id)
        router.add_api_route(
            route_path, read, operation_id=f"read{name}", summary=f"Read {endpoint.id}", openapi_extra=more
        )
        if registry.can_write(endpoint.id):
            router.add_api_route(
                route_path,
                write,
                methods=["POST"],
                operation_id=f"write{name}",
                summary=f"Change {endpoint.id}",
                openapi_extra=more,
            )


def _parameter(selector: str) -> dict[str, Any]:
    """Describe the path parameter behind an endpoint's id.

    Handlers read it from the request, so FastAPI does not know it.
    """
    description = f"The {selector} to read."
    return {"name": selector, "in": "path", "required": True, "schema": {"type": "string"}, "description": description}


Handler = Callable[[Request], Awaitable[Response]]


def _links(registry: EndpointRegistry) -> Handler:
    async def links(request: Request) -> Response:
        return _convert_response(registry.links(f"{request.base_url}".rstrip("/") + registry.base_path))

    return links


def _reader(registry: EndpointRegistry, endpoint_id: str, selector: str | None = None) -> Handler:
    async def read(request: Request) -> Response:
        endpoint_request = EndpointRequest(
            selector=selector or _get_selector(request), query=_query(request), roles=roles_of(request)
        )
        access = access_of(request)
        check_restricted(access, "GET", routed_path(request.scope), registry.endpoints[endpoint_id])
        if (cube := request.path_params.get("cube")) is not None:
            access.check("GET", f"/cubes/{cube}")
            if not access.may_inspect(cube):
                raise UnknownNameError("cube", cube)
        try:
            return _convert_response(await read_allowed(registry, endpoint_id, endpoint_request, access))
        except NoSuchNameError:
            if cube is not None and access.is_restricted:  # the same response as for a hidden cube
                raise UnknownNameError("cube", cube) from None
            raise

    return read


async def read_allowed(
    registry: EndpointRegistry, endpoint_id: str, request: EndpointRequest, access: AccessCheck
) -> EndpointResponse:
    """Return the response of an endpoint without the parts that cube rules keep from the sender."""
    response = await registry.read(endpoint_id, request)
    if endpoint_id != HEALTH:
        return _remove_hidden_cubes(response, access)
    hidden = _list_revealing_components(registry) if access.is_restricted else ()
    return replace(
        response, body=_remove_hidden_details(response.body, (request.selector or "").split("/"), access, hidden)
    )


def _writer(registry: EndpointRegistry, endpoint_id: str) -> Handler:
    async def write(request: Request) -> Response:
        check_restricted(access_of(request), "POST", routed_path(request.scope), registry.endpoints[endpoint_id])
        body = await request.body()
        document = read_json(body, loads) if body else None
        endpoint_request = EndpointRequest(_get_selector(request), _query(request), document, roles_of(request))
        return _convert_response(await registry.write(endpoint_id, endpoint_request))

    return write


def check_restricted(access: AccessCheck, method: str, path: str, endpoint: Endpoint) -> None:
    """Refuse a user whom a cube rule restricts at an endpoint that describes data."""
    if endpoint.needs_admin:
        access.check_endpoint(method, path, None)
    elif endpoint.reveals_data or endpoint.id in _REVEALING_ENDPOINTS:
        access.check_endpoint(method, path, endpoint.id)


def _get_selector(request: Request) -> str | None:
    return next(iter(request.path_params.values()), None)


def _query(request: Request) -> Mapping[str, Sequence[str]]:
    return {name: request.query_params.getlist(name) for name in request.query_params}


def roles_of(request: Request) -> frozenset[str] | None:
    """Return the roles of the sender as endpoints know them."""
    principal = principal_of(request)
    return principal.roles if principal and principal.roles else None  # a user of the application is anonymous here


def _remove_hidden_cubes(response: EndpointResponse, access: AccessCheck) -> EndpointResponse:
    """Remove the cubes that the sender of the request may not see from the list `cubes` of a response."""
    body: dict[str, object] = response.body if isinstance(response.body, dict) else {}
    cubes = body.get("cubes")
    if not isinstance(cubes, dict):
        return response
    shown = {name: cube for name, cube in cubes.items() if access.may_inspect(name)}
    return replace(response, body={**body, "cubes": shown})


def _list_revealing_components(registry: EndpointRegistry) -> Collection[str]:
    """Return the paths of the health components whose details describe data."""
    endpoint = registry.endpoints[HEALTH]
    return {"backgroundTasks", *endpoint.service.revealing} if isinstance(endpoint, HealthEndpoint) else {""}


def _remove_hidden_details(report: Any, steps: Sequence[str], access: AccessCheck, hidden: Collection[str]) -> Any:
    """Remove the details that cube rules keep from the sender from a report, given the path of its component."""
    if not isinstance(report, dict):
        return report
    shown = dict(report)
    if "components" in shown:
        members = shown["components"].items()
        shown["components"] = {
            name: _remove_hidden_details(member, [*steps, name], access, hidden) for name, member in members
        }
    path = f"//{'/'.join(filter(None, steps))}/"  # it may begin with a group; the empty path stands for all
    if any(f"/{cube}/" in path for cube in hidden):
        shown.pop("details", None)
    elif "cubes" in steps and "cubes" in shown.get("details", ()):
        shown["details"] = {**shown["details"], "cubes": [*filter(access.sees_cube, shown["details"]["cubes"])]}
    return shown


def _convert_response(response: EndpointResponse) -> Response:
    if response.text is not None:
        return Response(response.text, response.status, _NO_STORE, response.media_type)
    if response.body is None:
        return Response(status_code=response.status, headers=_NO_STORE)
    return Response(dumps(response.body), response.status, _NO_STORE, response.media_type)
