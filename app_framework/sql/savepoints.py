"""The savepoints of a session, followed so that calls with `@after_commit` share their fate."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction


@dataclass(eq=False, slots=True)
class _Savepoint:
    is_released: bool = False


class Savepoints:
    """The open savepoints of one session, and whether code has rolled back the session itself.

    Attributes:
        is_rolled_back: whether a transaction of the session has ended without a commit.
    """

    def __init__(self, session: Session) -> None:
        self.is_rolled_back = False
        self._open: list[_Savepoint] = []
        self._whole = _Savepoint()
        event.listen(session, "after_transaction_create", self._after_begin)
        event.listen(session, "after_commit", self._after_commit)
        event.listen(session, "after_transaction_end", self._after_end)

    def guard(self, call: Callable[[], object]) -> Callable[[], object]:
        """Return a call that does nothing unless all savepoints that are open now have been released."""
        if not self._open:
            return call
        guarded = _GuardedCall(call)
        guarded.savepoints = (*getattr(call, "savepoints", ()), *self._open)
        return guarded

    def _after_begin(self, _session: Session, transaction: SessionTransaction) -> None:
        if transaction.nested:
            self._open.append(_Savepoint())

    def _after_commit(self, _session: Session) -> None:
        (self._open[-1] if self._open else self._whole).is_released = True

    def _after_end(self, _session: Session, transaction: SessionTransaction) -> None:
        if transaction.nested and self._open:
            self._open.pop()
        elif transaction.parent is None:
            self.is_rolled_back |= not self._whole.is_released
            self._whole = _Savepoint()


class _GuardedCall(partial[object]):
    """A `partial`, so that the log can still name the function."""

    savepoints: tuple[_Savepoint, ...]

    def __call__(self, /, *args: object, **kwargs: object) -> object:
        return super().__call__(*args, **kwargs) if all(each.is_released for each in self.savepoints) else None
