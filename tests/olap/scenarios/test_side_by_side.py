"""The level `@branch`, parameters, and branches through the cube API, on one node and on three."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import count
from typing import Any

import pytest

from app_framework import Application
from app_framework.client import AsyncCubes
from app_framework.database import Database, Insert
from app_framework.olap import Cube, CubeQuery, Manager
from app_framework.testing import ContextRunner, DistributionTestHelper

pytestmark = pytest.mark.slow

CUBE = {
    "dimensions": {"Desk": ["desk"], "Trade": ["id"]},
    "measures": {
        "total": {"sum": "amount"},
        "shock": {"lookup": "market.shock"},
        "shocked": {"formula": "total * shock"},
        "worst": {"per": ["id"], "of": "shocked", "aggregate": "max"},
    },
}
TABLES = {
    "trades": {"columns": {"id": "int", "desk": "text", "amount": "int"}, "key": "id"},
    "market": {"columns": {"id": "int", "shock": "int"}, "key": "id"},
}
USERS = {"adm": ["admin"], "wim": ["writer"], "ana": ["writer"], "rea": ["reader"]}
SECURITY = {
    "users": {
        name: {"password": f"{name}-pass-1234", "roles": roles, "groups": ["desk" if name == "ana" else "all"]}
        for name, roles in USERS.items()
    },
    "access-rules": [{"path": "/database/branches/frozen/**", "role": "admin"}],
    "cube-rules": [{"cube": "risk", "groups": ["all"]}, {"cube": "risk", "groups": ["desk"], "where": {"desk": "a"}}],
}
ONE = {
    "database": {"tables": TABLES, "versions": {"keep": 2}, "path": "risk.duckdb"},
    "schemas": {"Risk": {"base": "trades", "cubes": {"risk": CUBE}}},
    "security": SECURITY,
}
THREE = ONE | {
    "security": SECURITY | {"cube-rules": [*SECURITY["cube-rules"], {"cube": "part", "groups": ["all"]}]},
    "schemas": {"Risk": {"base": "trades", "cubes": {"part": CUBE}}},
    "distribution": {
        "data-cubes": {"part": {"application": "bank", "concealed-branches": ["secret"]}},
        "query-cubes": {"risk": {"applications": {"bank": {"distributing-levels": ["desk"]}}}},
    },
}
SHOCKED = {"master": 100, "crash": 300, "frozen": 60}


class Bank:
    """Nodes with trades, a scenario that follows master, and one from before the last trade."""

    def __init__(self, helper: DistributionTestHelper, names: str) -> None:
        self.helper = helper
        self.nodes = helper.cluster(Application("bank"), nodes=len(names), properties=ONE if names == "a" else THREE)
        self.node = self.nodes[0]
        helper.advance("5s")
        self.node.run(self._fill(names * 3))

    async def _fill(self, owners: str) -> None:
        cube = self.node[AsyncCubes]["risk"]
        for at, desk in enumerate("abc"):
            await cube.insert("trades", {"id": at, "desk": desk, "amount": 10 * at + 10}, node=owners[at])
        await cube.insert("market", {"id": 0, "shock": 1})
        await cube.create_branch("frozen")
        await cube.create_branch("crash", follow=True)
        await cube.insert("market", {"id": 0, "shock": 3}, branch="crash")
        await cube.insert("trades", {"id": 3, "desk": "a", "amount": 40})

    def send(self, method: str, path: str, body: object = None, user: str = "adm") -> Any:
        return self.node.client.request(method, path, json=body, auth=(user, f"{user}-pass-1234"))

    def ask(self, user: str = "adm", **query: object) -> Any:
        body = {"measures": ["shocked"], "levels": ["@branch"], **query}
        return self.send("POST", "/cubes/risk/query", body, user).json()

    def compare(self, user: str = "adm", **query: object) -> dict[str, int]:
        answer = self.ask(user, **query)
        assert answer.get("partial") is False, answer
        return dict(answer["rows"])


@pytest.fixture(params=["a", "abc"])
def bank(request: pytest.FixtureRequest) -> Iterator[Bank]:
    with DistributionTestHelper(seed=1) as helper:
        yield Bank(helper, request.param)


def test_each_branch_has_the_result_of_its_own_query(bank: Bank) -> None:
    assert bank.compare() == bank.compare(fresh=True) == SHOCKED
    assert bank.compare(measures=["worst"]) == {"master": 40, "crash": 120, "frozen": 30}
    assert bank.compare(measures=["shock"]) == {"master": 1, "crash": 3, "frozen": 1}
    best = {"order": [{"by": "shocked", "descending": True}]}
    for options in ({"totals": "all"}, {**best, "limit": 1, "totals": "grand"}, {"having": {"shocked": {"above": 35}}}):
        whole = bank.ask(levels=["desk", "@branch", "id"], **options)
        parts = {name: bank.ask(levels=["desk", "id"], branch=name, **options) for name in SHOCKED}
        assert whole["rows"] == [[desk, name, *rest] for name in parts for desk, *rest in parts[name]["rows"]]
        assert whole["grouping"] == [{0: 0, 2: 4, 3: 5}[bits] for each in parts.values() for bits in each["grouping"]]
    top = bank.ask(levels=["@branch", "desk"], top={"count": 1, "per": ["@branch"]}, **best)
    assert top["rows"] == [["master", "a", 50], ["crash", "a", 150], ["frozen", "c", 30]]
    for wanted, names in (({"not": "crash"}, ["master", "frozen"]), ({"prefix": "c"}, ["crash"]), ([], [])):
        assert [*bank.compare(where={"@branch": wanted})] == names
    assert bank.compare(where={"desk": "nowhere"}) == dict.fromkeys(SHOCKED)
    assert bank.ask(levels=[], where={"@branch": "crash"})["rows"] == [[300]]
    assert bank.ask(levels=[], branch="crash", fresh=True)["rows"] == [[300]]
    address = "/cubes/risk/query?measures=shocked&levels=@branch&where.@branch=crash&format=csv"
    assert bank.send("GET", address).text.split() == ["@branch,shocked,grouping", "crash,300,0"]
    batch = [{"cube": "risk", "measures": ["shocked"], "levels": each} for each in (["@branch"], [], ["desk"])]
    assert dict(bank.send("POST", "/cubes/query", batch).json()[0]["rows"]) == SHOCKED
    assert bank.send("GET", "/studio/cubes/risk?format=json").json()["branches"] == ["crash", "frozen"]
    for field, wrong in (
        ("where.@branch", {"levels": [], "where": {"@branch": {"not": "crash"}}}),
        ("where.@branch", {"where": {"@branch": ["master", "crush"]}}),
        ("where.@branch", {"where": {"@branch": None}}),
        ("levels[1]", {"levels": ["@branch", "dsk"]}),
        ("any", {"any": [{"@branch": "crash"}]}),
        ("branch", {"branch": "crash"}),
        ("version", {"version": 1}),
        ("fresh", {"levels": [], "branch": "frozen", "fresh": True}),
    ):
        assert [each["field"] for each in bank.ask(**wrong)["errors"]] == [field]

    versions = bank.ask()["versions"]
    written = bank.send("POST", "/cubes/risk/tables/trades/rows", [{"id": 4, "desk": "c", "amount": 1}]).json()
    later = {"master": 101, "crash": 303, "frozen": 60}
    assert (bank.compare(**{"min-version": written["versions"]}), bank.compare(version=versions)) == (later, SHOCKED)
    bank.helper.kill(bank.nodes[-1])
    bank.helper.restart(bank.nodes[-1])
    bank.helper.advance("20s")
    assert bank.compare() == later
    assert "at most one row" in bank.send("POST", "/database/tables/market/rows", [{"id": 1}]).text
    bank.send("POST", "/cubes/risk/tables/market/rows?branch=crash", [{"id": 1}]).raise_for_status()
    assert "several rows" in bank.ask()["detail"]


def test_access_rules_and_cube_rules_hold(bank: Bank) -> None:
    assert bank.compare() == SHOCKED
    assert bank.compare("wim") == {"master": 100, "crash": 300}
    assert bank.compare("ana") == {"master": 50, "crash": 150}
    assert bank.send("GET", "/cubes/risk/members?level=@branch", user="wim").json()["members"] == ["master", "crash"]
    assert "frozen" not in str(bank.ask("wim", where={"@branch": "frozn"}))
    frozen = {"@branch": "frozen"}
    for user, method, path, body in (
        ("wim", "POST", "query", {"measures": ["total"], "where": frozen}),
        ("wim", "POST", "query", {"measures": ["total"], "levels": ["@branch"], "version": bank.ask()["versions"]}),
        ("wim", "POST", "drillthrough", {"coordinates": frozen}),
        ("wim", "POST", "explain-change", {"measure": "total", "from": frozen, "to": {"@branch": "master"}}),
        ("wim", "DELETE", "branches/frozen", None),
        ("ana", "DELETE", "branches/crash", None),
        ("ana", "POST", "branches", {"name": "mine"}),
        ("rea", "POST", "branches", {"name": "mine"}),
    ):
        assert bank.send(method, f"/cubes/risk/{path}", body, user).status_code == 403, (user, path)
    bank.send("DELETE", "/cubes/risk/branches/crash", user="wim").raise_for_status()
    assert bank.compare("wim") == {"master": 100}


@pytest.mark.parametrize("bank", ["abc"], indirect=True)
def test_concealed_branches_stay_and_a_missing_node_changes_nothing(bank: Bank) -> None:
    bank.send("POST", "/database/branches", {"name": "secret"}).raise_for_status()
    bank.helper.advance("2s")
    assert bank.compare() == SHOCKED
    assert bank.ask(where={"@branch": "secret"})["code"] == "UNKNOWN_BRANCH"
    assert bank.send("DELETE", "/cubes/risk/branches/secret").json()["code"] == "UNKNOWN_BRANCH"
    bank.helper.kill(bank.nodes[-1])
    assert bank.send("POST", "/cubes/risk/branches", {"name": "new"}).status_code == 503
    assert bank.node[Database].branches.keys() == {"crash", "frozen", "secret"}
    assert bank.ask(measures=["total"])["status"] == 503
    answer = bank.ask(unavailable="partial")
    assert dict(answer["rows"]) == {"master": 70, "crash": 210, "frozen": 30}
    assert [each["node"] for each in answer["missing"]] == ["c"]


def test_commits_between_the_queries_of_branches_are_not_differences(monkeypatch: pytest.MonkeyPatch) -> None:
    """Before each query, master gets more commits than it keeps versions. The first one also changes a branch."""
    in_memory = ONE | {"server": {"port": 0}, "database": ONE["database"] | {"path": ":memory:"}}
    with ContextRunner.of(Application("bank")).properties(in_memory).run() as context:
        database, query, ids = context[Database], Cube.query, count()
        database.create_branch("live", follow=True).result()

        async def commit_and_query(cube: Cube, part: CubeQuery) -> Any:
            for id_ in (next(ids) for _ in range(3)):
                change = Insert("trades", [{"id": id_, "amount": 1 if id_ else 1000}])
                await asyncio.to_thread(database.commit, [change], branch="master" if id_ else "live")
            return await query(cube, part)

        monkeypatch.setattr(Cube, "query", commit_and_query)
        assert context[Manager].query_sync("risk", CubeQuery(["total"], ["@branch"])).column("total") == [5, 1005]


@pytest.mark.parametrize("has_replica", [False, True])
def test_a_branch_of_one_data_cube_gets_new_members(distribution: DistributionTestHelper, has_replica: bool) -> None:
    def trade(id_: int, desk: str, amount: int) -> list[dict[str, object]]:
        return [{"id": id_, "desk": desk, "amount": amount}]

    rows = {"a": trade(1, "a", 10), "b": trade(2, "b", 20)} | ({"c": trade(2, "b", 20)} if has_replica else {})
    a, *_ = (distribution.data_node(n, rows={"t": each}, keys={"t": ["id"]}, cube="t") for n, each in rows.items())
    world = distribution.query_node("world", applications={"app": ["desk"]}, data_overlap=has_replica)
    a.create_branch("up", follow=True)
    distribution.commit(a, "t", trade(1, "a", 15), branch="up")
    distribution.commit(a, "t", trade(3, "new", 100))
    for _ in range(3):
        answer = world.query("amount.sum", "@branch")
        assert answer.table == {"master": 130, "up": 135}
        assert len({key.partition("@")[0] for key in answer.versions}) == 2, "all branches read the same replica"
