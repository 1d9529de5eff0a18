"""The log of a written table has all its rows, so no endpoint and no component may reach it."""

import re

import httpx
import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.client import ProblemError, Tables
from app_framework.errors import UserError
from app_framework.messaging import Messenger, RemoteError
from app_framework.tables import KeyedTables
from tests.distribution.log.planning import configure, prepare_node, read_total, write

pytestmark = pytest.mark.slow
LOG = "_rows--all"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    runner = prepare_node(tmp_path_factory.mktemp("node"), configure("a", ["plans"]))
    own = {"server.enabled": True, "management.endpoints.web.exposure.include": "*"}
    with runner.properties(own).run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as http:
        write(http, [{"id": 1, "amount": 1}])
        assert LOG in context[KeyedTables].records
        yield context, http
        write(http, [{"id": 2, "amount": 20}])
        assert read_total(http) == 21


def test_every_route_of_keyed_tables_treats_it_as_unknown(node):
    _, http = node
    bodies = {
        "cas": {"key": "head", "expected": 1, "value": 2},
        "operations": {"operations": [{"do": "get", "key": "head"}]},
        "restore": {"from": "a"},
        "ReadStream": {"name": "head"},
        "head": {"value": 1},
    }
    routes = [
        (method, re.sub("{key.*}", "head", path).replace("{stream}", "ReadStream"))
        for path, methods in http.get("/openapi.json").json()["paths"].items()
        for method in methods
        if path.startswith("/tables/{table}")
    ]
    assert len(routes) >= 14
    routes += [("delete", "/tables/{table}?confirm={table}"), ("get", "/tables/{table}/entries/head?consistency=stale")]
    for method, path in routes:
        body = bodies.get(path.rpartition("/")[2]) if method in ("post", "put") else None
        hidden, unknown = (http.request(method, path.format(table=name), json=body) for name in (LOG, "_rows-other"))
        assert (hidden.status_code, hidden.json()["code"]) == (404, "UNKNOWN_TABLE"), (method, path, hidden.text)
        assert hidden.json()["detail"] == unknown.json()["detail"].replace("other", "-all")
    assert http.post("/tables", json={"name": "_rows-other"}).is_client_error
    for path in (
        "/tables",
        "/tables/rows--al",
        "/studio/tables?format=json",
        "/actuator/documents",
        "/actuator/health",
    ):
        assert LOG not in http.get(path).text


def test_a_keyed_table_of_the_application_is_never_taken_for_it(node):
    _, http = node
    http.post("/tables", json={"name": "rows-plans", "partitions": 1}).raise_for_status()
    assert http.get("/tables/rows-plans/entries/head").json()["code"] == "NOT_FOUND"
    http.delete("/tables/rows-plans?confirm=rows-plans").raise_for_status()


def test_components_and_messages_do_not_reach_it(node):
    context, _ = node
    tables = context[KeyedTables]
    (stored_name,) = (each.name for each in tables.records.values() if each.name == LOG)

    async def read_first(changes):
        return await anext(changes)

    for work in (
        lambda: tables.get(stored_name, "head"),
        lambda: tables.execute(LOG, [{"do": "remove", "key": "head"}]),
        lambda: tables.read_copy(LOG, "head"),
        lambda: tables.keys(LOG),
        lambda: tables.delete(LOG),
        lambda: read_first(tables.changes(LOG, {})),
        lambda: read_first(tables.read_all(LOG, {})),
    ):
        with pytest.raises(UserError, match="no table"):
            context.call(work())
    with pytest.raises(ProblemError, match="no table"):
        context[Tables][LOG].get("head")
    with pytest.raises(RemoteError, match="no table"):
        context.call(context[Messenger].request(f"tables.{LOG}.ReadStream", b'{"name": "head"}', timeout_s=30))


def test_its_backup_cannot_become_an_ordinary_table(node, tmp_path):
    _, http = node
    url = ["--url", str(http.base_url)]
    assert CliRunner().invoke(program, ["backup", "--to", str(tmp_path), *url]).exit_code == 0
    assert CliRunner().invoke(program, ["backup", "check", str(tmp_path)]).exit_code == 0
    renamed = CliRunner().invoke(program, ["restore", str(tmp_path), "--database", LOG, "--as", "open", *url])
    assert (renamed.exit_code, "keeps its name" in renamed.output) == (1, True), renamed.output
    assert http.get("/tables/open").status_code == 404


def test_no_table_can_follow_it(tmp_path):
    settings = configure("a", ["plans"])
    settings["database"]["tables"]["leak"] = {"source": {"table": LOG}, "columns": {"key": "text", "value": "text"}}
    assert "cannot be followed" in prepare_node(tmp_path, settings).fails().to_text()
