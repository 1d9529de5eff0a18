"""A program whose listener holds the GIL until it reads a byte from the standard input."""

import ctypes
import sys

from sqlalchemy.orm import Session

from app_framework import Application, component
from app_framework.messaging import on_message
from app_framework.outbox import heartbeat
from tests.outbox.shop import OrderPlaced, invoices


@component
class Solver:
    @on_message(durable="invoices", timeout=600)
    def bill(self, order: OrderPlaced, session: Session) -> None:
        ctypes.PyDLL(None).getchar()
        session.execute(invoices.insert(), {"number": -order.number})


if __name__ == "__main__":
    heartbeat.BEAT_S = 0.2
    Application("shop", sources=[Solver], exclude=["web", "documents"]).run(sys.argv[1:])
