"""A frozen branch that a node has rebuilt from other files is marked, whatever the other nodes have."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.distribution.comparison.origins import list_foreign, recall_origin
from app_framework.distribution.comparison.records import BranchRecord, NodeRecord, list_lost_tables
from app_framework.testing import DistributionTestHelper
from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, read_total, save, write

BASES = {"rates": ("form", "new")}
REBUILT = BranchRecord(0, {"rates": {"0": "new"}}, id="id", is_rebuilt=True)


def test_other_files_are_lost_although_all_nodes_have_them():
    own = replace(REBUILT, foreign=list_foreign({"rates": ("form", "old")}, BASES, None, is_late=True))
    assert list_lost_tables([NodeRecord("b", branches={"close": REBUILT})], "close", own) == {"rates"}
    assert list_foreign(BASES, BASES, own, is_late=True) == ()
    assert list_foreign(None, BASES, None, is_late=True) == ("rates",)


def test_another_engine_or_column_changes_no_verdict_about_the_rows_on_a_disk():
    origin = {"rates": ("other form", "old")}
    assert list_foreign(origin, BASES, REBUILT, is_late=False) == ()
    assert list_foreign(origin, BASES, replace(REBUILT, foreign=("rates",)), is_late=False) == ("rates",)


def test_only_a_node_that_has_had_the_original_rows_knows_them():
    before = BranchRecord(0, {"rates": {"0": "old"}, "fees": {"0": "written"}}, id="id", written=("fees",))
    assert recall_origin(REBUILT, before, BASES, is_late=True) == {"rates": ("", "old")}
    assert recall_origin(REBUILT, REBUILT, BASES, is_late=False) == {}
    assert recall_origin(REBUILT, None, BASES, is_late=True) == {}


@pytest.mark.slow
def test_the_marks_outlast_the_restart_of_the_last_node_and_end_with_the_original_files(
    distribution, tmp_path, monkeypatch
):
    def restart(*restarted):
        for node in restarted:
            distribution.stop(node)
            distribution.start(node)
            distribution.advance("3s")
        return [read_total(node.client, "rates", branch="close") for node in nodes]

    monkeypatch.chdir(tmp_path)
    rates = tmp_path / "rates.csv"
    rates.write_text("id,tag,amount\n1,x,1\n")
    settings = configure(tables=["plans", "rates"])
    settings["database"]["tables"]["rates"]["source"] = {"csv": "rates.csv"}
    settings["database"]["path"] = ":memory:"  # a file would keep the rows of the branch
    save(tmp_path, settings)
    a, _, _ = nodes = distribution.cluster(app)
    assert a.client.post("/cubes/rates/branches", json={"name": "close"}).json()["logged"]
    write(a.client, [{"id": 1, "amount": 300}], params={"branch": "close"})
    rates.write_text("id,tag,amount\n1,x,1\n2,x,20\n")
    assert restart(*nodes) == [(21, "lost")] * 3
    assert read_total(a.client, branch="close") == 300
    assert "outdated on a, b, c" in a.client.get("/api/cluster").text
    rates.write_text("id,tag,amount\n1,x,1\n")
    assert restart(a)[0] == 1


@pytest.mark.slow
def test_a_backup_has_the_origin_for_a_new_cluster_with_other_files(tmp_path, monkeypatch):
    def run(node, *arguments):
        result = CliRunner().invoke(program, [*arguments, "--url", node.url])
        assert result.exit_code == 0, result.output

    monkeypatch.chdir(tmp_path)
    rates = tmp_path / "rates.csv"
    settings = configure("a", ["plans", "rates"])
    settings["database"]["tables"]["rates"]["source"] = {"csv": "rates.csv"}
    del settings["database"]["path"]
    save(tmp_path, settings)
    rates.write_text("id,tag,amount\n1,x,1\n")
    with DistributionTestHelper(seed=1) as helper:
        (node,) = helper.cluster(app, nodes=1)
        node.client.post("/cubes/rates/branches", json={"name": "close"}).raise_for_status()
        helper.advance("2s")
        run(node, "backup", "--to", "backups")
    rates.write_text("id,tag,amount\n1,x,20\n")
    with DistributionTestHelper(seed=2) as helper:
        (node,) = helper.cluster(app, nodes=1)
        run(node, "restore", "backups", "--database", "_rows--all")
        helper.advance("5s")
        assert read_total(node.client, "rates", branch="close") == (20, "lost")
