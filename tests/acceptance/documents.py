"""Requests of the scenarios to document databases on real nodes."""

from __future__ import annotations

from typing import Any

import httpx

from tests.acceptance.cluster import Cluster, ClusterNode, until

QUICK = (
    "--documents.supervisor.report-interval=250ms",
    "--documents.supervisor.preferred-after=1500ms",
    "--documents.supervisor.rehab-after=4s",
    "--documents.supervisor.replace-after=8s",
    "--management.endpoints.web.exposure.include=*",
)
"""Short times for the supervisor, and all actuator endpoints."""
HERE = {"X-No-Forward": "1"}
ALONE = {**HERE, "X-Wait-Replicas": "0"}
"""The headers of a write that one member executes and acknowledges by itself."""


def create(node: ClusterNode, name: str, **options: Any) -> dict[str, Any]:
    """Create a database and return the response of the node."""
    answer = node.post("/databases", {"name": name, **options})
    assert answer.status_code == 201, answer.text
    found: dict[str, Any] = answer.json()
    return found


def put(node: ClusterNode, path: str, document: object, **headers: str) -> httpx.Response:
    """Write a document, given as ``Spade/users/1``."""
    database, _, id_ = path.partition("/")
    return httpx.put(f"{node.url}/databases/{database}/docs/{id_}", json=document, headers=headers, timeout=20.0)


def get(node: ClusterNode, path: str, *, here: bool = True) -> dict[str, Any] | None:
    """Return a document without its metadata; None if the node has none, or does not respond in time.

    Args:
        node: the node.
        path: ``Spade/users/1``.
        here: whether only this node may respond.
    """
    database, _, id_ = path.partition("/")
    headers = HERE if here else {}
    try:
        answer = node.get(f"/databases/{database}/docs/{id_}", headers=headers)
    except httpx.TimeoutException:  # a busy machine
        return None
    if answer.status_code != 200:
        return None
    document: dict[str, Any] = answer.json()
    del document["@metadata"]
    return document


def topology(node: ClusterNode, database: str) -> dict[str, str]:
    """Return the state of each replica in the order in which clients use them."""
    found = node.get(f"/databases/{database}/topology").json()
    return {each["node"]: each["state"] for each in found["nodes"]}


def until_there(nodes: Cluster, node: ClusterNode, path: str, document: object) -> None:
    """Wait until a node itself has a document."""
    until(lambda: get(node, path) == document, f"{path} is on {node.name}", nodes.describe)


def until_members(nodes: Cluster, node: ClusterNode, database: str, *members: str) -> None:
    """Wait until a database has exactly these members, in any order."""
    until(
        lambda: (
            topology(node, database) == dict.fromkeys(topology(node, database), "member")
            and set(topology(node, database)) == set(members)
        ),
        f"{database} is on {', '.join(members)}",
        lambda: f"{topology(node, database)}\n{nodes.describe()}",
    )
