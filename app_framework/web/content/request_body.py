"""Bodies of requests. One declaration gives the check, the message for each error and the API documentation.

    class NewTable(RequestBody):
        \"\"\"A keyed table to create.\"\"\"

        name: str = Field(max_length=100, description="The name of the table.")
        copies: int = Field(2, ge=1, le=100)

    @router.post("/tables")
    async def create_table(table: JsonBody[NewTable]) -> Response:

A body is read as JSON with every content type, because curl sends a different one by default. Fields are written in
camel case. All errors are reported at once: "copies is an integer from 1 to 100, and not 0".
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Generic, Self, TypeVar

from pydantic import BaseModel, BeforeValidator, ConfigDict, ValidationError, WithJsonSchema
from pydantic.alias_generators import to_camel
from starlette.requests import Request

from app_framework._internal.text.durations import parse_seconds
from app_framework.errors import near_matches
from app_framework.web.content.encoding import dumps, loads, read_body, read_json
from app_framework.web.content.misplaced_fields import refuse_misplaced_fields
from app_framework.web.errors import InvalidBodyError

T = TypeVar("T")
B = TypeVar("B", bound="RequestBody")
PARSED_AT_ONCE_BYTES = 32 * 1024
"""Larger bodies are parsed in a thread, so that other requests do not wait."""
ERRORS_MAX = 20
VALUE_CHARS_MAX = 80
"""The most characters of a wrong value that a message repeats."""

_KINDS = {
    "string": ("a text", "texts"),
    "integer": ("an integer", "integers"),
    "number": ("a number", "numbers"),
    "boolean": ("true or false", "booleans"),
    "array": ("a list", "lists"),
    "object": ("an object", "objects"),
    "null": ("null", "nulls"),
}
"""The JSON types in messages: one value, and several."""
_EXCLUSIVE_BOUNDS = {"exclusiveMinimum": "above", "exclusiveMaximum": "below"}


async def parsed(body: bytes, parse: Callable[[bytes], T]) -> T:
    """Parse a body, a large one in a thread."""
    return parse(body) if len(body) <= PARSED_AT_ONCE_BYTES else await asyncio.to_thread(parse, body)


class FieldError(ValueError):
    """Raised by a validator with its own sentence. The response names the checked place."""


class RequestBody(BaseModel):
    """Base of bodies. An empty body stands for an empty object, and unknown fields are refused.

    Attributes:
        bytes_max: the largest body; 0 for the limit of the server.
        place_format: how the field of an error shows a place in a list.
        is_read: whether its routes change nothing. The others refuse its fields as query parameters.
    """

    model_config = ConfigDict(alias_generator=to_camel, extra="forbid", strict=True, frozen=True, defer_build=True)

    bytes_max: ClassVar[int] = 0
    place_format: ClassVar[str] = "[{}]"
    is_read: ClassVar[bool] = False

    @staticmethod
    def parse(body: bytes, /) -> object:
        """Return the JSON of a body."""
        return loads(body)

    @classmethod
    def read(cls, body: bytes) -> Self:
        """Return the checked content of a body.

        Raises:
            InvalidBodyError: it is not JSON, or has errors; the error has all of them.
        """
        return cls.check(read_json(body, cls.parse) if body.strip() else {})

    @classmethod
    def check(cls, document: object) -> Self:
        """Return the checked content of a parsed body; see `read`."""
        if not isinstance(document, Mapping):
            raise InvalidBodyError(f"the body is an object with {', '.join(_schema(cls)['properties'])}")
        try:
            return cls.model_validate(document)
        except ValidationError as error:
            entries = tuple(islice(_list_errors(error, document, cls), ERRORS_MAX))
        first = entries[0]
        raise InvalidBodyError(first.reason, field=first.field, near=first.near, problems=entries)

    @classmethod
    def is_required(cls) -> bool:
        """Return whether a body without fields has errors."""
        return any(field.is_required() for field in cls.model_fields.values())


if TYPE_CHECKING:
    JsonBody = Annotated[T, "body"]
else:

    class JsonBody:
        """A parameter of a request handler that receives the body: ``table: JsonBody[NewTable]``."""

        def __class_getitem__(cls, model: type[RequestBody]) -> Any:
            from fastapi import Depends

            return Annotated[model, Depends(BodyReader(model))]


class BodyReader(Generic[B]):
    """Reads the body of a request. FastAPI calls it as a dependency."""

    __slots__ = ("__signature__", "model")

    def __init__(self, model: type[B]) -> None:
        self.model = model
        kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
        self.__signature__ = inspect.Signature([inspect.Parameter("request", kind, annotation=Request)])

    async def __call__(self, request: Request) -> B:
        """Return the checked body."""
        if not self.model.is_read:
            refuse_misplaced_fields(request, self.model)
        bytes_max = self.model.bytes_max
        body = await read_body(request, bytes_max) if bytes_max else await request.body()
        return await parsed(body, self.model.read)


@cache
def _schema(model: type[RequestBody]) -> dict[str, Any]:
    return model.model_json_schema()


def _list_errors(error: ValidationError, document: object, model: type[RequestBody]) -> Iterator[InvalidBodyError]:
    """Yield an error for each wrong place of a body."""
    schema = _schema(model)
    found = error.errors(include_url=False)
    unknown = [str(entry["loc"][-1]) for entry in found if entry["type"] == "extra_forbidden"]
    seen = set()
    for entry in found:
        path, value, node = _place(entry["loc"], document, schema, is_missing=entry["type"] == "missing")
        if path in seen:  # each alternative of a union has its own errors
            continue
        seen.add(path)
        field = "".join(model.place_format.format(step) if isinstance(step, int) else f".{step}" for step in path)
        field = field.removeprefix(".") or "body"
        match entry["type"]:
            case "value_error" if isinstance(own := entry.get("ctx", {}).get("error"), FieldError):
                yield InvalidBodyError(str(own), field=field)
            case "extra_forbidden":
                _, _, parent = _place(entry["loc"][:-1], document, schema)
                near = near_matches(str(path[-1]), parent.get("properties", ()))
                yield InvalidBodyError(f"there is no field {field!r}", field=field, near=near)
            case "missing":
                if not near_matches(str(path[-1]), unknown):  # else it is probably there, but misspelt
                    about = node.get("description", "").rstrip(".")
                    about = f": {about[0].lower()}{about[1:]}" if about else ""
                    yield InvalidBodyError(f"{field!r} is missing; it is {expected(node, schema)}{about}", field=field)
            case "string_too_long":
                subject = f"the name of {field!r}" if entry["loc"][-1] == "[key]" else repr(field)
                limit = entry["ctx"]["max_length"]
                yield InvalidBodyError(f"{subject} has at most {limit:,} characters", field=field)
            case "too_long":
                # The error has the limit, wherever the schema has it, and whichever alternative of a union it is from.
                limit = entry["ctx"]["max_length"]
                permitted = expected(node, schema)
                if f" {limit:,} " not in permitted:
                    permitted += f" with at most {limit:,} entries"
                yield InvalidBodyError(f"{field} is {permitted}, and has {len(entry['input']):,}", field=field)
            case _:
                shown = dumps(value).decode("utf-8", "replace")
                shown = shown if len(shown) <= VALUE_CHARS_MAX else f"{shown[:VALUE_CHARS_MAX]}…"
                yield InvalidBodyError(f"{field} is {expected(node, schema)}, and not {shown}", field=field)


def _place(
    location: Sequence[str | int], document: object, schema: Mapping[str, Any], *, is_missing: bool = False
) -> tuple[tuple[str | int, ...], object, Mapping[str, Any]]:
    """Return the path to a place in a body, its value and its schema.

    The locations of pydantic also name the alternatives of unions, which are not in the body.
    """
    path: list[str | int] = []
    value = document
    node = schema
    for number, step in enumerate(location, start=1):
        is_there = step in value if isinstance(value, Mapping) else isinstance(value, list) and isinstance(step, int)
        inner = _find_child_schema(node, step, schema)
        if not is_there and not (is_missing and number == len(location)):
            continue
        value = value[step] if is_there else None  # type: ignore[index]
        path.append(step)
        node = inner or {}
    return tuple(path), value, node


def _find_child_schema(node: Mapping[str, Any], step: str | int, schema: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the schema of a field or an element; None if there is none."""
    for alternative in _alternatives(node, schema):
        found = alternative.get("items") if isinstance(step, int) else alternative.get("properties", {}).get(step)
        found = found or (alternative.get("additionalProperties") if isinstance(step, str) else None)
        if isinstance(found, Mapping):
            return found
    return None


def _alternatives(node: Mapping[str, Any], schema: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the schemas of which one has to fit, without references."""
    if reference := node.get("$ref"):
        node = schema["$defs"][reference.rpartition("/")[2]]
    several = node.get("anyOf") or node.get("oneOf")
    return [found for branch in several for found in _alternatives(branch, schema)] if several else [node]


def expected(node: Mapping[str, Any], schema: Mapping[str, Any]) -> str:
    """Return what a JSON schema permits, in words.

    >>> expected({"type": "integer", "minimum": 1, "maximum": 1000}, {})
    'an integer from 1 to 1,000'
    >>> expected({"anyOf": [{"enum": ["disk", "memory"]}, {"type": "array", "items": {"type": "string"}}]}, {})
    'disk, memory or a list of texts'
    """
    words: list[str] = []
    for alternative in _alternatives(node, schema):
        if "enum" in alternative or "const" in alternative:
            words += map(str, alternative.get("enum", [alternative.get("const")]))
        elif alternative.get("type") != "null":
            words.append(_kind(alternative, schema))
    *before, last = dict.fromkeys(words or ["null"])
    return f"{', '.join(before)} or {last}" if before else last


def _kind(node: Mapping[str, Any], schema: Mapping[str, Any]) -> str:
    if node.get("format") in _FORMATS:
        example = f" such as {node['examples'][0]}" if node.get("examples") else ""
        return f"{_FORMATS[node['format']]}{example}"
    kind = _KINDS.get(node.get("type", ""), ("a value", ""))[0]
    if kind == "a list":
        first, *_ = _alternatives(node.get("items", {}), schema)
        several = _KINDS.get(first.get("type", ""), ("", "entries"))[1]
        return f"a list of {_describe_range(node, 'Items', '{} to {} ', '{} or more ', 'at most {} ')}{several}"
    if kind == "a text":
        range_ = _describe_range(node, "Length", " of {} to {}", " of at least {}", " of at most {}")
        return f"a text{range_}{' characters' if range_ else ''}"
    exclusive = (f" {word} {node[name]:,}" for name, word in _EXCLUSIVE_BOUNDS.items() if name in node)
    return kind + "".join(exclusive) + _describe_range(node, "imum", " from {} to {}", " from {}", " up to {}")


def _describe_range(node: Mapping[str, Any], name: str, both: str, low: str, high: str) -> str:
    """Return the bounds of a schema in the form for those that it has."""
    least, most = (node.get(f"{bound}{name}") for bound in ("min", "max"))
    if least is not None and most is not None:
        form = both
    elif least is not None:
        form = low
    else:
        form = high
    bounds = [f"{bound:,}" for bound in (least, most) if bound is not None]
    return form.format(*bounds) if bounds else ""


Seconds = Annotated[
    float,
    BeforeValidator(parse_seconds),
    WithJsonSchema({"type": ["string", "number"], "format": "duration", "examples": ["500ms"]}),
]
"""A time in a body, as a text with a unit or a number of seconds."""

_FORMATS = {"duration": "a time", "date-time": "a time with its zone"}
"""The names of text formats in messages."""
