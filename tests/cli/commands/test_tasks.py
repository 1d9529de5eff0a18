"""`af tasks` with document databases of two nodes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from app_framework.cli.program import program
from app_framework.documents.tasks.runner import DatabaseTasks
from tests.documents.http.document_nodes import DocumentCluster, document_nodes, until


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b") as found:
        found.create("Shop", "a", "b")
        found.create("Offsite", "a")
        yield found


def af(nodes: DocumentCluster, *arguments: str, content: str | None = None) -> Result:
    """Run a command of `af` for a node."""
    return CliRunner().invoke(program, ["tasks", *arguments], env={"AF_URL": nodes["a"].url}, input=content)


def done(nodes: DocumentCluster, *arguments: str, content: str | None = None) -> str:
    """Run a command that succeeds, and return what it prints."""
    result = af(nodes, *arguments, content=content)
    assert result.exit_code == 0, result.stderr
    return result.stdout


def test_a_task_is_created_shown_pinned_and_deleted(nodes: DocumentCluster) -> None:
    url = nodes["a"].url
    nodes["a"].http.put("/databases/Shop/docs/orders/1", json={"Total": 1}).raise_for_status()
    done(nodes, "create", "Shop", "offsite", "--replicate", url, "--to-database", "Offsite")
    until(lambda: nodes["a"].http.get("/databases/Offsite/docs/orders/1").is_success, "the document")
    until(lambda: json.loads(done(nodes, "list", "Shop", "-o", "json"))[0]["state"] == "idle", "nothing to do")
    assert done(nodes, "list", "Shop").splitlines()[1].split()[:3] == ["offsite", "replication", "idle"]
    done(nodes, "pin", "Shop", "offsite", "b")
    shown = json.loads(done(nodes, "show", "Shop", "offsite"))
    assert (shown["node"], shown["documents"], shown["undelivered"]) == ("b", 1, 0)
    done(nodes, "pin", "Shop", "offsite", "--any")
    assert "node" not in json.loads(done(nodes, "show", "Shop", "offsite"))
    done(nodes, "delete", "Shop", "offsite")
    assert json.loads(done(nodes, "list", "Shop", "-o", "json")) == []


def test_a_definition_comes_from_a_file_and_keeps_its_secrets(nodes: DocumentCluster, tmp_path: Path) -> None:
    webhook = {"url": "http://127.0.0.1:9/orders", "headers": {"Authorization": "Bearer 7"}}
    file = tmp_path / "billing.json"
    file.write_text(json.dumps({"where": {"Total": {"from": 10}}, "webhook": webhook}))
    done(nodes, "create", "Shop", "billing", str(file), "--collection", "Orders")
    done(nodes, "pin", "Shop", "billing", "a")
    assert "Bearer" not in done(nodes, "show", "Shop", "billing")
    (record,) = nodes["a"].context[DatabaseTasks].records("Shop")
    assert record.document == {
        "where": {"Total": {"from": 10}},
        "webhook": webhook,
        "collection": "Orders",
        "node": "a",
    }
    done(nodes, "delete", "Shop", "billing")


@pytest.mark.parametrize(
    ("arguments", "content", "text"),
    [
        (("list", "Shp"), None, "Did you mean: Shop"),
        (("show", "Shop", "none"), None, "af tasks list"),
        (("delete", "Shop", "none"), None, "af tasks list"),
        (("create", "Shop", "x"), None, "--webhook"),
        (("create", "Shop", "x", "-"), "[1]", "no JSON object"),
        (("create", "Shop", "x", "-"), "{", "is not JSON"),
        (("create", "Shop", "x", "--to-database", "y"), None, "--replicate URL"),
        (("create", "Shop", "x", "--webhook", "here"), None, "begins with http"),
        (("create", "Shop", "x", "--collection", "Orders", "--table", "orders"), None, "no analytic database"),
        (("pin", "Shop", "x"), None, "--any"),
    ],
)
def test_errors_are_explained(
    nodes: DocumentCluster, arguments: tuple[str, ...], content: str | None, text: str
) -> None:
    refused = af(nodes, *arguments, content=content)
    assert refused.exit_code == 1, refused.stderr
    assert text in " ".join(refused.stderr.split())
    assert "Traceback" not in refused.stderr
