"""A stream that behaves like a terminal."""

from __future__ import annotations

import io


class Terminal(io.StringIO):
    """A terminal that remembers everything."""

    def isatty(self) -> bool:
        return True

    @property
    def screen(self) -> list[str]:
        """The lines that a person sees."""
        return [line.rpartition("\r\x1b[K")[2] for line in self.getvalue().split("\n")]
