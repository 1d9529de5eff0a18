"""The endpoints of one application, with their exposure over HTTP and their access."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType

from app_framework.boot.actuator.endpoint import (
    Access,
    Endpoint,
    EndpointRequest,
    EndpointResponse,
    UnknownNameError,
    WriteRefusedError,
)
from app_framework.boot.management import defaults
from app_framework.boot.management.redaction import Redactor
from app_framework.errors import FrameworkError

_EXPOSURE = "management.endpoints.web.exposure"


@dataclass(frozen=True, slots=True)
class Exposure:
    """The endpoints that are exposed over HTTP. Exclusions override inclusions.

    >>> Exposure(include=("*",), exclude=("env",)).exposes("env")
    False
    """

    include: tuple[str, ...] = ("health",)
    exclude: tuple[str, ...] = ()

    def exposes(self, id: str) -> bool:  # noqa: A002
        """Return whether the endpoint with this id is exposed."""
        return _names(self.include, id) and not _names(self.exclude, id)


@dataclass(frozen=True, slots=True)
class EndpointAccess:
    """The access to each endpoint."""

    default: Access = Access.UNRESTRICTED  # the access of endpoints that are not configured
    max_permitted: Access = Access.UNRESTRICTED  # the maximum for all endpoints
    by_id: Mapping[str, Access] = field(default_factory=dict)  # the access of single endpoints

    def of(self, id: str) -> Access:  # noqa: A002
        """Return the access to the endpoint with this id."""
        return self.by_id.get(id, self.default).capped(self.max_permitted)


class DuplicateEndpointError(FrameworkError):
    """Raised when two endpoints have the same id."""

    def __init__(self, first: Endpoint, second: Endpoint) -> None:
        self.id = first.id
        self.endpoints = (first, second)
        super().__init__(first.id)

    def __str__(self) -> str:
        names = " and ".join(
            f"{type(endpoint).__module__}.{type(endpoint).__qualname__}" for endpoint in self.endpoints
        )
        return f"two endpoints have the id {self.id!r}: {names}. Give one of them another id"


class EndpointRegistry:
    """All endpoints of one application.

    Args:
        endpoints: the endpoints.
        base_path: the path below which they are available; empty for the root.
        exposure: the endpoints that are exposed over HTTP.
        access: the allowed operations.
        additional_paths: paths outside of the base path that lead to an endpoint and selector, such as ``/livez``.
        redactor: masks known secrets in every response.

    Raises:
        DuplicateEndpointError: when two endpoints have one id.
    """

    def __init__(
        self,
        endpoints: Iterable[Endpoint],
        *,
        base_path: str = defaults.BASE_PATH,
        exposure: Exposure | None = None,
        access: EndpointAccess | None = None,
        additional_paths: Mapping[str, tuple[str, str]] | None = None,
        redactor: Redactor | None = None,
    ) -> None:
        self.base_path = "/" + base_path.strip("/") if base_path.strip("/") else ""
        self.endpoints: Mapping[str, Endpoint] = MappingProxyType(_index_by_id(endpoints))
        self._exposure = exposure or Exposure()
        self._access = access or EndpointAccess()
        self._additional_paths = dict(additional_paths or {})
        self._redactor = redactor or Redactor()

    @property
    def exposed(self) -> tuple[Endpoint, ...]:
        """The endpoints that are exposed over HTTP, ordered by id."""
        return tuple(self.endpoints[id] for id in sorted(self.endpoints) if self.is_exposed(id))  # noqa: A001

    @property
    def additional_paths(self) -> Mapping[str, tuple[str, str]]:
        """The paths outside of the base path: ``{"/livez": ("health", "liveness")}``."""
        return self._additional_paths if self.is_exposed("health") else {}

    def can_write(self, id: str) -> bool:  # noqa: A002
        """Return whether a POST request to this endpoint is allowed."""
        return self.is_exposed(id) and self.endpoints[id].writable and self._access.of(id) is Access.UNRESTRICTED

    def links(self, base_url: str) -> EndpointResponse:
        """Return the page with links to all exposed endpoints.

        Args:
            base_url: the URL of the base path, ``http://127.0.0.1:8080/actuator``.
        """
        base_url = base_url.rstrip("/")
        found: dict[str, object] = {"self": {"href": base_url, "templated": False}}
        for endpoint in self.exposed:
            url = f"{base_url}/{endpoint.id}"
            found[endpoint.id] = {"href": url, "templated": False}
            if endpoint.selectors:
                templated = f"{url}/{{{endpoint.selectors}}}"
                found[f"{endpoint.id}-{endpoint.selectors}"] = {"href": templated, "templated": True}
        return EndpointResponse({"_links": found})

    async def read(self, id: str, request: EndpointRequest | None = None) -> EndpointResponse:  # noqa: A002
        """Return the response of an endpoint to a read request.

        Raises:
            EndpointError: when it is not exposed, or the selected name does not exist.
        """
        endpoint = self._exposed(id)
        request = request or EndpointRequest()
        if request.selector and endpoint.selectors is None:
            raise UnknownNameError("endpoint", f"{id}/{request.selector}", self.endpoints)
        response = endpoint.read(request)
        return self._masked(await response if inspect.isawaitable(response) else response)

    async def write(self, id: str, request: EndpointRequest) -> EndpointResponse:  # noqa: A002
        """Return the response of an endpoint to a write request.

        Raises:
            EndpointError: when the endpoint does not allow writing, or the request is invalid.
        """
        endpoint = self._exposed(id)
        if not self.can_write(id):
            raise WriteRefusedError(f"the endpoint {id!r} is read-only here (management.endpoint.{id}.access)")
        response = endpoint.write(request)
        return self._masked(await response if inspect.isawaitable(response) else response)

    def summary(self) -> str:
        """Return base path and exposed ids for the startup summary: ``/actuator [health, info]``."""
        ids = ", ".join(endpoint.id for endpoint in self.exposed)
        return f"{self.base_path or '/'} [{ids}]" if ids else ""

    def _exposed(self, id: str) -> Endpoint:  # noqa: A002
        if not self.is_exposed(id):
            raise UnknownNameError("endpoint", id, (endpoint.id for endpoint in self.exposed))
        return self.endpoints[id]

    def is_exposed(self, id: str) -> bool:  # noqa: A002
        """Return whether an endpoint exists and takes requests."""
        return id in self.endpoints and self._exposure.exposes(id) and self._access.of(id) is not Access.NONE

    def find_obstacle(self, id: str) -> str:  # noqa: A002
        """Return the change of a setting that an endpoint needs next, to be exposed and then to be writable."""
        if _names(self._exposure.exclude, id):
            return f"Remove `{id if id in self._exposure.exclude else '*'}` from `{_EXPOSURE}.exclude`."
        if not self._exposure.exposes(id):
            return f"Add `{id}` to `{_EXPOSURE}.include`."
        if self._access.of(id) is self._access.max_permitted:
            key = "endpoints.access.max-permitted"
        else:
            key = f"endpoint.{id}.access" if id in self._access.by_id else "endpoints.access.default"
        return f"Set `management.{key}` to `{Access.UNRESTRICTED if self.is_exposed(id) else Access.READ_ONLY}`."

    def _masked(self, response: EndpointResponse) -> EndpointResponse:
        """Mask known secrets, as a safeguard for endpoints that do not do so themselves."""
        text = None if response.text is None else self._redactor.mask(response.text)
        return EndpointResponse(self._redactor.mask_value(response.body), response.status, text, response.media_type)

    def __repr__(self) -> str:
        return f"<EndpointRegistry {len(self.endpoints)} endpoints, exposed {self.summary() or 'none'}>"


def _index_by_id(endpoints: Iterable[Endpoint]) -> dict[str, Endpoint]:
    found: dict[str, Endpoint] = {}
    for endpoint in endpoints:
        if endpoint.id in found:
            raise DuplicateEndpointError(found[endpoint.id], endpoint)
        found[endpoint.id] = endpoint
    return found


def _names(patterns: tuple[str, ...], id: str) -> bool:  # noqa: A002
    return "*" in patterns or id in patterns
