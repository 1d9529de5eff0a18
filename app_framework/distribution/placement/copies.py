"""The state of the copies of a placed table, for health checks, the status of the cluster and the Studio."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.database.model.parts import Layout
    from app_framework.distribution.discovery.registry_reader import RegistryReader

ABSENT = "does not respond"
UNKNOWN = "is not asked, because the cube is not started on this node"
LOADING = "has not caught up with the source yet"
BEHIND = "cannot follow the source"
OTHER_LAYOUT = "has other `nodes` or `copies` in `distribution.placement`"
OTHER_ROWS = "has loaded other files, or has another source, `where`, `key` or `by`"
REFUSED = "has a model that does not fit the others"


@dataclass(frozen=True, slots=True)
class Copies:
    """The copies of the parts of a table, as one query cube sees them."""

    table: str
    layout: Layout
    faults: Mapping[str, str]  # the nodes whose copies are lost, each with the reason

    def describe(self) -> dict[str, object]:
        """Return the nodes that have each part, and those that have lost it."""
        parts = [
            {
                "part": part,
                "nodes": [node for node in self.layout.list_nodes(part) if node not in self.faults],
                "lost": [node for node in self.layout.list_nodes(part) if node in self.faults],
            }
            for part in self.layout.parts
        ]
        warning = {"warning": self.warning} if self.faults else {}
        return {"table": self.table, "copies": self.layout.copies, "parts": parts, **warning}

    @property
    def warning(self) -> str:
        """A sentence that names the parts which have lost a copy; empty if none has."""
        if not self.faults:
            return ""
        by_count: dict[int, list[str]] = {}
        for part in self.layout.parts:
            by_count.setdefault(len({*self.layout.list_nodes(part)} - self.faults.keys()), []).append(str(part))
        counts = " and ".join(
            f"{count} of {self.layout.copies} copies of part{'s' * (len(parts) > 1)} {', '.join(parts)}"
            for count, parts in sorted(by_count.items())
            if count < self.layout.copies
        )
        return f"Table {self.table!r} has {counts}: {'; '.join(f'{n} {why}' for n, why in self.faults.items())}."


def find_faults(registry: RegistryReader) -> tuple[Layout, dict[str, str]]:
    """Return the layout that queries use now, and its nodes whose copies are lost, each with the reason."""
    view = registry.view.newest
    usable = registry.usable
    placement = view.topology.gate.placement
    assert placement is not None
    table = view.route_parts(placement)
    edition = table.choose_edition(usable)
    faults = {}
    for node in edition.layout.nodes:
        id_ = placement.name_copy(node)
        if id_ not in registry.announced or registry.beacon.is_silent(id_):
            faults[node] = ABSENT
        elif id_ in view.refused:
            faults[node] = REFUSED
        elif id_ in view.unread:
            faults[node] = LOADING
        elif id_ not in usable:
            faults[node] = LOADING if registry.is_heard(id_) else ABSENT
        elif (own := view.published[id_].contribution.edition) is None or own.layout != edition.layout:
            faults[node] = OTHER_LAYOUT
        elif id_ not in table.list_fitting(edition, usable):
            faults[node] = f"has another {trait}" if (trait := own.find_other_trait(edition)) else OTHER_ROWS
        elif view.published[id_].contribution.behind:
            faults[node] = BEHIND
    return edition.layout, faults
