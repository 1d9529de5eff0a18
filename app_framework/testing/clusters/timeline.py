"""The events of a simulated cluster: a timeline for people, and a digest of everything for comparing runs."""

from __future__ import annotations

import hashlib
import logging
import struct
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from app_framework.testing.virtual_time import OWNER

WARNINGS_MAX = 200
"""The number of warnings and failed requests that are retained. The oldest ones go first."""
EVENTS_MAX = 1_000
TEXT_MAX = 300
_TIME = struct.Struct("<d")


@dataclass(slots=True)
class _TimelineEntry:
    number: int
    time_s: float
    node: str
    text: str
    count: int = 1

    def __str__(self) -> str:
        return f"{self.time_s:9.3f}  {self.node}{self.text}{f' ({self.count} times)' if self.count > 1 else ''}"


class ClusterTimeline(logging.Handler):
    """Collects faults, notes and the warnings of all nodes. Add it to the root logger.

    Args:
        now_s: returns the virtual time.
        folder: the folder of the nodes, which differs from run to run and is left out.
    """

    def __init__(self, now_s: Callable[[], float], folder: str) -> None:
        super().__init__(logging.WARNING)
        self._now_s = now_s
        self._folder = folder
        self._folder_bytes = folder.encode()
        self._hash = hashlib.sha256()
        self._events: deque[_TimelineEntry] = deque(maxlen=EVENTS_MAX)
        self._warnings: deque[_TimelineEntry] = deque(maxlen=WARNINGS_MAX)
        self._count = 0
        self.is_muted = False
        """Whether everything is ignored now."""

    @property
    def digest(self) -> str:
        """A text that is the same for two runs if everything recorded is."""
        return self._hash.hexdigest()[:16]

    def record(self, what: str, content: bytes = b"") -> None:
        """Add something to the digest only."""
        if not self.is_muted:
            self._hash.update(_TIME.pack(self._now_s()) + what.encode() + content.replace(self._folder_bytes, b""))

    def note(self, text: str, node: str = "") -> None:
        """Add a fault or another event."""
        self.record(f"{node} {text.replace(self._folder, '')}")
        self._add(self._events, node, text)

    def warn(self, text: str, node: str = "") -> None:
        """Add a line of which there may be many."""
        self._add(self._warnings, node, text)

    def emit(self, record: logging.LogRecord) -> None:
        """Add a warning or an error of a node."""
        if node := node_of_caller():
            error = record.exc_info[1] if record.exc_info else None
            text = record.getMessage().partition("\n")[0]
            cause = f": {type(error).__name__}: {error}" if error is not None and str(error) not in text else ""
            self.warn(f"{record.levelname} {text}{cause}", node)

    def text(self) -> str:
        """Return the lines in the order of their time."""
        lines = sorted([*self._events, *self._warnings], key=lambda line: line.number)
        left_out = [f"… {self._count - len(lines):,} earlier lines are left out"] if self._count > len(lines) else []
        return "\n".join([*left_out, *map(str, lines)])

    def _add(self, lines: deque[_TimelineEntry], node: str, text: str) -> None:
        if self.is_muted:
            return
        node = node and f"[{node}] "
        text = " ".join(text.replace(self._folder, "").split())
        text = text if len(text) <= TEXT_MAX else f"{text[: TEXT_MAX - 1]}…"
        if lines and (lines[-1].number, lines[-1].node, lines[-1].text) == (self._count, node, text):
            lines[-1].count += 1
        else:
            self._count += 1
            lines.append(_TimelineEntry(self._count, self._now_s(), node, text))


def node_of_caller() -> str:
    """Return the name of the node whose code is running; empty for the test."""
    return OWNER.get().partition("#")[0]
