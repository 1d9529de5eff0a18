"""A test of the real application finds the developer's rows, and changes none of the developer's files."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import duckdb
import pytest
from fastapi import APIRouter
from sqlalchemy import text
from sqlalchemy.orm import Session

from app_framework import Application, Autowired, ConfigProperties, component, on_condition
from app_framework.boot import ConfigPath
from app_framework.boot.config.app_properties import AppProperties
from app_framework.database import Database
from app_framework.errors import UserError
from app_framework.testing import Client, ContextRunner, DistributionTestHelper

pytestmark = pytest.mark.usefixtures("sql_starter")
router = APIRouter()


@router.delete("/orders")
def delete_orders(session: Autowired[Session]) -> list[str]:
    return sorted(session.scalars(text("DELETE FROM orders RETURNING item")))


class ShopProperties(ConfigProperties, prefix="shop"):
    folder: str = ""
    host: str = ""
    archive: ConfigPath = Path("archive.db")
    shards: tuple[str, ...] = ()


app = Application("shop", sources=[router, ShopProperties])
CUBE = """
database: {path: 'data/${cluster.node.name:cube}.duckdb', tables: {sales: {columns: {item: varchar}}}}
schemas: {Shop: {base: sales, cubes: {sales: auto}}}
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "project" / "config").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    create_orders(Path("data/shop.db"))
    return Path.cwd()


def create_orders(file: Path) -> None:
    """Leave the files of a killed application: the second row is only in the log."""
    file.parent.mkdir(exist_ok=True)
    with closing(sqlite3.connect(live := file.with_name("live"), isolation_level=None)) as connection:
        connection.executescript(
            "CREATE TABLE orders AS SELECT 'tea' AS item; PRAGMA journal_mode=WAL; INSERT INTO orders VALUES ('rum')"
        )
        for ending in ("", "-wal"):
            shutil.copy(f"{live}{ending}", f"{file}{ending}")
    live.unlink()


def create_sales(file: Path) -> None:
    with duckdb.connect(file) as connection:
        connection.execute("CREATE TABLE sales AS SELECT 'tea' AS item; CHECKPOINT")
        connection.execute("PRAGMA disable_checkpoint_on_shutdown; INSERT INTO sales VALUES ('rum')")
    assert Path(f"{file}.wal").exists()


def read_files(folder: Path) -> dict[Path, bytes | None]:
    return {each: each.read_bytes() if each.is_file() else None for each in folder.rglob("*")}


def create_runner(**properties: object) -> ContextRunner:
    return ContextRunner.of(app).only("web", "sql").properties({"server.enabled": False, **properties})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "content"),
    [
        ("application.yml", "sql: {url: 'sqlite:///data/shop.db'}"),
        ("application.yml", "sql.url: sqlite+pysqlite:///PROJECT/data/shop.db?timeout=3"),
        ("application.yml", "sql.url: sqlite:///file:data/shop.db?uri=true"),
        ("application.yml", "sql.url: ${SHOP_URL:sqlite:///data/shop.db}"),
        ("application.yml", "{shop.folder: data, sql.url: 'sqlite:///${shop.folder}/shop.db'}"),
        ("application.yml", "{app.data-dir: data, sql.url: 'sqlite:///${app.data-dir}/shop.db'}"),
        ("application.yml", "sql.url: sqlite:///data/${TENANT}.db"),
        ("config/application-dev.yml", "sql.url: sqlite:///data/shop.db"),
    ],
)
def test_each_start_gets_a_copy_with_the_log(project: Path, file: str, content: str) -> None:
    Path(file).write_text(content.replace("PROJECT", project.as_posix()))
    before, runner = read_files(project), create_runner().profiles("dev").environ({"TENANT": "shop"})
    for each in (runner, runner.directory(project)):
        with each.run() as context:
            assert Client(context).delete("/orders").json() == ["rum", "tea"]
    assert read_files(project) == before


@pytest.mark.slow
@pytest.mark.parametrize("way", ["properties", "yaml", "environ", "placeholder", "folder"])
def test_a_file_that_the_test_names_is_used_where_it_is(project: Path, tmp_path: Path, way: str) -> None:
    Path("application.yml").write_text("sql.url: sqlite:///${FOLDER:data}/shop.db")
    create_orders(file := tmp_path / "own" / "shop.db")
    (file.parent / "application.yml").write_text("sql.url: sqlite:///shop.db")
    runner, url = create_runner(), f"sqlite:///{file.as_posix()}"
    runner = {
        "properties": runner.properties({"sql": {"url": url}}),
        "yaml": runner.yaml(f"sql.url: {url}"),
        "environ": runner.environ({"APP_SQL_URL": url}),
        "placeholder": runner.environ({"FOLDER": file.parent.as_posix()}),
        "folder": runner.directory(file.parent),
    }[way]
    with runner.run() as context:
        Client(context).delete("/orders")
    with closing(sqlite3.connect(file)) as connection:
        assert connection.execute("SELECT count(*) FROM orders").fetchone() == (0,)


@pytest.mark.slow
def test_settings_of_the_application_lead_to_copies_too(project: Path) -> None:
    create_orders(Path("archive.db"))
    create_orders(Path("data/orders"))
    Path("application.yml").write_text("""
    sql: {url: 'sqlite:///new/shop.db', databases: {crm: {url: 'sqlite:///data/shop.db'}}}
    shop: {host: orders.db, shards: [data/orders, data/shop.db, notes]}
    """)
    before = read_files(project)
    with create_runner().run() as context:
        shop = context.environment.bind(ShopProperties)
        assert (shop.host, shop.shards[2]) == ("orders.db", "notes")
        assert context.environment.get("sql.databases.crm.url") == f"sqlite:///{Path(shop.shards[1]).as_posix()}"
        for file in (shop.archive, *shop.shards[:2]):
            with closing(sqlite3.connect(file, isolation_level=None)) as connection:
                assert connection.execute("DELETE FROM orders").rowcount == 2
    assert read_files(project) == before


@pytest.mark.slow
def test_the_analytic_database_and_all_that_a_node_writes_stay_untouched(project: Path) -> None:
    create_sales(Path("data/cube.duckdb"))
    Path("inbox").mkdir()
    Path("inbox/more.csv").write_text("item\ngin\n")
    more = "app.data-dir: state\nbackup.to: backups\nfeeds.shop: {table: sales, directory: inbox}"
    Path("application.yml").write_text(CUBE + more)
    before = read_files(project)
    with ContextRunner.of(Application("shop")).properties({"server.enabled": False}).run() as context:
        answer = Client(context).post("/cubes/sales/query", json={"measures": ["count"], "where": {"item": "rum"}})
        assert answer.json()["rows"] == [[1]]
        places = [context[Database].path, context.environment.bind(AppProperties).data_dir]
        places += map(context.environment.get, ("backup.to", "feeds.shop.directory"))
        assert not any(Path(str(each)).resolve().is_relative_to(project) for each in places)
        assert any(Path(str(places[-1])).rglob("more.csv"))
    assert read_files(project) == before


def test_a_file_that_keeps_changing_is_refused(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def copy_while_it_grows(source: Path, target: Path) -> None:
        with source.open("ab") as file:
            file.write(b" ")

    Path("application.yml").write_text("sql.url: sqlite:///data/shop.db")
    monkeypatch.setattr(shutil, "copyfile", copy_while_it_grows)
    with pytest.raises(UserError, match=r"copy of .*shop\.db.*20 attempts\. Stop the program"):
        create_runner().start()


@pytest.mark.slow
def test_nodes_share_one_copy_of_sqlite_and_have_their_own_analytic_files(
    project: Path, distribution: DistributionTestHelper
) -> None:
    create_sales(Path("data/a.duckdb"))
    Path("application.yml").write_text(CUBE + "sql.url: sqlite:///data/shop.db\ndistribution.local-tables: [sales]")
    before = read_files(project)
    a, b = distribution.cluster(app, nodes=2)
    assert [each.client.delete("/orders").json() for each in (a, b)] == [["rum", "tea"], []]
    a.client.post("/database/tables/sales/rows", json=[{"item": "gin"}]).raise_for_status()
    distribution.restart(a)
    counts = [each.client.post("/cubes/sales/query", json={"measures": ["count"]}).json()["rows"] for each in (a, b)]
    assert counts == [[[3]], [[0]]]
    assert read_files(project) == before

    create_orders(Path("data/other.db"))
    Path("application.yml").write_text(CUBE + "sql.url: sqlite:///data/other.db")
    before = read_files(project)
    distribution.restart(a)
    assert a.client.delete("/orders").json() == ["rum", "tea"]
    assert read_files(project) == before


def test_each_start_assembles_the_application_once(project: Path, distribution: DistributionTestHelper) -> None:
    evaluations = []

    @component(on_condition(lambda _: evaluations.append(1) or True, late=False))
    class Counted: ...

    counted = Application("shop", sources=[Counted])
    Path("application.yml").write_text("sql.url: sqlite:///data/shop.db")
    with ContextRunner.of(counted).only("sql").run():
        assert len(evaluations) == 1
    distribution.cluster(counted, nodes=1)
    assert len(evaluations) == 2
