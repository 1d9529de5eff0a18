"""Creates the login with a browser, as soon as somebody has to log in."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.clock import Clock
from app_framework._internal.current_user import NoUser, acting_as
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import (
    ApplicationContext,
    Environment,
    auto_configuration,
    bean,
    on_component,
    on_missing_component,
    on_property,
)
from app_framework.boot.config.app_properties import AppProperties
from app_framework.security import Authenticator, DataUse, Principal
from app_framework.security.access_rule import ANYONE, AccessRule
from app_framework.security.autoconfigure import configured_credentials
from app_framework.security.credentials import Credentials
from app_framework.security.cube_rules import EVERYBODY
from app_framework.security.properties import SecurityProperties
from app_framework.security.secret import ClusterSecret
from app_framework.security.sessions import METADATA
from app_framework.web.route_sets import Later, Routes

# These types are imported only on nodes that have logins or a cluster.
if TYPE_CHECKING:
    from fastapi import APIRouter

    from app_framework.cluster.node import ClusterNode
    from app_framework.login.browser_sessions import BrowserSessions
    from app_framework.login.company import CompanyAuthenticator, CompanyLogin
    from app_framework.login.session import Session

lazy_exports(
    globals(),
    {
        "fastapi": ["APIRouter"],
        "app_framework.cluster.node": ["ClusterNode"],
        "app_framework.login.browser_sessions": ["BrowserSessions"],
        "app_framework.login.company": ["CompanyAuthenticator", "CompanyLogin"],
        "app_framework.login.session": ["Session"],
    },
)

COMPANY_LOGIN = "app_framework.login.company:CompanyLogin"
BROWSER_SESSIONS = "app_framework.login.browser_sessions:BrowserSessions"

DATA_USE = {
    DataUse.NOTHING: [
        "GET,POST /login",
        "GET /login/callback",
        "GET,POST /login/cli",
        "GET /login/company",
        "GET /login/done",
        "POST /login/ended",
        "GET /login/sessions",
        "POST /login/sessions/{id}/end",
        "POST /login/token",
        "POST /logout",
    ]
}
PATHS = ("/login", "/logout")
STORE_FILE = "sessions.db"
PROVIDER_FILE = "oidc.json"
COOKIE = "af-session"


@auto_configuration(on_property("security.oidc"), before=["security"], properties=[SecurityProperties])
class CompanyLoginAutoConfiguration:
    """Connects the identity provider of a company."""

    @bean(on_missing_component(COMPANY_LOGIN))
    async def company_login(
        self, properties: SecurityProperties, environment: Environment
    ) -> AsyncIterator[CompanyLogin]:
        """The login of people at the provider."""
        from app_framework.login.company import CompanyLogin
        from app_framework.login.provider import IdentityProvider

        assert properties.oidc is not None, "the condition has found it"
        provider = IdentityProvider(properties.oidc.issuer, environment.bind(AppProperties).data_dir / PROVIDER_FILE)
        try:
            yield CompanyLogin(provider, properties.oidc, properties)
        finally:
            await provider.close()

    @bean(on_missing_component(Authenticator))
    async def company_authenticator(
        self, properties: SecurityProperties, company: CompanyLogin
    ) -> AsyncIterator[CompanyAuthenticator]:
        """The configured users and tokens, and the tokens of the provider."""
        from app_framework.login.company import CompanyAuthenticator

        credentials = await configured_credentials(properties)
        try:
            yield CompanyAuthenticator(credentials, company)
        finally:
            await asyncio.to_thread(credentials.close)

    @bean
    def resource_metadata_routes(self) -> Routes:
        """The documents from which assistants learn the provider."""

        def make() -> APIRouter:
            from app_framework.login.routes import metadata_router

            return metadata_router

        paths = (METADATA, f"{METADATA}/mcp")
        return Routes(
            Later(make, (METADATA,)),
            access_rules=[AccessRule(path, ANYONE) for path in paths],
            data_use={DataUse.NOTHING: [f"GET {path}" for path in paths]},
        )


@auto_configuration(on_component(Authenticator), after=["security", "cluster", "web"])
class LoginAutoConfiguration:
    """Provides the login page and the sessions of browsers."""

    @bean(on_missing_component(BROWSER_SESSIONS))
    def browser_sessions(
        self,
        authenticator: Authenticator,
        properties: SecurityProperties,
        environment: Environment,
        context: ApplicationContext,
        node: ClusterNode | None,
        company: CompanyLogin | None,
        clock: Clock,
    ) -> BrowserSessions:
        """The sessions of browsers. All nodes of a cluster recognise them."""
        from app_framework.cluster.decision_store import decision_store
        from app_framework.login.browser_sessions import PHASE_ALONE, PHASE_IN_CLUSTER, BrowserSessions, LoginWays
        from app_framework.login.session import USERS, name_account
        from app_framework.login.session_records import SessionRecords

        known = getattr(authenticator, "credentials", authenticator)

        def principal_of(session: Session) -> Principal | None:
            if isinstance(known, Credentials) and session.source == USERS:
                return known.user(session.name)
            own = session.roles if session.source == USERS else ()  # those of the provider's users follow the groups
            roles = {*own, *properties.roles_of_groups(session.groups)}
            principal = Principal.of(session.name, roles, session.groups, session.attributes)
            return replace(principal, account=name_account(session.subject)) if session.subject else principal

        def version_of(name: str, subject: str) -> str | None:
            if not subject:
                with acting_as(NoUser.APPLICATION):
                    return authenticator.session_version(name)
            return (
                None if properties.oidc is None else " ".join(sorted({*properties.oidc.allowed_domains} - {EVERYBODY}))
            )

        secret = environment.get("cluster.secret")
        key = ClusterSecret(str(secret)).derive("web/session") if secret else None
        application = hashlib.sha256(context.application_name.encode()).hexdigest()[:8]
        from app_framework.cluster.state.clocks import ClockComparison, ClusterClock

        shared = ClusterClock(clock, node.compare_clocks if node else ClockComparison)
        return BrowserSessions(
            lambda: SessionRecords(decision_store(node, environment.bind(AppProperties).data_dir / STORE_FILE), shared),
            principal_of,
            version_of,
            key,
            f"{COOKIE}-{application}",
            properties.session.total_seconds(),
            PHASE_ALONE if node is None else PHASE_IN_CLUSTER,
            LoginWays(users=bool(properties.users) or not isinstance(known, Credentials), company=company is not None),
            lambda: node.cluster_uid if node else "",
        )

    @bean(on_component(BROWSER_SESSIONS))
    def login_routes(self) -> Routes:
        """The login page, the logout, and the list of open sessions."""

        def make() -> APIRouter:
            from app_framework.login.routes import router

            return router

        return Routes(Later(make, PATHS), data_use=DATA_USE)
