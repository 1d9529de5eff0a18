"""The base of actuator endpoints: an id, a read operation, and for some a write operation.

The only part of HTTP that endpoints know is the status.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import ClassVar

from app_framework.errors import UserError, did_you_mean, near_matches

ACTUATOR_JSON = "application/vnd.spring-boot.actuator.v3+json"


class Access(StrEnum):
    """The allowed operations of an endpoint: none, only reading, or all."""

    NONE = "none"
    READ_ONLY = "read-only"
    UNRESTRICTED = "unrestricted"

    def capped(self, most: Access) -> Access:
        """Return this access, limited to `most`.

        >>> Access.UNRESTRICTED.capped(Access.READ_ONLY)
        <Access.READ_ONLY: 'read-only'>
        """
        levels = list(Access)
        return min(self, most, key=levels.index)


class Show(StrEnum):
    """The callers to whom protected content is shown."""

    NEVER = "never"
    WHEN_AUTHORIZED = "when-authorized"
    ALWAYS = "always"


@dataclass(frozen=True, slots=True)
class EndpointRequest:
    """A request to an endpoint.

    Args:
        selector: the part of the path after the id, or None.
        query: the query parameters.
        body: the parsed JSON of a write request.
        roles: the caller's roles; None without authentication.
    """

    selector: str | None = None
    query: Mapping[str, Sequence[str]] = field(default_factory=dict)
    body: object = None
    roles: frozenset[str] | None = None

    def may_see(self, show: Show, roles: frozenset[str] = frozenset()) -> bool:
        """Return whether this caller may see protected content.

        Args:
            show: the setting of the endpoint.
            roles: the roles of which the caller needs one; empty for every authenticated caller.
        """
        if show is not Show.WHEN_AUTHORIZED:
            return show is Show.ALWAYS
        return self.roles is not None and (not roles or not roles.isdisjoint(self.roles))


@dataclass(frozen=True, slots=True)
class EndpointResponse:
    """The response of an endpoint.

    Args:
        body: a JSON value; ignored if there is a text.
        status: the HTTP status.
        text: content that is not JSON.
        media_type: the media type of the text.
    """

    body: object = None
    status: int = 200
    text: str | None = None
    media_type: str = ACTUATOR_JSON


class EndpointError(UserError):
    """Raised for an invalid request: an unknown endpoint or name, or an invalid body.

    Attributes:
        status: the HTTP status.
        detail: the message.
        near: the names that were probably meant.
    """

    code = "NOT_FOUND"
    status = 404

    def __init__(self, detail: str, near: Iterable[str] = ()) -> None:
        self.detail = detail
        self.near = tuple(near)
        super().__init__(detail)

    def __str__(self) -> str:
        return f"{self.detail}. {did_you_mean(self.near)}".rstrip(". ") if self.near else self.detail


class UnknownNameError(EndpointError):
    """Raised when the endpoint, or the name selected in it, does not exist."""

    def __init__(self, what: str, name: str, known: Iterable[str] = ()) -> None:
        super().__init__(f"there is no {what} {name!r}", near_matches(name, known))


class InvalidBodyError(EndpointError):
    """Raised when the body of a write request is invalid."""

    code = "INVALID_REQUEST"
    status = 400


class WriteRefusedError(EndpointError):
    """Raised when the endpoint has no write operation, or the configured access does not allow it."""

    code = "METHOD_NOT_ALLOWED"
    status = 405


class Endpoint(ABC):
    """An actuator endpoint. All components of this type are added to the actuator.

    Attributes:
        id: the endpoint's name in paths and properties.
        selectors: the names of the path parameters that may follow the id (``name``); None if there are none.
        writable: whether it has a write operation.
        reveals_data: whether its responses describe data, so that users whom a cube rule restricts are refused.
        needs_admin: whether its responses contain data, such as payloads. No access rule opens it through a wildcard,
            only one with its id in the path, and none opens it to users whom a cube rule restricts.
    """

    id: ClassVar[str]
    selectors: ClassVar[str | None] = None
    writable: ClassVar[bool] = False
    reveals_data: ClassVar[bool] = False
    needs_admin: ClassVar[bool] = False

    @abstractmethod
    def read(self, request: EndpointRequest) -> EndpointResponse | Awaitable[EndpointResponse]:
        """Handle a GET request."""

    def write(self, request: EndpointRequest) -> EndpointResponse | Awaitable[EndpointResponse]:
        """Handle a POST request."""
        raise WriteRefusedError(f"the endpoint {self.id!r} cannot be written to")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id!r}>"
