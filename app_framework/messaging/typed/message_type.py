"""`@message`: the classes of typed messages, and their form on the wire, which is plain JSON."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cached_property, lru_cache
from typing import Any, TypeVar

from pydantic import BaseModel, TypeAdapter, ValidationError

from app_framework.boot.definition import type_name
from app_framework.errors import UserError, near_matches, with_near
from app_framework.messaging.subject import check_subject

C = TypeVar("C", bound=type)

PROBLEMS_SHOWN = 10

DECLARED_SUBJECTS: set[str] = set()
"""The subjects of all message classes that this process has imported, for finding typos in the configuration."""
_TYPE = "__message_type__"


class InvalidMessageError(UserError):
    """Raised when a payload does not fit its class. Sending it again cannot help."""


def message(subject: str, *, key: str = "") -> Callable[[C], C]:
    """Mark a pydantic model or a dataclass as a message.

        @message("orders.placed", key="customer")
        class OrderPlaced(BaseModel): ...

    Args:
        subject: the subject on which it is sent, without wildcards.
        key: a field or property. A durable listener gets events with the same value one at a time, in order.

    Raises:
        TypeError: when the subject is missing, or the class has no such field.
        InvalidSubjectError: when the subject is invalid.
    """
    if not isinstance(subject, str):
        raise TypeError('@message needs a subject: @message("orders.placed")')
    check_subject(subject)

    def decorate(cls: C) -> C:
        if issubclass(cls, BaseModel):
            fields = list(cls.__pydantic_fields__)
        elif dataclasses.is_dataclass(cls):
            fields = [each.name for each in dataclasses.fields(cls)]
        else:
            raise TypeError(f"{cls.__name__} must be a pydantic model or a dataclass. Put @message above @dataclass")
        if key and key not in fields and not isinstance(getattr(cls, key, None), property | cached_property):
            raise TypeError(with_near(f"The key {key!r} is not a field of {cls.__name__}.", near_matches(key, fields)))
        setattr(cls, _TYPE, MessageType(cls, subject, key))
        DECLARED_SUBJECTS.add(subject)
        return cls

    return decorate


class JsonCodec:
    """Converts the values of a type to JSON and back."""

    def __init__(self, hint: Any) -> None:
        self.hint = hint
        # Such a model would refuse its own computed fields.
        self._is_round_trip = getattr(hint, "model_config", {}).get("extra") == "forbid"

    @cached_property
    def adapter(self) -> TypeAdapter[Any]:
        """The converter. It is built late, because the class may refer to later ones."""
        return TypeAdapter(self.hint)

    def encode(self, value: object) -> bytes:
        """Return the JSON of a value.

        Raises:
            TypeError: when the value does not have the declared types.
        """
        try:
            return self.adapter.dump_json(value, by_alias=True, round_trip=self._is_round_trip, warnings="error")
        except ValueError as error:
            raise TypeError(f"the value is not a valid {self._name}: {error}") from None

    def decode(self, data: bytes) -> Any:
        """Return the value for some JSON.

        Raises:
            InvalidMessageError: when it is invalid. The message leaves out the values, because it is logged.
        """
        try:
            return self.adapter.validate_json(data, by_name=True)
        except ValidationError as error:
            found = error.errors()[:PROBLEMS_SHOWN]
            problems = (f"{'.'.join(map(str, each['loc']))}: {each['msg']}".removeprefix(": ") for each in found)
            raise InvalidMessageError(f"the payload is not a valid {self._name}: {'; '.join(problems)}") from None

    @property
    def _name(self) -> str:
        return self.hint.__name__ if isinstance(self.hint, type) else type_name(self.hint)


class MessageType(JsonCodec):
    """A class with `@message`."""

    def __init__(self, cls: type, subject: str, key: str) -> None:
        super().__init__(cls)
        self.subject = subject
        self.key = key

    def read_key(self, value: object) -> str | None:
        """Return the key of a message as text, or None if its order does not matter."""
        key = getattr(value, self.key) if self.key else None
        return None if key is None else str(key)


def find_message_type(cls: object) -> MessageType | None:
    """Return the declaration of a class. Subclasses do not inherit it, because their own fields would be left out."""
    found = vars(cls).get(_TYPE) if isinstance(cls, type) else None
    return found if isinstance(found, MessageType) else None


@lru_cache(maxsize=1_024)
def find_codec(hint: Any) -> JsonCodec:
    """Return the converter for the type of an answer."""
    return JsonCodec(hint)
