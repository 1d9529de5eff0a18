"""Empty stores of tiles and flat facts for programs of earlier releases. Aggregates have replaced both."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from app_framework._internal.deprecation import warn_deprecated

if TYPE_CHECKING:
    from app_framework.database.engine.query_pool import PendingResult
    from app_framework.olap.aggregates import AggregateStore


class FormerStores(ABC):
    """The members of `Cube` that only older programs use."""

    @property
    @abstractmethod
    def aggregates(self) -> AggregateStore:
        """The stored groups of rows that answer queries without reading the rows."""

    @cached_property
    def tiles(self) -> Tiles:
        """Always empty, and kept for older programs. Use `aggregates`."""
        return Tiles(self.aggregates.advance)

    @property
    def flat(self) -> FlatFacts:
        """A placeholder for older programs. Use `aggregates`."""
        warn_deprecated("Cube.flat", "Cube.aggregates")
        return FlatFacts(self.aggregates.advance)


@dataclass(frozen=True, slots=True)
class Tiles:
    """An empty collection, for programs that were written when cubes had tiles beside their aggregates."""

    renew: Callable[[], PendingResult[None]]  # updates the aggregates

    def __iter__(self) -> Iterator[object]:
        return iter(())

    def __len__(self) -> int:
        return 0

    def describe(self) -> list[dict[str, object]]:
        """Return an empty list."""
        return []


@dataclass(frozen=True, slots=True)
class FlatFacts:
    """Nothing, for programs that were written when cubes had flat facts. Aggregates have replaced them."""

    build: Callable[[], PendingResult[None]]  # updates the aggregates

    def keep(self) -> None:
        """Do nothing."""

    def describe(self) -> dict[str, object]:
        """Return that there are no flat facts."""
        return {"refused": "aggregates have replaced flat facts", "rows": 0, "bytes": 0, "version": 0, "hits": 0}
