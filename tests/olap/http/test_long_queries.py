"""Long cube queries are bounded, and are read and planned outside the event loop, whichever way they arrive."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from websockets.sync.client import connect

from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.olap.model.cube_model import NameReader
from app_framework.testing import ContextRunner
from tests.olap.http.streamed_shop import AUTO, MODEL

MANY = {"item": [f"item {number}" for number in range(5_000)]}
LONG = {"x": {"filter": "sold", "where": {"item": "i" * 3_000}}}
TOOL = {"name": "query_cube", "arguments": {"cube": "till", "measures": ["sold"], "where": MANY}}


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with ContextRunner([*AUTO, McpAutoConfiguration]).yaml(MODEL).properties({"server.port": 0}).run() as context:
        yield context.addresses["http"]


@pytest.fixture
def threads(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The threads in which the members of filters are converted."""
    names, condition = set[str](), NameReader.condition

    def recorded(*arguments: Any) -> Any:
        names.add(threading.current_thread().name)
        return condition(*arguments)

    monkeypatch.setattr(NameReader, "condition", recorded)
    return names


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/cubes/till/query", {"measures": ["sold"], "where": MANY}),
        ("/cubes/till/explain", {"measures": ["sold"], "any": [MANY]}),
        ("/cubes/till/drillthrough", {"where": MANY}),
        ("/cubes/query", [{"cube": "till", "measures": ["sold"], "where": MANY}]),
        ("/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": TOOL}),
    ],
)
def test_many_members_are_not_planned_on_the_event_loop(
    path: str, body: object, address: str, threads: set[str]
) -> None:
    assert httpx.post(address + path, json=body, timeout=30).status_code == 200
    assert threads == {"long-definitions_0"}


@pytest.mark.parametrize("query", [{"measures": ["sold"], "where": MANY}, {"measures": ["x"], "define": LONG}])
def test_long_followed_queries_are_not_planned_on_the_event_loop(
    query: object, address: str, threads: set[str]
) -> None:
    with connect(f"{address.replace('http', 'ws', 1)}/cubes/till/stream") as socket:
        socket.send(json.dumps({"type": "register", "id": "a", "query": query}))
        assert json.loads(socket.recv(30))["type"] == "view"
    assert threads == {"long-definitions_0"}


@pytest.mark.slow
@pytest.mark.parametrize("filter_", [MANY["item"], {"not": MANY["item"]}, {"path": [MANY["item"]]}])
def test_the_members_of_all_filters_together_are_bounded(filter_: object, address: str, threads: set[str]) -> None:
    query = {"measures": ["sold"], "any": [{"item": filter_}] * 21}
    answer = httpx.post(f"{address}/cubes/till/query", json=query, timeout=30)
    assert (answer.status_code, "together list at most 100,000 members" in answer.text) == (400, True)
    assert threads <= {"long-definitions_0"}
