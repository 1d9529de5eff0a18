"""Python objects as documents, and back: dictionaries, dataclasses and pydantic models.

A class need not have every field of its documents, and a float need not have every digit. What the object does not
have, or has not changed, stays in the document as it is.

>>> stored = {"Name": "Ada", "Price": Decimal("1.10"), "Old": 1}
>>> merged(stored, before={"Name": "Ada", "Price": 1.1}, now={"Name": "Bo", "Price": 1.1})
{'Name': 'Bo', 'Price': Decimal('1.10'), 'Old': 1}
"""

from __future__ import annotations

import dataclasses
import functools
import typing
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import TYPE_CHECKING, Any
from uuid import UUID

from app_framework.client.documents.errors import DocumentTypeError

if TYPE_CHECKING:
    from pydantic import TypeAdapter

ID = "id"
"""The field of a class that has the id of the document. The document itself does not contain it."""


def document_of(entity: object) -> dict[str, Any]:
    """Return an object as the fields of a document.

    Raises:
        DocumentTypeError: the object, or a value in it, has no JSON form.
    """
    if isinstance(entity, Mapping):
        return {_name(name): _value(value) for name, value in entity.items()}
    if not is_model(type(entity)):
        raise DocumentTypeError(
            f"{type(entity).__name__} cannot be stored; a document is a dictionary, a dataclass or a pydantic model"
        )
    return {name: _value(value) for name, value in _fields(entity).items() if name != ID or not has_id(type(entity))}


def object_of[T](document: Mapping[str, Any], kind: type[T] | None, id_: str) -> T | dict[str, Any]:
    """Return a document as an object of a class; as a dictionary without one.

    Raises:
        DocumentTypeError: the document does not fit the class.
    """
    if kind is None or kind is dict:
        return dict(document)
    if not is_model(kind):
        raise DocumentTypeError(
            f"{kind.__name__} is neither a dataclass nor a pydantic model; load {id_!r} without a class"
        )
    from pydantic import ValidationError

    fields = {**document, ID: id_} if has_id(kind) else document
    try:
        wanted: Any = kind
        found: T = _adapter(wanted).validate_python(fields)
    except ValidationError as error:
        reasons = "; ".join(
            f"{'.'.join(map(str, detail['loc'])) or kind.__name__}: {detail['msg']}" for detail in error.errors()
        )
        raise DocumentTypeError(f"document {id_!r} does not fit {kind.__name__}: {reasons}") from None
    return found


def is_model(kind: type) -> bool:
    """Return whether a class is a dataclass or a pydantic model."""
    return dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields")


def has_id(kind: Any) -> bool:
    """Return whether a class has a field for the id of the document: ``id: str`` or ``id: str | None``."""
    return _has_id(kind)


@functools.cache
def _has_id(kind: type) -> bool:
    if not is_model(kind):
        return False
    try:
        hint = typing.get_type_hints(kind).get(ID)
    except NameError as error:
        raise DocumentTypeError(
            f"{kind.__name__} cannot be the class of documents: {error}; define the classes of its fields in the module"
        ) from None
    return hint is str or (typing.get_origin(hint) is typing.Union and str in typing.get_args(hint))


def collection_of(kind: type) -> str:
    """Return the collection for a class: its `__collection__`, or its name in the plural.

    >>> collection_of(type("OrderLine", (), {})), collection_of(type("Company", (), {}))
    ('OrderLines', 'Companies')
    """
    if name := getattr(kind, "__collection__", ""):
        return str(name)
    name = kind.__name__
    if name.endswith("y") and name[-2:-1] not in "aeiou":
        return f"{name[:-1]}ies"
    return f"{name}es" if name.endswith(("s", "x", "ch", "sh")) else f"{name}s"


def merged(stored: Any, before: Any, now: Any) -> Any:
    """Return the stored value with the changes that were made to an object.

    Args:
        stored: the value in the document.
        before: the value in the object when it was loaded.
        now: the value in the object.
    """
    if is_same(before, now):
        return stored
    if isinstance(stored, Mapping) and isinstance(before, Mapping) and isinstance(now, Mapping):
        preserved = {
            name: merged(value, before[name], now[name]) if name in before else value
            for name, value in stored.items()
            if name in now or name not in before
        }
        new = {name: value for name, value in now.items() if name not in preserved}
        # A default of the class, for a field that the document does not have, is not a change.
        return preserved | {
            name: value for name, value in new.items() if name not in before or not is_same(value, before[name])
        }
    if isinstance(stored, list) and isinstance(before, list) and isinstance(now, list) and len(stored) == len(before):
        return _merge_list(stored, before, now)
    return now


def is_same(one: object, other: object) -> bool:
    """Return whether two values are the same in JSON. Python takes 1 and True for equal.

    >>> is_same({"a": 1}, {"a": True}), is_same({"a": 1}, {"a": 1})
    (False, True)
    """
    return one == other and repr(one) == repr(other)


def _merge_list(stored: list[Any], before: list[Any], now: list[Any]) -> list[Any]:
    """Return a list whose unchanged elements are those of the document, also if they have moved.

    An element that was changed in its place keeps the fields that its class does not have.
    """
    in_place = {place for place, pair in enumerate(zip(before, now, strict=False)) if is_same(*pair)}
    moved: dict[str, list[int]] = {}
    for place in reversed(range(len(before))):
        if place not in in_place:
            moved.setdefault(repr(before[place]), []).append(place)
    sources = {place: place for place in in_place}
    for place, element in enumerate(now):
        if place not in in_place and (places := moved.get(repr(element))):
            sources[place] = places.pop()
    left = {place for places in moved.values() for place in places} if len(now) == len(before) else set()
    return [
        stored[sources[place]]
        if place in sources
        else merged(stored[place], before[place], element)
        if place in left
        else element
        for place, element in enumerate(now)
    ]


def _fields(entity: object) -> Mapping[str, Any]:
    """Return the fields of a dataclass or a pydantic model."""
    kind: Any = type(entity)
    found: Mapping[str, Any] = _adapter(kind).dump_python(entity, by_alias=True, warnings=False)
    return found


@functools.cache
def _adapter(kind: Any) -> TypeAdapter[Any]:
    from pydantic import PydanticUserError, TypeAdapter
    from pydantic.errors import PydanticSchemaGenerationError

    try:
        return TypeAdapter(kind)
    except (PydanticUserError, PydanticSchemaGenerationError, NameError) as error:
        reason = str(error).partition("\n")[0]
        raise DocumentTypeError(f"{kind.__name__} cannot be the class of documents: {reason}") from None


def _name(name: object) -> str:
    if not isinstance(name, str):
        raise DocumentTypeError(f"the name of a field is {name!r}, and not a text")
    return name


def _value(value: object) -> Any:
    """Return a value as JSON has it. Decimals stay, because they are written with all their digits."""
    if value is None or (isinstance(value, str | bool | int | float | Decimal) and not isinstance(value, Enum)):
        return value
    if isinstance(value, Enum):
        return _value(value.value)
    if isinstance(value, Mapping):
        return {_name(name): _value(item) for name, item in value.items()}
    if isinstance(value, set | frozenset):
        return sorted(map(_value, value), key=str)
    if isinstance(value, Sequence) and not isinstance(value, bytes | bytearray | memoryview):
        return [_value(item) for item in value]
    if isinstance(value, date | datetime | time):
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, timedelta):
        return value.total_seconds()
    if is_model(type(value)):
        return {name: _value(item) for name, item in _fields(value).items()}
    raise DocumentTypeError(f"{value!r} cannot be stored in a document; it is not JSON serializable")
