"""Reads the parameters of path and query for handlers that need nothing else from FastAPI's solver.

The solver examines the type of each parameter in each request, to tell single values from lists and models. Here that
is done once. FastAPI's own fields still validate the values and word the errors, in the same order, and FastAPI reads
every parameter that is not a single value of a plain type.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import NoneType, UnionType
from typing import TYPE_CHECKING, Any, Literal, Union, get_args, get_origin
from uuid import UUID

from fastapi.dependencies.utils import SolvedDependency, request_params_to_args
from starlette.datastructures import QueryParams
from starlette.responses import Response

if TYPE_CHECKING:
    from fastapi._compat import ModelField
    from fastapi.dependencies.models import Dependant
    from starlette.requests import HTTPConnection

_PLAIN_TYPES = (int, str, float, bool, Decimal, UUID, date, datetime, time, timedelta, NoneType)
_UNKNOWN: Any = object()


class SimpleParameters:
    """The parameters of one handler."""

    def __init__(self, handler: Dependant) -> None:
        self._fields = [*handler.path_params], [*handler.query_params]
        self._in_path = [_Parameter.of(field, "path") for field in handler.path_params]
        self._in_query = [_Parameter.of(field, "query") for field in handler.query_params]

    @classmethod
    def of(cls, handler: Dependant) -> SimpleParameters | None:
        """Return the parameters of a handler, or None if it has others, such as a body or a dependency."""
        wants = (each.name for each in fields(handler) if each.name.endswith(("_params", "_param_name")))
        others = (getattr(handler, name) for name in wants if name not in ("path_params", "query_params"))
        return None if handler.dependencies or any(others) else cls(handler)

    def are_all_of(self, handler: Dependant) -> bool:
        """Return whether a handler still has just these parameters. Libraries add some to finished routes."""
        has_others = handler.header_params or handler.cookie_params or handler.body_params
        return not has_others and self._fields == (handler.path_params, handler.query_params)

    def solve(self, request: HTTPConnection, values: dict[str, Any]) -> SolvedDependency:
        """Add the values of a request to `values`, and return what the solver would."""
        errors: list[Any] = []
        for parameter in self._in_path:
            errors += parameter.read(request.path_params, values)
        for parameter in self._in_query:
            errors += parameter.read(request.query_params, values)
        return SolvedDependency(
            values=values, errors=errors, background_tasks=None, response=_Additions(), dependency_cache={}
        )


class _Additions(Response):
    """The status and the headers that FastAPI adds to the answer: none. Unlike a `Response`, it renders no body."""

    def __init__(self) -> None:
        self.raw_headers, self.status_code = [], None  # type: ignore[assignment]


@dataclass(frozen=True, slots=True)
class _Parameter:
    field: ModelField
    place: str
    key: str | None  # its name in a request; None if FastAPI has to read it
    default: Any  # its value if it is missing; `_UNKNOWN` if that is an error, or may differ between requests

    @classmethod
    def of(cls, field: ModelField, place: str) -> _Parameter:
        info = field.field_info
        has_one_name = info.validation_alias in (None, field.alias) and not getattr(field, "config", None)
        if not has_one_name or not _is_plain(info.annotation):
            return cls(field, place, None, _UNKNOWN)
        has_validator = any(hasattr(e, "func") or hasattr(e, "__get_pydantic_core_schema__") for e in info.metadata)
        if has_validator or info.default_factory is not None or info.validate_default:
            return cls(field, place, field.alias, _UNKNOWN)
        default = request_params_to_args([field], QueryParams())[0].get(field.name, _UNKNOWN)
        return cls(field, place, field.alias, default if _is_plain(type(default)) else _UNKNOWN)

    def read(self, given: Mapping[str, Any], values: dict[str, Any]) -> list[Any]:
        """Add the value of the parameter to `values`, or return its errors."""
        if self.key is not None and (text := given.get(self.key)) is not None:
            value, errors = self.field.validate(text, values, loc=(self.place, self.key))
            if not errors:
                values[self.field.name] = value
            return errors
        if self.default is not _UNKNOWN:
            values[self.field.name] = self.default
            return []
        found, errors = request_params_to_args([self.field], given)
        values.update(found)
        return errors


def _is_plain(kind: Any) -> bool:
    """Return whether a type has single values that cannot be changed."""
    if get_origin(kind) in (Union, UnionType):
        return all(map(_is_plain, get_args(kind)))
    if isinstance(kind, type) and issubclass(kind, Enum):
        return not issubclass(kind, list | tuple | set | frozenset)
    return get_origin(kind) is Literal or kind in _PLAIN_TYPES
