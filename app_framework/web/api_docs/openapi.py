"""API documentation: what each route takes and returns, beside what FastAPI sees in its parameters.

    @router.get("/tables/{table}")
    @answers(Table, "UNKNOWN_TABLE")
    async def read_table(table: Name, tables: Autowired[KeyedTables]) -> Response:
        \"\"\"Show a keyed table. All nodes have the same settings.\"\"\"

`Table` is a `TypedDict` or another type that pydantic describes. A small object may be written as its fields, and a
list with its element: ``[{"key": str, "version?": int}]``. The question mark is for a field that may be missing.

The first sentence of the docstring is the summary.
"""

from __future__ import annotations

import pkgutil
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Annotated, Any, TypedDict

from fastapi.routing import APIRoute, iter_route_contexts
from pydantic import Field, TypeAdapter
from starlette.requests import Request
from starlette.routing import BaseRoute

from app_framework.boot.decorators import mark, marker_of
from app_framework.security.access_rule import ANYONE, Needs
from app_framework.web.content.misplaced_fields import refuse_misplaced_fields
from app_framework.web.content.request_body import BodyReader, RequestBody
from app_framework.web.problems import CODES, PROBLEM_JSON, Facts
from app_framework.web.serving.guard import SAFE_METHODS

JSON = "application/json"
TEXT = {"type": "string"}
BINARY = {"type": "string", "format": "binary"}
ETAG = {"ETag": "Changes with the model, the data and the query."}
_EVERYWHERE = ("INVALID_REQUEST", "OVERLOADED", "INTERNAL", "SERVICE_UNAVAILABLE", "TIMEOUT")
_UNSAFE = ("FORBIDDEN", "TOO_LARGE")
_NAMED = ("NOT_FOUND",)
"""Errors that only routes with a path parameter can return, because something with that name may not exist."""

SECURITY_SCHEMES: dict[str, Any] = {
    "basic": {"type": "http", "scheme": "basic", "description": "Name and password of a user."},
    "bearer": {"type": "http", "scheme": "bearer", "description": "Token of a program."},
}


def about(text: str, **more: Any) -> Any:
    """Return the description of a field, for `Annotated`."""
    return Field(description=text, **more)


def header(name: str, description: str, example: str) -> dict[str, Any]:
    """Return the description of a header of requests, for `parameters`."""
    return {"name": name, "in": "header", "schema": TEXT, "description": description, "example": example}


class Mistake(TypedDict):
    """One error in a request."""

    code: Annotated[str, about("The kind of error.", json_schema_extra={"enum": sorted(CODES)})]
    field: Annotated[str | None, about("The place in the request.")]
    detail: Annotated[str, about("What is wrong, and what to do.")]
    near: Annotated[list[str], about("Similar names that may be meant.")]


class Problem(Facts):
    """The reason why a request failed (RFC 9457)."""

    type: Annotated[str, about("The code as a URI.", examples=["urn:app-framework:problem:unknown-level"])]
    title: Annotated[str, about("A human-readable summary of this kind of problem.")]
    status: Annotated[int, about("The HTTP status.")]
    detail: Annotated[str, about("What is wrong with this request, in a sentence.")]
    code: Annotated[
        str,
        about(
            "The code shared by all errors, or `INVALID_QUERY` if their codes differ.",
            json_schema_extra={"enum": sorted(CODES)},
        ),
    ]
    errors: Annotated[list[Mistake], about("All errors that were found.", min_length=1)]


@dataclass(frozen=True, slots=True)
class Answers:
    """The arguments of `answers`."""

    type: object
    codes: tuple[str, ...]
    takes: object
    status: int
    formats: Mapping[str, object]
    body_formats: Mapping[str, object]
    headers: Mapping[str, str]
    parameters: Sequence[Mapping[str, Any]] | str
    others: Mapping[int, str]


def answers[F: Callable[..., Any]](
    type_: object = None,
    *codes: str,
    takes: object = None,
    status: int = 200,
    formats: Mapping[str, object] | None = None,
    body_formats: Mapping[str, object] | None = None,
    headers: Mapping[str, str] | None = None,
    parameters: Sequence[Mapping[str, Any]] | str = (),
    others: Mapping[int, str] | None = None,
) -> Callable[[F], F]:
    """Describe the responses of a request handler. Write it below the decorator of the route.

    On a class of routes, it adds codes and parameters to all of them. A type may also be a JSON schema, or a name as
    ``module:Type``, which is imported with the first request for the documentation.

    Args:
        type_: the type of the JSON response; None for another media type.
        *codes: the codes of problems, beside those of every route, such as NOT_FOUND with a name in the path.
        takes: the type of the JSON body, if the handler reads it by itself. A `JsonBody` parameter is found.
        status: the status of the response.
        formats: the types of further media types of the response.
        body_formats: the types of further media types of the body.
        headers: headers of the response, with a sentence for each.
        parameters: parameters that the handler reads by itself, as OpenAPI describes them; or ``module:NAME``.
        others: responses with another status, with a sentence for each.
    """
    marked = Answers(
        type_, codes, takes, status, formats or {}, body_formats or {}, headers or {}, parameters, others or {}
    )
    return lambda function: mark(function, marked)


def refuse_described_fields(request: Request, honoured: Collection[str] = ()) -> None:
    """Call `refuse_misplaced_fields` for a write whose handler reads the body that `answers` describes by itself."""
    if request.scope["query_string"] and (marked := marker_of(request.scope["route"].endpoint, Answers)):
        for body in (marked.takes, *marked.body_formats.values()):
            if body is not None and not isinstance(body, Mapping):  # a JSON schema describes bytes or rows
                refuse_misplaced_fields(request, body, honoured)


async def check_query_string(request: Request) -> None:
    """A dependency that calls `refuse_described_fields`."""
    refuse_described_fields(request)


@dataclass(frozen=True, slots=True)
class Access:
    """The login and the role that a request needs."""

    role: Needs = ANYONE
    is_guarded: bool = False  # whether the route has `requires`


def complete(
    schema: dict[str, Any], routes: Sequence[BaseRoute], access_of: Callable[[str, str], Access] | None = None
) -> dict[str, Any]:
    """Add what FastAPI does not know to its description of an application, and return the description.

    Args:
        schema: the description; it is changed in place.
        routes: the routes of the application.
        access_of: returns what a method and a path need; None if nobody has to log in.
    """
    components = schema.setdefault("components", {}).setdefault("schemas", {})
    for unused in ("HTTPValidationError", "ValidationError"):
        components.pop(unused, None)
    types = _Types()
    described = {
        (route.path_format, method.lower()): (route.original_route, marked)
        for route in iter_route_contexts(routes)
        if isinstance(route.original_route, APIRoute) and (marked := marker_of(route.endpoint, Answers)) is not None
        for method in route.methods or ()
    }
    for path, methods in schema.get("paths", {}).items():
        for method, operation in methods.items():
            codes = [
                *_EVERYWHERE,
                *(() if method.upper() in SAFE_METHODS else _UNSAFE),
                *(_NAMED if "{" in path else ()),
            ]
            if (path, method) in described:
                route, marked = described[path, method]
                _describe(route, marked, operation, types)
                for marker in filter(None, (marked, marker_of(type(route), Answers))):
                    codes += marker.codes
                    own = (
                        pkgutil.resolve_name(marker.parameters)
                        if isinstance(marker.parameters, str)
                        else marker.parameters
                    )
                    operation["parameters"] = [*operation.get("parameters", ()), *own]
            access = access_of(method.upper(), path) if access_of else Access()
            _add_problems(operation, types, codes, access)
            if access_of and access == Access():  # the node's credentials are optional
                operation.setdefault("security", [{}, *({name: []} for name in SECURITY_SCHEMES)])
    components |= types.definitions(components)
    if access_of is not None:
        schema["components"]["securitySchemes"] = SECURITY_SCHEMES | schema["components"].get("securitySchemes", {})
        schema["security"] = [{name: []} for name in SECURITY_SCHEMES]
    return schema


class _Types:
    """The types in a description. Their schemas are made together, so that each is defined once."""

    def __init__(self) -> None:
        self._schemas: dict[Any, dict[str, Any]] = {}

    def schema_of(self, type_: object) -> dict[str, Any]:
        """Return a schema. Parts of it may be objects that `definitions` completes."""
        if isinstance(type_, list):
            return {"type": "array", "items": self.schema_of(type_[0])}
        if not isinstance(type_, Mapping):
            return self._schemas.setdefault(type_, {})
        if isinstance(type_.get("type"), str):
            return dict(type_)  # it is a JSON schema
        fields = {name.removesuffix("?"): self.schema_of(field_type) for name, field_type in type_.items()}
        return {"type": "object", "required": [name for name in fields if name in type_], "properties": fields}

    def content(self, type_: object, formats: Mapping[str, object]) -> dict[str, Any]:
        """Return the media types of a body with their schemas."""
        every = {**({} if type_ is None else {JSON: type_}), **formats}
        return {media_type: {"schema": self.schema_of(body_type)} for media_type, body_type in every.items()}

    def problems(self, *codes: str) -> dict[str, Any]:
        """Return the responses for some codes by their status.

        >>> _Types().problems("UNKNOWN_CUBE")["404"]["description"]
        'There is no such cube (`UNKNOWN_CUBE`)'
        """
        found: dict[str, Any] = {}
        for code in codes:
            status, title = CODES[code]
            description = f"{title} (`{code}`)"
            if before := found.get(str(status)):
                description = f"{before['description']}; {description[0].lower()}{description[1:]}"
            example = {"title": title, "status": status, "detail": "What is wrong with this request.", "code": code}
            content = {PROBLEM_JSON: {"schema": self.schema_of(Problem), "example": example}}
            found[str(status)] = {"description": description, "content": content}
        return found

    def definitions(self, taken: Iterable[str]) -> dict[str, Any]:
        """Return the definitions of all types by name, and complete the schemas that refer to them.

        Args:
            taken: the names of the application's own types.
        """
        if not self._schemas:
            return {}
        types = [pkgutil.resolve_name(model) if isinstance(model, str) else model for model in self._schemas]
        adapters: Any = [(number, "validation", TypeAdapter(model)) for number, model in enumerate(types)]
        for prefix in ("", "Framework"):
            template = f"#/components/schemas/{prefix}{{model}}"
            schemas, found = TypeAdapter.json_schemas(adapters, ref_template=template)
            definitions = {f"{prefix}{name}": _tidy(schema) for name, schema in found["$defs"].items()}
            if definitions.keys().isdisjoint(taken):
                break
        for place, schema in zip(self._schemas.values(), schemas.values(), strict=True):
            place.update(schema)
        return definitions


def _tidy(definition: dict[str, Any]) -> dict[str, Any]:
    """Remove what pydantic adds to a field and no reader needs: a title like its name, and null as default."""
    for field in definition.get("properties", {}).values():
        field.pop("title", None)
        if field.get("default", "") is None:
            del field["default"]
    return definition


def _describe(route: APIRoute, marked: Answers, operation: dict[str, Any], types: _Types) -> None:
    """Add what `answers` and the docstring say about a route."""
    summary, *rest = _SENTENCE_END.split(route.description, maxsplit=1)
    operation |= {"summary": " ".join(summary.replace("`", "").split()).removesuffix("."), "description": "".join(rest)}
    response: dict[str, Any] = {"description": HTTPStatus(marked.status).phrase}
    response["content"] = types.content(marked.type, marked.formats)
    if marked.headers:
        response["headers"] = {name: {"schema": TEXT, "description": text} for name, text in marked.headers.items()}
    operation["responses"] = {str(marked.status): response}
    if "ETag" in marked.headers:
        operation["responses"]["304"] = {"description": "The answer with the `ETag` in `If-None-Match` is still valid."}
    operation["responses"] |= {str(status): {"description": text} for status, text in marked.others.items()}
    readers = (
        dependency.call for dependency in route.dependant.dependencies if isinstance(dependency.call, BodyReader)
    )
    takes = next((reader.model for reader in readers), marked.takes)
    if body := types.content(takes, marked.body_formats):
        is_optional = isinstance(takes, type) and issubclass(takes, RequestBody) and not takes.is_required()
        operation["requestBody"] = {"required": not is_optional, "content": body}


_SENTENCE_END = re.compile(r"(?<=[.])\s+")


def _add_problems(operation: dict[str, Any], types: _Types, codes: Iterable[str], access: Access) -> None:
    """Add the problems with some codes, and the responses to requests without the required role."""
    responses = operation.setdefault("responses", {})
    # FastAPI documents 422 for failed validation. This application responds with 400 and a problem instead.
    if "HTTPValidationError" in str(responses.get("422", "")):
        del responses["422"]
    roles = () if access == Access() else ("UNAUTHENTICATED", "FORBIDDEN")
    problems = types.problems(*sorted({*codes, *roles}, key=list(CODES).index))
    if access.role is not ANYONE:
        problems["403"]["description"] += f", also without the role `{access.role.value}`"
    operation["responses"] = dict(sorted({**problems, **responses}.items()))
