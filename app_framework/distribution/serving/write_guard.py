"""The check of a forwarded write on the node that has the table."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING, cast

from app_framework.security.changes import DataChange, check_change
from app_framework.security.closed_tables import ClosedTables
from app_framework.security.cube_rules import CubeRules
from app_framework.security.protected_data import ProtectedData

if TYPE_CHECKING:
    from app_framework.distribution.protocol.table_write import Caller
    from app_framework.security.access_rules import AccessRules

_ALL_TABLES = cast("Collection[str]", ClosedTables(by_default=True))


@dataclass(frozen=True, slots=True)
class TableRoutes:
    """A component of nodes with a web server, which knows the rights that the routes of tables need."""

    find_rules: Callable[[], AccessRules | None]  # returns None if nobody has to log in


@dataclass(frozen=True, slots=True)
class WriteGuard:
    """Applies the rules of this node to a user whom another node has logged in."""

    rules: CubeRules
    find_routes: Callable[[], TableRoutes | None] = lambda: None

    def check(self, caller: Caller | None, change: DataChange) -> None:
        """Refuse a change that its caller may not make. Without a caller, it is the application's own work."""
        if caller is None:
            return
        routes = self.find_routes()
        if routes is None:  # only the web server traces the tables behind cubes
            check_change(caller.author, change, None, ProtectedData(self.rules, lambda cube: _ALL_TABLES))
        elif (rules := routes.find_rules()) is not None:
            check_change(caller.author, change, rules, rules.protected)
