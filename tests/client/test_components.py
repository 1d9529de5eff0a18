"""Cubes and keyed tables in components: routes, cube rules, warnings, and the end of a node."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple

import pandas
import pytest
from fastapi import APIRouter
from pydantic import BaseModel, Field

from app_framework import Application, ApplicationContext, Autowired, bean, component
from app_framework.client import (
    Answer,
    AnswerWarning,
    AsyncCubes,
    AsyncTables,
    Client as RemoteClient,
    Cubes,
    ProblemError,
    Tables,
    UnavailableProblemError,
    connect,
)
from app_framework.database import Insert
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap import Cube, CubeQuery, Manager
from app_framework.tables import KeyedTables
from app_framework.testing import Client, ContextRunner, CubeTester, DistributionTestHelper
from tests.client.typed_rows import CUBE, DAY, ONE, THREE, WIDE

SECURED = ONE | {
    "server": {"enabled": False},
    "schemas": {"Shop": {"base": "sales", "cubes": {"sales": CUBE, "open": CUBE}}},
    "security": {
        "tokens": {name: {"token": name * 10, "roles": ["writer"], "groups": [name]} for name in ("north", "boss")},
        "cube-rules": [
            {"cube": "sales", "groups": ["north"], "where": {"region": "north"}},
            {"cube": "sales", "groups": ["boss"]},
            {"cube": "open", "groups": ["boss", "north"]},
        ],
    },
}
router = APIRouter()


@router.get("/typed")
async def typed(cubes: Autowired[AsyncCubes], measure: str = "revenue") -> Answer:
    return await cubes["sales"].query(measure, "day")


@router.get("/untyped", response_model=None)
def untyped(cubes: Autowired[Cubes]) -> Answer:
    return cubes["sales"].query("revenue", "day")


@router.get("/any")
async def followed(cubes: Autowired[Cubes]) -> Any:
    async with cubes.asynchronous["sales"].follow("revenue", "day") as answers:
        return await anext(answers)


@router.get("/cells", response_model=None)
async def cells(manager: Autowired[Manager]) -> object:
    return await manager.query("sales", CubeQuery(["revenue"], ["day"]))


@router.post("/clear/{cube}")
async def clear(cube: str, cubes: Autowired[AsyncCubes]) -> int:
    return (await cubes[cube].delete("sales", {"id": 99})).rows


@component
@dataclass
class Shop:
    cubes: Cubes
    tables: Tables


@pytest.fixture(scope="module")
def context() -> Iterator[ApplicationContext]:
    with ContextRunner.of(Application("a", sources=[router, Shop])).properties(SECURED).run() as running:
        rows = [{"id": 1, "region": "north", "day": DAY, "amount": 1.5}, {"id": 2, "region": "south", "amount": WIDE}]
        running[Shop].cubes["sales"].insert("sales", rows)
        yield running


@pytest.mark.parametrize("path", ["/typed", "/untyped", "/any", "/cells"])
def test_a_route_returns_an_answer_under_the_rules_of_its_sender(context: ApplicationContext, path: str) -> None:
    north, boss = Client(context, token="north" * 10), Client(context, token="boss" * 10)
    expected = north.get("/cubes/sales/query?measures=revenue&levels=day").json()
    assert north.get(path).json() | {"elapsed_ms": 0} == expected | {"elapsed_ms": 0}
    assert boss.get(path).json()["rows"] == [["2026-01-02", 1.5], [None, str(WIDE)]]


@pytest.mark.slow
def test_the_api_documentation_describes_a_returned_answer(context: ApplicationContext) -> None:
    paths = Client(context, token="boss" * 10).get("/openapi.json").json()["paths"]
    assert "rows" in paths["/typed"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]["properties"]


def test_a_route_passes_a_refusal_on(context: ApplicationContext) -> None:
    boss = Client(context, token="boss" * 10)
    found, expected = boss.get("/typed?measure=revenu"), boss.get("/cubes/sales/query?measures=revenu")
    assert (found.status_code, found.json()["errors"]) == (400, expected.json()["errors"])


@pytest.mark.parametrize("path", ["/clear/{}", "/cubes/{}/tables/sales/delete"])
@pytest.mark.parametrize("cube", ["sales", "open"])
def test_a_restricted_user_cannot_write_through_any_cube(context: ApplicationContext, path: str, cube: str) -> None:
    clients = [Client(context, token=name * 10) for name in ("north", "boss")]
    assert [each.post(path.format(cube), json={"where": {"id": 99}}).status_code for each in clients] == [403, 200]


def test_options_of_a_write_on_one_node_have_their_effect(context: ApplicationContext) -> None:
    boss, path = Client(context, token="boss" * 10), "/cubes/sales/tables/sales/rows"
    assert boss.post(f"{path}?on-error=reject", json=[{"id": "x"}]).json()["rejected"] == 1
    assert "not on a node 'b'" in boss.post(f"{path}?node=b", json=[]).json()["detail"]


def test_a_blocking_call_in_a_coroutine_gives_a_hint(context: ApplicationContext) -> None:
    async def block() -> None:
        context[Shop].cubes["sales"].query("revenue")

    with pytest.raises(RuntimeError, match="Take `AsyncCubes`"):
        context.call(block())


@pytest.mark.slow
def test_followers_end_with_the_node() -> None:
    async def main() -> Cubes:
        async with ContextRunner.of(Application("a")).properties(SECURED).start() as running:
            cubes, answers = running[Cubes], aiter(running[AsyncCubes]["sales"].follow("orders"))
            assert (await anext(answers)).value == 0
        assert [each async for each in answers] == []
        return cubes

    with pytest.raises(ServiceUnavailableError, match="has stopped"):
        asyncio.run(main())["sales"].query("orders")


@pytest.mark.slow
def test_an_application_keeps_its_own_beans_of_a_remote_client() -> None:
    remote = RemoteClient("http://elsewhere.invalid", token="unused")

    @bean
    def tables() -> Tables:
        return remote.tables

    with ContextRunner.of(Application("a", sources=[tables, Shop])).properties(SECURED).run() as running:
        assert running[Shop].tables is remote.tables


@pytest.mark.parametrize(
    ("operation", "field"),
    [
        ({"do": "put", "value": 1, "expires_in": 1}, "expires_in"),
        ({"do": "put", "value": 1, "tags": "new"}, "tags"),
        ({"do": "put", "value": 1, "expected": None}, "expected"),
        ({"do": "put", "value": 1, "expiresIn": 1, "expiresAt": "2100-01-01T00:00:00Z"}, "expiresAt"),
        ({"do": "add", "value": 1, "tags": ["new"]}, "tags"),
        ({"do": "remove", "value": 1}, "value"),
        ({"do": "tag", "tags": [], "expiresIn": 1}, "expiresIn"),
    ],
)
def test_a_field_without_an_effect_is_refused(
    context: ApplicationContext, operation: dict[str, Any], field: str
) -> None:
    operations = [{"key": "k", **operation}]
    with pytest.raises(UserError, match=field) as raised:
        context.call(context[KeyedTables].execute("carts", operations))
    answer = Client(context, token="boss" * 10).post("/tables/carts/operations", json={"operations": operations})
    assert (answer.status_code, answer.json()["detail"]) == (400, str(raised.value))


def test_the_engine_takes_the_expiry_of_the_manual_and_returns_refusals(context: ApplicationContext) -> None:
    tables, put = context[KeyedTables], {"do": "put", "key": "k", "value": "1", "expiresIn": "0s"}
    context.call(tables.execute("carts", [put]))
    assert context.call(tables.execute("carts", [{"do": "update", "key": "k", "value": 2}]))["code"] == "NOT_FOUND"
    with pytest.raises(UserError, match="no field 'expiresIn'"):
        context.call(tables.run("carts", [put]))


def test_a_list_that_the_default_limit_cuts_says_so(context: ApplicationContext) -> None:
    table = context[Tables].create("many", partitions=1, storage="memory")
    table.execute([{"do": "put", "key": str(number), "value": 1} for number in range(1_000)])
    assert len(table.keys()) == 1_000
    table.put("last", 1)
    with pytest.warns(AnswerWarning, match="only the first 1,000"):
        assert len(table.keys()) == 1_000
    with pytest.warns(AnswerWarning, match="only the first 1,000"):
        context.call(context[KeyedTables].keys("many"))
    assert Client(context, token="boss" * 10).get("/tables/many/entries").json()["truncated"]


def test_a_warning_that_nobody_asked_for_refuses_objects(
    context: ApplicationContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    marks = ({"node": "a", "members": {}, "reason": "behind"},)
    query = Cube.query_in_bulk

    async def mark(*arguments: Any) -> object:
        found = await query(*arguments)
        found.partial, found.missing = True, marks
        return found

    monkeypatch.setattr(Cube, "query_in_bulk", mark)
    answer = context[Cubes]["sales"].query("orders")
    with pytest.raises(UnavailableProblemError, match='unavailable="partial"'):
        answer.to_objects(dict)
    assert Client(context, token="boss" * 10).get("/typed").json()["missing"] == [*marks]


@pytest.mark.slow
def test_nothing_is_left_out_unnoticed_when_a_node_dies() -> None:
    with DistributionTestHelper(seed=1) as distribution:
        a, _, c = distribution.cluster(Application("a"), properties=THREE)
        sales = a[AsyncCubes]["sales"]
        for number, node in enumerate("ac"):
            a.run(sales.insert("sales", {"id": number, "region": node}, node=node))
        with pytest.raises(ProblemError, match="is a data cube"):
            a.run(a[AsyncCubes]["part"].insert("sales", []))
        with pytest.warns(AnswerWarning, match="everywhere"):
            a.run(a[KeyedTables].keys("carts"))
        a.run(a[AsyncTables].create("single", copies=1, partitions=6))
        distribution.settle()
        distribution.kill(c)
        with connect(a.url) as client:
            for list_keys in (client.tables["single"].keys, lambda: a.run(a[Tables]["single"].keys)):
                with pytest.raises(UnavailableProblemError, match=r"incomplete without .*\bc;"):
                    list_keys()
        with pytest.raises(UnavailableProblemError) as raised:
            a.run(sales.query("orders"))
        assert raised.value.facts["node"] == "c"
        answer = a.run(sales.query("orders", unavailable="partial"))
        for convert in (answer.to_dicts, lambda: answer.to_objects(dict), lambda: answer.value):
            with pytest.warns(AnswerWarning):
                convert()


def test_the_test_helper_takes_the_same_spellings() -> None:
    class Region(Enum):
        SOUTH = "south"

    class Sale(NamedTuple):
        region: Region
        amount: int

    class Line(BaseModel):
        region: str = Field(alias="salesRegion")
        revenue: int

    frame = pandas.DataFrame({"region": ["west"], "amount": [2]}).groupby("region").sum()
    with CubeTester.of({"sales": frame}, measures={"revenue": {"sum": "amount"}}) as cube:
        cube.insert("sales", [Sale(Region.SOUTH, 3)])
        cube.commit([Insert("sales", frame)])
        answer = cube.query("revenue", "region", where={"region": pandas.Series(["west", "south"])}, order="-revenue")
        assert answer["region"] == ["west", "south"]
        assert answer.to_objects(Line)[0] == Line(salesRegion="west", revenue=4)
        assert cube.drillthrough({"region": "south"}, columns="amount").rows == [(3,)]
