"""What the known data cubes say about the results of a query cube, for those who cache them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework.olap.model.reached_tables import list_marker_tables

if TYPE_CHECKING:
    from app_framework.distribution.discovery.data_cube_registry import DataCubeRegistry
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.querying.own_node import OwnNode


def digest_view(view: View, settings_digest: str) -> str:
    """Return a digest of the published models and of the data cubes that answer."""
    parts = [settings_digest]
    parts += [f"{name} {published_model.digest}" for name, published_model in view.topology.published_models.items()]
    parts += [f"{id_} {published.turn} {published.masks_version}" for id_, published in view.published.items()]
    return blake2b("\n".join(parts).encode(), digest_size=16).hexdigest()


def read_condition(registry: DataCubeRegistry) -> str:
    """Return the state of the data cubes that decides the warnings of results."""
    view = registry.view.newest
    # The tables of a node are compared only while it answers.
    unusable = view.published.keys() - registry.usable
    has_markers = bool(list_marker_tables(view.federated.model))  # a default needs those of all nodes
    silent = [id_ for id_ in unusable if has_markers or view.published[id_].contribution.joined]
    return f"{view.condition} {sorted(silent)}"


def has_same_rows(
    view: View,
    own: OwnNode | None,
    list_tables: Callable[[], frozenset[str]],
    old: Mapping[str, int],
    new: Mapping[str, int],
) -> bool:
    """Return whether the data cubes, and the tables that a query looks up, have the same rows in two versions."""
    advanced = {node for node in old if old[node] != new[node]}
    if own and own.name in advanced:
        looked_up = list_tables() & own.database.tables.keys()
        if any(own.database.changes(table).last > old[own.name] for table in looked_up):
            return False
    for published in view.published.values():
        cube = published.contribution
        node = cube.id.node
        if node in advanced and not (0 < cube.unchanged_since <= old[node] and new[node] <= cube.version):
            return False
    return True


def list_known_versions(registry: DataCubeRegistry) -> dict[str, int | None]:
    """Return the newest version of each discovered data cube by id; None if a later one would not be admitted."""
    view = registry.view
    known: dict[str, int | None] = {}
    for id_, peer in registry.peers.items():
        if peer.phase == "active" and id_ in view.published and not peer.refused:
            cube = view.published[id_].contribution
            known[id_] = max([cube.version, *cube.branches.values()])
        elif peer.phase in ("active", "refused"):
            known[id_] = None
    return known
