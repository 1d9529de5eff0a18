"""The access rules for routes of the application, and those for routes of the node.

A rule such as ``/api/**`` also fits routes of the node that its author has never heard of. Unless it says whom it is
for, it can make them stricter, but it never opens those that write or administer. A wildcard for readers or for
anyone opens an administrative change only if its path names it.

>>> rules = NodeRules(AccessRules([AccessRule("/**", ANYONE)]), lambda rule: Reach.READS)
>>> rules.needs("GET", "/cubes") is ANYONE, str(rules.needs("POST", "/api/cluster/stop"))
(True, 'admin')
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from functools import cached_property, lru_cache
from typing import NamedTuple

from app_framework.security.access_rules import ANYONE, READS, AccessRule, AccessRules, Needs, _stricter
from app_framework.security.data_use import DataDeclarations
from app_framework.security.principal import Role
from app_framework.security.protected_data import ProtectedData

_TO_READ = (ANYONE, Role.READER)
REQUIREMENTS_CACHED = 4_096
"""The number of requests, by method and path, whose requirements are remembered."""
REMEMBERED_PATH_MAX = 512


class Reach(IntEnum):
    """The routes of the node that a rule can open."""

    NOTHING = 0
    READS = 1
    EVERYTHING = 2


class _SelectedRules(AccessRules):
    """Some of the access rules of a node, with what these know about the sources of cubes."""

    def __init__(self, rules: AccessRules, own: Iterable[AccessRule], defaults: Iterable[AccessRule] = ()) -> None:
        built_in = (*rules._actuator, *defaults)
        super().__init__(own, built_in, rules._parts, rules._databases, rules._tables, rules._restricted)


class ApplicationRules(_SelectedRules):
    """The rules for the routes of the application: all but those with ``for: node``."""

    def __init__(self, rules: AccessRules) -> None:
        super().__init__(rules, (rule for rule in rules._given if rule.owner != "node"))


class ExplicitRules(ApplicationRules):
    """These rules without the built-in roles, for routes that have a guard of their own."""

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a rule of the application requires, `ANYONE` without one."""
        return self._own_needs(method, path.removesuffix("\n"))


class _Requirements(NamedTuple):
    """The results of `needs`, `restriction` and `_list_groups` for one request."""

    needs: Needs
    restriction: Needs
    groups: tuple[frozenset[str], ...]


class NodeRules(_SelectedRules):
    """The rules for the routes of the node. A request has to meet all of them, and also those that can open it.

    Args:
        rules: all access rules. Those with ``for: application`` are left out.
        reach_of: returns what a rule can open. It is first called with a request, when all routes are known.
        defaults: the rules that starters bring for their routes. Those of the application override them.
        declarations: the data that these routes use.
        admin_paths: paths at and below which only a rule with their last step can admit others than administrators.
        read_version: returns a key that changes with the sources of the cubes.
    """

    def __init__(
        self,
        rules: AccessRules,
        reach_of: Callable[[AccessRule], Reach],
        defaults: Iterable[AccessRule] = (),
        declarations: DataDeclarations | None = None,
        admin_paths: Iterable[str] = (),
        read_version: Callable[[], object] = lambda: None,
    ) -> None:
        super().__init__(rules, (rule for rule in rules._given if rule.owner != "application"), defaults)
        self._all = _SelectedRules(self, self._given)
        self._built_in = _SelectedRules(self, ())
        self._reach_of = reach_of
        self._read_version = read_version if self._given or self._restricted else lambda: None
        self._decide_once = lru_cache(REQUIREMENTS_CACHED)(self._decide)
        self._admin_rules = {path.rpartition("/")[2]: AccessRule(f"{path}/**", Role.ADMIN) for path in admin_paths}
        protected = rules.protected
        self.protected = ProtectedData(protected.rules, protected.find_tables, _RulesOfNode(self), declarations)

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a request needs."""
        return self._look_up(method, path).needs

    def restriction(self, method: str, path: str) -> Needs:
        """Return the role that rules of the application require for the data of a request, `ANYONE` without any."""
        return self._look_up(method, path).restriction

    def _list_groups(self, method: str, path: str) -> tuple[frozenset[str], ...]:
        return self._look_up(method, path).groups if self._given else ()

    def list_opened_writes(self, rule: AccessRule, others: Iterable[tuple[str, str]] = ()) -> Iterator[tuple[str, str]]:
        """Yield method and path of each change that a wildcard gives to readers or to anyone.

        Args:
            rule: the rule.
            others: the routes that have no declaration of their data.
        """
        if rule._is_for_reading:
            for method, template in (*self.protected.declarations.routes, *others):
                path = _fill_in(template, rule)
                if method not in READS and rule.leads(method, path) and self._own_rule(method, path) is rule:
                    usual = self._built_in._first_rule(method, path)
                    if (usual is None or usual.needs not in _TO_READ) and self.needs(method, path) in _TO_READ:
                        yield method, path

    def _look_up(self, method: str, path: str) -> _Requirements:
        decide = self._decide_once if len(path) <= REMEMBERED_PATH_MAX else self._decide
        return decide(method, path.removesuffix("\n"), self._read_version())  # a router ignores the line break

    def _decide(self, method: str, path: str, version: object) -> _Requirements:
        needs = self._all.needs(method, path)
        restriction = self._all.restriction(method, path)
        groups = self._all._list_groups(method, path)
        for step, closed in self._admin_rules.items():
            if closed.leads(method, path):
                naming = (rule for rule in self._own if rule.names(step) and rule.leads(method, path))
                needs = _stricter(needs, next(naming, closed).needs)
        opening = self._select_for_changes(method, path)
        if opening is not self._all:
            groups += opening._list_groups(method, path)
            if self._built_in.needs(method, path) in _TO_READ and opening.needs(method, path) in _TO_READ:
                opening = self._by_reach[Reach.READS]
            needs = _stricter(needs, opening.needs(method, path))
            restriction = _stricter(restriction, opening.restriction(method, path))
        return _Requirements(needs, restriction, groups)

    def _select_for_changes(self, method: str, path: str) -> AccessRules:
        """Return the rules that can open a request if it does more than read."""
        rules = self._by_reach.get(Reach.EVERYTHING, self._all)
        usual = self._built_in._first_rule(method, path) if method not in READS and self._own else None
        if usual is None or usual.needs is not Role.ADMIN:
            return rules
        wildcards = (rule for rule in rules._own if rule._is_for_reading and rule.leads(method, path))
        too_wide = [wildcard for wildcard in wildcards if not self._names_change(wildcard, usual)]
        return _SelectedRules(self, (rule for rule in rules._given if rule not in too_wide)) if too_wide else rules

    def _names_change(self, rule: AccessRule, usual: AccessRule) -> bool:
        """Return whether a rule spells out a step that sets an administrative route apart from those for reading.

        Args:
            rule: a rule of the application with a wildcard.
            usual: the built-in rule that reserves the route for administrators.
        """
        if rule.methods and rule.path == usual.path and not rule.path.endswith("/**"):  # DELETE of `/databases/*`
            return True
        stem = usual.path.removesuffix("/**")
        # Below `/api/cluster` or `/actuator`, much is only read. So only a further step names a change.
        is_area = "*" not in stem and (
            self._built_in.needs("GET", stem) is not Role.ADMIN
            or any(
                built_in.needs is not Role.ADMIN and built_in.path.startswith(f"{stem}/")
                for built_in in self._built_in.table
            )
        )
        first = stem.count("/") + (is_area or stem.endswith("*"))
        return any("*" not in step for step in rule.path.split("/")[first:])

    @cached_property
    def _by_reach(self) -> dict[Reach, AccessRules]:
        """The rules with at least some reach; empty if all of them can open everything."""
        reaches = [(rule, self._reach_of(rule)) for rule in self._given]
        if all(reach is Reach.EVERYTHING for _, reach in reaches):
            return {}
        return {
            least: _SelectedRules(self, (rule for rule, reach in reaches if reach >= least))
            for least in (Reach.READS, Reach.EVERYTHING)
        }


def _fill_in(template: str, rule: AccessRule) -> str:
    """Return the path of a route with the names that a rule has in the place of its parameters.

    >>> _fill_in("/databases/{database}/docs/{id:path}", AccessRule("/databases/Shop/docs/news/**", ANYONE))
    '/databases/Shop/docs/news'
    """
    steps = template.split("/")
    named = rule.path.removesuffix("/**").split("/")
    for place, name in enumerate(named[: len(steps)]):
        if steps[place].endswith(":path}"):
            steps[place] = "/".join(named[place:])
        elif steps[place].startswith("{") and name != "*":
            steps[place] = name
    return "/".join(steps).replace(":path}", "}")


class _RulesOfNode:
    """The rules that can open every route of the node, which are known only when they are first read."""

    def __init__(self, rules: NodeRules) -> None:
        self._rules = rules

    def __iter__(self) -> Iterator[AccessRule]:
        return iter(self._rules._by_reach.get(Reach.EVERYTHING, self._rules)._given)
