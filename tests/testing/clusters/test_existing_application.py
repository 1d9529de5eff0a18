"""An application that was not written for the simulation runs in it as it would on real nodes."""

from __future__ import annotations

import threading
import time
from datetime import UTC, datetime

import httpx
import pytest

from app_framework.testing import DistributionTestHelper
from tests.testing.clusters import web_shop


def test_time_is_virtual_and_chance_follows_from_the_seed() -> None:
    def run(seed: int) -> tuple[dict[str, object], str]:
        with DistributionTestHelper(seed=seed) as distribution:
            (a,) = distribution.cluster(web_shop.app, nodes=1)
            distribution.skip("1d")
            now = a.client.get("/now").json()
            assert now["date"].startswith("2026-01-02T00:00:0")
            assert now["time"] == pytest.approx(datetime.fromisoformat(now["date"]).timestamp(), abs=0.001)
            assert now["time"] == pytest.approx(time.time(), abs=0.2)
            assert now["monotonic"] == pytest.approx(distribution.now, abs=0.2)
            assert distribution.unsimulated == ()
            return now, distribution.history

    threads, began = threading.active_count(), datetime.now(UTC)
    first, again, other = run(1), run(1), run(2)
    assert first == again
    assert {*first[0]["chance"]}.isdisjoint(other[0]["chance"])
    assert datetime.now(UTC) >= began
    assert web_shop.sleep is time.sleep
    assert threading.active_count() <= threads


@pytest.mark.slow
def test_nodes_have_their_own_state_threads_and_connections(distribution: DistributionTestHelper) -> None:
    a, b, c = distribution.cluster(web_shop.app)

    def seconds_of(*calls: object) -> int:
        began_s = distribution.now
        assert all(each.is_success for each in distribution.together(*calls))
        return round(distribution.now - began_s)

    assert seconds_of(lambda: a.client.post("/locked/x"), lambda: a.client.post("/locked/y")) == 20
    assert seconds_of(lambda: a.client.post("/locked/x"), lambda: b.client.post("/locked/y")) == 10
    assert distribution.together(*(lambda n=n: a.client.post(f"/locked/{n}").json() for n in "xy")) == ["x", "y"]
    assert seconds_of(lambda: a.client.get("/threads"), lambda: b.client.get("/threads")) == 8
    loops = a.client.get("/loops")
    assert (loops.json(), loops.headers["X-Duration"]) == (["own", "node's"], "5.000")

    distribution.restart(c)
    old, new = a.client.get("/state").json(), c.client.get("/state").json()
    assert (old["requests"], new["requests"]) == (8, 1)
    assert new["seconds"] < 10 < old["seconds"] <= distribution.now

    def ask_b() -> object:
        return a.client.get("/ask", params={"url": f"{b.url}/state"}).json()

    assert ask_b() == 200
    distribution.split([b])
    assert ask_b() == "ConnectError"
    assert b.client.get("/state").is_success, "the test reaches every node"
    distribution.split([b], silent=True)
    assert ask_b() == "ConnectTimeout"
    distribution.heal()
    assert ask_b() == 200


@pytest.mark.slow
def test_a_killed_node_runs_nothing_more(distribution: DistributionTestHelper) -> None:
    web_shop.EVENTS.clear()
    a, b = distribution.cluster(web_shop.app, nodes=2)
    assert a.client.post("/later/a").is_success
    assert b.client.post("/later/b").is_success
    assert web_shop.EVENTS == [], "the response comes before the background task"
    with b.client.stream("GET", "/ticks", timeout=None) as ticks:
        lines = ticks.iter_lines()
        first = int(next(lines))
        distribution.kill(a)
        assert int(next(lines)) == first + 60
        distribution.kill(b)
        with pytest.raises(httpx.ReadError):
            next(lines)
    assert web_shop.EVENTS == ["b done", "b cleaned"]
    with pytest.raises(httpx.ConnectError, match="node 'a' is down"):
        a.client.get("/state")

    distribution.restart(a)
    with pytest.raises(httpx.ReadTimeout):
        a.client.post("/locked/x", timeout=1)
    distribution.restart(a)
    assert a.client.post("/locked/y").json() == "y", "the lock has died with its process"
    assert a.client.get("/broken").status_code == 500
    report = distribution.report()
    assert "no such thing" in report
    assert "GET /broken to a: 500" in report
    assert f"unlike real ones: {web_shop.__name__}.EVENTS." in report
