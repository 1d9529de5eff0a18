"""`GET /cubes/{cube}/query`: an address gets the response of the same query in a body."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

MODEL = """
database: {tables: {flights: {source: {csv: flights.csv}, columns: {code: string}}}}
schemas:
  Air:
    base: flights
    cubes:
      flights:
        dimensions: {Time: [month, day], Place: [origin, code], Kind: [late]}
        measures: {flights: {count: "*"}, miles: {sum: miles}}
"""
ROWS = """month,day,origin,code,late,miles
7,2013-07-01,JFK,7,true,10
7,2013-07-02,"Paris, Orly",8,false,20
8,2013-08-01,JFK,7,false,40
9,2013-09-01,,9,true,80
"""


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    folder: Path = tmp_path_factory.mktemp("air")
    (folder / "flights.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with (
        ContextRunner(auto).directory(folder).properties({"server.enabled": False}).run() as context,
        Client(context) as client,
    ):
        yield client


def posted(client: Client, query: dict[str, Any]) -> object:
    answer = client.post("/cubes/flights/query", json=query)
    assert answer.status_code == 200, answer.text
    return answer.json()["rows"]


@pytest.mark.parametrize(
    ("address", "query"),
    [
        ("measures=flights,miles", {"measures": ["flights", "miles"]}),
        (
            "measures=flights&levels=origin,month&where.month=7&totals=grand",
            {"measures": ["flights"], "levels": ["origin", "month"], "where": {"month": 7}, "totals": "grand"},
        ),
        (
            "measures=miles&levels=Time.Time.month&where.Time.Time.month=7&where.Time.Time.month=8&order=-miles&limit=1",
            {
                "measures": ["miles"],
                "levels": ["month"],
                "where": {"month": [7, 8]},
                "order": [{"by": "miles", "descending": True}],
                "limit": 1,
            },
        ),
        ("measures=miles&where.origin=Paris,+Orly", {"measures": ["miles"], "where": {"origin": "Paris, Orly"}}),
        ("measures=miles&where.origin=", {"measures": ["miles"], "where": {"origin": None}}),
        ("measures=miles&where.code=7", {"measures": ["miles"], "where": {"code": "7"}}),
        ("measures=miles&where.late=true", {"measures": ["miles"], "where": {"late": True}}),
        ("measures=miles&where.day=2013-07-02", {"measures": ["miles"], "where": {"day": "2013-07-02"}}),
        ("measures=miles&where.month.above=7", {"measures": ["miles"], "where": {"month": {"above": 7}}}),
        (
            "measures=miles&where.day.from=2013-07-02&where.day.below=2013-09-01",
            {"measures": ["miles"], "where": {"day": {"from": "2013-07-02", "below": "2013-09-01"}}},
        ),
        (
            "measures=miles&levels=month&having.flights.from=2&having.miles=30",
            {"measures": ["miles"], "levels": ["month"], "having": {"flights": {"from": 2}, "miles": 30}},
        ),
        (
            'measures=part&levels=month&define={"part":{"share":"miles"}}&any=[{"month":7},{"origin":null}]',
            {
                "measures": ["part"],
                "levels": ["month"],
                "define": {"part": {"share": "miles"}},
                "any": [{"month": 7}, {"origin": None}],
            },
        ),
        (
            'measures=miles&where={"day":{"from":"2013-07-02"}}&where.month=8',
            {"measures": ["miles"], "where": {"month": 8}},
        ),
    ],
)
def test_an_address_gets_the_response_of_a_body(client: Client, address: str, query: dict[str, Any]) -> None:
    answer = client.get(f"/cubes/flights/query?{address}")
    assert answer.status_code == 200, answer.text
    assert answer.json()["rows"] == posted(client, query) != [[None]]


def test_measures_of_a_query_have_fractions_as_in_a_model(client: Client) -> None:
    define = {
        "most": {"quantile": "miles", "q": 0.75},
        "weighted": {"sum_product": ["miles", 1.5]},
        "half": {"formula": 0.5},
    }
    query, found = {"measures": [*define], "define": define}, [[50.0, 225.0, 0.5]]
    assert posted(client, query) == found
    address = f"/cubes/flights/query?measures=most,weighted,half&define={json.dumps(define)}"
    assert client.get(address).json()["rows"] == found
    assert client.post("/cubes/query", json=[{"cube": "flights", **query}]).json()[0]["rows"] == found


def test_format_chooses_the_media_type(client: Client) -> None:
    answer = client.get("/cubes/flights/query?measures=miles&levels=month&format=csv")
    assert (answer.headers["content-type"].split(";")[0], answer.text.splitlines()[1:]) == (
        "text/csv",
        ["7,30,0", "8,40,0", "9,80,0"],
    )
    address = "/cubes/flights/query?measures=miles"
    assert client.get(f"{address}&format=arrow").headers["content-type"] == "application/vnd.apache.arrow.stream"
    assert client.get(address, headers={"Accept": "text/csv"}).headers["content-type"].startswith("text/csv")
    again = client.get(address, headers={"If-None-Match": client.get(address).headers["etag"]})
    assert again.status_code == 304


@pytest.mark.parametrize(
    ("address", "field", "words"),
    [
        ("levels=month", "measures", "`measures` is required"),
        ("measures=flights&mesures=miles", "mesures", "no field"),
        ("measures=flights&measures=miles", "measures", "twice"),
        ("measures=flights&where=month", "where", "not JSON"),
        ('measures=flights&where={"month":7}&where.month=8', "where", "another one in"),
        ("measures=flights&where.month=July", "where.month", "not a member"),
        ("measures=flights&where.moth=7", "where.moth", "moth"),
        ("measures=flights&where.month=7&where.month.from=8", "where.month.from", "members and a bound"),
        ("measures=flights&where.month.from=7&where.month=8", "where.month", "members and a bound"),
        ("measures=flights&having.flights.from=7&having.flights.from=8", "having.flights.from", "twice"),
        ("measures=flights&limit=many", "limit", "limit"),
        ("measures=flights&format=pdf", "format", "json, csv, arrow"),
    ],
)
def test_errors_are_explained(client: Client, address: str, field: str, words: str) -> None:
    answer = client.get(f"/cubes/flights/query?{address}")
    (mistake,) = answer.json()["errors"]
    assert (answer.status_code, mistake["field"]) == (400, field)
    assert words in mistake["detail"]
