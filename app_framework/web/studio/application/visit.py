"""A request for a page: its parameters, and the actuator as its sender may use it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from urllib.parse import urlencode

from starlette.requests import Request

from app_framework.boot import EndpointRequest
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.errors import ServiceUnavailableError
from app_framework.security import ForbiddenError, UnauthenticatedError
from app_framework.security.errors import MissingGroupError, RestrictedDataError
from app_framework.web.access import access_of
from app_framework.web.actuator import check_restricted, read_allowed, roles_of

Json = dict[str, Any]

ROWS_PER_PAGE = 100
WORDS_MAX = 20


class Visit:
    """The only source of data for a page.

    Attributes:
        refusals: by id, the reason why an endpoint could not be read. Names of settings are in backticks.
    """

    def __init__(self, request: Request, registry: EndpointRegistry) -> None:
        self.refusals: dict[str, str] = {}
        self._request = request
        self._registry = registry
        self._access = access_of(request)
        self._parameters: dict[str, str] = {}  # those that the page has read; its links repeat no others
        self._words = self.get("search").casefold().split(maxsplit=WORDS_MAX)

    async def read(self, endpoint: str, selector: str | None = None, /, **query: Sequence[str]) -> Any:
        """Return what an endpoint returns to the sender, or None after noting why it does not."""
        refusal = self.find_refusal("GET", endpoint, selector)
        if not refusal:
            request = EndpointRequest(selector, query, roles=roles_of(self._request))
            try:
                return (await read_allowed(self._registry, endpoint, request, self._access)).body
            except ServiceUnavailableError as error:
                refusal = f"The `{endpoint}` endpoint is unavailable: {error}"
        self.refusals[endpoint] = refusal
        return None

    def find_refusal(self, method: str, endpoint: str, selector: str | None = None) -> str:
        """Return why the sender may not send a request to an endpoint, with the setting; empty if they may."""
        registry = self._registry
        path = f"{registry.base_path}/{endpoint}" + (f"/{selector}" if selector else "")
        if endpoint not in registry.endpoints:
            return f"This application has no `{endpoint}` endpoint."
        try:
            self._access.check_route(method, path)
            check_restricted(self._access, method, path, registry.endpoints[endpoint])
        except RestrictedDataError:
            return f"The `{endpoint}` endpoint can reveal data that `security.cube-rules` keeps from you."
        except UnauthenticatedError:
            return f"Log in to use `{method} {path}`, or open it in `security.access-rules`."
        except MissingGroupError:
            return f"You are in none of the groups that `security.access-rules` requires for `{method} {path}`."
        except ForbiddenError as error:
            return f"`{method} {path}` needs the role `{error.needs}`. To admit others, use `security.access-rules`."
        if not registry.is_exposed(endpoint):
            return f"The `{endpoint}` endpoint is not exposed. {registry.find_obstacle(endpoint)}"
        if method == "POST" and not registry.can_write(endpoint):
            return f"The `{endpoint}` endpoint is read-only. {registry.find_obstacle(endpoint)}"
        return ""

    def has_built_in(self, endpoint: str) -> bool:
        """Return whether an endpoint is the framework's. That of an application has responses of another shape."""
        return type(self._registry.endpoints.get(endpoint)).__module__.startswith("app_framework.")

    def get(self, parameter: str) -> str:
        """Return a parameter of the page's address; empty if it is missing."""
        return self._parameters.setdefault(parameter, self._request.query_params.get(parameter, "").strip())

    def link(self, **changes: object) -> str:
        """Return the query of this page with other parameters. Empty ones are removed."""
        parameters = {**self._parameters, **changes}
        return "?" + urlencode({name: value for name, value in parameters.items() if value})

    def matches(self, *texts: object) -> bool:
        """Return whether some texts contain every word of the search."""
        whole = "\n".join(str(text) for text in texts if text is not None).casefold()
        return all(word in whole for word in self._words)

    def paginate(self, rows: Sequence[object]) -> Json:
        """Return the rows of the requested page, or of the nearest one that exists."""
        count = max(1, -(-len(rows) // ROWS_PER_PAGE))
        page = min(max(1, int(self.get("page")[:9])), count) if self.get("page").isdecimal() else 1
        start = (page - 1) * ROWS_PER_PAGE
        return {"rows": rows[start : start + ROWS_PER_PAGE], "total": len(rows), "page": page, "pages": count}


def unwrap_context(document: Json) -> Any:
    """Return the only entry of `contexts` in a response that has the shape of Spring Boot."""
    (context,) = document["contexts"].values()
    return context
