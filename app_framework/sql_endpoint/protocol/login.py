"""Logs in the users of the node over the PostgreSQL protocol."""

from __future__ import annotations

import base64
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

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
from app_framework.security.credentials import NO_CREDENTIALS
from app_framework.security.login_watch import LoginWatch
from app_framework.security.sessions import Sessions, admit
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.errors import WRONG_PASSWORD, SqlError
from app_framework.sql_endpoint.protocol.startup import Startup
from app_framework.sql_endpoint.statement import CheckedStatement, StatementReader
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.web.access import AccessCheck
from app_framework.web.request_middleware import MiddlewareSettings

METHOD = "SQL"
"""The value that stands for the method of a request in the audit log."""

LoginCheck = Callable[[], Awaitable[Principal]]


class CubeLogin:
    """Lets users read the cubes that they may read over HTTP.

    A token, also that of `af login`, is accepted as the password of any user.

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
        self._sessions = settings.sessions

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
        principal, check = None, None
        if self._authenticator is not None:
            authorization = Authorization(self._authenticator, self._rules)
            principal, check = await _authenticated(authorization, self._sessions, startup.user, password, source)
        name = principal.name if principal else ""
        access = AccessCheck(self._rules, principal, partial(self._audit.read, name, source, METHOD, ""))
        statements = CubeStatements(
            self._manager.get().seen_by(principal),
            access,
            name or startup.user,
            catalog=self._catalog,
            database=startup.database,
        )
        return statements if principal is None or check is None else _WatchedStatements(statements, principal, check)


@dataclass(eq=False)
class _WatchedStatements:
    """The statements of a connection that ends with the login of its user. See `WatchedReader`."""

    statements: StatementReader  # reads the statements
    principal: Principal  # the user
    check: LoginCheck  # repeats the login
    _watch: LoginWatch | None = None

    async def read(self, *arguments: Any, **options: Any) -> CheckedStatement:
        """Read a statement, see `StatementReader`."""
        return await self.statements.read(*arguments, **options)

    def watch_login(self, on_end: Callable[[], None]) -> None:
        """Call a function when the login has ended."""
        self._watch = LoginWatch(self.principal, self.check, on_end)

    def close(self) -> None:
        """Stop watching, and release what the connection holds."""
        if self._watch is not None:
            self._watch.cancel()
        self.statements.close()


async def _authenticated(
    authorization: Authorization, sessions: Sessions | None, user: str, password: str, source: str
) -> tuple[Principal, LoginCheck]:
    """Return the user, and the check that has admitted them."""

    async def check(credentials: bytes) -> Principal:
        principal = await admit(authorization, sessions, "POST", "/cubes/query", credentials)
        if principal is None:  # a session that has ended, where anyone may query over HTTP
            raise UnauthenticatedError(NO_CREDENTIALS)
        return principal

    credentials = f"Bearer {password}".encode()
    try:
        try:
            principal = await check(credentials)
        except UnauthenticatedError:
            credentials = b"Basic " + base64.b64encode(f"{user}:{password}".encode())
            principal = await check(credentials)
    except (UnauthenticatedError, ForbiddenError) as error:
        log_session("refused login", error.name, source, "sql")
        if isinstance(error, UnauthenticatedError):
            hint = "A token is accepted as the password of any user."
            raise SqlError("Wrong name or password.", WRONG_PASSWORD, hint) from None
        raise
    log_session("login", principal.name, source, "sql")
    return principal, partial(check, credentials)
