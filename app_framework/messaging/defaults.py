"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

from typing import Final

PENDING_MAX = 65_536
DRAIN_TIMEOUT_S = 5.0
DIRECT_ADDRESS: Final = "127.0.0.1"
TICKETS_MAX = 256
TICKET_LIFETIME_S = 30.0
NATS_MESSAGE_BYTES_MAX = 1 << 20
NATS_CONNECT_TIMEOUT_S = 10.0
NATS_START_TIMEOUT_S = 20.0
