"""The cubes on the Studio's start page, and the addresses of their own pages."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework._internal.system.terminal import join_command
from app_framework.web.studio.section import StudioItem, StudioPage, StudioSection

if TYPE_CHECKING:
    from app_framework.olap import Manager
    from app_framework.security import Principal
    from app_framework.web.access import AccessCheck

CUBES_PAGE = "/studio/cubes"
DASHBOARDS_PAGE = "/studio/dashboards"
VIEWS_PAGE = "/studio/views"
"""The address of the dashboards in earlier releases. A POST to it prepares the database of views and dashboards."""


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


class CubesSection(StudioSection):
    """The cubes of this node, each with its dimensions, its measures and an example query."""

    title = "Cubes"
    order = 10
    _style_sheets = ("overview/overview.css", "warnings/warnings.css", "start/start.css")

    def __init__(self, manager: Callable[[], Manager], pages: CubePages | None = None) -> None:
        self._manager = manager
        self._pages = pages or CubePages(_build_discovery_url)
        self.pages = (StudioPage("Cubes", CUBES_PAGE), StudioPage("Dashboards", DASHBOARDS_PAGE)) if pages else ()
        self._script = "start/page.js" if pages else ""

    def seen_by(self, principal: Principal | None) -> CubesSection:
        """Return the section with the cubes that a user may read."""
        seen = copy(self)
        seen._manager = lambda: self._manager().seen_by(principal)  # noqa: SLF001
        return seen

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return one entry for each cube."""
        manager = self._manager()
        names = widest_first(manager)
        first_page = self._pages.overview or self._pages.url
        return [_build_cube_item(name, manager.outline(name), base_url, first_page(name)) for name in names]


def _build_discovery_url(cube: str) -> str:
    """Return the address of a cube's description, which takes the place of its page without the pivot."""
    return f"/cubes/{quote(cube, safe='')}"


def _build_cube_item(name: str, cube: Mapping[str, Any], base_url: str, url: str) -> StudioItem:
    dimensions = [_describe_dimension(dimension) for dimension in cube.get("dimensions", ())]
    measures = [str(measure["name"]) for measure in cube.get("measures", ())]
    others = list(_describe_data_cubes(cube))
    counts = f"{_count(len(dimensions), 'dimension')} · {_count(len(measures), 'measure')}"
    away = [node for application in cube.get("applications", ()) for node in _describe_missing_nodes(application)]
    warning = f"Away now: {', '.join(away)}" if away else ""
    if "placement" in cube:
        warning = cube["placement"].get("warning", "")
    return StudioItem(
        name=name,
        url=url,
        text=" · ".join([counts, *_part(cube)]),
        summary=str(cube.get("description") or counts),
        caption=str(cube.get("caption") or name),
        warning=warning,
        folded="Data cubes of this node" if cube.get("kind") == "data cube" else "",
        parts={"Dimensions": dimensions, "Measures": measures, **({"Data cubes": others} if others else {})},
        example=_write_example(name, list(_list_level_names(cube)), measures, base_url),
    )


def _part(cube: Mapping[str, Any]) -> Iterator[str]:
    """Yield the role of a cube in distributed cubes, such as ``data cube of flights, joined``."""
    if cube.get("kind") == "data cube":
        yield f"data cube of {cube['application']}, {cube['state']}"
    elif (placement := cube.get("placement")) and placement["copies"] == "all":
        yield f"{placement['table']} on {_count(len(placement['nodes']), 'node')}"
    elif placement:
        yield f"{placement['table']} in {_count(len(placement['parts']), 'part')}"
    elif cube.get("kind") == "query cube":
        yield f"query cube of {', '.join(str(app['name']) for app in cube['applications'])}, {cube['state']}"


def _describe_missing_nodes(application: Mapping[str, Any]) -> Iterator[str]:
    """Yield the nodes of an application that do not respond."""
    for data_cube in application["data_cubes"]:
        if data_cube["state"] != "active" and not data_cube.get("refused"):
            yield str(data_cube["node"])


def _describe_data_cubes(cube: Mapping[str, Any]) -> Iterator[str]:
    """Yield the state of each data cube, such as ``node1/flights: active, version 7``, and their differences."""
    for application in cube.get("applications", ()):
        for data_cube in application["data_cubes"]:
            version = f", version {data_cube['version']}" if data_cube.get("version") is not None else ""
            refused = f", {data_cube['refused']}" if data_cube.get("refused") else ""
            name = f"{data_cube['node']}/{data_cube['cube']}"
            state = data_cube["state"]
            if not data_cube["cube"]:
                name = data_cube["node"]
                state = "not joined yet"
            yield f"{name}: {state}{version}{refused}"
    yield from cube.get("differences", ())


def _describe_dimension(dimension: Mapping[str, Any]) -> str:
    """Return a dimension as ``Date: year → month``, or with the names of its hierarchies if there are several."""
    hierarchies = dimension.get("hierarchies", ())
    paths = [" → ".join(str(level["name"]) for level in hierarchy.get("levels", ())) for hierarchy in hierarchies]
    return f"{dimension['name']}: {' · '.join(paths)}"


def _list_level_names(cube: Mapping[str, Any]) -> Iterator[str]:
    for dimension in cube.get("dimensions", ()):
        for hierarchy in dimension.get("hierarchies", ()):
            yield from (str(level["name"]) for level in hierarchy.get("levels", ()))


def _write_example(name: str, levels: Sequence[str], measures: Sequence[str], base_url: str) -> str:
    """Return a shell command for a query.

    Single quotes in its JSON are escaped, so that they do not end the argument.
    """
    query = json.dumps({"measures": list(measures[:2]), "levels": list(levels[:1]), "limit": 10}).replace(
        "'", "\\u0027"
    )
    return join_command(["curl", f"{base_url}/cubes/{quote(name, safe='')}/query", "-d", query])


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def widest_first(manager: Manager, access: AccessCheck | None = None) -> list[str]:
    """Return the names of the cubes, query cubes first because most users want the data of all nodes.

    Args:
        manager: the manager that has the cubes.
        access: leaves out the cubes that the reader may not see.
    """
    names = [name for name in manager.cubes if access is None or access.allows("GET", f"/cubes/{name}")]
    return sorted(names, key=lambda name: manager.heading(name).get("kind") != "query cube")
