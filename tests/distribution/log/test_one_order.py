"""Generated histories of concurrent writes and faults. One order of the writes must explain every count and result."""

from contextlib import contextmanager

import pytest
from click.testing import CliRunner

from app_framework import Application
from app_framework.cli.program import program
from app_framework.testing import DistributionTestHelper
from app_framework.testing.real_distribution import RealDistribution
from tests.distribution.log.histories import History, Operation, list_outcomes
from tests.distribution.log.planning import TABLES, configure, read_total, save, shorten_logs, write

app = Application("plans")


def check(history):
    for table in TABLES:
        assert list_outcomes(history.operations[table], has_key=table == "plans"), history.operations[table]


def work(helper, history, rounds):
    for _ in range(rounds):
        helper.together(*history.calls)


def repeat_calls(history, rounds):
    """Return a function for each client that works for some rounds, without waiting for the others."""
    return [lambda call=call: [call() for _ in range(rounds)] for call in history.calls]


def lose_disks(helper, history, emptied, outdated):
    work(helper, history, 1)
    helper.kill(outdated)
    helper.together(*repeat_calls(history, 3))
    disk = helper.snapshot(outdated)
    helper.start(outdated)
    helper.wipe(emptied)
    work(helper, history, 2)
    helper.until(lambda: outdated.client.post("/api/cluster/deregister", json={"node": emptied.name}).is_success)
    helper.start(emptied)
    work(helper, history, 3)
    helper.restore(outdated, disk)
    work(helper, history, 1)
    helper.start(outdated)


def add_column(helper, history, folder):
    settings = configure()
    for name in TABLES:
        settings["database"]["tables"][name]["columns"] |= {"amount": "bigint", "extra": "int"}
    save(folder, settings)
    for node in history.nodes:
        helper.stop(node)
        work(helper, history, 1)
        helper.start(node)
    history.finish()
    history.has_extra = True
    work(helper, history, 2)


@contextmanager
def record_history(helper, seed, **properties):
    history = History(seed, helper.cluster(app, properties=properties))
    yield history
    history.finish()
    history.read_everywhere()
    check(history)
    assert min(history.seen.values()) > 0, history.seen


@pytest.fixture(autouse=True)
def _settings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(tmp_path, configure())
    shorten_logs(monkeypatch, entries=5)


def test_a_write_that_counts_twice_or_is_lost_has_no_order():
    insert = Operation(0, 1, [{"id": 1, "tag": "x", "amount": 5}], 1)
    for cells, is_explained in (({(1, "x"): (1, 5)}, True), ({(1, "x"): (2, 10)}, False), ({}, False)):
        assert bool(list_outcomes([[insert], [Operation(2, 3, None, cells)]], has_key=False)) is is_explained


@pytest.mark.acceptance
def test_writes_have_one_order_through_a_kill_and_an_old_disk():
    with DistributionTestHelper(seed=1) as helper, record_history(helper, 1) as history:
        a, b, _ = history.nodes
        disk = helper.snapshot(b)
        work(helper, history, 2)
        helper.kill(a)
        work(helper, history, 3)
        helper.start(a)
        helper.restore(b, disk)
        helper.start(b)
        work(helper, history, 1)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(12))
def test_writes_have_one_order_through_all_faults_and_a_restore(seed, tmp_path):
    backups = {"backup.to": str(tmp_path / "backups"), "backup.full": "* * * * *"}
    with DistributionTestHelper(seed=seed) as helper, record_history(helper, seed, **backups) as history:
        lose_disks(helper, history, history.nodes[seed % 3], history.nodes[(seed + 1) % 3])
        add_column(helper, history, tmp_path)
        helper.chaos("70s", history.calls, faults=("kill", "split", "cut", "hold", "stop"))
        if not any(tmp_path.glob("backups/tables/*/*/manifest.json")):  # the log was away when its backup was due
            helper.advance("70s")
    with DistributionTestHelper(seed=seed) as helper:
        check_restore(history, helper.cluster(app, properties={"backup.restore-from": backups["backup.to"]}))


def check_restore(history, nodes):
    """Check that all nodes have the rows of one moment of the history, and accept writes."""
    restored = History(0, nodes)
    restored.read_everywhere()
    for table in TABLES:
        first, *others = (each.result for each in restored.operations[table][-1])
        assert others == [first, first]
        at_any_time = [Operation(-1, 10**9, None, first)]
        assert list_outcomes([*history.operations[table], at_any_time], has_key=table == "plans")
        before = read_total(nodes[0].client, table) or 0
        write(nodes[1].client, [{"id": 99, "amount": 7}], table)
        assert [read_total(each.client, table) for each in nodes] == [before + 7] * 3


@pytest.mark.acceptance
@pytest.mark.durability
@pytest.mark.processes
def test_writes_have_one_order_on_real_processes(tmp_path):
    def back_up():
        arguments = ["backup", "--to", str(tmp_path / "backups"), "--url", history.nodes[0].url]
        assert CliRunner().invoke(program, arguments).exit_code == 0

    for name in ("first", "second"):
        (tmp_path / name).mkdir()
    with RealDistribution(tmp_path / "first") as helper, record_history(helper, 1) as history:
        lose_disks(helper, history, history.nodes[1], history.nodes[0])
        add_column(helper, history, tmp_path)
        helper.together(*repeat_calls(history, 6), back_up)
    with RealDistribution(tmp_path / "second") as helper:
        check_restore(history, helper.cluster(app, properties={"backup.restore-from": str(tmp_path / "backups")}))
