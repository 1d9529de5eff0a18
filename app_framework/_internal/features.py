"""Features that some nodes of a cluster may lack, because they run the previous release or without a starter.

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

    DOCUMENTS = "documents"  # it can have document databases and keyed tables
    WRITE_RECEIPTS = "write-receipts"  # its document databases recognise a write that is sent again


OF_STARTERS = frozenset({Feature.DOCUMENTS})
"""The features that a node has only with their starter, which provides a component of type `Feature`."""


class ClusterFeatures(ABC):
    """A component that knows the features of the other nodes. A node without a cluster has none."""

    @abstractmethod
    def lacking(self, feature: Feature) -> Collection[str]:
        """Return the other nodes with data that are known to lack a feature."""
