"""A test can give each node a wall clock of its own."""

from __future__ import annotations

import time
from datetime import UTC, datetime

import pytest
from fastapi import APIRouter

from app_framework import Application
from app_framework.testing import DistributionTestHelper

pytestmark = pytest.mark.slow
router = APIRouter()


@router.get("/thread")
def read_in_thread() -> float:
    return time.time()


@router.get("/loop")
async def read_on_loop() -> float:
    return datetime.now(UTC).timestamp()


def test_only_the_shifted_node_has_another_time(distribution: DistributionTestHelper) -> None:
    a, b = distribution.cluster(Application("shop", sources=[router]), 2)

    def offsets() -> list[int]:
        return [round(node.client.get(path).json() - time.time()) for node in (a, b) for path in ("/thread", "/loop")]

    distribution.shift_clock(b, "-2m")
    assert offsets() == [0, 0, -120, -120]
    assert b.run(time.monotonic) == pytest.approx(distribution.now)
    distribution.restart(b)
    assert offsets() == [0, 0, -120, -120]
    distribution.shift_clock(b, 0)
    seen = set()
    distribution.chaos("40s", lambda: seen.update(offsets()), faults=["clock"])
    assert seen > {0}
    assert offsets() == [0, 0, 0, 0]
