"""A tree in the tools of assistants, in SQL and in addresses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database import Database, Insert
from app_framework.testing import ContextRunner
from tests.mcp.shop import AUTO, ask
from tests.olap.books import ACCOUNTS, LEVELS, MODEL, POSTINGS, accounts, postings

pytestmark = pytest.mark.slow
TOKEN = "the-token-of-the-board-0123456789"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("trees")
    more = f"server: {{port: 0}}\nsecurity: {{tokens: {{all: {{token: {TOKEN}, roles: reader}}}}}}\n"
    (folder / "application.yml").write_text(MODEL + more)
    with ContextRunner(AUTO).directory(folder).run() as context:
        context[Database].commit([Insert("accounts", accounts(*ACCOUNTS)), Insert("postings", postings(*POSTINGS))])
        yield context


def call(node: ApplicationContext, tool: str, **arguments: object) -> Any:
    result = ask(node, tool, TOKEN, cube="books", **arguments)
    return result["content"][0]["text"] if result["isError"] else result["structuredContent"]


def test_an_assistant_finds_a_node_at_any_depth_and_filters_by_it(node: ApplicationContext) -> None:
    assert call(node, "describe_cube")["trees"] == {"Account": LEVELS}
    assert call(node, "find_members", level="Account", text="re")["members"] == [
        "Revenue",
        "Returns",
        "Rent",
        "Rebates",
    ]
    assert call(node, "query_cube", measures=["result"], where={"Account": "Expenses"})["rows"] == [[485]]
    assert "Expenses" in call(node, "query_cube", measures=["result"], where={"Account": "expense"})
