"""Documents on a disk that is full: writes say so, everything else goes on, and it recovers by itself."""

from __future__ import annotations

import random
from pathlib import Path

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.database.commits.full_disk import full_disk


def test_a_full_disk_refuses_writes_with_a_sentence(tmp_path: Path) -> None:
    settings = {
        "server.enabled": False,
        "app.data-dir": str(tmp_path),
        "management.endpoint.health.show-details": "always",
    }
    runner = ContextRunner([WebAutoConfiguration, DocumentsAutoConfiguration]).directory(tmp_path).properties(settings)
    text = random.Random(1).randbytes(50_000).hex()
    with runner.run() as context, Client(context) as client:
        client.post("/databases", json={"name": "Spade"})
        written = []
        with full_disk(1_000_000):
            for number in range(100):
                answer = client.put(f"/databases/Spade/docs/notes/{number}", json={"Text": text})
                if answer.status_code != 201:
                    break
                written.append(number)
            health = client.get("/actuator/health").json()["components"]["documents"]
            assert (health["status"], "Spade" in health["details"]["reason"]) == ("DOWN", True)
            problem = answer.json()
            assert (answer.status_code, problem["code"], "Free up disk space" in problem["detail"]) == (
                503,
                "UNAVAILABLE",
                True,
            )
            assert client.put("/databases/Spade/attachments/a?id=notes/0", content=text.encode()).status_code == 503
            assert client.get("/databases/Spade/docs/notes/0").json()["Text"] == text
        assert client.put("/databases/Spade/docs/notes/100", json={}).status_code == 201
        assert client.get("/actuator/health").json()["components"]["documents"]["status"] == "UP"
        found = client.post("/databases/Spade/query", json={"fields": ["@id"]}).json()["results"]
        assert len(found) == len(written) + 1 > 3
