"""Clients of a database on several nodes, while nodes fail. The nodes are real, and the network can be cut."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.client import (
    AllNodesDownError,
    AnswerLostError,
    DocumentConflictError,
    DocumentStore,
    ProblemError,
)
from app_framework.client.documents import bulk_insert
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.errors import ServiceUnavailableError
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.client.documents.network import Network
from tests.documents.http.document_nodes import DocumentCluster, DocumentNode, document_nodes, until

pytestmark = pytest.mark.slow

JOHN, DOE = {"Name": "John"}, {"Name": "Doe"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b", "c") as found:
        body = {"name": "Spade", "members": ["a", "b"]}
        found["a"].http.post("/databases", json=body).raise_for_status()
        until(lambda: found["b"].databases.records["Spade"].member("b").exists, "b has a copy")  # type: ignore[union-attr]
        found["a"].http.put("/databases/Spade/docs/users/1", json={"n": 1}).raise_for_status()
        path = "/databases/Spade/docs/users/1"
        until(lambda: found["b"].http.get(path, headers={"X-No-Forward": "1"}).status_code == 200, "b has it")
        yield found


@pytest.fixture
def network() -> Network:
    return Network()


Connect = Callable[..., DocumentStore]


@pytest.fixture
def connect(network: Network, nodes: dict[str, DocumentNode], tmp_path: Path) -> Iterator[Connect]:
    """Return a store for the given nodes, with a cache of this test."""
    with ExitStack() as stack:

        def connected(*urls: str, **options: Any) -> DocumentStore:
            store = DocumentStore(urls, "Spade", cache_folder=tmp_path, transport=network, **options)
            return stack.enter_context(store)

        yield connected


def load(store: DocumentStore) -> dict[str, Any] | None:
    with store.session() as session:
        return session.load("users/1")


def test_the_url_of_any_node_is_enough(connect: Connect, network: Network, nodes: dict[str, DocumentNode]) -> None:
    """Also of one without the database. The documents come directly from a node that has them."""
    assert load(connect(nodes["c"].url)) == {"n": 1}
    assert network.requests[0] == ("GET", nodes["c"].url, "/databases/Spade/topology")
    assert network.users() == [nodes["a"].url]


def test_a_node_that_is_down_at_the_start_does_not_matter(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    network.down = {nodes["a"].url}
    assert load(connect(nodes["a"].url, nodes["c"].url)) == {"n": 1}


def test_a_later_run_knows_the_other_nodes(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode], tmp_path: Path
) -> None:
    """From the cache, which damaged files do not disturb."""
    load(connect(nodes["a"].url))
    (tmp_path / "damaged.json").write_text("{")
    (tmp_path / "foreign.json").write_text('{"name": "Spade", "members": 7}')
    network.down = {nodes["a"].url}
    assert load(connect(nodes["a"].url)) == {"n": 1}
    (file,) = tmp_path.glob("Spade-*.json")
    assert set(json.loads(file.read_text())["members"]) == {nodes["a"].url, nodes["b"].url}


@pytest.mark.parametrize("how", ["down", "frozen"])
def test_users_do_not_notice_that_the_preferred_node_fails(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode], how: str
) -> None:
    """Only the first request after it takes longer, and the node gets requests again when it responds to a probe."""
    store = connect(nodes["a"].url)
    assert load(store) == {"n": 1}
    getattr(network, how).add(nodes["a"].url)
    network.requests.clear()
    assert load(store) == {"n": 1}
    assert load(store) == {"n": 1}
    assert network.users() == [nodes["a"].url, nodes["b"].url, nodes["b"].url]
    getattr(network, how).clear()

    def is_back() -> bool:
        network.requests.clear()
        load(store)
        return network.users() == [nodes["a"].url]

    until(is_back, "the preferred node is used again")


def test_the_next_node_is_asked_once_before_it_is_needed(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    """So it has loaded its routes when the preferred one fails."""
    store = connect(nodes["a"].url)
    load(store)
    until(lambda: any(url == nodes["b"].url for _, url, _ in network.requests), "the next node is asked")
    for _ in range(3):
        load(store)
    assert [path for _, url, path in network.requests if url != nodes["a"].url] == ["/databases/Spade/topology"]


def test_a_slow_response_is_not_a_failure(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node responds to short requests meanwhile, so the client does not fail over."""
    store = connect(nodes["a"].url)
    load(store)
    handle = network._real.handle_async_request

    checked = asyncio.Event()  # set by a short request, with which the client checks the node

    async def slowly(request: httpx.Request) -> httpx.Response:
        if "/docs" in request.url.path:
            await asyncio.wait_for(checked.wait(), 30)
        else:
            checked.set()
        return await handle(request)

    monkeypatch.setattr(network._real, "handle_async_request", slowly)
    network.requests.clear()
    assert load(store) == {"n": 1}
    assert network.users() == [nodes["a"].url]


def test_when_all_nodes_are_down_one_error_has_the_reason_of_each(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    store = connect(nodes["a"].url)
    load(store)
    network.down = {node.url for node in nodes.values()}
    for each in (store, connect(nodes["c"].url, nodes["a"].url)):
        with pytest.raises(AllNodesDownError, match="no node of database 'Spade' answers") as caught:
            load(each)
        assert dict(caught.value.tried).keys() >= {nodes["a"].url}
        assert all(url in str(caught.value) for url, _ in caught.value.tried)
        assert {reason for _, reason in caught.value.tried} == {"nothing is listening there"}
    network.down = set()
    assert load(store) == {"n": 1}


def test_the_only_node_that_is_slow_gets_all_the_time(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    """Until the time limit ends."""
    store = connect(nodes["a"].url, timeout_s=2.0)
    load(store)
    network.frozen, network.down = {nodes["a"].url}, {nodes["b"].url}
    began_s = time.monotonic()
    with pytest.raises(ServiceUnavailableError, match="did not respond within"):
        load(store)
    assert time.monotonic() - began_s >= 1.5


@pytest.mark.parametrize("optimistic", [False, True])
def test_a_write_whose_response_is_lost_is_stored_once(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode], optimistic: bool
) -> None:
    """The second node may have it already, and then refuses the change vector that was expected."""
    store = connect(nodes["a"].url, wait_for_replicas=1)
    with store.session(optimistic_concurrency=optimistic) as session:
        user = {"n": 1}
        id_ = session.store(user, collection="Users")
        session.save_changes()
        user["n"] = 2
        network.deaf = {nodes["a"].url}
        assert session.save_changes() == 1
        user["n"] = 3
        session.save_changes()
    for node in nodes.values():
        until(lambda node=node: node.http.get(f"/databases/Spade/docs/{id_}").json().get("n") == 3, "it is there")  # type: ignore[misc]
        assert node.http.get("/databases/Spade/conflicts").json() == []


def test_a_write_is_not_retried_against_your_will(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    store = connect(nodes["a"].url, retry_writes=False)
    with store.session() as session:
        session.load("users/1")
        session.store({"n": 1}, "lost/1")
        network.deaf = {nodes["a"].url}
        with pytest.raises(AnswerLostError):
            session.save_changes()
    assert load(store) == {"n": 1}, "reads go on"


def test_reads_are_shared_and_writes_are_not(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    store = connect(nodes["a"].url, read_balance="round-robin")
    for _ in range(4):
        load(store)
    assert network.users() == [nodes["a"].url, nodes["b"].url] * 2
    network.requests.clear()
    with store.session() as session:
        for number in range(3):
            session.store({"n": number}, "shared/1")
            session.save_changes()
    assert set(network.users()) == {nodes["a"].url}


def test_a_change_of_the_nodes_is_noticed(connect: Connect, nodes: dict[str, DocumentNode], tmp_path: Path) -> None:
    """A response shows the newer revision of the database."""
    store = connect(nodes["a"].url)
    load(store)
    nodes["a"].http.post("/databases/Spade/nodes", json={"node": "c"}).raise_for_status()

    def is_known() -> bool:
        load(store)
        (known,) = [json.loads(path.read_text()) for path in tmp_path.glob("Spade-*.json")]
        return bool(known["revision"] == nodes["a"].databases.record("Spade").revision)

    until(is_known, "the topology is read again")
    until(lambda: nodes["c"].databases.record("Spade").member("c").exists, "c has a copy")  # type: ignore[union-attr]
    nodes["a"].http.delete("/databases/Spade/nodes?node=c").raise_for_status()


def test_a_bulk_insert_survives_the_loss_of_a_node_without_duplicates(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk_insert, "BATCH_DOCUMENTS", 100)
    store, progress = connect(nodes["a"].url), []
    with store.bulk_insert(on_progress=progress.append) as bulk:
        for number in range(500):
            bulk.store({"number": number}, collection="Bulk")
            if number == 250:
                network.deaf = {nodes["a"].url}
    assert bulk.stored == progress[-1].documents == 500
    assert len(progress) >= 5
    for node in (nodes["a"], nodes["b"]):
        until(lambda node=node: node.databases["Spade"].file.counts().get("Bulk") == 500, "all are there")  # type: ignore[misc]


def test_a_bulk_insert_raises_what_a_node_refuses(connect: Connect, nodes: dict[str, DocumentNode]) -> None:
    with pytest.raises(Exception, match="id"), connect(nodes["a"].url).bulk_insert() as bulk:
        bulk.store({"n": 1}, "x" * 2_000)


def test_following_continues_at_another_node(
    connect: Connect, network: Network, nodes: dict[str, DocumentNode]
) -> None:
    """Without a gap, from the last position."""
    store = connect(nodes["a"].url)
    write = nodes["b"].http.put

    async def follow() -> list[str]:
        found = []
        async with store:
            async for change in store.changes(collection="News"):
                found.append(change.id)
                if len(found) == 1:
                    network.down = {nodes["a"].url}
                    await asyncio.to_thread(nodes["a"].http.put, "/databases/Spade/docs/news/2", json={})
                if change.id == "news/2":
                    return found
        return found

    async def both() -> list[str]:
        following = asyncio.create_task(follow())
        number = 0
        while not following.done():  # the stream begins at a time that nobody knows
            number += 1
            await asyncio.to_thread(write, "/databases/Spade/docs/news/1", json={"number": number})
            await asyncio.wait({following}, timeout=0.1)
        return await following

    found = asyncio.run(both())
    assert found[0] == "news/1"
    assert found[-1] == "news/2"
    assert ("GET", nodes["b"].url, "/databases/Spade/changes") in network.requests


@pytest.mark.parametrize("name", ["a", "c"])
def test_a_conflict_is_raised_with_its_versions_and_resolved_by_a_write(
    connect: Connect, nodes: DocumentCluster, name: str
) -> None:
    """In a client and inside a node, also where changes of others are noticed."""
    for number, store in enumerate((connect(nodes[name].url), nodes[name].context[DocumentStore])):
        id_ = f"conflicts/{name}{number}"
        nodes.conflict("Spade", id_, {"Name": "John"}, {"Name": "Doe"})
        with store.session("Spade", optimistic_concurrency=True) as session:
            with pytest.raises(DocumentConflictError) as caught:
                session.load(id_)
            assert [each.document for each in caught.value.versions] in ([JOHN, DOE], [DOE, JOHN])
            assert {each.node for each in caught.value.versions} == {"a", "b"}
            session.store({"Name": "John Doe"}, id_)
            assert session.save_changes() == 1
        with store.session("Spade") as session:
            assert session.load(id_) == {"Name": "John Doe"}


def test_credentials_are_sent_and_their_absence_is_explained(tmp_path: Path) -> None:
    """Those of the argument, and those in the URL."""
    properties = {
        "app.data-dir": str(tmp_path / "node"),
        "server.port": 0,
        "security.users.ana.password": "s3cret-1",
        "security.users.ana.roles": ["admin"],
    }
    auto = [SecurityAutoConfiguration, DocumentsAutoConfiguration, WebAutoConfiguration]
    with ContextRunner(auto=auto).properties(properties).run() as context:
        url = context.addresses["http"]
        httpx.post(f"{url}/databases", json={"name": "Spade"}, auth=("ana", "s3cret-1")).raise_for_status()
        with DocumentStore(url, "Spade", auth=("ana", "s3cret-1"), cache_folder=tmp_path) as store:
            write(store)
        with DocumentStore(url.replace("//", "//ana:s3cret-1@"), "Spade", cache_folder=tmp_path) as store:
            assert load(store) == {"n": 1}
        for auth in (None, ("ana", "wrong")):
            with DocumentStore(url, "Spade", auth=auth, cache_folder=tmp_path) as store:
                with pytest.raises(ProblemError) as caught:
                    load(store)
                assert caught.value.code == "UNAUTHENTICATED"


def write(store: DocumentStore) -> None:
    with store.session() as session:
        session.store({"n": 1}, "users/1")
        session.save_changes()
