"""The check of the changes that handlers and components make through the cubes of a user."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.database.errors import WriteRefusedError
from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.security.changes import Author, DataChange, check_change
from app_framework.security.cube_rules import CubeRules
from app_framework.security.errors import ForbiddenError, RestrictedChangeError, UnauthenticatedError, ViewerRouteError
from app_framework.security.protected_data import ProtectedData

if TYPE_CHECKING:
    from app_framework.olap.manager import Manager
    from app_framework.security.principal import Principal


def check_user_change(manager: Manager, principal: Principal | None, change: DataChange) -> None:
    """Refuse a change with the errors of cubes. They name no user, because users with equal rights share their cubes.

    Raises:
        WriteRefusedError: a cube rule restricts the user.
        QueryError: an access rule protects the branch.
    """
    whole = manager.unrestricted()
    protected = ProtectedData(whole.rules or CubeRules(), whole.tables_behind)
    try:
        check_change(Author(principal, is_direct=False), change, manager.access_rules, protected)
    except (RestrictedChangeError, ViewerRouteError) as error:
        raise WriteRefusedError(str(error), "FORBIDDEN") from None
    except ForbiddenError, UnauthenticatedError:
        text = f"an access rule keeps you from changing branch {change.branch!r}."
        raise QueryError.of([QueryProblem("FORBIDDEN", "branch", text)]) from None
