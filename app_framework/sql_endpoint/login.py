"""Logs in the users of the node over the PostgreSQL protocol."""

from __future__ import annotations

import base64
from functools import partial

from app_framework.boot import Lazy
from app_framework.olap import Manager
from app_framework.security import (
    Authenticator,
    Authorization,
    ForbiddenError,
    Principal,
    UnauthenticatedError,
)
from app_framework.security.audit import log_session
from app_framework.sql_endpoint.catalog import SqlCatalog
from app_framework.sql_endpoint.cube_statements import CubeStatements
from app_framework.sql_endpoint.errors import WRONG_PASSWORD, SqlError
from app_framework.sql_endpoint.startup import Startup
from app_framework.sql_endpoint.statement import StatementReader
from app_framework.web.access import AccessCheck
from app_framework.web.request_middleware import MiddlewareSettings

METHOD = "SQL"
"""The value that stands for the method of a request in the audit log."""


class CubeLogin:
    """Lets users read the cubes that they may read over HTTP.

    A token is accepted as the password of any user.

    Args:
        manager: finds the cubes.
        catalog: answers what tools ask beside cubes.
        authenticator: knows the users and tokens; None if nobody has to log in.
        settings: those of the web server, whose access rules and audit log hold here, too.
    """

    def __init__(
        self,
        manager: Lazy[Manager],
        catalog: SqlCatalog,
        authenticator: Authenticator | None,
        settings: MiddlewareSettings,
    ) -> None:
        self._manager = manager
        self._catalog = catalog
        self._authenticator = authenticator
        self._rules = settings.access_rules
        self._audit = settings.audit

    @property
    def needs_password(self) -> bool:
        """Whether users have passwords."""
        return self._authenticator is not None

    async def reader(self, startup: Startup, password: str, source: str) -> StatementReader:
        """Return the reader of statements with the rights of a user. See `Login`.

        Raises:
            SqlError: the name or the password is wrong.
            ForbiddenError: the user may not read cubes.
            TooManyAttemptsError: too many passwords are waiting to be checked.
        """
        principal = None
        if self._authenticator is not None:
            authorization = Authorization(self._authenticator, self._rules)
            principal = await _authenticated(authorization, startup.user, password, source)
        name = principal.name if principal else ""
        access = AccessCheck(self._rules, principal, partial(self._audit.read, name, source, METHOD, ""))
        return CubeStatements(
            self._manager.get().seen_by(principal),
            access,
            name or startup.user,
            catalog=self._catalog,
            database=startup.database,
        )


async def _authenticated(authorization: Authorization, user: str, password: str, source: str) -> Principal:
    token = f"Bearer {password}".encode()
    basic = b"Basic " + base64.b64encode(f"{user}:{password}".encode())
    try:
        try:
            principal = await authorization.admit("POST", "/cubes/query", token)
        except UnauthenticatedError:
            principal = await authorization.admit("POST", "/cubes/query", basic)
    except (UnauthenticatedError, ForbiddenError) as error:
        log_session("refused login", error.name, source, "sql")
        if isinstance(error, UnauthenticatedError):
            hint = "A token is accepted as the password of any user."
            raise SqlError("Wrong name or password.", WRONG_PASSWORD, hint) from None
        raise
    assert principal is not None, "credentials were given"
    log_session("login", principal.name, source, "sql")
    return principal
