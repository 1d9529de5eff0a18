"""Access rules: decide from method and path which role a request to a node needs.

An application's rule for a cube also protects every other route that reads this cube. Pages of the Studio, streams and
batches need the same role as the cube's own path.

>>> rules = AccessRules()
>>> str(rules.needs("GET", "/cubes")), str(rules.needs("DELETE", "/tables/orders/entries/7"))
('reader', 'writer')
>>> rules.needs("GET", "/actuator/health") is ANYONE
True
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any

from app_framework.security.access_rule import (
    ANYONE,
    READS,
    WEBSOCKET,
    AccessRule,
    Needs,
)
from app_framework.security.cube_rules import CubeRules
from app_framework.security.principal import Role
from app_framework.security.protected_data import ProtectedData

ONLY_READ_BY_POST = ("query",)
"""The paths below a database at which a POST request only reads. Readers may send it, and nodes may send it twice."""


LOGIN = (
    *(
        AccessRule(path, ANYONE)
        for path in (
            *("/login", "/login/company", "/login/callback", "/login/ended", "/login/token", "/logout"),
            *("/assets/studio.css", "/assets/studio.js", "/assets/request.js", "/assets/favicon.svg"),
        )
    ),
    AccessRule("/login/**", Role.READER),  # a reader may end own sessions, and allow programs
)
"""The rules of a node on which people log in with a page."""

_RELEASED_DEFAULTS: tuple[AccessRule, ...] = (
    AccessRule("/cubes/query", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/explain", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/query", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/explain", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/explain-change", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/drillthrough", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/prove", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/stream", Role.READER, frozenset({WEBSOCKET})),
    AccessRule("/cubes/*/rules", Role.ADMIN),
    AccessRule("/cubes/*/verify", Role.ADMIN),  # it uses two cores for a minute
    AccessRule("/mcp", Role.READER, frozenset({"POST"})),
    AccessRule("/sql", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/distribution/**", Role.READER, READS),
    AccessRule("/cubes/*/distribution/**", Role.ADMIN),
    AccessRule("/studio/cubes/*/workbook", Role.READER, frozenset({"POST"})),
    AccessRule("/studio/cubes/*/application", Role.ADMIN),  # it writes a file on the node
    AccessRule("/databases/**", Role.READER, READS),
    *(AccessRule(f"/databases/*/{path}", Role.READER, frozenset({"POST"})) for path in ONLY_READ_BY_POST),
    AccessRule("/databases", Role.ADMIN),
    AccessRule("/databases/*", Role.ADMIN),
    AccessRule("/databases/*/nodes/**", Role.ADMIN),
    AccessRule("/databases/*/settings/**", Role.ADMIN),
    AccessRule("/databases/*/tasks/**", Role.ADMIN),  # they send documents to other systems
    AccessRule("/tables", Role.READER, READS),
    AccessRule("/tables", Role.ADMIN),
    AccessRule("/tables/*", Role.READER, READS),
    AccessRule("/tables/*", Role.ADMIN),
    AccessRule("/backups/**", Role.ADMIN),
    AccessRule("/api/cluster/peer/**", ANYONE),  # nodes authenticate each other with a proof of the cluster's secret
    AccessRule("/api/cluster/**", Role.READER, READS),
    AccessRule("/api/cluster/**", Role.ADMIN),
)
"""The roles that 0.3 gave to these paths, whoever served them. Routes of applications and callers of `AccessRules()`
rely on them, so the list never changes. A feature declares its rules in its `Routes`, and these take precedence."""


def actuator_rules(base_path: str, ids: Iterable[str], probes: Iterable[str] = ()) -> tuple[AccessRule, ...]:
    """Return the rules of the actuator: health needs no authentication, info a reader, everything else an admin.

    Args:
        base_path: the base path, such as ``/actuator``; empty if the endpoints are at the root.
        ids: the ids of all endpoints.
        probes: additional paths of the health endpoint, such as ``/livez``.
    """
    other = (
        [AccessRule(f"{base_path}/**", Role.ADMIN)]
        if base_path
        else [AccessRule(f"/{id_}/**", Role.ADMIN) for id_ in ids]
    )
    return (
        AccessRule(f"{base_path}/health/**", ANYONE, READS),
        *(AccessRule(path, ANYONE, READS) for path in probes),
        AccessRule(f"{base_path}/info", Role.READER, READS),
        *other,
    )


_CUBE = re.compile(r"/(?P<studio>studio/)?cubes/(?P<cube>[^/]+)(?:/(?P<step>[^/]*).*)?\Z", re.DOTALL)
_STORE = re.compile(r"/(?:studio/)?(?P<kind>databases|tables)/(?P<name>[^/]+)(?:/(?P<rest>.*))?\Z", re.DOTALL)
_CONTENT = {"databases": "docs", "tables": "entries"}
"""The step of the path that leads to single documents or entries."""
_READ = frozenset({"GET"})
_READ_BY_POST = frozenset({"subscriptions", "conflicts", "operations", "streams", "cas", "restore"})
"""The steps of the paths at which a POST request returns documents or entries, and may also write them."""
VIEWS_DATABASE = "Studio"
"""The document database with the named views of the Studio, whose filters contain members of all cubes."""
_CONTENT_DEPTH = len(["", "databases", "*", "docs", "**"]) - 1
_WRITES = frozenset({"DELETE", "PATCH", "POST", "PUT"})
_NUMBERS = frozenset({"query", "stream", "drillthrough", "explain-change", "period", "prove", "verify"})
"""The last steps of the routes that return values or rows of a cube."""


class AccessRules:
    """All access rules of one node. The first rule that applies to a request decides.

    If none applies, a request needs a reader if its method only reads, otherwise a writer. A WebSocket can change data,
    so it needs a writer too.

    A route that reads a cube needs at least the role that the application's rules require for the cube's own path. A
    query cube returns rows of data cubes, so it also needs the roles that they need, unless a rule names the query cube
    itself.

    A route that reads or writes any documents of a database, such as a query, needs every role that the application's
    rules require for documents of this database. So does a cube over its documents. The same holds for the entries of a
    keyed table.

    Args:
        own: the rules of the application, which override the built-in ones.
        actuator: the rules of the actuator.
        parts: returns the names of the data cubes that a query cube reads.
        databases: returns the names of the document databases whose documents a cube reads.
        tables: returns the names of the keyed tables whose entries a cube reads.
        restricted: the names of the cubes of which some users may read only a part, or nothing. Their documents and
            entries need an administrator, unless a rule of the application names the database or the keyed table.
        protected: keeps users whom cube rules restrict from the other data behind cubes.
    """

    def __init__(
        self,
        own: Iterable[AccessRule] = (),
        actuator: Iterable[AccessRule] | None = None,
        parts: Callable[[str], Collection[str]] = lambda cube: (),
        databases: Callable[[str], Collection[str]] = lambda cube: (),
        tables: Callable[[str], Collection[str]] = lambda cube: (),
        restricted: Collection[str] = (),
        protected: ProtectedData | None = None,
    ) -> None:
        self.protected = protected or ProtectedData(CubeRules(), lambda cube: ())
        self.given = tuple(own)
        self.own = tuple(rule for rule in self.given if rule.has_role)
        self.restricted = restricted
        self.parts = parts
        self.databases = databases
        self.tables = tables
        self.actuator = actuator_rules("/actuator", ()) if actuator is None else tuple(actuator)
        self.table = (*self.own, *self.actuator, *_RELEASED_DEFAULTS)

    @cached_property
    def _by_first(self) -> dict[str | None, list[AccessRule]]:
        """The rules that may apply to a path, by its first step. None stands for all other paths."""
        found: dict[str | None, list[AccessRule]] = {None: []}
        for rule in self.table:
            first = rule.first_step
            rule_lists = found.values() if first is None else (found.setdefault(first, list(found[None])),)
            for rules in rule_lists:
                rules.append(rule)
        return found

    def with_actuator(self, rules: Iterable[AccessRule]) -> AccessRules:
        """Return the same rules with other ones for the actuator."""
        return self._with(actuator=rules)

    def with_parts(self, parts: Callable[[str], Collection[str]]) -> AccessRules:
        """Return the same rules for a node whose query cubes read other cubes."""
        return self._with(parts=parts)

    def with_databases(self, databases: Callable[[str], Collection[str]]) -> AccessRules:
        """Return the same rules for a node whose cubes read documents."""
        return self._with(databases=databases)

    def with_tables(self, tables: Callable[[str], Collection[str]]) -> AccessRules:
        """Return the same rules for a node whose cubes read keyed tables."""
        return self._with(tables=tables)

    def with_cube_rules(self, rules: CubeRules, tables: Callable[[str], Collection[str]]) -> AccessRules:
        """Return the same rules for a node with cube rules. `tables` returns the analytic tables behind a cube."""
        restricted = {*self.restricted, *filter(rules.restricts, rules.by_cube)}
        return self._with(restricted=restricted, protected=ProtectedData(rules, tables, self.given))

    def _with(self, **changes: Any) -> AccessRules:
        current = {"parts": self.parts, "databases": self.databases, "tables": self.tables}
        others = {"actuator": self.actuator, "restricted": self.restricted, "protected": self.protected}
        return AccessRules(self.given, **{**current, **others, **changes})

    def needs(self, method: str, path: str) -> Needs:
        """Return the role that a request needs.

        Args:
            method: the method in capitals; `WEBSOCKET` for a WebSocket.
            path: the decoded path, or the template of a route: ``/cubes/{cube}/query``.
        """
        path = path.removesuffix("\n")  # a router ignores it
        rule = self.first_rule(method, path)
        needs: Needs
        if rule:
            needs = rule.needs
        elif method in READS:
            needs = Role.READER
        else:
            needs = Role.WRITER
        return choose_stricter(needs, self.restriction(method, path)) if self.own or self.restricted else needs

    def first_rule(self, method: str, path: str) -> AccessRule | None:
        """Return the first of all rules that matches a request."""
        return _find_first(self._by_first.get(path[1:].partition("/")[0], self._by_first[None]), method, path)

    def missing_groups(self, groups: Collection[str], method: str, path: str) -> frozenset[str]:
        """Return the groups of which a request needs one, if its sender has none of them.

        Groups are required for the same paths as the role of a rule would be, such as all routes that read a cube.
        """
        for wanted in self.list_groups(method, path):
            if wanted.isdisjoint(groups):
                return wanted
        return frozenset()

    def list_groups(self, method: str, path: str) -> tuple[frozenset[str], ...]:
        """Return the sets of groups that a request needs. Its sender must be in one group of each set."""
        rules = self._list_deciding(self.given, method, path.removesuffix("\n"))
        return tuple(rule.groups for rule in rules if rule and rule.groups)

    def restriction(self, method: str, path: str) -> Needs:
        """Return the role that rules of the application require for the data of a request, `ANYONE` without any."""
        if self.restricted and (within := _STORE.match(path)):
            rule = self.own_rule(method, path)
            is_opened = rule is not None and rule.names(within["name"])  # not by `/**`
            if not is_opened and self._feeds_restricted(within["kind"], within["name"]):
                return Role.ADMIN
        needs: Needs = ANYONE
        for rule in filter(None, self._list_deciding(self.own, method, path)):
            needs = choose_stricter(needs, rule.needs)
        return needs

    def _list_deciding(self, rules: Sequence[AccessRule], method: str, path: str) -> Iterator[AccessRule | None]:
        """Yield the rule for a request, and those for the data behind it. None stands for data without a rule."""
        if not rules:
            return
        if found := _CUBE.match(path):
            cube = found["cube"]
            if found["studio"] or found["step"] in _NUMBERS:
                yield _find_first(rules, method, path)
            if found["step"] in _NUMBERS:
                method = "POST"
                path = f"/cubes/{cube}/query"
            elif found["studio"]:
                method = "GET"
                path = f"/cubes/{cube}"
            yield from self._list_for_cube(rules, cube, method, path)
            return
        yield _find_first(rules, method, path)
        if within := _STORE.match(path):
            # A page of the Studio shows what the path without /studio returns.
            if path.startswith("/studio"):
                yield _find_first(rules, method, path.removeprefix("/studio"))
            step, _, item = (within["rest"] or "").partition("/")
            if step != _CONTENT[within["kind"]] or not item:
                methods = _READ if method in READS or within["rest"] in ONLY_READ_BY_POST else _WRITES
                if step in _READ_BY_POST:
                    methods = _READ | methods
                yield from _list_for_content(rules, within["kind"], within["name"], methods)

    def _list_for_cube(
        self, rules: Sequence[AccessRule], cube: str, method: str, path: str
    ) -> Iterator[AccessRule | None]:
        rule = _find_first(rules, method, path)
        parts = self.parts(cube)
        yield rule
        if rule is None or not rule.names(cube):
            for part in parts:
                yield _find_first(rules, method, path.replace(f"/cubes/{cube}", f"/cubes/{part}", 1))
        for name in (cube, *parts):
            for database in self.databases(name):
                yield from _list_for_content(rules, "databases", database, _READ)
            for table in self.tables(name):
                yield from _list_for_content(rules, "tables", table, _READ)

    def _feeds_restricted(self, kind: str, name: str) -> bool:
        """Return whether a database or keyed table has rows of a cube of which users may read only a part."""
        if self.restricted and (kind, name) == ("databases", VIEWS_DATABASE):
            return True
        read = self.databases if kind == "databases" else self.tables
        return any(name in read(cube) for cube in self.restricted)

    def own_rule(self, method: str, path: str) -> AccessRule | None:
        """Return the first rule of the application that matches a request."""
        return _find_first(self.own, method, path)

    def _own_needs(self, method: str, path: str) -> Needs:
        rule = self.own_rule(method, path)
        return rule.needs if rule else ANYONE

    def __repr__(self) -> str:
        return f"<AccessRules {len(self.table)} rules>"


def _find_first(rules: Iterable[AccessRule], method: str, path: str) -> AccessRule | None:
    for rule in rules:
        if path.startswith(rule.prefix) and rule.leads(method, path):
            return rule
    return None


def _list_for_content(
    rules: Iterable[AccessRule], kind: str, name: str, methods: frozenset[str]
) -> Iterator[AccessRule]:
    """Yield the rules for any document of a database, or entry of a table."""
    for rule in rules:
        if (not rule.methods or rule.methods & methods) and rule.is_within(kind, name, _CONTENT[kind]):
            yield rule
            holds_for_all = rule.path.endswith("/**") and rule.path.count("/") <= _CONTENT_DEPTH
            if holds_for_all and (not rule.methods or rule.methods >= methods):
                return  # later rules apply to none of them


def choose_stricter(one: Needs, other: Needs) -> Needs:
    """Return the stricter of two requirements."""
    if one is ANYONE or other is ANYONE:
        return other if one is ANYONE else one
    return max(one, other, key=list(Role).index)


def is_lower(one: Needs, other: Needs) -> bool:
    """Return whether a requirement is less strict than another one."""
    return one is not other and choose_stricter(one, other) is other
