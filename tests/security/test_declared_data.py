"""Every route, SQL statement and MCP tool declares its data, and none of them gets a restricted user past a rule."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator, Mapping
from io import BytesIO
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import httpx
import psycopg
import pyarrow.parquet
import pytest
from websockets.sync.client import connect

from app_framework import Application
from app_framework.boot import ApplicationContext
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.boot.management.health_service import HealthService
from app_framework.mcp.tools import TOOL_DATA, TOOLS
from app_framework.security.access_rule import WEBSOCKET
from app_framework.security.data_use import DataUse
from app_framework.sql_endpoint.protocol.commands import _READERS, STATEMENT_DATA
from app_framework.sql_endpoint.protocol.session_commands import SESSION_COMMANDS
from app_framework.testing import Client, ContextRunner
from app_framework.testing.virtual_time import until
from app_framework.web import WebApp

pytestmark = pytest.mark.slow

FILES = {
    "orders.csv": "store,customer,revenue,cost,day\ns1,Albers Ltd,10,4,2024-01-17\ns2,Zwetschge,98765,777,2024-02-11\n",
    "stores.csv": "store,region,city\ns1,EU,Wien\ns2,US,Boston\n",
}
MODEL = """
server.port: 0
sql-endpoint.port: 0
management: {endpoints.web.exposure.include: "*", endpoint.health.show-details: always}
documents: {databases: {payroll: {}, open: {}}}
tables: {bonuses: {}, notes: {}}
feeds: {arrivals: {table: orders, directory: inbox}}
database:
  tables:
    orders: {source: {csv: orders.csv}}
    copied: {source: {csv: orders.csv}}
    stores: {source: {csv: stores.csv}, key: store}
    rates: {columns: {region: text, rate: bigint}, key: region}
    salaries: {source: {documents: payroll/Pays}, columns: {name: text, salary: bigint}}
    extras: {source: {table: bonuses}, columns: {key: text, amount: bigint}, key: key}
    weather: {columns: {town: text}}
  references: [orders.store -> stores.store, salaries.name -> extras.key]
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions:
          Place: [stores.region, stores.city]
          Customer: [customer]
          Segment: {levels: {segment: "case when customer = 'Zwetschge' then 'key account' else 'other' end"}}
          Day: {levels: {year: year(day), day: day}}
        measures:
          revenue: {sum: revenue}
          margin: {sum: revenue - cost}
          flagship: {filter: revenue, where: {city: Boston}}
          latest: {max: day}
          rate: {lookup: rates.rate, by: {region: region}}
  Staff:
    base: salaries
    cubes: {layoffs: {dimensions: {Person: [name]}, measures: {salary: {sum: salary}, bonus: {max: extras.amount}}}}
  Open:
    base: weather
    cubes: {weather: {dimensions: {Town: [town]}, measures: {days: {count: "*"}}}}
distribution:
  data-cubes: {sales: {application: shop, concealed-measures: [rate]}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [city]}}}}
security:
  tokens:
    ana: {token: ana-0123456789abcdef, roles: writer, groups: sales}
    ben: {token: ben-0123456789abcdef, roles: writer, groups: board}
    loader: {token: loader-0123456789abcdef, roles: writer, groups: loaders}
    root: {token: root-0123456789abcdef, roles: admin, groups: loaders}
  access-rules:
    - {path: /database/tables/stores/rows, groups: [loaders, board]}
    - {path: /databases/payroll/docs/pays/*, methods: [PUT], role: writer, groups: loaders}
    - {path: /actuator/aggregates/**, role: reader}
    - {path: /actuator/health/**, role: anyone}
    # A careless rule, which replaces all built-in roles.
    - {path: /**, role: reader, for: node, methods: [GET, POST, PUT, PATCH, DELETE, WEBSOCKET]}
  cube-rules:
    - {cube: layoffs, groups: board}
    - {cube: sales, groups: board}
    - {cube: sales, groups: sales, where: {region: EU}, hide: [margin, customer, Day.Day.day]}
    - {cube: world, groups: board}
    - {cube: world, groups: sales, where: {region: EU}, hide: [margin, customer, Day.Day.day]}
"""
ENDPOINTS: Mapping[str, DataUse] = {
    **dict.fromkeys(("info", "loggers", "mappings", "scheduledtasks", "startup"), DataUse.NOTHING),
    "health": DataUse.READS_NAMES,
    **dict.fromkeys(
        (
            *("aggregates", "beans", "conditions", "configprops", "cubes", "distribution", "documents", "env"),
            *("logs", "metrics", "prometheus", "sql", "tasks"),
        ),
        DataUse.READS_EVERYTHING,
    ),
}
"""The actuator endpoints of the framework by id, because their paths can be configured."""
HEALTH_COMPONENTS: Mapping[str, DataUse] = {
    **dict.fromkeys(
        (
            *("certificate", "cluster", "database", "diskSpace", "livenessState", "messaging", "nats"),
            *("nodeCertificate", "ping", "readinessState", "sqlEndpoint"),
        ),
        DataUse.NOTHING,
    ),
    "cubes": DataUse.READS_CUBES,
    # Their details have names, row counts, and errors that quote rows.
    **dict.fromkeys(
        ("backgroundTasks", "backup", "distribution", "documents", "feeds", "sqlTables"), DataUse.READS_EVERYTHING
    ),
}
"""The details of the framework's health components by name."""

SECRETS = (
    *("Boston", "Zwetschge", "98765", "98775", "Albers", "2024-01-17", "margin"),  # of the cube `sales`
    *("layoffs", "payroll", "bonuses", "salaries", "Quirin", "654321", "543210"),  # of the cube `layoffs`
)
QUERY = {"measures": ["revenue", "flagship"], "levels": ["city", "segment", "year"]}
BODIES: tuple[object, ...] = (
    QUERY,
    [{"cube": cube, **QUERY} for cube in ("sales", "layoffs", "layofs")],
    {},
    {"columns": ["customer"]},
    {"columns": ["day"]},
    {"measures": ["latest"]},
    {"measures": ["x"], "define": {"x": {"max": "customer"}}},
    {"measures": ["revenue"], "where": {"segment": "other", "year": 2024}},
    {"columns": ["revenue"], "group_by": ["city"]},
    {"measure": "revenue", "from": {"year": 2023}, "to": {"year": 2024}},
    {"sql": "SELECT * FROM sales"},
)
REFUSED = {use for use in DataUse if use not in (DataUse.NOTHING, DataUse.READS_CUBES, DataUse.READS_NAMES)}


def start(folder: Path, model: str) -> ContextRunner:
    for name, text in {**FILES, "application.yml": model}.items():
        (folder / name).write_text(text)
    (folder / "inbox").mkdir(exist_ok=True)
    return ContextRunner.of(Application("shop")).directory(folder)


def as_user(node: ApplicationContext, name: str) -> httpx.Client:
    headers = {"authorization": f"Bearer {name}-0123456789abcdef"}
    return httpx.Client(base_url=node.addresses["http"], headers=headers, timeout=60)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with start(tmp_path_factory.mktemp("shop"), MODEL).run() as context, as_user(context, "root") as root:
        document = {"name": "Quirin", "salary": 654321, "@metadata": {"@collection": "Pays"}}
        root.put("/databases/payroll/docs/pays/1", json=document).raise_for_status()
        root.put("/tables/bonuses/entries/Quirin", json={"value": {"amount": 543210}}).raise_for_status()
        yield context


def assert_no_secret(asked: object, answer: str) -> None:
    """Check a response. An error may repeat what the request contains."""
    found = [each for each in SECRETS if re.search(rf"(?<![\w.]){each}(?!\w)", answer)]  # not the digits of a time
    assert not [each for each in found if each not in str(asked)], (asked, answer)


def declared_routes(node: ApplicationContext) -> dict[tuple[str, str], DataUse]:
    return node[WebApp].settings.access_rules.protected.declarations.routes


def text_of(answer: httpx.Response) -> str:
    if answer.headers.get("content-type") != "application/zip":
        return answer.text
    files = ZipFile(BytesIO(answer.content))
    return f"{files.read('number.sql').decode()} {pyarrow.parquet.read_table(BytesIO(files.read('rows.parquet')))}"


def test_everything_has_a_declaration(node: ApplicationContext) -> None:
    """Declare a new route in its `Routes`, a statement in `STATEMENT_DATA`, and a tool in `TOOL_DATA`."""

    def plain(path: str) -> str:
        return re.sub(r"{[^}]*}", "{}", path)

    served = {
        (method, plain(route.pattern))
        for route in node[WebApp].mappings
        for method in route.methods or ("GET",)
        if method != "HEAD" and not route.pattern.startswith("/actuator/")
    }
    assert served == {(method, plain(path)) for method, path in declared_routes(node)}
    assert node[EndpointRegistry].endpoints.keys() <= ENDPOINTS.keys()
    with as_user(node, "root") as root:
        assert root.get("/actuator/health").json()["components"].keys() <= HEALTH_COMPONENTS.keys()
    health = node[HealthService]
    revealing = {name for name in health.names if HEALTH_COMPONENTS.get(name) is DataUse.READS_EVERYTHING}
    assert revealing - {"backgroundTasks"} == health.revealing
    assert {*SESSION_COMMANDS, *_READERS} <= STATEMENT_DATA.keys()
    assert {tool["name"] for tool in TOOLS} == TOOL_DATA.keys()


def test_no_route_gets_a_restricted_user_past_a_rule(node: ApplicationContext) -> None:
    closed = node[EndpointRegistry].endpoints.keys() - {"aggregates"}  # which an access rule opens
    endpoints = {("GET", f"/actuator/{name}"): ENDPOINTS[name] for name in closed}
    answered = set()
    with as_user(node, "ana") as ana:
        for (method, template), use in {**declared_routes(node), **endpoints}.items():
            if method == WEBSOCKET or template in ("/logout", "/api/cluster/stop"):
                continue
            for path in paths_of(template, use):
                asks: list[dict[str, Any]] = [{"params": each} for each in ({}, {"format": "json"}, {"level": "city"})]
                if method != "GET":
                    asks = [{"json": body} for body in (BODIES if use is DataUse.READS_CUBES else [{}])]
                for asked in asks[:1] if use in REFUSED or "layof" in path else asks:
                    answer = ana.request(method, path, **asked)
                    assert answer.status_code != 500 or use is DataUse.NOTHING, (method, path, asked)
                    refusal = 404 if "layof" in path and use is DataUse.CHANGES_TABLE else 403
                    assert answer.status_code == refusal or use not in REFUSED, (method, path, answer.text)
                    if "layof" in path:
                        assert not answer.is_success, (method, path)
                    assert_no_secret((method, path, asked), text_of(answer))
                    answered |= {path} if answer.is_success else set()
    for cube in ("sales", "world"):
        steps = ("query", "members", "drillthrough", "prove", "explain", "explain-change")
        assert {f"/cubes/{cube}/{step}" for step in steps} <= answered


def paths_of(template: str, use: DataUse) -> Iterator[str]:
    """Yield the paths of a route for all protected data."""
    names = ["x"]
    if "{cube}" in template:
        names = ["sales", "world", "layoffs", "layofs"]
    elif "{database}" in template:
        names = ["payroll", "Studio"]
    elif "{table}" in template:
        names = ["orders", "copied", "stores", "rates", "extras"] if use is DataUse.CHANGES_TABLE else ["bonuses"]
    for name in names:
        yield re.sub(r"{[^}]*}", "1", re.sub(r"{(cube|database|table)}", name, template))


@pytest.mark.parametrize("cube", ["sales", "world"])
def test_no_stream_does(node: ApplicationContext, cube: str) -> None:
    (template,) = (path for method, path in declared_routes(node) if method == WEBSOCKET)
    url = node.addresses["http"].replace("http", "ws") + template.format(cube=cube)
    with connect(url, additional_headers={"authorization": "Bearer ana-0123456789abcdef"}) as socket:
        socket.send(json.dumps({"type": "register", "id": "a", "query": QUERY}))
        view = str(socket.recv(timeout=60))
    assert "Wien" in view
    assert_no_secret(QUERY, view)


SELECT = "SELECT city, segment, MEASURE(revenue), MEASURE(flagship) FROM sales GROUP BY 1, 2"
READING = {
    "SELECT": SELECT,
    "WITH": f"WITH a AS ({SELECT}) SELECT * FROM a",
    "VALUES": "VALUES ((SELECT min(city) FROM sales))",
    "TABLE": "TABLE sales",
    "(": f"({SELECT})",
    "EXPLAIN": f"EXPLAIN ANALYZE {SELECT}",
    "COPY": f"COPY ({SELECT}) TO STDOUT",
    "PREPARE": f"PREPARE p AS {SELECT}",
    "EXECUTE": "EXECUTE p",
    "DECLARE": f"DECLARE c CURSOR WITH HOLD FOR {SELECT}",
    "MOVE": "MOVE 0 FROM c",
    "FETCH": "FETCH ALL FROM c",
}
PRYING = (
    *(f"SELECT * FROM {table}" for table in ("layoffs", "layofs", "orders", "salaries", "'orders.csv'", "pg_class")),
    *(f"SELECT * FROM {table}" for table in ("information_schema.columns", "pg_description", "duckdb_tables()")),
    *(f"SELECT {column} FROM sales" for column in ("customer", "custmer", "margn", "day")),
    "SHOW ALL",
)


def test_no_statement_does(node: ApplicationContext) -> None:
    assert READING.keys() == {word for word, use in STATEMENT_DATA.items() if use is DataUse.READS_CUBES}
    address, answers = node.addresses["postgresql"], {}
    with psycopg.connect(address, user="ana", password="ana-0123456789abcdef", autocommit=True) as connection:
        for word, statement in READING.items():
            answers[word] = run(connection, statement)
            assert_no_secret(statement, answers[word])
        for statement in (*PRYING, *(word for word, use in STATEMENT_DATA.items() if use is DataUse.NOTHING)):
            assert_no_secret(statement, run(connection, statement))
            run(connection, "ROLLBACK")
        for word in (word for word, use in STATEMENT_DATA.items() if use.changes):
            assert "Cubes are only read here" in run(connection, f"{word} orders")
    assert all("Wien" in answers[word] for word in ("SELECT", "WITH", "VALUES", "(", "COPY", "EXECUTE", "FETCH")), (
        answers
    )


def run(connection: psycopg.Connection[Any], statement: str) -> str:
    """Return the rows of a statement, or its error."""
    try:
        with connection.cursor() as cursor:
            if statement.startswith("COPY"):
                with cursor.copy(statement.encode()) as copy:
                    return b"".join(copy).decode()
            cursor.execute(statement.encode())
            return str((cursor.description, cursor.fetchall())) if cursor.description else ""
    except psycopg.Error as error:
        return str(error)


def test_no_tool_does(node: ApplicationContext) -> None:
    periods = {"from": {"year": {"to": 2023}}, "to": {"year": 2024}}
    values = {"level": "city", "text": "Bostn", "measure": "revenue", **periods}
    with as_user(node, "ana") as ana:
        for tool in TOOLS:
            for cube in ("sales", "world", "layoffs", "layofs"):
                known = {"cube": cube, **QUERY, **values, "levels": ["city"]}
                arguments = {name: known[name] for name in tool["inputSchema"]["properties"] if name in known}
                call = {"name": tool["name"], "arguments": arguments}
                answer = ana.post("/mcp", json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call})
                assert answer.json()["result"]["isError"] == ("layof" in str(arguments)), answer.text
                assert_no_secret(arguments, answer.text)


@pytest.mark.parametrize(
    "path",
    [
        *("/databases/payrol", "/databases/payrol/docs/1", "/studio/databases/payrol", "/tables/bonusses/entries"),
        *("/actuator/aggregates", "/actuator/aggregates/layofs", "/actuator/aggregates/sales"),
        *("/actuator/health/cubes", "/actuator/health/distribution"),
    ],
)
def test_near_matches_and_parts_of_reports_name_nothing_hidden(node: ApplicationContext, path: str) -> None:
    with as_user(node, "ana") as ana:
        assert_no_secret(path, ana.get(path).text)
        assert_no_secret("", ana.post("/database/tables/salarys/rows", json=[]).text)


def test_health_has_the_cubes_of_the_user(node: ApplicationContext) -> None:
    def read(client: httpx.Client) -> tuple[list[str], bool]:
        with client:
            components = client.get("/actuator/health").json()["components"]
        return components["cubes"]["details"]["cubes"], "details" in components["feeds"]

    assert read(httpx.Client(base_url=node.addresses["http"])) == ([], False)
    assert read(as_user(node, "ana")) == (["sales", "weather", "world"], False)
    assert read(as_user(node, "ben")) == (["layoffs", "sales", "weather", "world"], True)


def test_other_data_and_other_users_are_not_affected(node: ApplicationContext) -> None:
    store = [{"store": "s3", "region": "EU", "city": "Oslo"}]
    with as_user(node, "ana") as ana, as_user(node, "ben") as ben, as_user(node, "loader") as loader:
        ana.post("/database/tables/weather/rows", json=[{"town": "Oslo"}]).raise_for_status()
        ana.put("/databases/open/docs/a", json={"a": 1}).raise_for_status()
        ana.put("/tables/notes/entries/a", json={"value": 1}).raise_for_status()
        assert [each["name"] for each in ana.get("/databases").json()] == ["open"]
        ben.post("/database/branches", json={"name": "plan"}).raise_for_status()
        ben.post("/database/tables/stores/rows?branch=plan", json=store).raise_for_status()
        assert ana.post("/cubes/sales/query", json={"measures": ["revenue"], "branch": "plan"}).json()["rows"] == [[10]]
        ben.delete("/database/branches/plan").raise_for_status()
        # Access rules that name the data open it.
        loader.post("/database/tables/stores/rows", json=store).raise_for_status()
        loader.put("/databases/payroll/docs/pays/2", json={"name": "new"}).raise_for_status()
        assert loader.post("/database/tables/stores/delete", json={"where": {"store": "s3"}}).status_code == 403
        assert loader.get("/databases/payroll/docs/pays/2").status_code == 403


def test_writes_are_audited(node: ApplicationContext, caplog: pytest.LogCaptureFixture) -> None:
    """With their number of rows, and without values. Queries by POST are not writes."""

    def lines() -> list[str]:
        start = "write user=ben from=127.0.0.1 method="
        return [line.removeprefix(start) for line in caplog.messages if line.startswith(start)]

    with caplog.at_level("INFO", "app_framework.audit"), as_user(node, "ben") as ben:
        ben.post("/databases/open/query", json={}).raise_for_status()
        ben.post("/database/branches", json={"name": "my-plan"}).raise_for_status()
        deleted = ben.post("/database/tables/orders/delete?branch=my-plan", json={"where": {"customer": "Zwetschge"}})
        ben.delete("/database/branches/my-plan").raise_for_status()
        ben.put("/databases/open/docs/b", json={"name": "Quirin"}).raise_for_status()
        ben.post("/database/tables/weather/rows", json=[{"wrong": 1}])
        asyncio.run(until(lambda: len(lines()) == 5))  # a line is written when its response has been sent
    facts = f"branch=my-plan rows=1 version={deleted.json()['version']}"
    assert lines() == [
        "POST path=/database/branches status=200 branch=my-plan",
        f"POST path=/database/tables/orders/delete status=200 {facts}",
        "DELETE path=/database/branches/my-plan status=200",
        "PUT path=/databases/open/docs/b status=201",
        "POST path=/database/tables/weather/rows status=400",
    ]


def test_the_audit_of_writes_can_be_turned_off(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    model = """
management.audit.writes: none
server.enabled: false
database.tables.notes.columns: {text: text}
security.tokens.ben: {token: ben-0123456789abcdef, roles: writer}
"""
    with start(tmp_path, model).run() as context, Client(context, token="ben-0123456789abcdef") as ben:
        with caplog.at_level("INFO", "app_framework.audit"):
            ben.post("/database/tables/notes/rows", json=[{"text": "a"}]).raise_for_status()
        assert not [line for line in caplog.messages if line.startswith("write ")]


def test_a_proof_has_the_members_of_levels_over_hidden_columns(node: ApplicationContext) -> None:
    with as_user(node, "ana") as ana:
        proof = ana.post("/cubes/sales/prove", json={"measures": ["revenue"], "where": {"segment": "other"}})
    rows = pyarrow.parquet.read_table(BytesIO(ZipFile(BytesIO(proof.content)).read("rows.parquet")))
    assert rows.to_pylist() == [{"Segment.Segment.segment": "other", "revenue": 10}]


@pytest.mark.parametrize(
    ("base", "measure", "reached"),
    [
        ("orders", "{count: '*'}", "the table 'orders'"),
        ("stores", "{count: '*'}", "the table 'stores'"),
        ("copied", "{count: '*'}", "a table with the same source as the table 'orders'"),
        ("visits", "{lookup: orders.revenue, by: {store: store}}", "the table 'orders'"),
        ("visits", "{count: '*'}", None),  # it only shares the stores
    ],
)
def test_other_cubes_over_the_same_rows_need_rules(tmp_path: Path, base: str, measure: str, reached: str) -> None:
    model = f"""
server.enabled: false
database:
  tables:
    orders: {{source: {{csv: orders.csv}}}}
    copied: {{source: {{csv: [orders.csv]}}}}
    stores: {{source: {{csv: stores.csv}}, key: store}}
    visits: {{columns: {{store: text}}}}
  references: [orders.store -> stores.store, visits.store -> stores.store]
schemas:
  Shop: {{base: orders, cubes: {{sales: {{dimensions: {{Place: [stores.city]}}, measures: {{n: {{count: "*"}}}}}}}}}}
  Other: {{base: {base}, cubes: {{other: {{dimensions: {{Store: [store]}}, measures: {{m: {measure}}}}}}}}}
security:
  tokens: {{ana: {{token: ana-0123456789abcdef, roles: reader}}}}
  cube-rules: [{{cube: sales, groups: board}}]
"""
    if reached is None:
        with start(tmp_path, model).run():
            return
    assert f"cube 'other' has no rules, but it reaches {reached}," in start(tmp_path, model).fails().description


def test_a_cube_without_rules_is_named_once_beside_several_with_rules(tmp_path: Path) -> None:
    cube = '{dimensions: {Store: [store]}, measures: {n: {count: "*"}}}'
    model = f"""
server.enabled: false
database.tables.visits: {{columns: {{store: text}}}}
schemas: {{Shop: {{base: visits, cubes: {{a: {cube}, b: {cube}, open: {cube}}}}}}}
security:
  tokens: {{ana: {{token: ana-0123456789abcdef, roles: reader}}}}
  cube-rules: [{{cube: a, groups: board}}, {{cube: b, groups: board}}]
"""
    assert start(tmp_path, model).fails().description.count("cube 'open' has no rules") == 1
