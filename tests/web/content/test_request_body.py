"""One declaration of a body gives its check, the message for each error, and its entry in the API documentation."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, Any, Literal, TypedDict

import pytest
from fastapi import APIRouter
from pydantic import Field, create_model
from starlette.responses import Response

from app_framework.testing import Client, ContextRunner
from app_framework.web.api_docs.openapi import answers
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.content.encoding import dumps
from app_framework.web.content.request_body import JsonBody, RequestBody, Seconds
from app_framework.web.errors import InvalidBodyError

pytestmark = pytest.mark.slow

router = APIRouter()


class Line(RequestBody):
    """A line of an order."""

    article: str = Field(min_length=1, max_length=20)
    pieces: int = Field(1, ge=1, le=1_000)


class Order(RequestBody):
    """An order to place."""

    bytes_max = 10_000

    lines: list[Line] = Field(min_length=1, max_length=1_000, description="What is ordered.")
    delivery: Literal["post", "courier"] | Annotated[int, Field(ge=0, le=9)] = "post"
    keep_for: Seconds | None = None
    notes: dict[str, str] = Field({}, description="Notes by name.")
    gift: bool = False


class Placed(TypedDict):
    """An order that was placed."""

    pieces: int
    keepFor: float | None


@router.post("/orders")
@answers(Placed, "CONFLICT", status=201)
async def place_order(order: JsonBody[Order]) -> Response:
    """Place an order. It is sent on the same day."""
    return Response(dumps({"pieces": sum(each.pieces for each in order.lines), "keepFor": order.keep_for}), 201)


@pytest.fixture(scope="module")
def client() -> Any:
    runner = ContextRunner([WebAutoConfiguration]).properties({"server.enabled": False})
    with runner.sources(router).run() as context, Client(context) as client:
        yield client


def test_a_checked_body_arrives_with_its_defaults_whatever_its_content_type_is(client: Client) -> None:
    body = '{"lines": [{"article": "tea"}, {"article": "cup", "pieces": 2}], "keepFor": "1.5 h"}'
    for kind in ("application/json", "application/x-www-form-urlencoded", "text/plain"):
        answer = client.post("/orders", content=body, headers={"Content-Type": kind})
        assert (answer.status_code, answer.json()) == (201, {"pieces": 3, "keepFor": 5400.0})


TEA = {"article": "tea"}
ARTICLE, PIECES = "a text of 1 to 20 characters", "an integer from 1 to 1,000"
DELIVERY, TIME = "post, courier or an integer from 0 to 9", "a time such as 500ms"


@pytest.mark.parametrize(
    ("body", "mistakes"),
    [
        ({}, {"lines": "'lines' is missing; it is a list of 1 to 1,000 objects: what is ordered"}),
        ({"lnes": [TEA]}, {"lnes": "there is no field 'lnes'"}),
        ([], {"body": "the body is an object with lines, delivery, keepFor, notes, gift"}),
        ({"lines": []}, {"lines": "lines is a list of 1 to 1,000 objects, and not []"}),
        ({"lines": [{}] * 1_001}, {"lines": "lines is a list of 1 to 1,000 objects, and has 1,001"}),
        ({"lines": [{"article": ""}]}, {"lines[0].article": f'lines[0].article is {ARTICLE}, and not ""'}),
        ({"lines": [{"article": "a" * 21}]}, {"lines[0].article": "'lines[0].article' has at most 20 characters"}),
        (
            {"lines": [TEA, {"article": 7, "pieces": 0}], "gift": 1},
            {
                "lines[1].article": f"lines[1].article is {ARTICLE}, and not 7",
                "lines[1].pieces": f"lines[1].pieces is {PIECES}, and not 0",
                "gift": "gift is true or false, and not 1",
            },
        ),
        ({"lines": [TEA], "delivery": 10}, {"delivery": f"delivery is {DELIVERY}, and not 10"}),
        ({"lines": [TEA], "delivery": True}, {"delivery": f"delivery is {DELIVERY}, and not true"}),
        ({"lines": [TEA], "keepFor": "soon"}, {"keepFor": f'keepFor is {TIME}, and not "soon"'}),
        ({"lines": [TEA], "keepFor": -1}, {"keepFor": f"keepFor is {TIME}, and not -1"}),
        ({"lines": [TEA], "notes": {"a": 1}}, {"notes.a": "notes.a is a text, and not 1"}),
        ({"lines": [TEA], "notes": 5}, {"notes": "notes is an object, and not 5"}),
        ({"lines": [{**TEA, "pieces": 10**18}]}, {"lines[0].pieces": f"lines[0].pieces is {PIECES}, and not 1000"}),
        ({"lines": [{**TEA, "pieces": 1.0}]}, {"lines[0].pieces": f"lines[0].pieces is {PIECES}, and not 1.0"}),
    ],
)
def test_every_error_says_where_it_is_and_what_is_permitted(
    client: Client, body: object, mistakes: dict[str, str]
) -> None:
    answer = client.post("/orders", json=body)
    assert (answer.status_code, answer.json()["code"]) == (400, "INVALID_REQUEST")
    found = {each["field"]: each["detail"] for each in answer.json()["errors"]}
    assert found.keys() == mistakes.keys()
    assert all(found[field].startswith(text) for field, text in mistakes.items()), found
    assert all(len(each) < 200 for each in found.values())


Short = Annotated[str, Field(max_length=3)]
LIMITS = [
    (Short, "long", "at most 3 characters"),
    (Annotated[list[int], Field(max_length=3)], [1, 2, 3, 4], "at most 3 "),
    (Annotated[dict[str, int], Field(max_length=3)], dict.fromkeys("abcd", 1), "at most 3 entries"),
    (dict[Short, int], {"long": 1}, "at most 3 characters"),
    (Annotated[int, Field(le=3)], 4, "up to 3"),
    (Annotated[float, Field(gt=3)], 3, "above 3"),
    (datetime, "soon", "a time with its zone"),
    (None, 1, "null"),
]
PLACES = {
    "field": lambda kind, value: (kind, value),
    "optional": lambda kind, value: (kind | None, value) if kind else (kind, value),
    "list": lambda kind, value: (list[kind] | None, [value]),
    "mapping": lambda kind, value: (dict[str, kind] | None, {"key": value}),
    "object": lambda kind, value: (create_model("Inner", __base__=RequestBody, x=(kind, ...)) | None, {"x": value}),
}


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(("kind", "value", "limit"), LIMITS)
def test_a_violated_limit_is_named_wherever_it_is_declared(place: str, kind: Any, value: object, limit: str) -> None:
    kind, value = PLACES[place](kind, value)
    with pytest.raises(InvalidBodyError, match=limit):
        create_model("Body", __base__=RequestBody, field=(kind, ...)).read(dumps({"field": value}))


def test_a_misspelt_field_is_named_with_the_right_one(client: Client) -> None:
    (mistake,) = client.post("/orders", json={"lines": [TEA], "keepfr": 1}).json()["errors"]
    assert (mistake["field"], mistake["near"]) == ("keepfr", ["keepFor"])


@pytest.mark.parametrize(
    "body", [b"{", b"\xff", b'{"lines": NaN}', b"[" * 9_000, b'{"lines": [{"article": "\\ud800"}]}']
)
def test_what_is_no_json_is_refused(client: Client, body: bytes) -> None:
    answer = client.post("/orders", content=body)
    assert (answer.status_code, answer.json()["code"]) == (400, "INVALID_REQUEST")


def test_a_body_beyond_the_limit_is_not_read_to_its_end(client: Client) -> None:
    answer = client.post("/orders", content=b" " * 10_001)
    assert (answer.status_code, answer.json()["code"]) == (413, "TOO_LARGE")


def test_of_many_errors_the_first_are_named() -> None:
    with pytest.raises(InvalidBodyError) as caught:
        Order.read(dumps({"lines": [{}] * 1_000}))
    assert len(caught.value.problems) == 20


def test_the_declaration_is_the_documentation(client: Client) -> None:
    described = client.get("/openapi.json").json()
    operation, schemas = described["paths"]["/orders"]["post"], described["components"]["schemas"]
    assert (operation["summary"], operation["description"]) == ("Place an order", "It is sent on the same day.")
    body = operation["requestBody"]
    assert (body["required"], body["content"]["application/json"]["schema"]) == (
        True,
        {"$ref": "#/components/schemas/Order"},
    )
    assert schemas["Line"]["properties"]["pieces"] == {"type": "integer", "default": 1, "minimum": 1, "maximum": 1_000}
    answer = operation["responses"]["201"]["content"]["application/json"]["schema"]
    assert schemas[answer["$ref"].rpartition("/")[2]]["description"] == "An order that was placed."
    assert "409" in operation["responses"]
    assert "200" not in operation["responses"]
