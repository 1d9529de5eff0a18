"""A wrong wall clock is named, and does no lasting harm to schedules, entries and sessions."""

from __future__ import annotations

import time
from itertools import pairwise
from typing import TYPE_CHECKING

import pytest

from app_framework import Application, component, scheduled
from app_framework.testing import DistributionTestHelper
from app_framework.testing.virtual_time import EPOCH
from tests.examples import sample

if TYPE_CHECKING:
    from app_framework.testing.clusters.node import ApplicationNode

pytestmark = pytest.mark.slow
TABLES = {"tables": {"carts": {"partitions": 2, "storage": "disk"}}}
USERS = {"security.users": {"ada": {"password": "her-password", "roles": ["reader"]}}}
CART = "/tables/carts/entries/1"


@component
class Runs:
    """The true times of the runs on all nodes."""

    def __init__(self) -> None:
        self.times_s: list[float] = []
        self.daily = 0

    def gaps_s(self, since_s: float = 0.0) -> list[float]:
        return [b - a for a, b in pairwise(each for each in self.times_s if each >= since_s)]


@component
class Billing:
    def __init__(self, runs: Runs) -> None:
        self.runs = runs

    @scheduled(every="10s", once_per_cluster=True)
    async def collect(self) -> None:
        self.runs.times_s.append(time.monotonic())

    @scheduled(cron="0 6 * * *", once_per_cluster=True)
    async def close(self) -> None:
        self.runs.daily += 1


APP = Application("shop", sources=[Runs, Billing])


def log_in(node: ApplicationNode) -> dict[str, str]:
    form = {"name": "ada", "password": "her-password"}
    answer = node.client.post("/login", data=form, headers={"Origin": node.url})
    node.client.cookies.clear()
    return {"Cookie": answer.headers["set-cookie"].partition(";")[0]}


def log_out(node: ApplicationNode, session: dict[str, str]) -> None:
    assert node.client.post("/logout", headers=session | {"Origin": node.url}).status_code == 303


def is_open(node: ApplicationNode, session: dict[str, str]) -> bool:
    return {200: True, 401: False}[node.client.get("/login/sessions?format=json", headers=session).status_code]


def test_every_node_names_the_wrong_clock_and_no_slow_one(distribution: DistributionTestHelper) -> None:
    shown = {"endpoint.health.show-details": "always", "endpoints.web.exposure.include": "*"}
    nodes = distribution.cluster(Application("shop"), properties={"management": shown})
    distribution.shift_clock("a", "-9h")
    distribution.advance(5)
    sentence = "The clock of a is 9 hours behind the others."
    for node in nodes:
        health, view = (node.client.get(path).json() for path in ("/actuator/health/cluster", "/api/cluster"))
        assert (health["status"], view["health"], view["clockOffsets"]) == ("UNKNOWN", "degraded", {"a": -32_400})
        assert sentence in health["details"]["reason"]
        assert sentence in view["summary"]
        lines = node.client.get("/actuator/prometheus").text.splitlines()
        (line,) = (each for each in lines if each.startswith("cluster_clock_offset_seconds") and 'member="a"' in each)
        assert round(float(line.split()[-1])) == -32_400
    assert sentence in distribution.report()
    distribution.shift_clock("a", 0)
    distribution.advance(1)
    assert {node.client.get("/actuator/health/cluster").json()["status"] for node in nodes} == {"UP"}
    distribution.delay("c", (8.0, 8.0))
    distribution.advance(15)
    assert not any("clockOffsets" in node.client.get("/api/cluster").json() for node in nodes)


@pytest.mark.parametrize("seed", sample(1, range(6)))
def test_one_wrong_clock_of_three_changes_nothing(seed: int) -> None:
    with DistributionTestHelper(seed=seed) as distribution:
        writer = {"security.tokens": {"test": {"token": (token := "t" * 32), "roles": ["admin"]}}}
        headers = {"Authorization": f"Bearer {token}"}
        nodes = distribution.cluster(APP, overrides={Runs: (runs := Runs())}, properties=TABLES | USERS | writer)
        nodes[0].client.put(CART, json={"value": 1, "expiresIn": 3_600}, headers=headers).raise_for_status()
        kept, ended = log_in(nodes[0]), log_in(nodes[0])
        log_out(nodes[0], ended)
        distribution.advance(1)

        def work() -> None:
            node = distribution.random.choice(nodes)
            assert (is_open(node, kept), is_open(node, ended)) == (True, False)
            assert node.client.get(CART, headers=headers).status_code == 200

        distribution.chaos("3m", work, faults=["clock"])
        assert ({round(each) for each in runs.gaps_s()}, runs.daily) == ({10}, 0)
        assert runs.times_s[-1] > distribution.now - 11


@pytest.mark.parametrize("count", [1, 2])
def test_a_task_goes_on_within_its_period_after_a_correction(distribution: DistributionTestHelper, count: int) -> None:
    distribution.cluster(APP, count, overrides={Runs: (runs := Runs())})
    for offset in ("9h", "-365d", "45s"):
        distribution.shift_clock("a", offset)
        distribution.advance(33)
        distribution.shift_clock("a", 0)
        corrected_s = distribution.now
        distribution.advance(41)
        assert min(each for each in runs.times_s if each > corrected_s) < corrected_s + 10.1
        assert {round(each) for each in runs.gaps_s(corrected_s + 10)} == {10}
    before = runs.daily
    distribution.skip(6 * 3_600 + 10 - distribution.now)
    assert runs.daily == before + 1, "a run that the jump has caused does not replace the one at six"


@pytest.mark.parametrize("count", [2, 3])
def test_entries_outlive_a_leader_in_the_wrong_year(distribution: DistributionTestHelper, count: int) -> None:
    a, b, *_ = distribution.cluster(Application("shop"), count, properties=TABLES)
    a.client.put(CART, json={"value": 1, "expiresIn": 3_600}).raise_for_status()
    for offset in ("365d", 0):
        distribution.shift_clock(a, offset)
        distribution.advance(10)
        assert (distribution.leader, b.client.get(CART).status_code) == (a, 200)
    distribution.skip("1h")
    assert b.client.get(CART).status_code == 404


def test_entries_outlive_a_node_that_starts_first_in_the_wrong_year(distribution: DistributionTestHelper) -> None:
    a, b, _ = distribution.cluster(Application("shop"), properties=TABLES)
    a.client.put(CART, json={"value": 1, "expiresIn": 3_600}).raise_for_status()
    distribution.stop()
    distribution.shift_clock(a, "365d")
    distribution.start(a)
    distribution.advance(10)
    distribution.start()
    distribution.advance(5)
    assert b.client.get(CART).status_code == 200


def test_entries_expire_by_the_true_time_again_when_all_clocks_are_right(distribution: DistributionTestHelper) -> None:
    a, b = distribution.cluster(Application("shop"), 2, properties=TABLES)
    for node, offset in ((a, "9h"), (b, "9h"), (a, 0), (b, 0)):
        distribution.shift_clock(node, offset)
        distribution.advance(10)
    b.client.put(CART, json={"value": 1, "expiresAt": EPOCH.replace(hour=1).isoformat()}).raise_for_status()
    assert b.client.get(CART).status_code == 200


@pytest.mark.parametrize("restarts", [False, True])
def test_an_ended_session_stays_ended_on_a_single_node(distribution: DistributionTestHelper, restarts: bool) -> None:
    (node,) = distribution.cluster(Application("shop"), 1, properties=USERS)
    kept, ended, ended_later = log_in(node), log_in(node), log_in(node)
    log_out(node, ended)
    distribution.shift_clock(node, "365d")
    if restarts:  # then it cannot know of the jump, and removes the records
        distribution.restart(node)
    postdated = log_in(node)
    log_out(node, ended_later)
    distribution.advance(70)
    distribution.shift_clock(node, 0)
    distribution.restart(node)
    assert [is_open(node, each) for each in (ended, ended_later, postdated)] == [False] * 3
    assert (is_open(node, kept), is_open(node, log_in(node))) == (not restarts, True)
    distribution.advance("7m")
    distribution.skip("365d")
    assert not is_open(node, postdated)
