"""A listener gets the values that were published, or `publish` refuses and names the field."""

import dataclasses
import math
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any
from uuid import UUID

import pytest
from pydantic import AfterValidator, AliasPath, BaseModel, Field, PlainSerializer, SecretBytes, SecretStr, create_model

from app_framework import component
from app_framework.messaging import Messages, message, on_message
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import ContextRunner, MessageTester


class Color(Enum):
    RED = "red"


class Pet(BaseModel):
    name: str = "Rex"


class Dog(Pet):
    tricks: int = 3


EXACT = [
    (int, 2**70),
    (float, 0.1),
    (str, "\0é😀"),
    (bytes, b"abc"),
    (Decimal, Decimal("1.10")),
    (datetime, datetime(2026, 1, 1, tzinfo=UTC)),
    (timedelta, timedelta(microseconds=-1)),
    (UUID, UUID(int=7)),
    (Color, Color.RED),
    (set[int], {1, 2}),
    (Any, {"type": ["model", None]}),
    (Annotated[SecretStr, PlainSerializer(SecretStr.get_secret_value)], SecretStr("hunter2")),
]
LOSSY = [
    (SecretStr, SecretStr("hunter2")),
    (SecretBytes, SecretBytes(b"hunter2")),
    (bytes, b"\xffhunter2"),
    (float, math.inf),
    (float | None, math.nan),
    (Any, date(2026, 1, 1)),
    (Any, {1: 2}),
    (Any, object()),
    (str | Decimal, Decimal(1)),
    (Pet, Dog()),
    (Annotated[int, AfterValidator(lambda cents: cents * 100)], 5),
    (Annotated[float, PlainSerializer(lambda value: round(value, 1))], 0.25),
]
NAMES = [
    {},
    {"alias": "A"},
    {"serialization_alias": "S"},
    {"validation_alias": AliasPath("v", 0)},
    {"validation_alias": "V", "serialization_alias": "S"},
]


def wrap_in_class(chance: random.Random, hint: Any, value: object) -> tuple[type, object]:
    hint = Annotated[hint, Field(**chance.choice(NAMES))]
    if chance.random() < 0.3:
        cls = dataclasses.make_dataclass("Generated", [("amount", hint, None)])
        return cls, cls(value)
    cls = create_model("Generated", amount=(hint, None))
    return cls, cls.model_construct(amount=value)


def generate(chance: random.Random, hint: Any, value: object) -> object:
    for _ in range(chance.randrange(3)):
        containers = [(list[hint], [value]), (dict[int, hint], {1: value}), (tuple[int, hint], (1, value))]
        hint, value = wrap_in_class(chance, hint, value) if chance.random() < 0.4 else chance.choice(containers)
    cls, value = wrap_in_class(chance, hint, value)
    message(f"generated.{chance.getrandbits(64)}")(cls)
    return value


def send(events: list) -> tuple[list, list[str]]:
    heard, refusals, union = [], [], type(events[0])
    for each in events:
        union |= type(each)

    @component
    class Listener:
        @on_message
        async def hear(self, event: union) -> None:
            heard.append(event)

    with ContextRunner([MessagingAutoConfiguration], [Listener]).run() as context:
        tester = MessageTester(context)
        for each in events:
            try:
                context[Messages].publish(each)
            except TypeError as error:
                refusals.append(str(error))
        tester.wait_until_delivered()
    return heard, refusals


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.soak) for each in range(1, 20))])
def test_generated_messages_arrive_unchanged_or_are_refused(seed: int) -> None:
    chance = random.Random(seed)
    exact, lossy = ([generate(chance, *each) for each in leaves * 5] for leaves in (EXACT, LOSSY))
    heard, refusals = send(exact + lossy)
    assert {type(each): each for each in heard} == {type(each): each for each in exact}
    assert len(refusals) == len(lossy)
    assert [each for each in refusals if "amount" not in each or "hunter2" in each] == []


def test_excluded_fields_stay_excluded() -> None:
    @dataclasses.dataclass
    class Card:
        pin: Annotated[int, Field(exclude=True)] = 0

    @message("users.added")
    class Added(BaseModel):
        cards: list[Card]
        password: SecretStr | None = Field(None, exclude=True)

    assert send([Added(cards=[Card(1234)], password="hunter2")]) == ([Added(cards=[Card()])], [])


def test_a_refusal_names_the_field_that_no_listener_could_read() -> None:
    @message("users.renamed")
    class Renamed(BaseModel):
        user_name: str = Field(alias="user.name", exclude=True)

    received, [refusal] = send([Renamed.model_validate({"user.name": "ada"})])
    assert received == []
    assert "no listener could read Renamed.user_name, because" in refusal
