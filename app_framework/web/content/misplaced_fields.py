"""Refuses a field of the body that a write has in its query string. Ignoring it could drop a precondition."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Any

from pydantic import TypeAdapter
from starlette.requests import Request

from app_framework.web.errors import InvalidBodyError

if TYPE_CHECKING:
    from fastapi.dependencies.models import Dependant

_FIELDS: dict[int, tuple[object, frozenset[str]]] = {}


def refuse_misplaced_fields(request: Request, body: object, honoured: Collection[str] = ()) -> None:
    """Refuse the query parameters that have the name of a field of a body, unless the route reads them.

    Args:
        request: a request that writes.
        body: the type of its body.
        honoured: the parameters that the handler reads without declaring them.

    Raises:
        InvalidBodyError: there is one.
    """
    if not request.scope["query_string"]:
        return
    declared = {*honoured, *_list_parameters(request.scope["route"].dependant)}
    for name in request.query_params:
        if name not in declared and name in _list_fields(body):
            raise InvalidBodyError(f"{name!r} is not a query parameter here; write it into the body", field=name)


def _list_parameters(dependant: Dependant) -> Iterator[str]:
    yield from (field.alias for field in dependant.query_params)
    for dependency in dependant.dependencies:
        yield from _list_parameters(dependency)


def _list_fields(body: Any) -> frozenset[str]:
    """Return the names of all fields of a type, also those of its entries and inner objects."""
    if id(body) not in _FIELDS:  # not every type is hashable, and the entry keeps it alive
        schema = TypeAdapter(body).json_schema()
        objects = (schema, *schema.get("$defs", {}).values())
        _FIELDS[id(body)] = body, frozenset(name for found in objects for name in found.get("properties", ()))
    return _FIELDS[id(body)][1]
