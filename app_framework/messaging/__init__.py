"""Communication between nodes: messages, requests with a deadline and streamed responses, in memory or over NATS.

`message`, `on_message` and `Messages` are for typed messages and durable events. The `Messenger` sends bytes:

async def greet(call: Call) -> bytes:
    return b"hello " + call.data

await messenger.serve("greet", greet)
reply = await messenger.request("greet", b"ada", timeout_s=1)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.messaging.bus import (
        Bus as Bus,
        BusEvent as BusEvent,
        Message as Message,
        Subscription as Subscription,
    )
    from app_framework.messaging.direct import (
        BadTicketError as BadTicketError,
        TooManyTicketsError as TooManyTicketsError,
    )
    from app_framework.messaging.errors import (
        DeadlineExceededError as DeadlineExceededError,
        DisconnectedError as DisconnectedError,
        InvalidSubjectError as InvalidSubjectError,
        MessengerError as MessengerError,
        NatsServerError as NatsServerError,
        NatsServerTooOldError as NatsServerTooOldError,
        NoRespondersError as NoRespondersError,
        PayloadTooLargeError as PayloadTooLargeError,
        RemoteError as RemoteError,
        StreamBrokenError as StreamBrokenError,
    )
    from app_framework.messaging.jetstream.streams import Streams as Streams
    from app_framework.messaging.memory import MemoryNetwork as MemoryNetwork
    from app_framework.messaging.messenger import Messenger as Messenger
    from app_framework.messaging.messengers import (
        Messengers as Messengers,
        UnknownMessengerError as UnknownMessengerError,
    )
    from app_framework.messaging.rpc import (
        Reply as Reply,
        TooManyRequestsError as TooManyRequestsError,
        Traffic as Traffic,
    )
    from app_framework.messaging.server_binary import NatsBinaryMissingError as NatsBinaryMissingError
    from app_framework.messaging.service import Call as Call, Service as Service
    from app_framework.messaging.typed.declarations import Delivery as Delivery, on_message as on_message
    from app_framework.messaging.typed.message_type import (
        InvalidMessageError as InvalidMessageError,
        message as message,
    )
    from app_framework.messaging.typed.messages import Messages as Messages

lazy_exports(
    globals(),
    {
        "app_framework.messaging.bus": ["Bus", "BusEvent", "Message", "Subscription"],
        "app_framework.messaging.direct": ["BadTicketError", "TooManyTicketsError"],
        "app_framework.messaging.errors": [
            "DeadlineExceededError",
            "DisconnectedError",
            "InvalidSubjectError",
            "MessengerError",
            "NatsServerError",
            "NatsServerTooOldError",
            "NoRespondersError",
            "PayloadTooLargeError",
            "RemoteError",
            "StreamBrokenError",
        ],
        "app_framework.messaging.jetstream.streams": ["Streams"],
        "app_framework.messaging.memory": ["MemoryNetwork"],
        "app_framework.messaging.messenger": ["Messenger"],
        "app_framework.messaging.messengers": ["Messengers", "UnknownMessengerError"],
        "app_framework.messaging.rpc": ["Reply", "TooManyRequestsError", "Traffic"],
        "app_framework.messaging.server_binary": ["NatsBinaryMissingError"],
        "app_framework.messaging.service": ["Call", "Service"],
        "app_framework.messaging.typed.declarations": ["Delivery", "on_message"],
        "app_framework.messaging.typed.message_type": ["InvalidMessageError", "message"],
        "app_framework.messaging.typed.messages": ["Messages"],
    },
)
