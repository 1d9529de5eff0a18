"""The application of `test_histories`. Each release runs it as `main.py`, and differs by the file `release.json`."""

import asyncio
import json
from pathlib import Path

from fastapi import APIRouter
from pydantic import BaseModel
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import Application, Autowired, component, on_profile, scheduled
from app_framework.messaging import Messages, message, on_message

RELEASE = {"migrations": ["m0"], "listener": "books", "formerly": None, "has_refunds": False}
if __name__ == "main":  # pytest imports it too
    RELEASE = json.loads(Path("release.json").read_text())
REPAIRED = Path("../repaired")
# Each release writes the column of its own migration, so a skipped one makes its jobs fail.
RECORD = text(f"INSERT INTO effects (listener, cause, {RELEASE['migrations'][-1]}) VALUES (:listener, :cause, 1)")


@message("placed", key="customer")
class Placed(BaseModel):
    cause: int
    customer: int


@message("refunded", key="customer")
class Refunded(Placed): ...


@message("unpaid")
class Unpaid(Placed): ...


Booked = Placed | Refunded if RELEASE["has_refunds"] else Placed


@component(on_profile("worker"))
class Jobs:
    @on_message(durable=RELEASE["listener"], formerly=RELEASE["formerly"], backoff=0.2, attempts=5)
    async def book(self, event: Booked, session: AsyncSession) -> None:
        await session.execute(RECORD, {"listener": "books", "cause": event.cause})
        await asyncio.sleep(3 if event.cause % 23 == 0 else 0)  # longer than the drain
        if event.customer == 0 and not await asyncio.to_thread(REPAIRED.exists):
            raise SystemExit("no tax rate")

    @on_message(durable="reminders")
    def remind(self, event: Unpaid, session: Session) -> None:
        session.execute(RECORD, {"listener": "reminders", "cause": event.cause})

    @scheduled(cron="0 0 29 2 *", once_per_cluster=True, retry=True)
    async def close_year(self) -> None:
        while not await asyncio.to_thread(REPAIRED.exists):  # noqa: ASYNC110 - another process creates it
            await asyncio.sleep(0.5)
        await asyncio.to_thread(Path("../closed").touch)


router = APIRouter()


@router.post("/orders/{customer}")
async def place(customer: int, is_refund: bool, session: Autowired[AsyncSession], messages: Autowired[Messages]) -> int:
    values = {"customer": customer, "is_refund": is_refund and RELEASE["has_refunds"]}
    await session.execute(text("SELECT pg_advisory_xact_lock(:customer)"), values)
    cause = await session.scalar(
        text("INSERT INTO causes VALUES (DEFAULT, :customer, :is_refund) RETURNING id"), values
    )
    await messages.publish((Refunded if values["is_refund"] else Placed)(cause=cause, customer=customer))
    await messages.publish(Unpaid(cause=cause, customer=customer), delay=5)
    return cause


app = Application("shop", sources=[Jobs, router])
