"""Reads the path and query parameters of a handler by a plan that is made once.

For each request, FastAPI's solver examines the annotation of every parameter again, and parses the query, the headers
and the cookies even if the handler uses none of them. A plan says in advance under which key each value is. FastAPI's
own functions still validate the values and the body, and choose the defaults, because its releases differ in these.

A plan exists only for single values that have no validator of the application. So nobody notices that a request with a
wrong or missing value is read again by the solver, which then reports the errors.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import TYPE_CHECKING, Any, Literal, Union, get_args, get_origin
from urllib.parse import parse_qsl
from uuid import UUID

from fastapi.dependencies import utils
from fastapi.dependencies.models import Dependant
from fastapi.params import Form
from starlette.requests import HTTPConnection, Request
from starlette.responses import Response

if TYPE_CHECKING:
    from fastapi._compat import ModelField

_IMMUTABLE_TYPES = (int, str, float, bool, UUID, date, datetime, time, timedelta, Decimal, NoneType)
_CONSTRAINTS = frozenset({"Gt", "Ge", "Lt", "Le", "MultipleOf", "MinLen", "MaxLen", "_PydanticGeneralMetadata"})
"""The classes in which pydantic stores the arguments of `Query` and `Path`. The last one has `pattern`."""
_DESCRIPTIVE_ATTRIBUTES = ("call", "name", "path", "scope", "use_cache")
_PLANNED_ATTRIBUTES = ("path_params", "query_params", "body_params", "request_param_name")
SOLVED_ATTRIBUTES = tuple(field.name for field in fields(Dependant) if field.name not in _DESCRIPTIVE_ATTRIBUTES)
"""The attributes of a handler that give the solver work. This includes any that a later FastAPI adds."""
_REQUIRED = object()


@dataclass(frozen=True, slots=True)
class PlainArguments:
    """Takes the place of the solver for one handler."""

    handler: Dependant
    path: tuple[_Parameter, ...]
    query: tuple[_Parameter, ...]
    whole_body: ModelField | None  # the only parameter of the body, unless that is a form

    async def solve(
        self, request: HTTPConnection, arguments: Mapping[str, Any], components: Mapping[str, Any]
    ) -> utils.SolvedDependency | None:
        """Return what the solver would, or None if it has to read the request, as for a wrong or missing value.

        Args:
            request: the request to read.
            arguments: those that FastAPI has passed to the solver.
            components: the values of the handler's dependencies.
        """
        # A route class may read the query in its own way, through a subclass or by replacing the parsed query.
        if type(request) is not Request or "_query_params" in vars(request):
            return None
        values = {**components}
        if self.path and not _read_values(self.path, request.scope["path_params"], values):
            return None
        if self.query:
            query = dict(parse_qsl(request.scope["query_string"].decode("latin-1"), keep_blank_values=True))
            if not _read_values(self.query, query, values):
                return None
        errors: list[Any] = []
        if self.whole_body is not None and not arguments["embed_body_fields"]:
            values[self.whole_body.name], errors = utils._validate_value_with_model_field(
                field=self.whole_body, value=arguments["body"], values={}, loc=("body",)
            )
        elif self.handler.body_params:
            body, errors = await utils.request_body_to_args(
                self.handler.body_params, arguments["body"], arguments["embed_body_fields"]
            )
            values.update(body)
        if self.handler.request_param_name:
            values[self.handler.request_param_name] = request
        return utils.SolvedDependency(values, errors, None, _UNUSED_RESPONSE, {})


def plan_arguments(handler: Dependant) -> PlainArguments | None:
    """Return the plan for a handler, or None if it has dependencies or other parameters that need the solver."""
    if any(getattr(handler, name) for name in SOLVED_ATTRIBUTES if name not in _PLANNED_ATTRIBUTES):
        return None
    if not all(map(_is_plain, (*handler.path_params, *handler.query_params))):
        return None
    path = tuple(map(_plan_parameter, handler.path_params))
    query = tuple(map(_plan_parameter, handler.query_params))
    bodies = handler.body_params
    is_whole = len(bodies) == 1 and not isinstance(bodies[0].field_info, Form)
    return PlainArguments(handler, path, query, bodies[0] if is_whole else None)


@dataclass(frozen=True, slots=True)
class _Parameter:
    field: ModelField
    key: str  # its name in the request
    default: object  # `_REQUIRED` if the solver has to report that it is missing


def _read_values(parameters: tuple[_Parameter, ...], received: Mapping[str, Any], values: dict[str, Any]) -> bool:
    """Add parameters to the values of a handler, and return whether all are valid."""
    for parameter in parameters:
        given = received.get(parameter.key)
        if given is not None:
            value, errors = utils._validate_value_with_model_field(
                field=parameter.field, value=given, values=values, loc=()
            )
            if errors:
                return False
        elif (value := parameter.default) is _REQUIRED:
            return False
        values[parameter.field.name] = value
    return True


def _is_plain(field: ModelField) -> bool:
    """Return whether a parameter has one key and one value, and whether all requests can share its default."""
    declared = field.field_info
    return (
        _is_immutable(declared.annotation)
        and all(type(constraint).__name__ in _CONSTRAINTS for constraint in declared.metadata)
        and isinstance(declared.validation_alias, str | None)
        and declared.default_factory is None
        and (declared.is_required() or _is_immutable(type(declared.default)))
    )


def _is_immutable(annotation: object) -> bool:
    origin = get_origin(annotation)
    if origin is Union:
        return all(map(_is_immutable, get_args(annotation)))
    is_enum = origin is None and isinstance(annotation, type) and issubclass(annotation, Enum)
    return is_enum or origin is Literal or annotation in _IMMUTABLE_TYPES


def _plan_parameter(field: ModelField) -> _Parameter:
    # Older releases of FastAPI convert a default to the type of its parameter, and newer ones do not.
    defaults, errors = utils.request_params_to_args([field], {})
    return _Parameter(field, utils.get_validation_alias(field), _REQUIRED if errors else defaults[field.name])


def _create_unused_response() -> Response:
    response = Response()
    del response.headers["content-length"]
    response.status_code = None  # type: ignore[assignment]
    return response


_UNUSED_RESPONSE = _create_unused_response()
"""FastAPI copies the status and the headers that a handler has set on its parameter `response`. These have none."""
