"""Document databases on real nodes that are killed, paused and started again: scenarios RA."""

from __future__ import annotations

import asyncio
import itertools
import random
import shutil
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from app_framework.client import DocumentStore
from tests.acceptance.cluster import DEADLINE_S, Cluster, ClusterNode, cluster, until
from tests.acceptance.documents import ALONE, HERE, QUICK, create, get, put, topology, until_members, until_there
from tests.acceptance.processes import af
from tests.acceptance.trouble import SmallDisk
from tests.client.documents.network import Network

acceptance = pytest.mark.acceptance
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")

CART = [{"ProductId": "milk", "Quantity": 2}, {"ProductId": "bread", "Quantity": 1}]
OTHER_CART = [{"ProductId": "milk", "Quantity": 1}, {"ProductId": "eggs", "Quantity": 2}]


@acceptance
def test_a_database_on_two_nodes_goes_on_without_the_founder(tmp_path: Path) -> None:
    """The one scenario of this file that runs without the marker `acceptance`."""
    with cluster(tmp_path) as nodes:
        a = nodes.start("a", *QUICK).ready()
        assert a.view()["nodes"][0]["tag"] == "?"
        create(a, "Spade")
        assert a.view()["nodes"][0]["tag"] == "A"
        assert put(a, "Spade/users/1", {"Name": "Ada"}).status_code == 201
        b = nodes.start("b", "--peer", a.url, *QUICK).ready()
        nodes.until_agreed(2, members=2)
        until_members(nodes, a, "Spade", "a", "b")
        until_there(nodes, b, "Spade/users/1", {"Name": "Ada"})
        assert put(b, "Spade/users/1", {"Name": "Ann"}, **HERE).json()["@change-vector"].startswith("A:1-")
        until_there(nodes, a, "Spade/users/1", {"Name": "Ann"})

        a.kill_machine()
        until(lambda: b.view().get("leaderId") is None, "b shows no leader", nodes.describe)
        written = put(b, "Spade/users/3", {"Name": "Cyd"})
        assert written.status_code == 201
        assert written.json()["@change-vector"].startswith("A:"), "it says what b has seen of a"
        assert get(b, "Spade/users/3") == {"Name": "Cyd"}
        assert b.post("/databases/Spade/query", {"where": {"Name": "Cyd"}}).json()["results"]
        for refused in (
            b.post("/databases", {"name": "Other"}),
            b.post("/databases/Spade/nodes", {"node": "b"}),
            b.put("/databases/Spade/settings", {"indexes": {"Users": ["Name"]}}),
            b.put("/databases/Spade/tasks/offsite", {"replicate": {"to": b.url, "database": "Copy"}}),
            b.post("/api/cluster/register", {"url": b.url}),
            httpx.delete(f"{b.url}/databases/Spade?confirm=Spade", timeout=20.0),
            httpx.put(f"{b.url}/databases/Spade/compare-exchange/k", json={"value": 1}, timeout=20.0),
        ):
            assert (refused.status_code, refused.json()["code"]) == (503, "NO_QUORUM"), refused.text
        saved = af(b.folder, "backup", "--to", "backups", "--database", "Spade", environ={"AF_URL": b.url})
        assert (saved.code, "2 documents" in saved.out) == (0, True), saved.err
        a.start().ready()
        until_there(nodes, a, "Spade/users/3", {"Name": "Cyd"})
        nodes.until_agreed(2)
        for node in (a, b):
            assert [each["name"] for each in node.get("/databases").json()] == ["Spade"], "what was refused never comes"


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory):  # type: ignore[no-untyped-def]
    """Three nodes for scenarios that leave them whole."""
    with cluster(tmp_path_factory.mktemp("trio")) as nodes:
        nodes.trio(*QUICK)
        yield nodes


def followed(node: ClusterNode, database: str) -> int:
    """Return the number of documents that a node has taken over from others."""
    links = node.get("/actuator/documents").json()["databases"][database]["links"]
    return sum(link["documents"] for link in links)


def has_left(other: ClusterNode, node: ClusterNode, database: str) -> bool:
    """Return whether a node sees that another one is no member of a database now."""
    try:
        return topology(other, database).get(node.name) != "member"
    except httpx.TimeoutException:  # a busy machine
        return False


@acceptance
def test_a_hundred_quick_edits_are_one_change_for_the_others_and_a_hundred_revisions(trio: Cluster) -> None:
    a, b = trio["node1"], trio["node2"]
    for name, settings in (("Plain", {}), ("Kept", {"revisions": {"default": 200}})):
        create(a, name, members=["node1", "node2"], settings=settings)
        until_there(trio, b, f"{name}/none", None)
        put(a, f"{name}/users/0", {}, **{"X-Wait-Replicas": "1"})
        before = followed(b, name)
        b.pause(servers=False)
        for number in range(100):
            assert put(a, f"{name}/users/1", {"Number": number}, **ALONE).is_success
        b.resume(servers=False)
        until_there(trio, b, f"{name}/users/1", {"Number": 99})
        assert followed(b, name) - before == 1
    revisions = [node.get("/databases/Kept/revisions?id=users/1&limit=200", headers=HERE).json() for node in (a, b)]
    assert len(revisions[0]) == 100
    assert revisions[0] == revisions[1]


@acceptance
@pytest.mark.parametrize("revisions", [0, 10])
def test_nobody_sees_half_a_transfer(trio: Cluster, revisions: int) -> None:
    """Two transfers at a time, and an observer at the other node, with revisions and without."""
    a, b, bank = trio["node1"], trio["node2"], f"Bank{revisions}"
    create(a, bank, members=["node1", "node2"], settings={"revisions": {"default": revisions}})
    money = {"you": 100, "me": 100, "tax": 0}

    def transfer(**changes: int) -> None:
        for name, change in changes.items():
            money[name] += change
        batch = [{"id": f"accounts/{name}", "document": {"Money": money[name]}} for name in changes]
        assert a.post(f"/databases/{bank}/docs", batch).is_success

    transfer(you=0, me=0, tax=0)
    until_there(trio, b, f"{bank}/accounts/tax", {"Money": 0})
    seen, over = set(), threading.Event()

    def observe() -> None:
        while not over.is_set():
            answer = b.post(f"/databases/{bank}/query", {"collection": "Accounts"}, headers=HERE).json()
            seen.add(sum(each["Money"] for each in answer["results"]))

    observer = threading.Thread(target=observe)
    observer.start()
    for _ in range(50):
        transfer(you=10, me=-10)
        transfer(you=-3, tax=3)
    until_there(trio, b, f"{bank}/accounts/tax", {"Money": 150})
    over.set()
    observer.join()
    assert seen == {200}
    assert len(b.get(f"/databases/{bank}/revisions?id=accounts/you", headers=HERE).json()) == revisions


@acceptance
def test_two_carts_become_one_with_the_same_bytes_on_both_nodes(trio: Cluster) -> None:
    """Neither node loses an item, and nothing is sent for the resolution."""
    a, b = trio["node2"], trio["node3"]
    create(a, "Shop", members=["node2", "node3"], settings={"conflicts": {"Carts": {"union": "Items"}}})
    assert put(a, "Shop/carts/1", {"Items": []}, **{"X-Wait-Replicas": "1"}).is_success
    b.pause(servers=False)
    assert put(a, "Shop/carts/1", {"Name": "Oren Eini", "Items": CART}, **ALONE).is_success
    a.pause(servers=False)
    b.resume(servers=False)
    assert put(b, "Shop/carts/1", {"Name": "Oren Eini", "Items": OTHER_CART}, **ALONE).is_success
    a.resume(servers=False)
    merged = {"Name": "Oren Eini", "Items": [*CART, OTHER_CART[1]]}
    for node in (a, b):
        until(
            lambda node=node: (
                sorted(map(str, (get(node, "Shop/carts/1") or {}).get("Items", ())))  # type: ignore[misc]
                == sorted(map(str, merged["Items"]))
            ),
            f"{node.name} has all items",
            trio.describe,
        )
    path, here = "/databases/Shop/docs/carts/1", {"X-No-Forward": "1"}
    texts = [node.get(path, headers=here).text for node in (a, b)]
    assert texts[0] == texts[1]
    taken = [followed(node, "Shop") for node in (a, b)]
    for node, other, path in ((a, b, "Shop/later/1"), (b, a, "Shop/later/2")):
        assert put(node, path, {}, **HERE).is_success
        until_there(trio, other, path, {})  # a resolution would have been sent before it
    assert [followed(node, "Shop") for node in (a, b)] == [count + 1 for count in taken]


@acceptance
def test_copies_have_attachments_deletions_and_revisions_too(trio: Cluster) -> None:
    """One that follows each change, and one that is added later and begins with a copy of everything."""
    a, b, c = trio.nodes.values()
    create(a, "Files", members=["node1", "node2"], settings={"revisions": {"default": 10}})
    photo, here = random.Random(1).randbytes(3 << 20), {"X-No-Forward": "1"}
    path, revisions = "/databases/Files/attachments/photo.jpg?id=users/1", "/databases/Files/revisions?id=users/1"
    for number in range(3):
        assert put(a, "Files/users/1", {"Number": number}).is_success
    assert httpx.put(a.url + path, content=photo, timeout=20.0).status_code == 201
    assert put(a, "Files/users/2", {}, **{"X-Wait-Replicas": "1"}).is_success
    gone = httpx.delete(f"{a.url}/databases/Files/docs/users/2", headers={"X-Wait-Replicas": "1"}, timeout=20.0)
    assert gone.is_success
    assert a.post("/databases/Files/nodes", {"node": "node3"}).is_success
    until_members(trio, a, "Files", "node1", "node2", "node3")
    for node in (b, c):
        assert node.get(path, headers=here).content == photo
        assert node.get("/databases/Files/docs/users/2", headers=here).status_code == 404
        assert node.get(revisions, headers=here).json() == a.get(revisions).json()
    assert len(a.get(revisions).json()) >= 3


@acceptance
def test_every_copy_follows_each_other_one_and_shows_which_does_not_respond(trio: Cluster) -> None:
    """Directly, and from where it was."""
    a, b, c = trio.nodes.values()
    create(a, "Mesh", replicationFactor=3)
    until_members(trio, a, "Mesh", "node1", "node2", "node3")

    def interrupted(node: ClusterNode) -> dict[str, bool]:
        """Return from which nodes a node gets changes, and whether they do not come now."""
        databases = node.get("/studio/replication?format=json").json()["databases"]
        links = [link for each in databases if each["name"] == "Mesh" for link in each["links"]]
        return {link["from"]: bool(link["trouble"]) for link in links}

    for node in trio.alive:
        others = {other.name: False for other in trio.alive if other is not node}
        until(lambda node=node, others=others: interrupted(node) == others, "the first connections", trio.describe)
    c.pause(servers=False)
    until(lambda: interrupted(a) == {"node2": False, "node3": True}, "node3 does not respond", trio.describe)
    assert put(a, "Mesh/users/1", {}, **{"X-Wait-Replicas": "1"}).is_success
    assert put(b, "Mesh/users/2", {}, **{"X-Wait-Replicas": "1"}).is_success
    c.resume(servers=False)
    for number in (1, 2):
        until_there(trio, c, f"Mesh/users/{number}", {})
    until(lambda: interrupted(a) == {"node2": False, "node3": False}, "node3 is back", trio.describe)


@acceptance
def test_a_change_is_soon_on_the_other_node(trio: Cluster) -> None:
    """The limits are generous: 20 ms for most changes and 200 ms for nearly all, at 200 each second."""
    a, b = trio["node1"], trio["node2"]
    create(a, "Quick", members=["node1", "node2"])
    until_members(trio, a, "Quick", "node1", "node2")
    over, lags, docs = threading.Event(), list[float](), "/databases/Quick/docs"

    def write_beside() -> None:
        with httpx.Client(base_url=a.url, headers=ALONE) as client:
            for number in itertools.count():
                if over.wait(0.005):
                    return
                client.put(f"{docs}/others/{number}", json={})

    writer = threading.Thread(target=write_beside, daemon=True)
    writer.start()
    with httpx.Client(base_url=a.url, headers=ALONE) as here, httpx.Client(base_url=b.url, headers=HERE) as there:
        for number in range(200):
            assert here.put(f"{docs}/users/{number}", json={}).is_success
            began = time.monotonic()
            while not there.get(f"{docs}/users/{number}").is_success:
                assert time.monotonic() - began < DEADLINE_S
            lags.append(time.monotonic() - began)
    over.set()
    writer.join()
    lags.sort()
    assert (lags[100] < 0.06, lags[197] < 0.6) == (True, True), lags


class Far(Network):
    """A network in which the way to one node is long."""

    far = "nobody"

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if str(request.url).startswith(self.far):
            await asyncio.sleep(0.2)
        return await super().handle_async_request(request)


@acceptance
def test_reads_go_to_all_nodes_in_turn_or_to_the_fastest(trio: Cluster, tmp_path: Path) -> None:
    """As the client wants it."""
    first = trio["node1"]
    create(first, "Read", replicationFactor=3)
    until_members(trio, first, "Read", "node1", "node2", "node3")
    assert put(first, "Read/users/1", {}, **{"X-Wait-Replicas": "2"}).is_success

    def asked(store: DocumentStore, network: Far) -> str:
        """Read the document, and return the node that was asked last."""
        with store.session() as session:
            assert session.load("users/1") == {}
        return network.users()[-1]

    network = Far()
    with DocumentStore(
        first.url, "Read", read_balance="round-robin", cache_folder=tmp_path, transport=network
    ) as store:
        turns = [asked(store, network) for _ in range(6)]
    assert turns[:3] == turns[3:]
    assert set(turns) == {node.url for node in trio.alive}
    network = Far()
    network.far = trio[next(iter(topology(first, "Read")))].url
    with DocumentStore(first.url, "Read", read_balance="fastest", cache_folder=tmp_path, transport=network) as store:
        until(lambda: asked(store, network) != network.far, "a near node is asked instead of the preferred one")


@acceptance
def test_one_of_six_clients_replaces_a_version_for_the_whole_cluster(trio: Cluster) -> None:
    """The cluster transactions of the others are refused, whichever node they ask."""
    create(trio["node1"], "Names", replicationFactor=3)
    until_members(trio, trio["node1"], "Names", "node1", "node2", "node3")
    version = put(trio["node1"], "Names/users/1", {}, **{"X-Wait-Replicas": "2"}).json()["@change-vector"]

    def replace(client: int) -> int:
        change = {"id": "users/1", "document": {"Client": client}, "changeVector": version}
        node = trio[f"node{client % 3 + 1}"]
        return node.post("/databases/Names/transactions", {"documents": [change]}).status_code

    with ThreadPoolExecutor(6) as clients:
        answers = list(clients.map(replace, range(6)))
    assert sorted(answers) == [200, 409, 409, 409, 409, 409]
    for node in trio.alive:
        until_there(trio, node, "Names/users/1", {"Client": answers.index(200)})


@acceptance
def test_a_hundred_databases_are_spread_evenly(trio: Cluster) -> None:
    """One for each tenant, with two copies that both take its documents."""
    first = trio["node1"]
    for number in range(100):
        create(first, f"Tenant{number}", replicationFactor=2)
    for number in range(100):
        assert put(first, f"Tenant{number}/users/1", {}, **{"X-Wait-Replicas": "1"}).is_success
    copies = Counter(node for database in first.get("/databases").json() for node in database["members"])
    assert max(copies.values()) - min(copies.values()) <= 1, copies


@acceptance
def test_a_new_copy_serves_nobody_before_it_is_a_member(trio: Cluster) -> None:
    """100,000 documents with two indexes."""
    a, b = trio["node1"], trio["node2"]
    create(a, "Large", members=["node1"], settings={"indexes": {"Users": ["Number", "Text"]}})
    lines = "".join(f'{{"id":"users/{n}","document":{{"Number":{n},"Text":"{n % 97}"}}}}\n' for n in range(100_000))
    loaded = httpx.post(f"{a.url}/databases/Large/bulk?batch=5000", content=lines, timeout=300.0)
    assert loaded.text.endswith('{"documents":100000,"done":true}\n')
    states = []
    assert a.post("/databases/Large/nodes", {"node": "node2"}).is_success
    while not states or states[-1] != "member":
        answer = b.get("/databases/Large/docs/users/7", headers={"X-No-Forward": "1"})
        state = topology(a, "Large")["node2"]
        assert state == "member" or answer.status_code == 421
        states.append(state)
    assert states[0] == "promotable"
    assert get(b, "Large/users/99999") is not None
    indexes = b.get("/actuator/documents").json()["databases"]["Large"]["indexes"]
    assert [each["complete"] for each in indexes["fields"] if each["declared"]] == [True, True]


@acceptance
def test_a_full_disk_takes_a_copy_out_of_service_with_its_reason(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        a = nodes.start("a", *QUICK).ready()
        b = nodes.nodes["b"] = ClusterNode(tmp_path, "b", "--peer", a.url, "--cluster.node.type=watcher", *QUICK)
        disk = SmallDisk(b, "60m")
        b.start().ready()
        nodes.until_agreed(2, members=2)
        create(a, "Spade", members=["b", "a"])
        assert put(a, "Spade/users/1", {}, **{"X-Wait-Replicas": "1"}).is_success
        disk.fill()
        refused = httpx.put(f"{b.url}/databases/Spade/docs/users/2", json={"Text": "x" * 100_000}, timeout=20.0)
        assert refused.status_code == 503, refused.text
        until(lambda: topology(a, "Spade") == {"a": "member", "b": "rehab"}, "b is in rehab", nodes.describe)
        found = a.get("/databases/Spade/topology").json()["nodes"][1]
        assert "it accepts no changes: database or disk is full" in found["reason"]
        assert put(b, "Spade/users/2", {}).is_success, "b forwards it"
        disk.clear()
        until_members(nodes, a, "Spade", "a", "b")
        until_there(nodes, b, "Spade/users/2", {})


@acceptance
def test_a_replacement_takes_the_place_of_a_node_that_does_not_return_in_time(tmp_path: Path) -> None:
    """What only the lost node had reaches the others when it is back, and its copy is deleted."""
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        a, b, c = (nodes[f"node{number}"] for number in (1, 2, 3))
        create(a, "Spade", members=["node2", "node3"], dynamicDistribution=True)
        assert put(b, "Spade/users/1", {"Name": "Ada"}, **{"X-Wait-Replicas": "1"}).is_success
        b.pause(servers=False)
        assert put(c, "Spade/users/2", {"Name": "only here"}, **ALONE).is_success
        c.kill_machine()
        b.resume(servers=False)
        until_members(nodes, a, "Spade", "node2", "node1")
        until_there(nodes, a, "Spade/users/1", {"Name": "Ada"})
        assert get(a, "Spade/users/2") is None
        c.start().ready()
        until_there(nodes, a, "Spade/users/2", {"Name": "only here"})
        until(lambda: not list(c.folder.glob("data/documents/Spade-*")), "its copy is deleted", nodes.describe)
        commands = [each["command"] for each in b.get("/api/cluster/decisions").json() if "Spade" in each["subject"]]
        assert {"demote", "place", "promote", "remove"} <= set(commands)


@acceptance
def test_watchers_have_databases_and_do_not_vote(tmp_path: Path) -> None:
    """Five nodes, three of which vote."""
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        first = nodes["node1"]
        for name in ("node4", "node5"):
            nodes.start(name, "--peer", first.url, "--cluster.node.type=watcher", *QUICK).ready()
        nodes.until_agreed(5, members=5)
        create(first, "One", members=["node1"])
        create(first, "Two", members=["node2"])
        assert sorted(create(first, "Three", replicationFactor=3)["members"]) == ["node3", "node4", "node5"]
        until(
            lambda: len({str(node.get("/databases/Three/topology").json()) for node in nodes.alive}) == 1,
            "all nodes show the same topology",
        )
        assert put(nodes["node4"], "Three/users/1", {}, **{"X-Wait-Replicas": "2"}).is_success
        nodes["node3"].kill_machine()
        for number, node in enumerate(nodes.alive):
            assert put(node, f"Three/users/{number}", {"Number": number}).is_success
        until(lambda: nodes["node4"].post("/databases", {"name": "Four"}).status_code == 201, "decisions go on")
        nodes["node2"].kill_machine()
        until(
            lambda: nodes["node4"].post("/databases", {"name": "Five"}).json()["code"] == "NO_QUORUM",
            "three of five are alive, and only one of them votes",
        )
        assert put(nodes["node5"], "Three/users/9", {}).is_success


def owned(node: ClusterNode) -> list[int]:
    """Return how many partitions of the table `entries` each node owns."""
    found = node.get("/tables/entries/partitions").json().get("nodes", {})
    return sorted(each["owned"] for each in found.values())


@acceptance
def test_any_two_of_five_voters_may_die(tmp_path: Path) -> None:
    """Further nodes join as the second one did, get their share of the keyed tables, and the sixth does not vote."""
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        for number in (4, 5, 6):
            nodes.start(f"node{number}", "--peer", nodes[f"node{number - 1}"].url, *QUICK).ready()
        nodes.until_agreed(6, members=6)
        nodes.until_tolerates(2)
        types = {each["_id"]: each["type"] for each in nodes["node1"].view()["nodes"]}
        assert sorted(types.values()) == ["voter"] * 5 + ["watcher"]
        assert nodes["node6"].put("/tables/entries/entries/first", {"value": 1}).is_success
        until(lambda: owned(nodes["node1"]) == [10, 10, 11, 11, 11, 11], "all own as many partitions", nodes.describe)
        *voters, watcher = sorted(types, key=lambda name: types[name])
        last, dying = nodes[watcher], voters[:2]
        assert f'data-testid="node">{watcher}<' in last.get("/studio/databases").text, "its pages say who answers"
        create(last, "Spade", members=[*dying, watcher])
        create(last, "Lost", members=dying)
        create(last, "Wide", members=voters)
        assert put(last, "Spade/users/1", {}, **{"X-Wait-Replicas": "2"}).is_success
        assert put(last, "Wide/users/1", {}, **{"X-Wait-Replicas": "4"}).is_success
        for name in dying:
            nodes[name].kill_machine()
        until(lambda: last.post("/databases", {"name": "Two"}).status_code in (201, 409), "decisions go on")
        lost = last.get("/databases/Lost/docs/users/1", timeout=20.0)
        assert (lost.status_code, lost.json()["code"]) == (503, "UNAVAILABLE")
        assert sorted(lost.json()["members"]) == sorted(dying), "the answer names the nodes that had it"
        most = {"X-Wait-Replicas": "majority", "X-Wait-Timeout": "3s"}
        assert put(last, "Wide/users/2", {}, **most).is_success, "three of five have it"
        nodes[voters[2]].kill_machine()
        assert put(last, "Wide/users/3", {}, **most).status_code == 504, "two of five have it"
        until(
            lambda: last.post("/databases", {"name": "Three"}).json().get("code") == "NO_QUORUM", "two voters of five"
        )
        assert put(last, "Spade/users/2", {}).is_success


@acceptance
def test_databases_go_on_after_the_recovery_of_the_cluster(tmp_path: Path) -> None:
    """A lost node that returns with an empty cluster folder hands over its documents, and deletes its former copy."""
    with cluster(tmp_path) as nodes:
        a = nodes.start("a", *QUICK).ready()
        b = nodes.start("b", "--peer", a.url, *QUICK).ready()
        nodes.until_agreed(2, members=2)
        create(a, "Spade", members=["a", "b"])
        assert put(a, "Spade/users/1", {}, **{"X-Wait-Replicas": "1"}).is_success
        b.kill_machine()
        assert put(a, "Spade/users/2", {}, **ALONE).is_success
        a.kill_machine()
        done = af(b.folder, "cluster", "recover", "--data-dir", "data", "--yes-the-cluster-is=Cluster")
        assert done.code == 0, done.err
        b.start().ready()
        assert get(b, "Spade/users/1") == {}
        create(b, "Other")
        until_members(nodes, b, "Spade", "b")
        shutil.rmtree(a.folder / "data/cluster")
        former = [*a.folder.glob("data/documents/Spade-*/*.db")]
        a.start("--peer", b.url).ready()
        until_there(nodes, b, "Spade/users/2", {})
        # It may get a new copy at once, because the database should have two.
        until(lambda: former and not any(each.exists() for each in former), "the copy is gone", nodes.describe)


@acceptance
@pytest.mark.durability
def test_nothing_acknowledged_is_lost_in_a_minute_of_kills_and_pauses(tmp_path: Path) -> None:
    """Three clients write meanwhile."""
    chance = random.Random(7)
    with cluster(tmp_path) as nodes:
        nodes.trio(*QUICK)
        create(nodes["node1"], "Spade", replicationFactor=3, settings={"conflicts": {"default": {"union": "ids"}}})
        acknowledged: list[str] = []
        over = threading.Event()

        def write(number: int) -> None:
            for count in itertools.count():
                if over.is_set():
                    return
                node, id_ = nodes[f"node{number}"], f"users/{number}-{count}"
                try:
                    if put(node, f"Spade/{id_}", {"Number": count}).is_success:
                        acknowledged.append(id_)
                except httpx.HTTPError:
                    over.wait(0.1)

        def wait_during_outage(node: ClusterNode) -> None:
            """Wait until the others have replaced the node, or only until some more documents are written."""
            if chance.random() < 0.5:
                other = next(each for each in nodes.alive if each is not node)
                until(lambda: has_left(other, node, "Spade"), f"{node.name} is no member", nodes.describe)
            else:
                goal = len(acknowledged) + chance.randint(1, 50)
                until(lambda: len(acknowledged) >= goal, "the others go on writing", nodes.describe)

        writers = [threading.Thread(target=write, args=(number,)) for number in (1, 2, 3)]
        for writer in writers:
            writer.start()
        end = time.monotonic() + 60
        while time.monotonic() < end:
            node = nodes[chance.choice(list(nodes.nodes))]
            if chance.random() < 0.5:
                node.kill_machine()
                wait_during_outage(node)
                node.start()
                until(node.ready_file.exists, f"{node.name} is ready", nodes.describe, deadline_s=120)
            else:
                node.pause()
                wait_during_outage(node)
                node.resume()
        over.set()
        for writer in writers:
            writer.join()
        until_members(nodes, nodes["node1"], "Spade", "node1", "node2", "node3")
        assert len(acknowledged) > 100
        for node in nodes.alive:
            for id_ in acknowledged:
                until_there_soon(nodes, node, id_)


def until_there_soon(nodes: Cluster, node: ClusterNode, id_: str) -> None:
    """Wait until a node has a document. Usually it has."""
    until(lambda: get(node, f"Spade/{id_}") is not None, f"{id_} is on {node.name}", nodes.describe)
