"""Compares the access rules with the routes of the application and of the node, at the start."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING

from app_framework.security import AccessRule
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.access_rules import AccessRules
from app_framework.security.data_use import DataDeclarations
from app_framework.security.errors import UnmatchedRulesError
from app_framework.security.ineffective_rules import Side, find_open_queries, find_shadowed_rules, find_uncovered_routes
from app_framework.security.rule_owners import DATA_AREAS, ApplicationRules, NodeRules, list_node_rules
from app_framework.security.unmatched_rules import (
    Kind,
    RoutePattern,
    RuleProblem,
    find_unknown_names,
    find_unmatched_rules,
    list_restricting,
)
from app_framework.web.route_sets import Later, Routes

if TYPE_CHECKING:
    from app_framework.boot import Environment
    from app_framework.boot.actuator.registry import EndpointRegistry
    from app_framework.web.application.ownership import Owners
    from app_framework.web.application.route_tree import OwnRoute

_ANY_ROUTE = RoutePattern(("**",))
_STORES: Mapping[Kind, str] = {"database": "documents.databases", "keyed table": "tables"}
"""The settings that declare them. Requests can create others."""
_RIGHTS = (
    RoutePattern.of("/database/tables/{table}/rows", ["GET"]),
    RoutePattern.of("/database/branches/{branch}", ["GET", "POST"]),
)
"""No route serves these, but their rules decide who reads the columns of a table, and who uses a branch."""
_STEERING_MIDDLEWARE = "starlette.middleware.base"
"""The only module of Starlette's middleware in which the application's own code sees a request."""


@dataclass(eq=False, repr=False)
class RuledRoutes:
    """The routes that access rules can be meant for."""

    owners: Owners  # knows the routes of the application
    route_sets: Sequence[Routes]  # the routes of starters
    declarations: DataDeclarations  # the routes that these declare, which are known without importing them
    registry: EndpointRegistry  # the endpoints of the actuator

    def check(self, rules: AccessRules, of_node: NodeRules, environment: Environment, *, has_viewers: bool) -> None:
        """Refuse the rules that restrict, and miss their routes, never decide, or misspell the name of a store.

        Raises:
            UnmatchedRulesError: it names each of them.
        """
        given = rules.given
        restricting = list(list_restricting(given, has_viewers=has_viewers))
        # On the node, a rule can cover more than its own path.
        unmatched = [rule for rule in restricting if not self._matches_below(given, rule)]
        problems = list(find_unmatched_rules(given, unmatched, self._list_routes))
        for kind, section in _STORES.items():
            declared = environment.get(section)
            names = list(declared) if isinstance(declared, dict) else []
            problems += find_unknown_names(of_node.list_meant_for_node(), kind, names, may_be_elsewhere=True)
        problems = problems or self._find_ineffective(rules, of_node, restricting)
        if problems:
            raise UnmatchedRulesError([(problem.rule.position, problem.text) for problem in problems])

    def _find_ineffective(
        self, rules: AccessRules, of_node: NodeRules, restricting: Sequence[AccessRule]
    ) -> list[RuleProblem]:
        """Return the problems of rules that match a route, and still leave open what they are meant for."""
        problems = list(find_shadowed_rules(Side(of_node, of_node.list_meant_for_node(), self._matches_node)))
        problems += find_open_queries(of_node)
        if self.owners.sources.has_routes:
            own = ApplicationRules(rules)
            problems += find_shadowed_rules(Side(own, own.given, self._matches_application))
            unguarded = _list_patterns(route for route in self.owners.tree if not _has_own_rights(route))
            meant = (rule for rule in restricting if rule.owner != "node")
            problems += find_uncovered_routes(own, meant, unguarded)
        return list(dict.fromkeys(problems))

    def _matches_node(self, rule: AccessRule) -> bool:
        return _matches(rule, self._of_node)

    def _matches_application(self, rule: AccessRule) -> bool:
        if rule.owner is None and self.owners.is_for_node(rule):
            return False
        return _matches(rule, self._of_application) or (self._may_serve_more(rule) and not self._matches_node(rule))

    def _matches_below(self, given: Sequence[AccessRule], rule: AccessRule) -> bool:
        wider = [other for other in list_node_rules([rule]) if other != rule]
        return bool(wider) and not any(find_unmatched_rules(given, wider, lambda _: self._of_node))

    def _list_routes(self, rule: AccessRule) -> Iterator[RoutePattern]:
        if rule.owner != "application":
            yield from self._of_node
        if rule.owner != "node" and self.owners.sources.has_routes:
            yield from self._of_application
            if self._may_serve_more(rule):
                yield _ANY_ROUTE

    @cached_property
    def _of_node(self) -> list[RoutePattern]:
        registry = self.registry
        routes = [RoutePattern.of(path, [method]) for method, path in self.declarations.routes]
        routes += [RoutePattern.of(f"{registry.base_path}/{name}/{{rest:path}}") for name in registry.endpoints]
        routes += map(RoutePattern.of, (registry.base_path, *registry.additional_paths))
        for route_set in self.route_sets:
            routes += _list_undeclared(route_set, skipped=registry.base_path)
        present = {route.get_step(0) for route in routes}
        if "database" in present:
            routes += _RIGHTS
        # Nodes share their rules, and another one may have the starter that this one lacks.
        return [*routes, *(RoutePattern((area, "**")) for area in DATA_AREAS - present)]

    @cached_property
    def _of_application(self) -> list[RoutePattern]:
        return _list_patterns(self.owners.tree)

    def _may_serve_more(self, rule: AccessRule) -> bool:
        """Return whether a front end, or middleware that answers or rewrites requests, can serve paths of a rule."""
        tree = self.owners.tree
        sources = self.owners.sources
        layers = [*sources.outer, *sources.inner]
        layers += [layer for route in tree for layer in getattr(route.app, "user_middleware", ())]
        modules = {getattr(layer.cls, "__module__", "") for layer in layers}
        if any(module == _STEERING_MIDDLEWARE or not module.startswith("starlette.") for module in modules):
            return True
        path = rule.path.removesuffix("/**").replace("*", "1") or "/"
        return tree.has_frontend({"type": "http", "method": "GET", "path": path, "headers": []})


def _has_own_rights(route: OwnRoute) -> bool:
    """Return whether a route has `requires`, or is the empty page that FastAPI adds below `/docs`."""
    return bool(route.guards) or route.route.name == "swagger_ui_redirect"


def _list_patterns(routes: Iterable[OwnRoute]) -> list[RoutePattern]:
    return [
        RoutePattern.of(route.path if route.app is None else f"{route.path}/{{rest:path}}", route.methods)
        for route in routes
        if not route.inner
    ]


def _matches(rule: AccessRule, routes: Sequence[RoutePattern]) -> bool:
    """Return whether a rule matches one of some routes. A starter's rule gets no benefit of the doubt here."""
    return not any(find_unmatched_rules((), [replace(rule, is_of_starter=False)], lambda _: routes))


def _list_undeclared(route_set: Routes, skipped: str) -> Iterable[RoutePattern]:
    """Return the routes of a starter that its `data_use` may lack. A router is never imported for this."""
    if not isinstance(route_set.router, Later):
        from fastapi.routing import iter_route_contexts

        routes = iter_route_contexts(route_set.router.routes)
        return [RoutePattern.of(route.path or "", route.methods or (WEBSOCKET,)) for route in routes]
    if route_set.data_use or skipped in route_set.router.below:
        return []
    return [RoutePattern.of(f"{prefix}/{{rest:path}}") for prefix in route_set.router.below]
