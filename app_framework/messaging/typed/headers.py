"""The headers of durable events."""

from __future__ import annotations

ID_HEADER = "Nats-Msg-Id"
"""The id of a durable event, by which receivers and JetStream recognize a duplicate."""
TYPE_HEADER = "Af-Type"
"""The subject of a forwarded event's class."""
REPEATED_HEADER = "Af-Repeated"
"""The marker of a forwarded event that may have been sent before."""
OPTIONAL_HEADER = "Af-Optional"
"""A JSON list of the fields of a forwarded event that have a default. A feed needs no columns for them."""
ID_CHARS_MAX = 1_024
