"""The base of the simulated machine, on which its replacements for Python and for libraries build."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from unittest import mock

from app_framework.testing.simulation.event_loop import ProcessLoop
from app_framework.testing.simulation.threads import WAIT_MIN_S, Signal, SimulatedThreads
from app_framework.testing.virtual_time import OWNER


class ProcessHost:
    """Knows which code is simulated or killed, and what was replaced. `SimulatedMachine` describes the arguments.

    Attributes:
        threads: the simulated threads.
        outside: the names of the real threads, sockets and programs.
        replaced: the replacement of each function of a module.
        idle_starters: the modules whose threads get no work from processes.
    """

    def __init__(self, exits: ExitStack, loop: ProcessLoop, on_outside: Callable[[str], None]) -> None:
        self.loop = loop
        self.threads = SimulatedThreads(loop)
        self.outside: list[str] = []
        self.replaced: dict[object, object] = {}
        self.idle_starters: set[str] = set()
        self._killed: set[str] = set()
        self._exits = exits
        self._on_outside = on_outside

    def halt_if_killed(self) -> bool:
        """Return whether the calling process was killed. A thread that has killed it stops here until the test ends."""
        if (is_killed := OWNER.get() in self._killed) and self.threads.has_turn:
            self.threads.wait(Signal(), WAIT_MIN_S)
        return is_killed

    def is_simulated(self) -> bool:
        """Return whether the caller is the test, the event loop or a simulated thread."""
        return threading.get_ident() in self.loop.threads

    def note_outside(self, name: str) -> None:
        """Record something that is not simulated."""
        self.loop.expect_outside(0)
        if name not in self.outside:
            self.outside.append(name)
            self._on_outside(name)

    def replace(self, holder: object, name: str, new: object) -> None:
        """Replace an attribute until the end of the test."""
        if isinstance(holder, type(time)):
            self.replaced[getattr(holder, name)] = new
        self._exits.enter_context(mock.patch.object(holder, name, new))
