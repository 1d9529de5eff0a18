"""The same rows in one cube and split over several nodes give the same result, whatever is asked of whatever."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, given, settings

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.testing import DistributionTestHelper
from app_framework.testing.strategies import DistributedCase, distributed_cubes
from tests.examples import examples

CASES = 10_000
"""Queries in `make soak`; here a few."""


@pytest.fixture(scope="module")
def engines() -> Iterator[EnginePool]:
    with EnginePool() as spare:
        yield spare


@pytest.mark.slow
@settings(max_examples=examples(5, soak=CASES // 3), suppress_health_check=[HealthCheck.too_slow])
@given(case=distributed_cubes())
def test_a_world_equals_its_parts(engines: EnginePool, case: DistributedCase) -> None:
    """Integers and decimals exactly, floating numbers to nine digits; what one refuses the other refuses."""
    with DistributionTestHelper(engines=engines) as distribution:
        case.check(distribution)
