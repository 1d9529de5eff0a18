"""A node without documents, entries and backups begins these parts with the first request for them."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.documents import DocumentDatabases
from app_framework.testing import Client, ContextRunner


@pytest.mark.slow
def test_looking_at_a_node_does_not_begin_them_and_the_first_request_does(tmp_path: Path) -> None:
    """The next start finds the document, so it begins them with the node."""
    settings = {"server.enabled": False, "management.endpoints.web.exposure.include": "*"}
    runner = ContextRunner().installed().directory(tmp_path).properties({**settings, "app.data-dir": str(tmp_path)})
    with runner.run() as context:
        client = Client(context)
        assert client.get("/actuator/documents").json() == {"databases": {}, "tables": {}}
        assert client.get("/actuator/health").json()["status"] == "UP"
        assert "No databases yet" in client.get("/studio").text
        assert "/databases/{database}/docs" in str(client.get("/openapi.json").json()["paths"].keys())
        assert "document_databases" not in beans(client)
        assert context.is_late(DocumentDatabases)
        written = client.put("/databases/Notes/docs/notes/1", json={"text": "tea"})
        assert written.status_code == 404  # there is no such database
        assert not context.is_late(DocumentDatabases)
        assert {"document_databases", "keyed_tables", "node_backups"} <= beans(client)
        assert client.put("/tables/entries/entries/a", json={"value": 1}).is_success
    assert context.stop_failures == []
    with runner.run() as context:
        assert not context.is_late(DocumentDatabases)


def beans(client: Client) -> set[str]:
    """Return the names of the components that exist."""
    (shown,) = client.get("/actuator/beans").json()["contexts"].values()
    return set(shown["beans"])
