"""The headers of durable events."""

from __future__ import annotations

ID_HEADER = "Nats-Msg-Id"
"""The id of a durable event, by which receivers and JetStream recognize a repetition."""
TYPE_HEADER = "Af-Type"
"""The subject of a forwarded event's class."""
REPEATED_HEADER = "Af-Repeated"
"""The mark of a forwarded event that may have been sent before."""
ID_CHARS_MAX = 1_024
