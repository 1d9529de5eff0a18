"""Results of real nodes become what they were before they were JSON."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, cast
from urllib.parse import parse_qs, urlsplit

import pytest

from app_framework.testing import DistributionTestHelper
from app_framework.testing.nodes.http_queries import cell_set
from app_framework.testing.nodes.real_nodes import RealNode
from app_framework.testing.nodes.real_process import ProcessEndedError, RealProcess


def test_values_have_the_types_of_their_columns() -> None:
    """A response over HTTP is compared with one of the same process."""
    kinds = {
        "day": "date",
        "at": "timestamp[UTC]",
        "sold": "int64",
        "price": "decimal(38,2)",
        "mean": "double",
        "sizes": "double[]",
    }
    row = '["2024-01-02", "2024-01-02T03:04:05Z", 3, 2.50, 1, [1.5, null]]'
    document = {
        "cube": "shop",
        "columns": [{"name": name, "role": "measure", "type": kind} for name, kind in kinds.items()],
        "rows": [json.loads(row, parse_float=Decimal), [None] * 6],
        "grouping": [0, 0],
        "versions": {"a": 3},
        "partial": True,
        "missing": [{"node": "b"}],
        "elapsed_ms": Decimal("1.5"),
    }
    cells = cell_set(document)
    day, at = date(2024, 1, 2), datetime(2024, 1, 2, 3, 4, 5, tzinfo=UTC)
    assert cells.rows == [(day, at, 3, Decimal("2.50"), 1.0, [1.5, None]), (None,) * 6]
    assert isinstance(cells.rows[0][4], float)
    assert (cells.partial, cells.missing, cells.versions) == (True, ({"node": "b"},), {"a": 3})


def test_names_and_members_arrive_as_they_are() -> None:
    """Also with characters that have a meaning in URLs."""
    requests: list[str] = []

    class Process:
        def call(self, method: str, path: str, body: object = None) -> Any:
            requests.append(path)
            return {"members": []}

    node = RealNode(cast("DistributionTestHelper", None), "a", cast("RealProcess", Process()), "R&D")
    node.members("Ort.Straße", prefix="a&b+c #", branch="what if")
    found = urlsplit(requests[0])
    assert found.path == "/cubes/R%26D/members"
    assert parse_qs(found.query) == {
        "level": ["Ort.Straße"],
        "limit": ["100"],
        "branch": ["what if"],
        "prefix": ["a&b+c #"],
    }


def test_a_node_that_is_killed_for_a_slow_start_says_so(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("app_framework.testing.nodes.real_process.DEADLINE_S", 0.01)
    process = RealProcess(tmp_path / "slow", {})
    (tmp_path / "stuck.py").write_text("import threading\nthreading.Event().wait()\n")
    process.launch(["stuck"], tmp_path)
    with pytest.raises(ProcessEndedError, match=r"not ready after 0\.01 s"):
        process.wait_until_ready()
    assert not process.alive
