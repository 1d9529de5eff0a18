"""`Idempotency-Key` on a node without a cluster."""

from datetime import UTC, datetime, timedelta

import pytest
import time_machine

from app_framework.client import Cubes
from tests.distribution.log.planning import configure, read_total, run_node, send, write

pytestmark = pytest.mark.slow


def test_a_write_with_a_key_counts_once_for_five_minutes_and_across_a_restart(tmp_path):
    settings = configure("a", ["events"])
    del settings["distribution"]
    as_csv = {"content": "amount\n20\nx\n", "headers": {"Idempotency-Key": "file", "Content-Type": "text/csv"}}
    with run_node(tmp_path, settings) as (context, http):
        assert [write(http, [{"amount": 1}], "events", "row") for _ in range(2)] == [1, 1]
        assert send(http, [{"amount": 2}], "events", "row").status_code == 409
        first, second = (http.post("/database/tables/events/rows?on-error=reject", **as_csv).json() for _ in range(2))
        assert (first, first["rejected"]) == (second, 1)
        assert write(http, {"where": {"amount": 300}}, "events", "none") == 0
        for _ in range(2):
            context[Cubes]["events"].insert("events", [{"amount": 300}], idempotency_key="own")
    with run_node(tmp_path, settings) as (_, http):
        assert write(http, {"where": {"amount": 300}}, "events", "none") == 0
        assert (write(http, [{"amount": 1}], "events", "row"), read_total(http, "events")) == (1, 321)
        with time_machine.travel(datetime.now(UTC) + timedelta(minutes=6)):
            assert (write(http, [{"amount": 1}], "events", "row"), read_total(http, "events")) == (1, 322)
