"""Sends generated requests to generated handlers, in an application and in plain FastAPI, and compares the responses.

It imports nothing of the tests, so that installations with other releases of FastAPI can run it:

    python generated_routes.py SEED
"""

from __future__ import annotations

import asyncio
import inspect
import itertools
import sys
from collections import Counter
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from random import Random
from typing import Annotated, Any, Literal
from unittest import mock
from uuid import UUID

from fastapi import APIRouter, Body, Cookie, Depends, FastAPI, Header, Path, Query, Request, Response
from fastapi.dependencies import utils
from fastapi.exception_handlers import request_validation_exception_handler
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from pydantic import AfterValidator, AliasChoices, BaseModel
from starlette.datastructures import QueryParams
from starlette.types import ASGIApp, Message

from app_framework.testing import ContextRunner
from app_framework.web import Autowired, WebApp
from app_framework.web.autoconfigure import WebAutoConfiguration

HANDLERS = 120
REQUESTS_EACH = 12
ADDED_HEADERS = (b"x-request-id", b"x-content-type-options")
"""The framework sends these with every response."""


class Colour(Enum):
    """An enumeration of texts."""

    RED = "red"


class Size(IntEnum):
    """An enumeration of numbers."""

    SMALL = 1


class Order(BaseModel):
    """A body, or a model of the query."""

    amount: int = 1


class Catalog:
    """A component."""

    def __repr__(self) -> str:
        return "catalog"


class Counters:
    """Functions of the application whose results show how often they were called."""

    def __init__(self) -> None:
        self._numbers = itertools.count()

    def draw_number(self) -> int:
        return next(self._numbers)

    def add_number(self, value: int) -> int:
        return value + next(self._numbers)


class LowerCaseRequest(Request):
    """A request of the application that reads the query in its own way."""

    @property
    def query_params(self) -> QueryParams:
        return QueryParams(self.scope["query_string"].lower())


class ReportingRoute(APIRoute):
    """Reports errors as plain FastAPI does, where the framework would write problem+json."""

    def get_route_handler(self) -> Callable[[Request], Any]:
        handle = super().get_route_handler()

        async def report(request: Request) -> Response:
            if request.headers["x-lower"] == "subclass":
                request = LowerCaseRequest(request.scope, request.receive)
            elif request.headers["x-lower"] == "attribute":
                request._query_params = QueryParams(request.scope["query_string"].lower())
            try:
                return await handle(request)
            except RequestValidationError as error:
                return await request_validation_exception_handler(request, error)

        return report


# Each type has texts that it accepts, and defaults, of which some have another type.
TYPES: list[tuple[Any, list[str], list[object]]] = [
    (int, ["1", "12", "-3", "1_0", "1.0", "%201"], [3, "4"]),
    (float, ["1", "1.5", "1e3", "inf"], [1, 2.5]),
    (str, ["a+b", "%C3%A4", "%FF", "x;y=1", "ABC", "1"], ["", "text"]),
    (bool, ["true", "0", "YES"], [False, 1]),
    (Decimal, ["1.50", "7"], [Decimal("1.0"), 2]),
    (date, ["2024-02-29", "86400", "2024-02-29T00:00:00"], [date(2020, 1, 1), "2020-01-02"]),
    (datetime, ["2024-02-29T10:00:00Z", "2024-02-29", "12"], [None]),
    (time, ["10:30"], [time(1)]),
    (timedelta, ["PT1H", "01:00:00"], [timedelta(1)]),
    (UUID, [str(UUID(int=5)), UUID(int=6).hex], [UUID(int=1)]),
    (Colour, ["red"], [Colour.RED, "red"]),
    (Size, ["1"], [Size.SMALL]),
    (Literal["a", 1], ["a", "1"], ["a"]),
    (int | None, ["1"], [None, 2]),
    (int | str, ["1", "a"], [0]),
    (date | int | bool, ["1", "true", "2024-02-29"], [None]),
]
ODD_TEXTS = ["", "", "0", "null", "nan", "%20", "%", "=", "a", "99999999999999999999", "2024-02-30"]
BODIES = [
    b'{"amount": 2}',
    b'{"amount": 2}',
    b'{"order": {}, "note": 1}',
    b'{"amount": "x"}',
    b"null",
    b"{",
    b"[]",
    b"",
]


def compare_responses(seed: int) -> Counter[str]:
    """Return the number of responses by status, and as `planned` that of the requests which needed no solver."""
    return asyncio.run(_compare(seed))


async def _compare(seed: int) -> Counter[str]:
    plain = FastAPI()
    router, requests = _generate_routes(seed, Annotated[Catalog, Depends(Catalog)])
    plain.include_router(router)
    router, _ = _generate_routes(seed, Autowired[Catalog])
    runner = ContextRunner(auto=[WebAutoConfiguration]).properties({"server.enabled": False})
    counts = Counter[str]()
    async with runner.sources(router).override(Catalog, Catalog()).start() as context:
        for request in requests:
            status, headers, body = await _send(plain, *request)
            # The solver calls this function in every request, and a plan only when it is made.
            with mock.patch.object(utils, "request_params_to_args", wraps=utils.request_params_to_args) as read:
                own_status, own_headers, own_body = await _send(context[WebApp], *request)
            assert (own_status, own_body) == (status, body), (request, own_body, body)
            assert [header for header in own_headers if header[0] not in ADDED_HEADERS] == headers, own_headers
            counts[str(status)] += 1
            counts["planned"] += not read.called
    return counts


def _generate_routes(seed: int, component: Any) -> tuple[APIRouter, list[tuple[str, str, bytes, str]]]:
    """Return the routes, and the path, query, body and header `x-lower` of each request."""
    random = Random(seed)
    router = APIRouter(route_class=ReportingRoute)
    counters = Counters()
    requests = []
    for number in range(HANDLERS):
        key_type, key_texts, _ = random.choice(TYPES)
        is_converted = key_type is int and random.random() < 0.5
        parameters = [_declare("key", Annotated[key_type, Path()])]
        texts: dict[str, list[str]] = {}
        for name in random.sample(["a", "b", "c"], random.randrange(4)):
            parameter, key, texts_of_type = _generate_query_parameter(random, name)
            parameters.append(parameter)
            texts[key] = texts[name] = texts_of_type
        parameters += random.sample(_list_other_parameters(component, counters), random.choice([0, 1, 1, 2]))
        texts |= {"amount": ["2"], "many": ["1", "2"], "checked": ["1"], "either": ["1"], "or": ["2"]}
        random.shuffle(parameters)
        path = f"/r{number}/{{key{':int' if is_converted else ''}}}"
        router.post(path, status_code=random.choice([None, 201]))(_create_handler(parameters))
        for _ in range(REQUESTS_EACH):
            key = "7" if is_converted else random.choice([*key_texts * 5, "a"])
            pairs = [
                f"{name}={random.choice(ODD_TEXTS if random.random() < 0.1 else accepted)}"
                for name, accepted in texts.items()
                for _ in range(random.choice([0, 1, 1, 1, 2]))
            ]
            pairs += random.sample(["", "b", "A=1", "%61=1"], random.choice([0, 0, 0, 1]))
            lowering = random.choice(["subclass", "attribute", *["no"] * 10])
            requests.append((f"/r{number}/{key}", "&".join(pairs), random.choice(BODIES), lowering))
    return router, requests


def _generate_query_parameter(random: Random, name: str) -> tuple[inspect.Parameter, str, list[str]]:
    """Return a parameter, its name in the query, and texts of its type."""
    kind, texts, defaults = random.choice(TYPES)
    choices: list[dict[str, Any]] = [{}, {}, {"alias": f"{name}-x"}, {"validation_alias": f"{name}-x"}]
    choices += [{"validate_default": True}, {"strict": True} if kind in (int, str, bool, date) else {}]
    if kind in (int, float, Decimal):
        choices += [{"gt": 0}, {"le": 10, "multiple_of": 1}]
    if kind is str:
        choices += [{"min_length": 1, "max_length": 3}, {"pattern": "^[a-z1]"}]
    options = random.choice(choices)
    default = random.choice([inspect.Parameter.empty, *defaults, *defaults])
    key = options.get("alias") or options.get("validation_alias") or name
    return _declare(name, Annotated[kind, Query(**options)], default), key, texts


def _list_other_parameters(component: Any, counters: Counters) -> list[inspect.Parameter]:
    """Return parameters that a plan can have, and then those that need the solver."""
    return [
        _declare("catalog", component),
        _declare("second_catalog", component),
        _declare("order", Order),
        _declare("note", Annotated[int, Body()], 0),
        _declare("wrapped", Annotated[Order | None, Body(embed=True)], None),
        _declare("request", Request),
        _declare("response", Response),
        _declare("host", Annotated[str, Header()]),
        _declare("visit", Annotated[int, Cookie()]),
        _declare("many", Annotated[list[int], Query()], []),
        _declare("checked", Annotated[int, AfterValidator(counters.add_number)], 0),
        _declare("drawn", int, Query(default_factory=counters.draw_number)),
        _declare("either", Annotated[int, Query(validation_alias=AliasChoices("or", "either"))], 0),
    ]


def _declare(name: str, annotation: Any, default: object = inspect.Parameter.empty) -> inspect.Parameter:
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, annotation=annotation, default=default)


def _create_handler(parameters: list[inspect.Parameter]) -> Callable[..., Any]:
    async def show_arguments(**arguments: Any) -> list[str]:
        if "response" in arguments:
            arguments["response"].headers.append("x-handler", "yes")
            arguments["response"].status_code = 202
        return [
            f"{name}={type(value).__name__ if isinstance(value, Request | Response) else repr(value)}"
            for name, value in arguments.items()
        ]

    vars(show_arguments)["__signature__"] = inspect.Signature(parameters)
    return show_arguments


async def _send(
    app: ASGIApp, path: str, query: str, body: bytes, lowering: str
) -> tuple[int, list[tuple[bytes, bytes]], bytes]:
    headers = [(b"host", b"localhost"), (b"content-type", b"application/json"), (b"cookie", b"visit=3")]
    headers.append((b"x-lower", lowering.encode()))
    messages: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": body}

    async def send(message: Message) -> None:
        messages.append(message)

    scope = {"type": "http", "method": "POST", "path": path, "query_string": query.encode(), "headers": headers}
    await app(scope, receive, send)
    start, *parts = messages
    return start["status"], list(start["headers"]), b"".join(part["body"] for part in parts)


if __name__ == "__main__":
    print(compare_responses(int(sys.argv[1]))["planned"])
