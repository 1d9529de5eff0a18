"""A command that fails to call a node gives advice that solves its problem."""

import sqlite3
from contextlib import closing

import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.certificates import Certificates

pytestmark = pytest.mark.slow

MODEL = """
server: {port: 0}
database: {tables: {sales: {columns: {id: bigint}}}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Sale: [id]}, measures: {n: {count: "*"}}}}}}
"""
QUERY = ("query", "sales", "--measure", "n", "--url")


def make_runner(*more):
    return ContextRunner([WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, *more]).yaml(MODEL)


def read_text(result):
    return " ".join(result.output.split())


@pytest.mark.parametrize(("named", "other"), [("DNS:localhost", "127.0.0.1"), ("IP:127.0.0.1", "localhost")])
def test_an_unknown_authority_and_a_wrong_host_have_their_own_advice(af, tmp_path, named, other):
    certificates = Certificates.made(tmp_path)
    certificates.sign("node", named)
    with make_runner().properties(certificates.settings).run() as node:
        port = node.addresses["http"].rpartition(":")[2]
        right = f"https://{named.partition(':')[2]}:{port}"
        trusted = ("--ca", str(certificates.authority))
        assert "--ca FILE" in read_text(af(*QUERY, right))
        assert "that the node's certificate names" in read_text(af(*QUERY, f"https://{other}:{port}", *trusted))
        assert af(*QUERY, right, *trusted).exit_code == 0


def test_https_to_a_node_without_a_certificate_names_the_other_scheme(af):
    with make_runner().run() as node:
        assert "write http:// before its name" in read_text(af(*QUERY, node.addresses["http"].replace("http", "https")))


def test_a_failure_that_lasts_is_no_reason_to_wait(af, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as source:
        source.executescript("CREATE TABLE sales (id bigint); INSERT INTO sales VALUES (1), (1)")
    settings = {
        "sql.url": f"sqlite:///{tmp_path / 'shop.db'}",
        "database.tables.sales.key": "id",
        "database.tables.sales.source.sql": "SELECT id FROM sales",
    }
    with make_runner(SqlAutoConfiguration).properties(settings).run() as node:
        text = read_text(af(*QUERY, node.addresses["http"], "--fresh"))
    assert "is null or not unique" in text
    assert "Action: Fix the problem" in text


@pytest.mark.parametrize("command", [QUERY, ("messages", "list", "--url")])
@pytest.mark.parametrize(("settings", "path"), [({}, "/api/"), ({}, "/studio/"), ({"management.server.port": 0}, "")])
def test_a_wrong_path_or_port_in_the_address_is_named_as_the_cause(af, command, settings, path):
    with make_runner().properties(settings).run() as node:
        assert "Action: Check --url (AF_URL)" in read_text(af(*command, node.addresses["http"] + path))
