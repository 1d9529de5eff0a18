"""A node listens for SQL clients if it is configured to, with its own users, rules and certificate."""

from __future__ import annotations

import logging
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import psycopg
import pytest
from sqlalchemy import URL, MetaData, Table, create_engine, func, inspect, select

from app_framework.boot import ApplicationContext
from tests.certificates import Certificates
from tests.sql_endpoint.protocol.secured_node import MODEL, runner

USERS = """
security:
  users:
    ana: {password: open sesame, roles: reader, groups: [eu]}
    bob: {password: sesame open, roles: admin, groups: [all]}
  tokens:
    report: {token: a-token-of-a-report-0123456789, roles: reader, groups: [all]}
  cube-rules:
    - {cube: secrets, groups: "*"}
    - {cube: sales, groups: [all]}
    - {cube: sales, groups: [eu], where: {region: EU}, hide: [customers]}
  access-rules:
    - {path: /cubes/secrets/**, role: admin}
"""
SHOWN = {"management.endpoints.web.exposure.include": "*", "management.endpoint.health.show-details": "always"}
REVENUE = "SELECT MEASURE(revenue) FROM sales"


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("secured")
    with runner(folder, MODEL + USERS, **{"sql-endpoint.port": 0}).run() as context:
        yield context


def connect(node: ApplicationContext, user: str, password: str = "-") -> psycopg.Connection[tuple[Any, ...]]:
    return psycopg.connect(node.addresses["postgresql"], user=user, password=password, dbname="shop")


@pytest.mark.slow
def test_a_node_listens_if_the_section_says_so(tmp_path: Path) -> None:
    for properties, listens in (({}, False), ({"port": 0}, True), ({"port": 0, "enabled": False}, False)):
        named = {f"sql-endpoint.{name}": value for name, value in properties.items()}
        with runner(tmp_path, MODEL, **named, **SHOWN).run() as context:
            assert ("postgresql" in context.addresses) == listens
            health = httpx.get(f"{context.addresses['http']}/actuator/health").json()["components"]
            assert ("sqlEndpoint" in health) == listens


@pytest.mark.slow
def test_without_users_everybody_on_this_machine_reads(tmp_path: Path) -> None:
    settings = {"sql-endpoint.port": 0, "sql-endpoint.address": "0.0.0.0", **SHOWN}
    with runner(tmp_path, MODEL, **settings).run() as context:
        assert context.addresses["postgresql"].startswith("postgresql://127.0.0.1:")
        with connect(context, "anybody") as connection:
            connection.autocommit = True
            assert connection.execute(REVENUE).fetchone() == (7,)
            assert connection.execute("SELECT current_user, current_database()").fetchone() == ("anybody", "shop")
            metrics = httpx.get(f"{context.addresses['http']}/actuator/prometheus").text
            assert re.search(r"^sql_connections 1", metrics, re.MULTILINE)
            assert re.search(r'^sql_statements_seconds_count\{outcome="SUCCESS"\} 2', metrics, re.MULTILINE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("user", "password", "revenue", "tables"),
    [
        ("ana", "open sesame", 3, ["sales"]),
        ("bob", "sesame open", 7, ["sales", "secrets"]),
        ("any name", "a-token-of-a-report-0123456789", 7, ["sales"]),
    ],
)
def test_a_user_reads_what_the_rules_allow(
    secured: ApplicationContext, user: str, password: str, revenue: int, tables: list[str]
) -> None:
    """As over HTTP. A token is the password of any name."""
    with connect(secured, user, password) as connection:
        assert connection.execute(REVENUE).fetchone() == (revenue,)
        found = connection.execute("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'")
        assert sorted(name for (name,) in found) == tables


@pytest.mark.slow
def test_a_prepared_statement_follows_the_settings(secured: ApplicationContext) -> None:
    with connect(secured, "ana", "open sesame") as connection:
        for name in ("report", "dashboard"):
            connection.execute(f"SET application_name = {name}")
            found = connection.execute("SELECT current_setting('application_name')", prepare=True)
            assert found.fetchone() == (name,)


def test_hidden_cubes_and_measures_do_not_exist(secured: ApplicationContext) -> None:
    with connect(secured, "ana", "open sesame") as connection:
        connection.autocommit = True
        with pytest.raises(psycopg.errors.UndefinedColumn):
            connection.execute("SELECT MEASURE(customers) FROM sales")
        with pytest.raises(psycopg.errors.UndefinedTable):
            connection.execute("SELECT * FROM secrets")


@pytest.mark.slow
def test_sqlalchemy_finds_cubes_and_queries_them(secured: ApplicationContext) -> None:
    port = int(secured.addresses["postgresql"].rpartition(":")[2])
    url = URL.create("postgresql+psycopg", "bob", "sesame open", "127.0.0.1", port, "shop")
    engine = create_engine(url)
    assert sorted(inspect(engine).get_table_names()) == ["sales", "secrets"]
    sales = Table("sales", MetaData(), autoload_with=engine)
    assert {column.name: str(column.type) for column in sales.c} == {
        "region": "TEXT",
        "revenue": "BIGINT",
        "customers": "BIGINT",
    }
    query = select(sales.c.region, func.measure(sales.c.customers)).where(sales.c.region == "EU").group_by("region")
    with engine.connect() as connection:
        assert connection.execute(query).all() == [("EU", 2)]
    engine.dispose()


@pytest.mark.slow
def test_logins_and_reads_are_in_the_audit_log(secured: ApplicationContext, caplog: pytest.LogCaptureFixture) -> None:
    """Names of users that do not exist are left out, because they may be passwords."""
    with caplog.at_level(logging.INFO, "app_framework.audit"):
        for user, password in (("ana", "wrong"), ("open sesame", "ana")):
            with pytest.raises(psycopg.OperationalError, match="Wrong name or password"):
                connect(secured, user, password)
        with connect(secured, "ana", "open sesame") as connection:
            connection.execute(REVENUE)
    assert [record.getMessage() for record in caplog.records] == [
        "refused login user=ana from=127.0.0.1 by=sql",
        "refused login user=- from=127.0.0.1 by=sql",
        "login user=ana from=127.0.0.1 by=sql",
        "read user=ana from=127.0.0.1 method=SQL path=- cube=sales levels=- measures=revenue filters=- rows=1",
    ]


@pytest.mark.slow
def test_the_certificate_is_that_of_the_http_server(tmp_path: Path) -> None:
    made = Certificates.made(tmp_path)
    with runner(tmp_path, MODEL, **made.settings, **{"sql-endpoint.port": 0}).run() as context:
        options = f"?sslmode=verify-full&sslrootcert={made.authority}"
        with psycopg.connect(f"{context.addresses['postgresql']}/shop{options}", user="ana") as connection:
            assert connection.pgconn.ssl_in_use
            assert connection.execute(REVENUE).fetchone() == (7,)


@pytest.mark.slow
def test_a_taken_port_and_a_wrong_certificate_are_explained(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        failure = runner(tmp_path, MODEL, **{"sql-endpoint.port": port}).fails()
    assert f"The SQL endpoint could not listen on 127.0.0.1, port {port} (sql-endpoint.port," in failure.description
    assert "--sql-endpoint.port=0" in failure.action
    settings = {"sql-endpoint.port": 0, "sql-endpoint.ssl.certificate": str(tmp_path / "none.crt")}
    failure = runner(tmp_path, MODEL, **settings).fails()
    assert failure.description.startswith("sql-endpoint.ssl.certificate (")
