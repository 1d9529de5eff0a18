"""Real nodes of release 0.7 with written tables are upgraded one by one, while writes go on and a node is killed."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import cycle

import httpx
import pytest

from tests.acceptance.cluster import cluster, until
from tests.acceptance.former_releases import former_af as former_af
from tests.distribution.written import committing
from tests.distribution.written.comparison import Comparison
from tests.distribution.written.planning import TABLES, configure, read_total, save, write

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


@pytest.mark.parametrize("former_af", ["1df27f17"], indirect=True)
def test_no_write_is_lost_or_doubled_while_the_logs_of_the_tables_become_one(tmp_path, former_af):
    with cluster(tmp_path) as nodes, ThreadPoolExecutor(1) as threads:
        members = []
        for name in NAMES:
            (tmp_path / name).mkdir()
            save(tmp_path / name, configure(NAMES, [*TABLES, *ARCHIVES]) | {"cluster": {"id": "plans"}})
            shutil.copy(committing.__file__, tmp_path / name / "main.py")
            peers = ("--peer", nodes["node1"].url) if members else ()
            node = nodes.start(name, "main:app", *peers, program=former_af, environ={"PYTHONPATH": ""})
            members.append(Member(node))
            members[-1].await_start()
        a, b, c = members

        def await_health():
            until(lambda: is_healthy(a), "a healthy cluster", nodes.describe, START_S)

        await_health()
        for table in ARCHIVES:
            write(a.client, [{"id": at, "amount": 1} for at in range(ARCHIVED)], table)
        write(a.client, [{"id": -1, "amount": 1}], "archive")
        with closing(Comparison(1, members)) as comparison:
            is_over = threading.Event()

            def keep_writing():
                for member in cycle(members):
                    if is_over.is_set():
                        return
                    if member.alive:
                        comparison.write(member, "master", ["/cubes/{table}"])

            writing = threads.submit(keep_writing)
            try:
                for member in (a, b):
                    member.upgrade()
                    member.start()
                    await_health()
                changes = [{"table": table, "where": {"id": -1}} for table in TABLES]
                assert a.client.post("/commit", json={"changes": changes}).status_code == 409
                assert write(a.client, {"where": {"id": -1}}, "archive", "across") == 1
                written_before = comparison.seen["write"]
                stopping = threading.Thread(target=c.upgrade)
                stopping.start()
                until(lambda: "have moved from the log" in a.node.log() + b.node.log(), "the migration", nodes.describe)
                a.alive = False
                a.node.kill_machine()
                assert any(f"'{table}' have moved" not in a.node.log() for table in ARCHIVES)
                stopping.join()
                c.start()
                a.start()
                await_health()
                until(lambda: writing.done() or comparison.seen["write"] > written_before + 5, "writes", nodes.describe)
            finally:
                is_over.set()
            writing.result()
            assert written_before > 5
            assert write(c.client, {"where": {"id": -1}}, "archive", "across") == 1
            comparison.work(20)
            comparison.check()
            for table in ARCHIVES:
                assert [read_total(member.client, table) for member in members] == [ARCHIVED] * 3
        for member in members:
            member.client.close()
