"""`af restore --replace` leaves rows, receipts and branches that fit each other, and names what it does not restore."""

from dataclasses import replace
from types import SimpleNamespace

import httpx
import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.database import Database, Insert, Receipt
from app_framework.distribution.log.records import BranchState, Head, TableState
from app_framework.distribution.log.restored_branches import describe_branches
from app_framework.distribution.log.restored_receipts import plan_receipts
from app_framework.distribution.log.stored_receipts import StoredReceipt
from tests.distribution.log.planning import configure, prepare_node, read_total, write

HEAD = Head("log", "entry", tables={name: TableState("", "", (), {}, 0, generation="now") for name in ("a", "b")})


def store(number, *tables, generation="now", is_of_master=True):
    return StoredReceipt(number, dict.fromkeys(tables, generation), "item", "digest", 0, 0, is_of_master)


def test_only_later_receipts_of_restored_tables_in_master_are_dropped():
    head = replace(HEAD, branches={"offer": BranchState("id", True, 4, "", ("a",))})
    present = {
        "saved/1": store(1, "a"),
        "later/1": store(5, "a"),
        "before the branch/1": store(3, "a", is_of_master=None),
        "after the restore/1": store(10, "a"),
        "other/1": store(5, "b"),
        "both/1": store(5, "a", "b"),
        "branch/1": store(5, "a", is_of_master=False),
        "unknown/1": store(6, "a", is_of_master=None),
    }
    plan = plan_receipts(head, present, {"saved/1": store(1, "a")}, ["A"], 9)
    assert plan.changes == {"later/1": None, "before the branch/1": None}
    assert (plan.of_other_tables, plan.of_branches) == (
        [present["both/1"]],
        [present["branch/1"], present["unknown/1"]],
    )


def test_replaced_and_discarded_receipts_return_unless_a_later_one_of_their_item_stays():
    saved = {"position/1": store(1, "a"), "discarded/1": store(99, "a", generation="then"), "moved/1": store(2, "a")}
    present = {"position/2": store(5, "a"), "discarded/1": saved["discarded/1"], "moved/2": store(10, "a")}
    plan = plan_receipts(HEAD, present, saved, ["a"], 9)
    assert plan.changes == {"position/2": None, "position/1": store(1, "a"), "discarded/1": store(9, "a")}
    assert plan.missing == [saved["moved/1"]]


@pytest.mark.parametrize("is_of_master", [True, False, None])
def test_release_0_8_reads_a_stored_receipt_as_before(is_of_master):
    stored = store(1, "a", is_of_master=is_of_master)
    assert StoredReceipt.read(stored.write()) == stored
    assert Receipt("source", *stored.write()[2:]) == Receipt("source", "item", "digest")


@pytest.mark.promise
def test_a_later_receipt_stays_only_for_the_branch_of_its_commit():
    head = replace(HEAD, branches={"offer": BranchState("open", True, 4, "", ("a",))})
    stored = {f"{id_}/1": replace(store(5, "a", is_of_master=False), branch_id=id_) for id_ in ("open", "gone")}
    present = {key: StoredReceipt.read(receipt.write()) for key, receipt in stored.items()}
    plan = plan_receipts(head, present, {}, ["a"], 9)
    assert (plan.changes, plan.of_branches) == ({"gone/1": None}, [stored["open/1"]])


def test_a_branch_of_release_0_8_is_named_because_it_may_show_deleted_rows():
    branches = {"old": BranchState("1", True, 0, "", ("a",)), "new": BranchState("2", True, 0, "", ("a",), True)}
    head = replace(HEAD, branches=branches)
    (note,) = describe_branches(head, head, [SimpleNamespace(name="a", key=())])
    assert "has not recorded them: old." in note


@pytest.fixture
def node(tmp_path):
    runner = prepare_node(tmp_path, configure("a")).properties({"server.enabled": True})
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as http:

        def run(*arguments):
            result = CliRunner().invoke(program, [*arguments, "--url", str(http.base_url)])
            assert result.exit_code == 0, result.output
            return result.output

        folder = str(tmp_path / "backups")
        yield SimpleNamespace(
            http=http,
            database=context[Database],
            back_up=lambda: run("backup", "--to", folder),
            restore=lambda *options: run("restore", folder, "--replace", *options),
        )


@pytest.mark.slow
def test_exactly_the_imports_that_a_restore_has_undone_can_be_repeated(node):
    def load(day, *tables, branch="master"):
        changes = [Insert(table, [{"id": len(day), "amount": 1}]) for table in tables]
        return node.database.commit(changes, branch=branch, receipt=Receipt("import", day, "1")).repeated

    def move(position):
        receipt = Receipt("stream", "position", position, replaces=True)
        node.database.commit([Insert("events", [{"amount": 10}])], receipt=receipt)

    load("monday", "events", "plans")
    move("1")
    node.database.create_branch("offer", follow=True).result()
    node.back_up()
    load("tuesday", "events")
    load("wednesday", "events", "plans")
    load("draft", "events", branch="offer")
    move("2")
    output = node.restore("--database", "events")
    for named in ("repeated: 2.", "nothing: 'wednesday' (events, plans).", "nothing: 'draft' (events).", "one: plans."):
        assert named in output
    assert [receipt.digest for receipt in node.database.receipts("stream").result()] == ["1"]
    assert [load(day, "events") for day in ("monday", "tuesday", "wednesday", "draft")] == [True, False, True, True]
    assert (read_total(node.http, "events"), read_total(node.http, "events", branch="offer")) == (12, 13)
    output = node.restore()
    assert "'wednesday'" not in output
    assert "since: offer." in output
    assert "only tables with a log: nodes/a." in output
    assert not load("wednesday", "events", "plans")


@pytest.mark.slow
def test_an_import_into_a_branch_can_be_repeated_after_a_restore_unless_the_branch_still_has_it(node):
    def load(name, branch):
        rows = [Insert("events", [{"amount": 1}])]
        return node.database.commit(rows, branch=branch, receipt=Receipt("import", name, "1")).repeated

    write(node.http, [{"amount": 10}], "events")
    node.back_up()
    names = ("open", "approved", "deleted")
    for name in names:
        node.database.create_branch(name, follow=True).result()
        load(name, name)
    node.database.fast_forward("approved").result()
    node.database.delete_branch("deleted").result()
    assert "writes nothing: 'open' (events)." in node.restore()
    assert [load(name, "master") for name in names] == [True, False, False]
    assert [read_total(node.http, "events", branch=name) for name in ("master", "approved", "open")] == [12, 12, 13]


@pytest.mark.slow
def test_a_following_branch_hides_the_rows_again_that_it_has_lost_since_the_backup(node):
    http = node.http
    rows = [{"id": 1, "amount": 1}, {"id": 2, "amount": 20}, {"id": 3, "amount": 300}, {"id": 4, "amount": 4000}]
    write(http, rows, "events")
    for name in ("savings", "renewed", "gone"):
        node.database.create_branch(name, follow=True).result()
    for name, id_ in (("savings", 2), ("renewed", 1), ("gone", 1)):
        write(http, {"where": {"id": id_}}, "events", params={"branch": name})
    write(http, {"where": {"id": 1}}, "events")
    write(http, rows[:2], "events")  # the branches show these rows, although they have deleted equal ones
    node.back_up()
    node.database.delete_branch("gone").result()
    write(http, {"where": {"id": 3}}, "events", params={"branch": "savings"})
    write(http, {"where": {}}, "events")
    for _ in range(2):
        assert "from before the backup stay: gone." in node.restore()
        totals = [read_total(http, "events", branch=name) for name in ("master", "savings", "renewed")]
        assert totals == [4341, 4021, 4341]
    node.database.fast_forward("savings").result()
    assert read_total(http, "events") == 4021
