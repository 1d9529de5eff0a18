"""The default members of slicing hierarchies that one query uses."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework.olap.partial.plan_splitter import Default

if TYPE_CHECKING:
    from app_framework._internal.result_warnings import ResultWarning


@dataclass(slots=True)
class Defaults:
    """The default members of one query."""

    members: dict[str, object] = field(default_factory=dict)  # by the full name of the level
    lagging: set[str] = field(default_factory=set)  # the data cubes that may lack rows of these, by id
    missing: list[ResultWarning] = field(default_factory=list)  # the nodes without which a partial result has chosen

    @property
    def choose(self) -> Default:
        """The function that gives the default member of a slicing hierarchy."""
        return lambda hierarchy: (
            hierarchy.default if hierarchy.has_fixed_default else self.members.get(hierarchy.levels[0].full_name)
        )
