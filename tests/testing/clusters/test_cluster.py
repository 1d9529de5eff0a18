"""A user's application as a simulated cluster: what runs in it, what tests can do to it, and what is refused."""

from __future__ import annotations

import asyncio
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from fastapi import APIRouter

from app_framework import Application, ApplicationContext, Autowired, Lifecycle, bean, component, scheduled
from app_framework.client import DocumentStore, connect
from app_framework.errors import FrameworkError
from app_framework.messaging import Call, Messenger
from app_framework.tables import KeyedTables
from app_framework.testing import DistributionTestHelper, NodeIsDownError, NodeStartError
from tests.testing.clusters import shop
from tests.testing.clusters.shop import World

EMPTY = Application("empty")


@pytest.mark.slow
def test_invoices_are_sent_once_although_nodes_fail(distribution: DistributionTestHelper) -> None:
    world = World()
    a, b, c = distribution.cluster(shop.app, overrides={World: world}, properties=shop.PROPERTIES)
    assert a.client.put("/orders/1").is_success
    assert distribution.leader is a
    distribution.kill(distribution.leader)
    assert distribution.until(lambda: distribution.leader) in (b, c)
    distribution.advance("30s")
    assert world.mails == ["order1"]
    distribution.split([b], [c])
    distribution.until(lambda: distribution.leader is None)
    assert b.client.put("/orders/2").status_code in (503, 504)
    distribution.heal()
    distribution.restart(a)
    assert a.run(a[KeyedTables].get("shop", "order1")) == "sent"
    distribution.skip("6h")
    assert min(each for each in world.reports if each > "00:05") >= "05:59"
    lines = [line.split(maxsplit=1)[1] for line in distribution.report().splitlines()]
    story = ["[a] leads", "kill a", "split b | c | a", "heal", "restart a", "skip 21600 s"]
    assert [line for line in lines if line in story][:6] == story
    assert any("WARNING no majority" in line for line in lines[lines.index(story[2]) : lines.index("heal")])


@component
class Greeter(Lifecycle):
    def __init__(self, messenger: Messenger, context: ApplicationContext) -> None:
        self.messenger, self.node, self.runs = messenger, context.node_name, 0

    async def start(self) -> None:
        await self.messenger.serve(f"greet.{self.node}", self.greet)

    async def stop(self) -> None: ...

    async def greet(self, call: Call) -> bytes:
        return f"this is {self.node}".encode()

    @scheduled(every="10s")
    def count(self) -> None:
        time.sleep(1)
        self.runs += 1


router = APIRouter()


@router.get("/greet/{node}")
async def greet(node: str, messenger: Autowired[Messenger]) -> str:
    return (await messenger.request(f"greet.{node}", b"", timeout_s=2)).data.decode()


@router.put("/users/{name}")
def store_user(name: str, store: Autowired[DocumentStore]) -> None:
    with store.session("Shop") as session:
        session.store({"Name": name}, f"users/{name}")
        session.save_changes()


EVERYTHING = """
documents: {databases: {Shop: {replication-factor: 2}}}
database: {path: sales.duckdb, tables: {sales: {columns: {region: varchar, revenue: bigint}}}}
schemas: {Sales: {base: sales, cubes: {sales: {dimensions: {Region: [region]}, measures: {total: {sum: revenue}}}}}}
distribution:
  data-cubes: {sales: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [region]}}}}
security: {users: {ada: {password: "${PASSWORD}", roles: [admin]}}}
cluster: {secret: "a secret of at least thirty-two bytes", peers: ["production:8080"]}
"""


@pytest.mark.slow
def test_messenger_documents_cubes_and_logins_work(distribution: DistributionTestHelper, tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text(EVERYTHING)
    app = Application("everything", sources=[Greeter, router], directory=tmp_path)
    a, b, c = nodes = distribution.cluster(app, environ={"PASSWORD": "correct horse"})
    assert a.client.get("/databases").status_code == 401
    for revenue, node in enumerate(nodes, 1):
        node.client.auth = ("ada", "correct horse")
        rows = [{"region": node.name, "revenue": revenue}]
        node.client.post("/database/tables/sales/rows", json=rows).raise_for_status()

    def total() -> object:
        answer = a.client.post("/cubes/world/query", json={"measures": ["total"]})
        return answer.json()["rows"] if answer.is_success else answer.status_code

    distribution.until(lambda: total() == [[6]], "5s")
    assert a.client.get("/greet/b").json() == "this is b"
    assert a.client.get("/actuator/health").json()["status"] == "UP"
    a.client.put("/users/ada").raise_for_status()
    distribution.advance("11s")
    assert [each.client.get("/databases/Shop/docs/users/ada").json()["Name"] for each in nodes] == ["ada"] * 3
    with connect(b.url, auth=("ada", "correct horse")) as client:
        client.tables["entries"].put("greeting", "hello")
        assert client.tables["entries"].get("greeting") == "hello"

    distribution.hold(b)
    assert not a.client.get("/greet/b").is_success
    distribution.release(b)
    distribution.kill(c)
    distribution.until(lambda: total() == 503, "10s")
    with pytest.raises(NodeIsDownError):
        c[Greeter]
    distribution.restart(c)
    assert total() == [[6]]
    assert c[Greeter].runs < a[Greeter].runs
    assert distribution.unsimulated == ()
    assert [each.name for each in tmp_path.iterdir()] == ["application.yml"]


def test_real_threads_and_sockets_are_reported_by_name() -> None:
    stop = threading.Event()

    @bean
    def poller() -> Iterator[threading.Thread]:
        thread = threading.Thread(target=stop.wait, name="price-poller")
        thread.start()
        yield thread
        stop.set()
        thread.join()

    with socket.create_server(("127.0.0.1", 0)) as server, DistributionTestHelper() as distribution:
        (a,) = distribution.cluster(Application("poller", sources=[poller]), nodes=1)
        a.run(lambda: socket.create_connection(server.getsockname()).close())
        port = server.getsockname()[1]
        (thread, connection), report = distribution.unsimulated, distribution.report()
    assert thread.startswith("thread 'price-poller'")
    assert "test_cluster.py" in thread
    assert connection.startswith(f"socket to 127.0.0.1:{port}")
    assert f"the seed may not replay: {thread}; {connection}." in report


@pytest.mark.slow
def test_a_node_that_does_not_start_explains_why(distribution: DistributionTestHelper) -> None:
    with pytest.raises(NodeStartError, match=r"(?s)node 'b' did not start.*Did you mean: .*max-body-size"):
        distribution.cluster(EMPTY, nodes={"a": {}, "b": {"server.max-body-sise": 2}})


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"app": router}, "needs an Application, not a APIRouter"),
        ({"nodes": 0}, "1 to 26 nodes, not 0"),
        ({"nodes": "abc"}, "a list of names"),
        ({"nodes": ["a", "A"]}, "two nodes have the name"),
        ({"nodes": ["a b"]}, "cannot be the name of a node"),
        ({"properties": {"server.port": 80}}, "sets server.port itself"),
    ],
)
def test_wrong_arguments_are_refused(distribution: DistributionTestHelper, arguments: dict, message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        distribution.cluster(**{"app": EMPTY, **arguments})


def test_the_certificate_of_production_is_not_used(distribution: DistributionTestHelper) -> None:
    (node,) = distribution.cluster(EMPTY, nodes=1, properties={"server.ssl.certificate": "production.pem"})
    assert node.client.get("/actuator/health").json()["status"] == "UP"


def test_wrong_calls_are_refused(distribution: DistributionTestHelper) -> None:
    with pytest.raises(ValueError, match=r"call `distribution.cluster\(app\)` first"):
        distribution.chaos()
    (a,) = distribution.cluster(EMPTY, nodes=1)

    async def block() -> None:
        a.client.get("/")

    calls = {
        "has a cluster already": lambda: distribution.cluster(EMPTY),
        "'soon' is not a duration": lambda: distribution.advance("soon"),
        "time does not go back": lambda: distribution.skip("-1h"),
        "did not hold within 2 s": lambda: distribution.until(list, "2s"),
        "function without `async`": lambda: distribution.until(lambda: asyncio.sleep(0)),
        "Did you mean: split": lambda: distribution.chaos(faults=["spilt"]),
        "functions without `async`": lambda: distribution.chaos(every=block),
        "During an election": lambda: distribution.kill(None),
        "would block the event loop": lambda: a.run(block),
    }
    for message, call in calls.items():
        with pytest.raises((TypeError, ValueError, TimeoutError, FrameworkError), match=message):
            call()
