"""The record of a table's last load, stored in the database file."""

from __future__ import annotations

import re
from dataclasses import dataclass

READER = 2
"""The present version of the file reader. In version 1, the engine guessed the formats."""

_TEXT = re.compile(r"(?P<reader>[0-9]+)(?P<state>[:?])(?P<files>.*)", re.DOTALL)

UNCONFIRMED = r"^([0-9]+)\?"
"""Matches the beginning of an unconfirmed record in the notation of the engine. With a colon, it is confirmed."""


@dataclass(frozen=True, slots=True)
class LoadRecord:
    """The record of one load.

    >>> str(LoadRecord("e3b0", is_confirmed=False)), LoadRecord.parse("0:e3b0").reader
    ('2?e3b0', 0)
    """

    files: str  # the fingerprint of the loaded files
    reader: int = READER  # the version of the file reader; 0 for version 1 if no warning was logged yet
    # False if a release up to 0.5 has loaded the table and then failed to start. The next start loads it again.
    is_confirmed: bool = True

    @classmethod
    def parse(cls, text: str) -> LoadRecord:
        """Return the record that a database file contains."""
        found = _TEXT.fullmatch(text)
        assert found is not None
        return cls(found["files"], int(found["reader"]), found["state"] != "?")

    def __str__(self) -> str:
        return f"{self.reader}{':' if self.is_confirmed else '?'}{self.files}"
