"""Every way to write meets every kind of rule, on one node and on three, with the outcome that the manual promises."""

import itertools
import random

import pytest

from app_framework import Application
from app_framework.security.data_use import DataUse
from app_framework.testing import Client, ContextRunner
from app_framework.web import WebApp
from tests.examples import sample
from tests.security.rights_model import (
    BRANCHES,
    MASTER_RULES,
    ROUTES,
    TABLES,
    USERS,
    Attempt,
    configure,
    create_application,
    is_allowed,
    log_in,
    send,
)

pytestmark = pytest.mark.slow
ROOT = log_in("root")
ROWS = 1_000
WAYS = ("database", "cube", "handler", "component")
OTHER_CHANGES = ("/backups/{kind}/{name}", "/cubes/{cube}/distribution/")
"""The routes that change everything. They are for administrators, and `test_declared_data` sends them."""
SCENARIO_CHANGES = "POST /studio/cubes/{cube}/scenarios/{name}/changes"
"""It refuses master to everybody, so `tests/studio/scenarios/test_rights.py` sends its attempts."""


def draw_attempts(chance, ways, actions, master_rule, *, per_rule):
    """Yield each way and action with each rule, for users whom the model admits and for users whom it refuses."""
    for way, action in itertools.product(ways, actions):
        if action in ("create", "drop"):
            targets = [(branch, "") for branch in BRANCHES[1:]]
        elif action == "fast-forward":
            targets = [*((branch, "open") for branch in BRANCHES[1:]), *(("open", table) for table in TABLES)]
        else:
            targets = [*((branch, "open") for branch in BRANCHES), *((chance.choice(BRANCHES[:2]), t) for t in TABLES)]
        for branch, table in targets:
            attempts = [Attempt(way, action, user, branch, table) for user in USERS]
            allowed = [attempt for attempt in attempts if is_allowed(attempt, master_rule)]
            yield from (attempt for attempt in attempts if attempt not in allowed)  # a refusal is quick
            yield from chance.sample([a for a in allowed if a.user != "root"] or allowed, 1) if per_rule else allowed


class Trial:
    """Sends attempts to any node, and compares their statuses and the rows afterwards with the model."""

    def __init__(self, clients, master_rule, seed, cube=""):
        self.clients = clients
        self.master_rule = master_rule
        self.chance = random.Random(seed)
        self.cube = cube
        self.numbers = itertools.count(1)
        self.wrong = []

    def administer(self, action, branch, table="", number=0):
        response = send(self.clients[0], Attempt("cube", action, "root", branch, table), number, self.cube)
        assert response.is_success, response.text

    def attempt(self, attempt, number):
        response = send(self.chance.choice(self.clients), attempt, number, self.cube)
        if response.status_code != (200 if is_allowed(attempt, self.master_rule) else 403):
            self.wrong.append((attempt, response.status_code, response.text[:300]))
        return response.is_success

    def read(self, table, branch):
        query = {"measures": ["n"], "levels": ["id"], "branch": branch}
        response = self.clients[0].post(f"/cubes/{self.cube or table}/query", json=query, headers=ROOT)
        return {row[0] for row in response.json()["rows"]} if response.is_success else response.json()["code"]

    def change_rows(self, attempts, tables=TABLES):
        for table in tables:
            path = f"/cubes/{self.cube or table}/tables/{table}/rows"
            rows = [{"id": -number} for number in range(ROWS)]
            self.clients[0].post(path, json=rows, headers=ROOT).raise_for_status()
        for branch in BRANCHES[1:]:
            self.administer("create", branch)
        expected = {}
        for attempt in attempts:
            rows = expected.setdefault((attempt.table, attempt.branch), set(range(1 - ROWS, 1)))
            number = next(self.numbers) if attempt.action == "insert" else min(rows)
            if self.attempt(attempt, number):
                rows ^= {number}
        assert self.wrong == []
        assert [place for place, rows in expected.items() if self.read(*place) != rows] == []

    def change_branches(self, attempts):
        existing = set(BRANCHES)
        for attempt in attempts:
            if (attempt.branch in existing) != (attempt.action == "drop"):
                self.administer("create" if attempt.action == "drop" else "drop", attempt.branch)
                existing ^= {attempt.branch}
            if self.attempt(attempt, 0):
                existing ^= {attempt.branch}
        assert self.wrong == []
        assert {branch for branch in BRANCHES if self.read("open", branch) != "UNKNOWN_BRANCH"} == existing
        for branch in sorted(existing - {"master"}):
            self.administer("drop", branch)

    def approve(self, attempts):
        for (branch, table), group in itertools.groupby(attempts, lambda attempt: (attempt.branch, attempt.table)):
            number = next(self.numbers)
            self.administer("create", branch)
            self.administer("insert", branch, table, number)
            for attempt in group:  # the refused ones come first
                is_applied = self.attempt(attempt, number)
                assert (number in self.read(table, "master")) == is_applied, attempt
                if is_applied:
                    break
            self.administer("drop", branch)
        assert self.wrong == []

    def run(self):
        def draw(ways, *actions):
            return draw_attempts(self.chance, ways, actions, self.master_rule, per_rule=True)

        self.change_rows(draw(WAYS, "insert", "delete"))
        self.change_branches(draw(WAYS, "create", "drop"))
        self.approve(draw(["database"], "fast-forward"))


@pytest.mark.parametrize("master", sample(1, sorted(MASTER_RULES, key=lambda name: name != "wildcard")))
def test_one_node_follows_the_manual(master):
    rule = MASTER_RULES[master]
    runner = ContextRunner.of(create_application()).properties({**configure(rule), "server.port": 0})
    with runner.run() as context, Client(context) as http:
        Trial([http], rule, seed=1).run()


@pytest.mark.parametrize(
    "master", ["role", *(pytest.param(name, marks=pytest.mark.acceptance) for name in ("group", "wildcard"))]
)
def test_three_nodes_follow_the_manual(distribution, master):
    rule = MASTER_RULES[master]
    nodes = distribution.cluster(create_application(), properties=configure(rule, "abc"))
    Trial([node.client for node in nodes], rule, seed=2).run()


@pytest.mark.parametrize("ruled", sample(1, ["the data node", "both nodes"]))
def test_a_query_cube_forwards_writes_with_the_rights_of_their_user(distribution, ruled):
    """A handler needs no role and no rule of a table there either, but obeys the branch rules of each node."""
    rule = MASTER_RULES["role"]
    settings = configure(rule, "a")
    tables = {"database": settings.pop("database"), "schemas": settings.pop("schemas")}
    security = settings.pop("security")
    security["cube-rules"] = []
    security["access-rules"].insert(0, {"path": "/database/tables/open/delete", "role": "admin"})
    own = security if ruled == "both nodes" else {**security, "access-rules": security["access-rules"][-1:]}
    nodes = {
        "a": {**tables, "security": security, "distribution": {"data-cubes": {"open": {"application": "app"}}}},
        "q": {"security": own, "distribution": {"query-cubes": {"world": {"applications": {"app": {}}}}}},
    }
    _, query_node = distribution.cluster(create_application(), nodes, properties={"cluster": settings["cluster"]})
    trial = Trial([query_node.client], rule, seed=3, cube="world")
    distribution.until(lambda: trial.read("open", "master") == set())
    ways = ["query-cube", "handler", "component", *(["manager"] if ruled == "both nodes" else [])]

    def draw(ways, *actions):
        attempts = draw_attempts(trial.chance, ways, actions, rule, per_rule=True)
        return [attempt for attempt in attempts if attempt.table in ("", "open") and attempt.user != "tenant"]

    trial.change_rows([*draw(ways, "insert"), *draw(ways[1:], "delete")], ["open"])
    trial.change_branches(draw(ways[:3], "create", "drop"))
    refused = send(query_node.client, Attempt("query-cube", "delete", "planner", "open", "open"), 0, "world")
    assert refused.status_code == 403


def test_no_route_that_writes_is_missing_from_the_attempts():
    """`test_declared_data` makes sure that every route declares its data."""
    runner = ContextRunner.of(Application("plans")).properties({**configure(None), "server.port": 0})
    with runner.run() as context:
        declared = context[WebApp].settings.access_rules.protected.declarations.routes
    of_documents = (DataUse.CHANGES_DOCUMENTS, DataUse.CHANGES_ENTRIES)
    writing = {
        f"{method} {path}"
        for (method, path), use in declared.items()
        if use.changes and use not in of_documents and not path.startswith(OTHER_CHANGES)
    }
    assert writing == {*ROUTES.values(), SCENARIO_CHANGES}
