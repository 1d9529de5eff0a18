"""Every method of cubes and keyed tables gives the same values, types and errors in all places."""

from __future__ import annotations

import asyncio
import inspect
import io
import math
import zipfile
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any

import pandas
import polars
import pytest
from pydantic import BaseModel

from app_framework import Application
from app_framework.client import (
    AsyncCube,
    AsyncCubes,
    AsyncFollowing,
    AsyncKeyedTable,
    AsyncTables,
    Cubes,
    ProblemError,
    Tables,
    connect,
)
from app_framework.errors import UserError
from app_framework.testing import ContextRunner, DistributionTestHelper
from tests.client.typed_rows import DAY, NOON, ONE, THREE, WIDE

pytestmark = pytest.mark.slow


class Sale(BaseModel):
    id: int
    region: str
    day: date
    seen: datetime
    amount: Decimal


@dataclass
class Parcel:
    id: int
    region: str
    weight: float


@dataclass
class Line:
    day: date | None
    seen: datetime | None
    revenue: Decimal


class Transcript:
    """Calls methods, awaited or not, and notes the results with their types."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.called: set[str] = set()

    async def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        if not callable(method):  # a property of the blocking class
            return method
        self.called.add(method.__qualname__)
        result = method(*args, **kwargs)
        return await result if inspect.isawaitable(result) else result

    async def refuse(self, code: str, method: Any, /, *args: Any, **kwargs: Any) -> None:
        with pytest.raises(ProblemError) as raised:
            await self.call(method, *args, **kwargs)
        error = raised.value
        assert error.code == code, error
        self.note(type(error), error.status, str(error), error.errors)

    def note(self, *values: object) -> None:
        self.lines.append(repr(values))


async def use_cubes(cubes: Any, log: Transcript, owners: str) -> None:
    sales, call, note, refuse = cubes["sales"], log.call, log.note, log.refuse
    sale = Sale(id=1, region="north", day=DAY, seen=NOON, amount=WIDE)
    firsts = [sale, Parcel(2, "south", 0.5), {"id": 3, "region": "west", "amount": 1.5}]
    for row, node in zip(firsts, owners, strict=True):
        commit = await call(sales.insert, "sales", [row], node=node)
        assert (commit.table, commit.rows, [*commit.versions]) == ("sales", 1, [node])
    frame = pandas.DataFrame({"region": ["north", "south"], "amount": [2, 3]}, pandas.RangeIndex(4, 6, name="id"))
    for rows in (frame, polars.DataFrame({"id": [6], "region": ["west"], "weight": [math.inf]}), sale, iter([])):
        note((await call(sales.insert, "sales", rows)).rows)

    assert (await call(sales.query, "revenue")).value == WIDE + Decimal("6.50")
    answer = await call(sales.query, "revenue", ["day", "seen"], order="-revenue")
    assert answer.to_objects(Line) == [Line(DAY, NOON, WIDE), Line(None, None, Decimal("6.50"))]
    for options in (
        {"levels": ["region", "day"], "totals": "all"},
        {"levels": "seen", "time_zone": "Asia/Tokyo", "where": {"day": DAY}},
        {"levels": "amount", "where": {"amount": [1.5, WIDE]}, "limit": 1, "offset": 1},
        {"levels": "day", "where": {"region": "nowhere"}},
    ):
        answer = await call(sales.query, ["revenue", "orders", "load"], **options)
        note(type(answer), answer.columns, answer.rows, answer.grouping, answer.partial, answer.to_dicts())
        note((await call(sales.query_arrow, "revenue", **options)).to_pylist())
    good, *bad = await call(
        cubes.query_all, [{"cube": "sales", "measures": "orders"}, {"cube": "x", "measures": "y"}, {}]
    )
    note(good.value, [(type(each), each.code, each.detail) for each in bad])
    note([await call(sales.members, level) for level in ("region", "day", "seen", "amount")])
    assert await call(sales.members, "region", prefix="s", limit=1) == ["south"]
    rows = await call(sales.drillthrough, {"day": DAY}, min_version=commit.versions)
    assert rows.to_objects(Sale) == [sale]
    note(type(rows), rows.columns, rows.rows, rows.cell_count)
    note((await call(sales.drillthrough_arrow, {"day": DAY})).to_pylist())
    for book in (await call(sales.query_xlsx, "orders", "region"), await call(sales.drillthrough_xlsx, {"day": DAY})):
        note(zipfile.ZipFile(io.BytesIO(book)).read("xl/worksheets/sheet1.xml"))
    note(await call(sales.ask, "query", {"measures": ["revenue"], "levels": ["day"]}, "text/csv"))
    note(await call(sales.export, "query", {"measures": ["revenue"]}, "text/csv"))
    assert {"plan", "sql", "nodes"} <= (await call(sales.explain, "orders")).keys()
    note(sorted(await call(sales.measures)), sorted((await call(sales.levels)).items()))
    note((await call(sales.discovery))["name"], (await call(cubes.discovery))["manager"])

    following = await call(sales.follow, "orders")
    assert (await call(following.next)).value == 6
    assert await call(following.next, 0.01) is None
    assert (await call(sales.delete, "sales", {"id": 5})).rows == 1
    assert (await call(following.next)).value == following.answer.value == 5
    news = await call(following.with_failures)
    await call(following.close)
    assert await call(following.next) is None
    assert (await anext(news, None) if inspect.isasyncgen(news) else next(news, None)) is None

    await call(sales.create_branch, "plan")
    await call(sales.create_branch, "live", follow=True)
    await call(sales.insert, "sales", {"id": 9, "region": "east"}, branch="plan", node="a")
    assert (await call(sales.query, "orders", where={"region": "east"}, branch="plan")).value == 1
    assert "east" in await call(sales.members, "region", branch="plan")
    assert "east" not in await call(sales.members, "region")
    assert await call(sales.members, "@branch") == ["master", "live", "plan"]
    await call(sales.delete, "sales", {"id": 4})
    compared = await call(sales.query, "orders", "@branch")
    assert dict(compared.rows) == {"master": 4, "live": 4, "plan": 6}
    note((await call(sales.query_arrow, "revenue", ["region", "@branch", "seen"], totals="all")).to_pylist())
    assert (await call(sales.drillthrough, {"@branch": "plan"}, version=compared.versions)).cell_count == 6
    assert {each["branch"] for each in (await call(sales.explain, "orders", "@branch"))["nodes"]} > {"live", "plan"}
    following = await call(sales.follow, "orders", "@branch")
    assert (await call(following.next)).rows == compared.rows
    assert (await call(sales.delete, "sales", {"id": 9}, branch="plan", node="a")).rows == 1
    assert dict((await call(following.next)).rows)["plan"] == 5
    await refuse("ALREADY_EXISTS", sales.create_branch, "plan")
    await refuse("CONFLICT", sales.create_branch, "a b")
    await refuse("INVALID_QUERY", sales.query, "orders", where={"@branch": ["master", "plan"]})
    await call(sales.delete_branch, "live")
    while "live" in dict((await call(following.next)).rows):
        pass
    await call(following.close)
    await call(sales.delete_branch, "plan")
    await refuse("UNKNOWN_BRANCH", sales.delete_branch, "plan")

    await refuse("UNKNOWN_CUBE", cubes["sale"].query, "revenue")
    await refuse("UNKNOWN_CUBE", cubes["sale"].insert, "sales", [])
    await refuse("INVALID_QUERY", sales.query, "revenu", "regio")
    await refuse("INVALID_REQUEST", sales.query, "revenue", wher={})
    await refuse("UNKNOWN_LEVEL", sales.members, "regio")
    await refuse("UNKNOWN_LEVEL", sales.drillthrough, {"regio": 1})
    await refuse("UNKNOWN_TABLE", sales.insert, "sale", [sale])
    await refuse("INVALID_ROWS", sales.insert, "sales", [{"id": "x", "region": "north"}, 7])
    await refuse("INVALID_QUERY", sales.delete, "sales", {"idd": 1})
    await refuse("UNKNOWN_MEASURE", (mistaken := await call(sales.follow, "revenu")).next)
    await call(mistaken.close)
    assert (await call(sales.delete, "sales", {})).rows == 4


async def use_tables(tables: Any, log: Transcript, owners: str) -> None:
    carts, call, note, refuse = tables["carts"], log.call, log.note, log.refuse
    sale = Sale(id=1, region="north", day=DAY, seen=NOON, amount=WIDE)
    for value in (None, 1.5, 2.0, 1e22, 2**70, WIDE, b"\xff", {"a": [True, "ü"]}):
        await call(carts.put, "..", value)
        assert repr(await call(carts.get, "..", "absent")) == repr(value)
        assert repr(await call(carts.swap, "..", value, value)) == repr(value)
        await call(carts.remove_if, "..", value)
    await call(carts.insert, "a/b", sale, expires_in=timedelta(hours=1), tags={"new"})
    assert (await call(carts.entry, "a/b"))["expires"] > 0
    assert Sale(**await call(carts.update, "a/b", Parcel(1, "x", 0.5))) == sale
    await call(carts.expire, "a/b", datetime(2100, 1, 1, tzinfo=UTC))
    await call(carts.tag, "a/b", "old", "big")
    note(await call(carts.entry, "a/b", exact=True) | {"version": 0, "sourcenode": ""})
    await call(carts.put, "gone", 1, expires_in=0)
    assert await call(carts.get, "gone", "absent") == "absent"
    assert [await call(carts.add, f"k{number % 8}", 2) for number in range(9)] == [2] * 8 + [4]
    assert await call(carts.keys) == ["a/b", *(f"k{number}" for number in range(8))]
    assert (await call(carts.keys, tag="big"), await call(carts.keys, "k", limit=1)) == (["a/b"], ["k0"])
    assert [await call(carts.remove, "k7") for _ in range(2)] == [True, False]
    results = await call(carts.execute, [{"do": "put", "key": "k1", "value": b"x"}, {"do": "get", "key": "k1"}])
    note([each | {"version": 0} for each in results])
    note(await call(carts.send, "UpdateStream", name="k2", value=0.25) | {"sourcenode": ""})
    assert (await call(carts.partitions))["nodes"].keys() == {*owners}
    note(await call(tables["notes"].conflicts), await call(tables["notes"].restore, merge="latest"))
    await call((await call(tables.create, "more", copies=1, partitions=1)).put, "k", 1)
    note(await call(tables.list))
    await call(tables.delete, "more")

    await refuse("ALREADY_EXISTS", carts.insert, "k0", 1)
    await refuse("NOT_FOUND", carts.update, "gone", 1)
    await refuse("CONCURRENCY", carts.swap, "k0", 5, 6)
    await refuse("CONFLICT", carts.add, "a/b", 1)
    await refuse("CONFLICT", carts.conflicts)
    await refuse("TOO_LARGE", carts.put, "k", "x" * 2**20)
    await refuse("UNKNOWN_TABLE", tables["cart"].get, "k")
    await refuse("INVALID_REQUEST", carts.get, "")
    await refuse("INVALID_REQUEST", carts.put, "k", 1, tags="new", expires_in=-1)
    await refuse("INVALID_REQUEST", carts.expire, "k0", NOON.replace(tzinfo=None))
    await refuse("INVALID_REQUEST", carts.execute, [])
    await refuse("INVALID_REQUEST", carts.execute, [{"do": "put", "key": "k", "value": 1, "expected": 0}, 7])
    await refuse("INVALID_REQUEST", carts.send, "ReadStream", nam="k")
    await refuse("INVALID_REQUEST", tables.create, "more", copies=0, onsplit="available")
    await refuse("INVALID_REQUEST", tables["notes"].restore, "a", merge="latest")
    assert await call(carts.purge) == 8


@dataclass
class Contract:
    use: Callable[[Any, Transcript, str], Coroutine[Any, Any, None]]
    attribute: str  # of the client
    asynchronous: type
    blocking: type
    classes: tuple[type, ...]  # those whose methods `use` must call

    async def run(self, api: object, owners: str = "aaa") -> list[str]:
        await self.use(api, log := Transcript(), owners)
        methods = {f"{each.__name__}.{name}" for each in self.classes for name in vars(each) if name[0] != "_"}
        methods -= {"AsyncCubes.unrestricted"}  # a client must refuse it, see below
        assert methods <= log.called or isinstance(api, self.blocking)
        return log.lines

    def run_blocking(self, api: object, owners: str = "aaa") -> list[str]:
        with pytest.raises(StopIteration) as end:  # nothing is awaited, so it needs no event loop
            self.run(api, owners).send(None)
        return end.value.value


CONTRACTS = [
    Contract(use_cubes, "cubes", AsyncCubes, Cubes, (AsyncCubes, AsyncCube, AsyncFollowing)),
    Contract(use_tables, "tables", AsyncTables, Tables, (AsyncTables, AsyncKeyedTable)),
]


@pytest.mark.parametrize("contract", CONTRACTS, ids=lambda each: each.attribute)
def test_every_method_does_the_same_on_one_node_on_three_and_in_the_client(contract: Contract) -> None:
    runner = ContextRunner.of(Application("a")).properties(ONE | {"server": {"port": 0, "enabled": True}})
    with runner.run() as context, connect(context.addresses["http"]) as client:
        remote = getattr(client, contract.attribute)
        expected = contract.run_blocking(remote)
        assert asyncio.run(contract.run(remote.asynchronous)) == expected
        assert context.call(contract.run(context[contract.asynchronous])) == expected
        assert asyncio.run(contract.run(context[contract.asynchronous])) == expected
        assert contract.run_blocking(context[contract.blocking]) == expected
    with DistributionTestHelper(seed=1) as distribution:
        a, b, _ = distribution.cluster(Application("a"), properties=THREE)
        distribution.advance("5s")
        assert a.run(contract.run(a[contract.asynchronous], "abc")) == expected
        assert b.run(lambda: contract.run_blocking(b[contract.blocking], "abc")) == expected


@pytest.mark.slow
def test_a_client_cannot_lift_the_rules() -> None:
    runner = ContextRunner.of(Application("a")).properties(ONE | {"server": {"port": 0, "enabled": True}})
    with runner.run() as context, connect(context.addresses["http"]) as client:
        for cubes in (client.cubes, client.cubes.asynchronous):
            with pytest.raises(UserError, match="Only components of a node can read all rows"):
                cubes.unrestricted()
