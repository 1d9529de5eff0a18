"""Sections of the Studio's start page, with links to other pages of the node."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

from app_framework.boot.actuator.registry import EndpointRegistry

if TYPE_CHECKING:
    from app_framework.security import Principal
    from app_framework.web.access import AccessCheck


@dataclass(frozen=True, slots=True)
class StudioItem:
    """One entry of a section.

    Args:
        name: the name of the entry.
        url: the path on this node that it links to.
        text: one line about it.
        parts: names by heading, shown when the entry is opened, for example dimensions and measures.
        example: a command that users can copy.
        caption: the name that people see, if it is another one.
        summary: one line for people, if `text` is for programs.
        warning: what does not work now.
        folded: the heading below which the entry is folded away, because few people need it.
    """

    name: str
    url: str
    text: str = ""
    parts: Mapping[str, Sequence[str]] = field(default_factory=dict)
    example: str = ""
    caption: str = ""
    summary: str = ""
    warning: str = ""
    folded: str = ""


@dataclass(frozen=True, slots=True)
class StudioPage:
    """A page in the navigation at the head of the Studio.

    Args:
        name: the text of the link.
        url: the path of the page.
    """

    name: str
    url: str


class StudioSection(ABC):
    """Base class of components that add a section to the Studio's start page.

    Attributes:
        title: the heading.
        lead: one line below the heading.
        order: the position, smallest first. Sections below 100 are in the main column, the others in the side column.
        pages: the pages that the navigation at the head of every page links to.
    """

    title: str = ""
    lead: str = ""
    order: int = 50
    pages: Sequence[StudioPage] = ()
    _script = ""  # an asset that completes the section in the browser
    _style_sheets: Sequence[str] = ()  # the assets with the styles of what the script adds

    @abstractmethod
    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return the entries to show.

        Args:
            base_url: the URL of this node, for commands.
        """

    def seen_by(self, principal: Principal | None) -> StudioSection:
        """Return the section for a user, None for somebody without a login. By default, all see the same."""
        return self

    async def as_json(self, base_url: str) -> dict[str, object]:
        """Return the section as JSON, for the JSON form of the page."""
        return {"title": self.title, "items": [asdict(item) for item in await self.items(base_url)]}

    def list_other_nodes(self, access: AccessCheck) -> Mapping[str, str]:
        """Return the URLs of the other nodes by name, if the section knows them and the user may."""
        return {}


_ENDPOINTS = {
    "health": "Health of this node and its components",
    "info": "Application and runtime versions",
    "beans": "All components, with their source and dependencies",
    "conditions": "Why each auto-configuration did or did not apply",
    "configprops": "Bound configuration, with the origin of each value",
    "env": "All property sources",
    "loggers": "View and change log levels",
    "logs": "Recent log lines",
    "messages": "Backlogs and dead letters",
    "scheduledtasks": "Last and next runs of scheduled tasks",
    "metrics": "Application metrics",
    "prometheus": "Metrics in Prometheus format",
    "mappings": "Every route with its handler",
    "startup": "Startup steps and their timings",
    "tasks": "Running tasks and threads",
}


class ApiSection(StudioSection):
    """The links to the API documentation."""

    title = "API"
    order = 110

    def __init__(self, is_moved: Callable[[], bool] = lambda: False) -> None:
        self._is_moved = is_moved  # whether `/docs` is the application's

    @property
    def pages(self) -> Sequence[StudioPage]:  # type: ignore[override]
        """The page with the documentation."""
        return (StudioPage("API", f"{self._below}/docs"),)

    @property
    def _below(self) -> str:
        return "/studio" if self._is_moved() else ""

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return the links."""
        return [
            StudioItem("API documentation", f"{self._below}/docs", "Try every route in the browser"),
            StudioItem("openapi.json", f"{self._below}/openapi.json", "The OpenAPI specification"),
        ]


class ActuatorSection(StudioSection):
    """The actuator endpoints that are exposed."""

    title = "Operations"
    order = 120

    def __init__(self, registry: EndpointRegistry) -> None:
        self._registry = registry

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return one entry for each exposed endpoint."""
        base = self._registry.base_path
        return [
            StudioItem(
                endpoint.id.capitalize(),
                f"{base}/{endpoint.id}",
                _ENDPOINTS.get(endpoint.id, ""),
                folded="Actuator endpoints (JSON)",
            )
            for endpoint in sorted(self._registry.exposed, key=lambda endpoint: (endpoint.id != "health", endpoint.id))
        ]
