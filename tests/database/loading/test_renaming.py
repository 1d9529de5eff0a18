"""`renamed-from` carries the values of a table or a column along, in all versions and branches."""

from dataclasses import replace

import pytest

from app_framework.database import Condition, Database, Delete, Insert, ModelError, Source, Table
from app_framework.database.versions.receipt import Receipt

pytestmark = pytest.mark.slow
OLD = Table("plan", key="id", columns={"id": "int", "amount": "int"})
NEW = Table(
    "budget",
    key="number",
    columns={"number": "int", "net": "bigint"},
    renamed_from="plan",
    renamed_columns={"number": "id", "net": "amount"},
)
FILE = Receipt("inbox", "a.csv", "digest")


@pytest.fixture
def start(tmp_path):
    return lambda *tables, **more: Database.open(tmp_path / "t.duckdb", tables=tables, **more)


def read(database, table):
    """Return the rows of each version and of each branch."""

    def job(cursor):
        rows = lambda view: cursor.rows(f"FROM {view.sources.get(table, table)} ORDER BY ALL")  # noqa: E731
        found = {version: database.read(cursor, rows, version) for version in database.versions}
        return found | {branch: database.read(cursor, rows, branch=branch) for branch in database.branches}

    return database.submit_job(job).result()


def fill(database):
    with database:
        database.commit([Insert("plan", [{"id": 1, "amount": 10}, {"id": 2, "amount": 20}])], receipt=FILE)
        database.commit([Insert("plan", [{"id": 1, "amount": 11}])])
        for branch in ("frozen", "following"):
            database.create_branch(branch, follow=branch == "following").result()
            changes = [Delete("plan", Condition("id = 2")), Insert("plan", [{"id": 3, "amount": 30}])]
            database.commit(changes, branch=branch)
        return read(database, "plan")


@pytest.mark.parametrize("name", ["budget", "PLAN"])
def test_renaming_keeps_all_values_and_may_stay_in_the_model(start, caplog, name):
    before = fill(start(OLD))
    for _ in range(2):
        with start(replace(NEW, name=name)) as database:
            assert read(database, name) == before
            assert [*database.tables[name].columns] == ["number", "net"]
    with start(replace(NEW, name=name)) as database:
        database.fast_forward("frozen").result()
        assert database.commit([Insert(name, [{"number": 1}])], receipt=FILE).repeated
        assert database.query(f"FROM {name} ORDER BY ALL") == [(1, 11), (3, 30)]
    assert "WARNING" not in caplog.text


def test_a_failed_start_gives_the_old_names_back_with_the_rows_that_it_has_committed(start):
    fill(start(OLD))
    with start(NEW, provisional=True) as database:
        database.commit([Insert("budget", [{"number": 4, "net": 40}])])
    with start(OLD) as database:
        assert database.query("SELECT id, amount FROM plan ORDER BY ALL") == [(1, 11), (2, 20), (4, 40)]
        assert read(database, "plan")["following"] == [(1, 11), (3, 30), (4, 40)]


def test_the_old_names_can_be_used_again(start):
    fill(start(OLD))
    for _ in range(2):
        with start(OLD, replace(NEW, columns={**NEW.columns, "amount": "text"})) as database:
            assert database.query("FROM budget ORDER BY ALL") == [(1, 11, None), (2, 20, None)]
            assert database.query("FROM plan") == []


def test_the_setting_can_follow_a_start_that_has_created_the_new_name(start, caplog):
    fill(start(OLD))
    forgotten = replace(OLD, name="budget")
    with start(forgotten) as database:
        assert "`renamed-from: plan`" in caplog.text
        database.commit([Insert("budget", [{"id": 7}])])
    renamed = replace(forgotten, renamed_from="plan")
    with pytest.raises(ModelError, match=r"'plan' cannot be renamed.*discard=budget$"):
        start(renamed)
    start(renamed, discard=["budget"], provisional=True).close()
    with start(forgotten) as database:
        assert database.query("FROM budget") == [(7, None)]
    start(replace(renamed, columns={**OLD.columns, "net": "int"}), discard=["budget"]).close()
    with start(replace(renamed, columns={"id": "int", "net": "int"}, renamed_columns={"net": "amount"})) as database:
        assert database.query("FROM budget ORDER BY ALL") == [(1, 11), (2, 20)]


def test_a_source_that_breaks_the_transaction_is_the_only_problem_of_a_start_with_renames(start, tmp_path):
    before = fill(start(OLD))
    (tmp_path / "broken.parquet").write_bytes(b"PAR1" + bytes(100) + b"PAR1")
    broken = Table("broken", Source.of(parquet=tmp_path / "broken.parquet"))
    for tables in ((NEW, broken), (broken, NEW)):
        with pytest.raises(ModelError) as raised:
            start(*tables)
        assert [problem.code for problem in raised.value.problems] == ["SOURCE_UNREADABLE"]
    with start(OLD) as database:
        assert read(database, "plan") == before


def test_two_columns_with_values_are_not_merged(start):
    with start(replace(OLD, columns={**OLD.columns, "net": "int"})) as database:
        database.commit([Insert("plan", [{"id": 1, "amount": 1, "net": 2}])])
    with pytest.raises(ModelError, match="'net' has values, too"):
        start(replace(OLD, columns={"id": "int", "net": "int"}, renamed_columns={"net": "amount"}))


@pytest.mark.parametrize("header", ["id,amount", "number,net"])
def test_a_loaded_table_keeps_its_written_rows_whichever_names_its_file_has(start, tmp_path, header):
    file = tmp_path / "plan.csv"
    source = Source.of(csv=file, reload="if-changed")
    file.write_text("id,amount\n1,1\n5,50\n")
    before = fill(start(replace(OLD, source=source)))
    file.write_text(f"{header}\n1,1\n5,50\n\n")
    with start(replace(NEW, source=source)) as database:
        assert read(database, "budget") == before
    file.write_text(f"{header}\n6,60\n")
    with start(replace(NEW, source=source), discard=["budget"]) as database:
        assert database.query("SELECT number, net FROM budget") == [(6, 60)]
        assert read(database, "budget")["following"] == [(3, 30), (6, 60)]


@pytest.mark.parametrize(
    ("renames", "refusal"),
    [
        ({"id": "amount", "amount": "id"}, "both an old and a new name"),
        ({"id": "x", "amount": "x"}, "only once"),
        ({"id": "id"}, "must be its previous name"),
    ],
)
def test_ambiguous_renames_are_refused(renames, refusal):
    with pytest.raises(ModelError, match=refusal):
        Database.open(tables=[replace(OLD, renamed_columns=renames)])


def test_the_setting_can_follow_a_start_that_has_added_the_new_column_to_a_loaded_table(start, tmp_path):
    (tmp_path / "plan.csv").write_text("id,amount\n5,50\n")
    loaded = Table("plan", Source.of(csv=tmp_path / "plan.csv", reload="never"), "id")
    before = fill(start(loaded))
    forgotten = replace(loaded, columns={"net": "bigint"})
    start(forgotten).close()
    for _ in range(2):
        with start(replace(forgotten, renamed_columns={"net": "amount"})) as database:
            assert [*database.tables["plan"].columns] == ["id", "net"]
            assert read(database, "plan").items() >= before.items()


def test_an_empty_column_of_a_file_is_not_replaced(start, tmp_path):
    (tmp_path / "plan.csv").write_text("id,amount,net\n5,50,\n")
    for _ in range(2):
        with start(Table("plan", Source.of(csv=tmp_path / "plan.csv"), renamed_columns={"net": "amount"})) as database:
            assert database.query("FROM plan") == [(5, 50, None)]


def test_a_reference_holds_in_branches_after_both_of_its_ends_were_renamed(start):
    before = fill(start(OLD, Table("notes", columns={"plan": "int"}), references=["notes.plan -> plan.id"]))
    notes = Table("notes", columns={"item": "int"}, renamed_columns={"item": "plan"})
    with start(NEW, notes, references=["notes.item -> budget.number"]) as database:
        assert read(database, "budget") == before
        database.commit([Insert("notes", [{"item": 3}])], branch="following")
        assert read(database, "notes")["following"] == [(3,)]


@pytest.mark.parametrize("stored", ["amount", "cost"])
def test_a_list_renames_whichever_previous_name_is_stored(start, stored):
    with start(replace(OLD, columns={"id": "int", stored: "int"})) as database:
        database.commit([Insert("plan", [{"id": 1, stored: 10}])])
    renamed = replace(OLD, columns={"id": "int", "net": "int"}, renamed_columns={"net": ["amount", "cost"]})
    for _ in range(2):
        with start(renamed) as database:
            assert [*database.query("SELECT net FROM plan")] == [(10,)]
