"""The processor time of a typed message against FastStream, and of a durable event against its two transactions.

All times are processor time of the one process that publishes and listens, without that of servers. Typed messages go
through the same NATS server on both sides. A durable event is an order and its invoice, each written in a transaction
with the injected session; orders are placed one after the other.
"""

import asyncio
import contextlib
import importlib.util
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from tempfile import TemporaryDirectory

import sqlalchemy as sa
from pydantic import BaseModel
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from app_framework import ApplicationContext, after_commit, component
from app_framework.messaging import Messages, message, on_message
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration, NatsAutoConfiguration
from app_framework.outbox.tables import deliveries
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner, fresh_database, postgres
from benchmarks.comparison import NOT_INSTALLED, Case, Side, Target
from benchmarks.messaging import LoopThread, nats_server

MESSAGES = 2_000
EVENTS = 100
KEYS = 1_000


@message("orders.placed", key="customer")
class OrderPlaced(BaseModel):
    number: int
    customer: int


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)
    number: Mapped[int]


class Order(Base):
    __tablename__ = "orders"


class Invoice(Base):
    __tablename__ = "invoices"


class Countdown:
    """Times some orders until the last one is handled."""

    def count(self) -> None:
        self._left -= 1
        if not self._left:
            self._done.set()

    async def measure_ms(self, place: Callable[[OrderPlaced], Awaitable[object]], orders: int) -> float:
        self._left: int = orders
        self._done: asyncio.Event = asyncio.Event()
        began_s = time.process_time()
        for number in range(orders):
            await place(OrderPlaced(number=number, customer=number))
        await self._done.wait()
        return (time.process_time() - began_s) * 1000 / orders


@component
class Counter(Countdown):
    @on_message
    async def hear(self, order: OrderPlaced) -> None:
        self.count()


@component
class Shop(Countdown):
    def __init__(self, session: AsyncSession, messages: Messages) -> None:
        self.session = session
        self.messages = messages
        self.permits = asyncio.Semaphore(0)  # a backlog stays between the rounds

    async def place(self, order: OrderPlaced) -> None:
        self.permits.release()
        async with transaction():
            self.session.add(Order(number=order.number))
            await self.messages.publish(order)

    async def place_by_hand(self, order: OrderPlaced) -> None:
        for table in (Order, Invoice):
            async with transaction():
                self.session.add(table(number=order.number))
        self.count()

    async def admit(self, _: OrderPlaced) -> None:
        self.permits.release()

    async def fill(self, waiting: int) -> None:
        # The listener may already have claimed some of the rows that are copied.
        of_claims = ("begun", "claim", "claimed_until", "attempts")
        columns = [column for column in deliveries.c if column.name not in ("id", *of_claims)]
        async with transaction():
            for number in range(KEYS):
                await self.messages.publish(OrderPlaced(number=number, customer=number))
        async with transaction():
            for copy in range(1, waiting // KEYS):
                later = (column + copy if column.name in ("created", "due") else column for column in columns)
                first = sa.select(*later).order_by(deliveries.c.id).limit(KEYS)
                await self.session.execute(deliveries.insert().from_select(columns, first))
            earlier = deliveries.c.created - 3600
            unclaimed = deliveries.update().where(deliveries.c.claim.is_(None))
            await self.session.execute(unclaimed.values(created=earlier, due=earlier))

    @on_message(durable="invoices")
    async def bill(self, order: OrderPlaced) -> None:
        await self.permits.acquire()
        self.session.add(Invoice(number=order.number))
        self.count_committed()

    @after_commit
    def count_committed(self) -> None:
        self.count()


@contextlib.contextmanager
def compare_typed_messages() -> Iterator[Sequence[Case]]:
    with contextlib.closing(LoopThread()) as loop, nats_server(loop) as login, contextlib.ExitStack() as stack:
        settings = {"servers": list(login.servers), "user": login.user, "password": login.password}
        runner = ContextRunner([NatsAutoConfiguration, MessagingAutoConfiguration], [Counter])
        context = stack.enter_context(runner.properties({"messaging.type": "nats", "nats": settings}).run())
        counter = context[Counter]
        references = dict[str, Side]()
        if importlib.util.find_spec("faststream"):
            from faststream.nats import NatsBroker
            from faststream.security import SASLPlaintext

            broker = NatsBroker(login.servers, security=SASLPlaintext(login.user, login.password), logger=None)
            broker.subscriber("theirs", queue="shop")(counter.hear)
            context.call(broker.start())
            stack.callback(lambda: context.call(broker.stop()))
            references["FastStream"] = _side(context, counter, lambda order: broker.publish(order, "theirs"), MESSAGES)
        ours = _side(context, counter, context[Messages].publish, MESSAGES)
        absent = {} if references else {"FastStream": NOT_INSTALLED}
        yield [Case("typed-message", "Publish and handle a typed message", ours, references, Target(0.6), absent)]


@contextlib.contextmanager
def compare_durable_events() -> Iterator[Sequence[Case]]:
    with postgres() as server, contextlib.ExitStack() as stack:
        cases = []
        for system in ("SQLite", "PostgreSQL"):
            context = _open_shop(stack, system, server)
            shop = context[Shop]
            title = f"Durable event on {system}"
            references = {"the two transactions alone": _side(context, shop, shop.place_by_hand)}
            cases.append(
                Case(f"durable-{system.lower()}", title, _side(context, shop, shop.place), references, Target(1.5))
            )
        yield cases


def _open_shop(stack: contextlib.ExitStack, system: str, server: str) -> ApplicationContext:
    if system == "SQLite":
        address = f"sqlite:///{stack.enter_context(TemporaryDirectory())}/shop.db"
    else:
        address = stack.enter_context(fresh_database(server))
    settings = {
        "sql": {"url": address, "slow-statement": "1m"},
        "messaging": {"durable.timeout": "1h", "drain-timeout": "10ms"},
    }
    runner = ContextRunner([MessagingAutoConfiguration, SqlAutoConfiguration], [Shop])
    context = stack.enter_context(runner.properties(settings).run())
    Base.metadata.create_all(context[sa.Engine])
    return context


def _side(
    context: ApplicationContext,
    countdown: Countdown,
    place: Callable[[OrderPlaced], Awaitable[object]],
    orders: int = EVENTS,
) -> Side:
    return lambda: context.call(countdown.measure_ms(place, orders))
