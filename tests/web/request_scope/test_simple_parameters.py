"""Handlers get the same values and errors as in FastAPI alone, whether or not its solver reads their parameters."""

import asyncio
import random
from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from inspect import Parameter, Signature
from typing import Annotated, Any, Literal
from urllib.parse import quote
from uuid import UUID

import httpx
import pytest
from fastapi import APIRouter, FastAPI, Header, Path, Query, Request, Response
from fastapi.dependencies import utils
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from fastapi.routing import APIRoute
from pydantic import AfterValidator, AliasChoices, BaseModel, BeforeValidator, Json

from app_framework.testing import AsyncClient, ContextRunner
from app_framework.web import Autowired
from tests.examples import examples

CALLS: list[str] = []
"""The calls of the application's own validators and factories during one request."""


class Colour(Enum):
    RED = "red"


class Size(IntEnum):
    SMALL = 1


class Paging(BaseModel):
    limit: int = 10


def refuse_seven(value: object) -> object:
    CALLS.append(f"validate {value!r}")
    if value in (7, "7"):
        raise ValueError("not seven")
    return value


def make_default() -> int:
    CALLS.append("make a default")
    return 7


SINGLE: list[Any] = [int, int, str, float, bool, Decimal, UUID, date, datetime, timedelta, Colour, Size, int | str]
SINGLE += [Literal["red", "1"], Annotated[int, AfterValidator(refuse_seven)]]
OTHER: list[Any] = [list[int], tuple[str, ...], Json[list[int]], Paging, Any]
TEXTS = ["1", "1", "1", "7", "-3", "1.50", "true", "red", "2024-02-29", "2024-02-29T10:00:00Z", "P1D", "[1]", "é +&"]
TEXTS += [str(UUID(int=5)), "null", "nan"]


class ReportingRoute(APIRoute):
    """Answers with the errors as FastAPI raises them."""

    def get_route_handler(self) -> Callable[[Request], Any]:
        handle = super().get_route_handler()

        async def report(request: Request) -> Response:
            try:
                return await handle(request)
            except RequestValidationError as error:
                return JSONResponse(repr(error.errors()), 400)

        return report


def generate_parameter(chance: random.Random, name: str, place: Callable[..., Any]) -> Parameter:
    kind = chance.choice(OTHER if place is Query and chance.random() < 0.15 else SINGLE)
    options: dict[str, Any] = chance.choice([{}, {}, {"ge": 0}]) if kind in (int, float) else {}
    default: object = Parameter.empty
    if place is not Path and kind is not Paging:
        aliases: list[dict[str, Any]] = [{"alias": f"{name}-a"}, {"validation_alias": f"{name}-a"}]
        options |= chance.choice([{}, {}, {}, *aliases, {"validation_alias": AliasChoices(f"{name}-a", name)}])
        options |= chance.choice([{}, {}, {"validate_default": True}])
        default = chance.choice([Parameter.empty, None, None, 1, 7, "1", -1, [], make_default])
        kind = kind | None if default is None and kind is not Any else kind
        if default is make_default:
            default, options["default_factory"] = Parameter.empty, make_default
    validators = chance.choice([(), (), (AfterValidator(refuse_seven),), (BeforeValidator(refuse_seven),)])
    annotation = Annotated[(kind, *validators, place(**options))]  # type: ignore[valid-type]
    return Parameter(name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation)


def add_route(router: APIRouter, chance: random.Random, number: int) -> list[str]:
    """Add a route with a generated signature, and return some addresses of it."""

    async def show(**values: object) -> str:
        shown = repr(values)
        for each in values.values():
            if isinstance(each, list):
                each.append("no other request may see this")
        return shown

    in_path, in_query = ["p", "q"][: chance.randint(0, 2)], ["x", "y", "z"][: chance.randint(0, 3)]
    parameters = [generate_parameter(chance, name, Path) for name in in_path]
    parameters += [generate_parameter(chance, name, Header if chance.random() < 0.03 else Query) for name in in_query]
    vars(show)["__signature__"] = Signature(chance.sample(parameters, len(parameters)))
    steps = (f"{{{name}{chance.choice(['', '', ':path'] if name == in_path[-1] else [''])}}}" for name in in_path)
    router.get("/".join([f"/r{number}", *steps]))(show)

    def generate_address() -> str:
        keys = chance.choices(["x", "y", "z", "x-a", "y-a", "limit", "p"], k=chance.randint(0, 6))
        pairs = (key + chance.choice(["", "=", *(f"={quote(text)}" for text in TEXTS), "=%ff", "=a+b"]) for key in keys)
        return "/".join([f"/r{number}", *(quote(chance.choice(TEXTS)) for _ in in_path)]) + f"?{'&'.join(pairs)}"

    return [generate_address() for _ in range(12)]


async def ask(client: httpx.AsyncClient, address: str) -> tuple[object, ...]:
    CALLS.clear()
    try:
        answer = await client.get(address)
    except TypeError as error:  # pydantic applies a constraint to a default of another type
        return str(error), *CALLS
    return answer.status_code, answer.text, answer.headers["content-type"], *CALLS


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(2)))
def test_values_errors_and_calls_of_validators_equal_those_of_fastapi(web: ContextRunner, seed: int) -> None:
    chance, router, alone = random.Random(seed), APIRouter(route_class=ReportingRoute), FastAPI()
    addresses = [address for number in range(60) for address in add_route(router, chance, number)]
    alone.include_router(router)

    async def compare() -> set[object]:
        statuses = set()
        theirs = httpx.AsyncClient(transport=httpx.ASGITransport(alone), base_url="http://localhost")
        async with web.sources(router).start() as context, AsyncClient(context) as ours, theirs:
            for address in addresses:
                expected = await ask(theirs, address)
                assert await ask(ours, address) == expected, address
                statuses.add(expected[0])
        return statuses

    assert asyncio.run(compare()) >= {200, 400}


class Rates:
    """A component."""


def test_the_solver_is_skipped_and_a_validator_runs_once_beside_a_mistake(
    web: ContextRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    router = APIRouter()

    @router.get("/accounts/{number}")
    async def read(number: Annotated[int, AfterValidator(refuse_seven)], _: Autowired[Rates], year: int = 1) -> int:
        return number + year

    async def ask_twice() -> None:
        async with web.sources(router).override(Rates, Rates()).start() as context, AsyncClient(context) as client:
            await client.get("/accounts/1")  # the solver finds the component
            monkeypatch.setattr(utils, "request_params_to_args", None)
            assert await ask(client, "/accounts/2?year=3") == (200, "5", "application/json", "validate 2")
            status, text, _, *calls = await ask(client, "/accounts/2?year=soon")
            assert (status, calls) == (400, ["validate 2"])
            assert "year" in str(text)

    asyncio.run(ask_twice())


@pytest.mark.parametrize("place", [Query, Header])
def test_a_parameter_that_a_library_adds_to_a_served_route_is_read(web: ContextRunner, place: Any) -> None:
    api = FastAPI()

    async def show(**values: object) -> object:
        return values

    def added(tenant: Annotated[str, place()]) -> None: ...

    vars(show)["__signature__"] = Signature()
    api.get("/show")(show)
    route, more = api.routes[-1], utils.get_dependant(path="/show", call=added)
    assert isinstance(route, APIRoute)

    async def ask_twice() -> None:
        async with web.sources(api).start() as context, AsyncClient(context) as client:
            assert (await client.get("/show")).json() == {}
            route.dependant.query_params += more.query_params
            route.dependant.header_params += more.header_params
            assert (await client.get("/show?tenant=a", headers={"tenant": "a"})).json() == {"tenant": "a"}

    asyncio.run(ask_twice())
