"""The operations on cubes that a remote client and a node each implement."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from app_framework.client.access.modes import Access
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.client.answer import Answer, CellRows
    from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
    from app_framework.client.description import Document
    from app_framework.client.distribution import CubeDistribution
    from app_framework.client.errors import ProblemError

ARROW = "application/vnd.apache.arrow.stream"
JSON_OR_ARROW = "application/json; large=arrow"
"""The media type with which a client lets the node send a large result as Arrow. Older nodes ignore the parameter."""
XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"


@cache
def choose_media_type() -> str | None:
    """Return the media type in which this process best reads answers of any size, None for plain JSON."""
    return JSON_OR_ARROW if find_spec("pyarrow") else None


@dataclass(frozen=True, slots=True)
class TemporaryFailure:
    """A failure of a continuous query, which is retried automatically."""

    error: Exception


FollowEvent: TypeAlias = "Answer | TemporaryFailure | Exception | None"


class CubeAccess(Access):
    """Reads and writes cubes. Queries are the documents of the HTTP API, and refusals are a `ProblemError`."""

    @abstractmethod
    async def describe(self, cube: str | None, /, *, for_display: bool = False) -> dict[str, Any]:
        """Return the description of a cube, or of all catalogs. A display waits less for it than a query."""

    @abstractmethod
    async def query(self, cube: str, query: Document, /) -> Answer:
        """Run a query."""

    @abstractmethod
    async def query_all(self, queries: Sequence[Document], /) -> list[Answer | ProblemError]:
        """Run queries that each name their ``cube``."""

    @abstractmethod
    async def drillthrough(self, cube: str, cell: Document, /) -> CellRows:
        """Return the rows that a cell counts."""

    @abstractmethod
    async def export(self, cube: str, endpoint: str, query: Document, accept: str | None, /) -> tuple[bytes, str]:
        """Return an encoded result, and why it is partial if its format cannot say so."""

    @abstractmethod
    async def list_members(self, cube: str, wanted: Document, /) -> Document:
        """Return the ``members`` of a level, and their warnings."""

    @abstractmethod
    async def write(self, cube: str, write: CubeWrite, /) -> CubeCommit:
        """Insert or delete rows. Later queries through this access see the change."""

    @abstractmethod
    async def change_branch(self, cube: str, change: BranchChange, /) -> None:
        """Create or delete a branch on all nodes of a cube."""

    @abstractmethod
    def follow(self, cube: str, query: Document, /) -> AsyncGenerator[FollowEvent]:
        """Yield None once a continuous query is accepted, then its answers and failures. It runs in `loop`."""

    @abstractmethod
    def open_distribution(self, cube: str, /) -> CubeDistribution:
        """Return the administration of a distributed cube."""

    def lift_rules(self) -> CubeAccess:
        """Return the access to the whole cubes, which only the components of a node have."""
        raise UserError(f"Only components of a node can read all rows. A client of {self.place} has its user's rights.")

    def link_studio(self, cube: str, /) -> str:
        """Return the address of a cube's page, or an empty text."""
        return ""


class CubeClient(Protocol):
    """A `Client`, as the constructors of its cubes see it."""

    @property
    def cube_access(self) -> CubeAccess:
        """The access to the cubes of its node."""
