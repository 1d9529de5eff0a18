"""Headers of traces for tests."""

from __future__ import annotations

import secrets


def new_traceparent() -> str:
    """Return the header for a new trace, marked as sampled."""
    return f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-01"
