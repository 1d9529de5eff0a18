"""The streams that an application declares, on the server that the test helper adds for them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date
from pathlib import Path

import pytest

from app_framework.errors import UserError
from app_framework.messaging import Streams
from app_framework.testing import DistributionTestHelper
from tests.feeds.streams.trades import SUBJECT, Outcome, app, configure, describe_risk, read_outcome, read_status

pytestmark = pytest.mark.slow


@dataclass
class Booked:
    trade_id: str
    as_of: date = date(2027, 1, 5)
    version: int = 1
    pnl: tuple[float, ...] = (1.0, 2.0, 3.0)


def test_messages_of_a_component_expire_on_the_simulated_clock(
    distribution: DistributionTestHelper, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    configure(describe_risk() | {"nats": {"streams": {"TRADES": {"subjects": ["trades.>"], "max-age": "1d"}}}})
    publisher, sleeper = distribution.cluster(app, nodes=2)
    streams = publisher[Streams]
    assert [publisher.run(streams.publish(SUBJECT, Booked("a"), message_id="a")) for _ in range(2)] == [1, 1]
    with pytest.raises(UserError, match=r"TRADES has trades\.>"):
        publisher.run(streams.publish("deals.all", Booked("x")))
    distribution.settle()

    distribution.stop(sleeper)
    publisher.run(streams.publish(SUBJECT, [Booked("b"), Booked("c")]))
    distribution.settle()
    distribution.skip("25h")
    distribution.start()
    assert read_outcome(publisher) == Outcome(dict.fromkeys("abc", (1, None, None)))
    assert read_outcome(sleeper) == Outcome({"a": (1, None, None)}, is_behind=True)
    assert "message 2 of stream TRADES is gone" in read_status(sleeper)["trouble"]
