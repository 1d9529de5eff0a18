"""The entry point that the starters `studio` and `server` of 0.3 name."""

from __future__ import annotations

from pkgutil import resolve_name


def __getattr__(name: str) -> object:
    if name != "StudioAutoConfiguration":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return resolve_name(f"app_framework.studio.autoconfigure:{name}")
