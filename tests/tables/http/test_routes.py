"""`/tables`: entries of keyed tables over HTTP, and the page that shows their partitions."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

ENTRIES = "/tables/entries/entries"


@pytest.fixture(scope="module")
def context(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A running node."""
    folder = tmp_path_factory.mktemp("node")
    settings = {"server.enabled": False, "app.data-dir": str(folder)}
    runner = ContextRunner([WebAutoConfiguration, DocumentsAutoConfiguration]).directory(folder).properties(settings)
    with runner.run() as context:
        yield context


@pytest.fixture
def client(context: ApplicationContext) -> Iterator[Client]:
    with Client(context) as client:
        yield client


@pytest.mark.slow
def test_put_replaces_an_entry_and_post_refuses_an_existing_one(client: Client) -> None:
    first = client.put(f"{ENTRIES}/a/b", json={"value": {"n": 1}, "tags": ["x"]})
    assert (first.status_code, first.json()["key"], first.json()["value"]) == (200, "a/b", {"n": 1})
    assert client.put(f"{ENTRIES}/a/b", json={"value": 2}).json()["version"] > first.json()["version"]
    found = client.get(f"{ENTRIES}/a/b").json()
    assert (found["value"], found["tags"], found["sourcenode"]) == (2, ["x"], "test")
    refused = client.post(f"{ENTRIES}/a/b", json={"value": 3})
    assert (refused.status_code, refused.json()["code"], refused.json()["value"]) == (409, "ALREADY_EXISTS", 2)


def test_a_table_is_shown_under_its_own_address(client: Client) -> None:
    client.put(f"{ENTRIES}/a", json={"value": 1})
    assert client.get("/tables/entries").json() in client.get("/tables").json()
    assert client.get("/tables/entry").json()["code"] == "UNKNOWN_TABLE"


def test_a_table_with_columns_responds_on_every_route(client: Client) -> None:
    """Only what writes a value has to fit into the columns."""
    place = "/tables/typed"
    assert client.post("/tables", json={"name": "typed", "columns": {"n": "bigint"}}).status_code == 201
    assert client.post(f"{place}/streams/UpdateStream", json={"name": "st", "value": {"n": 1}}).json()["name"] == "st"
    for stream in ("ReadStream", "DeleteStream"):
        assert client.post(f"{place}/streams/{stream}", json={"name": "st"}).json()["value"] == {"n": 1}
    assert client.post(f"{place}/streams/ReadStream", json={"name": "st"}).json()["value"] is None
    assert client.post(f"{place}/entries/k", json={"value": {"n": 1}}).status_code == 201
    swapped = client.post(f"{place}/cas", json={"key": "k", "expected": {"n": 1}, "value": {"n": 2}})
    assert (swapped.status_code, swapped.json()["value"]) == (200, {"n": 2})
    for operation in (
        {"do": "get", "key": "k"},
        {"do": "update", "key": "k", "value": {"n": 3}},
        {"do": "expire", "key": "k", "expiresIn": "1h"},
        {"do": "tag", "key": "k", "tags": ["x"]},
        {"do": "remove", "key": "k", "expected": {"n": 3}},
    ):
        answer = client.post(f"{place}/operations", json={"operations": [operation]})
        assert answer.status_code == 200, (operation, answer.text)
    for refused in ({"do": "put", "key": "k", "value": 1}, {"do": "add", "key": "k", "value": 1}):
        answer = client.post(f"{place}/operations", json={"operations": [refused]})
        assert (answer.status_code, "an object with the columns n" in answer.json()["detail"]) == (400, True)
    assert client.delete(f"{place}?confirm=typed").status_code == 200


def test_a_missing_entry_is_not_found(client: Client) -> None:
    """On `/tables`, a read and a removal alike."""
    assert client.get(f"{ENTRIES}/none").json()["code"] == "NOT_FOUND"
    assert client.delete(f"{ENTRIES}/none").status_code == 404
    client.put(f"{ENTRIES}/one", json={"value": 1})
    assert client.delete(f"{ENTRIES}/one").json()["value"] == 1
    assert client.get("/tables/prises/entries/a").json()["code"] == "UNKNOWN_TABLE"


@pytest.mark.slow
@pytest.mark.parametrize("key", ["customer\tproduct", "customer\x1fproduct", "line\nline", "line\n", "\x85"])
def test_a_key_may_have_control_characters(client: Client, key: str) -> None:
    """Programs join the parts of a key with them. A line feed at the end does not lead to the key without it."""
    place = f"{ENTRIES}/{quote(key, safe='')}"
    client.put(f"{ENTRIES}/line", json={"value": "other"})
    missing = client.get(place)
    assert (missing.status_code, missing.json()["code"]) == (404, "NOT_FOUND")
    assert client.put(place, json={"value": 1}).json()["key"] == key
    added = client.post("/tables/entries/operations", json={"operations": [{"do": "add", "key": key, "value": 1}]})
    assert added.json()[0]["entry"]["value"] == client.get(place).json()["value"] == 2
    assert client.delete(place).json()["value"] == 2
    assert client.get(f"{ENTRIES}/line").json()["value"] == "other"
    assert client.get(place.replace("entries", "prises", 1)).json()["code"] == "UNKNOWN_TABLE"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path", "headers", "field"),
    [
        ("GET", f"{ENTRIES}/a?consistency=fresh", {}, "consistency"),
        ("GET", f"{ENTRIES}/a?consistncy=stale", {}, "consistncy"),
        ("PUT", f"{ENTRIES}/a?expiresIn=10s", {}, "expiresIn"),
        ("PUT", f"{ENTRIES}/a?tag=x", {"Content-Type": "application/octet-stream"}, "tag"),
        ("PUT", f"{ENTRIES}/a", {"If-Match": '"7"'}, "If-Match"),
        ("PUT", f"{ENTRIES}/a", {"X-Wait-Replicas": "2"}, "X-Wait-Replicas"),
        ("GET", "/tables?limit=2", {}, "limit"),
        ("GET", "/tables/entries/entries?scopes=cluster", {}, "scopes"),
    ],
)
def test_a_parameter_without_effect_is_refused_by_name(
    client: Client, method: str, path: str, headers: dict[str, str], field: str
) -> None:
    client.put(f"{ENTRIES}/a", json={"value": 1})
    answer = client.request(method, path, json={"value": 2} if method != "GET" else None, headers=headers)
    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, field), answer.text
    assert client.get(f"{ENTRIES}/a?consistency=stale").json()["value"] == 1


@pytest.mark.parametrize(
    "added", ["_=1798057600", "ts=17", "v=2", "version=3", "utm_source=mail", "api_key=x", "trace=1"]
)
def test_parameters_and_headers_that_others_add_are_not_an_error(client: Client, added: str) -> None:
    """HTTP libraries, caches and proxies add some to every request."""
    key = {"Idempotency-Key": f"request-{added}"}
    assert client.put(f"{ENTRIES}/added?{added}", json={"value": 2}, headers=key).status_code == 200
    assert client.get(f"{ENTRIES}/added?{added}").json()["value"] == 2
    assert client.get(f"/tables?{added}").status_code == 200
    assert client.post(f"/tables?{added}", json={"name": "entries"}, headers=key).status_code == 409


def test_a_tuple_that_is_sent_again_is_deleted_once(client: Client) -> None:
    client.put(f"{ENTRIES}/sent", json={"value": 2})
    for _ in range(2):
        answer = client.post(
            "/tables/entries/streams/DeleteStream", json={"name": "sent"}, headers={"Idempotency-Key": "deletion"}
        )
        assert answer.json()["value"] == 2


def test_a_value_is_swapped_only_if_it_is_the_expected_one(client: Client) -> None:
    client.put(f"{ENTRIES}/price", json={"value": 7})
    assert client.post("/tables/entries/cas", json={"key": "price", "expected": 7, "value": 8}).json()["value"] == 8
    refused = client.post("/tables/entries/cas", json={"key": "price", "expected": 7, "value": 9})
    assert (refused.status_code, refused.json()["code"], refused.json()["value"]) == (409, "CONCURRENCY", 8)


@pytest.mark.slow
def test_a_table_is_deleted_when_its_name_is_given_twice(client: Client) -> None:
    for _ in range(2):
        assert client.post("/tables", json={"name": "prices", "copies": 1}).status_code == 201
        assert client.get("/tables/prices/entries").json()["entries"] == []
        client.put("/tables/prices/entries/tea", json={"value": 3})
        refused = client.delete("/tables/prices")
        assert (refused.status_code, refused.json()["errors"][0]["field"]) == (400, "confirm")
        assert "add ?confirm=prices" in refused.json()["detail"]
        assert client.delete("/tables/prices?confirm=prices").json() == {"deleted": "prices"}
        assert "prices" not in [each["name"] for each in client.get("/tables").json()]
        for answer in (client.get("/tables/prices/entries/tea"), client.delete("/tables/prices?confirm=prices")):
            assert (answer.status_code, answer.json()["code"]) == (404, "UNKNOWN_TABLE")


def test_the_table_that_exists_without_being_created_is_empty_after_its_deletion(client: Client) -> None:
    client.put(f"{ENTRIES}/a", json={"value": 1})
    assert client.delete("/tables/entries?confirm=entries").status_code == 200
    assert client.get(f"{ENTRIES}/a").json()["code"] == "NOT_FOUND"


def test_a_declared_table_is_not_deleted_and_the_response_says_where_it_is_declared(tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text("server: {enabled: false}\ntables:\n  prices: {copies: 1}\n")
    runner = ContextRunner([WebAutoConfiguration, DocumentsAutoConfiguration]).directory(tmp_path)
    with runner.properties({"app.data-dir": str(tmp_path / "data")}).run() as context, Client(context) as client:
        refused = client.delete("/tables/prices?confirm=prices")
        assert (refused.status_code, refused.json()["code"]) == (409, "CONFLICT")
        assert "because application.yml:3:3 declares it" in refused.json()["detail"]
        assert client.get("/tables/prices").status_code == 200


@pytest.mark.parametrize(
    ("path", "body", "field"),
    [
        ("entries/k", {"valeu": 1}, "valeu"),
        ("entries/k", {}, "value"),
        ("entries/k", {"value": 1, "expiresIn": "soon"}, "expiresIn"),
        ("entries/k", {"value": 1, "expiresIn": -1.5}, "expiresIn"),
        ("entries/k", {"value": 1, "tags": "x"}, "tags"),
        ("entries/" + "k" * 1025, {"value": 1}, "key"),
        ("operations", {"operations": []}, "operations"),
        ("operations", {"operations": [{"do": "burn", "key": "a"}]}, "operations.0.do"),
        ("operations", {"operations": [{"do": "put", "key": "a"}]}, "operations.0.value"),
        ("operations", {"operations": [{"do": "add", "key": "a", "value": "1"}]}, "operations.0.value"),
        ("operations", {"operations": [{"do": "get", "key": "a"}, {"do": "get", "key": ""}]}, "operations.1.key"),
        (
            "operations",
            {"operations": [{"do": "put", "key": "a", "value": "?", "encoding": "base64"}]},
            "operations.0.value",
        ),
        ("entries/k", {"value": "?", "encoding": "base64"}, "value"),
        ("streams/read", {"name": ""}, "name"),
    ],
)
def test_an_error_is_named_with_its_field(client: Client, path: str, body: dict[str, Any], field: str) -> None:
    answer = client.post(f"/tables/entries/{path}", json=body)
    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, field)


def test_keys_are_listed_by_their_beginning(client: Client) -> None:
    for key in ("p/2", "p/1", "q/1"):
        client.put(f"{ENTRIES}/{key}", json={"value": 0})
    answer = client.get(f"{ENTRIES}?prefix=p/&scope=cluster").json()
    assert ([entry["key"] for entry in answer["entries"]], answer["partial"]) == (["p/1", "p/2"], False)


def test_tuples_on_streams_update_read_and_delete(client: Client) -> None:
    """What does not exist is a tuple of nulls."""

    def send(stream: str, **fields: object) -> dict[str, Any]:
        answer: dict[str, Any] = client.post(f"/tables/entries/streams/{stream}", json=fields).json()
        return answer

    assert send("UpdateStream", name="ibm", value=1) == {"sourcenode": "test", "name": "ibm", "value": 1}
    assert send("ReadStream", name="ibm")["value"] == 1
    assert send("DeleteStream", name="ibm")["value"] == 1
    nothing = {"sourcenode": "test", "name": None, "value": None}
    assert send("DeleteStream", name="ibm") == send("ReadStream", name="ibm") == nothing


def test_the_page_shows_who_owns_which_partition(client: Client) -> None:
    client.put(f"{ENTRIES}/a", json={"value": 0})
    (table,) = client.get("/studio/tables?format=json").json()["tables"]
    node = table["nodes"]["test"]
    assert (table["table"], node["owned"], node["copies"]) == ("entries", 64, 64)
    page = client.get("/studio/tables").text
    assert "owns 64 partitions" in page
    assert page.count('title="Partition ') == 64


@pytest.mark.slow
def test_a_cube_counts_the_entries_of_a_keyed_table(tmp_path: Path) -> None:
    """The table is declared in YAML only, and a change is in the cube without a reload."""
    settings = {
        "server.enabled": False,
        "app.data-dir": str(tmp_path),
        "database.tables.events.source.table": "gates",
        "database.tables.events.columns": {"value": "bigint"},
        "tables.gates.copies": 1,
        "management.endpoints.web.exposure.include": "*",
        "schemas.Gates": {
            "base": "events",
            "cubes": {"gates": {"dimensions": {"Gate": ["key"]}, "measures": {"events": {"sum": "value"}}}},
        },
    }
    configurations = [
        WebAutoConfiguration, DocumentsAutoConfiguration, DatabaseAutoConfiguration, OlapAutoConfiguration,
    ]  # fmt: skip
    runner = ContextRunner(configurations).directory(tmp_path).properties(settings)
    with runner.run() as context, Client(context) as client:

        def events() -> object:
            body = {"measures": ["events"], "levels": ["key"]}
            return client.post("/cubes/gates/query", json=body).json().get("rows")

        assert events() == []
        for _ in range(3):
            operations = [{"do": "add", "key": "B22", "value": 2}]
            assert client.post("/tables/gates/operations", json={"operations": operations}).status_code == 200
        until_s = time.monotonic() + 30
        while events() != [["B22", 6]]:
            assert time.monotonic() < until_s, events()
        (table,) = client.get("/actuator/documents").json()["tables"].values()
        assert (table["table"], table["complete"], table["rejected"]) == ("gates", True, 0)
