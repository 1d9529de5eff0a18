"""An application with every kind of store, for three nodes that are read while they are written."""

from fastapi import APIRouter
from pydantic import BaseModel
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import Application, Autowired, component
from app_framework.messaging import Messages, message, on_message

router = APIRouter()


@message("payments.made", key="number")
class PaymentMade(BaseModel):
    number: int


@router.post("/payments/{number}")
async def pay(number: int, session: Autowired[AsyncSession], messages: Autowired[Messages]) -> int:
    for amount in (number, -number):
        await session.execute(text("INSERT INTO postings VALUES (:amount)"), {"amount": amount})
    await messages.publish(PaymentMade(number=number))
    return number


@component
class Receivers:
    @on_message(durable="billing")
    async def bill(self, event: PaymentMade, session: AsyncSession) -> None:
        await session.execute(text("INSERT INTO received VALUES ('billing', :number)"), event.model_dump())

    @on_message(durable="shipping")
    async def ship(self, event: PaymentMade, session: AsyncSession) -> None:
        await session.execute(text("INSERT INTO received VALUES ('shipping', :number)"), event.model_dump())


app = Application("shop", sources=[router, Receivers])
