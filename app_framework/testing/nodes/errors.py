"""The errors that a test of several nodes may get before its assertions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework.errors import FrameworkError, NoSuchNameError


@dataclass(eq=False)
class JoinRefusedError(FrameworkError):
    """Raised when a query node refuses a data node."""

    node: str  # the data node
    reason: str  # the reason from the query node

    def __str__(self) -> str:
        return f"data node {self.node!r} was refused: {self.reason} If the test expects that, pass `check=False`."


@dataclass(eq=False)
class NotOnRealNodesError(FrameworkError):
    """Raised when a test with real processes uses a method that only simulated nodes have."""

    what: str  # the method or feature

    def __str__(self) -> str:
        return f"Real nodes do not support {self.what}. Remove the marker to test in memory."


class UnknownNodeError(NoSuchNameError):
    """Raised when there is no node with this name."""

    kind = "node"


@dataclass(eq=False)
class UnsettledError(FrameworkError):
    """Raised when the nodes do not discover each other in time."""

    waiting: Sequence[str]  # the missing discoveries, as sentences
    report: str  # the seed and the transcript of the network

    def __str__(self) -> str:
        return "\n".join(["the nodes do not settle:", *self.waiting, self.report])
