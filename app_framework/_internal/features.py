"""Features that some nodes of a cluster may lack, because they run an earlier release or without a starter.

A node gives others only work that they can do. A new meaning of a query begins when all nodes know it, so that two
nodes never answer one question differently. For each such difference, a release adds one line to `Feature`. It asks for
it with `ClusterFeatures.lacking` before it gives work to other nodes, and with `former_meanings` when it plans a query.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from enum import StrEnum


class Feature(StrEnum):
    """A feature of a node. Nodes send the values to each other, so they never change."""

    DOCUMENTS = "documents"  # it can have document databases and keyed tables, and makes backups
    SPREAD_VALUES = "spread-values"  # it finds compare-exchange values that had no space in the part of their key
    LOOK_BACK = "look-back"  # `cumulative`, `shift` and `date_shift` also read cells that filters along their way hide
    OWN_CELLS = "own-cells"  # measures of a query cube have the cells of the applications that they are built on
    LAST_DAY = "last-day"  # a running measure has the value of its last day in longer cells, and looks back everywhere
    PARENT_LEVEL = "parent-level"  # without a hierarchy, `parent_value` rolls up the last level of the query
    EXACT_HOURS = "exact-hours"  # periods of hours have the same length when the clocks change
    EXACT_DECIMALS = "exact-decimals"  # formulas that choose between decimals of different scale keep all digits


OF_STARTERS = frozenset({Feature.DOCUMENTS})
"""The features that a node has only with their starter, which provides a component of type `Feature`."""
MEANINGS = frozenset(
    {
        Feature.LOOK_BACK,
        Feature.OWN_CELLS,
        Feature.LAST_DAY,
        Feature.PARENT_LEVEL,
        Feature.EXACT_HOURS,
        Feature.EXACT_DECIMALS,
    }
)
"""The features that are new meanings of queries."""


class ClusterFeatures(ABC):
    """A component that knows the features of the other nodes. A node without a cluster has none."""

    @abstractmethod
    def lacking(self, feature: Feature) -> Collection[str]:
        """Return the other nodes with data that are known to lack a feature."""

    @abstractmethod
    def on_new_meanings(self, listener: Callable[[], None]) -> None:
        """Call a function, in any thread, whenever `former_meanings` has changed."""


def former_meanings(cluster: ClusterFeatures | None) -> frozenset[Feature]:
    """Return the new meanings of queries that a node must not use yet, because another node does not know them."""
    return frozenset(each for each in MEANINGS if cluster is not None and cluster.lacking(each))
