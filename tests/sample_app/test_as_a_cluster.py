"""The sample application on three simulated nodes, as `make demo` runs it on real ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.testing import DistributionTestHelper
from sample_app.main import app

NODES = {"ewr": {"AIRPORT": "EWR"}, "jfk": {"AIRPORT": "JFK"}, "lga": {"AIRPORT": "LGA"}}
NOTE = {"origin": "JFK", "tailnum": "N14228", "minutes": 25, "@metadata": {"@collection": "Notes"}}


@pytest.mark.acceptance
def test_the_death_of_the_leader_loses_nothing_and_gives_no_wrong_answer(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(Path(__file__).parents[2])  # the folder with config/
    ewr, jfk, lga = distribution.cluster(app, nodes=list(NODES), profiles=["three-nodes"], environ=NODES)
    worst = lga.client.get("/ops/worst-origin").json()
    assert (worst["origin"], worst["flights"]) == ("EWR", 120_835)

    assert distribution.leader is ewr
    distribution.kill(ewr)
    assert lga.client.get("/ops/worst-origin").status_code == 503, "the flights from EWR are missing"
    lga.client.put("/databases/ops/docs/notes/1", json=NOTE).raise_for_status()
    assert distribution.until(lambda: distribution.leader) in (jfk, lga)

    distribution.restart(ewr)
    assert jfk.client.get("/ops/worst-origin").json() == pytest.approx(worst)
    query = {"measures": ["minutes"], "levels": ["origin"]}
    distribution.until(
        lambda: ewr.client.post("/cubes/nyc-notes/query", json=query).json().get("rows") == [["JFK", 25]]
    )
    assert distribution.unsimulated == ()
