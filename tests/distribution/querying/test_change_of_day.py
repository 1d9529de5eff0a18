"""The default date of a query cube changes for all nodes at once, and a date that one node has dropped is refused."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from app_framework import Application, background_task, component, on_profile
from app_framework.client import Answer, AsyncCubes
from app_framework.testing import DistributionTestHelper

if TYPE_CHECKING:
    from app_framework.testing.clusters.node import ApplicationNode

pytestmark = pytest.mark.slow

MARKED = {"levels": ["as_of"], "slicing": True, "default": {"max": "closed.as_of"}}
NEWEST = {"levels": {"as_of": {"column": "as_of", "order": {"descending": True}}}, "slicing": True}
OWN_MAX = {**MARKED, "default": {"max": "trades.as_of"}}
MEASURES = {
    "loss": {"sum": "amount"},
    "before": {"shift": "loss", "level": "as_of"},
    "day_before": {"date_shift": "loss", "level": "as_of", "by": "P1D"},
    "so_far": {"cumulative": "loss", "level": "as_of"},
    "change": {"formula": "loss - before"},
    "place": {"rank": "change", "hierarchy": "Desk"},
}


def describe_desk(as_of: object, keep: str = "") -> dict[str, object]:
    columns = {"as_of": "date", "desk": "text", "id": "int", "amount": "int"}
    trades = {"key": ["as_of", "desk", "id"], "columns": columns, "keep": {"as_of": keep} if keep else {}}
    return {
        "database.path": "risk.duckdb",
        "database.tables": {"trades": trades, "closed": {"key": "as_of", "columns": {"as_of": "date"}}},
        "schemas.Risk.base": "trades",
        "schemas.Risk.cubes.desk": {"dimensions": {"AsOf": as_of, "Desk": ["desk"]}, "measures": MEASURES},
    }


@component(on_profile("firm"))
class Monitor:
    def __init__(self, cubes: AsyncCubes) -> None:
        self.cubes = cubes
        self.seen: list[object] = []

    @background_task
    async def watch(self) -> None:
        async for news in self.cubes["firm"].follow("loss").with_failures():
            self.seen.append(news.rows[0][0] if isinstance(news, Answer) else "fails")


class Firm:
    """Two data nodes and a query node."""

    def __init__(
        self, helper: DistributionTestHelper, as_of: object, keep: str = "", by: str = "desk", overlap: bool = False
    ) -> None:
        self.helper = helper
        desk = {**describe_desk(as_of, keep), "distribution.data-cubes.desk.application": "risk"}
        if as_of is not MARKED:  # no cube reads the markers
            desk["distribution.local-tables"] = ["closed"]
        cube = {"applications": {"risk": {"distributing-levels": [by]}}, "data-overlap": overlap}
        firm = {"app.profiles.active": "firm", "distribution.query-cubes.firm": cube}
        nodes: Mapping[str, Mapping[str, object]] = {"east": desk, "west": desk, "firm": firm}
        self.east, self.west, self.node = helper.cluster(Application("risk", sources=[Monitor]), nodes=nodes)

    def book(
        self, node: ApplicationNode, day: int, amount: int, id_: int = 1, desk: str = "", branch: str = "master"
    ) -> None:
        row = {"as_of": write_day(day), "desk": desk or node.name, "id": id_, "amount": amount}
        node.client.post("/database/tables/trades/rows", json=[row], params={"branch": branch}).raise_for_status()

    def close(self, node: ApplicationNode, day: int, branch: str = "master") -> None:
        row = {"as_of": write_day(day)}
        node.client.post("/database/tables/closed/rows", json=[row], params={"branch": branch}).raise_for_status()

    def send(self, endpoint: str = "query", **request: object) -> Any:
        self.helper.settle()
        self.helper.advance(0.2)  # for `keep`, and for followers
        return self.node.client.post(f"/cubes/firm/{endpoint}", json=request)

    def read(self, *measures: str, **request: object) -> Any:
        """Return the only row of a complete result, or the text of the refusal."""
        response = self.send(measures=measures, **request)
        if not response.is_success:
            return f"{response.status_code} {response.json()['detail']}"
        assert not response.json().get("partial")
        return response.json()["rows"][0]


def write_day(day: int) -> str:
    return date(2025, 3, day).isoformat()


def test_the_default_is_the_lowest_marker_and_needs_every_node(distribution: DistributionTestHelper) -> None:
    firm = Firm(distribution, MARKED)
    east, west = firm.east, firm.west
    for day in (3, 4, 5):
        firm.book(east, day, day)
    firm.close(east, 5)
    assert firm.read("loss").startswith("503 Level 'as_of' has no default yet")
    for day in (3, 4, 5):
        firm.book(west, day, 100 * day)
    assert "has no value on node west." in firm.read("loss", where={"desk": "east"})
    firm.close(west, 4)
    assert firm.read("loss", "change", "day_before", "so_far") == [404, 101, 303, 707]
    assert firm.read("loss", where={"desk": "east"}) == [4]
    assert firm.send("drillthrough", columns=["amount"]).json()["rows"] == [[4], [400]]
    versions = firm.send(measures=["loss"]).json()["versions"]

    west.client.post("/database/branches", json={"name": "early"}).raise_for_status()
    firm.close(west, 5, branch="early")
    assert [firm.read("loss", branch=name) for name in ("master", "early")] == [[404], [505]]
    firm.close(west, 5)
    assert firm.read("loss", where={"desk": "east"}) == [5]
    assert firm.read("loss", version=versions) == [404]
    distribution.advance(1)
    assert firm.node[Monitor].seen == ["fails", 404, 505]

    distribution.kill(west)
    distribution.advance(10)
    assert firm.read("loss", where={"desk": "east"}).startswith("503 This needs node 'west'")
    assert firm.read("loss", where={"desk": "east", "as_of": write_day(5)}) == [5]
    partial = firm.send(measures=["loss"], where={"desk": "east"}, unavailable="partial").json()
    assert (partial["rows"], [entry["node"] for entry in partial["missing"]]) == ([[5]], ["west"])


@pytest.mark.parametrize("as_of", [NEWEST, OWN_MAX], ids=["descending", "max"])
def test_without_markers_the_default_is_the_lowest_of_the_nodes_with_rows(
    distribution: DistributionTestHelper, as_of: object
) -> None:
    firm = Firm(distribution, as_of)
    firm.book(firm.east, 3, 3)
    assert firm.read("loss") == [3]
    firm.book(firm.west, 3, 300)
    firm.book(firm.east, 4, 4)
    assert firm.read("loss") == [303]
    firm.book(firm.west, 4, 400)
    assert firm.read("loss") == [404]


@pytest.mark.parametrize("as_of", [NEWEST, OWN_MAX, MARKED], ids=["descending", "max", "marked"])
def test_an_archive_of_old_dates_does_not_hold_the_default(distribution: DistributionTestHelper, as_of: object) -> None:
    firm = Firm(distribution, as_of, by="as_of")
    firm.book(firm.east, 3, 3)
    firm.close(firm.east, 3)
    firm.book(firm.west, 4, 400)
    assert firm.read("loss") == [3 if as_of is MARKED else 400]
    firm.close(firm.west, 4)
    assert firm.read("loss") == [400]


@pytest.mark.parametrize("as_of", [NEWEST, MARKED], ids=["descending", "marked"])
def test_a_replica_that_lags_serves_no_day_that_it_lacks(distribution: DistributionTestHelper, as_of: object) -> None:
    firm = Firm(distribution, as_of, overlap=True)
    for node in (firm.east, firm.west):
        firm.book(node, 3, 3, desk="both")
        firm.close(node, 3)
    firm.book(firm.east, 4, 4, desk="both")
    firm.close(firm.east, 4)
    # The replicas take turns, and their rows differ, which results may say.
    results = [firm.send(measures=["loss"], timeout=10 + turn, unavailable="partial").json() for turn in range(4)]
    assert [result["rows"] for result in results] == [[[4]]] * 4
    distribution.kill(firm.east)
    distribution.advance(10)
    assert firm.send(measures=["loss"], unavailable="partial").json()["rows"] in ([[3]], [[None]])


@pytest.mark.parametrize("copies", [1, "all"])
def test_a_placed_table_has_markers_and_keeps_values(
    distribution: DistributionTestHelper, copies: object, tmp_path: Path
) -> None:
    """Shards of a file, and copies of written rows."""
    rows = [{"as_of": write_day(day), "desk": "a", "id": n, "amount": day} for day in range(1, 6) for n in range(10)]
    marker = [{"as_of": write_day(4)}]
    placement = {"trades": {"nodes": ["a", "b"], "copies": copies}, "closed": {"nodes": ["a", "b"], "copies": "all"}}
    properties: dict[str, Any] = {**describe_desk(MARKED, "last 2 values"), "distribution.placement": placement}
    if copies == 1:
        del placement["closed"]
        for table, content in (("trades", rows), ("closed", marker)):
            (file := tmp_path / f"{table}.json").write_text(json.dumps(content), encoding="utf-8")
            properties["database.tables"][table]["source"] = {"json": str(file)}
    nodes = distribution.cluster(Application("risk"), nodes=2, properties=properties)

    def read(**request: object) -> Any:
        distribution.advance(3)
        first, second = (node.client.post("/cubes/desk/query", json=request).json() for node in nodes)
        assert first.get("rows") == second.get("rows")
        return first.get("rows", first)

    if copies == "all":
        nodes[0].client.post("/cubes/desk/tables/trades/rows", json=rows).raise_for_status()
        assert read(measures=["loss"])["status"] == 503
        nodes[1].client.post("/cubes/desk/tables/closed/rows", json=marker).raise_for_status()
    assert read(measures=["loss", "change"]) == [[40, 10]]
    assert read(measures=["loss"], levels=["as_of"]) == [[write_day(day), 10 * day] for day in (3, 4, 5)]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(1, 10))])
def test_generated_changes_of_the_day_equal_a_model(seed: int) -> None:
    """Two desks book, amend and close days at their own pace, and restart. Each keeps three days."""
    with DistributionTestHelper(seed=seed) as helper:
        firm = Firm(helper, MARKED, keep="last 3 values")
        random = helper.random
        nodes = firm.east, firm.west
        booked: dict[tuple[str, int, int], int] = {}
        closed = {node.name: 0 for node in nodes}
        outcomes = set()

        def book(node: ApplicationNode, day: int) -> None:
            id_ = random.randrange(3)
            booked[node.name, day, id_] = random.randrange(1, 1_000)
            firm.book(node, day, booked[node.name, day, id_], id_)

        def check(measure: str, days: list[int], **request: object) -> None:
            """Compare with the rows that were ever booked. A day that one desk has dropped is refused."""
            dropped = [sum(day <= last - 3 for last in closed.values()) for day in days]
            found = firm.read(measure, **request)
            outcomes.add(1 in dropped)
            if 1 in dropped:
                assert "no longer keeps its rows" in found
            else:
                left = [day for day, count in zip(days, dropped, strict=True) if not count]
                assert found == [sum(amount for (_, day, _), amount in booked.items() if day in left) or None]

        for _ in range(28):
            node = random.choice(nodes)
            last = closed[node.name]
            action = random.choice(["book", "amend", "close", "close", "close", "restart"])
            if action == "restart" and random.random() < 0.5:
                helper.kill(node)
                helper.restart(node)
                helper.settle()
            elif action == "close" and last < min(closed.values()) + 3:
                book(node, last + 1)
                firm.close(node, last + 1)
                closed[node.name] += 1
            else:
                book(node, last + 1 if action == "book" else random.randint(max(1, last - 4), last + 1))
            today = min(closed.values())
            if not today:
                assert firm.read("loss").startswith("503")
                continue
            check("loss", [today])
            if today > max(closed.values()) - 3:  # otherwise, the day of the cell is dropped, too
                check("before", [today - 1] if today > 1 else [])
                check("so_far", [*range(1, today + 1)])
            day = random.randint(1, today)
            check("loss", [day], where={"as_of": write_day(day)})
            assert firm.node[Monitor].seen[-1] == ("fails" if isinstance(now := firm.read("loss"), str) else now[0])
        assert outcomes == {False, True}


def open_desk(
    helper: DistributionTestHelper, name: str, days: Mapping[int, int], closed: int, as_of: object = MARKED, **more: Any
) -> None:
    """Start a data node without a cluster, which has an amount for each of some days."""
    trades = [{"as_of": date(2025, 3, day), "desk": name, "amount": amount} for day, amount in days.items()]
    rows = {"trades": trades, "closed": [{"as_of": date(2025, 3, closed)}]}
    dimensions = {"AsOf": as_of, "Desk": ["desk"]}
    measures = {"loss": {"sum": "amount"}}
    helper.data_node(name, rows, base="trades", derive=False, dimensions=dimensions, measures=measures, **more)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("level", "east", "west", "loss"),
    [("desk", {3: 3, 4: 4, 5: 5}, {3: 300, 4: 400, 5: 500}, 404), ("as_of", {3: 3}, {4: 400, 6: 600}, 400)],
)
def test_the_default_is_the_last_day_that_is_closed_wherever_it_has_rows(
    distribution: DistributionTestHelper, level: str, east: dict[int, int], west: dict[int, int], loss: int
) -> None:
    open_desk(distribution, "east", east, closed=5)
    open_desk(distribution, "west", west, closed=4)
    assert distribution.query_node("firm", {"app": [level]}).query(["loss"]).value == loss


@pytest.mark.promise
def test_the_newest_day_is_one_that_all_applications_have(distribution: DistributionTestHelper) -> None:
    open_desk(distribution, "east", {3: 3, 4: 4}, 1, NEWEST, application="bonds")
    open_desk(distribution, "west", {3: 300}, 1, NEWEST, application="shares")
    assert distribution.query_node("firm", {"bonds": [], "shares": []}).query(["loss"]).value == 303


@pytest.mark.promise
def test_only_a_measure_that_reads_a_dropped_day_is_refused(distribution: DistributionTestHelper) -> None:
    firm = Firm(distribution, NEWEST, keep="last 3 values")
    for day in (2, 3, 4):
        firm.book(firm.west, day, 100 * day)
    for day in (2, 3, 4, 5):
        firm.book(firm.east, day, day)
    assert firm.read("change", "place", levels=["desk"]) == ["east", 1, 2]
    assert "no longer keeps its rows" in firm.read("before", where={"as_of": write_day(3)})
