"""Decides which requests the audit log gets: refused and administrative ones, writes, and reads of cubes."""

from __future__ import annotations

from starlette.types import Scope

from app_framework.security import ForbiddenError, Role, UnauthenticatedError
from app_framework.security.access_rules import AccessRules
from app_framework.security.audit import REFUSALS, Audit
from app_framework.web.serving.guard import SAFE_METHODS
from app_framework.web.serving.request_context import DISCONNECTED, RequestContext
from app_framework.web.serving.request_log import shown_path


class RequestAudit:
    """Writes the requests of one server to the audit log.

    Args:
        audit: the audit log.
        application_rules: the access rules for requests that the application owns.
    """

    def __init__(self, audit: Audit, application_rules: AccessRules | None) -> None:
        self._audit = audit
        self._application_rules = application_rules

    def record_response(self, scope: Scope, method: str, path: str, context: RequestContext) -> None:
        """Write the audit log. Refused and administrative requests are in it also on a node without logins."""
        audit = self._audit
        status = context.status or DISCONNECTED
        for read in context.reads:  # all of their rows were sent
            who = _get_user_name(context)
            audit.read(who, _get_client_address(scope), method, shown_path(scope), read, tenant=_get_tenant(context))
        if context.wrong_password is not None:
            self.record_password(scope, method, context, status)
        elif status in REFUSALS:
            audit.refused(
                _get_user_name(context),
                _get_client_address(scope),
                method,
                shown_path(scope),
                status,
                _get_refusal_reason(context),
                tenant=_get_tenant(context),
            )
        elif method not in SAFE_METHODS and self._administers(method, path, context):
            audit.administered(_get_user_name(context), _get_client_address(scope), method, shown_path(scope), status)
        elif method not in SAFE_METHODS and context.principal is not None and audit.logs_write(method, path):
            who = _get_user_name(context)
            source = _get_client_address(scope)
            audit.wrote(who, source, method, shown_path(scope), status, context.written, tenant=_get_tenant(context))

    def record_password(self, scope: Scope, method: str, context: RequestContext, status: int) -> None:
        """Write the wrong password of a request that was passed on to the audit log."""
        if (error := context.wrong_password) is not None:
            source = _get_client_address(scope)
            self._audit.refused(
                error.name, source, method, shown_path(scope), int(status), error.reason, tenant=error.tenant
            )

    def _administers(self, method: str, path: str, context: RequestContext) -> bool:
        own = None if context.destination.is_node else self._application_rules
        return self._audit.administers(method, path) if own is None else own.needs(method, path) is Role.ADMIN


def _get_user_name(context: RequestContext) -> str:
    """Return the name of the logged-in user, or of the user whose password was wrong."""
    if context.principal is not None:
        return context.principal.name
    return context.error.name if isinstance(context.error, UnauthenticatedError | ForbiddenError) else ""


def _get_tenant(context: RequestContext) -> str:
    """Return the tenant of a viewer, also of one who was not admitted."""
    if context.principal is not None:
        return context.principal.tenant
    return context.error.tenant if isinstance(context.error, UnauthenticatedError | ForbiddenError) else ""


def _get_refusal_reason(context: RequestContext) -> str:
    """Return the reason of a refusal without the advice to the client."""
    if isinstance(context.error, UnauthenticatedError):
        return context.error.reason
    return str(context.error) if context.error is not None else "refused by the handler"


def _get_client_address(scope: Scope) -> str:
    client = scope.get("client")
    return str(client[0]) if client else ""
