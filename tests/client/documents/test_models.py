"""Python objects as documents, and back."""

from __future__ import annotations

import threading
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Any
from uuid import UUID

import pytest
from pydantic import BaseModel, Field

from app_framework._internal.text.json_text import parse, write
from app_framework.client.documents.errors import DocumentTypeError
from app_framework.client.documents.models import collection_of, document_of, has_id, merged, object_of


class Level(IntEnum):
    LOW = 1


class Colour(Enum):
    RED = "red"


@dataclass
class Line:
    Product: str
    Price: float = 0.0


@dataclass
class Order:
    At: datetime
    Day: date
    Paid: Decimal
    Paint: Colour
    Number: UUID
    Urgency: Level = Level.LOW
    Lines: list[Line] = field(default_factory=list)
    Tags: set[str] = field(default_factory=set)
    Place: tuple[float, float] | None = None
    id: str | None = None


class Company(BaseModel):
    id: str | None = None
    name: str = Field(alias="Name")
    orders: list[Order] = []


ORDER = Order(
    datetime(2024, 5, 31, 12, tzinfo=UTC),
    date(2024, 6, 1),
    Decimal("12345678901234567890.10"),
    Colour.RED,
    UUID(int=7),
    Lines=[Line("tea", 1.5)],
    Tags={"b", "a"},
    Place=(1.0, 2.5),
    id="orders/1",
)


@pytest.mark.parametrize("model", [ORDER, Company(Name="ACME", orders=[ORDER], id="companies/1")])
def test_an_object_comes_back_as_it_was(model: Any) -> None:
    """Through JSON text, with all digits."""
    text = write(document_of(model))
    assert object_of(parse(text), type(model), model.id) == model
    assert '"id"' not in text.replace('"id":"orders/1"', ""), "the id is in the metadata"


def test_a_dictionary_may_hold_what_models_may() -> None:
    found = document_of(
        {"at": time(8, 30), "line": Line("tea"), "tags": {"b", "a"}, "level": Level.LOW, "x": (1, None)}
    )
    assert found == {
        "at": "08:30:00",
        "line": {"Product": "tea", "Price": 0.0},
        "tags": ["a", "b"],
        "level": 1,
        "x": [1, None],
    }


@pytest.mark.parametrize("value", [{"a": b"x"}, {"a": object()}, {1: "a"}, [1], 3])
def test_what_has_no_json_form_is_refused(value: object) -> None:
    with pytest.raises(DocumentTypeError):
        document_of(value)


def test_a_document_that_does_not_fit_its_class_names_the_field() -> None:
    with pytest.raises(DocumentTypeError, match=r"document 'lines/1' does not fit Line: Price: .*number"):
        object_of({"Product": "tea", "Price": "much"}, Line, "lines/1")


def test_a_change_of_one_field_leaves_the_others_as_they_are_stored() -> None:
    """Also digits that the class cannot hold, and fields that it does not know."""
    stored = parse('{"Product": "tea", "Price": 1.10, "Weight": {"kg": 12345678901234567.89}}')
    line = object_of(stored, Line, "lines/1")
    assert isinstance(line, Line)
    before = document_of(line)
    line.Product = "coffee"
    text = write(merged(stored, before, document_of(line)))
    assert text == '{"Product":"coffee","Price":1.10,"Weight":{"kg":12345678901234567.89}}'


def test_a_default_of_the_class_is_not_written() -> None:
    before = {"Name": "Ada", "Age": 0}
    assert merged({"Name": "Ada"}, before, {"Name": "Bo", "Age": 0}) == {"Name": "Bo"}
    assert merged({"Name": "Ada"}, before, {"Name": "Ada", "Age": 1}) == {"Name": "Ada", "Age": 1}


def test_a_removed_field_is_gone() -> None:
    assert merged({"a": 1, "b": 2, "c": 3}, {"a": 1, "b": 2}, {"a": 1}) == {"a": 1, "c": 3}


def test_true_is_not_one() -> None:
    assert merged({"a": 1}, {"a": 1}, {"a": True}) == {"a": True}
    assert merged({"a": 1}, {"a": 1}, {"a": True})["a"] is True
    assert merged({}, {"a": 1}, {"a": True})["a"] is True


def test_elements_of_lists_keep_what_their_class_does_not_know() -> None:
    """In their place, after a move, and after the end of others."""
    stored = [{"p": "a", "x": 1}, {"p": "b", "x": 2}, {"p": "c", "x": 3}]
    before = [{"p": "a"}, {"p": "b"}, {"p": "c"}]
    assert merged(stored, before, [{"p": "a"}, {"p": "B"}, {"p": "c"}])[1] == {"p": "B", "x": 2}
    assert merged(stored, before, [{"p": "c"}, {"p": "a"}]) == [{"p": "c", "x": 3}, {"p": "a", "x": 1}]
    assert merged(stored, before, [{"p": "n"}, *before]) == [{"p": "n"}, *stored]


def test_long_lists_are_compared_quickly() -> None:
    """Each element once, so that a change in the middle of many costs no more than reading them."""
    before = [{"p": number} for number in range(20_000)]
    assert merged(before, before, before[1:]) == before[1:]


def test_collections_are_named_after_classes() -> None:
    named = type("Person", (), {"__collection__": "People"})
    assert [collection_of(each) for each in (Order, Company, named)] == ["Orders", "Companies", "People"]
    assert [has_id(each) for each in (Order, Company, Line)] == [True, True, False]


@dataclass
class Odd:
    thing: threading.Lock


def test_a_class_that_documents_cannot_have_is_named() -> None:
    with pytest.raises(DocumentTypeError, match="Odd cannot be the class of documents: "):
        document_of(Odd(threading.Lock()))


def test_a_class_whose_fields_cannot_be_resolved_is_named() -> None:
    @dataclass
    class Part:
        n: int

    @dataclass
    class Whole:
        parts: list[Part]

    with pytest.raises(DocumentTypeError, match="Whole cannot be the class of documents: name 'Part' is not defined"):
        object_of({"parts": []}, Whole, "wholes/1")
