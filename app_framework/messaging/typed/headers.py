"""The headers of durable events."""

from __future__ import annotations

from collections.abc import Mapping

ID_HEADER = "Nats-Msg-Id"
"""The id of a durable event, by which receivers and JetStream recognize a duplicate."""
EVENT_HEADER = "Af-Id"
"""The id of a durable event whose copy for a further subject of one stream has another `ID_HEADER`."""
TYPE_HEADER = "Af-Type"
"""The subject of a forwarded event's class."""
REPEATED_HEADER = "Af-Repeated"
"""The marker of a forwarded event that may have been sent before."""
OPTIONAL_HEADER = "Af-Optional"
"""A JSON list of the fields of a forwarded event that have a default. A feed needs no columns for them."""
ID_CHARS_MAX = 1_024


def read_event_id(headers: Mapping[str, str]) -> str:
    """Return the id that all copies of a durable event share; empty without one."""
    return headers.get(EVENT_HEADER) or headers.get(ID_HEADER, "")
