"""Logs in the users of the node over the PostgreSQL protocol."""

from __future__ import annotations

import base64
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from app_framework._internal.current_user import CURRENT_USER
from app_framework.boot import Lazy
from app_framework.olap import Manager
from app_framework.security import Authenticator, Authorization, ForbiddenError, Principal, UnauthenticatedError
from app_framework.security.audit import log_session
from app_framework.security.credentials import NO_CREDENTIALS, Credentials
from app_framework.security.login_watch import LoginWatch
from app_framework.security.sessions import admit
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.errors import WRONG_PASSWORD, SqlError
from app_framework.sql_endpoint.properties import AuthenticationMethod
from app_framework.sql_endpoint.protocol.password_exchange import PasswordExchange
from app_framework.sql_endpoint.protocol.startup import Startup
from app_framework.sql_endpoint.statement import CheckedStatement, StatementReader
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.web.access import AccessCheck
from app_framework.web.serving.request_middleware import MiddlewareSettings

METHOD = "SQL"
"""The value that stands for the method of a request in the audit log."""

_NEEDED = ("POST", "/cubes/query")
"""The request over HTTP that a user must be allowed to send."""

LoginCheck = Callable[[], Awaitable[Principal]]


class CubeLogin:
    """Lets users read the cubes that they may read over HTTP.

    A token, also that of `af login`, is accepted as the password of any user.

    Args:
        manager: finds the cubes.
        catalog: answers what tools ask beside cubes.
        authenticator: knows the users and tokens; None if nobody has to log in.
        settings: those of the web server, whose access rules and audit log hold here, too.
        method: whether clients use SCRAM or send their passwords.
    """

    def __init__(
        self,
        manager: Lazy[Manager],
        catalog: SqlCatalog,
        authenticator: Authenticator | None,
        settings: MiddlewareSettings,
        method: AuthenticationMethod = "auto",
    ) -> None:
        self._manager = manager
        self._catalog = catalog
        self._authenticator = authenticator
        self._rules = settings.access_rules
        self._audit = settings.audit
        self._sessions = settings.sessions
        self._method = method
        # The authenticator of an application, even a subclass, has to see each password.
        self._credentials = authenticator if type(authenticator) is Credentials and method != "password" else None

    async def reader(self, startup: Startup, client: PasswordExchange) -> StatementReader:
        """Return the reader of statements with the rights of a user. See `Login`.

        Raises:
            SqlError: the name or the password is wrong.
            ForbiddenError: the user may not read cubes.
            TooManyAttemptsError: too many passwords are waiting to be checked.
        """
        principal = None
        check = None
        source = client.source
        if self._authenticator is not None:
            authorization = Authorization(self._authenticator, self._rules)
            principal, check = await self._authenticate(authorization, startup.user, client)
        CURRENT_USER.set(principal)  # for the task of the connection, which has the context of the start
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

    async def _authenticate(
        self, authorization: Authorization, user: str, client: PasswordExchange
    ) -> tuple[Principal, LoginCheck]:
        """Return the user, and the check that has admitted them."""
        try:
            if self._credentials is not None and (self._method != "auto" or self._credentials.offers_scram(user)):
                found = await self._check_proof(authorization, self._credentials, user, client)
            elif self._method == "scram-sha-256":
                hint = "Set sql-endpoint.authentication to auto."
                raise SqlError("SCRAM cannot check the logins of this node.", "28000", hint)
            else:
                found = await self._check_password(authorization, user, await client.ask_for_password())
        except (UnauthenticatedError, ForbiddenError) as error:
            log_session("refused login", error.name, client.source, "sql", tenant=error.tenant)
            if isinstance(error, UnauthenticatedError):
                hint = "A token is accepted as the password of any user."
                if self._method == "scram-sha-256":
                    hint = "This node requires SCRAM, which cannot check hashed secrets or the tokens of `af login`."
                raise SqlError("Wrong name or password.", WRONG_PASSWORD, hint) from None
            raise
        log_session("login", found[0].name, client.source, "sql")
        return found

    async def _check_proof(
        self, authorization: Authorization, credentials: Credentials, user: str, client: PasswordExchange
    ) -> tuple[Principal, LoginCheck]:
        proof = await client.ask_for_proof()
        try:
            principal, verifier = await credentials.authenticate_proof(user, proof)
        except UnauthenticatedError as wrong:
            # The client may have a token that the node knows only by its hash, such as one of `af login`.
            if self._method != "auto" or (self._sessions is None and not credentials.has_hashed_tokens):
                raise
            try:
                password = await client.ask_for_password()
            except ConnectionError, EOFError, SqlError:
                raise wrong from None
            return await self._check_password(authorization, user, password)

        async def check() -> Principal:
            await authorization.admit(*_NEEDED, None, principal)
            return principal

        client.confirm_proof(verifier.sign(proof))
        return await check(), check

    async def _check_password(
        self, authorization: Authorization, user: str, password: str
    ) -> tuple[Principal, LoginCheck]:
        async def check(credentials: bytes) -> Principal:
            principal = await admit(authorization, self._sessions, *_NEEDED, credentials)
            if principal is None:  # a session that has ended, where anyone may query over HTTP
                raise UnauthenticatedError(NO_CREDENTIALS)
            return principal

        credentials = f"Bearer {password}".encode()
        try:
            principal = await check(credentials)
        except UnauthenticatedError:
            credentials = b"Basic " + base64.b64encode(f"{user}:{password}".encode())
            principal = await check(credentials)
        return principal, partial(check, credentials)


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
