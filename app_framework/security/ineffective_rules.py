"""Finds the access rules that match a route and still leave it open, or leave open the routes below it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from app_framework.security.access_rule import WEBSOCKET, AccessRule
from app_framework.security.access_rules import AccessRules, is_lower
from app_framework.security.unmatched_rules import RoutePattern, RuleProblem, list_restricting

_METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE", WEBSOCKET)
_UNNAMED = "\0"
"""A step that no rule names, so that only a wildcard matches it."""
_DEPTH_MAX = 16


class Side(NamedTuple):
    """The routes of the application, or those of the node."""

    rules: AccessRules  # they decide the requests of this side
    deciding: Sequence[AccessRule]  # those that can end the search for a rule, in their order
    has_route: Callable[[AccessRule], bool]


def find_shadowed_rules(side: Side) -> Iterator[RuleProblem]:
    """Yield a problem for each rule that never decides, because an earlier one covers it and demands less."""
    for rule in side.rules.given:
        if rule.only_restricts or _names_master(rule):
            continue
        for method in sorted(rule.methods) or _METHODS:
            earlier = _find_shadowing(side, rule, method)
            if earlier is None or _is_exception(earlier, rule):
                continue
            if side.has_route(replace(rule, methods=frozenset({method}))):
                yield RuleProblem(rule, _explain(earlier, rule, method))
                break


def find_open_queries(rules: AccessRules) -> Iterator[RuleProblem]:
    """Yield a problem for each of the node's rules that restricts a cube's queries by GET, but not those by POST."""
    for rule in list_restricting(rules.given):
        if rule.first_step != "cubes" or rule.only_restricts or rule.is_of_starter or "GET" not in rule.methods:
            continue
        cube = rule.path.removeprefix("/cubes").removeprefix("/").partition("/")[0].replace("*", _UNNAMED)
        path = f"/cubes/{cube}/query"
        is_decided = any("POST" in other.methods and other.leads("POST", path) for other in rules.given)
        if rule.leads("GET", path) and not is_decided and _demands_less(rules, rule, "POST", path):
            text = (
                f"the access rule for {rule.path} protects no rows, because queries are also sent by POST. Add POST to"
                " its `methods`."
            )
            yield RuleProblem(rule, text)


def find_uncovered_routes(
    rules: AccessRules, restricting: Iterable[AccessRule], routes: Sequence[RoutePattern]
) -> Iterator[RuleProblem]:
    """Yield a problem for each rule that may lack its ``/**``: a route below it needs less, and has no rule."""
    for rule in restricting:
        if rule.methods or rule.is_of_starter or rule.path == "/" or rule.path.endswith("/**"):
            continue
        if route := next((route for route in routes if _is_left_open(rules, rule, route)), None):
            text = (
                f"the access rule for {rule.path} does not protect the routes below it, such as"
                f" /{'/'.join(route.steps)}. Write {rule.path}/**. Only if they should need less, give them rules of"
                " their own after it, with `methods` and a role."
            )
            yield RuleProblem(rule, text)


def _is_left_open(rules: AccessRules, rule: AccessRule, route: RoutePattern) -> bool:
    steps = rule.path.split("/")[1:]
    pairs = zip(steps, route.steps, strict=False)
    if len(route.steps) <= len(steps) or not all(step in ("*", own) for step, own in pairs):
        return False
    path = "".join(f"/{_UNNAMED if '*' in step else step}" for step in route.steps)
    below = [other for other in rules.given if other.path.startswith(f"{rule.path}/")]
    methods = route.methods or ("GET",)
    unruled = (method for method in methods if not any(other.leads(method, path) for other in below))
    return any(_demands_less(rules, rule, method, path) for method in unruled)


def _demands_less(rules: AccessRules, rule: AccessRule, method: str, path: str) -> bool:
    """Return whether a request is admitted without the role or the groups of a rule."""
    return is_lower(rules.needs(method, path), rule.needs) or _lacks_groups(rules, rule, method, path)


def _lacks_groups(rules: AccessRules, rule: AccessRule, method: str, path: str) -> bool:
    return bool(rule.groups) and not any(groups <= rule.groups for groups in rules.list_groups(method, path))


def _find_shadowing(side: Side, rule: AccessRule, method: str) -> AccessRule | None:
    """Return the rule that decides all paths of another one in its place, if it demands less."""
    path = _list_samples(rule)[-1]
    if not _demands_less(side.rules, rule, method, path):
        return None
    lacks_groups = _lacks_groups(side.rules, rule, method, path)
    candidates = (other for other in side.deciding if other.has_role or lacks_groups)
    first = next((other for other in candidates if other.leads(method, path)), rule)
    return first if first != rule and _covers(first, rule) else None


def _is_exception(earlier: AccessRule, rule: AccessRule) -> bool:
    """Return whether an earlier rule is clearly meant to come first."""
    if earlier.is_of_starter:
        return True  # the application cannot change their order
    if not _covers(rule, earlier):
        return False
    if rule.is_of_starter:
        return True
    leaves_methods = bool(earlier.methods) and not (rule.methods and rule.methods <= earlier.methods)
    # Without `for`, a rule such as /** is still left with the node's routes.
    leaves_side = rule.owner is None and (earlier.owner is not None or rule.first_step is None)
    return leaves_methods or leaves_side


def _names_master(rule: AccessRule) -> bool:
    """Return whether a rule is for the branch `master`. It also applies behind a wildcard."""
    return "/branches/master/" in f"{rule.path}/"


def _covers(wide: AccessRule, rule: AccessRule) -> bool:
    """Return whether a rule matches all paths of another one."""
    method = next(iter(wide.methods), "GET")
    return all(wide.leads(method, path) for path in _list_samples(rule))


def _list_samples(rule: AccessRule) -> list[str]:
    """Return the shortest path of a rule, and a long one if it ends with ``/**``."""
    stem = rule.path.removesuffix("/**").replace("*", _UNNAMED)
    return [stem or "/", stem + f"/{_UNNAMED}" * _DEPTH_MAX] if rule.path.endswith("/**") else [stem]


def _explain(earlier: AccessRule, rule: AccessRule, method: str) -> str:
    cause = (
        f"the access rule for {rule.path} does not protect {method} requests, because the rule for {earlier.path}"
        " comes first and demands less."
    )
    if rule.is_of_starter:
        return f"{cause} It is a starter's rule, so repeat it before yours, with the rights that the path should need."
    if _covers(rule, earlier):
        return f"{cause} Write one rule with the role and the groups that the path should need."
    advice = f"{cause} Move it before that rule"
    if earlier.groups or (rule.has_role and is_lower(rule.needs, earlier.needs)):
        advice += ". It then decides alone, so give it the role and the groups that the path should need"
    return f"{advice}." if rule.methods else f"{advice}. If it is meant only for other methods, list its `methods`."
