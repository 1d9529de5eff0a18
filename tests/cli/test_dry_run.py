"""`af config check --data` shows what a start would do to the stored tables, and changes nothing."""

import json
import logging
import sqlite3
from contextlib import chdir, closing, contextmanager

import pytest

from app_framework import Application
from app_framework.database import Database, Insert
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow
PLAN = {"key": "id", "columns": {"id": "int", "zip": "text", "amount": "int"}}
SALES = {"source": {"csv": "sales.csv", "reload": "if-changed"}}


@pytest.fixture
def configure(folder, af, installed):
    installed("database", "olap")

    def configure(summed="id", more=None, database=None, **tables):
        schemas = {"Shop": {"base": next(iter(tables)), "cubes": {"shop": {"measures": {"total": {"sum": summed}}}}}}
        database = {"path": "shop.duckdb", "threads": 1, "tables": tables, **(database or {})}
        document = {"app": {"name": "shop"}, "database": database, "schemas": schemas, **(more or {})}
        (folder / "application.yml").write_text(json.dumps(document))

    return configure


@pytest.fixture
def runner(folder):
    with chdir(folder.parent):  # a runner would keep the data of the current folder elsewhere
        return ContextRunner.of(Application("shop")).directory(folder)


@pytest.fixture
def run_node(runner):
    @contextmanager
    def run_node():
        with runner.run() as context:
            yield context[Database]

    return run_node


@pytest.fixture
def stored(folder, configure, run_node):
    (folder / "sales.csv").write_text("id\n1\n")
    configure(plan=PLAN, sales=SALES)
    with run_node() as database:
        database.commit([Insert("plan", [{"id": 1, "zip": "n/a", "amount": 5}]), Insert("sales", [{"id": 2}])])


@pytest.fixture
def check(folder, af):
    def read_files():
        files = (file for file in folder.rglob("*") if file.is_file() and file.suffix != ".pyc")  # of migrations
        return {file: file.read_bytes() for file in files}

    def check(*arguments):
        before = read_files()
        result = af("config", "check", "--data", *arguments)
        assert read_files() == before
        return result.exit_code, " ".join(result.output.split())

    return check


def test_it_shows_each_effect(folder, stored, configure, check):
    (folder / "sales.csv").write_text("id\n3\n4\n")
    columns = {"id": "int", "zip": "text", "net": {"type": "text", "renamed-from": "amount"}}
    configure(budget={"key": "id", "columns": columns, "renamed-from": "plan"}, sales=SALES, notes=PLAN)
    code, output = check()
    assert (code, "sales refuse it would drop 1 written row" in output) == (1, True), output
    code, output = check("--database.discard=sales")
    assert code == 0, output
    assert (
        "budget keep 1 row budget rename from 'plan' budget rename column 'amount' to 'net'"
        " budget convert changed 'net' from integer to varchar"
        " sales reload 2 rows from its source sales lose 1 written row of table 'sales', as database.discard says"
        " notes create an empty table"
    ) in output


def test_it_says_that_a_table_reads_its_stream_again(configure, run_node, check, installed):
    installed("database", "olap", "messaging", "nats")

    def declare(**source):
        trades = {"key": "id", "columns": {"id": "int"}, "source": {"stream": "TRADES", **source}}
        configure(more={"nats": {"streams": {"TRADES": {"subjects": ["trades"]}}}}, trades=trades)

    declare()
    with run_node():
        pass
    declare(every="1s")
    assert "trades keep 0 rows" in check()[1]
    declare(where="id > 1")
    assert "trades reload from the first message of stream TRADES" in check()[1]


def test_it_works_beside_a_running_node_until_something_is_written(folder, configure, run_node, af):
    (folder / "sales.csv").write_text("id\n1\n")
    configure(database={"path": None}, sales=SALES)
    with run_node() as database:
        result = af("config", "check", "--data")
        assert (result.exit_code, "shows a first start" in " ".join(result.output.split())) == (0, True), result.output
        database.commit([Insert("sales", [{"id": 2}])])
        assert "is in use by" in " ".join(af("config", "check", "--data").output.split())
        assert af("config", "check").exit_code == 0


def test_it_fails_with_the_refusal_of_the_start(stored, configure, check):
    configure(plan={**PLAN, "columns": {**PLAN["columns"], "zip": "int"}}, sales=SALES)
    code, output = check()
    assert code == 1
    assert "plan refuse it would drop values of column 'zip' in master sales keep" in output
    assert "1 of its values, such as 'n/a'" in output
    code, output = check("--database.discard=plan.zip")
    assert code == 0
    assert "plan lose values of column 'zip' in master" in output
    configure("misspelt", plan=PLAN, sales=SALES)
    code, output = check()
    assert code == 1
    assert "reaches no column 'misspelt'" in output


def test_it_says_what_to_do_while_a_node_has_the_file(stored, run_node, af):
    with run_node():
        result = af("config", "check", "--data")
    assert result.exit_code == 1
    assert "Stop the node" in result.output


def test_it_finds_a_lost_file_and_creates_none(folder, stored, check):
    (folder / "shop.duckdb").unlink()
    code, output = check()
    assert code == 1
    assert f"The file {folder / 'shop.duckdb'} is missing" in output


def test_a_lost_path_is_named_by_the_dry_run_and_by_the_start(folder, stored, configure, check, run_node, caplog):
    configure(database={"path": ":memory:"}, plan=PLAN)
    named = f"written so far are in {folder / 'shop.duckdb'}"
    assert named in check()[1]
    caplog.clear()
    with caplog.at_level(logging.WARNING), run_node():
        assert named in caplog.text


def add_migration(folder, statement):
    (folder / "migrations").mkdir()
    (folder / "migrations" / "one.py").write_text(
        f"from alembic import op\nrevision, down_revision = 'one', None\ndef upgrade(): op.execute({statement!r})\n"
    )


@pytest.fixture
def configure_release(folder, configure, installed):
    """Configures a release whose migration renames `price` to `amount`."""
    installed("database", "olap", "sql")
    with closing(sqlite3.connect(folder / "shop.db")) as shop:
        shop.execute("create table orders (id integer, price integer)")
    add_migration(folder, "alter table orders rename price to amount")

    def configure_release(summed, migrate="on-start", query="select * from orders"):
        sql = {"url": "sqlite:///shop.db", "migrate": migrate, "migrations": "migrations"}
        configure(summed, more={"sql": sql}, orders={"source": {"sql": query}, "key": "id"})

    return configure_release


@pytest.mark.parametrize("summed", ["price", "amount"])
def test_it_gives_no_verdict_on_cubes_before_their_migration(configure_release, check, summed):
    configure_release(summed)
    code, output = check()
    assert code == 0, output
    assert "these migrations of `sql` have not run: one" in output
    assert output.endswith("not checked: table 'orders', cube 'shop'. The start may still be refused")


def test_after_the_migration_it_judges_cubes_and_queries(configure_release, check, run_node):
    configure_release("amount")
    with run_node():
        pass
    assert check()[1].endswith(" ok")
    configure_release("price")
    assert check()[0] == 1
    configure_release("id", query="select id, price from orders")
    assert check()[0] == 1


@pytest.mark.parametrize(
    ("migrate", "summed", "code", "named"),
    [
        ("check", "price", 1, "missing 1 migration: one"),
        ("never", "price", 0, "have not run: one"),
        ("never", "amount", 1, "have not run: one"),
    ],
)
def test_it_agrees_with_a_start_that_does_not_migrate(configure_release, check, runner, migrate, summed, code, named):
    configure_release(summed, migrate)
    found, output = check()
    assert (found, named in output) == (code, True), output
    if code:
        runner.fails()
    else:
        with runner.run():
            pass


def test_it_says_that_it_has_not_read_the_rows_that_readiness_waits_for(configure_release, check):
    configure_release("price", "never")
    assert "the rows of 'orders' are not checked" in check("--database.ready-after-first-copy=true")[1]


def test_it_does_not_judge_a_database_whose_migrations_it_cannot_read(folder, configure_release, check):
    configure_release("price")
    code, output = check(f"--sql.url=postgresql://shop@/shop?host={folder}")
    assert code == 0, output
    assert "the migrations of `sql` are not checked" in output
    assert "not checked: table 'orders', cube 'shop'" in output


def test_it_reads_the_columns_of_queries_without_changing_or_creating_a_database(folder, configure, check, installed):
    installed("database", "olap", "sql")
    with closing(sqlite3.connect(folder / "erp.db")) as erp:
        erp.execute("create table orders (id integer)")
    add_migration(folder, "create table notes (id integer)")
    sql = {"url": "sqlite:///own.db", "databases": {"erp": {"url": "sqlite:///erp.db"}}}
    orders = {"source": {"sql": "select * from orders", "database": "erp"}, "key": "id"}
    own = {"source": {"sql": "select * from notes"}, "key": "id"}
    configure(more={"sql": sql}, orders=orders, notes=own)
    code, output = check()
    assert code == 0, output
    assert "orders create a copy of its source notes reload not checked" in output
    configure("misspelt", more={"sql": sql}, orders=orders, notes=own)
    assert "reaches no column 'misspelt'" in check()[1]


def test_it_counts_the_rows_that_a_new_retention_deletes(configure, run_node, check):
    log = {"columns": {"id": "int", "day": "date"}}
    configure(log=log)
    with run_node() as database:
        database.commit([Insert("log", [{"day": "2001-01-01"}, {}])])
    configure(log={**log, "keep": {"day": "last 7 days"}})
    assert "log lose 1 row before" in check()[1]


def test_a_column_that_assigns_rows_to_nodes_keeps_its_kind_of_type(folder, configure, check, runner, installed):
    installed("messaging", "cluster", "database", "olap")
    (folder / "sales.csv").write_text("id,n\n" + "".join(f"{key},1\n" for key in range(20)))
    placement = {"sales": {"nodes": ["shop", "other"], "copies": 1}}
    more = {"distribution": {"placement": placement}}
    sales = {"source": {"csv": "sales.csv", "reload": "never"}, "key": "id"}
    configure("n", more, sales=sales)
    with runner.run():
        pass
    configure("n", more, sales={**sales, "columns": {"id": "text"}})
    assert "its rows would belong to other nodes" in check()[1]
    configure("n", more, sales={**sales, "columns": {"n": "decimal(4,2)"}})
    assert check()[0] == 0


@pytest.mark.parametrize(
    "renamed", [{"renamed-from": "old"}, {"columns": {"id": {"type": "int", "renamed-from": "number"}}}]
)
def test_a_table_with_a_replicated_log_cannot_be_renamed(configure, check, runner, installed, renamed):
    installed("messaging", "cluster", "database", "olap")
    distribution = {
        "data-cubes": {"shop": {"application": "shop"}},
        "placement": {"plan": {"nodes": ["shop"], "copies": "all"}},
    }
    configure(more={"distribution": distribution}, plan=PLAN | renamed)
    code, output = check()
    assert code == 1
    assert "plan refuse table 'plan' has a replicated log" in output
    assert "Keep the old names" in output
    assert "has a replicated log" in runner.fails().description


@pytest.mark.parametrize(
    ("more", "refusal"),
    [
        ({"distribution": {"data-cubes": {"shop": {"application": "a", "local-tables": ["gone"]}}}}, "'gone'"),
        (
            {"distribution": {"query-cubes": {"all": {"cubes": ["shop"], "measures": {"m": {"formula": "gone"}}}}}},
            "'gone'",
        ),
        (
            {"distribution": {"placement": {"sales": {"nodes": ["shop"], "copies": "all"}}}}
            | {"feeds": {"inbox": {"table": "sales", "subject": "sales"}}},
            "a feed cannot change table 'sales'",
        ),
    ],
)
def test_it_makes_the_checks_of_distributed_cubes_and_feeds(folder, configure, check, runner, installed, more, refusal):
    installed("messaging", "cluster", "database", "olap")
    (folder / "sales.csv").write_text("id\n1\n")
    configure(more=more, sales=SALES)
    code, output = check()
    assert refusal in runner.fails().description
    assert code == 1
    assert refusal in output
    assert "The start would be refused" in output


def test_it_accepts_a_table_with_a_replicated_log_only_with_a_store_for_it(configure, check, installed):
    configure(more={"distribution": {"placement": {"plan": {"nodes": ["shop"], "copies": "all"}}}}, plan=PLAN)
    installed("messaging", "cluster", "database", "olap")
    assert "it needs a log" in check()[1]
    installed("messaging", "cluster", "database", "olap", "web", "documents")
    code, output = check()
    assert code == 0, output


@pytest.mark.parametrize(
    ("rules", "code", "expected"),
    [
        ({"access-rules": [{"path": "/database/tables/plan/**", "role": "admin"}]}, 1, "/database/tables/budget/**"),
        ({"access-rules": [{"path": "/cubes/shops/**", "role": "admin"}]}, 1, "Did you mean: shop"),
        ({"cube-rules": [{"cube": "shop", "groups": ["*"], "where": {"region": "EU"}}]}, 1, "no level 'region'"),
        ({"cube-rules": [{"cube": "shops", "groups": ["*"]}]}, 1, "there is no cube 'shops'"),
        ({"cube-rules": [{"cube": "shop", "groups": ["*"]}], "tokens": {}}, 1, "Configure security.users"),
    ],
)
def test_it_judges_rules_as_the_start_does(stored, configure, check, installed, runner, caplog, rules, code, expected):
    installed("server")
    security = {"tokens": {"ci": {"token": "0123456789abcdef0123", "roles": ["admin"]}}, **rules}
    more = {"security": security, "server": {"port": 0}}
    configure(budget={**PLAN, "renamed-from": "plan"}, sales=SALES, more=more)
    found, output = check()
    assert (found, expected in output) == (code, True), output
    if code:
        failure = runner.fails()
        assert expected in " ".join(f"{failure.description} {failure.action}".split())
    else:
        with runner.run():
            assert expected in caplog.text


@pytest.mark.parametrize(
    ("where", "code", "expected"),
    [({"zip": "1"}, 1, "add `each: plan`"), ({"amount": 1}, 1, "part 'goals' inherits this rule")],
)
def test_it_judges_parts_as_the_start_does(stored, configure, check, installed, runner, caplog, where, code, expected):
    installed("server")
    parts = {
        "sold": {
            "base": "sales",
            "dimensions": {"A": ["plan.amount"]},
            "measures": {"n": {"sum" if "zip" in where else "max": "plan.id"}},
        },
        "goals": {"base": "plan", "measures": {"goal": {"count": "*"}}},
    }
    dimensions = {"Zip": ["plan.zip"]}
    security = {
        "tokens": {"ci": {"token": "0123456789abcdef0123", "roles": ["admin"]}},
        "cube-rules": [{"cube": "shop", "groups": ["*"], "where": where}],
    }
    schemas = {"Shop": {"cubes": {"shop": {"dimensions": dimensions, "parts": parts}}}}
    more = {"schemas": schemas, "security": security, "server": {"port": 0}}
    configure(plan=PLAN, sales=SALES, more=more, database={"references": ["sales.id -> plan.id"]})
    found, output = check()
    assert (found, expected in output) == (code, True), output
    if code:
        assert expected in " ".join(runner.fails().description.split())
    else:
        with runner.run():
            assert expected in caplog.text


def test_it_refuses_a_sum_that_a_join_repeats(stored, configure, check):
    configure("plan.amount", database={"references": ["sales.id -> plan.id"]}, sales=SALES, plan=PLAN)
    code, output = check()
    assert (code, "add `each: plan`" in output) == (1, True), output


def test_parts_need_no_further_starter(stored, configure, check, runner):
    parts = {name: {"base": name, "measures": {f"in_{name}": {"count": "*"}}} for name in ("plan", "sales")}
    cube = {"dimensions": {"Key": ["id"]}, "parts": parts}
    configure(plan=PLAN, sales=SALES, more={"schemas": {"Shop": {"cubes": {"shop": cube}}}})
    assert check()[0] == 0
    with runner.run() as context:
        cells = context.call(context[Manager].query("shop", CubeQuery(["in_plan", "in_sales"], ["id"])))
    assert cells.rows == [(1, 1, 1), (2, 0, 1)]
