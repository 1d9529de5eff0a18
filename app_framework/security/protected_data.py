"""Refusal of direct access to the data behind cubes for users whom a cube rule restricts.

A user who can change a table can also read it: she moves the rows of others into her own region, or counts the rows
that a delete finds. So such a user reaches the data only through the cube.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from app_framework.security.access_rule import AccessRule
from app_framework.security.credentials import NO_CREDENTIALS
from app_framework.security.cube_rules import CubeRules
from app_framework.security.data_use import DataDeclarations, DataUse
from app_framework.security.errors import RestrictedDataError, UnauthenticatedError
from app_framework.security.principal import Principal, Role

_SHARED_STEPS = frozenset({"", "cubes", "databases", "studio"})
"""The steps that administrative routes share with others, so that a rule with them is not meant for these routes."""


class ProtectedData:
    """Decides whether a user may reach data by another way than a cube.

    Administrators may, because backups give them all data anyway. Documents and entries of keyed tables can have more
    than their cube shows, so `AccessRules` requires an administrator for them from everybody.

    Args:
        rules: the cube rules.
        tables: returns the names of the tables behind a cube.
        exceptions: the access rules of the application. One that names a table or a route opens it.
        declarations: the data that each route uses.
    """

    def __init__(
        self,
        rules: CubeRules,
        tables: Callable[[str], Collection[str]],
        exceptions: Iterable[AccessRule] = (),
        declarations: DataDeclarations | None = None,
    ) -> None:
        self.declarations = declarations or DataDeclarations()
        self.rules = rules
        self.find_tables = tables
        self._exceptions = exceptions

    def restricting_cubes(self, principal: Principal | None) -> Collection[str]:
        """Return the cubes whose data a user may reach only through the cube, or not at all."""
        return () if principal is not None and principal.may(Role.ADMIN) else self.rules.restricting(principal)

    def check(self, principal: Principal | None, method: str, path: str) -> None:
        """Refuse a request whose declared data is behind a cube that restricts its sender.

        Raises:
            UnauthenticatedError: nobody is logged in.
            RestrictedDataError: a rule restricts the sender.
        """
        if not self.allows(principal, method, path):
            raise build_refusal(principal, method, path)

    def check_endpoint(self, principal: Principal | None, method: str, path: str, endpoint: str | None) -> None:
        """Refuse a request to an actuator endpoint that describes all data. Without its id, no rule opens it."""
        if self.restricting_cubes(principal) and not (endpoint and self._is_opened(method, path, {endpoint})):
            raise build_refusal(principal, method, path)

    def allows(self, principal: Principal | None, method: str, path: str) -> bool:
        """Return whether `check` accepts a request."""
        cubes = self.restricting_cubes(principal)
        route = self.declarations.find_route(method, path) if cubes else None
        if route is None:
            return True
        if route.use is DataUse.CHANGES_TABLE:
            return self.allows_table(principal, path, route.name)
        if route.use is DataUse.CHANGES_BRANCHES:
            return self.allows_branches(principal, method, path)
        if route.use in (DataUse.READS_EVERYTHING, DataUse.CHANGES_EVERYTHING):
            return self._is_opened(method, path, {*route.template.split("/")} - _SHARED_STEPS)
        return True

    def allows_table(self, principal: Principal | None, path: str, table: str, cube: str = "") -> bool:
        """Return whether a user may change a table, by the path of its route, and perhaps through a cube."""
        is_behind = any(name == cube or table in self.find_tables(name) for name in self.restricting_cubes(principal))
        # For writes, a rule with only a role opens nothing: it is written to demand more, not to allow more.
        return not is_behind or self._is_opened("POST", path, {table}, principal.groups if principal else ())

    def allows_branches(self, principal: Principal | None, method: str, path: str) -> bool:
        """Return whether a user may create, delete or apply a branch, which has all tables."""
        has_tables = any(map(self.find_tables, self.restricting_cubes(principal)))
        return not has_tables or self._is_opened(method, path, {"branches"}, principal.groups if principal else ())

    def _is_opened(self, method: str, path: str, steps: Collection[str], groups: Collection[str] | None = None) -> bool:
        """Return whether an access rule for a request names one of some steps, and one of some groups if given."""
        return any(
            rule.leads(method, path)
            and any(map(rule.names, steps))
            and (groups is None or not rule.groups.isdisjoint(groups))
            for rule in self._exceptions
        )


def build_refusal(principal: Principal | None, method: str, path: str) -> Exception:
    """Return the error for a request of a user whom a cube rule restricts."""
    if principal is None:
        return UnauthenticatedError(NO_CREDENTIALS)
    return RestrictedDataError(principal.name, f"{method} {path}")
