"""Voters whose disks were full vote again by themselves, and until then every node says which disk that is."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.cluster.http.verdict import verdict
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import world
from tests.examples import sample


@pytest.mark.slow
@pytest.mark.parametrize(
    "full", sample(3, ["a", "c", "abc", "ab", "bc"]), ids=["leader", "follower", "all", "two", "followers"]
)
def test_the_cluster_decides_again_soon_after_there_is_room(full: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with world(tmp_path) as nodes:
            await nodes.trio()
            await nodes.until(lambda: max(view.tolerates for view in nodes.views()) == 1)
            nodes.hub.full_disks |= set(full)
            await nodes.until(lambda: all(view.storage_errors.keys() == set(full) for view in nodes.views()))
            decides = len(full) == 1
            await nodes.until(lambda: all(view.has_quorum == decides for view in nodes.views()))
            for view in nodes.views():
                said = verdict(view)
                assert said.level == ("degraded" if decides or view.is_electing else "no-quorum")
                assert all(f"{node} cannot store decisions, because its disk is full" in said.summary for node in full)
                assert view.tolerates == 0
            nodes.hub.full_disks.clear()
            await nodes.until(lambda: nodes.agree(3) and not any(view.storage_errors for view in nodes.views()))
            await nodes.until(lambda: max(view.tolerates for view in nodes.views()) == 1)

    run_virtually(scenario)
