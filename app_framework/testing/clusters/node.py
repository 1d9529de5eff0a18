"""A node of a cluster as a test sees it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Unpack, overload
from urllib.parse import quote

from app_framework.errors import FrameworkError

if TYPE_CHECKING:
    import httpx

    from app_framework.boot import ApplicationContext
    from app_framework.client.query_document import Names
    from app_framework.testing.cubes.results import CubeResult, More
    from app_framework.testing.nodes.simulated_node import NodeProcess


class ApplicationNode:
    """One node that runs an application. The object stays valid when the node is killed and restarted.

    Attributes:
        name: the name of the node.
        url: the URL of its web server.
        client: an HTTP client for it. It raises `httpx.TransportError` if the node is down or dies during a request.
    """

    def __init__(self, cluster: NodeHost, name: str, url: str, client: httpx.Client) -> None:
        self.name = name
        self.url = url
        self.client = client
        self._cluster = cluster

    @property
    def alive(self) -> bool:
        """True if the process of the node runs."""
        return self._cluster.processes[self.name].alive

    @property
    def context(self) -> ApplicationContext:
        """The running application. Each restart creates a new one.

        Raises:
            NodeIsDownError: if the node was killed.
        """
        return self._cluster.context_of(self.name)

    def __getitem__[T](self, wanted: type[T]) -> T:
        """Return the component of a type. Use `run` to call methods that are `async` or that block."""
        return self.context[wanted]

    @overload
    def run[T](self, work: Awaitable[T] | Callable[[], Awaitable[T]]) -> T: ...

    @overload
    def run[T](self, work: Callable[[], T]) -> T: ...

    def run(self, work: Any) -> Any:
        """Await a coroutine on this node, or call a function in one of its threads, and return the result.

        Raises:
            NodeIsDownError: if the node is down, or is killed meanwhile.
        """
        return self._cluster.run_on(self.name, work)

    def query(
        self,
        measures: Names,
        levels: Names = (),
        where: Mapping[str, object] | None = None,
        *,
        cube: str = "",
        **more: Unpack[More],
    ) -> CubeResult:
        """Return the result of a query, which is sent with `client` and so with its login.

        Args:
            measures: the measures.
            levels: the levels.
            where: the filters.
            cube: the name of the cube; optional if the node has only one cube, or only one query cube.
            **more: the other arguments of `Cube.query`.

        Raises:
            ProblemError: if the node refuses the query.
        """
        from app_framework.testing.cubes.results import CubeResult, build_query
        from app_framework.testing.nodes.http_queries import cell_set, request_json

        query = build_query(measures, levels, where, more).to_dict()
        path = f"/cubes/{quote(cube or self._choose_cube(), safe='')}/query"
        return CubeResult(cell_set(request_json(self.client, "POST", path, query)))

    def _choose_cube(self) -> str:
        from app_framework.testing.nodes.http_queries import request_json

        catalogs = request_json(self.client, "GET", "/cubes")["catalogs"]
        kinds = {cube["name"]: cube["kind"] for catalog in catalogs for cube in catalog["cubes"]}
        names = [name for name, kind in kinds.items() if kind == "query cube"] or [*kinds]
        if len(names) != 1:
            raise ValueError(
                f"pass one of the cubes of node {self.name!r} as `cube`: {', '.join(kinds) or 'it has none'}"
            )
        return str(names[0])

    def __str__(self) -> str:
        return self.name

    def __repr__(self) -> str:
        return f"<ApplicationNode {self.name!r} {'up' if self.alive else 'down'}>"


class NodeHost(ABC):
    """What runs the nodes of a test.

    Attributes:
        processes: the process of each node.
    """

    processes: Mapping[str, NodeProcess]

    @abstractmethod
    def context_of(self, name: str) -> ApplicationContext:
        """Return the application of a node."""

    @abstractmethod
    def run_on(self, name: str, work: Any) -> Any:
        """Do the work of `ApplicationNode.run`."""


@dataclass(eq=False)
class NodeStartError(FrameworkError):
    """Raised when the application does not start on a node of a test."""

    node: str  # the name of the node
    reason: str  # the text that the node would print

    def __str__(self) -> str:
        return f"node {self.node!r} did not start:\n{self.reason}"
