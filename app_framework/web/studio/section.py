"""Sections of the Studio's start page, with links to other pages of the node."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework.boot import EndpointRegistry
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.olap import Manager
    from app_framework.security import Principal
    from app_framework.web.access import AccessCheck

CUBES_PAGE = "/studio/cubes"
DASHBOARDS_PAGE = "/studio/dashboards"
VIEWS_PAGE = "/studio/views"
"""The address of the dashboards in earlier releases. A POST to it prepares the database of views and dashboards."""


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
    """A page in the navigation."""

    name: str  # the name of the page
    url: str  # the path of the page


@dataclass(frozen=True, slots=True)
class CubePages:
    """A component that provides the address of each cube's page."""

    url: Callable[[str], str]  # returns the path of the page for the name of a cube
    overview: Callable[[str], str] | None = None  # the same for the page to begin with, if that is another one


def cube_url(cube: str) -> str:
    """Return the path of a cube's pivot table."""
    return f"{CUBES_PAGE}/{quote(cube, safe='')}"


def overview_url(cube: str) -> str:
    """Return the path of a cube's overview, which is its first page."""
    return f"{cube_url(cube)}/overview"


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


_ENDPOINTS = {
    "health": "Health of this node and its components",
    "info": "Application and runtime versions",
    "beans": "All components, with their source and dependencies",
    "conditions": "Why each auto-configuration did or did not apply",
    "configprops": "Bound configuration, with the origin of each value",
    "env": "All property sources",
    "loggers": "View and change log levels",
    "metrics": "Application metrics",
    "prometheus": "Metrics in Prometheus format",
    "mappings": "Every route with its handler",
    "startup": "Startup steps and their timings",
    "tasks": "Running tasks and threads",
}


class CubesSection(StudioSection):
    """The cubes of this node, each with its dimensions, its measures and an example query."""

    title = "Cubes"
    order = 10

    def __init__(self, manager: Callable[[], Manager], pages: CubePages | None = None) -> None:
        self._manager = manager
        self._pages = pages or CubePages(_discovery_url)
        self.pages = (StudioPage("Cubes", CUBES_PAGE), StudioPage("Dashboards", DASHBOARDS_PAGE)) if pages else ()

    def seen_by(self, principal: Principal | None) -> CubesSection:
        """Return the section with the cubes that a user may read."""
        seen = copy(self)
        seen._manager = lambda: self._manager().seen_by(principal)
        return seen

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return one entry for each cube."""
        manager = self._manager()
        names = widest_first(manager)
        first_page = self._pages.overview or self._pages.url
        return [_cube_item(name, manager._outline(name), base_url, first_page(name)) for name in names]


class DatabasesSection(StudioSection):
    """The section about document databases on the start page."""

    title = "Document databases"
    order = 102
    pages = (StudioPage("Databases", "/studio/databases"), StudioPage("Tables", "/studio/tables"))

    def __init__(self, databases: Callable[[], DocumentDatabases | None]) -> None:
        self._databases = databases

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return the links to the pages, each with a summary."""
        known = self._databases()
        try:
            records, without = await known.registry.list_records() if known is not None else [], "Create the first"
        except ServiceUnavailableError:
            records, without = [], "Unknown until this node has joined its cluster"
        count = len(records)
        here = sum(record.name in known for record in records) if known is not None else 0
        conflicts = sum(len(each.file.conflicted(limit=1, is_open=True)) for each in known.values()) if known else 0
        links = known.local.links.values() if known else ()
        troubles = [link for each in links for link in each.values() if link.state.trouble]
        databases = f"{count} database{'' if count == 1 else 's'}, {here} on this node" if count else without
        return [
            StudioItem("Databases", "/studio/databases", databases),
            StudioItem(
                "Conflicts", "/studio/conflicts", "Some need to be resolved" if conflicts else "None on this node"
            ),
            StudioItem("Replication", "/studio/replication", "Has trouble" if troubles else "Between the nodes"),
            StudioItem("Keyed tables", "/studio/tables", "Which node has which entries"),
        ]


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
            StudioItem(endpoint.id.capitalize(), f"{base}/{endpoint.id}", _ENDPOINTS.get(endpoint.id, ""))
            for endpoint in sorted(self._registry.exposed, key=lambda each: (each.id != "health", each.id))
        ]


def _discovery_url(cube: str) -> str:
    """Return the address of a cube's description, which takes the place of its page without the pivot."""
    return f"/cubes/{quote(cube, safe='')}"


def _cube_item(name: str, cube: Mapping[str, Any], base_url: str, url: str) -> StudioItem:
    dimensions = [_dimension(dimension) for dimension in cube.get("dimensions", ())]
    measures = [str(measure["name"]) for measure in cube.get("measures", ())]
    others = list(_data_cubes(cube))
    counts = f"{_count(len(dimensions), 'dimension')} · {_count(len(measures), 'measure')}"
    away = [node for application in cube.get("applications", ()) for node in _away(application)]
    return StudioItem(
        name=name,
        url=url,
        text=" · ".join([counts, *_part(cube)]),
        summary=str(cube.get("description") or counts),
        caption=str(cube.get("caption") or name),
        warning=f"Away now: {', '.join(away)}" if away else "",
        folded="Data cubes of this node" if cube.get("kind") == "data cube" else "",
        parts={"Dimensions": dimensions, "Measures": measures, **({"Data cubes": others} if others else {})},
        example=_example(name, list(_levels(cube)), measures, base_url),
    )


def _part(cube: Mapping[str, Any]) -> Iterator[str]:
    """Yield the role of a cube in distributed cubes, such as ``data cube of flights, joined``."""
    if cube.get("kind") == "data cube":
        yield f"data cube of {cube['application']}, {cube['state']}"
    elif cube.get("kind") == "query cube":
        yield f"query cube of {', '.join(str(each['name']) for each in cube['applications'])}, {cube['state']}"


def _away(application: Mapping[str, Any]) -> Iterator[str]:
    """Yield the nodes of an application that do not answer."""
    for each in application["data_cubes"]:
        if each["state"] != "active" and not each.get("refused"):
            yield str(each["node"])


def _data_cubes(cube: Mapping[str, Any]) -> Iterator[str]:
    """Yield the state of each data cube, such as ``node1/flights: active, version 7``, and their differences."""
    for application in cube.get("applications", ()):
        for each in application["data_cubes"]:
            version = f", version {each['version']}" if each.get("version") is not None else ""
            refused = f", {each['refused']}" if each.get("refused") else ""
            name, state = f"{each['node']}/{each['cube']}", each["state"]
            if not each["cube"]:
                name, state = each["node"], "not joined yet"
            yield f"{name}: {state}{version}{refused}"
    yield from cube.get("differences", ())


def _dimension(dimension: Mapping[str, Any]) -> str:
    """Return a dimension as ``Date: year → month``, or with the names of its hierarchies if there are several."""
    hierarchies = dimension.get("hierarchies", ())
    paths = [" → ".join(str(level["name"]) for level in hierarchy.get("levels", ())) for hierarchy in hierarchies]
    return f"{dimension['name']}: {' · '.join(paths)}"


def _levels(cube: Mapping[str, Any]) -> Iterator[str]:
    for dimension in cube.get("dimensions", ()):
        for hierarchy in dimension.get("hierarchies", ()):
            yield from (str(level["name"]) for level in hierarchy.get("levels", ()))


def _example(name: str, levels: Sequence[str], measures: Sequence[str], base_url: str) -> str:
    """Return a shell command for a query.

    Single quotes in its JSON are escaped, so that they do not end the argument.
    """
    query = json.dumps({"measures": list(measures[:2]), "levels": list(levels[:1]), "limit": 10}).replace(
        "'", "\\u0027"
    )
    return f"curl {base_url}/cubes/{quote(name, safe='')}/query -d '{query}'"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def widest_first(manager: Manager, access: AccessCheck | None = None) -> list[str]:
    """Return the names of the cubes, query cubes first because most users want the data of all nodes.

    Args:
        manager: the manager that has the cubes.
        access: leaves out the cubes that the reader may not see.
    """
    names = [name for name in manager.cubes if access is None or access.allows("GET", f"/cubes/{name}")]
    return sorted(names, key=lambda name: manager._heading(name).get("kind") != "query cube")
