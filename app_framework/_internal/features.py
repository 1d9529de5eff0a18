"""Features that some nodes of a cluster may lack, because they run an earlier release or without a starter.

A node gives others only work that they can do. For each such difference, a release adds one line to `Feature`, and
asks for it with `ClusterFeatures.lacking`. Queries need none: data nodes send only cells, from which the asking node
computes all calculated measures.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection
from enum import StrEnum


class Feature(StrEnum):
    """A feature of a node. Nodes send the values to each other, so they never change."""

    DOCUMENTS = "documents"  # it can have document databases and keyed tables, and makes backups
    BACKUP_SOURCES = "backup-sources"  # it backs up its own data also without the starter `documents`
    SPREAD_VALUES = "spread-values"  # it finds compare-exchange values that had no space in the part of their key
    # Nodes of 0.2 give the answers of 0.1 while any node lacks one of the following, so all nodes announce them.
    LOOK_BACK = "look-back"  # `cumulative`, `shift` and `date_shift` also read cells that filters along their way hide
    OWN_CELLS = "own-cells"  # measures of a query cube have the cells of the applications that they are built on
    LAST_DAY = "last-day"  # a running measure has the value of its last day in longer cells, and looks back everywhere
    PARENT_LEVEL = "parent-level"  # without a hierarchy, `parent_value` rolls up the last level of the query
    EXACT_HOURS = "exact-hours"  # periods of hours have the same length when the clocks change
    EXACT_DECIMALS = "exact-decimals"  # formulas that choose between decimals of different scale keep all digits


OF_STARTERS = frozenset({Feature.DOCUMENTS})
"""The features that a node has only with their starter, which provides a component of type `Feature`."""


class ClusterFeatures(ABC):
    """A component that knows the features of the other nodes. A node without a cluster has none."""

    @abstractmethod
    def lacking(self, feature: Feature) -> Collection[str]:
        """Return the other nodes with data that are known to lack a feature."""
