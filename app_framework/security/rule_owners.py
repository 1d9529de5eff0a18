"""The access rules for routes of the application, and those for routes of the node.

A rule such as ``/api/**`` also fits routes of the node that its author has never heard of. Unless it says whom it is
for, it can make them stricter, but it never opens those that write or administer.

>>> rules = NodeRules(AccessRules([AccessRule("/**", ANYONE)]), lambda rule: Reach.READS)
>>> rules.needs("GET", "/cubes") is ANYONE, str(rules.needs("POST", "/api/cluster/stop"))
(True, 'admin')
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from enum import IntEnum
from functools import cached_property

from app_framework.security.access_rules import ANYONE, AccessRule, AccessRules, Needs, _stricter
from app_framework.security.data_use import DataDeclarations
from app_framework.security.principal import Role
from app_framework.security.protected_data import ProtectedData

_TO_READ = (ANYONE, Role.READER)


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
        super().__init__(rules, (each for each in rules._given if each.owner != "node"))


class ExplicitRules(ApplicationRules):
    """These rules without the built-in roles, for routes that have a guard of their own."""

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a rule of the application requires, `ANYONE` without one."""
        return self._own_needs(method, path.removesuffix("\n"))


class NodeRules(_SelectedRules):
    """The rules for the routes of the node. A request has to meet all of them, and also those that can open it.

    Args:
        rules: all access rules. Those with ``for: application`` are left out.
        reach_of: returns what a rule can open. It is first called with a request, when all routes are known.
        defaults: the rules that starters bring for their routes. Those of the application override them.
        declarations: the data that these routes use.
        admin_paths: paths at and below which only a rule with their last step can admit others than administrators.
    """

    def __init__(
        self,
        rules: AccessRules,
        reach_of: Callable[[AccessRule], Reach],
        defaults: Iterable[AccessRule] = (),
        declarations: DataDeclarations | None = None,
        admin_paths: Iterable[str] = (),
    ) -> None:
        super().__init__(rules, (each for each in rules._given if each.owner != "application"), defaults)
        self._all = _SelectedRules(self, self._given)
        self._built_in = _SelectedRules(self, ())
        self._reach_of = reach_of
        self._admin_rules = {path.rpartition("/")[2]: AccessRule(f"{path}/**", Role.ADMIN) for path in admin_paths}
        self.protected = ProtectedData(rules.protected.rules, rules.protected._tables, _RulesOfNode(self), declarations)

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a request needs."""
        needs = self._all.needs(method, path)
        for step, closed in self._admin_rules.items():
            if closed.leads(method, routed := path.removesuffix("\n")):
                naming = (each for each in self._own if each.names(step) and each.leads(method, routed))
                needs = _stricter(needs, next(naming, closed).needs)
        return _stricter(needs, self._opening(method, path).needs(method, path)) if self._by_reach else needs

    def restriction(self, method: str, path: str) -> Needs:
        """Return the role that rules of the application require for the data of a request, `ANYONE` without any."""
        needs = self._all.restriction(method, path)
        return _stricter(needs, self._opening(method, path).restriction(method, path)) if self._by_reach else needs

    def missing_groups(self, groups: Collection[str], method: str, path: str) -> frozenset[str]:
        """Return the groups of which a request needs one, if its sender has none of them."""
        missing = self._all.missing_groups(groups, method, path)
        if missing or not self._by_reach:
            return missing
        return self._by_reach[Reach.EVERYTHING].missing_groups(groups, method, path)

    def _opening(self, method: str, path: str) -> AccessRules:
        """Return the rules that can open a request."""
        own = self._by_reach[Reach.EVERYTHING]
        only_reads = self._built_in.needs(method, path) in _TO_READ and own.needs(method, path) in _TO_READ
        return self._by_reach[Reach.READS] if only_reads else own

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


class _RulesOfNode:
    """The rules that can open every route of the node, which are known only when they are first read."""

    def __init__(self, rules: NodeRules) -> None:
        self._rules = rules

    def __iter__(self) -> Iterator[AccessRule]:
        return iter(self._rules._by_reach.get(Reach.EVERYTHING, self._rules)._given)
