"""Assistants read cubes over the Model Context Protocol: with its official client, and with the rights of a user."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from app_framework.boot import ApplicationContext
from app_framework.mcp.protocol import CAPABILITIES_KEY, NEWEST, VERSION_KEY
from app_framework.testing import ContextRunner
from tests.mcp.shop import AUTO, MODEL, ROWS, RULES, ask

pytestmark = pytest.mark.slow


def runner(folder: Any, model: str) -> ContextRunner:
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(model)
    return ContextRunner(AUTO).directory(folder).properties({"server.port": 0})


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("open"), MODEL).run() as context:
        yield context


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with runner(tmp_path_factory.mktemp("secured"), MODEL + RULES).run() as context:
        yield context


@pytest.mark.parametrize("mode", ["legacy", "auto"])
def test_the_official_client_finds_and_calls_the_tools(node: ApplicationContext, mode: str) -> None:
    """In both generations of the protocol. The total counts nobody twice."""
    from mcp import Client  # it loads too much for workers that do not run this

    async def talk() -> tuple[list[str], Any]:
        async with Client(f"{node.addresses['http']}/mcp", mode=mode) as client:
            tools = [tool.name for tool in (await client.list_tools()).tools]
            call = {"cube": "sales", "measures": ["revenue", "customers"], "levels": ["city"], "order": ["-revenue"]}
            return tools, (await client.call_tool("query_cube", call)).structured_content

    tools, found = asyncio.run(talk())
    assert tools == ["list_cubes", "describe_cube", "find_members", "query_cube", "explain_change"]
    assert found["rows"] == [["New York", 8.0, 1], ["Oslo", 4.0, 1], ["Wien", 3.3, 2]]
    assert found["total"] == {"revenue": 15.3, "customers": 2}
    assert found["truncated"] is False


def test_an_assistant_sees_what_it_needs_for_a_query(node: ApplicationContext) -> None:
    (cube,) = ask(node, "list_cubes", search="bought CITY")["structuredContent"]["cubes"]
    assert (cube["name"], cube["description"]) == ("sales", "What customers bought.")
    assert {"region", "city", "year", "month"} <= {*cube["levels"]}
    assert ask(node, "list_cubes", search="flights")["structuredContent"]["cubes"] == []
    levels = ask(node, "describe_cube", cube="sales")["structuredContent"]["levels"]
    assert levels[0] == {"name": "region", "hierarchy": "Region", "type": "string", "examples": ["EU", "US"]}
    found = ask(node, "find_members", cube="sales", level="city", text="york")["structuredContent"]
    assert found["members"] == ["New York"]
    found = ask(node, "find_members", cube="sales", level="city", text="Vien")["structuredContent"]
    assert found["didYouMean"] == ["Wien"]


def test_a_result_says_that_it_is_not_complete(node: ApplicationContext) -> None:
    """Its total still has all rows, and its address leads to the same table."""
    found = ask(node, "query_cube", cube="sales", measures=["revenue"], levels=["city"], limit=1)["structuredContent"]
    assert (len(found["rows"]), found["total"]) == (1, {"revenue": 15.3})
    assert found["truncated"].startswith("There are more than these 1 rows.")
    assert found["url"].endswith("/studio/cubes/sales#rows=city&values=revenue")


def test_an_assistant_learns_why_a_measure_changed(node: ApplicationContext) -> None:
    """Ann came in both months, so she does not change the number of customers."""
    months = {"from": {"month": 1}, "to": {"month": 2}, "levels": ["region"]}
    answer = ask(node, "explain_change", cube="sales", measure="revenue", **months)["structuredContent"]
    assert [answer[name] for name in ("before", "after", "change")] == pytest.approx([3.3, 12.0, 8.7])
    (level,) = answer["levels"]
    assert [(each["member"], each["effect"]) for each in level["members"]] == [("US", 8.0), ("EU", pytest.approx(0.7))]
    answer = ask(node, "explain_change", cube="sales", measure="customers", **months)["structuredContent"]
    # With the European customers of January, there would be one more in February.
    assert [(each["member"], each["effect"]) for each in answer["levels"][0]["members"]] == [("EU", -1)]


@pytest.mark.parametrize(
    ("name", "arguments", "sentence"),
    [
        ("query_cube", {"cube": "sales", "measures": ["revenu"]}, "Did you mean: revenue"),
        ("query_cube", {"cube": "sale", "measures": ["revenue"]}, "Did you mean: sales"),
        ("query_cube", {"cube": "sales", "measures": ["revenue"], "level": ["city"]}, "Did you mean: levels"),
        ("query_cube", {"cube": "sales", "measures": "revenue"}, "`measures` is a list of texts."),
        ("query_cube", {"cube": "sales", "measures": ["revenue"], "limit": 5_000}, "`limit` is from 1 to 1000."),
        ("query_cube", {"measures": ["revenue"]}, "`cube` must be given."),
        ("find_members", {"cube": "sales", "level": "citi", "text": "a"}, "Did you mean: city"),
        ("explain_change", {"cube": "sales", "measure": "revenue", "from": {"month": 1}}, "`to` must be given."),
        ("explain_change", {"cube": "sales", "measure": "revenu", "from": {}, "to": {}}, "Did you mean: revenue"),
    ],
)
def test_errors_come_with_their_hint(
    node: ApplicationContext, name: str, arguments: dict[str, object], sentence: str
) -> None:
    """As the result of the tool, because a model does not see errors of the protocol."""
    result = ask(node, name, **arguments)
    assert result["isError"]
    assert sentence in result["content"][0]["text"]


def test_an_assistant_has_the_rights_of_its_token(secured: ApplicationContext) -> None:
    """Cube rules hide rows and names from it, as everywhere."""
    assert httpx.post(f"{secured.addresses['http']}/mcp", json={}).status_code == 401
    token = "a-token-of-an-assistant-0123456789"
    (cube,) = ask(secured, "list_cubes", token)["structuredContent"]["cubes"]
    assert cube["measures"] == ["revenue"]
    question = {"cube": "sales", "measures": ["revenue"], "levels": ["region"]}
    assert ask(secured, "query_cube", token, **question)["structuredContent"]["rows"] == [["EU", 7.3]]
    months = {"from": {"month": 1}, "to": {"month": 2}}
    explained = ask(secured, "explain_change", token, cube="sales", measure="revenue", **months)["structuredContent"]
    assert (explained["before"], explained["after"]) == (3.3, 4.0)
    assert ask(secured, "explain_change", token, cube="sales", measure="customers", **months)["isError"]
    everything = ask(secured, "query_cube", "another-token-of-somebody-0123456789", **question)
    assert everything["structuredContent"]["rows"] == [["EU", 7.3], ["US", 8.0]]


@pytest.mark.parametrize("body", [b"[]", b"7", b'{"id": 1}', b'{"id": 1, "method": "no/such"}', b"{"])
def test_nonsense_is_refused(node: ApplicationContext, body: bytes) -> None:
    answer = httpx.post(f"{node.addresses['http']}/mcp", content=body)
    assert answer.status_code == 400 or "error" in answer.json()


def envelope(version: str = NEWEST) -> dict[str, object]:
    return {"_meta": {VERSION_KEY: version, CAPABILITIES_KEY: {}}}


@pytest.mark.parametrize(
    ("message", "headers", "status", "code"),
    [
        ({"params": envelope()}, {}, 200, None),
        ({"params": envelope("2099-01-01")}, {"mcp-protocol-version": "2099-01-01"}, 400, -32022),
        ({"params": envelope()}, {"mcp-protocol-version": "2025-11-25"}, 400, -32020),
        ({"params": envelope()}, {"mcp-method": "tools/call"}, 400, -32020),
        ({"params": envelope()}, {"mcp-method": ""}, 400, -32020),
        ({"params": {"_meta": {VERSION_KEY: NEWEST}}}, {}, 400, -32602),
        ({}, {}, 400, -32602),
        ({"method": "no/such", "params": envelope()}, {}, 404, -32601),
        ({"method": "tools/call", "params": {"name": "list_cubes", **envelope()}}, {}, 400, -32020),
        ({"method": "tools/call", "params": {"name": "x", **envelope()}}, {"mcp-name": "=?base64?eA==?="}, 200, -32602),
        ({}, {"mcp-protocol-version": "2025-06-18"}, 200, None),
        ({}, {"mcp-protocol-version": "1900-01-01"}, 400, -32022),
        ({"method": "no/such"}, {"mcp-protocol-version": "2025-06-18"}, 200, -32601),
        ({"id": None}, {}, 400, -32600),
        ({"jsonrpc": "1.0"}, {}, 400, -32600),
    ],
)
def test_status_codes_follow_the_specification(
    node: ApplicationContext, message: dict[str, Any], headers: dict[str, str], status: int, code: int | None
) -> None:
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/list", **message}
    headers = {"mcp-protocol-version": NEWEST, "mcp-method": message["method"], **headers}
    sent = {name: value for name, value in headers.items() if value}
    answer = httpx.post(f"{node.addresses['http']}/mcp", json=message, headers=sent)
    assert (answer.status_code, answer.json().get("error", {}).get("code")) == (status, code)


def test_only_requests_get_a_response(node: ApplicationContext) -> None:
    with httpx.Client(base_url=node.addresses["http"]) as client:
        assert client.post("/mcp", json={"jsonrpc": "2.0", "method": "notifications/initialized"}).status_code == 202
        assert client.post("/mcp", content=b"{").json()["error"]["code"] == -32700
        assert [client.request(method, "/mcp").status_code for method in ("GET", "DELETE")] == [405, 405]


@pytest.mark.processes
@pytest.mark.parametrize("mode", ["legacy", "2026-07-28"])
def test_an_assistant_starts_a_program_that_passes_its_messages_on(secured: ApplicationContext, mode: str) -> None:
    """With the token of its environment. If the node refuses it, the assistant learns why."""
    from mcp import Client, MCPError, StdioServerParameters

    async def talk(token: str) -> Any:
        environment = {**os.environ, "AF_URL": secured.addresses["http"], "AF_TOKEN": token}
        program = StdioServerParameters(command=sys.executable, args=["-m", "app_framework", "mcp"], env=environment)
        async with Client(program, mode=mode) as client:
            found = await client.call_tool("query_cube", {"cube": "sales", "measures": ["revenue"]})
            with pytest.raises(MCPError, match="has no method 'prompts/list'"):
                await client.list_prompts()
            return found.structured_content["rows"]

    assert asyncio.run(talk("a-token-of-an-assistant-0123456789")) == [[7.3]]
    refused = pytest.RaisesExc(MCPError, match="unknown token")
    with pytest.RaisesGroup(refused, flatten_subgroups=True, allow_unwrapped=True):
        asyncio.run(talk("a-wrong-token-0123456789"))
