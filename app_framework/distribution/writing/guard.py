"""The check of a forwarded write on the node that has the table."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from app_framework.security.cube_rules import CubeRules
from app_framework.security.errors import RestrictedDataError
from app_framework.security.principal import Principal, Role


@dataclass(frozen=True, slots=True)
class TableRoutes:
    """A component of nodes with a web server, which knows the rights that the routes of tables need."""

    # refuses a user, or somebody without a login, who may not use a path and change a branch with a method
    check: Callable[[Principal | None, str, str, str], None]


@dataclass(frozen=True, slots=True)
class WriteGuard:
    """Applies the rules of this node to a user whom another node has logged in."""

    rules: CubeRules
    find_routes: Callable[[], TableRoutes | None] = lambda: None

    def check(self, principal: Principal | None, path: str, branch: str, method: str = "POST") -> None:
        """Refuse a write that the route at a path would refuse. Without routes, only cube rules apply."""
        if (routes := self.find_routes()) is not None:
            routes.check(principal, path, branch, method)
        elif self.rules.restricting(principal) and not (principal and principal.may(Role.ADMIN)):
            raise RestrictedDataError(principal.name if principal else "", f"{method} {path}")
