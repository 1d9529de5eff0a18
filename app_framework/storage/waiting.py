"""Storage that may wait for other nodes or for an operator, as the health of documents reports it."""

from __future__ import annotations

from abc import ABC, abstractmethod


class WaitingStorage(ABC):
    """A component whose data may be unavailable or out of date until a node returns or an operator acts."""

    @property
    @abstractmethod
    def waiting_reason(self) -> str:
        """The reason for waiting; empty if there is none."""

    def describe_loss(self) -> str:
        """Return the data whose only copy is missing or damaged, with a hint; empty without any."""
        return ""
