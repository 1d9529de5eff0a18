"""The requests that the parts of a client send. `Client` implements this protocol, and documents the arguments."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    import ssl

    from app_framework.client.failover import FailoverClient


class Sender(Protocol):
    """Sends requests to the nodes of one cluster."""

    timeout_s: float
    tls: ssl.SSLContext | None

    @property
    def authorization(self) -> str | None:
        """The header with the credentials."""

    @property
    def url(self) -> str:
        """The URL of the node that gets the next request."""

    @property
    def given_url(self) -> str:
        """The URL that the client was created with."""

    def get_json(self, path: str, *, here: bool = False, timeout_s: float | None = None, first: str = "") -> Any:
        """Return the parsed response to a GET request."""

    def post_json(
        self,
        path: str,
        body: object,
        *,
        replaces: bool = False,
        here: bool = False,
        headers: Mapping[str, str] | None = None,
        first: str = "",
    ) -> Any:
        """Return the parsed response to a POST request."""

    def post(
        self, path: str, body: object, *, replaces: bool = False, timeout_s: float | None = None, here: bool = False
    ) -> bytes:
        """Return the body of the response to a POST request."""

    def send(self, method: str, path: str, text: str | None = None, *, replaces: bool = False) -> str:
        """Return the response to any request as text."""

    def read_cluster(self) -> dict[str, Any]:
        """Return the description of the cluster, and remember the nodes in it."""

    def get_federated_nodes(self) -> list[dict[str, Any]]:
        """Return the membership documents."""

    def avoids(self, url: str) -> bool:
        """Return whether a node did not respond a moment ago."""

    def forget_topology(self) -> None:
        """Read the members of the cluster again before the next request."""

    @property
    def failover(self) -> FailoverClient:
        """The connections of the event loop."""

    def query(self, path: str, query: object, accept: str | None, timeout_s: float) -> tuple[bytes, str]:
        """Return the result of a query, and which data it lacks if its format cannot say so."""
