"""Finds the access rules that are meant to protect something, but match no route or no declared name.

>>> rules = [AccessRule("/cubes/salarys/**", Role.ADMIN)]
>>> [problem.text for problem in find_unknown_names(rules, "cube", ["salaries"], may_be_elsewhere=False)]
... # doctest: +ELLIPSIS
["the access rule for /cubes/salarys/** names the cube 'salarys', which is not ... Did you mean: salaries?"]
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from typing import Literal, NamedTuple

from app_framework.errors import near_matches, with_near
from app_framework.security.access_rule import ANYONE, AccessRule
from app_framework.security.principal import Role

Kind = Literal["cube", "table", "branch", "database", "keyed table"]
SIMILARITY_MIN = 0.75
"""Suggestions begin lower, but a refusal needs more evidence: `quarter` is no typo of `master`."""


class RuleProblem(NamedTuple):
    """A rule that protects nothing."""

    rule: AccessRule
    text: str  # the reason, and what to write


class RoutePattern(NamedTuple):
    """A route, as far as access rules can tell it from others."""

    steps: tuple[str, ...]  # `*` for a parameter, and `**` at the end for any further steps
    methods: Collection[str] = ()  # empty for all

    @classmethod
    def of(cls, template: str, methods: Iterable[str] = ()) -> RoutePattern:
        """Return the pattern of a route.

        >>> RoutePattern.of("/orders/{id}/files/{name:path}/text").steps
        ('orders', '*', 'files', '**')
        """
        steps = []
        for step in filter(None, template.split("/")):
            steps.append("**" if ":path}" in step else "*" if "{" in step else step)
            if steps[-1] == "**":
                break
        return cls(tuple(steps), frozenset(methods))

    def get_step(self, place: int) -> str | None:
        """Return the step at a place, None if the route is shorter."""
        if place < len(self.steps):
            return self.steps[place]
        return "**" if self.steps[-1:] == ("**",) else None

    def has_method(self, methods: Collection[str]) -> bool:
        """Return whether the route serves one of a rule's methods. A route for GET also serves HEAD."""
        served = {*self.methods, *(["HEAD"] if "GET" in self.methods else [])}
        return not methods or not served or not served.isdisjoint(methods)


def list_restricting(rules: Sequence[AccessRule], *, has_viewers: bool = False) -> Iterator[AccessRule]:
    """Yield the rules without which somebody may get more. A reader is the least that a route needs by default.

    Args:
        rules: the rules in their order.
        has_viewers: whether users without a role may read cubes.
    """
    for place, rule in enumerate(rules):
        if rule.groups or rule.needs in (Role.WRITER, Role.ADMIN):
            yield rule
        elif rule.needs is Role.READER:
            is_exception = any(_may_open(later, rule) for later in rules[place + 1 :])
            if is_exception or (has_viewers and rule.first_step == "cubes"):
                yield rule


def _may_open(wide: AccessRule, rule: AccessRule) -> bool:
    """Return whether a wildcard for anyone covers the paths that a misspelt rule may be meant for."""
    if wide.needs is not ANYONE or not wide.has_role or "*" not in wide.path:
        return False
    if rule.owner and wide.owner and rule.owner != wide.owner:
        return False
    steps = zip(wide.path.split("/"), rule.path.split("/"), strict=False)
    return all("*" in one + other or one == other or is_typo(other, one) for one, other in steps)


def is_typo(written: str, known: str) -> bool:
    """Return whether a name is probably a misspelling of another one.

    >>> [is_typo(name, "master") for name in ("Master", "mastr", "matser", "quarter", "plan")]
    [True, True, True, False, False]
    """
    written = written.casefold()
    known = known.casefold()
    has_one_wrong_letter = len(written) == len(known) > 2 and sum(map(str.__ne__, written, known)) == 1
    return has_one_wrong_letter or SequenceMatcher(None, written, known).ratio() >= SIMILARITY_MIN


def find_name_step(rule: AccessRule, kind: Kind) -> int | None:
    """Return the place of the step that names something of a kind, None if the rule names none."""
    steps = rule.path.split("/")
    first = 2 if steps[1] in ("studio", "embed") else 1
    match kind, steps[first:]:
        case "cube", ["cubes", name, *_] if name not in ("explain", "query"):
            place = first + 1
        case ("database", ["databases", _, *_]) | ("keyed table", ["tables", _, *_]):
            place = first + 1
        case ("table", ["database" | "*", "tables", _, *_]) | ("branch", ["database" | "*", "branches", _, *_]):
            place = first + 2
        case ("table", ["cubes", _, "tables", _, *_]) | ("branch", ["cubes", _, "branches", _, *_]):
            place = first + 3
        case _:
            return None
    return None if "*" in steps[place] else place


def find_unknown_names(
    rules: Sequence[AccessRule],
    kind: Kind,
    declared: Collection[str],
    *,
    may_be_elsewhere: bool,
    has_viewers: bool = False,
) -> Iterator[RuleProblem]:
    """Yield a problem for each rule that restricts a name which is not declared.

    Args:
        rules: the rules that are meant for the node.
        kind: the kind of the names.
        declared: the names that this node declares.
        may_be_elsewhere: whether another node may have the name, or a request may create it. Then only a typo counts.
        has_viewers: whether users without a role may read cubes.
    """
    for rule in list_restricting(rules, has_viewers=has_viewers):
        place = find_name_step(rule, kind)
        if place is None or rule.only_restricts or (name := rule.path.split("/")[place]) in declared:
            continue
        subject = f"the access rule for {rule.path} names the {kind} {name!r}, which is not declared"
        if not may_be_elsewhere and not rule.is_of_starter:
            text = f"{subject}, so it protects nothing. Write the present name of the {kind} that it is meant for."
            yield RuleProblem(rule, with_near(text, near_matches(name, declared)))
        elif meant := _find_unprotected(rules, rule, place, declared):
            yield RuleProblem(rule, f"{subject}. {_advise_on_typo(rule, place, meant)}")


def find_unmatched_rules(
    rules: Sequence[AccessRule],
    restricting: Iterable[AccessRule],
    list_routes: Callable[[AccessRule], Iterable[RoutePattern]],
) -> Iterator[RuleProblem]:
    """Yield a problem for each restricting rule that matches none of the routes that it may be meant for."""
    for rule in restricting:
        if text := _explain_miss(rules, rule, list(list_routes(rule))):
            yield RuleProblem(rule, f"the access rule for {rule.path} {text}")


def _explain_miss(rules: Sequence[AccessRule], rule: AccessRule, routes: Sequence[RoutePattern]) -> str | None:
    steps = rule.path.split("/")[1:] if rule.path != "/" else []
    is_open_ended = steps[-1:] == ["**"]
    near: Iterable[str] = ()
    for place, step in enumerate(steps[:-1] if is_open_ended else steps):
        known = {route.get_step(place) for route in routes}
        names = sorted(name for name in known if name is not None and "*" not in name)
        fitting = known - {None} if step == "*" else {step, "*", "**"}
        routes = [route for route in routes if route.get_step(place) in fitting]
        if step == "*" or step in names:
            continue
        # A parameter takes any value, and a starter does not know the application. So there, only a typo counts.
        if (routes or rule.is_of_starter) and (meant := _find_unprotected(rules, rule, place + 1, names)):
            return f"has the step {step!r}, which no route has. {_advise_on_typo(rule, place + 1, meant)}"
        if not routes:
            near = [_replace_step(rule, place + 1, name).path for name in near_matches(step, names)]
            break
    complete = [route for route in routes if is_open_ended or route.get_step(len(steps)) in (None, "**")]
    if any(route.has_method(rule.methods) for route in complete):
        return None
    if complete:
        served = ", ".join(sorted({method for route in complete for method in route.methods}))
        return f"matches no route, because those with this path have the methods {served}. Correct its `methods`."
    if routes:
        return f"matches no route. To protect the routes below it, write {rule.path.rstrip('/')}/**."
    if rule.is_of_starter:
        return None
    owner = f" of the {rule.owner}" if rule.owner else ""
    text = f"matches no route{owner}, so it protects nothing. Write the whole path of the routes that it is meant for."
    return with_near(text, near)


def _find_unprotected(rules: Sequence[AccessRule], rule: AccessRule, place: int, names: Iterable[str]) -> str | None:
    """Return the name that a step of a rule probably misspells, unless that name has the same kind of rule."""
    written = rule.path.split("/")[place]
    covered = {(other.path, other.methods, other.has_role) for other in rules}
    for name in names:
        meant = _replace_step(rule, place, name)
        if is_typo(written, name) and (meant.path, meant.methods, meant.has_role) not in covered:
            return name
    return None


def _advise_on_typo(rule: AccessRule, place: int, name: str) -> str:
    meant = _replace_step(rule, place, name).path
    return f"Did you mean: {meant}? If both exist, add a rule for {meant} too, with the rights that it should need."


def _replace_step(rule: AccessRule, place: int, name: str) -> AccessRule:
    steps = rule.path.split("/")
    steps[place] = name
    return replace(rule, path="/".join(steps))
