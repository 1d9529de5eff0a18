"""Detects a blocked event loop, which no health check on the same loop can report.

A thread regularly sends a request to the loop. The delay of the response is the lag. Beyond a limit the application is
no longer live, and the log shows the stack of the loop. `step` is a pure function that decides about states and
actions, without threads or clocks.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum

from app_framework.boot.management import defaults
from app_framework.boot.management.availability import APPLICATION, Availability

_log = logging.getLogger(__name__)

OWNER = "event-loop"
"""The owner of the watchdog's reason in the liveness."""

_STOP_TIMEOUT_S = 5.0  # A listener may block the thread. It is a daemon, so the stop does not have to wait for it.


class Event(Enum):
    """The events that change the state of the watchdog."""

    TICK = "the interval is over"
    RESPONSE = "the loop has answered"


class Action(Enum):
    """The actions of the watchdog."""

    SEND_REQUEST = "send a request to the loop"
    RAISE_ALARM = "the loop has been silent for too long"
    END_ALARM = "the loop answers again"


@dataclass(frozen=True, slots=True)
class LagState:
    """The state of the watchdog."""

    limit_s: float  # the lag from which the loop counts as blocked
    interval_s: float  # the time between two ticks
    requested_at_s: float | None = (
        None  # the time of the request that the loop has not responded to yet; None if there is none
    )
    ticked_at_s: float | None = None  # the time of the last tick; None before the first one
    lag_s: float = 0.0  # the current lag of the loop, or that of its last response
    alarmed: bool = False  # whether the loop was reported as blocked


def step(state: LagState, event: Event, now_s: float) -> tuple[LagState, tuple[Action, ...]]:
    """Return the state after `event`, and the actions to take.

    >>> state, actions = step(LagState(limit_s=10, interval_s=1), Event.TICK, 0.0)
    >>> [action.name for action in actions]
    ['SEND_REQUEST']
    """
    if event is Event.RESPONSE:
        return _record_response(state, now_s)
    state = replace(_subtract_pause(state, now_s), ticked_at_s=now_s)
    if state.requested_at_s is None:
        return replace(state, requested_at_s=now_s), (Action.SEND_REQUEST,)
    state = replace(state, lag_s=now_s - state.requested_at_s)
    if state.lag_s >= state.limit_s and not state.alarmed:
        return replace(state, alarmed=True), (Action.RAISE_ALARM,)
    return state, ()


def _record_response(state: LagState, now_s: float) -> tuple[LagState, tuple[Action, ...]]:
    if state.requested_at_s is None:
        return state, ()
    responded = replace(state, requested_at_s=None, lag_s=now_s - state.requested_at_s, alarmed=False)
    return responded, (Action.END_ALARM,) if state.alarmed else ()


def _subtract_pause(state: LagState, now_s: float) -> LagState:
    """Subtract time in which the watchdog itself did not run, because then the whole process was suspended."""
    if state.ticked_at_s is None or state.requested_at_s is None:
        return state
    pause_s = now_s - state.ticked_at_s - state.interval_s
    if pause_s <= state.interval_s:
        return state
    return replace(state, requested_at_s=state.requested_at_s + pause_s)


class Watchdog:
    """Watches the event loop on which it is started.

    Args:
        availability: its liveness fails while the loop is blocked.
        limit_s: the lag from which the loop counts as blocked.
        interval_s: the time between two requests to the loop.
        monotonic_s: the clock, which tests replace.
    """

    def __init__(
        self,
        availability: Availability,
        *,
        limit_s: float = defaults.WATCHDOG_LAG_LIMIT_S,
        interval_s: float = defaults.WATCHDOG_INTERVAL_S,
        monotonic_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._availability = availability
        self._monotonic_s = monotonic_s
        self._state = LagState(limit_s, interval_s)
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._loop_thread_id = 0

    @property
    def lag_s(self) -> float:
        """The current lag of the loop, or that of its last response."""
        return self._state.lag_s

    def start(self) -> None:
        """Begin to watch the running event loop.

        Raises:
            RuntimeError: when there is no running event loop in this thread.
        """
        self._loop = asyncio.get_running_loop()
        self._loop_thread_id = threading.get_ident()
        self._stopping.clear()
        self._thread = threading.Thread(target=self._run, name="event-loop-watchdog", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop watching, and wait for the thread to end."""
        self._stopping.set()
        if self._thread is not None:
            self._thread.join(_STOP_TIMEOUT_S)
            self._thread = None

    def _run(self) -> None:
        while not self._stopping.is_set():
            self._happened(Event.TICK)
            self._stopping.wait(self._state.interval_s)

    def _happened(self, event: Event) -> None:
        with self._lock:
            self._state, actions = step(self._state, event, self._monotonic_s())
        for action in actions:
            self._perform(action)

    def _perform(self, action: Action) -> None:
        if action is Action.SEND_REQUEST:
            self._send_request()
        elif action is Action.RAISE_ALARM:
            self._raise_alarm()
        else:
            self._availability.liveness.recover(owner=OWNER)
            _log.warning("the event loop is responsive again after %.1f s", self.lag_s)

    def _raise_alarm(self) -> None:
        stack = self._stack()  # Taken first, because the loop may continue while the log is written.
        # Loading may block the start for a while. No client depends on the application then.
        level = logging.WARNING if APPLICATION in self._availability.readiness.reasons else logging.ERROR
        with self._lock:  # the loop may have responded in the meantime, and would not withdraw a later reason
            if self._state.alarmed:
                self._availability.liveness.fail(f"the event loop is blocked for {self.lag_s:.1f} s", owner=OWNER)
        _log.log(level, "the event loop has been blocked for %.1f s at:\n%s", self.lag_s, stack)

    def _send_request(self) -> None:
        assert self._loop is not None
        try:
            self._loop.call_soon_threadsafe(self._happened, Event.RESPONSE)
        except RuntimeError:  # The event loop is closed, so there is nothing left to watch.
            self._stopping.set()

    def _stack(self) -> str:
        frame = sys._current_frames().get(self._loop_thread_id)
        return "".join(traceback.format_stack(frame)).rstrip() if frame else "(the loop's thread has ended)"

    def __repr__(self) -> str:
        return f"<Watchdog lag {self.lag_s * 1000:.0f} ms, limit {self._state.limit_s:g} s>"
