"""Warnings at the start about settings that do less, or more, than their author may expect."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.web.application.ownership import Owners

_logger = logging.getLogger(__name__)


def warn_of_unclear_access(owners: Owners, *, has_logins: bool) -> None:
    """Log the routes of the node that the application hides, and warn of guards that nobody can pass."""
    if not owners.sources.has_routes:
        return
    owners.log_hidden_routes()
    if not has_logins and (guarded := next((route for route in owners.tree if route.guards), None)):
        _logger.warning(
            "%s has %r, but nobody can log in, so it always answers 401. Configure security.users, or provide an "
            "Authenticator",
            guarded.path,
            guarded.guards[0],
        )
