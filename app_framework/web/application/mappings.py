"""Describes every route with its handler and with who may call it, for ``/actuator/mappings``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from fastapi.routing import iter_route_contexts
from starlette.routing import WebSocketRoute
from starlette.staticfiles import StaticFiles

from app_framework.boot.actuator.mappings import RouteMapping
from app_framework.boot.origin import describe
from app_framework.security.access_rule import ANYONE, WEBSOCKET
from app_framework.security.access_rules import AccessRules
from app_framework.web.application.guards import GroupGuard
from app_framework.web.application.paths import strip_types
from app_framework.web.routing import open_all

if TYPE_CHECKING:
    from fastapi import FastAPI

    from app_framework.web.application.ownership import Owners
    from app_framework.web.serving.request_middleware import MiddlewareSettings


def describe_routes(api: FastAPI, owners: Owners, settings: MiddlewareSettings) -> Iterator[RouteMapping]:
    """Yield the routes of the application, also those of mounted applications, and then those of the node."""
    open_all(owners.node_routes)
    if owners.is_shared:
        login = settings.application_login
        for own in owners.tree:
            rules = login.rules_for(own.guards) if login else None
            prefix = own.path.removesuffix(own.route.path or "")
            yield from _describe(own.route, rules, is_own=True, prefix=strip_types(prefix), guards=own.guards)
        known = {id(own.route.original_route) for own in owners.tree}
        for route in iter_route_contexts(api.routes):
            if id(route.original_route) not in known:  # it was added to `WebApp.api`
                yield from _describe(route, login.rules_for(()) if login else None, is_own=True)
    for route in iter_route_contexts(owners.node_routes):
        yield from _describe(route, settings.access_rules, is_own=False)


def _describe(
    route: Any, rules: AccessRules | None, *, is_own: bool, prefix: str = "", guards: Sequence[GroupGuard] = ()
) -> Iterator[RouteMapping]:
    handler = route.endpoint or getattr(route, "app", None)
    if handler is not None:
        is_socket = isinstance(route.original_route, WebSocketRoute)
        methods = (WEBSOCKET,) if is_socket else tuple(sorted(route.methods or ()))
        path = prefix + (route.path_format or route.path or "")
        of_mount = ("GET",) if isinstance(handler, StaticFiles) else ("GET", "POST")
        access = {method: _describe_access(rules, guards, method, path) for method in methods or of_mount}
        yield RouteMapping(methods, path, describe(handler), is_own=is_own, access=access)


def _describe_access(
    rules: AccessRules | None, guards: Sequence[GroupGuard], method: str, path: str
) -> dict[str, object]:
    """Return what a caller needs: a login, a role, and one group of each list."""
    role = rules.needs(method, path) if rules else ANYONE
    groups: list[frozenset[str]] = []
    while rules and (missing := rules.missing_groups(frozenset().union(*groups), method, path)):
        groups.append(missing)
    groups += [guard.groups for guard in guards if guard.groups]
    return {
        "login": bool(guards or groups) or role is not ANYONE,
        "role": None if role is ANYONE else role.value,
        "groups": [sorted(alternatives) for alternatives in dict.fromkeys(groups)],
    }
