"""The session that all components share: it behaves as the session of the current transaction."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Generator, Iterator
from functools import cache, partial
from types import MappingProxyType
from typing import Any, Self, TypeAlias

from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session

from app_framework._internal.concurrency.deadline import (
    DeadlinePassedError,
    note_timeout_received,
    refuse_after_deadline,
)
from app_framework._internal.concurrency.uninterrupted import CancelledAfterSuccessError, uninterrupted
from app_framework.sql.borrowers import start_for_caller
from app_framework.sql.checkpoints import Checkpoints
from app_framework.sql.errors import FailedWorkError, TransactionError
from app_framework.sql.savepoints import ENDED, FollowedSession
from app_framework.sql.session_classes import AsyncModelSession, ModelSession
from app_framework.sql.transactions import (
    AnySession,
    Transaction,
    blocking_session,
    current_transaction,
    refuse_failed_work,
    run_at_once,
    take_turn,
    transaction,
)

Ending: TypeAlias = Callable[[Checkpoints, FollowedSession], None]

_ENDINGS: dict[str, Ending] = {
    "commit": Checkpoints.commit,
    "rollback": Checkpoints.roll_back,
    **dict.fromkeys(("close", "aclose", "reset"), Checkpoints.close),
}
_CHANGES = ("add", "add_all", "delete", "delete_all", "merge", "merge_all")
_DESCRIPTIONS = ("bind", "get_bind", "info")
"""The members that constructors of repositories read, also outside of transactions and in threads."""


class SharedSession:
    """An `AsyncSession` or a `Session` that components can keep as long as the application runs.

    Args:
        kind: the class of the session.
        opened: opens the session of a transaction.
        engine: returns the engine.
    """

    def __init__(
        self,
        kind: type[AnySession],
        opened: Callable[[Transaction], AnySession],
        engine: Callable[[], AsyncEngine | Engine],
    ) -> None:
        self.__dict__.update(
            _kind=kind, _opened=opened, _engine=engine, _members=_read_members(is_async=kind is AsyncSession)
        )

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """The class for `isinstance`, with which libraries choose between `await` and a plain call."""
        return AsyncModelSession if self._kind is AsyncSession else ModelSession

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        if name not in self._members:
            raise AttributeError(f"{self._kind.__name__!r} has no attribute {name!r}")
        if name in _ENDINGS:
            return partial(self._end_async if self._kind is AsyncSession else self._end, _ENDINGS[name])
        if name in _DESCRIPTIONS:
            return self._describe(name)
        if name == "invalidate":
            raise TransactionError("the connection belongs to the transaction. Use `rollback`, not `invalidate`")
        running, session = self._find()
        member = getattr(session, name)
        if name in _CHANGES:
            running.whole.note_write()
        if self._members[name]:
            return partial(_call_in_turn, running, session, member)
        is_blocking = self._kind is Session and inspect.ismethod(member)
        return partial(_call_in_thread_turn, running, session, member) if is_blocking else member

    def begin(self, nested: bool = False) -> Any:
        """Return a block that ends with `commit()`, or a savepoint."""
        return self.begin_nested() if nested else _BegunBlock(self)

    def __enter__(self) -> Self:
        if current_transaction() is not None:
            running, session = self._find()
            followed = blocking_session(session)
            followed.entered_with_changes.append(running.checkpoints.has_changes(followed))
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self._end(partial(_leave, has_failed=kind is not None))

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(self, kind: object, *_: object) -> None:
        await self._end_async(partial(_leave, has_failed=kind is not None))

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._find()[1], name, value)

    def __contains__(self, instance: object) -> bool:
        return instance in self._find()[1]

    def __iter__(self) -> Iterator[object]:
        return iter(self._find()[1])

    def __reduce__(self) -> tuple[Any, ...]:
        return SharedSession, (self._kind, self._opened, self._engine)  # a copy would otherwise be of `__class__`

    def __repr__(self) -> str:
        return f"<the {self._kind.__name__} of the current transaction>"

    def _describe(self, name: str) -> Any:
        running = current_transaction()
        has_loop = asyncio._get_running_loop() is not None
        # A unit ends on the event loop, where it can close both kinds of session.
        if running is not None and (has_loop or self._kind is Session or running.whole.checkpoints.is_unit):
            return getattr(running.session(self, self._opened), name)
        if name == "info":
            return MappingProxyType({})
        engine = self._engine()
        return engine if name == "bind" else lambda *_, **__: getattr(engine, "sync_engine", engine)

    def _end(self, ending: Ending) -> None:
        if ending is Checkpoints.commit or current_transaction() is not None:
            _, session = self._find()
            running = run_at_once(_take_turn_or_fail())
            try:
                _call_in_thread_turn(running, session, running.control, ending, blocking_session(session))
            finally:
                running.turn.release()

    async def _end_async(self, ending: Ending) -> None:
        if ending is Checkpoints.commit or current_transaction() is not None:
            _, session = self._find()
            assert isinstance(session, AsyncSession)
            running = await _take_turn_or_fail()
            work = _call_in_turn(running, session, session.run_sync, partial(running.control, ending))
            try:
                await uninterrupted(start_for_caller(work, "commit or rollback"))
            except CancelledAfterSuccessError:
                raise asyncio.CancelledError from None
            except DeadlinePassedError:
                note_timeout_received()  # it was raised in the other task
                raise
            finally:
                running.turn.release()

    def _find(self) -> tuple[Transaction, AnySession]:
        running = current_transaction()
        if running is None:
            refuse_failed_work()
            raise TransactionError(
                "the session is used outside of a transaction. Mark the method with @transactional, or write "
                "`async with transaction():` around the statements"
            )
        has_loop = asyncio._get_running_loop() is not None
        if self._kind is AsyncSession and not has_loop:
            raise TransactionError("a method without `async` cannot use an AsyncSession. Take a Session")
        if self._kind is Session and has_loop:
            raise TransactionError("an `async` method cannot use a Session, which blocks. Take an AsyncSession")
        return running, running.session(self, self._opened)


class _BegunBlock:
    """The result of `session.begin()`: a block, followed by `commit()`."""

    def __init__(self, session: SharedSession) -> None:
        self.session = session
        self.commit = session.commit
        self.rollback = session.rollback
        self.close = session.close
        self._block = transaction()

    @property
    def is_active(self) -> bool:
        return bool(self.session.is_active)

    def __await__(self) -> Generator[None, None, Self]:
        yield from ()
        return self

    def __enter__(self) -> Self:
        self._block.__enter__()
        return self

    def __exit__(self, *error: Any) -> None:
        self._block.__exit__(*error)
        if error[0] is None and current_transaction() is not None:
            self.commit()

    async def __aenter__(self) -> Self:
        await self._block.__aenter__()
        return self

    async def __aexit__(self, *error: Any) -> None:
        await self._block.__aexit__(*error)
        if error[0] is None and current_transaction() is not None:
            await self.commit()


@cache
def _read_members(*, is_async: bool) -> dict[str, bool]:
    """Return the members of a kind of session, and whether each is an ``async def``."""
    sample = AsyncModelSession() if is_async else ModelSession()
    return {name: inspect.iscoroutinefunction(getattr(type(sample), name, None)) for name in (*dir(sample), "bind")}


async def _call_in_turn(
    running: Transaction, session: AnySession, method: Callable[..., Awaitable[Any]], /, *args: Any, **kwargs: Any
) -> Any:
    """Let the tasks of a transaction, such as GraphQL resolvers, use its session one after the other."""
    async with blocking_session(session).turn:
        _refuse_ended(running)
        return await method(*args, **kwargs)


def _call_in_thread_turn(
    running: Transaction, session: AnySession, method: Callable[..., Any], /, *args: Any, **kwargs: Any
) -> Any:
    """Let the threads of a transaction use its session one after the other."""
    with blocking_session(session).thread_turn:
        _refuse_ended(running)
        return method(*args, **kwargs)


async def _take_turn_or_fail() -> Transaction:
    """Wait until no block of another task is open, which a commit or a rollback would end too."""
    if (running := await take_turn()) is None:
        refuse_failed_work()
        raise TransactionError(ENDED)
    return running


def _refuse_ended(running: Transaction) -> None:
    if running.has_failed:
        refuse_after_deadline()
        raise FailedWorkError
    if running.whole.is_over:
        raise TransactionError(ENDED)


def _leave(checkpoints: Checkpoints, session: FollowedSession, *, has_failed: bool) -> None:
    """End ``with session:``. An exception tells the caller that the changes inside are lost, but not earlier ones."""
    had_changes = not session.entered_with_changes or session.entered_with_changes.pop()
    if has_failed and not had_changes:
        checkpoints.roll_back(session)
    else:
        checkpoints.close(session)
