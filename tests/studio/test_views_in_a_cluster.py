"""The scripts that rename a view, against document databases on three nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.documents.http.document_nodes import LOCAL, document_nodes, until
from tests.studio.scripts import run_scripts

pytestmark = pytest.mark.slow
NODE = {"application": "shop", "keeps_views": True, "has_views": True}
DASHBOARDS = 501
"""More than one page of a query."""


def describe(cube: str, name: str, layout: str) -> dict[str, object]:
    return {"id": f"views/{cube}/{name}", "document": {"Cube": cube, "Name": name, "Layout": layout}}


def test_all_cards_follow_on_every_copy_when_a_node_without_one_renames_a_view(tmp_path: Path) -> None:
    cards = '#cards=[{"cube":"sales","view":"Items"}]'
    dashboards = [describe("*", f"Shop {number}", cards) for number in range(DASHBOARDS)]
    with document_nodes(tmp_path, "a", "b", "c") as nodes:
        nodes.create("Studio", "a", "b")
        view = describe("sales", "Items", "#values=lines")
        nodes["b"].http.post("/databases/Studio/docs", json=[view, *dashboards]).raise_for_status()
        with run_scripts("pivot/views/uses", url=nodes["c"].url) as evaluate:
            seen = {"cube": "sales", "name": "Items", "isShared": True}
            assert evaluate('(await renameView(node, seen, "Goods")).length', node=NODE, seen=seen) == DASHBOARDS

        def has_followed(node: str) -> bool:
            query = {"collection": "Views", "limit": 1_000}
            response = nodes[node].http.post("/databases/Studio/query?consistency=stale", json=query, headers=LOCAL)
            return (response.text.count("Items"), len(response.json()["results"])) == (0, DASHBOARDS + 1)

        until(lambda: has_followed("a") and has_followed("b"), "both copies have only the new name")
