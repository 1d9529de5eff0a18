"""A member that serves as the first one after a change of the cluster has the writes that others have acknowledged."""

from __future__ import annotations

import pytest

from app_framework import Application
from app_framework.client import DocumentStore
from app_framework.documents.databases import DocumentDatabases
from app_framework.testing import DistributionTestHelper

DOCUMENT = "/databases/Spade/docs/users/1"


@pytest.mark.slow
@pytest.mark.promise
def test_a_member_catches_up_before_it_serves() -> None:
    """With `latest`, a write that is accepted on an old copy replaces the acknowledged one without a conflict."""
    with DistributionTestHelper(seed=1) as distribution:
        settings = {"documents.databases.Spade.conflicts.default": "latest"}
        nodes = {node.name: node for node in distribution.cluster(Application("shop"), properties=settings)}

        def fall_behind():
            """Return the first member just after it has noticed the end of a short partition, and its old version."""
            topology = nodes["a"].client.get("/databases/Spade/topology").json()
            first, second, third = (nodes[member["node"]] for member in topology["nodes"])
            etag = first.client.put(DOCUMENT, json={"n": 1}, headers={"X-Wait-Replicas": "2"}).headers["ETag"]
            distribution.split([first], [second, third], silent=True)
            second.client.put(DOCUMENT, json={"n": 2}).raise_for_status()
            distribution.advance(3)
            distribution.heal()
            distribution.delay(first, 0.2)
            distribution.until(lambda: len(first[DocumentDatabases].other_nodes()) == 2)
            assert first.client.get(f"{DOCUMENT}?consistency=stale").json()["n"] == 1
            return first, etag

        first, etag = fall_behind()
        headers = {"If-Match": etag, "X-No-Forward": "1"}  # as the Python client sends them
        assert first.client.put(DOCUMENT, json={"n": 3}, headers=headers).status_code == 409

        distribution.heal()
        distribution.advance(15)
        first, _ = fall_behind()

        async def load():
            async with first[DocumentStore].session() as session:
                return await session.load("users/1")

        assert first.run(load())["n"] == 2
