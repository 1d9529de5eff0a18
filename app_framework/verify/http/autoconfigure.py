"""Connects verifications and proofs to the web server."""

from __future__ import annotations

from app_framework.boot import auto_configuration, bean, on_component
from app_framework.security import AccessRule, DataUse, Role
from app_framework.web.app import WebApp
from app_framework.web.route_sets import Routes, import_later

ACCESS_RULES = (
    AccessRule("/cubes/*/prove", Role.READER, frozenset({"POST"})),
    AccessRule("/cubes/*/verify", Role.ADMIN),  # it uses two cores for a minute
)
DATA_USE = {DataUse.READS_CUBES: ["POST /cubes/{cube}/prove"], DataUse.READS_EVERYTHING: ["POST /cubes/{cube}/verify"]}


@auto_configuration(on_component(WebApp), on_component("app_framework.olap:Manager"), after=["olap", "web"], order=1)
class VerifyHttpAutoConfiguration:
    """Serves verifications and proofs over HTTP."""

    @bean(order=-3)
    def verification_routes(self) -> Routes:
        """The routes that compare cubes with their rows."""
        return Routes(
            import_later("app_framework.verify.http.routes:router", ("/cubes",)),
            access_rules=ACCESS_RULES,
            data_use=DATA_USE,
        )
