"""`requires`: a route, router or application that is only for some groups of users.

    @router.post("/articles", dependencies=[requires("editor")])
    def publish(article: Article) -> None: ...

The request middleware checks the groups in place of the built-in role, before the body is read. The dependency checks
them again, for requests that middleware of the application has led to another route.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from app_framework.security import Principal, UnauthenticatedError
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.credentials import NO_CREDENTIALS
from app_framework.security.errors import MissingGroupError
from app_framework.web.scope_keys import REQUEST_CONTEXT

if TYPE_CHECKING:
    from fastapi.dependencies.models import Dependant
    from starlette.requests import HTTPConnection


def requires(*groups: str) -> Any:
    """Return a dependency that admits only users in one of some groups, or without groups all who are logged in.

    On a route of the application it replaces the built-in role, such as `writer` for POST. Access rules still apply.
    As a parameter, ``user: Annotated[Principal, requires("editor")]``, it gives the user.

    Raises:
        TypeError: if a group is not a name.
    """
    from fastapi import Depends

    for group in groups:
        if not isinstance(group, str) or not group:
            raise TypeError(f'requires() takes the names of groups, as in requires("editor", "owner"), not {group!r}')
    return Depends(GroupGuard(frozenset(groups)))


class GroupGuard:
    """The dependency that `requires` returns.

    Args:
        groups: the groups of which the user needs one; empty if a login is enough.
    """

    def __init__(self, groups: frozenset[str]) -> None:
        from starlette.requests import HTTPConnection

        self.groups = groups
        # FastAPI cannot resolve the annotations of `__call__`, whose types are not imported when the module is.
        kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
        self.__signature__ = inspect.Signature([inspect.Parameter("connection", kind, annotation=HTTPConnection)])

    async def __call__(self, connection: HTTPConnection) -> Principal:
        """Return the sender of a request. Without a node around the application, nobody is logged in."""
        scope = connection.scope
        principal = scope[REQUEST_CONTEXT].principal if REQUEST_CONTEXT in scope else None
        return self.check(principal, f"{scope.get('method', WEBSOCKET)} {scope['path']}")

    def check(self, principal: Principal | None, endpoint: str) -> Principal:
        """Return a user who may pass.

        Raises:
            UnauthenticatedError: if nobody is logged in.
            MissingGroupError: if the user is in none of the groups.
        """
        if principal is None:
            raise UnauthenticatedError(NO_CREDENTIALS)
        if self.groups and self.groups.isdisjoint(principal.groups):
            raise MissingGroupError(principal.name, self.groups, endpoint)
        return principal

    def __repr__(self) -> str:
        return f"requires({', '.join(map(repr, sorted(self.groups)))})"


def guards_of(dependant: Dependant) -> Iterator[GroupGuard]:
    """Yield the guards among the dependencies of a handler, at any depth."""
    for dependency in dependant.dependencies:
        if isinstance(dependency.call, GroupGuard):
            yield dependency.call
        yield from guards_of(dependency)
