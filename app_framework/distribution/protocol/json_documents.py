"""JSON that data cubes and query cubes exchange and store. It is read into dataclasses, whose types are checked.

The names of their fields stay, because nodes of another version read them during a rolling upgrade.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Annotated, Any

from pydantic import AfterValidator, Field, TypeAdapter, ValidationError

from app_framework._internal.tabular.datatype import DataType, UnknownTypeError
from app_framework.distribution.errors import InvalidContributionError

WHOLE_MAX = 2**63 - 1


def _type_sql(name: str) -> str:
    try:
        return DataType.parse(name).sql
    except UnknownTypeError as error:
        raise ValueError(str(error)) from error


Text = Annotated[str, Field(min_length=1)]
"""A text that is not empty."""
Whole = Annotated[int, Field(ge=-WHOLE_MAX, le=WHOLE_MAX)]
"""A whole number of at most 64 bits."""
TypeName = Annotated[str, AfterValidator(_type_sql)]
"""The name of a column type, as DuckDB writes it."""


def read_json[T](kind: type[T], data: bytes | str, what: str) -> T:
    """Return the object of a class that a JSON text describes. Unknown fields are ignored: a newer node may send them.

    Raises:
        InvalidContributionError: the text is not JSON, or a field is missing or has another type.
    """
    try:
        adapter: TypeAdapter[T] = _adapter(kind)  # type: ignore[arg-type]  # every class is hashable
        return adapter.validate_json(data, strict=True)
    except ValidationError as error:
        first_error = error.errors(include_url=False)[0]
        place = ".".join(map(str, first_error["loc"]))
        raise InvalidContributionError(f"{f'{place!r} of ' if place else ''}{what}: {first_error['msg']}") from error


def write_json(document: object) -> bytes:
    """Return a record, or a mapping, as JSON text. Members without a JSON type become texts."""
    return json.dumps(document, separators=(",", ":"), default=_plain).encode()


def fields_of(record: Any) -> dict[str, object]:
    """Return the fields of a record by name."""
    return {field.name: getattr(record, field.name) for field in fields(record)}


def _plain(value: object) -> object:
    from app_framework.olap.query import member_text

    if is_dataclass(value) and not isinstance(value, type):
        return fields_of(value)
    return dict(value) if isinstance(value, Mapping) else member_text(value)


@cache
def _adapter(kind: Any) -> TypeAdapter[Any]:
    return TypeAdapter(kind)
