"""The data cubes of a query cube as its description and its health show them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from app_framework.distribution.checks.joined_tables import started_equal
from app_framework.distribution.protocol.contribution import DataCubeId

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View

NodeState = Literal["required", "discovering", "active", "suspect", "refused"]


@dataclass(frozen=True, slots=True)
class DataNode:
    """State of one data cube, as a query cube knows it."""

    node: str  # the node of the data cube
    cube: str  # its name there; empty for a node of `required-nodes` that has not joined yet
    application: str  # the application that it belongs to
    # ``active`` data cubes are queried. A ``required`` one has sent no announcement since this query cube started.
    state: NodeState
    required: bool = False  # whether queries that need it are refused while it is not active
    version: int | None = None  # the known version of its data
    members: Mapping[str, int] | None = None  # the number of members that it holds of each distributing level
    heard_s: float | None = None  # seconds since its last announcement; None if there was none
    refused: str | None = None  # the reason why it, or its newest version, was refused


def list_nodes(registry: DataCubeRegistry, now_s: float | None) -> tuple[DataNode, ...]:
    """Return the state of each known data cube. `now_s` is the time of the event loop, if it is known."""
    view = registry.view.newest
    return tuple(
        _read_node(registry, view, id_, now_s) for id_ in sorted({*registry.peers, *view.published, *view.required})
    )


def _read_node(registry: DataCubeRegistry, view: View, id_: str, now_s: float | None) -> DataNode:
    peer = registry.peers.get(id_)
    heard_s = registry.beacon.heard_s.get(id_)
    known = view.published[id_].contribution if id_ in view.published else None
    source = registry.announced.get(id_) or view.required.get(id_)
    if known:
        data_cube = known.id
    elif source:
        data_cube = DataCubeId(source.node, source.cube)
    else:
        data_cube = DataCubeId(id_, "")
    return DataNode(
        data_cube.node,
        data_cube.cube,
        known.application if known else source.application if source else "",
        peer.phase if peer else "required",
        id_ in view.required,
        known.version if known else None,
        {level.label: len(known.held(level.name)) for level in view.table(known.application).levels}
        if known and not known.edition
        else None,
        None if heard_s is None or now_s is None else round(now_s - heard_s, 3),
        peer.refused if peer else None,
    )


def describe_node(node: DataNode) -> dict[str, object]:
    """Return a data cube for the description of a query cube."""
    known = {name: value for name in ("version", "members", "refused") if (value := getattr(node, name)) is not None}
    return {"node": node.node, "cube": node.cube, "state": node.state, "required": node.required, **known}


def list_unchecked_tables(view: View) -> list[str]:
    """Return the joined tables that may differ between nodes without a warning."""
    found = set()
    for application in view.topology.applications.values():
        known = [cube.joined for cube in application.cubes]
        for path in {path for joined in known for path in joined}:
            copies = [joined[path] for joined in known if path in joined]
            if len(copies) > 1 and any(copy.is_large for copy in copies) and not started_equal(copies):
                found.add(copies[0].table)
    return sorted(found)


def list_used_columns(view: View, table: str) -> set[str] | None:
    """Return the columns of a table that all data cubes show, None if none has the table."""
    shown: list[set[str]] = []
    for published in view.published.values():
        cube = published.contribution
        if cube.tables.get(table) == "facts":
            shown.append(set(cube.published_model.columns or ()) - set(cube.unused_columns))
        elif table in cube.tables:  # data cubes publish only the columns of their facts
            shown.append(set())
    return set.intersection(*shown) if shown else None


def without_parts(document: Mapping[str, Any], closed: Collection[str]) -> dict[str, Any]:
    """Return a description of a cube with `parts` that does not list some of them."""

    def strip(key: str, value: object) -> object:
        if isinstance(value, Mapping):
            return without_parts(value, closed)
        if not isinstance(value, list):
            return value
        if key == "applications":
            return [part for part in value if (part["name"] if isinstance(part, Mapping) else part) not in closed]
        return [strip("", item) for item in value]

    stripped = {key: strip(key, value) for key, value in document.items()}
    if "applications" in document and "parts" in document:
        stripped["parts"] = [part for part in document["parts"] if part not in closed]
    return stripped


def without_members(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return a description without members, their numbers, and the reasons that may name them."""

    def strip(part: object) -> object:
        if isinstance(part, Mapping):
            return without_members(part)
        return [*map(strip, part)] if isinstance(part, list) else part

    return {
        key: strip(value) for key, value in document.items() if key not in ("masks", "members", "refused", "trouble")
    }
