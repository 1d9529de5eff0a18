"""The tables of durable events are found in whatever schema a tenant's session works."""

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import component, scheduled
from app_framework.messaging import Messages, on_message
from app_framework.sql import transactional
from app_framework.testing import MessageTester, fresh_database
from tests.outbox.shop import OrderPlaced, invoices, make_runner, query, read_health, wait_until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("way", "driver", "home"),
    [("map", "psycopg", "public"), ("SET LOCAL", "asyncpg", "public"), ("SET", "psycopg", "My shop")],
)
def test_events_and_schedules_work_in_the_sessions_of_tenants(server: str, way: str, driver: str, home: str) -> None:
    runs = []

    def enter(session: Session) -> None:
        if way == "map":
            session.connection(execution_options={"schema_translate_map": {None: "acme"}})
        else:
            session.execute(sa.text(f"{way} search_path = acme"))

    @component
    class Tenant:
        def __init__(self, session: AsyncSession, messages: Messages) -> None:
            self.session, self.messages = session, messages

        @transactional
        async def place(self) -> None:
            await self.session.run_sync(enter)
            for number, delay in ((1, 0), (2, 0), (3, 0.1)):
                await self.messages.publish(OrderPlaced(number=number), delay=delay)
            await self.session.execute(invoices.insert(), {"number": 0})

        @on_message(durable="invoices", attempts=1)
        async def bill(self, order: OrderPlaced) -> None:
            await self.session.run_sync(enter)
            await self.session.execute(invoices.insert(), dict(order))

        @scheduled(every="200ms", once_per_cluster=True)
        async def count(self) -> None:
            runs.append(1)

    with fresh_database(server) as address:
        url = sa.make_url(address).set(drivername=f"postgresql+{driver}")
        query(address, "CREATE SCHEMA acme CREATE TABLE invoices (id serial, number int, customer text)")
        query(address, f'CREATE SCHEMA IF NOT EXISTS "{home}"')
        query(address, f'ALTER DATABASE "{url.database}" SET search_path = "{home}"')
        runner = make_runner(url.render_as_string(hide_password=False), Tenant).properties({"sql.pool-size": 2})
        with runner.run() as shop:
            shop.call(shop[Tenant].place())
            shop.call(shop[Messages].accept("id", "orders.placed", b'{"number": 4}'))
            wait_until(lambda: not read_health(shop)["delayed"])
            MessageTester(shop).wait_until_delivered()
            runs.clear()
            wait_until(lambda: runs)
        assert query(address, "SELECT number FROM acme.invoices ORDER BY 1") == [0, 1, 2, 3, 4]
        assert query(address, "SELECT schemaname FROM pg_tables WHERE tablename = 'af_deliveries'") == [home]
