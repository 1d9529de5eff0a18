"""Liveness and readiness of the application, with the reasons and their owners.

A process that is not live should be restarted, one that is not ready should receive no requests. Each state has one
reason per owner, so that two components can refuse traffic independently and each withdraws only its own reason. A
problem outside of the process must not affect liveness, because a restart does not solve it.

>>> availability = Availability()
>>> availability.readiness.state
<ReadinessState.REFUSING_TRAFFIC: 'REFUSING_TRAFFIC'>
>>> availability.readiness.accept(owner="application")
>>> availability.readiness.refuse("the cluster has no majority", owner="cluster")
>>> dict(availability.readiness.reasons)
{'cluster': 'the cluster has no majority'}
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType

_log = logging.getLogger(__name__)

APPLICATION = "application"
"""The owner of the reasons that the lifecycle itself sets while starting and stopping."""
RESTORE = "restore"
"""The owner of the reason while a start restores backups. The web server then refuses requests for data."""


class LivenessState(StrEnum):
    """The states of a process: working or broken."""

    CORRECT = "CORRECT"
    BROKEN = "BROKEN"


class ReadinessState(StrEnum):
    """The states of an application: accepting or refusing traffic."""

    ACCEPTING_TRAFFIC = "ACCEPTING_TRAFFIC"
    REFUSING_TRAFFIC = "REFUSING_TRAFFIC"


@dataclass(frozen=True, slots=True)
class AvailabilityChange:
    """A state that has just changed."""

    state: LivenessState | ReadinessState  # the new state
    reasons: Mapping[str, str]  # the reasons by owner; empty for the good state


Listener = Callable[[AvailabilityChange], None]


class Liveness:
    """The liveness of the process: correct while there is no reason that it is broken."""

    def __init__(self, reasons: _Reasons) -> None:
        self._reasons = reasons

    @property
    def state(self) -> LivenessState:
        """The current state."""
        return LivenessState.BROKEN if self._reasons.current else LivenessState.CORRECT

    @property
    def reasons(self) -> Mapping[str, str]:
        """The reasons why the process is broken, by owner."""
        return self._reasons.current

    def fail(self, reason: str, *, owner: str) -> None:
        """Mark the process as broken. A later call with the same owner replaces its reason."""
        self._reasons.set(owner, reason)

    def recover(self, *, owner: str) -> None:
        """Withdraw the reason of an owner. The process is correct again when no reason is left."""
        self._reasons.clear(owner)

    def __repr__(self) -> str:
        return f"<Liveness {self.state} {dict(self.reasons)}>"


class Readiness:
    """The readiness of the application: accepting traffic while there is no reason to refuse."""

    def __init__(self, reasons: _Reasons) -> None:
        self._reasons = reasons

    @property
    def state(self) -> ReadinessState:
        """The current state."""
        return ReadinessState.REFUSING_TRAFFIC if self._reasons.current else ReadinessState.ACCEPTING_TRAFFIC

    @property
    def reasons(self) -> Mapping[str, str]:
        """The reasons for refusing traffic, by owner."""
        return self._reasons.current

    def refuse(self, reason: str, *, owner: str) -> None:
        """Refuse traffic. A later call with the same owner replaces its reason."""
        self._reasons.set(owner, reason)

    def accept(self, *, owner: str) -> None:
        """Withdraw the refusal of an owner. Traffic is accepted when no refusal is left."""
        self._reasons.clear(owner)

    def __repr__(self) -> str:
        return f"<Readiness {self.state} {dict(self.reasons)}>"


class Availability:
    """Liveness and readiness of one application. Every method is thread-safe.

    A new object refuses traffic until the application has started. It is live: a supervisor must not restart a process
    because it is starting.
    """

    def __init__(self) -> None:
        self._listeners: tuple[Listener, ...] = ()
        self._lock = threading.RLock()
        self.liveness = Liveness(_Reasons({}, self._lock, self._notify_liveness))
        self.readiness = Readiness(_Reasons({APPLICATION: "starting"}, self._lock, self._notify_readiness))

    def listen(self, listener: Callable[[AvailabilityChange], None]) -> Callable[[], None]:
        """Call `listener` whenever a state changes. It runs in the thread that made the change, so it must not block.

        Returns:
            a function that removes the listener.
        """
        with self._lock:
            self._listeners = (*self._listeners, listener)

        def stop() -> None:
            with self._lock:
                self._listeners = tuple(other for other in self._listeners if other is not listener)

        return stop

    def _notify_liveness(self) -> None:
        self._notify(AvailabilityChange(self.liveness.state, self.liveness.reasons))

    def _notify_readiness(self) -> None:
        self._notify(AvailabilityChange(self.readiness.state, self.readiness.reasons))

    def _notify(self, change: AvailabilityChange) -> None:
        for listener in self._listeners:
            try:
                listener(change)
            except Exception:
                _log.exception("an availability listener failed on %s", change.state)

    def __repr__(self) -> str:
        return f"<Availability {self.liveness.state} {self.readiness.state}>"


class _Reasons:
    """Reasons by owner. Calls `changed` when the first one is added or the last one removed."""

    def __init__(self, reasons: Mapping[str, str], lock: threading.RLock, changed: Callable[[], None]) -> None:
        self.current: Mapping[str, str] = MappingProxyType(dict(reasons))
        self._lock = lock
        self._changed = changed

    def set(self, owner: str, reason: str) -> None:
        with self._lock:
            self._replace({**self.current, owner: reason})

    def clear(self, owner: str) -> None:
        with self._lock:
            self._replace({name: reason for name, reason in self.current.items() if name != owner})

    def _replace(self, reasons: dict[str, str]) -> None:
        # Listeners run under the lock, so that they receive the changes in the order in which they happened.
        before, self.current = self.current, MappingProxyType(reasons)
        if bool(before) != bool(reasons):
            self._changed()
