"""The folders in which commands and clients keep what belongs to one user, by the conventions of XDG."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Literal

_DEFAULTS = {"cache": ".cache", "config": ".config", "state": ".local/state"}


def find_user_folder(kind: Literal["cache", "config", "state"]) -> Path:
    """Return the framework's folder of a kind. It may not exist yet."""
    base = Path(os.environ.get(f"XDG_{kind.upper()}_HOME", ""))
    return (base if base.is_absolute() else Path.home() / _DEFAULTS[kind]) / "app-framework"
