"""Errors of the client."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from app_framework.errors import ServiceUnavailableError, UserError, did_you_mean


class AddressError(UserError):
    """Raised when a text is not the address of a node.

    Attributes:
        address: the text.
    """

    def __init__(self, address: str) -> None:
        self.address = address
        super().__init__(address)

    def __str__(self) -> str:
        hint = "write its URL or host and port: http://localhost:8080"
        if "/" in self.address.partition("://")[2].rstrip("/"):
            hint += ". End the path prefix of a proxy with a slash: https://example.org/shop/"
        return f"{self.address!r} is not a valid node address; {hint}"


class MissingLibraryError(UserError):
    """Raised when the library for the wanted form of an answer is not installed.

    Attributes:
        library: the name of the distribution to install.
        wanted: the wanted form.
    """

    def __init__(self, library: str, wanted: str) -> None:
        self.library = library
        self.wanted = wanted
        super().__init__(library, wanted)

    def __str__(self) -> str:
        return f"{self.wanted} need {self.library!r}, which is not installed: pip install {self.library}"


class AnswerWarning(UserWarning):
    """Issued when a data frame or a list cannot show a hint, that it is incomplete, or that numbers lost digits."""


class ProblemError(UserError):
    """Raised when a node refuses a request.

    Attributes:
        url: the URL of the request.
        status: the status of the response.
        code: the kind of problem, such as ``NOT_FOUND`` or ``CONFLICT``.
        detail: what is wrong, in a sentence.
        errors: the individual errors, each with ``code``, ``field``, ``detail`` and ``near``.
        facts: further facts from the node: ``leader``, ``node``, ``epoch``, ``retryable``, ``members``.
    """

    def __init__(self, url: str, status: int, document: Mapping[str, Any]) -> None:
        self.url = url
        self.status = status
        self.code = str(document.get("code") or f"HTTP_{status}")
        self.detail = str(document.get("detail") or document.get("title") or f"the node answered {status}")
        self.errors: Sequence[Mapping[str, Any]] = tuple(document.get("errors") or ())
        self.facts: Mapping[str, Any] = {key: document[key] for key in FACTS if document.get(key) is not None}
        super().__init__(url, status, self.code)

    @property
    def leader(self) -> str | None:
        """The URL of the leader, if the node named it."""
        leader = self.facts.get("leader")
        return leader if isinstance(leader, str) else None

    @property
    def near(self) -> tuple[str, ...]:
        """The suggestions of all errors for names that do not exist."""
        return tuple(dict.fromkeys(str(name) for error in self.errors for name in error.get("near") or ()))

    def __str__(self) -> str:
        """Return the detail. If there are suggestions, each error has a line of its own.

        If the node failed, the detail refers to the id of the request in the log of the node.
        """
        if not self.near:
            request = self.facts.get("request_id")
            return f"{self.detail} (request_id={request})" if request and self.code == "INTERNAL" else self.detail
        return "\n".join(_describe_error(error) for error in self.errors)

    def _render_traceback_(self) -> list[str]:
        """Return the lines that a notebook shows in place of a traceback through this library."""
        return f"{type(self).__name__}: {self}".splitlines()


def _describe_error(error: Mapping[str, Any]) -> str:
    field = error.get("field")
    hint = did_you_mean(error.get("near") or ())
    detail = str(error.get("detail") or "")
    where = f"{field}: " if field and f" {field} " not in f" {detail}" else ""
    if not hint or hint in detail:
        return f"{where}{detail}"
    return f"{where}{detail}{'' if detail.endswith(('.', '?', '!')) else '.'} {hint}?"


class UnavailableProblemError(ProblemError, ServiceUnavailableError):
    """Raised when a node cannot respond now. The same request may succeed later.

    Attributes:
        retryable: whether a retry without changes can help.
    """

    def __init__(self, url: str, status: int, document: Mapping[str, Any]) -> None:
        super().__init__(url, status, document)
        self.retryable = bool(document.get("retryable", True))


class UnreachableError(ServiceUnavailableError):
    """Raised when no node responded.

    Attributes:
        tried: each address with the reason of the failure.
    """

    def __init__(self, tried: Sequence[tuple[str, str]]) -> None:
        self.tried = tuple(tried)
        super().__init__(self.tried)

    def __str__(self) -> str:
        if len(self.tried) == 1:
            return f"no node responds at {self.tried[0][0]}: {self.tried[0][1]}"
        return (
            f"none of {len(self.tried)} nodes responds: {'; '.join(f'{url}: {reason}' for url, reason in self.tried)}"
        )


class AnswerLostError(ServiceUnavailableError):
    """Raised when a request was sent and no response arrived.

    The node may have executed the request, so it is not sent to another one.

    Attributes:
        url: the URL of the request.
        reason: the reason of the failure.
    """

    retryable = False

    def __init__(self, url: str, reason: str) -> None:
        self.url = url
        self.reason = reason
        super().__init__(url, reason)

    def __str__(self) -> str:
        return f"the answer to {self.url} was lost ({self.reason}); check whether the request was executed"


FACTS = (
    *("node", "members", "retryable", "epoch", "leader", "request_id", "missing", "written", "failed", "unknown"),
    "closed_to_viewers",
)
"""Fields that a problem may have in addition to its detail."""


def problem_error(url: str, status: int, document: Mapping[str, Any]) -> ProblemError:
    """Return the error for a response with a problem."""
    kind = UnavailableProblemError if status in (429, 503, 504) else ProblemError
    return kind(url, status, document)
