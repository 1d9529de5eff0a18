"""Generated histories of commits, scenarios and faults. Every node must equal one plain database."""

from contextlib import closing

import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.testing import DistributionTestHelper
from app_framework.testing.real_distribution import RealDistribution
from tests.distribution.log.committing import app
from tests.distribution.log.comparison import Comparison
from tests.distribution.log.planning import TABLES, configure, save, shorten_logs


@pytest.fixture(autouse=True)
def _settings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(tmp_path, configure())
    shorten_logs(monkeypatch, entries=9)


def check_soon(helper, comparison):
    """Check all nodes when those that have just returned are current."""

    def is_current(node, table):
        result = node.client.post(f"/cubes/{table}/query", json={"measures": ["n"], "fresh": True}).json()
        return node.name in result.get("versions", ())

    helper.until(lambda: all(is_current(node, table) for node in comparison.nodes if node.alive for table in TABLES))
    comparison.check()


def copy_disk(helper, comparison, node):
    if not isinstance(helper, RealDistribution):
        return helper.snapshot(node)
    helper.kill(node)  # the files of a real node change while they are copied
    disk = helper.snapshot(node)
    helper.start(node)
    check_soon(helper, comparison)
    return disk


def lose_nodes(helper, comparison, steps):
    a, b, c = comparison.nodes
    comparison.work(steps)
    comparison.check()
    disk = copy_disk(helper, comparison, b)
    helper.kill(a)
    comparison.work(steps // 2)
    comparison.create(b, "offer")
    comparison.commit(c, "offer")
    comparison.check()
    helper.start(a)
    check_soon(helper, comparison)
    helper.wipe(c)
    comparison.create(a, "next")
    for _ in range(steps):  # a snapshot has the branch before its fast-forward
        comparison.commit(b, "next")
    helper.until(lambda: a.client.post("/api/cluster/deregister", json={"node": "c"}).is_success)
    helper.start(c)
    check_soon(helper, comparison)
    comparison.fast_forward(c, "next")
    comparison.work(steps // 2)
    helper.restore(b, disk)
    helper.start(b)
    check_soon(helper, comparison)


@pytest.mark.slow
def test_commits_and_scenarios_survive_a_kill_an_empty_disk_and_an_old_one():
    with DistributionTestHelper(seed=1) as helper, closing(Comparison(1, helper.cluster(app))) as comparison:
        lose_nodes(helper, comparison, 10)
        assert min(comparison.seen[kind] for kind in ("commit", "create", "fast-forward", "result")) > 0


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.soak if seed else pytest.mark.slow) for seed in range(12)]
)
def test_approvals_and_restores_agree_on_a_node_that_loads_its_scenarios_from_snapshots(seed, tmp_path):
    settings = configure("a")
    del settings["database"]["path"]
    save(tmp_path, settings)
    with (
        DistributionTestHelper(seed=seed) as helper,
        closing(Comparison(seed, helper.cluster(app, nodes=1))) as comparison,
    ):
        (node,) = comparison.nodes
        comparison.commit(node, "master")
        for lap in range(6 if seed else 3):
            for name in "pq":
                if name not in comparison.plain.branches:
                    comparison.create(node, name)
            for branch in ("master", "p", "q", "p", "master")[: 4 + lap % 2]:
                comparison.commit(node, branch)
            if lap % 3 == 1:
                comparison.undo_imports(node, tmp_path / "backups")
            helper.stop(node)
            helper.start(node)
            check_soon(helper, comparison)
            for name in "pq":
                comparison.fast_forward(node, name)
            comparison.check()
            comparison.delete(node, "pq"[lap % 2])
        assert min(comparison.seen[kind] for kind in ("approval", "refused approval", "restore")) > 0


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(12))
def test_commits_and_scenarios_survive_all_faults(seed, tmp_path):
    with DistributionTestHelper(seed=seed) as helper, closing(Comparison(seed, helper.cluster(app))) as comparison:
        lose_nodes(helper, comparison, 16)
        for at, node in enumerate(comparison.nodes):
            others = [*comparison.nodes[:at], *comparison.nodes[at + 1 :]]
            helper.split([node], others)
            helper.advance("10s")
            comparison.work(12, others)
            helper.heal()
            check_soon(helper, comparison)
            helper.together(lambda: comparison.commit(others[0], "master"), lambda: helper.kill(node))  # noqa: B023
            helper.start(node)
            check_soon(helper, comparison)
        helper.until(lambda: comparison.nodes[0].client.get("/api/cluster").json()["health"] == "healthy")
        comparison.undo_imports(comparison.nodes[1], tmp_path / "backups")
        comparison.work(12)
        comparison.check()


@pytest.mark.acceptance
@pytest.mark.processes
def test_commits_and_scenarios_survive_faults_and_a_restore_on_real_processes(tmp_path):
    def run(*arguments):
        result = CliRunner().invoke(program, [*arguments, "--url", comparison.nodes[0].url])
        assert result.exit_code == 0, result.output

    (tmp_path / "nodes").mkdir()
    with RealDistribution(tmp_path / "nodes") as helper, closing(Comparison(2, helper.cluster(app))) as comparison:
        comparison.work(12)
        run("backup", "--to", str(tmp_path / "backups"))
        saved = {table: comparison.read_rows(table) for table in TABLES}
        lose_nodes(helper, comparison, 10)
        run("restore", str(tmp_path / "backups"), "--replace")
        comparison.replace_master(saved)
        comparison.work(6)
        check_soon(helper, comparison)
