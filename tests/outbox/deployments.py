"""Events and listeners of a shop that changes between deployments."""

from app_framework import component
from app_framework.messaging import message, on_message
from tests.outbox.shop import (
    OrderPlaced,
)

ONLY_STORES = {"messaging.durable.deliver": []}


@message("orders.paid", key="customer")
class OrderPaid(OrderPlaced): ...


def make_listener(heard: list, *conditions: object, kind: object = OrderPlaced, **options: object) -> type:
    @component(*conditions)
    class Journal:
        @on_message(**{"durable": "journal", **options})
        async def note(self, event: kind) -> None:
            heard.append(event.number)

    return Journal
