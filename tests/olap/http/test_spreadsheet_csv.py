"""The API has CSV in which no text runs as a formula of a spreadsheet."""

from __future__ import annotations

import csv
from collections.abc import Iterator

import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

NAMES = ["\tTab", "+1", "-2+3", "=HYPERLINK(1)", "@SUM(1)", "a=1"]
DEFUSED = ["'\tTab", "'+1", "'-2+3", "'=HYPERLINK(1)", "'@SUM(1)", "a=1"]
MODEL = {
    "database.tables.sales.columns": {"name": "text", "amount": "bigint"},
    "schemas.Shop": {
        "base": "sales",
        "cubes": {"sales": {"dimensions": {"Name": ["name"]}, "measures": {"total": {"sum": "amount"}}}},
    },
    "server.enabled": False,
}


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SqlEndpointAutoConfiguration]
    with ContextRunner(auto).properties(MODEL).run() as context, Client(context) as client:
        client.post("/database/tables/sales/rows", json=[{"name": name, "amount": -5} for name in NAMES])
        yield client


def columns_of(text: str) -> tuple[list[str], set[str]]:
    _, *rows = csv.reader(text.splitlines())
    return sorted(row[0] for row in rows), {row[1] for row in rows}


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/cubes/sales/query", {"measures": ["total"], "levels": ["name"]}),
        ("/cubes/sales/drillthrough", {}),
        ("/sql", {"sql": "SELECT name, MEASURE(total) FROM sales GROUP BY name"}),
    ],
)
def test_text_is_defused_on_request_and_numbers_stay(client: Client, path: str, body: object) -> None:
    """The cache keeps both forms apart."""
    for accept, names in [("text/csv", NAMES), ("text/csv; formulas=text", DEFUSED), ("text/*", NAMES)]:
        answer = client.post(path, json=body, headers={"accept": accept})
        assert answer.headers["content-type"].startswith("text/csv")
        assert columns_of(answer.text) == (names, {"-5"})


@pytest.mark.parametrize("rows_each", [2, 1_000])
def test_an_address_asks_for_it_by_its_format(client: Client, rows_each: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also for a response that is sent in pieces."""
    monkeypatch.setattr("app_framework.olap.http.routes.rows_at_once", lambda columns: rows_each)
    answer = client.get(f"/cubes/sales/query?measures=total&levels=name&limit={rows_each + 9}&format=spreadsheet-csv")
    assert columns_of(answer.text) == (DEFUSED, {"-5"})
    assert answer.headers["x-cube"] == "sales"
