"""`@message`: the classes of typed messages, and their form on the wire, which is plain JSON."""

from __future__ import annotations

import dataclasses
import json
import re
import weakref
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, lru_cache
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from pydantic import BaseModel, TypeAdapter, ValidationError

from app_framework.boot.origin import type_name
from app_framework.errors import UserError, near_matches, with_near
from app_framework.messaging.subject import check_subject
from app_framework.messaging.typed.round_trip import RoundTrip, contains_secret, read_field_types

PROBLEMS_SHOWN = 10

DECLARED_SUBJECTS: set[str] = set()
"""The subjects of all message classes that this process has imported, for finding typos in the configuration."""
DECLARED_TYPES: weakref.WeakSet[MessageType] = weakref.WeakSet()
INVALID_PAYLOAD = "the payload is not a valid "
"""The start of the error for an unreadable payload. Dead letters are found by it, also those of earlier releases."""
_INPUT_VALUE = re.compile(r"input_value=.*, (?=input_type=)| with value `.*`")
_TYPE = "__message_type__"


class InvalidMessageError(UserError):
    """Raised when a payload does not fit its class. Sending it again cannot help.

    Attributes:
        field: the name in JSON of the first invalid field, at the top level. It is empty if no field is to blame.
    """

    def __init__(self, *args: object, field: str = "") -> None:
        super().__init__(*args)
        self.field = field


def message[C: type](subject: str, *, key: str = "") -> Callable[[C], C]:
    """Mark a pydantic model or a dataclass as a message.

        @message("orders.placed", key="customer")
        class OrderPlaced(BaseModel): ...

    Args:
        subject: the subject on which it is sent, without wildcards.
        key: a field or property. A listener gets events with the same value one at a time and in order, also if their
            types differ. Only for a durable listener does this hold across the processes that share its events.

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
            fields = [field.name for field in dataclasses.fields(cls)]
        else:
            raise TypeError(f"{cls.__name__} must be a pydantic model or a dataclass. Put @message above @dataclass")
        if key and key not in fields and not isinstance(getattr(cls, key, None), property | cached_property):
            raise TypeError(with_near(f"The key {key!r} is not a field of {cls.__name__}.", near_matches(key, fields)))
        setattr(cls, _TYPE, kind := MessageType(cls, subject, key))
        DECLARED_TYPES.add(kind)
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
            raise TypeError(f"the value is not a valid {self._name}: {_INPUT_VALUE.sub('', str(error))}") from None

    def decode(self, data: bytes) -> Any:
        """Return the value for some JSON.

        Raises:
            InvalidMessageError: when it is invalid. The message leaves out the values, because it is logged.
        """
        try:
            return self._round_trip.validator.validate_json(data, by_name=True)
        except ValidationError as error:
            found = error.errors()[:PROBLEMS_SHOWN]
            problems = (f"{'.'.join(map(str, detail['loc']))}: {detail['msg']}".removeprefix(": ") for detail in found)
            field = str(found[0]["loc"][0]) if found[0]["loc"] else ""
            raise InvalidMessageError(f"{INVALID_PAYLOAD}{self._name}: {'; '.join(problems)}", field=field) from None

    @cached_property
    def _round_trip(self) -> RoundTrip:
        return RoundTrip(self.adapter)

    @property
    def _name(self) -> str:
        return self.hint.__name__ if isinstance(self.hint, type) else type_name(self.hint)


class MessageType(JsonCodec):
    """A class with `@message`."""

    def __init__(self, cls: type, subject: str, key: str) -> None:
        super().__init__(cls)
        self.subject = subject
        self.key = key

    @cached_property
    def has_secrets(self) -> bool:
        """True if a field at any depth is a secret, such as a `SecretStr`."""
        return contains_secret(self.hint, set())

    @cached_property
    def json_key(self) -> str | None:
        """The name of the key in JSON, if the value there is its text."""
        hint = read_field_types(self.hint).get(self.key)
        is_plain = any(hint in (key_type, key_type | None) for key_type in (str, int, UUID))
        return self._round_trip.json_names.get((self.hint, self.key)) if is_plain else None

    @cached_property
    def written_fields(self) -> dict[str, bool]:
        """The names of the fields in JSON, each with whether it has a default."""
        return self._round_trip.written_fields[self.hint]

    def encode_exactly(self, value: object) -> bytes:
        """Return the JSON of a message, from which a listener gets the same values.

        Raises:
            TypeError: when a field would arrive with another value, or not at all. It shows no value.
        """
        try:
            payload = self.encode(value)
        except TypeError as error:
            raise TypeError(f"{self._name_unwritable_field(value)}{error}") from None
        try:
            path = self._round_trip.find_change(value, self.decode(payload))
        except InvalidMessageError as error:
            raise TypeError(
                f"no listener could read {self._name_field(error.field)}, because {error}. Correct the value, or give "
                "an excluded field a default"
            ) from None
        if path is not None:
            hint = "Declare its exact type, let its serializer and validator agree, or set Field(exclude=True)"
            if path and contains_secret(read_field_types(self.hint).get(path[0]), set()):
                hint = "Secrets are written as asterisks. Send an id instead, or reveal it with a @field_serializer"
            raise TypeError(f"{'.'.join([self._name, *path])} would reach its listeners with another value. {hint}")
        return payload

    def find_key(self, payload: bytes) -> str | None:
        """Return the key in some JSON, also if only a later version of the class can read its other fields."""
        if not self.key:
            return None
        with suppress(Exception):  # validators and properties may raise anything
            return self.read_key(self.decode(payload))
        with suppress(Exception):
            document = json.loads(payload)
            values = {}
            for name, hint in read_field_types(self.hint).items():
                values[name] = document.get(self._round_trip.json_names.get((self.hint, name)), document.get(name))
                with suppress(Exception):
                    values[name] = find_codec(hint).adapter.validate_python(values[name])
            key = (
                values[self.key]
                if self.key in values
                else getattr(self.hint, self.key).__get__(SimpleNamespace(**values))
            )
            return None if key is None else str(key)
        return None

    def read_key(self, value: object) -> str | None:
        """Return the key of a message as text, or None if its order does not matter."""
        key = getattr(value, self.key) if self.key else None
        return None if key is None else str(key)

    def _name_field(self, json_name: str) -> str:
        """Return ``Class.field`` for a name in JSON, or only the class if it has no such field."""
        for (cls, name), alias in self._round_trip.json_names.items():
            if cls is self.hint and alias == json_name:
                return f"{self._name}.{name}"
        return self._name

    def _name_unwritable_field(self, value: object) -> str:
        for name in read_field_types(self.hint):
            try:
                self.adapter.dump_json(value, include={name}, warnings="error")
            except ValueError:
                return f"{self._name}.{name} has no JSON form, so "
        return ""


def find_message_type(cls: object) -> MessageType | None:
    """Return the declaration of a class. Subclasses do not inherit it, because their own fields would be left out."""
    found = vars(cls).get(_TYPE) if isinstance(cls, type) else None
    return found if isinstance(found, MessageType) else None


def list_fields(subject: str, *, are_optional: bool) -> set[str]:
    """Return the fields with or without a default that the classes of a subject write."""
    fields = (field for kind in DECLARED_TYPES if kind.subject == subject for field in kind.written_fields.items())
    return {name for name, has_default in fields if has_default == are_optional}


@lru_cache(maxsize=1_024)
def find_codec(hint: Any) -> JsonCodec:
    """Return the converter for the type of a response."""
    return JsonCodec(hint)
