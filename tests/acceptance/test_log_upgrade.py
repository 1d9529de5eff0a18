"""Real nodes of earlier releases with logged tables are upgraded, and no write is lost or doubled."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import cycle

import httpx
import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from tests.acceptance.cluster import cluster, until
from tests.acceptance.former_releases import former_af as former_af
from tests.distribution.log import committing
from tests.distribution.log.comparison import Comparison
from tests.distribution.log.planning import TABLES, configure, read_total, save, write

pytestmark = pytest.mark.acceptance

NAMES = ("node1", "node2", "node3")
START_S = 240.0
ARCHIVES = ("archive", "annals")
"""Tables whose migration takes long enough for a kill. Any table can be the first to move, so there are two."""
ARCHIVED = 150_000


class Member:
    """A node as `Comparison` uses it."""

    def __init__(self, node):
        self.node = node
        self.name = node.name
        self.alive = True
        self.client = httpx.Client(timeout=90, trust_env=False)

    def start(self):
        self.node.start()
        self.await_start()

    def await_start(self):
        until(lambda: self.node.ready_file.exists() or self.node.ended, f"{self.name} is ready", self.node.log, START_S)
        self.client.base_url = self.node.ready().url
        self.alive = True

    def upgrade(self):
        self.alive = False
        self.node.stop()
        self.node.upgrade()


def is_healthy(member):
    with suppress(httpx.HTTPError):
        return member.client.get("/api/cluster").json().get("health") == "healthy"
    return False


def await_health(nodes, member):
    until(lambda: is_healthy(member), "a healthy cluster", nodes.describe, START_S)


@contextmanager
def run_members(folder, former_af, tables=TABLES):
    """Yield a healthy cluster of an earlier release, and its members."""
    with cluster(folder) as nodes, ExitStack() as clients:
        members = []
        for name in NAMES:
            (folder / name).mkdir()
            save(folder / name, configure(NAMES, tables) | {"cluster": {"id": "plans"}})
            shutil.copy(committing.__file__, folder / name / "main.py")
            peers = ("--peer", nodes["node1"].url) if members else ()
            member = Member(nodes.start(name, "main:app", *peers, program=former_af, environ={"PYTHONPATH": ""}))
            clients.callback(member.client.close)
            member.await_start()
            members.append(member)
        await_health(nodes, members[0])
        yield nodes, members


def upgrade_in_one_step(nodes, members):
    for member in members:
        member.upgrade()
    for member in members:
        member.node.start()
    for member in members:
        member.await_start()
    await_health(nodes, members[0])


@pytest.mark.parametrize("former_af", ["1df27f17"], indirect=True)
def test_the_logs_of_the_tables_of_a_stopped_cluster_become_one_although_a_node_is_killed(tmp_path, former_af):
    with (
        run_members(tmp_path, former_af, [*TABLES, *ARCHIVES]) as (nodes, members),
        closing(Comparison(1, members)) as comparison,
    ):
        a, b, c = members
        for table in ARCHIVES:
            write(a.client, [{"id": at, "amount": 1} for at in range(ARCHIVED)], table)
        for member in members * 3:
            comparison.write(member, "master", ["/cubes/{table}"])
        write(a.client, [{"id": -1, "amount": 1}], "archive")
        assert write(a.client, {"where": {"id": -1}}, "archive") == 1
        for member in members:
            member.upgrade()
        for member in members:  # the last one to stop may have the only current copy of a log
            member.node.start()

        def has_begun():
            return any("have moved from the log" in member.node.log() for member in members)

        until(has_begun, "the migration", nodes.describe, START_S)
        a.node.kill_machine()
        assert any(f"'{table}' have moved" not in a.node.log() for table in ARCHIVES)
        a.start()
        b.await_start()
        c.await_start()
        await_health(nodes, a)
        comparison.work(20)
        comparison.check()
        for table in ARCHIVES:
            assert [read_total(member.client, table) for member in members] == [ARCHIVED] * 3


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=["the appender first", "the appender last"])
def test_a_running_cluster_is_upgraded_node_by_node_under_writes(tmp_path, former_af, order):
    with (
        run_members(tmp_path, former_af) as (nodes, members),
        closing(Comparison(1, members, can_approve=False)) as comparison,
        ThreadPoolExecutor(1) as threads,
    ):

        def keep_writing(is_over):
            for member in cycle(members):
                if is_over.is_set():
                    return
                if member.alive:
                    comparison.write(member, "master")

        comparison.work(12)
        for member in (members[at] for at in order):
            is_over = threading.Event()
            writing = threads.submit(keep_writing, is_over)
            try:
                member.upgrade()
                member.start()
                await_health(nodes, member)
            finally:
                is_over.set()
            writing.result()
            assert member.client.delete("/database/branches/master").status_code == 400
            comparison.work(15)
            comparison.check(fresh=True)
        assert comparison.seen["write"] > 10


@pytest.mark.parametrize("former_af", ["15a6fd36"], indirect=True)
def test_a_cluster_that_has_appended_the_deletion_of_master_recovers_when_it_is_upgraded(tmp_path, former_af):
    with (
        run_members(tmp_path, former_af) as (nodes, members),
        closing(Comparison(1, members, can_approve=False)) as comparison,
    ):
        comparison.work(15)
        assert members[0].client.delete("/database/branches/master").json()["code"] == "MAYBE_WRITTEN"
        upgrade_in_one_step(nodes, members)
        for member in members:
            comparison.write(member, "master")
        comparison.work(10)
        comparison.check(fresh=True)


@pytest.mark.parametrize("former_af", ["15a6fd36"], indirect=True)
def test_scenarios_of_release_0_8_are_approved_and_restored_or_refused_if_unclear(tmp_path, former_af):
    def run(*arguments):
        result = CliRunner().invoke(program, [*arguments, "--url", a.node.url])
        assert result.exit_code == 0, result.output
        return result.output

    def load(member, day, amount):
        body = {"changes": [{"table": "events", "rows": [{"amount": amount}]}], "receipt": day}
        return member.client.post("/commit", json=body).json()["repeated"]

    def approve(name):
        return a.client.post(f"/database/branches/{name}/fast-forward", json={})

    def read_totals(table, branch):
        return {read_total(member.client, table, branch=branch, fresh=True) for member in members}

    def create(name, table, body):
        c.client.post("/database/branches", json={"name": name, "follow": True}).raise_for_status()
        write(c.client, body, table, params={"branch": name})

    with run_members(tmp_path, former_af) as (nodes, members):
        a, b, c = members
        backups = str(tmp_path / "backups")
        for table in TABLES:
            write(b.client, [{"id": 1, "amount": 1}, {"id": 2, "amount": 20}], table)
        create("offer", "plans", [{"id": 1, "amount": 300}])
        create("rival", "plans", [{"id": 1, "amount": 4000}])
        create("savings", "events", {"where": {"id": 2}})
        run("backup", "--to", backups)
        load(b, "monday", 300)
        upgrade_in_one_step(nodes, members)
        load(a, "tuesday", 4000)
        assert load(b, "tuesday", 4000)
        assert approve("offer").json()["follow"]
        assert read_totals("plans", "master") == read_totals("plans", "offer") == {320}
        assert "with (id) = (1)." in approve("rival").json()["detail"]
        write(b.client, {"where": {}}, "events")
        assert "has not recorded them: savings." in run("restore", backups, "--replace")
        assert [read_totals("events", name) for name in ("master", "savings")] == [{21}, {1}]
        assert not load(b, "monday", 300)
        assert not load(c, "tuesday", 4000)
        create("new", "events", {"where": {"id": 1}})
        load(a, "wednesday", 50_000)
        assert "has not recorded" in approve("savings").json()["detail"]
        assert approve("new").is_success
        assert read_totals("events", "master") == {54_320}


@pytest.mark.parametrize("former_af", ["d19ceeda"], indirect=True)
def test_scenarios_of_release_0_9_are_approved_exactly(tmp_path, former_af):
    def create(name, table, *bodies):
        a.client.post("/database/branches", json={"name": name, "follow": True}).raise_for_status()
        for body in bodies:
            write(c.client, body, table, params={"branch": name})

    def approve(name, **body):
        return b.client.post(f"/database/branches/{name}/fast-forward", json=body)

    def read_token(member, name):
        listed = member.client.get("/database/branches").json()["branches"]
        return next(branch["token"] for branch in listed if branch["name"] == name)

    def read_totals(table, branch):
        return {read_total(member.client, table, branch=branch, fresh=True) for member in members}

    with run_members(tmp_path, former_af) as (nodes, members):
        a, b, c = members
        write(a.client, [{"id": 1, "amount": 100}], "events")
        for name, amount in (("offer", 120), ("rival", 130)):
            create(name, "events", {"where": {"id": 1}}, [{"id": 1, "amount": amount}])
        write(a.client, [{"id": 1, "amount": 100}], "events")
        upgrade_in_one_step(nodes, members)
        token = read_token(b, "offer")
        assert {read_token(member, "offer") for member in members} == {token}
        assert approve("offer", token=token).is_success
        assert "no longer has" in approve("rival").text
        assert (read_totals("events", "master"), read_totals("events", "rival")) == ({220}, {350})
