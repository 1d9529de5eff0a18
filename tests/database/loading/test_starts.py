"""A start follows the rules of a commit: it respects branches and versions, and fails as a whole."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from app_framework.boot import Lifecycle, component
from app_framework.database import Condition, Database, Delete, Insert, ModelError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.loading import table_reload
from app_framework.olap import Cube, CubeDefinition
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow
FACTS = Table("facts", columns={"n": "int"})


@pytest.fixture
def start(tmp_path):
    return lambda *tables, **more: Database.open(tmp_path / "t.duckdb", tables=tables, **more)


@pytest.fixture
def file(tmp_path):
    def file(lines, reload="on-start", **columns):
        (tmp_path / "t.csv").write_text(lines.replace(" ", "\n"))
        return Table("t", Source.of(csv=tmp_path / "t.csv", reload=reload), columns=columns)

    return file


def read(database, **at):
    def job(cursor):
        return database.read(cursor, lambda view: cursor.rows(f"FROM {view.sources.get('t', 't')} ORDER BY ALL"), **at)

    return database.submit_job(job).result()


@component
class LateFailure(Lifecycle):
    phase = 5_000

    def __init__(self, database: Database) -> None:
        self.database = database

    async def start(self):
        await self.database.submit_commit([Insert("facts", [{"n": 5}])]).wait()
        raise RuntimeError("the port is in use")

    async def stop(self):
        pass


def test_a_start_that_fails_late_keeps_nothing_but_acknowledged_commits(tmp_path, file):
    def configure(reload, kind, days):
        tables = {
            "t": {"source": {"csv": "t.csv", "reload": reload}},
            "facts": {"columns": {"n": kind}},
            "log": {"columns": {"day": "date"}, "keep": {"day": f"last {days} days"}},
        }
        document = {"database": {"path": "t.duckdb", "tables": tables}}
        (tmp_path / "application.yml").write_text(json.dumps(document))
        return ContextRunner([DatabaseAutoConfiguration]).directory(tmp_path)

    file("n 1")
    with configure("never", "int", 90).run() as context:
        day = datetime.now(UTC).date() - timedelta(30)
        before = context[Database].commit([Insert("t", [{"n": 2}]), Insert("log", [{"day": day}])]).version
    assert "in use" in configure("on-start", "double", 7).sources(LateFailure).fails().description
    with configure("never", "int", 90).run() as context:
        database = context[Database]
        assert database.versions[-2] == before
        assert database.query("FROM t, facts, log ORDER BY ALL") == [(1, 5, day), (2, 5, day)]
    with configure("never", "int", 7).run() as context:
        assert context[Database].query("FROM log") == []


def test_a_touched_file_makes_no_version(start, file):
    with start(file("n 1", "if-changed"), FACTS) as database:
        database.create_branch("plan").result()
        database.commit([Insert("facts", [{"n": 1}])], branch="plan")
    with start(file("n 1 ", "if-changed"), FACTS) as again:
        assert again.versions == database.versions
        again.fast_forward("plan").result()


def test_branches_go_on_hiding_rows_without_a_key_that_a_reload_has_moved(start, file):
    with start(file("n,gone 1,a 1,a 2,a")) as database:
        for name in ("frozen", "following"):
            database.create_branch(name, follow=name == "following").result()
            database.commit([Delete("t", Condition("n = 1")), Insert("t", [{"n": 9}])], branch=name)
    for lines in ("n,m 3,0 1,0 2,0 1,0 1,0", "n,m 1,0 1,0 1,0 2,0 3,0"):
        with start(file(lines), discard=["t.gone"]) as database:
            assert read(database, branch="frozen") == [(2, None), (9, None)]
            assert read(database, branch="following") == [(1, 0), (2, 0), (3, 0), (9, None)]
    with pytest.raises(ModelError, match="remove `source`"):  # a reload does not count as a written row
        start(file("n 1", "never", note="text"))


def test_a_reload_with_a_type_that_old_rows_cannot_have_names_the_branches(start, file):
    with start(file("n x1 x2")) as database:
        database.create_branch("plan").result()
    with pytest.raises(ModelError, match=r"from varchar to integer.*branches 'plan'"):
        start(file("n 1", n="int"))
    with start(file("n 1", "never")) as database:
        database.delete_branch("plan").result()
    with start(file("n 1", n="int")) as database:
        assert [read(database, version=each) for each in database.versions] == [[(1,)]]


def test_reloads_keep_a_bounded_history(start, file, monkeypatch):
    monkeypatch.setattr(table_reload, "HISTORY_ROWS_MAX", 0)
    for n in range(3):
        with start(file(f"n {n}")) as database:
            database.create_branch(f"b{n}").result()
            assert read(database, branch="b0") == [(0,)]
            kept = [read(database, version=each) for each in database.versions]
    assert kept == [[(1,)], [(2,)]]


@pytest.mark.parametrize("rule", ["key", "null key", "reference", "reference while running"])
def test_a_new_rule_refuses_branches_by_name_and_ends_versions_that_violate_it(start, rule):
    plain, reference = Table("t", columns={"n": "int", "m": "int"}), ["facts.n -> t.n"]

    def add_rule():
        table = Table("t", columns=plain.columns, key="n") if "key" in rule else plain
        with start(table, FACTS, references=reference * (rule == "reference")) as database:
            database.add_references(reference * ("running" in rule)).result()
            return database.versions

    wrong = Insert("t", [{"n": None if "null" in rule else 1, "m": 2}])
    with start(plain, FACTS) as database:
        database.commit([Insert("t", [{"n": 1, "m": 1}]), wrong])
        database.create_branch("old").result()
        valid = [database.commit([each]).version for each in (Delete("t", Condition("m = 2")), Insert("t", [{"n": 3}]))]
        for name in ("own", "following", "valid"):
            database.create_branch(name, follow=name == "following").result()
            database.commit([wrong if name == "own" else Insert("t", [{"n": 4}])], branch=name)
    with pytest.raises(ModelError) as raised:
        add_rule()
    named = {name for name in database.branches if f"branch {name!r}" in str(raised.value)}
    assert named == ({"old", "own"} if "key" in rule else {"old", "own", "following"})
    with start(plain, FACTS) as again:
        assert again.versions == database.versions
        for name in named:
            again.delete_branch(name).result()
    assert [*add_rule()] == valid


DAY, ID = ("date", "timestamp", "2025-03-02"), ("uuid", "text", "5DBD2C2E-6A3C-4F7E-9D0A-000000000001")
RATE = "float", "double", 0.19


@pytest.mark.parametrize(
    ("change", "use", "refusal"),
    [
        (RATE, {"key": "x"}, "the key"),
        (ID, {"key": "x"}, "the key"),
        (("float", "double", 0.5), {"key": "x", "level": "x"}, ""),
        (RATE, {"reference": "t.x -> prices.rate"}, "prices.rate"),
        (RATE, {"level": "x"}, "level 'l'"),
        (RATE, {"measure": {"sum": "case when x = 0.19 then 1 end"}}, "measure 'm'"),
        (RATE, {"measure": {"sum": "2 * x"}, "level": "cast(x as float)"}, ""),
        (DAY, {"reference": "t.x -> prices.latest(since)"}, "latest"),
        (DAY, {"reference": "t.x -> prices.latest(day)", "key": "x", "level": "x"}, ""),
        (DAY, {"level": "x", "measure": {"lookup": "prices.rate", "by": {"l": "latest(since)"}}}, "measure 'm'"),
        (DAY, {"level": "x", "measure": {"cumulative": "n", "level": "l"}}, "measure 'm'"),
        (DAY, {"level": "cast(x as date)", "measure": {"cumulative": "n", "level": "l"}}, ""),
    ],
)
def test_a_wider_type_is_refused_where_it_would_compare_differently(start, change, use, refusal):
    def run(kind, changes=()):
        prices = Table("prices", columns={"since": "timestamp", "day": "date", "rate": "decimal(4,2)"})
        table = Table("t", key=use.get("key", ()), columns={"x": kind, "y": "int"})
        with start(table, prices, references=[use["reference"]] if "reference" in use else []) as database:
            measures = {"n": {"count": "*"}, "m": use.get("measure", {"count": "*"})}
            dimensions = {"D": {"levels": {"l": use.get("level", "y")}}}
            Cube.of(CubeDefinition.of("c", base="t", dimensions=dimensions, measures=measures), database)
            database.commit(changes)
            return read(database)

    old, new, value = change
    insert = Insert("t", [{"x": value}])
    before = run(old, [insert, Insert("prices", [{"since": "2025-03-02T06:00", "day": "2025-03-02", "rate": 0.19}])])
    if refusal:
        with pytest.raises(ModelError, match=f"cannot be widened, because .*{refusal}"):
            run(new)
    else:
        run(new, [insert] * ("key" in use))
    assert run(old) == before


def test_a_column_cannot_return_to_its_former_type_once_a_value_needs_the_new_one(start):
    start(FACTS).close()
    with start(Table("facts", columns={"n": "double"}), provisional=True) as database:
        database.commit([Insert("facts", [{"n": 0.5}])])
    with pytest.raises(ModelError, match="declare it as double again"):
        start(FACTS)
