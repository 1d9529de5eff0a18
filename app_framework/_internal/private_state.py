"""State that each process keeps to itself, although the application runs in several that share their jobs."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

_logger = logging.getLogger("app_framework.private_state")

NAMES_SHOWN = 5


class PrivateState:
    """One kind of such state. Its package provides this component, and the heartbeat in `sql.url` finds the peers.

    Args:
        list_names: returns what this process has of it now, such as ``keyed table 'entries'``.
        hint: the advice.

    Attributes:
        details: the warning for the package's health; empty while the process is alone or has no such state.
    """

    def __init__(self, list_names: Callable[[], Sequence[str]], hint: str) -> None:
        self.details: dict[str, str] = {}
        self._list_names = list_names
        self._hint = hint
        self._peers: dict[str, Sequence[str]] = {}
        self._logged: set[str] = set()

    def note_peers(self, observer: str, peers: Sequence[str]) -> None:
        """Take the other processes that one of the heartbeats sees, and warn once of each name."""
        self._peers[observer] = peers
        others = sorted({peer for found in self._peers.values() for peer in found})
        if not (others and (names := self._list_names())):
            self.details = {}
            return
        warning = (
            f"this process has a private copy of {_join(names)}. The application also runs on {_join(others)}, which "
            f"shares jobs through sql.url but does not see this data. {self._hint}"
        )
        self.details = {"warning": warning}
        if not self._logged.issuperset(names):
            self._logged = set(names)
            _logger.warning("%s", warning)


def _join(names: Sequence[str]) -> str:
    return ", ".join(names[:NAMES_SHOWN]) + (f" and {len(names) - NAMES_SHOWN} more" if names[NAMES_SHOWN:] else "")
