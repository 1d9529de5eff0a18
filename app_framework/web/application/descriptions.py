"""The API descriptions of a node: of all routes, of the application's alone, and of those on one port.

FastAPI applications describe themselves, because they may have changed how. Their descriptions are merged in.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from fastapi import FastAPI
from fastapi.openapi.utils import get_openapi
from starlette.routing import BaseRoute

from app_framework.security.access_rule import ANYONE
from app_framework.web.api_docs.openapi import SECURITY_SCHEMES, Access, complete
from app_framework.web.application.paths import strip_types
from app_framework.web.application.route_tree import OwnRoute
from app_framework.web.routing import open_all

if TYPE_CHECKING:
    from app_framework.web.application.ownership import Owners
    from app_framework.web.serving.request_middleware import MiddlewareSettings

Schema = dict[str, Any]


class Descriptions:
    """Creates each description when it is first read.

    Args:
        api: has title, version and tags, and the routes of the application's routers.
        owners: knows the routes of the node and of the application.
        settings: have the access rules.
    """

    def __init__(self, api: FastAPI, owners: Owners, settings: MiddlewareSettings) -> None:
        self._api = api
        self._owners = owners
        self._settings = settings

    @cached_property
    def whole(self) -> Schema:
        """The node's description, with the routes of the application unless these are described or served apart."""
        if self._owners.has_own_docs or self._owners.has_management_port:
            return self._describe([], self._node_routes())
        return self._with_applications(self._describe(self._own_routes(), self._node_routes()))

    @cached_property
    def application(self) -> Schema:
        """The description of the application's routes."""
        sole = self._owners.sources.sole_application
        if isinstance(sole, FastAPI) and sole.openapi_url:
            return sole.openapi()
        schema = self._with_applications(self._describe(self._own_routes(), []))
        used = {tag for _, _, operation in _list_operations(schema) for tag in operation.get("tags", ())}
        return {**schema, "tags": [tag for tag in schema.get("tags", ()) if tag["name"] in used]}

    def _own_routes(self) -> list[BaseRoute]:
        return self._api.routes if self._owners.is_shared else []

    def _node_routes(self) -> list[BaseRoute]:
        open_all(self._owners.node_routes)
        return self._owners.node_routes

    def _describe(self, own: Sequence[BaseRoute], node: Sequence[BaseRoute]) -> Schema:
        """Describe routes of the application's routers and of the node. The former replace the latter."""
        api = self._api
        settings = self._settings
        routers = {key: route for key, route in self._by_operation.items() if route.is_of_router} if own else {}
        visible = [
            route
            for route in node
            if not any((getattr(route, "path_format", ""), m) in routers for m in getattr(route, "methods", None) or ())
        ]
        routes = [*own, *visible]
        schema = get_openapi(title=api.title, version=api.version, routes=routes, tags=api.openapi_tags)
        if (rules := settings.access_rules) is None:
            return complete(schema, routes)

        def access_of(method: str, path: str) -> Access:
            route = routers.get((path, method))
            return Access(rules.needs(method, path)) if route is None else self._access_of(route, method, path)

        return complete(schema, routes, access_of)

    def _access_of(self, route: OwnRoute | None, method: str, path: str) -> Access:
        assert self._settings.application_login is not None, "the node has access rules"
        guards = route.guards if route else ()
        return Access(self._settings.application_login.rules_for(guards).needs(method, path), bool(guards))

    @cached_property
    def _by_operation(self) -> dict[tuple[str, str], OwnRoute]:
        """The routes of the application by path and method, as a description writes them."""
        routes = reversed(list(self._owners.tree)) if self._owners.is_shared else ()
        return {(strip_types(route.path), method): route for route in routes for method in route.methods}

    def _with_applications(self, schema: Schema) -> Schema:
        """Add the descriptions of all FastAPI applications that have one."""
        if self._owners.is_shared:
            for mount in self._owners.tree:
                if isinstance(mount.app, FastAPI) and mount.app.openapi_url:
                    merge(schema, mount.app.openapi(), strip_types(mount.path), self._secure)
        return schema

    def _secure(self, path: str, method: str, operation: Schema) -> None:
        """Keep an operation of an application from inheriting the node's login, unless it needs that."""
        if self._settings.application_login is not None and "security" not in operation:
            access = self._access_of(self._by_operation.get((path, method.upper())), method.upper(), path)
            is_open = access.role is ANYONE and not access.is_guarded
            operation["security"] = [] if is_open else [{name: []} for name in SECURITY_SCHEMES]


def merge(schema: Schema, other: Schema, prefix: str, adapt: Callable[[str, str, Schema], None]) -> None:
    """Add one description to another. Names that mean different things in the two get a number.

    Args:
        schema: the description that is changed. Its operations stay.
        other: the description to add.
        prefix: the path at which its routes are mounted.
        adapt: called with path, method and each operation that is added.
    """
    components = schema.setdefault("components", {})
    other = _rename_components(copy.deepcopy(other), components)
    for kind, named in other.get("components", {}).items():
        components[kind] = {**named, **components.get(kind, {})}
    ids = {operation.get("operationId") for _, _, operation in _list_operations(schema)}
    for path, method, operation in _list_operations(other):
        if "operationId" in operation:
            operation["operationId"] = _find_free_name(operation["operationId"], ids)
            ids.add(operation["operationId"])
        if "security" in other:
            operation.setdefault("security", other["security"])
        adapt(prefix + path, method, operation)
    for path, item in other.get("paths", {}).items():
        paths = schema.setdefault("paths", {})
        paths[prefix + path] = {**item, **paths.get(prefix + path, {})}
    if "webhooks" in other:
        schema["webhooks"] = {**other["webhooks"], **schema.get("webhooks", {})}
    known = {tag["name"] for tag in schema.get("tags", ())}
    schema["tags"] = [*schema.get("tags", ()), *(tag for tag in other.get("tags", ()) if tag["name"] not in known)]


def _rename_components(other: Schema, taken: Mapping[str, Schema]) -> Schema:
    """Rename the components that differ from those of the same name. That changes the ones that refer to them."""
    while True:
        own = other.get("components", {})
        clashes = (
            (kind, name)
            for kind, named in own.items()
            for name, value in named.items()
            if taken.get(kind, {}).get(name, value) != value
        )
        kind, old = next(clashes, ("", ""))
        if not kind:
            return other
        new = _find_free_name(old, {*taken[kind], *own[kind]})
        own[kind][new] = own[kind].pop(old)
        other = _replace(other, f"#/components/{kind}/{old}", f"#/components/{kind}/{new}")
        if kind == "securitySchemes":
            for holder in (other, *(operation for _, _, operation in _list_operations(other))):
                for requirement in holder.get("security", ()):
                    if old in requirement:
                        requirement[new] = requirement.pop(old)


def _replace(value: Any, old: str, new: str) -> Any:
    if isinstance(value, dict):
        return {key: _replace(item, old, new) for key, item in value.items()}
    if isinstance(value, list):
        return [_replace(item, old, new) for item in value]
    return new if value == old else value


def _find_free_name(name: str, taken: set[Any]) -> str:
    """Return a name, with the lowest number that makes it unique.

    >>> _find_free_name("Item", {"Item", "Item2"}), _find_free_name("Order", {"Item"})
    ('Item3', 'Order')
    """
    return next(
        candidate for candidate in (name, *(f"{name}{n}" for n in range(2, len(taken) + 3))) if candidate not in taken
    )


def _list_operations(schema: Schema) -> Iterator[tuple[str, str, Schema]]:
    for path, item in schema.get("paths", {}).items():
        yield from ((path, method, operation) for method, operation in item.items() if isinstance(operation, dict))
