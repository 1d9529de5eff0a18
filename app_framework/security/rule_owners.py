"""The access rules for routes of the application, and those for routes of the node.

A rule such as ``/api/**`` also fits routes of the node that its author has never heard of. So every rule that fits a
request to the node restricts it, but only one that is clearly meant for this request can open it.

>>> rules = NodeRules(AccessRules([AccessRule("/cubes/**", ANYONE)]), is_for_node=lambda rule: True)
>>> rules.needs("POST", "/cubes/sales/query") is ANYONE, str(rules.needs("POST", "/cubes/sales/branches"))
(True, 'writer')
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cached_property, lru_cache, reduce
from typing import NamedTuple

from app_framework.security.access_rule import ANYONE, READS, AccessRule, Needs
from app_framework.security.access_rules import AccessRules, choose_stricter, is_lower
from app_framework.security.data_use import DataDeclarations
from app_framework.security.principal import Role
from app_framework.security.protected_data import ProtectedData

_TO_READ = (ANYONE, Role.READER)
REQUIREMENTS_CACHED = 4_096
"""The number of requests, by method and path, whose requirements are remembered."""
REMEMBERED_PATH_MAX = 512
SELECTIONS_CACHED = 256

DATA_AREAS = frozenset({"cubes", "database", "databases", "studio", "tables"})
"""The first steps of the node's paths to data. A rule below one of them can protect the same data below another."""
_NAMED_DATA = re.compile(
    r"(/studio)?/(cubes/(?!(query|explain)\Z)|databases/|tables/)[^/]+|/(database|cubes/[^/]+)/(tables|branches)/[^/]+"
)
"""The path of a cube, database, table or branch."""
_LISTS = ("/database/branches", "/databases", "/tables")
"""With `methods`, a rule for one of these paths is about listing or creating, and not about the data below it."""


class _SelectedRules(AccessRules):
    """Some of the access rules of a node, with what these know about the sources of cubes."""

    def __init__(self, rules: AccessRules, own: Iterable[AccessRule], defaults: Iterable[AccessRule] = ()) -> None:
        built_in = (*rules.actuator, *defaults)
        super().__init__(own, built_in, rules.parts, rules.databases, rules.tables, rules.restricted)


class ApplicationRules(_SelectedRules):
    """The rules for the routes of the application: all but those with ``for: node``."""

    def __init__(self, rules: AccessRules) -> None:
        super().__init__(rules, (rule for rule in rules.given if rule.owner != "node"))


class ExplicitRules(ApplicationRules):
    """These rules without the built-in roles, for routes that have a guard of their own."""

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a rule of the application requires, `ANYONE` without one."""
        return self._own_needs(method, path.removesuffix("\n"))


def list_node_rules(rules: Iterable[AccessRule]) -> Iterator[AccessRule]:
    """Yield the rules that apply to routes of the node. A forgotten ``/**`` leaves no data below a path unprotected.

    >>> [rule.path for rule in list_node_rules([AccessRule("/cubes/pay", Role.ADMIN)])]
    ['/cubes/pay/**']
    """
    given = [rule for rule in rules if rule.owner != "application"]
    for place, rule in enumerate(given):
        if rule.first_step not in DATA_AREAS or rule.path.endswith("/**"):
            yield rule
        elif _NAMED_DATA.fullmatch(rule.path) and not any(_narrows(later, rule) for later in given[place + 1 :]):
            yield replace(rule, path=f"{rule.path}/**")
        else:
            yield rule
            if not (rule.methods and rule.path in _LISTS):
                yield replace(rule, path=f"{rule.path}/*/**", only_restricts=True)


def _narrows(later: AccessRule, rule: AccessRule) -> bool:
    """Return whether a rule demands more below the path of an earlier one, which then must not open that too."""
    return later.path.startswith(f"{rule.path}/") and (bool(later.groups) or is_lower(rule.needs, later.needs))


class _Requirements(NamedTuple):
    """The results of `needs`, `restriction`, `list_groups` and `is_published` for one request."""

    needs: Needs
    restriction: Needs
    groups: tuple[frozenset[str], ...]
    has_rule: bool  # whether a rule of the application has decided, and not a built-in one


class NodeRules(_SelectedRules):
    """The rules for the routes of the node.

    The first rule that fits a request and can open it decides, or else the built-in role. The request also has to meet
    each rule that fits and comes earlier.

    Args:
        rules: all access rules. Those with ``for: application`` are left out.
        is_for_node: returns whether a rule without `for` is meant for the node. It is first called with a request,
            when all routes are known.
        defaults: the rules that starters bring for their routes. Those of the application override them.
        declarations: the data that these routes use.
        admin_paths: paths at and below which only a rule with their last step can admit others than administrators.
        read_version: returns a key that changes with the sources of the cubes.

    Attributes:
        built_in: the roles that the routes need without any rule of the application.
    """

    def __init__(
        self,
        rules: AccessRules,
        is_for_node: Callable[[AccessRule], bool],
        defaults: Iterable[AccessRule] = (),
        declarations: DataDeclarations | None = None,
        admin_paths: Iterable[str] = (),
        read_version: Callable[[], object] = lambda: None,
    ) -> None:
        super().__init__(rules, list_node_rules(rules.given), defaults)
        self.built_in: AccessRules = _SelectedRules(self, ())
        self._is_for_node = is_for_node
        self._read_version = read_version if self.given or self.restricted else lambda: None
        self._decide_once = lru_cache(REQUIREMENTS_CACHED)(self._decide)
        self._select_once = lru_cache(SELECTIONS_CACHED)(self._select)
        self._admin_rules = {path.rpartition("/")[2]: AccessRule(f"{path}/**", Role.ADMIN) for path in admin_paths}
        protected = rules.protected
        self.protected = ProtectedData(protected.rules, protected.find_tables, _RulesOfNode(self), declarations)

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a request needs."""
        return self._look_up(method, path).needs

    def restriction(self, method: str, path: str) -> Needs:
        """Return the role that rules of the application require for the data of a request, `ANYONE` without any."""
        return self._look_up(method, path).restriction

    def is_published(self, method: str, path: str) -> bool:
        """Return whether a rule of the application opens a request to anyone."""
        found = self._look_up(method, path)
        return found.has_rule and found.needs is ANYONE and not found.groups

    def list_meant_for_node(self) -> list[AccessRule]:
        """Return the rules that are meant for the node. All routes must be known."""
        return [self.given[place] for place in sorted(self._places_for_node)]

    def list_groups(self, method: str, path: str) -> tuple[frozenset[str], ...]:
        """Return the sets of groups that a request needs one of each of."""
        return self._look_up(method, path).groups if self.given else ()

    def _look_up(self, method: str, path: str) -> _Requirements:
        decide = self._decide_once if len(path) <= REMEMBERED_PATH_MAX else self._decide
        return decide(method, path.removesuffix("\n"), self._read_version())  # a router ignores the line break

    def _decide(self, method: str, path: str, version: object) -> _Requirements:
        places = self._find_opening(method, path)
        opening = self._select_once(places)
        selections = [opening]
        steps = {None, path[1:].partition("/")[0], *DATA_AREAS}
        for place, rule in enumerate(self.given):
            # Each gets a selection of its own, so that it hides no later rule.
            if place not in places and rule.first_step in steps and (rule.groups or rule.needs is not ANYONE):
                selections.append(self._select_once(places | {place}))
        needs = reduce(choose_stricter, (rules.needs(method, path) for rules in selections))
        restriction = reduce(choose_stricter, (rules.restriction(method, path) for rules in selections))
        groups = dict.fromkeys(wanted for rules in selections for wanted in rules.list_groups(method, path))
        for step, closed in self._admin_rules.items():
            if closed.leads(method, path):
                naming = (rule for rule in opening.own if rule.names(step) and rule.leads(method, path))
                needs = choose_stricter(needs, next(naming, closed).needs)
        return _Requirements(needs, restriction, tuple(groups), opening.own_rule(method, path) is not None)

    def _select(self, places: frozenset[int]) -> AccessRules:
        return _SelectedRules(self, (self.given[place] for place in sorted(places)))

    @cached_property
    def _places_for_node(self) -> frozenset[int]:
        """The places of the rules that are meant for the node."""
        return frozenset(
            place
            for place, rule in enumerate(self.given)
            if not rule.only_restricts and (rule.owner == "node" or self._is_for_node(rule))
        )

    def _find_opening(self, method: str, path: str) -> frozenset[int]:
        """Return the places of the rules that can open a request."""
        if method in READS or not self.own or self.built_in.needs(method, path) in _TO_READ:
            return self._places_for_node
        usual = self.built_in.first_rule(method, path)
        return frozenset(place for place in self._places_for_node if self._opens_change(self.given[place], usual))

    def _opens_change(self, rule: AccessRule, usual: AccessRule | None) -> bool:
        """Return whether a rule can open a request that changes something.

        Args:
            rule: a rule of the application.
            usual: the built-in rule of the request.
        """
        if not rule.has_role or rule.needs not in _TO_READ:
            return True
        if not rule.methods:
            return False
        return usual is None or usual.needs is not Role.ADMIN or "*" not in rule.path or self._names_change(rule, usual)

    def _names_change(self, rule: AccessRule, usual: AccessRule) -> bool:
        """Return whether a rule spells out a step that sets an administrative route apart from those for reading.

        Args:
            rule: a rule of the application with a wildcard.
            usual: the built-in rule that reserves the route for administrators.
        """
        stem = usual.path.removesuffix("/**")
        # Below `/api/cluster` or `/actuator`, much is only read. So only a further step names a change.
        is_area = "*" not in stem and (
            self.built_in.needs("GET", stem) is not Role.ADMIN
            or any(
                built_in.needs is not Role.ADMIN and built_in.path.startswith(f"{stem}/")
                for built_in in self.built_in.table
            )
        )
        first = stem.count("/") + (is_area or stem.endswith("*"))
        return any("*" not in step for step in rule.path.split("/")[first:])


class _RulesOfNode:
    """The rules that are meant for the node, which are known only when they are first read."""

    def __init__(self, rules: NodeRules) -> None:
        self._rules = rules

    def __iter__(self) -> Iterator[AccessRule]:
        return iter(self._rules.list_meant_for_node())
