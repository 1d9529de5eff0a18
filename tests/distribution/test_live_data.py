"""The work of data cubes and query cubes after a commit follows the change, not the size of the tables."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework import Application
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.testing import DistributionTestHelper
from tests.olap.aggregates.test_live_answers import MODEL


@pytest.mark.slow
def test_small_commits_read_no_table_again(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = {**MODEL, "distribution": {"query-cubes": {"world": {"cubes": ["sales"]}}}}
    (node,) = distribution.cluster(Application("shop"), nodes={"a": settings})

    def write(table: str, **row: object) -> Any:
        version = node.client.post(f"/database/tables/{table}/rows", json=[row]).raise_for_status().json()["version"]
        distribution.settle()
        return version

    def read() -> Any:
        return node.client.post("/cubes/world/query", json={"measures": ["lines"]}).raise_for_status().json()

    write("sales", id=1, item="tea")
    assert read()["rows"] == [[1]]
    monkeypatch.delattr(PartialExecutor, "answer")
    version = write("visits", id=1)
    assert (read()["rows"], read()["versions"]) == ([[1]], {"a": version})
    write("shops", id=1, city="Oslo")
    write("sales", id=1, item="cup", shop=1)
    for level, member in (("item", "cup"), ("city", "Oslo")):
        assert node.client.get("/cubes/world/members", params={"level": level}).json()["members"] == [member]
