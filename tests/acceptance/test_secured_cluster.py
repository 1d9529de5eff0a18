"""Two nodes with users and cube rules: each shows the same to the same user, also while the other one is away."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.acceptance.cluster import ClusterNode, until

pytestmark = pytest.mark.acceptance
ROWS = {
    "a": "EU,Zürich,Ärger AG,10\nEU,Oslo,Becker,7\nUS,Boston,Secret Ltd,98765\n",
    "b": "AS,東京,漢字会社,43210\nLA,Lima,Quispe,5\nEU,Wien,Becker,3\n",
}
MODEL = """
cluster: {id: shop, secret: a secret of the nodes of this test}
database: {tables: {orders: {source: {csv: "${PART}"}}}}
schemas:
  Shop:
    base: orders
    cubes:
      orders:
        dimensions: {Region: [region, city], Customer: [customer]}
        measures: {revenue: {sum: revenue}, customers: {count_distinct: customer}}
distribution:
  data-cubes: {orders: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city], required-nodes: [a, b]}}}}
management: {audit.keep: 7d, endpoint.health.show-details: always}
security:
  roles: {reader: [sales, controlling]}
  users:
    ana: {password: ana-pass-1234, groups: sales, attributes: {regions: EU}}
    "zoë": {password: "pässwörd-漢字-😀", groups: controlling}
  cube-rules:
    - {cube: orders, groups: controlling}
    - {cube: orders, groups: sales, where: {region: {user: regions}}, hide: [customer]}
    - {cube: world, groups: controlling}
    - {cube: world, groups: sales, where: {region: {user: regions}}, hide: [customer]}
"""
BY_CITY = {"measures": ["revenue"], "levels": ["city"], "totals": "grand"}
EU = [["Oslo", 7], ["Wien", 3], ["Zürich", 10], [None, 20]]
PAGE = {"accept": "text/html,*/*"}


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[ClusterNode]]:
    (tmp_path / "application.yml").write_text(MODEL)
    found: list[ClusterNode] = []
    try:
        for name, rows in ROWS.items():
            table = tmp_path / f"{name}.csv"
            table.write_text(f"region,city,customer,revenue\n{rows}")
            peers = [part for node in found for part in ("--peer", node.url)]
            settings = ("--config", str(tmp_path / "application.yml"), *peers)
            found.append(ClusterNode(tmp_path, name, *settings, environ={"PART": str(table)}).start().ready())
        until(lambda: all(query(node, ZOE).status_code == 200 for node in found), "both nodes answer")
        yield found
    finally:
        for node in found:
            node.resume()
            node.kill_machine()


ANA, ZOE = ("ana", "ana-pass-1234"), ("zoë", "pässwörd-漢字-😀")


def query(node: ClusterNode, user: Any, **more: object) -> httpx.Response:
    return node.post("/cubes/world/query", {**BY_CITY, **more}, auth=user)


def browser(node: ClusterNode, of: httpx.Client | None = None) -> httpx.Client:
    return httpx.Client(base_url=node.url, headers=PAGE, cookies=of.cookies if of else None, timeout=20)


def audit_with(node: ClusterNode, text: str) -> str:
    """Return the audit log of a node as soon as it has a text. Lines are written after the response."""
    file = node.folder / "data" / "audit" / "audit.log"
    until(lambda: text in file.read_text(), f"{text!r} is in the audit log", file.read_text)
    return file.read_text()


def test_both_nodes_show_a_user_the_same(nodes: list[ClusterNode]) -> None:
    """Members and rows of the other node, too. Each read is in the audit log of the node that served it."""
    for node in nodes:
        assert query(node, ANA).json()["rows"] == EU
        assert [each for each, _ in query(node, ZOE).json()["rows"]] == [
            "Boston", "Lima", "Oslo", "Wien", "Zürich", "東京", None,
        ]  # fmt: skip
        assert node.get("/cubes/world/members?level=city", auth=ANA).json()["members"] == ["Oslo", "Wien", "Zürich"]
        cell = node.post("/cubes/world/drillthrough", {"coordinates": {"city": "Wien"}}, auth=ANA).json()
        assert ([column["name"] for column in cell["columns"]], cell["rows"]) == (
            ["region", "city", "revenue"],
            [["EU", "Wien", 3]],
        )
        exists, unknown = (query(node, ANA, where={"city": city}).json() for city in ("東京", "大阪"))
        assert (exists["rows"], exists["versions"]) == (unknown["rows"], unknown["versions"])
        call = {"name": "find_members", "arguments": {"cube": "world", "level": "city", "text": "o"}}
        told = node.post("/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}, auth=ANA)
        assert told.json()["result"]["structuredContent"]["members"] == ["Oslo"]
        audit = audit_with(node, "path=/mcp cube=world levels=city measures=- filters=- rows=3 ")
        assert "path=/cubes/world/drillthrough cube=world columns=* filters=city rows=1 " in audit
        assert not [secret for secret in ("pass-1234", "pässwörd", "Wien") if secret in audit + node.log()]


def test_a_login_outlives_the_node_where_it_began(nodes: list[ClusterNode]) -> None:
    """And a logout holds on a node that was away."""
    first, second = nodes
    with browser(first) as begun:
        begun.post("/login", data={"name": ZOE[0], "password": ZOE[1]})
        with browser(second, begun) as other, browser(second, begun) as copied:
            assert other.get("/studio/status").json()["user"] == "zoë"
            first.kill()
            assert other.get("/login/sessions", params={"format": "json"}).json()["name"] == "zoë"
            assert other.post("/logout").status_code == 303
            assert copied.get("/studio/status").status_code == 401
            first.start().ready()
            until(lambda: begun.get("/studio/status").status_code == 401, "the other node knows the logout")


def test_rules_that_differ_are_named_until_both_nodes_have_the_same(nodes: list[ClusterNode], tmp_path: Path) -> None:
    def until_named(node: ClusterNode, is_named: bool) -> None:
        sentence = "rules of cube 'world' in security.cube-rules differ between the nodes 'a' and 'b'"
        url = f"{node.url}/actuator/health/distribution"
        until(lambda: (sentence in httpx.get(url, auth=ZOE, timeout=30).text) == is_named, "the health is right")
        assert "world" not in httpx.get(url, timeout=30).text  # which does not exist without a login

    first, second = nodes
    for model, is_named in ((MODEL.removesuffix(", hide: [customer]}\n") + "}\n", True), (MODEL, False)):
        second.stop()
        (tmp_path / "application.yml").write_text(model)
        second.start().ready()
        for node in nodes:
            until_named(node, is_named)
    assert query(first, ANA).json()["rows"] == EU
