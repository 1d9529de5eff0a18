"""Relative periods over HTTP: in every kind of request, for restricted users, and across midnight."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import httpx
import pytest
from click.testing import CliRunner
from websockets.sync.client import connect

from app_framework import client
from app_framework.boot import Clock
from app_framework.cli.program import program
from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.olap.continuous import service
from app_framework.testing import ContextRunner
from tests.olap.http.streamed_shop import AUTO
from tests.olap.set_clock import SetClock

MODEL = """
database:
  tables:
    sales: {columns: {shop: text, day: date}}
schemas:
  Till:
    base: sales
    cubes:
      till:
        dimensions: {Shop: [shop], Time: [day]}
        measures: {sold: {count: "*"}}
security:
  tokens:
    boss: {token: the-token-of-the-boss-0123456789, roles: [admin], groups: [all]}
    ana: {token: the-token-of-ana-0123456789abcde, roles: [reader], groups: [north]}
  cube-rules:
    - {cube: till, groups: [all]}
    - {cube: till, groups: [north], where: {shop: north}}
"""
BOSS, ANA = (
    {"Authorization": f"Bearer the-token-of-{name}"} for name in ("the-boss-0123456789", "ana-0123456789abcde")
)
CLOCK = SetClock(datetime(2025, 3, 12, tzinfo=UTC))
TODAY = {"day": {"relative": "today"}}
QUERY = {"measures": ["sold"], "where": TODAY}


@pytest.fixture(scope="module")
def node() -> Iterator[httpx.Client]:
    runner = ContextRunner([*AUTO, McpAutoConfiguration]).yaml(MODEL).properties({"server.port": 0})
    with (
        runner.override(Clock, CLOCK).run() as context,
        httpx.Client(base_url=context.addresses["http"], headers=BOSS, timeout=30) as http,
    ):
        yield http


@pytest.fixture
def http(node: httpx.Client) -> httpx.Client:
    """On 12 March, with as many sales on each day as its number, in the north until the 10th and then in the south."""
    CLOCK.moment = datetime(2025, 3, 12, 22, 59, 59, tzinfo=UTC)
    node.post("/database/tables/sales/delete", json={"where": {}}).raise_for_status()
    sell(node, *(day for day in range(1, 14) for _ in range(day)))
    return node


def sell(http: httpx.Client, *days: int) -> None:
    rows = [{"shop": "south" if day > 10 else "north", "day": f"2025-03-{day:02}"} for day in days]
    http.post("/database/tables/sales/rows", json=rows).raise_for_status()


def test_every_kind_of_request_takes_periods(http: httpx.Client) -> None:
    period = {"field": "where.day", "relative": "today", **dict.fromkeys(("as-of", "from", "to"), "2025-03-12")}
    answer = http.post("/cubes/till/query", json=QUERY).json()
    assert (answer["rows"], answer["periods"]) == ([[12]], [period])
    for form in ("csv", "arrow", "xlsx"):
        found = http.get(f"/cubes/till/query?measures=sold&where.day.relative=today&format={form}")
        assert json.loads(found.headers["x-periods"]) == [period]
    assert http.post("/cubes/query", json=[{"cube": "till", **QUERY}]).json()[0]["rows"] == [[12]]
    assert len(http.post("/cubes/till/drillthrough", json={"where": TODAY}).json()["rows"]) == 12
    assert http.post("/cubes/till/prove", json=QUERY).headers["x-count"] == "12"
    assert "2025-03-12" in http.post("/cubes/till/explain", json=QUERY).json()["plan"]
    change = {"measure": "sold", "from": {"day": {"relative": "yesterday"}}, "to": TODAY}
    assert http.post("/cubes/till/explain-change", json=change).json()["change"] == 1
    tool = {"name": "query_cube", "arguments": {"cube": "till", **QUERY, "time_zone": "Asia/Tokyo"}}
    result = http.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": tool}).json()
    assert result["result"]["structuredContent"]["rows"] == [[13]]
    assert http.post("/database/tables/sales/delete", json={"where": TODAY}).status_code == 400


@pytest.mark.slow
def test_the_client_and_the_command_say_the_days(http: httpx.Client) -> None:
    address, token = str(http.base_url), BOSS["Authorization"].split()[1]
    with client.connect(address, token=token) as connection:
        assert connection.cubes["till"].query("sold", where=TODAY).periods[0]["to"] == "2025-03-12"
    arguments = ["till", "--url", address, "--measure", "sold", "--where", "day=last 2 days"]
    shown = CliRunner().invoke(program, ["query", *arguments], env={"AF_TOKEN": token}).output
    assert ("23" in shown.split(), "last 2 days: 2025-03-11 to 2025-03-12" in shown) == (True, True), shown


@pytest.mark.slow
def test_a_cached_response_and_its_tag_end_with_the_day_of_the_zone(http: httpx.Client) -> None:
    def ask(zone: str, tag: str = '""') -> httpx.Response:
        return http.post("/cubes/till/query", json={**QUERY, "time-zone": zone}, headers={"If-None-Match": tag})

    tags = {zone: ask(zone).headers["etag"] for zone in ("UTC", "Europe/Vienna")}
    assert [ask(*each).status_code for each in tags.items()] == [304, 304]
    CLOCK.moment = datetime(2025, 3, 12, 23, tzinfo=UTC)
    assert [ask(*each).status_code for each in tags.items()] == [304, 200]
    assert [ask(zone).json()["rows"] for zone in tags] == [[[12]], [[13]]]


@pytest.mark.slow
def test_the_latest_data_is_what_the_user_may_see_now(http: httpx.Client) -> None:
    def latest(user: dict[str, str]) -> Any:
        query = {"measures": ["sold"], "where": {"day": {"relative": "today as of latest data"}}}
        return http.post("/cubes/till/query", json=query, headers=user).json()["periods"][0]["as-of"]

    assert (latest(BOSS), latest(ANA)) == ("2025-03-13", "2025-03-10")
    sell(http, 20)
    assert (latest(BOSS), latest(ANA)) == ("2025-03-20", "2025-03-10")


@pytest.mark.slow
@pytest.mark.parametrize(("words", "before", "after"), [("today", 12, 13), ("today as of latest data", 13, 1)])
def test_a_followed_query_moves_on(
    http: httpx.Client, monkeypatch: pytest.MonkeyPatch, words: str, before: int, after: int
) -> None:
    monkeypatch.setattr(service, "LOOK_AT_CLOCK_S", 0.01)
    query = {"measures": ["sold"], "where": {"day": {"relative": words}}}
    with connect(f"ws://{http.base_url.netloc.decode()}/cubes/till/stream", additional_headers=BOSS) as socket:
        socket.send(json.dumps({"type": "register", "id": "a", "query": query}))
        assert json.loads(socket.recv(30))["rows"] == [[before]]
        if words == "today":
            CLOCK.moment = datetime(2025, 3, 13, tzinfo=UTC)
        else:
            sell(http, 20)  # outside of the days that the response has read
        moved = json.loads(socket.recv(30))
        assert (moved["type"], moved["rows"]) == ("view", [[after]])
