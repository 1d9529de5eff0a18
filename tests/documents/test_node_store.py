"""The document store that components of a node receive."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from app_framework.boot import Environment, Lifecycle, bean
from app_framework.boot.lifecycle import ComponentCreationError
from app_framework.client import ConcurrencyError, DocumentStore, SessionError
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import UnknownDatabaseError
from app_framework.documents.node_store import PHASE
from app_framework.documents.settings import ConflictResolver
from app_framework.testing import ContextRunner
from tests.documents.http.document_nodes import DocumentCluster, DocumentNode, document_nodes, until


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Spade is on a and b, and c reaches it through them."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b", "c") as found:
        found["a"].http.post("/databases", json={"name": "Spade", "members": ["a", "b"]}).raise_for_status()
        until(lambda: all("Spade" in node.databases.records for node in found.values()), "all know it")
        until(lambda: "Spade" in found["b"].databases, "b has a copy")
        yield found


@pytest.mark.parametrize("name", ["a", "c"])
def test_a_component_uses_the_sessions_of_clients(nodes: dict[str, DocumentNode], name: str) -> None:
    """From a thread of its own, for databases of this node and of others."""
    store = nodes[name].context[DocumentStore]
    with store.session("Spade", optimistic_concurrency=True) as session:
        user = {"name": "Ada", "text": "x" * 400_000}
        id_ = session.store(user, collection="Users")
        assert session.save_changes() == 1
        assert nodes["a"].http.get(f"/databases/Spade/docs/{id_}").json()["name"] == "Ada"
        nodes["a"].http.patch(f"/databases/Spade/docs/{id_}", json={"name": "Bo"}).raise_for_status()
        user["name"] = "Cy"
        with pytest.raises(ConcurrencyError) as caught:
            session.save_changes()
        assert caught.value.id == id_
    with store.session("Spade") as session:
        found = session.load(id_)
        assert found is not None
        assert found["name"] == "Bo"
        assert session.load("users/none") is None
        assert [each["name"] for each in session.query("Users", where={"@id": id_})] == ["Bo"]
        session.delete(id_)
        session.save_changes()
    with pytest.raises(UnknownDatabaseError, match="Did you mean: Spade"), store.session("Spde") as session:
        session.load("users/1")


@pytest.mark.parametrize("name", ["a", "c"])
def test_changes_are_followed_inside_a_node(nodes: dict[str, DocumentNode], name: str) -> None:
    store, write = nodes[name].context[DocumentStore], nodes["a"].http.put
    write(f"/databases/Spade/docs/{name}/0", json={}).raise_for_status()
    changes = store.changes("Spade", collection=name.upper(), after="0")
    for number, change in enumerate(changes, start=1):
        assert change.id == f"{name}/{number - 1}"
        if number == 3:
            break
        write(f"/databases/Spade/docs/{name}/{number}", json={}).raise_for_status()


@pytest.mark.slow
def test_a_node_that_cannot_be_reached_is_left_for_the_next_one(nodes: DocumentCluster) -> None:
    """Reads and writes of c go to b while a hears nothing from it."""
    nodes["a"].http.put("/databases/Spade/docs/cut/1", json={"n": 1}).raise_for_status()
    until(lambda: nodes["b"].databases["Spade"].read("cut/1") is not None, "b has it")
    nodes.network.hold("a", "c")
    active = nodes.members.members["a"]
    try:
        with nodes["c"].context[DocumentStore].session("Spade") as session:
            assert session.load("cut/1") == {"n": 1}
            nodes.members.members["a"] = replace(active, status="INACTIVE")
            session.store({"n": 2}, "cut/2")
            session.save_changes()
        assert nodes["b"].databases["Spade"].read("cut/2") is not None
    finally:
        nodes.members.members["a"] = active
        nodes.network.release("a", "c")


class Greeter(Lifecycle):
    """A component that uses the store when the node starts."""

    phase = PHASE + 1

    def __init__(self, store: DocumentStore) -> None:
        self.store = store
        self.found: dict[str, Any] | None = None

    async def start(self) -> None:
        """Write and read a document."""
        async with self.store.session() as session:
            session.store({"n": 1}, "users/1")
            await session.save_changes()
            session.clear()
            self.found = await session.load("users/1")
        with pytest.raises(SessionError, match="write `async with`"), self.store.session() as plain:
            plain.load("users/2")

    async def stop(self) -> None:
        """Do nothing."""


@pytest.mark.slow
def test_an_application_declares_a_database_and_uses_it(tmp_path: Path) -> None:
    """The only declared database is the default one."""
    properties = {"app.data-dir": str(tmp_path), "documents.databases.Spade.replication-factor": 1}
    runner = ContextRunner(auto=[DocumentsAutoConfiguration], sources=[Greeter]).properties(properties)
    with runner.run() as context:
        assert context[Greeter].found == {"n": 1}
        with context[DocumentStore].session() as session:
            assert session.load("users/1") == {"n": 1}


@pytest.mark.slow
def test_a_declared_database_uses_a_function_of_the_application(tmp_path: Path) -> None:
    @bean
    def merge_carts() -> ConflictResolver:
        """Merge carts."""
        return ConflictResolver("merge-carts", lambda carts: carts[0])

    properties = {"app.data-dir": str(tmp_path), "documents.databases.Spade.conflicts.Carts.function": "merge-carts"}
    runner = ContextRunner(auto=[DocumentsAutoConfiguration], sources=[merge_carts]).properties(properties)
    with runner.run() as context:
        databases = context[DocumentDatabases]
        assert databases.settings("Spade").strategy("Carts") is not None
        DocumentsAutoConfiguration().check_databases(context[Environment])  # `af config check` knows no functions


def test_a_component_that_starts_too_early_gets_an_error_with_its_phase(tmp_path: Path) -> None:
    class Hasty(Greeter):
        """One that starts before the databases."""

        phase = 0

    runner = ContextRunner(auto=[DocumentsAutoConfiguration], sources=[Hasty])
    properties = {"app.data-dir": str(tmp_path), "documents.databases.Spade.replication-factor": 1}
    with pytest.raises(ComponentCreationError) as caught, runner.properties(properties).run():
        pass
    assert "a phase above 910" in str(caught.value.__cause__)


@pytest.mark.slow
def test_an_application_may_bring_its_own_store(tmp_path: Path) -> None:
    """For example one of another cluster."""

    @bean
    def other() -> DocumentStore:
        """The store of another cluster."""
        return DocumentStore("http://localhost:1", "Far", cache_folder=tmp_path)

    runner = ContextRunner(auto=[DocumentsAutoConfiguration], sources=[other])
    with runner.properties({"app.data-dir": str(tmp_path)}).run() as context:
        assert context[DocumentStore].database == "Far"
