"""A small shop that is correct, unless it is created with one of five typical bugs."""

from __future__ import annotations

import asyncio
import itertools
import sys
import uuid
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field

from fastapi import APIRouter, HTTPException

from app_framework import Application, Autowired, Clock, component, scheduled
from app_framework.errors import ServiceUnavailableError
from app_framework.tables import KeyedTables
from app_framework.testing import DistributionTestHelper

MISTAKES = ("mails first", "overwrites", "retries blindly", "remembers in memory", "runs everywhere")
PROPERTIES = {"tables": {"shop": {"copies": 2, "partitions": 8}}}


@component
@dataclass
class World:
    """Everything outside the cluster."""

    mistake: str = ""
    mails: list[str] = field(default_factory=list)
    reports: list[str] = field(default_factory=list)


@component
class Invoices:
    def __init__(self, tables: KeyedTables, world: World) -> None:
        self.tables, self.world = tables, world

    @scheduled(every="20s", once_per_cluster=True)
    async def send(self) -> None:
        orders, _ = await self.tables.keys("shop", tag="new", everywhere=True)
        for order, _ in orders:
            sent = {"do": "cas", "key": order, "expected": "new", "value": "sent", "tags": []}
            if self.world.mistake == "mails first":
                self.world.mails.append(order)
                await self.tables.execute("shop", [sent])
            elif isinstance(await self.tables.execute("shop", [sent]), list):
                self.world.mails.append(order)


@component
class Reports:
    def __init__(self, world: World, clock: Clock) -> None:
        self.world, self.clock = world, clock

    @scheduled(cron="* * * * *", once_per_cluster=True)
    def once(self) -> None:
        if self.world.mistake != "runs everywhere":
            self.world.reports.append(f"{self.clock.now():%H:%M}")

    @scheduled(cron="* * * * *")
    def everywhere(self) -> None:
        if self.world.mistake == "runs everywhere":
            self.world.reports.append(f"{self.clock.now():%H:%M}")


@component
class Carts(dict[str, str]):
    """The carts in the memory of one node."""


router = APIRouter()
Tables, Outside = Autowired[KeyedTables], Autowired[World]


@router.put("/orders/{number}")
async def place_order(number: str, tables: Tables) -> None:
    await tables.execute("shop", [{"do": "insert", "key": f"order{number}", "value": "new", "tags": ["new"]}])


@router.post("/likes")
async def like(tables: Tables, world: Outside) -> None:
    while True:
        likes = await tables.get("shop", "likes")
        if world.mistake == "overwrites":
            change = {"do": "put", "value": (likes or 0) + 1}
        else:
            change = {"do": "cas", "expected": likes, "value": likes + 1} if likes else {"do": "insert", "value": 1}
        if isinstance(await tables.execute("shop", [{"key": "likes", **change}]), list):
            return


@router.post("/accounts/{account}/charge")
async def charge(account: str, tables: Tables, world: Outside) -> None:
    key = "" if world.mistake == "retries blindly" else uuid.uuid4().hex
    for _ in range(5):
        with suppress(ServiceUnavailableError):
            await tables.execute("shop", [{"do": "add", "key": f"account{account}", "value": 1}], request_id=key)
            return
        await asyncio.sleep(1)
    raise HTTPException(503)


@router.put("/carts/{name}")
async def fill_cart(name: str, tables: Tables, carts: Autowired[Carts], world: Outside) -> None:
    if world.mistake == "remembers in memory":
        carts[f"cart{name}"] = "tea"
    else:
        await tables.execute("shop", [{"do": "put", "key": f"cart{name}", "value": "tea"}])


@router.get("/entries/{key}")
async def read(key: str, tables: Tables, carts: Autowired[Carts]) -> int | str | None:
    return carts.get(key) or await tables.get("shop", key)


app = Application("shop", sources=[World, Invoices, Reports, Carts, router])


def find_mistakes(distribution: DistributionTestHelper, mistake: str = "", for_: str = "2m") -> list[str]:
    """Let two customers use the shop under faults, and return the bugs whose effects are there afterwards."""
    world, numbers, done = World(mistake), itertools.count(), Counter[str]()
    nodes = distribution.cluster(app, overrides={World: world}, properties=PROPERTIES)
    accounts, carts = [], []

    def shop() -> None:
        node, number = distribution.random.choice(nodes), next(numbers)
        kind = distribution.random.choice(["order", "like", "charge", "cart"])
        if kind == "order":
            node.client.put(f"/orders/{number}")
        elif kind == "like":
            is_counted = node.client.post("/likes").is_success
            done["likes"] += is_counted
        elif kind == "charge":
            accounts.append(number)
            node.client.post(f"/accounts/{number}/charge")
        elif node.client.put(f"/carts/{number}").is_success:
            carts.append((node, number))

    def read(key: str, node: object = nodes[0]) -> object:
        return node.client.get(f"/entries/{key}").raise_for_status().json()

    distribution.chaos(for_, every=[shop, shop])
    distribution.advance("25s")
    assert world.mails
    assert world.reports
    effects = {
        "mails first": len(world.mails) != len({*world.mails}),
        "overwrites": (read("likes") or 0) < done["likes"],
        "retries blindly": any((read(f"account{number}") or 0) > 1 for number in accounts),
        "remembers in memory": any(read(f"cart{number}", node) is None for node, number in carts),
        "runs everywhere": len(world.reports) != len({*world.reports}),
    }
    return [name for name, is_there in effects.items() if is_there]


if __name__ == "__main__":
    with DistributionTestHelper(seed=int(sys.argv[1])) as helper:
        print(find_mistakes(helper, "mails first"), helper.history)
