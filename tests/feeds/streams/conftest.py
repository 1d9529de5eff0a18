from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.testing import DistributionTestHelper, StreamTester


@pytest.fixture
def stream(distribution: DistributionTestHelper, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> StreamTester:
    """The stream of the trades. The test writes the configuration into its working folder."""
    monkeypatch.chdir(tmp_path)
    return distribution.stream("TRADES", ["trades.>", "closed.*"])
