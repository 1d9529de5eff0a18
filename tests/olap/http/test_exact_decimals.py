"""Decimals that a double would change, on every way into a node: each is compared as it was written."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
from websockets.asyncio.client import connect

from app_framework.boot import ApplicationContext
from app_framework.client import Client
from app_framework.client.topology import TopologyCache
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.olap.http.prices import FINE, LARGE, MODEL, PRICES, ROWS, post

pytestmark = pytest.mark.slow

WIDEST = "999999999999999999999999999999999999.99"
AUTO = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]


@pytest.fixture(scope="module")
def node() -> Iterator[ApplicationContext]:
    with ContextRunner(AUTO).yaml(MODEL).properties({"server.port": 0}).run() as context:
        post(context, "/database/tables/sales/rows", f"[{', '.join(ROWS)}]")
        yield context


def lines_by_query(node: ApplicationContext, where: str) -> int:
    body = f'{{"measures": ["lines"], "where": {where}}}'
    return int(post(node, "/cubes/shop/query", body).json()["rows"][0][0])


def lines_by_batch(node: ApplicationContext, where: str) -> int:
    body = f'[{{"cube": "shop", "measures": ["lines"], "where": {where}}}]'
    return int(post(node, "/cubes/query", body).json()[0]["rows"][0][0])


def lines_by_drillthrough(node: ApplicationContext, where: str) -> int:
    return int(post(node, "/cubes/shop/drillthrough", f'{{"where": {where}}}').json()["count"])


def lines_by_stream(node: ApplicationContext, where: str) -> int:
    async def ask() -> int:
        async with connect(node.addresses["http"].replace("http", "ws") + "/cubes/shop/stream") as socket:
            query = f'{{"measures": ["lines"], "where": {where}}}'
            await socket.send(f'{{"type": "register", "id": "a", "query": {query}}}')
            async with asyncio.timeout(30):
                return int(json.loads(await socket.recv())["rows"][0][0])

    return asyncio.run(ask())


def lines_by_deletion(node: ApplicationContext, where: str) -> int:
    """The rows that a deletion takes from a branch, which is thrown away."""
    post(node, "/database/branches", '{"name": "trial"}')
    try:
        answer = post(node, "/database/tables/sales/delete?branch=trial", f'{{"where": {where}}}')
        return int(answer.json()["rows"])
    finally:
        httpx.delete(f"{node.addresses['http']}/database/branches/trial", timeout=30)


WAYS: list[Callable[[ApplicationContext, str], int]] = [
    lines_by_query,
    lines_by_batch,
    lines_by_drillthrough,
    lines_by_stream,
    lines_by_deletion,
]


@pytest.mark.parametrize("ask", WAYS)
@pytest.mark.parametrize(
    ("where", "lines"),
    [
        (f'{{"fine": {FINE[1]}}}', 1),
        (f'{{"fine": [{FINE[1]}, {FINE[2]}, 0.1]}}', 2),
        (f'{{"fine": {{"not": [{FINE[1]}]}}}}', 2),
        (f'{{"fine": {{"from": {FINE[1]}}}}}', 2),
        (f'{{"fine": {{"from": {FINE[1]}1}}}}', 1),
        (f'{{"fine": {{"to": {FINE[1]}9}}}}', 2),
        (f'{{"large": {LARGE[1]}}}', 1),
        (f'{{"large": {LARGE[1]}000000}}', 1),
        (f'{{"large": [{", ".join([LARGE[1], *(f"{i}.5" for i in range(30))])}]}}', 1),
        (f'{{"large": {{"to": {LARGE[1]}}}}}', 2),
        (f'{{"large": {{"from": {LARGE[1]}00000000000000000000001}}}}', 1),
        (f'{{"large": {{"from": -{WIDEST}9, "to": {WIDEST}9}}}}', 3),
        (f'{{"large": {{"from": {WIDEST}9}}}}', 0),
        ('{"large": 12345678901234568}', 0),
        ('{"price": 1.2}', 1),
        ('{"price": 1.2000000000000000001}', 0),
        ('{"price": {"from": 1.2000000000000000001}}', 1),
        ('{"price": {"to": 1.1999999999999999999}}', 1),
        ('{"price": {"from": 0.1234567890123456789}}', 3),
    ],
)
def test_a_filter_compares_what_was_written(
    node: ApplicationContext, ask: Callable[[ApplicationContext, str], int], where: str, lines: int
) -> None:
    """A value that no row can have matches nothing; bounds lie between the values that there can be."""
    assert ask(node, where) == lines


@pytest.mark.parametrize(("member", "rows"), [(FINE[1], [1]), ("0.12345678901234567891", [])])
def test_a_coordinate_is_the_member_that_was_written(node: ApplicationContext, member: str, rows: list[int]) -> None:
    body = f'{{"coordinates": {{"fine": {member}}}, "columns": ["id"]}}'
    assert post(node, "/cubes/shop/drillthrough", body).json()["rows"] == [[row] for row in rows]


@pytest.mark.parametrize(
    ("media_type", "body"),
    [
        ("application/json", f"[{', '.join(ROWS)}]".replace(', "price": 1.', ', "id": 1')),
        ("application/x-ndjson", "\n".join(ROWS).replace(', "price": 1.', ', "id": 1')),
        ("text/csv", "fine,large\n" + "\n".join(",".join(pair) for pair in zip(FINE, LARGE, strict=True))),
    ],
)
def test_rows_keep_every_digit(node: ApplicationContext, media_type: str, body: str) -> None:
    post(node, "/database/tables/heap/delete", '{"where": {}}')
    post(node, "/database/tables/heap/rows", body, media_type)
    for fine, large in zip(FINE, LARGE, strict=True):
        answer = post(node, "/database/tables/heap/delete", f'{{"where": {{"fine": {fine}, "large": {large}}}}}')
        assert answer.json()["rows"] == 1


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/cubes/shop/query", {"measures": ["lines"], "levels": ["fine", "large", "price"]}),
        ("/cubes/shop/drillthrough", {"columns": ["fine", "large", "price"]}),
        ("/cubes/query", [{"cube": "shop", "measures": ["lines"], "levels": ["fine", "large", "price"]}]),
    ],
)
def test_numbers_are_texts_for_browsers_where_these_would_round(
    node: ApplicationContext, path: str, body: object
) -> None:
    """Others stay numbers, and so do all of them for clients that do not ask for it."""
    url = node.addresses["http"] + path
    for accept, kind in (("application/json; numbers=text", str), ("application/json", float)):
        answer = httpx.post(url, json=body, headers={"Accept": accept}, timeout=30)
        document = answer.json()
        rows = (document[0] if isinstance(document, list) else document)["rows"]
        assert [row[:3] for row in rows] == [
            [kind(fine), kind(large), float(price)] for fine, large, price in zip(FINE, LARGE, PRICES, strict=True)
        ]


def test_the_python_client_keeps_decimals_whole(node: ApplicationContext, tmp_path: Path) -> None:
    """In filters, bounds and coordinates, and in responses."""
    with Client(node.addresses["http"], cache=TopologyCache(tmp_path)) as client:
        shop = client.cubes["shop"]
        for where in ({"fine": Decimal(FINE[1])}, {"large": {"from": Decimal(LARGE[1]), "to": Decimal(LARGE[1])}}):
            assert list(shop.query(["lines"], where=where).rows) == [(1,)]
        assert shop.drillthrough({"fine": Decimal(FINE[1])}, columns=["id"]).rows == ((1,),)
        assert [str(member) for member in shop.members("fine")] == FINE
        assert [str(fine) for fine, _ in shop.query(["lines"], levels=["fine"]).rows] == FINE
        assert shop.members("price") == [1.1, 1.2, 1.3]
