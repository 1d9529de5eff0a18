"""Positions that earlier releases have stored for followed tables. `triggers` renews what they left in PostgreSQL."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


def upgrade_position(position: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return a position with all present fields; None if the table has to be compared with all rows."""
    if "catalogue" not in position:  # 0.2 has not looked at it, and may have missed changes
        return None
    # Up to 0.10, the padding of `char(n)` was stored. Up to 0.11, triggers have not counted their failures.
    return {"is_unpadded": False, "misses": {}, **position}
