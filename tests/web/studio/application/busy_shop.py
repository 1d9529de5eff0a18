"""A shop that has something to show on every Application page."""

import asyncio
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from fastapi import APIRouter

from app_framework import background_task, component, on_property, scheduled
from app_framework.boot import ApplicationContext, Health, HealthIndicator
from app_framework.testing import Client, MessageTester
from app_framework.web import Autowired, requires
from tests.docs.conftest import announce
from tests.outbox.shop import Invoices, Orders, create_tables, make_runner

MARKUP = "<img src=x onerror=alert(1)>"
SETTINGS = """\
server:
  request-timeout: 40s
management.endpoint:
  env.show-values: always
  health.show-details: always
"""

router = APIRouter()


@router.post("/orders/{number}")
async def place_order(number: int, customer: str, orders: Autowired[Orders]) -> None:
    logging.getLogger("shop.orders").info("order %d of %s", number, customer)
    await orders.place(number, customer)


@router.delete("/orders/{number}", dependencies=[requires("support")])
async def cancel_order(number: int, orders: Autowired[Orders]) -> None: ...


@router.get("/stock")
async def read_stock() -> None:
    raise LookupError(f"no warehouse {MARKUP}")


@component(on_property("info.vouchers"))
class Vouchers:
    """Accepts vouchers at the checkout."""


@component
class Reports:
    def __init__(self, orders: Orders) -> None: ...

    @scheduled(every="1h")
    async def fetch_rates(self) -> None:
        raise ConnectionError("the bank does not respond")

    @scheduled(cron="0 3 * * *")
    async def close_day(self) -> None: ...

    @background_task
    async def follow_prices(self) -> None:
        await asyncio.Event().wait()


class PaymentsHealth(HealthIndicator):
    def health(self) -> Health:
        return Health.down("the provider refuses our certificate")


@contextmanager
def run_shop(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ApplicationContext]:
    """Run the shop on a free port. Its orders 1 and 2 are dead letters."""
    (folder / "application.yml").write_text(SETTINGS)
    (folder / "application-dev.yml").write_text("# Time for the debugger\nserver:\n  request-timeout: 90s\n")
    announce(folder / "starters", "sql", monkeypatch)
    address = create_tables(f"sqlite:///{folder}/shop.db")
    runner = make_runner(address, Invoices, Vouchers, Reports, PaymentsHealth, router).directory(folder)
    runner = runner.properties({"server.enabled": True, "server.port": 0, "scheduling.enabled": True})
    with runner.profiles("dev").with_logging().run() as context, Client(context) as client:
        context[Invoices].broken = {1, 2}
        for number, customer in enumerate(["ada", MARKUP, "bo"]):
            client.post(f"/orders/{number}", params={"customer": customer}).raise_for_status()
        client.get("/stock")
        MessageTester(context).wait_until_delivered(allow_failures=True)
        yield context
