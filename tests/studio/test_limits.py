"""A pivot table gets the timeout of the configuration."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.testing import Client, ContextRunner
from tests.studio.shop import AUTO, MODEL, ROWS


@pytest.mark.slow
@pytest.mark.parametrize(("settings", "limits"), [({}, {}), ({"studio.query-timeout": "30s"}, {"timeout": 30})])
def test_queries_have_a_timeout_only_if_the_studio_has_its_own(
    settings: dict[str, object], limits: dict[str, int], tmp_path: Path
) -> None:
    (tmp_path / "sales.csv").write_text(ROWS)
    runner = ContextRunner(AUTO).directory(tmp_path).yaml(MODEL).properties({"server.enabled": False, **settings})
    with runner.run() as context, Client(context) as client:
        assert client.get("/studio/cubes/sales?format=json").json()["limits"] == limits
