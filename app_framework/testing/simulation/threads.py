"""Threads that take turns with the event loop, so that only one of them runs at any time.

They are real threads, with their own stack and `threading.local`. A thread keeps its turn until it ends or waits: in
`time.sleep`, or for a `Condition`, on which events, queues, semaphores and futures are built. Its timeout is virtual.
"""

from __future__ import annotations

import contextvars
import math
import sys
import threading
import time
import traceback
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from time import sleep as really_sleep
from typing import Any

from app_framework.errors import FrameworkError
from app_framework.testing.simulation.event_loop import POLL_S, ProcessLoop, variables_of
from app_framework.testing.virtual_time import OWNER, STALLED_AFTER_S

STUCK_AFTER_S = 60.0
"""Real seconds after which a thread that neither computes nor gives up its turn is an error."""
WAIT_MIN_S = 1e-6
"""The shortest wait. A loop that waits for the rest of its timeout needs a clock that has advanced."""
_START = threading.Thread.start
_JOIN = threading.Thread.join


@dataclass(eq=False)
class BlockedThreadError(FrameworkError):
    """Raised when a thread of a simulated node waits for something that cannot happen."""

    thread: str  # the name of the thread
    stack: str  # its last calls

    def __str__(self) -> str:
        return (
            f"thread {self.thread!r} is blocked. Simulated threads take turns, so it cannot get a lock that a waiting "
            f"or killed thread holds, or a result that the event loop has yet to compute. It is here:\n{self.stack}"
        )


class Signal:
    """Something that one thread waits for. `Condition.notify` takes it for a lock, and releases it."""

    __slots__ = ("is_set", "wake")

    def __init__(self) -> None:
        self.is_set = False
        self.wake: Callable[[], object] | None = None

    def release(self, *_: object) -> None:
        """End the wait."""
        self.is_set = True
        if self.wake is not None:
            self.wake()


class _Turn:
    """The state of one thread."""

    def __init__(self, thread: threading.Thread) -> None:
        self.thread = thread
        self.given = threading.Lock()
        self.returned = threading.Lock()
        self.given.acquire()
        self.returned.acquire()
        self.signal: Signal | None = None  # the signal that it waits for
        self.due_s = math.inf  # the end of its timeout
        self.owner = ""  # the process for which it waits
        self.has_ended = False
        self.joining: list[Signal] = []


class SimulatedThreads:
    """Starts threads, and gives them their turns.

    Attributes:
        on_wait: called in a thread that begins to wait.
    """

    def __init__(self, loop: ProcessLoop) -> None:
        self.on_wait: Callable[[], None] | None = None
        self.is_starting = False
        """Whether the thread with the turn waits for a new one, which takes real time."""
        self._loop = loop
        self._turns: dict[int | None, _Turn] = {}
        self._is_closed = False
        self._soon: defaultdict[str, deque[_Turn]] = defaultdict(deque)
        """The threads of each process that have got work, and have not begun it yet."""

    @property
    def has_turn(self) -> bool:
        """Whether the caller is a simulated thread, and not the event loop or a real thread."""
        return threading.get_ident() in self._turns

    def start(self, thread: threading.Thread, owner: str) -> None:
        """Start a thread. It gets its first turn when the caller waits."""
        turn = _Turn(thread)
        run = thread.run

        def run_in_turns() -> None:
            turn.given.acquire()
            try:
                if not self._is_closed:
                    variables_of(owner).run(run)
            except SystemExit:
                pass
            except BaseException:  # now, because it has no turn when Python would report this
                threading.excepthook(threading.ExceptHookArgs([*sys.exc_info(), thread]))
            finally:
                turn.has_ended = True
                turn.returned.release()

        thread.run = run_in_turns  # type: ignore[method-assign]
        self.start_really(thread)
        assert thread.ident is not None
        self._turns[thread.ident] = turn
        self._loop.threads.add(thread.ident)
        turn.signal = Signal()
        self.wake(thread)

    def start_really(self, thread: threading.Thread) -> None:
        """Start a thread that runs whenever the system lets it."""
        self.is_starting = True
        try:
            _START(thread)
        finally:
            self.is_starting = False

    def join(self, thread: threading.Thread, timeout_s: float | None = None) -> None:
        """Wait for the end of a thread."""
        turn = self._turns.get(thread.ident)
        if turn is None or turn.thread is not thread or threading.get_ident() not in self._loop.threads:
            _JOIN(thread, timeout_s)
        else:
            turn.joining.append(ended := Signal())
            self.wait(ended, timeout_s)

    def wait_for_condition(self, condition: Any, timeout_s: float | None) -> bool:
        """Do the work of `Condition.wait`."""
        if not condition._is_owned():
            raise RuntimeError("cannot wait on un-acquired lock")
        condition._waiters.append(signal := Signal())
        held = condition._release_save()
        try:
            return self.wait(signal, timeout_s)
        finally:
            condition._acquire_restore(held)
            if signal in condition._waiters:
                condition._waiters.remove(signal)

    def wait(self, signal: Signal, timeout_s: float | None = None) -> bool:
        """Wait for a signal, and return whether it came in time."""
        self.run_woken()
        if signal.is_set or (timeout_s is not None and timeout_s <= 0):
            return signal.is_set
        due_s = math.inf if timeout_s is None else self._loop.time() + max(timeout_s, WAIT_MIN_S)
        turn = self._turns.get(threading.get_ident())
        if turn is None:
            self._block_loop(signal, due_s)
        else:
            self._give_up(turn, signal, due_s)
        return signal.is_set

    def wake(self, thread: threading.Thread) -> None:
        """Let a thread without work run before any other one, but not now: the caller may hold a lock that it needs."""
        if (turn := self._turns.get(thread.ident)) is not None:
            woken = self._soon[OWNER.get()]
            woken.append(turn)
            if len(woken) == 1:
                self._loop.call_soon(self.run_woken)

    def run_woken(self) -> None:
        """Give the threads that the calling process has woken their turns."""
        woken = self._soon.get(OWNER.get())
        while woken:
            if (turn := woken.popleft()).signal is not None:
                self._resume(turn)

    def close(self) -> None:
        """End all threads. Their waits raise `SystemExit`."""
        self._is_closed = True
        for turn in tuple(self._turns.values()):
            if turn.signal is not None:
                self._resume(turn)

    def _give_up(self, turn: _Turn, signal: Signal, due_s: float) -> None:
        """Give the turn back until a signal or a time has come."""
        if self._is_closed:
            raise SystemExit
        if self.on_wait is not None:
            self.on_wait()
        loop = self._loop
        variables = contextvars.copy_context()
        turn.signal, turn.due_s, turn.owner = signal, due_s, OWNER.get()
        signal.wake = partial(loop.call_soon_threadsafe, self._resume_for, turn, signal, context=variables)
        timer = loop.call_at(due_s, self._resume_for, turn, signal, context=variables) if due_s < math.inf else None
        if signal.is_set:  # by a real thread, just now
            signal.wake()
        turn.returned.release()
        turn.given.acquire()
        signal.wake = None
        if timer is not None:
            timer.cancel()
        if self._is_closed:
            raise SystemExit

    def _block_loop(self, signal: Signal, due_s: float) -> None:
        """Wait on the thread of the event loop. Only other threads of the same process run meanwhile."""
        loop = self._loop
        owners = (OWNER.get(), "")
        waited_s = 0.0
        while not signal.is_set and loop.time() < due_s:
            waiting = [turn for turn in self._turns.values() if turn.signal is not None and turn.owner in owners]
            ready = [turn for turn in waiting if turn.due_s <= loop.time() or (turn.signal and turn.signal.is_set)]
            next_s = min([due_s, *(turn.due_s for turn in waiting)])
            if ready:
                self._resume(ready[0])
            elif loop.has_outside and waited_s < min(next_s - loop.time(), STALLED_AFTER_S):
                really_sleep(POLL_S)
                waited_s += POLL_S
            elif next_s < math.inf:
                loop.block_until(next_s)
            else:
                raise BlockedThreadError("event loop", "".join(traceback.format_stack(limit=8)[:-3]))

    def _resume_for(self, turn: _Turn, signal: Signal) -> None:
        if turn.signal is signal:
            self._resume(turn)

    def _resume(self, turn: _Turn) -> None:
        """Give a thread the turn, and wait until it gives it back."""
        turn.signal = None
        turn.given.release()
        used_s = time.process_time()
        while not turn.returned.acquire(timeout=STUCK_AFTER_S):
            if time.process_time() - used_s < STUCK_AFTER_S / 1_000:
                frame = sys._current_frames().get(turn.thread.ident or 0)
                self._loop.abort(BlockedThreadError(turn.thread.name, "".join(traceback.format_stack(frame, limit=5))))
                self._forget(turn)
                return
            used_s = time.process_time()
        if turn.has_ended:
            self._forget(turn)
            _JOIN(turn.thread)
            for signal in turn.joining:
                signal.release()

    def _forget(self, turn: _Turn) -> None:
        del self._turns[turn.thread.ident]
        self._loop.threads.discard(turn.thread.ident or 0)
