from .bus import Bus as Bus, BusEvent as BusEvent, Message as Message, Subscription as Subscription
from .direct import BadTicketError as BadTicketError, TooManyTicketsError as TooManyTicketsError
from .errors import (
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
from .jetstream.streams import Streams as Streams
from .memory import MemoryNetwork as MemoryNetwork
from .messenger import Messenger as Messenger
from .messengers import Messengers as Messengers, UnknownMessengerError as UnknownMessengerError
from .rpc import Reply as Reply, TooManyRequestsError as TooManyRequestsError, Traffic as Traffic
from .server_binary import NatsBinaryMissingError as NatsBinaryMissingError
from .service import Call as Call, Service as Service
from .typed.declarations import Delivery as Delivery, on_message as on_message
from .typed.message_type import InvalidMessageError as InvalidMessageError, message as message
from .typed.messages import Messages as Messages
