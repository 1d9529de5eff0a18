"""Whole nodes with direct writes lose their disks, pause and crash. Answers must have the acknowledged writes."""

from collections import Counter
from itertools import count
from random import Random

import pytest

from app_framework import Application
from app_framework.database import database

SALES = {"columns": {"id": "bigint", "region": "text", "amount": "bigint"}, "key": "id"}
CUBE = {"dimensions": {"Region": ["region"]}, "measures": {"total": {"sum": "amount"}}}


class History:
    """Three nodes, each with the query cube and with `copies` of the regions N, S and W."""

    def __init__(self, helper, copies, seed=0):
        world = {"data-overlap": copies > 1, "applications": {"shop": {"distributing-levels": ["region"]}}}
        properties = {
            "database": {"path": "shop.duckdb", "tables": {"sales": SALES}},
            "schemas": {"Shop": {"base": "sales", "cubes": {"sales": CUBE}}},
            "distribution": {"data-cubes": {"sales": {"application": "shop"}}, "query-cubes": {"world": world}},
        }
        self.helper, self.random, self.ids, self.copies = helper, Random(seed), count(), copies
        self.nodes = [*helper.cluster(Application("shop"), properties=properties)]
        self.running, self.seen = [*self.nodes], Counter()
        self.rows = {row["id"]: row for row in map(self.draw_sale, "NSW" * 2)}
        self.repair()

    def draw_sale(self, region):
        return {"id": next(self.ids), "region": region, "amount": self.random.randrange(1, 10**6)}

    def post(self, path, body):
        answer = self.random.choice(self.running).client.post(f"/cubes/world/{path}", json=body)
        assert answer.is_success or answer.json()["code"] in ("CONFLICT", "NO_OWNER", "SERVICE_UNAVAILABLE"), (
            answer.text
        )
        return answer

    def insert(self, *rows):
        if self.post("tables/sales/rows", rows).is_success:
            self.rows |= {row["id"]: row for row in rows}

    def write(self):
        new = self.draw_sale(self.random.choice("NSW"))
        old, kind = self.random.choice([*self.rows.values()] or [new]), self.random.randrange(8)
        if kind < 6:
            self.insert([new, old | {"amount": new["amount"]}, old | {"region": new["region"]}][kind % 3])
        elif self.post("tables/sales/delete", {"where": {(by := ("id", "region")[kind % 2]): old[by]}}).is_success:
            self.rows = {id_: row for id_, row in self.rows.items() if row[by] != old[by]}

    def pause(self, node):
        node.client.post("/cubes/sales/distribution/stop").raise_for_status()
        for _ in range(3):
            self.write()
        node.client.post("/cubes/sales/distribution/start").raise_for_status()

    def crash(self, node):
        self.helper.kill(node)
        self.running.remove(node)
        self.helper.advance(3)
        self.write()
        self.check()
        self.helper.restart(node)
        self.running.append(node)

    def restore(self, node):
        disk = self.helper.snapshot(node)
        for _ in range(3):
            self.write()
        self.helper.restore(node, disk)
        self.helper.restart(node)

    def repair(self):
        """Give each node the right rows, and accept them."""
        self.rows |= {row["id"]: row for row in map(self.draw_sale, "NSW")}
        for at, node in enumerate(self.nodes):
            own = [row for row in self.rows.values() if row["region"] in "NSWN"[at : at + self.copies]]
            node.client.post("/database/tables/sales/delete", json={"where": {"region": [*"NSW"]}}).raise_for_status()
            node.client.post("/database/tables/sales/rows", json=own).raise_for_status()
            self.post("distribution/accept", {"node": node.name}).raise_for_status()
        assert self.check() == {"exact"}

    def check(self):
        """Return the outcomes of queries to all nodes: ``exact``, ``refused``, and the reasons of warnings."""
        self.helper.advance(0.2)
        outcomes = set()
        for node, regions in ((node, each) for node in self.running for each in ("NSW", self.random.choice("NSW"))):
            query = {"measures": ["total"], "levels": ["region"], "where": {"region": [*regions]}}
            answer, right = node.client.post("/cubes/world/query", json=query).json(), Counter()
            for row in (each for each in self.rows.values() if each["region"] in regions):
                right[row["region"]] += row["amount"]
            if answer.get("status") == 503:
                outcomes |= {each.get("reason", "refused") for each in answer.get("missing", ())} or {"refused"}
            elif answer["partial"]:
                assert all(each["reason"] == "behind" or each.get("moving") for each in answer["missing"]), answer
                outcomes |= {each["reason"] for each in answer["missing"]}
            else:
                assert dict(answer["rows"]) == right, (node.name, regions)
                outcomes.add("exact")
        self.seen.update(outcomes)
        return outcomes


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.slow if seed == 1 else pytest.mark.soak) for seed in range(30)]
)
def test_no_result_is_silently_wrong(distribution, seed):
    history = History(distribution, 1 + seed % 2, seed)
    for _ in range(2):
        history.write()
        assert history.check() == {"exact"}
        for fault in history.random.sample([history.pause, history.pause, history.crash, history.restore], 3):
            print(fault.__name__)
            fault(history.random.choice(history.nodes))
            history.check()
        history.repair()
    print(history.seen)


@pytest.mark.slow
def test_lost_commits_are_marked_until_the_disk_is_back_or_the_loss_is_accepted(distribution, monkeypatch):
    history = History(distribution, copies=1)
    a, b, _ = history.nodes

    def start_with(disk):
        distribution.restore(b, disk)
        distribution.restart(b)
        return history.check()

    read_clock = database.milliseconds
    with monkeypatch.context() as patch:  # a start with a wrong clock does no lasting harm
        patch.setattr(database, "milliseconds", lambda clock: read_clock(clock) + 365 * 86_400_000)
        distribution.restart(b)
    distribution.restart(b)
    old = distribution.snapshot(b)
    history.insert(lost := history.draw_sale("S"))
    assert history.check() == {"exact"}
    new = distribution.snapshot(b)
    assert "lost" in start_with(old)
    assert start_with(new) == {"exact"}

    start_with(old)
    history.insert(history.draw_sale("S"))
    distribution.stop()
    distribution.start()
    assert "lost" in history.check()
    a.client.post("/cubes/world/distribution/accept", json={"node": "b"}).raise_for_status()
    del history.rows[lost["id"]]
    assert history.check() == {"exact"}
    distribution.restart(b)
    assert history.check() == {"exact"}
