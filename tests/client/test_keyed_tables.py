"""Keyed tables through the Python client and `af shell`, on two nodes with real HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from zlib import crc32

import httpx
import pytest

from app_framework.client import Client, ProblemError, connect, node_choice
from tests.cli.conftest import Af, af, folder, installed  # noqa: F401 - fixtures
from tests.documents.http.document_nodes import DocumentCluster, document_nodes, until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    """Two nodes with the table `entries`, whose partitions are in their places, and a table for splits."""
    with document_nodes(tmp_path_factory.mktemp("nodes"), "a", "b") as found:
        http = found["a"].http
        assert http.put("/tables/entries/entries/first", json={"value": 1}).status_code == 200
        assert http.post("/tables", json={"name": "carts", "onSplit": "available"}).status_code == 201
        until(lambda: owners(found) == {"a": 32, "b": 32}, "the partitions are spread")
        until(lambda: len(http.get("/tables/carts/partitions").json()["nodes"]) == 2, "both nodes have the carts")
        yield found


def owners(nodes: DocumentCluster) -> dict[str, int]:
    """Return the number of partitions that each node owns."""
    found = nodes["b"].http.get("/tables/entries/partitions").json()
    return {name: node["owned"] for name, node in found.get("nodes", {}).items()} if "nodes" in found else {}


@pytest.fixture
def client(nodes: DocumentCluster) -> Iterator[Client]:
    with connect(nodes["a"].url) as connected:
        yield connected


def test_values_are_json_or_bytes(client: Client, nodes: DocumentCluster) -> None:
    entries = client.tables["entries"]
    for key, value in (("text", "hello"), ("bytes", b"\x00\xff"), ("nested", {"a": [1, None]}), ("nothing", None)):
        entries.put(key, value)
        assert entries.get(key) == value
    exact = {"price": Decimal("12345678901234567.89")}
    entries.put("exact", {**exact, "day": date(2026, 1, 2), 3: 0.1})
    assert entries.get("exact") == {**exact, "day": "2026-01-02", "3": 0.1}
    entries.swap("exact", entries.get("exact"), "the same number was expected")
    with pytest.raises(ValueError, match="nan is not a JSON number"):
        entries.put("nan", {"price": float("nan")})
    octets = {"Accept": "application/octet-stream"}
    assert nodes["b"].http.get("/tables/entries/entries/bytes", headers=octets).content == b"\x00\xff"
    sent = {"Content-Type": "application/octet-stream"}
    nodes["b"].http.put("/tables/entries/entries/bytes?tags=raw&expiresIn=1h", content=b"new", headers=sent)
    entry = entries.entry("bytes")
    assert entry is not None
    assert (entry["value"], entry["tags"]) == (b"new", ["raw"])


def test_the_shell_prints_exact_numbers_and_bytes_and_says_what_is_missing(nodes: DocumentCluster, af: Af) -> None:  # noqa: F811
    price = '{"price":0.12345678901234567890123}'
    nodes["b"].http.put("/tables/entries/entries/price", content=f'{{"value":{price}}}')
    nodes["b"].http.put("/tables/entries/entries/raw", json={"value": "AP8=", "encoding": "base64"})
    lines = ("shell", "--url", nodes["a"].url, "-c", "get price", "-c", "get raw")
    assert af(*lines).stdout == f"{price}\nAP8=\n"
    assert f'"value":{price}' in af(*lines, "-o", "json").stdout
    missing = af("shell", "--url", nodes["a"].url, "-c", "expire nobody 5")
    assert "there is no entry 'nobody'" in missing.stderr
    assert "members" not in missing.stderr


def test_a_request_goes_straight_to_the_owner(client: Client) -> None:
    """The client learns by itself where partitions are."""
    entries = client.tables["entries"]
    for number in range(20):
        entries.put(f"k{number}", number)
    asked = {entry["sourcenode"] for number in range(20) if (entry := entries.entry(f"k{number}"))}
    assert asked == {"a", "b"}
    owners = [each["owner"] for each in entries.partitions()["partitions"]]
    for number in range(20):
        entry = entries.entry(f"k{number}")
        assert entry is not None
        assert entry["sourcenode"] == owners[crc32(f"k{number}".encode()) % 64]


def test_a_change_whose_response_was_lost_is_made_once(nodes: DocumentCluster) -> None:
    class LosingTransport(httpx.HTTPTransport):
        """Loses the first response to a change."""

        lost = 0

        def handle_request(self, request: httpx.Request) -> httpx.Response:
            answer = super().handle_request(request)
            if request.method == "POST" and not self.lost:
                self.lost += 1
                answer.read()
                raise httpx.ReadError("the connection broke")
            return answer

    transport = LosingTransport()
    with Client(nodes["a"].url, transport=transport) as client:
        assert client.tables["entries"].add("lost", 5) == 5
        assert (client.tables["entries"].get("lost"), transport.lost) == (5, 1)


def test_an_owner_that_does_not_respond_is_asked_once_and_the_others_go_on(
    nodes: DocumentCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every node forwards requests, so no other one has to wait."""
    monkeypatch.setattr(node_choice, "PROBE_AFTER_S", 600.0)  # the node responds to probes, and would be asked again

    class DeafTransport(httpx.HTTPTransport):
        """Lets requests for entries to a node run into their time limit."""

        waited = 0

        def handle_request(self, request: httpx.Request) -> httpx.Response:
            if request.url.port == httpx.URL(nodes["b"].url).port and "entries" in request.url.path:
                self.waited += 1
                raise httpx.ReadTimeout("no answer", request=request)
            return super().handle_request(request)

    with connect(nodes["a"].url) as client:
        for number in range(20):
            client.tables["entries"].put(f"deaf{number}", number)
    transport = DeafTransport()
    with Client(nodes["a"].url, transport=transport) as client:
        entries = client.tables["entries"]
        assert [entries.get(f"deaf{number}") for number in range(20)] == [*range(20)]
        assert transport.waited == 1


def test_operations_return_what_was_there(client: Client) -> None:
    entries = client.tables["entries"]
    entries.put("price", 7)
    assert entries.update("price", 8) == 7
    assert entries.swap("price", 8, 9) == 8
    for refused, code in (
        (lambda: entries.insert("price", 1), "ALREADY_EXISTS"),
        (lambda: entries.swap("price", 8, 10), "CONCURRENCY"),
        (lambda: entries.remove_if("price", 8), "CONCURRENCY"),
        (lambda: entries.update("none", 1), "NOT_FOUND"),
    ):
        with pytest.raises(ProblemError) as caught:
            refused()  # type: ignore[no-untyped-call]
        assert caught.value.code == code
    entries.remove_if("price", 9)
    assert entries.get("price", "gone") == "gone"
    entries.put("tagged", 1, tags=["x"])
    entries.tag("tagged", "red", "blue")
    entries.expire("tagged", 1_000.5)
    entries.expire("tagged", datetime(2100, 1, 1, tzinfo=UTC))
    assert entries.keys(tag="red") == ["tagged"]


def test_a_table_is_deleted_on_every_node(client: Client, nodes: DocumentCluster, af: Af) -> None:  # noqa: F811
    for delete in (
        lambda: client.tables.delete("prices"),
        lambda: af("shell", "--url", nodes["b"].url, "-c", "delete table prices"),
    ):
        prices = client.tables.create("prices")
        assert prices.keys() == []
        prices.put("tea", 3)
        until(lambda: nodes["b"].http.get("/tables/prices").is_success, "b knows the table")
        delete()
        until(lambda: all(node.http.get("/tables/prices").status_code == 404 for node in nodes.values()), "deletion")
        with pytest.raises(ProblemError, match="There is no table 'prices'"):
            client.tables.delete("prices")
    assert "There is no table 'prices'" in af("shell", "--url", nodes["a"].url, "-c", "delete table prices").stderr


def test_coroutines_have_the_same_operations(client: Client) -> None:
    async def main() -> None:
        entries = client.tables.asynchronous["entries"]
        await asyncio.gather(*(entries.add("together", 1) for _ in range(20)))
        assert await entries.get("together") == 20
        await entries.put("coroutine", b"x")
        assert (await entries.swap("coroutine", b"x", "y"), await entries.remove("coroutine")) == (b"x", True)

    asyncio.run(main())


def test_the_shell_lists_and_restores_what_both_sides_of_a_split_have_changed(
    af: Af,  # noqa: F811
    nodes: DocumentCluster,
) -> None:
    def run(*lines: str) -> list[str]:
        done = af("shell", "--url", nodes["a"].url, *(word for line in ("use carts", *lines) for word in ("-c", line)))
        assert done.exit_code == 0, done.stderr
        return done.stdout.splitlines()[1:]

    nodes.network.split("a", "b")
    for name, node in nodes.items():
        until(
            lambda node=node, name=name: node.http.put("/tables/carts/entries/c", json={"value": name}).is_success,
            f"{name} accepts it",
        )
    nodes.network.heal()
    until(lambda: all(len(node.http.get("/tables/carts/conflicts").json()) == 1 for node in nodes.values()), "conflict")
    assert nodes["a"].http.get("/tables/carts/partitions").json()["state"] == "MULTI_MASTER"
    assert "1 conflict" in nodes["b"].http.get("/studio/tables").text
    (line,) = run("conflicts")
    assert (line.split()[0], "a: a" in line, "b: b" in line) == ("c", True, True)
    assert run("restore --from b", "get c") == ["c is b; replaced a: a", "1 restored, 0 still in conflict", "b"]
