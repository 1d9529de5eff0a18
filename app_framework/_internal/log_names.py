"""The names of the keyed tables that hold the logs of written tables.

A log has rows that cube rules protect. So `KeyedTables` knows it only by a `LogName`, which no request or setting can
produce. Its name begins with an underscore, which that of no other table can.
"""

from __future__ import annotations

import re
from hashlib import blake2b

_PREFIX = "_rows-"
_PLAIN = re.compile(r"[a-z0-9_]{1,40}")


class LogName(str):
    """The name of a log, with the permission to use it."""

    __slots__ = ()


SHARED_LOG = LogName(f"{_PREFIX}-all")
"""The log of all written tables. That of a single table never had two hyphens in this place."""


def name_log(table: str) -> LogName:
    """Return the name of the log that a table had in release 0.7. Like the database, it ignores case.

    >>> name_log("Plans"), name_log("plans für 2030")
    ('_rows-plans', '_rows-plans_f_r_2030-134751dc0fd7916e')
    """
    name = table.casefold()
    if not _PLAIN.fullmatch(name):
        name = f"{re.sub('[^a-z0-9]', '_', name)[:24]}-{blake2b(name.encode(), digest_size=8).hexdigest()}"
    return LogName(_PREFIX + name)


def is_log(name: str) -> bool:
    """Return whether a keyed table is a log."""
    return name.startswith(_PREFIX)


def is_hidden(name: str) -> bool:
    """Return whether a name is that of a log, without the permission to use it."""
    return is_log(name) and not isinstance(name, LogName)
