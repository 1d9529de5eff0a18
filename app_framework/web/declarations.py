"""Checks the access rules and data declarations of a starter. One with a typo would leave its route unprotected."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from app_framework.security import AccessRule, DataUse, Role
from app_framework.security.access_rule import ANYONE, WEBSOCKET
from app_framework.security.data_use import DataDeclarations

if TYPE_CHECKING:
    from fastapi import APIRouter


def check_declarations(
    served: APIRouter | tuple[str, ...], rules: Iterable[AccessRule], data_use: Mapping[DataUse, Iterable[str]]
) -> None:
    """Refuse rules and declarations that would have no effect on a router, or an effect on all others.

    Args:
        served: the router, or the paths below which a router that is not loaded yet has its routes.
        rules: its access rules.
        data_use: its data declarations.

    Raises:
        ValueError: with the rule or declaration.
    """
    below, routes = (served, set()) if isinstance(served, tuple) else ((), _list_routes(served))
    known = ", ".join(below or sorted(f"{method} {path}" for method, path in routes))
    for rule in rules:
        if rule.groups or not (rule.needs is ANYONE or isinstance(rule.needs, Role)):
            raise ValueError(f"the access rule for {rule.path} needs a Role or ANYONE. Only applications know groups")
        if rule.first_step is None:
            raise ValueError(f"the access rule for {rule.path} would apply to other routes too. Name its first step")
        fits = any(rule.is_within(*prefix.split("/")[1:]) for prefix in below)
        if not fits and not any(_may_apply(rule, *route) for route in routes):
            raise ValueError(f"the access rule for {rule.path} applies to none of these routes: {known}")
    for method, path in DataDeclarations([data_use]).routes:
        if (method, path) not in routes and not any(f"{path}/".startswith(f"{prefix}/") for prefix in below):
            raise ValueError(f"data_use declares {method} {path}, which is not one of these routes: {known}")


def _list_routes(router: APIRouter) -> set[tuple[str, str]]:
    from fastapi.routing import iter_route_contexts

    routes = iter_route_contexts(router.routes)
    return {(method, route.path or "") for route in routes for method in route.methods or (WEBSOCKET,)}


def _may_apply(rule: AccessRule, method: str, template: str) -> bool:
    """Return whether a rule applies to a route for all values of its parameters, or for the values that it names."""
    from starlette.routing import compile_path

    named = rule.path.removesuffix("/**")
    fits_value = "{" not in named and compile_path(template)[0].match(named) and rule.leads(method, named)
    return bool(fits_value) or rule.leads(method, re.sub(r"\{[^}]*\}", "x", template))
