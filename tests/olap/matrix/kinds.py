"""The kinds of cube in the matrix. Each shows the same rows as the cube `sales`, in another way.

To add one, write a generator with `@kind` that starts its nodes, calls `load` and yields a `Subject`.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import duckdb
import httpx
import pytest
import yaml
from fastapi import APIRouter

from app_framework import Application, Autowired, component
from app_framework.client import AsyncCubes
from app_framework.database import Database, Insert
from app_framework.database.feeding.source_status import SourceStatus
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap import Manager
from app_framework.olap.planner.rewrites import REWRITES
from app_framework.security.principal import Principal, Role
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner, DistributionTestHelper, postgres
from app_framework.testing.application.client import Client
from tests.engines import spark_server
from tests.engines.postgresql.databases import create_foreign_database
from tests.olap.matrix.questions import NEWEST, OLD
from tests.olap.matrix.shop import REGIONS, SHOPS, list_items

ADMIN, READER = "admin-" + "k3" * 20, "reader-" + "q7" * 20


@dataclass
class Subject:
    """A running cube, as one user reaches it."""

    client: httpx.Client
    run: Callable[[Any], Any]  # awaits a coroutine on the node
    manager: Manager
    cubes: AsyncCubes
    databases: list[tuple[Callable, Database]]  # of all nodes, each with the `run` of its node
    headers: dict[str, str] = field(default_factory=dict)  # of the user's requests, instead of those of the client
    settle: Callable[[], object] = lambda: None  # lets all nodes learn of a write
    versions: dict[str, dict[str, int]] = field(default_factory=dict)  # by `OLD` and `NEWEST`
    adapt: Callable[[str, dict], dict] = lambda shape, request: request  # adds the fields that choose this kind
    has_documents: bool = True
    cube: str = "sales"

    def write(self, path, body, method="POST"):
        response = self.client.request(method, path, json=body)
        assert response.is_success, response.text
        self.settle()
        return response.json()

    def read_versions(self):
        """Let the tables read their sources, and return the versions then."""
        return self.write("/cubes/sales/query", {"measures": ["orders"], "fresh": True, "timeout": "10m"})["versions"]

    def put_shops(self, shops):
        for shop in shops:
            self.write(f"/databases/Chain/docs/{shop['id']}", {k: v for k, v in shop.items() if k != "id"}, "PUT")
        self.read_versions()

    def fall_behind(self):
        """Report on all nodes that the facts cannot follow a source."""

        async def report(sources):
            sources.put("orders", status := SourceStatus(is_complete=True, is_caught_up=True))
            sources.set_error(status, "the source does not respond")

        for run, database in self.databases:
            run(report(database.sources))
        self.settle()

    def put_items(self, state, branch="master"):
        self.put_rows("sales", "items", list_items(state), branch)

    def put_rows(self, cube, table, rows, branch="master"):
        """Write rows. Beside a placement, master of another table changes only as a source does it on each node."""

        async def copy(database):
            await database.submit_copy([Insert(table, rows)]).wait()

        if branch == "master" and any(table in each.writer.unreplicated for _, each in self.databases):
            for run, database in self.databases:
                run(copy(database))
            self.settle()
        else:
            self.write(f"/cubes/{cube}/tables/{table}/rows?branch={branch}", rows)

    def load(self):
        """Give the cube its shops, an old version, its present items, and the branch `trial`."""
        if self.has_documents:
            self.put_shops(SHOPS)
        self.versions[OLD] = self.read_versions()
        self.put_items("present")
        self.write("/cubes/sales/branches", {"name": "trial"})
        self.put_items("trial", "trial")
        self.versions[NEWEST] = self.read_versions()
        return self

    def restrict(self):
        """Return the cube for the reader of `add_rule`."""
        user = Principal.of("nora", [Role.READER], ["staff"], {})
        headers = {"Authorization": f"Bearer {READER}"}
        return replace(self, headers=headers, manager=self.manager.seen_by(user), cubes=self.cubes.seen_by(user))


@dataclass(frozen=True)
class Kind:
    start: Callable  # takes a `Shop`, and returns the context manager of a `Subject`
    family: str  # its name in the reference's table of refusals
    classes: frozenset[str]  # the cubes, readers and engines that it tests
    marks: object  # of its small test; None if only `make acceptance` and `make soak` start it


KINDS: dict[str, Kind] = {}


def kind(*classes, family="", marks=pytest.mark.slow):
    def register(start):
        KINDS[start.__name__] = Kind(contextmanager(start), family, frozenset(classes), marks)
        return start

    return register


def log_in(settings):
    return {"Authorization": f"Bearer {ADMIN}"} if "security" in settings else {}


@contextmanager
def start_node(shop, settings, *auto, sources=()):
    own = {"server.port": 0, "app.data-dir": mkdtemp(dir=shop.folder)}
    runner = (
        ContextRunner(
            [DocumentsAutoConfiguration, SqlEndpointAutoConfiguration, StudioAutoConfiguration, *auto], sources=sources
        )
        .yaml(yaml.safe_dump(settings, sort_keys=False))
        .properties(own)
    )
    with runner.run() as context, Client(context, headers=log_in(settings)) as client:
        yield Subject(
            client,
            context.call,
            context[Manager],
            context[AsyncCubes],
            [(context.call, context[Database])],
            has_documents="documents" in settings,
        )


@contextmanager
def start_cluster(shop, settings, nodes, sources=()):
    """Start simulated nodes, and yield the cube of the first one."""
    if "documents" in settings:
        settings["documents"]["databases"]["Chain"] = {"replication-factor": len(nodes)}
    with DistributionTestHelper(seed=shop.seed) as helper:
        started = helper.cluster(Application("shop", sources=sources), nodes=nodes, properties=settings)
        node, databases = started[0], [(each.run, each[Database]) for each in started]
        node.client.headers.update(log_in(settings))
        yield Subject(
            node.client, node.run, node[Manager], node[AsyncCubes], databases, settle=lambda: helper.advance("1s")
        )


def start_reference(shop):
    """Return the plain local cube whose rows all kinds must show."""
    return start_node(shop, shop.configure(has_documents=False))


WITH_SECRET = [*REGIONS, "secret"]


def add_rule(settings):
    """Return settings with a reader who sees only the `REGIONS`."""
    tokens = {
        "root": {"token": ADMIN, "roles": ["admin"], "groups": ["board"]},
        "nora": {"token": READER, "roles": ["reader"], "groups": ["staff"]},
    }
    rules = [
        {"cube": "sales", "groups": ["staff"], "where": {"region": REGIONS}},
        {"cube": "sales", "groups": ["board"]},
    ]
    return settings | {"security": {"tokens": tokens, "cube-rules": rules}}


@kind("Cube", "LocalReader", marks=())
def local(shop):
    with start_node(shop, shop.configure()) as subject:
        yield subject.load()


@kind(marks=None)
def with_shortcuts(shop):
    settings = shop.configure() | {"olap": {"rewrites": dict.fromkeys(REWRITES, "always")}}
    settings["schemas"]["Shop"]["cubes"]["sales"]["aggregates"] = [
        ["family", "item", "region", "country", "online", "size"]
    ]
    with start_node(shop, settings) as subject:
        subject.load().manager.cube("sales").aggregates.advance().result()
        yield subject


@kind(marks=None)
def with_codes(shop):
    settings = shop.configure(regions=WITH_SECRET) | {"olap": {"rewrites": {"member-codes": "always"}}}
    with start_node(shop, add_rule(settings)) as subject:
        yield subject.load().restrict()


@kind(marks=None)
def built_ahead(shop):
    aggregates = {"min-rows": 0, "max-share": 1, "questions": 1}
    settings = shop.configure() | {"olap": {"aggregates": aggregates, "rewrites": {"member-codes": "always"}}}
    with start_node(shop, settings) as subject:
        yield subject.load()
        assert any(each["hits"] for each in subject.manager.cube("sales").aggregates.describe()["aggregates"])


@kind("ReadableCube")
def restricted(shop):
    with start_node(shop, add_rule(shop.configure(regions=WITH_SECRET))) as subject:
        yield subject.load().restrict()


@component
@dataclass
class Reports:
    manager: Manager
    cubes: AsyncCubes


@contextmanager
def start_with_component(start, shop, settings, *arguments):
    """Yield the cubes of a component. Each coroutine runs in a request of the restricted reader."""
    router, calls = APIRouter(), []

    @router.get("/report")
    async def report(reports: Autowired[Reports]) -> None:
        work, result = calls.pop()
        try:
            result.set_result(await work if work else reports)
        except Exception as error:
            result.set_exception(error)

    def run(work):
        calls.append((work, result := Future()))
        reader.client.get("/report", headers=reader.headers).raise_for_status()
        return result.result(0)

    settings = add_rule(settings)
    # With a closed branch, each read also passes the check of branches.
    closed = [{"path": "/database/branches/closed/**", "role": "admin"}]
    settings["security"] |= {"access-rules": closed}
    with start(shop, settings, *arguments, sources=[Reports, router]) as subject:
        reader = subject.load().restrict()
        yield replace(reader, run=run, **vars(run(None)))


@kind(marks=None)
def in_component(shop):
    with start_with_component(start_node, shop, shop.configure(regions=WITH_SECRET)) as subject:
        yield subject


@kind(family="query cube", marks=None)
def placed_in_component(shop):
    settings = place_orders(shop.configure(regions=WITH_SECRET))
    with start_with_component(start_cluster, shop, settings, [*"abc"]) as subject:
        yield subject


def move_to_branch(subject, *, as_level):
    """Return the cube with its present items in a branch. Only the old version is still read from master."""
    subject.write("/cubes/sales/branches", {"name": "plan", "follow": True})
    subject.put_items("decoy")
    subject.put_items("present", "plan")

    def adapt(shape, request):
        request = {"branch": "master" if "version" in request else "plan", **request}
        if as_level and shape != "members":
            request["where"] = {**request.get("where", {}), "@branch": request.pop("branch")}
        return request

    return replace(subject, adapt=adapt)


@kind(marks=None)
def branch(shop):
    with start_node(shop, shop.configure()) as subject:
        yield move_to_branch(subject.load(), as_level=False)


@kind("SideBySide", marks=None)
def branch_level(shop):
    with start_node(shop, shop.configure()) as subject:
        yield move_to_branch(subject.load(), as_level=True)


@kind("QueryCube", family="query cube")
def query_cube(shop):
    settings = shop.configure(cube="part")
    settings["distribution"] = {
        "data-cubes": {"part": {"application": "shop"}},
        "query-cubes": {"sales": {"applications": {"shop": {"distributing-levels": ["region"]}}}},
    }
    files = {
        name: shop.write_table(name, shop.draw_orders(own)) for name, own in (("a", REGIONS[:1]), ("b", REGIONS[1:]))
    }
    nodes = {
        name: {"database.tables.orders.source.parquet": table["source"]["parquet"]} for name, table in files.items()
    }
    with start_cluster(shop, settings, nodes) as subject:
        yield subject.load()


def place_orders(settings):
    return settings | {"distribution": {"placement": {"orders": {"nodes": [*"abc"], "copies": 2}}}}


@kind("PlacedCube", family="query cube", marks=None)
def placed(shop):
    with start_cluster(shop, place_orders(shop.configure()), [*"abc"]) as subject:
        yield subject.load()


@kind("ReadableQueryCube", family="query cube", marks=None)
def restricted_placed(shop):
    with start_cluster(shop, add_rule(place_orders(shop.configure(regions=WITH_SECRET))), [*"abc"]) as subject:
        yield subject.load().restrict()


def copy_orders(settings, nodes):
    return settings | {"distribution": {"placement": {"orders": {"nodes": [*nodes], "copies": "all"}}}}


@kind(marks=None)
def whole_copy(shop):
    with start_cluster(shop, copy_orders(shop.configure(), "abc"), [*"abc"]) as subject:
        yield subject.load()


@kind(marks=None)
def copy_of_another_node(shop):
    with start_cluster(shop, copy_orders(shop.configure(), "bc"), [*"abc"]) as subject:
        yield subject.load()


@kind(marks=None)
def restricted_copy_of_another_node(shop):
    with start_cluster(shop, add_rule(copy_orders(shop.configure(regions=WITH_SECRET), "bc")), [*"abc"]) as subject:
        yield subject.load().restrict()


@kind(marks=None)
def written_copy(shop):
    """The facts have no source. They are written to two nodes through a third one, which forwards the reads."""
    settings = copy_orders(shop.configure(), "bc")
    file = Path(settings["database"]["tables"]["orders"].pop("source")["parquet"])
    types = {
        name: kind for name, kind, *_ in duckdb.sql("DESCRIBE FROM read_parquet(?)", params=[str(file)]).fetchall()
    }
    settings["database"]["tables"]["orders"]["columns"] = types
    with start_cluster(shop, settings, [*"abc"]) as subject:
        sent = {"content": file.read_bytes(), "headers": {"Content-Type": "application/vnd.apache.parquet"}}
        subject.client.post("/cubes/sales/tables/orders/rows", **sent).raise_for_status()
        yield subject.load()


@kind(family="query cube", marks=None)
def fact_tables(shop):
    settings = shop.configure(cube="part") | {"distribution": {"query-cubes": {"sales": {"cubes": ["part", "goals"]}}}}
    goals = [{"id": at, "region": region, "amount": 100} for at, region in enumerate(REGIONS)]
    settings["database"]["tables"]["goals"] = shop.write_table("goals", goals)
    cube = {"dimensions": {"Region": ["region"]}, "measures": {"goal": {"sum": "amount"}}}
    settings["schemas"]["Goals"] = {"base": "goals", "cubes": {"goals": cube}}
    with start_cluster(shop, settings, ["a"]) as subject:
        yield replace(subject.load(), adapt=choose_orders)


def choose_orders(shape, request):
    """Let a drillthrough list only the orders, by a filter that keeps them all, on a level that the goals lack."""
    sizes = {"size": ["S", "M", "L", "XL", None]}
    return request | {"where": sizes | request.get("where", {})} if shape == "rows" else request


@dataclass(frozen=True)
class Engine:
    """A running engine with the empty database `matrix`."""

    settings: dict
    create: Callable[[str, str], object]  # makes a table from a file
    execute: Callable[[str], object]

    def take_tables(self, settings, refresh):
        """Move all tables of some settings into the engine."""
        for name, table in settings["database"]["tables"].items():
            self.create(f"matrix.{name}", table["source"]["parquet"])
            table["source"] = {"engine": f"warehouse/matrix.{name}"}
        settings["engines"] = {"warehouse": {**self.settings, "refresh": refresh}}


@contextmanager
def start_over_engine(shop, opening, *, has_rule=False):
    """Yield a cube over the engine that a context manager opens."""
    settings = shop.configure(regions=WITH_SECRET if has_rule else REGIONS, items="present", has_documents=False)
    with opening as engine:
        engine.take_tables(settings, "1h")
        with start_node(shop, add_rule(settings) if has_rule else settings, EnginesAutoConfiguration) as subject:
            subject.versions = dict.fromkeys((OLD, NEWEST), subject.read_versions())
            yield subject.restrict() if has_rule else subject


@contextmanager
def open_clickhouse():
    pytest.importorskip("chdb", reason="needs chdb: make peers")
    client = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers").get_client(
        dsn="chdb://memory"
    )

    def create(table, file):
        client.command(f"CREATE TABLE {table} ORDER BY tuple() AS SELECT * FROM file('{file}')")

    client.command("CREATE DATABASE matrix")
    try:
        yield Engine({"url": "chdb://memory"}, create, client.command)
    finally:
        client.command("DROP DATABASE matrix")
        client.close()


@kind("EngineReader", "ClickHouse", family="engine", marks=None)
def clickhouse(shop, *, has_rule=False):
    with start_over_engine(shop, open_clickhouse(), has_rule=has_rule) as subject:
        yield subject


@kind(family="engine", marks=None)
def restricted_clickhouse(shop):
    yield from clickhouse(shop, has_rule=True)


@contextmanager
def open_postgresql():
    with postgres() as server, create_foreign_database(server) as database:
        yield Engine({"url": database.address}, database.load, database.execute)


@kind("PostgreSQL", family="engine")
def postgresql(shop, *, has_rule=False):
    with start_over_engine(shop, open_postgresql(), has_rule=has_rule) as subject:
        yield subject


@kind(family="engine", marks=None)
def restricted_postgresql(shop):
    yield from postgresql(shop, has_rule=True)


@contextmanager
def open_spark(folder):
    if not spark_server.SPARK.exists():
        pytest.skip(spark_server.MISSING)
    with spark_server.start_spark(folder) as address, spark_server.open_session(address) as session:

        def execute(sql):
            session.sql(sql).collect()

        def create(table, file):
            execute(f"CREATE TABLE {table} USING parquet LOCATION '{file}'")

        execute("CREATE DATABASE matrix")
        yield Engine({"url": address, "password": spark_server.TOKEN}, create, execute)


@kind("Spark", family="engine", marks=None)
def spark(shop):
    with start_over_engine(shop, open_spark(shop.folder)) as subject:
        yield subject
