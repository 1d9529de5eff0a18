"""The errors of the company login."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from app_framework._internal.system.authorities import describe_certificate_error
from app_framework.errors import ServiceUnavailableError
from app_framework.security import UnauthenticatedError

_logger = logging.getLogger(__name__)

REASON_CHARS_MAX = 300


class LoginRefusedError(UnauthenticatedError):
    """Raised when a login in the browser fails. The message is for a person, who cannot send other credentials."""

    def __str__(self) -> str:
        return f"The login failed: {self.reason}. Try again, or contact an administrator."


class ProviderAwayError(ServiceUnavailableError):
    """Raised when the identity provider does not respond, or its certificate is refused. The log has the reason."""

    def __init__(self, issuer: str, reason: Exception) -> None:
        if refusal := describe_certificate_error(reason):
            super().__init__(f"The identity provider cannot be used, because {refusal}. Contact an administrator.")
            advice = "It must be valid for that name, and its authority be in the operating system or in SSL_CERT_FILE"
            _logger.warning("the identity provider %s cannot be used, because %s. %s", issuer, refusal, advice)
        else:
            super().__init__("The identity provider is not responding. Try again later.")
            _logger.warning("the identity provider %s does not respond: %r", issuer, reason)


def describe_refusal(response: Mapping[str, Any]) -> str:
    """Return the reason in an error response of the provider (RFC 6749, 4.1.2.1 and 5.2).

    >>> describe_refusal({"error": "access_denied", "error_description": "Not assigned"})
    'the identity provider refused it (access_denied: Not assigned)'
    """
    said = ": ".join(str(response[name]) for name in ("error", "error_description") if response.get(name))
    return f"the identity provider refused it ({' '.join(said.split())[:REASON_CHARS_MAX] or 'without a reason'})"
