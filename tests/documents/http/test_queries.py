"""`/databases/{database}/query`: documents over HTTP, as a body and as an address."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.search.cursors import Cursor
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.documents.http.document_nodes import until

USERS = {
    "users/1": {"Name": "Ada", "Age": 36, "Address": {"City": "London"}, "Tags": ["engines", "poems"]},
    "users/2": {"Name": "Grace", "Age": 85, "Address": {"City": "New York"}, "Tags": ["navy"]},
    "users/3": {"Name": "Edsger", "Age": 72, "Address": {"City": "Austin"}, "Price": 1.10},
    "orders/1": {"Lines": [{"Product": "tea", "Quantity": 2}, {"Product": "milk"}]},
}


@pytest.fixture(scope="module")
def context(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A running node with some documents."""
    folder = tmp_path_factory.mktemp("node")
    settings = {"server.enabled": False, "app.data-dir": str(folder)}
    with (
        ContextRunner([WebAutoConfiguration, DocumentsAutoConfiguration])
        .directory(folder)
        .properties(settings)
        .run() as context
    ):
        with Client(context) as client:
            assert client.post("/databases", json={"name": "Spade"}).status_code == 201
            for id_, document in USERS.items():
                assert client.put(f"/databases/Spade/docs/{id_}", json=document).status_code == 201
        yield context


@pytest.fixture
def client(context: ApplicationContext) -> Iterator[Client]:
    with Client(context) as client:
        yield client


def found(client: Client, query: dict[str, Any]) -> list[str]:
    answer = client.post("/databases/Spade/query", json=query)
    assert answer.status_code == 200, answer.text
    return [each["@metadata"]["@id"] for each in answer.json()["results"]]


def test_documents_are_filtered_and_ordered(client: Client) -> None:
    assert found(client, {"collection": "Users", "where": {"Age": {"from": 70}}, "order": ["-Age"]}) == [
        "users/2",
        "users/3",
    ]
    assert found(client, {"where": {"Tags[]": "poems"}}) == ["users/1"]
    assert found(client, {"where": {"Lines[].Product": "milk"}}) == ["orders/1"]
    assert found(client, {"where": {"@id": {"prefix": "users/"}, "Address.City": {"not": "London"}}}) == [
        "users/2",
        "users/3",
    ]
    assert found(client, {"any": [{"Name": "Ada"}, {"Name": "Grace"}]}) == ["users/1", "users/2"]
    assert found(client, {"where": {"@last-modified": {"to": "2001-01-01T00:00:00Z"}}}) == []


def test_an_address_asks_the_same(client: Client) -> None:
    address = "/databases/Spade/query?collection=Users&where.Age=36&where.Age=85&order=-Age&fields=Name,Address.City"
    answer = client.get(address).json()
    assert [(each["Name"], each["Address.City"]) for each in answer["results"]] == [
        ("Grace", "New York"),
        ("Ada", "London"),
    ]
    assert (
        client.get("/databases/Spade/query", params={"where": '{"Age": {"to": 40}}'}).json()["results"][0]["Age"] == 36
    )


def test_pages_continue_where_the_one_before_ended(client: Client) -> None:
    query = {"collection": "Users", "order": ["Age"], "limit": 2}
    first = client.post("/databases/Spade/query", json=query).json()
    second = client.post("/databases/Spade/query", json=query | {"cursor": first["cursor"]}).json()
    assert [each["Name"] for each in first["results"] + second["results"]] == ["Ada", "Edsger", "Grace"]
    assert second["cursor"] is None
    other = client.post("/databases/Spade/query", json={"cursor": first["cursor"]})
    assert (other.status_code, other.json()["code"]) == (400, "INVALID_QUERY")


def test_numbers_keep_their_digits(client: Client) -> None:
    client.put("/databases/Spade/docs/prices/1", content='{"Price": 1.10, "Big": 123456789012345678901}')
    text = client.post("/databases/Spade/query", json={"collection": "Prices", "fields": ["Price", "Big"]}).text
    assert '{"Price":1.10,"Big":123456789012345678901,"@metadata"' in text
    client.delete("/databases/Spade/docs/prices/1")


@pytest.mark.parametrize(
    ("query", "field", "words"),
    [
        ({"groupBy": ["City"]}, "groupBy", "query its cube"),
        ({"colection": "Users"}, "colection", "Did you mean: collection"),
        ({"where": {"Age": {"form": 3}}}, "where.Age.form", "from"),
        ({"where": {"Age": {"from": 3, "to": "x"}}}, "where.Age", "two numbers or two texts"),
        ({"where": {'a"b': 1}}, "where", "is not the name of a field"),
        ({"where": {"Tags": [["a"]]}}, "where.Tags", "elements of a list by NAME[]"),
        ({"order": ["Tags[]"]}, "order[0]", "name the list itself"),
        ({"limit": 10**9}, "limit", "cursor"),
        ({"timeout": "2 days"}, "timeout", "30s"),
        ({"cursor": "x"}, "cursor", "another query"),
        ([], None, "a query is a JSON object"),
    ],
)
def test_errors_are_explained(client: Client, query: object, field: str | None, words: str) -> None:
    answer = client.post("/databases/Spade/query", json=query)
    (mistake,) = answer.json()["errors"]
    assert (answer.status_code, answer.json()["code"], mistake["field"]) == (400, "INVALID_QUERY", field)
    assert words in mistake["detail"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "words"),
    [
        *(
            ({"where": {"Age": {word: 30}}}, "write from or to")
            for word in ("gt", "$gt", "gte", ">", ">=", "lt", "$lte", "<", "less_than", "between")
        ),
        *(({"where": {"Age": {word: [30, 31]}}}, "a list of values") for word in ("in", "$in", "eq", "==", "terms")),
        *(({"where": {"Age": {word: 30}}}, '{"not": "Rome"}') for word in ("ne", "!=", "<>", "$nin")),
        *(({"where": {"Name": {word: "A%"}}}, "`prefix`") for word in ("like", "$regex", "startsWith", "wildcard")),
        ({"where": {"Name": {"$exists": True}}}, '{"not": null}'),
        *(({"where": {word: [{"Age": 30}, {"Name": "Ada"}]}}, "write `any`") for word in ("$or", "or", "should")),
        ({"where": {"$and": [{"Age": 30}]}}, "side by side"),
        ({"$or": [{"Age": 30}]}, "Did you mean: any"),
        ({"filter": {"Age": 30}}, "Did you mean: where"),
        ({"orderBy": "Age"}, "Did you mean: order"),
        ({"select": ["Age"]}, "Did you mean: fields"),
        ({"skip": 1}, "Did you mean: offset"),
        ({"search": "ada OR grace"}, "send several queries"),
    ],
)
def test_words_of_other_systems_get_our_word(client: Client, query: object, words: str) -> None:
    answer = client.post("/databases/Spade/query", json=query)
    assert (answer.status_code, words in answer.json()["detail"]) == (400, True), answer.text


def test_fields_of_the_metadata_are_returned(client: Client) -> None:
    names = ["@id", "@collection", "@change-vector", "@last-modified"]
    for query in ({"where": {"@id": "users/1"}}, {"where": {"@collection": "Users"}, "order": ["@id"], "limit": 1}):
        (result,) = client.post("/databases/Spade/query", json={**query, "fields": ["Name", *names]}).json()["results"]
        assert {name: result[name] for name in names} == {name: result["@metadata"][name] for name in names}
    (result,) = client.get("/databases/Spade/query?where.@id=users/1&fields=@metadata.@id").json()["results"]
    assert result["@id"] == "users/1"
    refused = client.post("/databases/Spade/query", json={"fields": ["@etag"]})
    assert (refused.status_code, "@etag" in refused.json()["detail"]) == (400, True)


@pytest.mark.slow
def test_a_slow_query_is_interrupted(client: Client) -> None:
    many = {"Lines": [{"a": number} for number in range(200_000)]}
    assert client.put("/databases/Spade/docs/big/1", content=json.dumps(many)).status_code == 201
    answer = client.post(
        "/databases/Spade/query", json={"collection": "Big", "where": {"Lines[].a": -1}, "timeout": "10ms"}
    )
    assert (answer.status_code, answer.json()["code"]) == (504, "TIMEOUT")
    client.delete("/databases/Spade/docs/big/1")


def test_names_with_escapes_are_found(client: Client) -> None:
    """Many clients escape letters beyond ASCII."""
    client.put("/databases/Spade/docs/streets/1", content='{"Stra\\u00dfe": "Am Markt"}')
    assert found(client, {"where": {"Straße": "Am Markt"}}) == ["streets/1"]
    answer = client.put("/databases/Spade/docs/streets/2", content='{"Name": "a\\u0000b"}')
    assert (answer.status_code, "NUL" in answer.json()["detail"]) == (400, True)
    client.delete("/databases/Spade/docs/streets/1")


@pytest.mark.slow
def test_words_are_found_as_soon_as_they_are_written(client: Client) -> None:
    search = {"search": "engines"}  # the first search creates the index
    until(lambda: not client.post("/databases/Spade/query", json=search).json()["stale"], "the index")
    assert found(client, {"search": "engines"}) == ["users/1"]
    assert client.put("/databases/Spade/docs/users/4", json={"Bio": "Wrote of steam engines"}).status_code == 201
    answer = client.post("/databases/Spade/query", json={"search": 'eng* "of steam"', "collection": "Users"}).json()
    assert (answer["stale"], [each["@metadata"]["@id"] for each in answer["results"]]) == (False, ["users/4"])
    assert found(client, {"search": "engines -steam"}) == ["users/1"]
    assert found(client, {"search": 'engines -"of steam"'}) == ["users/1"]
    assert client.delete("/databases/Spade/docs/users/4").status_code == 200
    assert found(client, {"search": "steam"}) == []
    answer = client.post("/databases/Spade/query", json={"search": "* - *"})
    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, "search")


def test_declared_indexes_are_listed(client: Client) -> None:
    settings = {"indexes": {"Users": ["Name", "Tags[]"], "default": ["@text"]}}
    assert client.post("/databases", json={"name": "Indexed", "settings": settings}).status_code == 201
    client.put("/databases/Indexed/docs/users/1", json=USERS["users/1"])
    client.post("/databases/Indexed/query", json={"search": "Ada"})  # waits for the indexes
    answer = client.get("/databases/Indexed/indexes").json()
    assert [(each["collection"], each["field"], each["state"], each["entries"]) for each in answer["indexes"]] == [
        (None, "@text", "complete", 1),
        ("Users", "Name", "complete", 1),
        ("Users", "Tags[]", "complete", 2),
    ]
    wrong = client.post("/databases", json={"name": "Wrong", "settings": {"indexes": {"Users": "Name"}}})
    assert (wrong.status_code, "indexes.Users" in wrong.json()["detail"]) == (400, True)


@pytest.mark.slow
def test_declared_databases_and_tables_are_there_before_the_first_request(tmp_path: Path) -> None:
    """One that cannot be created holds neither the start nor the others up."""
    settings = {
        "server.enabled": False,
        "app.data-dir": str(tmp_path),
        "documents.databases.Two.replication-factor": 2,
        "documents.databases.One.replication-factor": 1,
        "tables.stock.partitions": 4,
    }
    runner = ContextRunner([WebAutoConfiguration, DocumentsAutoConfiguration]).directory(tmp_path).properties(settings)
    with runner.run() as context, Client(context) as client:
        assert client.put("/databases/One/docs/users/1", json={}).status_code == 201
        assert client.put("/databases/Two/docs/users/1", json={}).status_code == 404
        assert client.get("/tables/stock/partitions").status_code == 200


def test_a_cursor_that_cannot_be_continued_says_to_begin_again(client: Client) -> None:
    query = {"search": "ada", "limit": 1}
    cursor = Cursor((-1.0, "", "users/1"), has_gaps=True).encode(DocumentQuery.parse(query))
    response = client.post("/databases/Spade/query", json={**query, "cursor": cursor})
    assert (response.status_code, response.json()["code"]) == (410, "CURSOR_EXPIRED")
