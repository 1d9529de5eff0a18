"""The results of one tenant's continuous queries have a limit in bytes, which other tenants do not notice."""

import asyncio
import gc
import json

import pytest

from app_framework.olap import CellSet
from tests.olap.continuous.live_shops import hurry, make_viewer, open_shops, prepare, receive, register

pytestmark = pytest.mark.slow

NAME_CHARS = 30_000
"""Three results with such a name fit into twice the largest response."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    runner = prepare(tmp_path_factory.mktemp("shops")).properties({"security.viewers.max-response-size": 50_000})
    with runner.run() as context:
        yield context


@pytest.fixture
def play(node, monkeypatch):
    hurry(monkeypatch)

    async def tell(story):
        async with open_shops(node) as shops:
            await shops.put("customers", *({"id": id_, "account": id_, "name": "x" * NAME_CHARS} for id_ in (0, 1)))
            await shops.put("orders", *({"id": id_, "customer": id_, "total": 1} for id_ in (0, 1)))
            async with shops.connect("sales", make_viewer("a")) as socket:
                await story(shops, socket)

    return lambda story: asyncio.run(tell(story))


async def follow(socket, id_, limit=1):
    await register(socket, str(id_), {"measures": ["revenue"], "levels": ["name"], "limit": limit})
    return await receive(socket)


async def send(socket, kind, id_):
    await socket.send(json.dumps({"type": kind, "id": str(id_)}))
    return await receive(socket)


def count_large_results():
    gc.collect()
    return sum(type(one) is CellSet and "x" * NAME_CHARS in str(one.rows) for one in gc.get_objects())


def test_a_result_beyond_the_budget_is_refused_until_another_query_stops(play):
    async def story(shops, socket):
        before = count_large_results()
        messages = [await follow(socket, limit, limit) for limit in range(1, 7)]
        assert [message["type"] for message in messages] == ["view"] * 3 + ["problem"] * 3
        assert "100,000 bytes together" in messages[3]["problem"]["detail"]
        assert count_large_results() - before <= 4, "only the last refused one may still be on its way out"
        async with shops.connect("sales", make_viewer("a")) as same, shops.connect("sales", make_viewer("b")) as other:
            assert [(await follow(one, 7, 7))["type"] for one in (same, other)] == ["problem", "view"]
        assert (await send(socket, "stop", 1))["type"] == "stopped"
        assert (await follow(socket, 8, 8))["type"] == "view"

    play(story)


def test_queries_that_fill_the_budget_still_get_their_changes(play):
    async def story(shops, socket):
        for limit in range(1, 4):
            await follow(socket, limit, limit)
        for total in (2, 3, 4):
            await shops.put("orders", {"id": 0, "customer": 0, "total": total})
            assert [(await receive(socket))["rows"][0][1] for _ in range(3)] == [total] * 3

    play(story)


def test_the_older_results_of_paused_followers_count(play):
    async def story(shops, socket):
        await follow(socket, "live")
        kinds = []
        for total in (2, 3, 4):
            await follow(socket, total)
            await send(socket, "pause", total)
            await shops.put("orders", {"id": 0, "customer": 0, "total": total})
            kinds.append((await receive(socket))["type"] == "problem")
        assert kinds == [False, False, True]

    play(story)
