"""A configuration from before a rename finds its values again, or is refused with a fix that works."""

from dataclasses import replace

import duckdb
import pytest
from deltalake import write_deltalake

from app_framework.database import Database, Insert, ModelError, Source, Table
from app_framework.files.reading.file_table import FileReader

pytestmark = pytest.mark.slow
PLAN = Table("plan", columns={"id": "int", "amount": "int"})
BUDGET = replace(PLAN, name="budget", renamed_from="plan")
NET = Table("plan", columns={"id": "int", "net": "int"}, renamed_columns={"net": "amount"})
AMOUNTS = "SELECT amount FROM plan ORDER BY ALL"


class Deployment:
    def __init__(self, folder):
        self.path = folder / "t.duckdb"
        self.file = folder / "plan.csv"

    def start(self, *tables, write=None, query="SELECT 1", **options):
        """Start, write a row with some values to the first table, and return the result of a query."""
        with Database.open(self.path, tables=tables, **options) as database:
            name = tables[0].name
            self.columns = [*database.tables[name].columns]
            if write:
                database.commit([Insert(name, [dict(zip(self.columns, write, strict=True))])])
            return database.query(query)

    def refuse(self, *tables):
        with pytest.raises(ModelError) as raised:
            self.start(*tables)
        return "\n".join(problem.message for problem in raised.value.problems)

    def declare_loaded(self, reload="if-changed", text="id,amount\n1,10\n"):
        self.file.write_text(text)
        return Table("plan", Source.of(csv=self.file, reload=reload))

    def remove_records(self):
        """Leave the file as a release without records of renames does."""
        with duckdb.connect(self.path) as connection:
            connection.execute("DELETE FROM _app_framework.receipts WHERE source = '#former names'")


@pytest.fixture
def node(tmp_path):
    return Deployment(tmp_path)


def test_each_name_of_a_chain_is_refused_until_the_table_is_renamed_back(node):
    node.start(PLAN, write=(1, 10))
    node.start(BUDGET)
    forecast = replace(PLAN, name="forecast", renamed_from="budget")
    node.start(forecast)
    node.start(replace(forecast, renamed_from=""))
    for table in (PLAN, BUDGET, replace(PLAN, name="PLAN")):
        assert f"give {table.name!r} `renamed-from: forecast`." in node.refuse(table)
    node.start(replace(PLAN, renamed_from="forecast"))
    assert "`renamed-from: plan`" in node.refuse(forecast)
    assert node.start(PLAN, query=AMOUNTS) == [(10,)]


def test_a_former_name_is_free_beside_the_new_one_or_once_that_is_dropped(node):
    node.start(BUDGET, write=(1, 10))  # this node never had the old name
    assert node.start(PLAN, BUDGET, query=AMOUNTS) == []
    node.start(PLAN, discard=["budget"], provisional=True)
    assert node.refuse(PLAN).endswith("--database.discard=budget")
    node.start(PLAN, discard=["budget"])
    node.start(replace(BUDGET, renamed_from=""), write=(2, 20))  # another table, without a past
    assert node.start(PLAN, query=AMOUNTS) == []


def test_a_swap_that_is_rolled_back_halfway_advises_no_loss(node):
    other = replace(PLAN, name="other")
    node.start(PLAN, write=(1, 10))
    node.start(other, BUDGET, write=(2, 20))
    budget = replace(BUDGET, renamed_from="")
    node.start(budget, replace(PLAN, renamed_from="other"))
    refusal = node.refuse(other, BUDGET)
    assert "give 'other' `renamed-from: plan`, and remove `renamed-from` from 'budget'" in refusal
    assert "discard=budget" not in refusal
    assert node.start(replace(other, renamed_from="plan"), budget, query="FROM other") == [(2, 20)]


def test_a_loaded_table_is_refused_only_if_its_files_lack_some_of_its_rows(node):
    plan = node.declare_loaded("never")
    budget = replace(plan, name="budget", renamed_from="plan")
    node.start(budget)
    assert node.start(plan, query=AMOUNTS, provisional=True) == [(10,)]
    reloading = node.declare_loaded(text="id,amount\n2,200\n")
    assert "`renamed-from: budget`" in node.refuse(plan)
    with Database.open(node.path, tables=[replace(reloading, name="budget")]) as database:
        database.create_branch("offer").result()
        database.commit([Insert("budget", [{"id": 3}])], branch="offer")
    assert node.refuse(reloading).endswith("--database.discard=budget,budget@offer")


@pytest.mark.parametrize("written", [None, (2, 20)])
def test_a_failed_start_leaves_the_former_names_as_they_were(node, written):
    node.start(PLAN, write=(1, 10))
    node.start(NET)
    gross = replace(BUDGET, columns={"id": "int", "gross": "int"}, renamed_columns={"gross": "net"})
    node.start(gross, provisional=True, write=written)
    assert "column 'amount' of table 'plan' was renamed to 'net'" in node.refuse(PLAN)
    assert node.start(NET, query="SELECT min(net) FROM plan") == [(10,)]


def test_the_advice_for_written_columns_pairs_them_by_their_past(node):
    node.start(PLAN, write=(1, 10))
    columns = {"net": "int", "number": "int", "amount": "int"}
    node.start(Table("plan", columns=columns, renamed_columns={"net": "amount", "number": "id"}))
    refusal = node.refuse(PLAN)
    assert "`amount: {type: int, renamed-from: net}`" in refusal
    assert "`id: {type: int, renamed-from: number}`" in refusal
    assert node.start(replace(PLAN, renamed_columns={"amount": "net", "id": "number"}), query=AMOUNTS) == [(10,)]


@pytest.mark.parametrize("is_loaded", [False, True])
def test_a_column_gets_its_former_case_back(node, is_loaded):
    plan = node.declare_loaded() if is_loaded else PLAN
    node.start(plan, write=(2, 20))
    node.start(replace(plan, columns={"id": "bigint", "Amount": "bigint"}, renamed_columns={"Amount": "amount"}))
    assert (20,) in node.start(plan, query=AMOUNTS)
    assert node.columns == ["id", "amount"]


@pytest.mark.parametrize(("reload", "columns"), [("if-changed", {}), ("never", {}), ("never", {"amount": "bigint"})])
def test_a_loaded_column_gets_the_name_in_its_file_back_with_the_written_rows(node, reload, columns):
    plan = replace(node.declare_loaded(reload), columns=columns)
    node.start(plan, write=(2, 20))
    node.start(replace(plan, columns={}, renamed_columns={"net": "amount"}), write=(3, 30))
    node.start(replace(plan, columns={}, renamed_columns={"gross": "net"}))
    node.file.write_text("id,amount\n1,10\n\n")  # a deployment writes the files again
    assert node.start(plan, query=AMOUNTS) == [(10,), (20,), (30,)]
    assert node.columns == ["id", "amount"]


@pytest.mark.parametrize("kind", ["csv", "json", "parquet", "delta"])
def test_a_column_is_renamed_back_in_each_kind_of_source(node, tmp_path, kind):
    path = tmp_path / f"plan.{kind}"
    rows = "SELECT '01/02/2024' AS code, 10 AS amount"  # without its type, the code is an ambiguous date
    with duckdb.connect() as connection:
        if kind == "delta":
            write_deltalake(path, connection.sql(rows).to_arrow_table())
        else:
            connection.execute(f"COPY ({rows}) TO '{path}'")
    plan = Table("plan", Source.of(**{kind: path}), columns={"code": "text"})
    node.start(replace(plan, renamed_columns={"net": "amount"}))
    assert node.start(plan, query=AMOUNTS) == [(10,)]


def test_a_loaded_column_makes_way_for_the_one_whose_name_it_has_taken(node):
    plan = node.declare_loaded(text="amount,cost\nhigh,7\n")
    node.start(replace(plan, columns={"net": "text"}, renamed_columns={"net": "amount"}))
    node.start(replace(plan, columns={"net": "text"}, renamed_columns={"amount": "cost"}))
    assert node.start(plan, query="SELECT amount, cost FROM plan") == [("high", 7)]


def test_files_may_give_a_former_name_to_another_column(node):
    plan = node.declare_loaded(text="amount,cost\n1,7\n")
    node.start(replace(plan, renamed_columns={"net": "amount"}), write=(2, 8))
    node.file.write_text("net,cost\n1,7\n")
    for _ in range(2):
        assert node.start(replace(plan, renamed_columns={"amount": "cost"}), query=AMOUNTS) == [(7,), (8,)]


def test_files_with_both_names_are_refused_until_the_setting_is_reversed(node, tmp_path):
    node.declare_loaded()
    (tmp_path / "plan 2.csv").write_text("id,net\n2,20\n")
    plan = Table("plan", Source.of(csv=tmp_path / "*.csv", reload="if-changed"))
    node.start(replace(plan, renamed_columns={"net": "amount"}))
    assert "`amount: {renamed-from: net}`" in node.refuse(plan)
    assert node.start(replace(plan, renamed_columns={"amount": "net"}), query=AMOUNTS) == [(10,), (20,)]


def test_the_setting_can_go_once_the_files_have_the_new_name(node, monkeypatch):
    plan = node.declare_loaded()
    node.start(plan, write=(2, 20))
    node.file.write_text("id,net\n1,10\n")
    node.start(replace(plan, renamed_columns={"net": "amount"}))
    assert "`amount: {renamed-from: net}`" in node.refuse(replace(plan, key="amount"))
    node.start(plan)
    monkeypatch.delattr(FileReader, "table")  # later starts do not read the file
    assert node.start(plan, query="SELECT sum(net) FROM plan") == [(30,)]


def test_the_rename_of_an_earlier_release_is_recognised(node):
    node.start(BUDGET, write=(1, 10))
    node.remove_records()
    node.start(BUDGET, provisional=True)
    assert "'plan' may have been renamed to 'budget'" in node.refuse(PLAN)
    node.start(Table("notes", columns={"text": "text"}))
    node.start(BUDGET)
    assert "'plan' was renamed to 'budget'" in node.refuse(PLAN)


def test_a_column_that_an_earlier_release_has_renamed_keeps_its_name_and_is_not_denied(node):
    plan = node.declare_loaded("never")
    node.start(replace(plan, renamed_columns={"net": "amount"}), write=(2, 20))
    node.remove_records()
    assert "`amount: {renamed-from: net}`" in node.refuse(replace(plan, key="amount"))
    assert "renamed-from: net}`" in node.refuse(replace(plan, columns={"amount": "bigint"}))
    assert node.start(plan, query="SELECT sum(net) FROM plan") == [(30,)]
