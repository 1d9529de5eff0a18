"""SQLite files that belong to another program, and whose rows tables copy."""

from __future__ import annotations

import sqlite3
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from sqlalchemy import Engine, event
from sqlalchemy.exc import DisconnectionError
from sqlalchemy.pool import ConnectionPoolEntry

_OPENED = "app_framework.opened_file"


def require_file(engine: Engine) -> None:
    """Let the connections of an engine use the file that is at its path now, and never create one.

    An open connection would go on reading a file that was deleted, or replaced by a new export.
    """

    @event.listens_for(engine, "do_connect")
    def connecting(_dialect: object, entry: ConnectionPoolEntry, arguments: list[Any], options: dict[str, Any]) -> None:
        address = str(arguments[0]) if options.get("uri") else Path(arguments[0]).absolute().as_uri()
        parts = urlsplit(address)
        mode = parse_qs(parts.query).get("mode")
        if mode == ["memory"] or parts.path == ":memory:":
            return
        path = Path(unquote(parts.path))
        if (identity := _identify(path)) is None:
            raise sqlite3.OperationalError(f"there is no file {path}")
        entry.info[_OPENED] = path, identity
        arguments[0] = address if mode else f"{address}{'&' if parts.query else '?'}mode=rw"
        options["uri"] = True

    @event.listens_for(engine, "checkout")
    def taken(_connection: object, entry: ConnectionPoolEntry, _proxy: object) -> None:
        path, identity = entry.info.get(_OPENED, (None, None))
        if path is not None and _identify(path) != identity:
            raise DisconnectionError(f"{path} was deleted or replaced")  # the pool connects again


def _identify(path: Path) -> tuple[int, int] | None:
    """Return the device and inode of a file, None if there is none."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_dev, found.st_ino
