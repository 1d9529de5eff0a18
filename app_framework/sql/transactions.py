"""Transactions: `async with transaction():` and `@transactional`.

A transaction belongs to the running code, not to a database. Each database that is used inside of it takes part, and
opens a connection only then. These functions therefore need no component and no application.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import random
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, suppress
from contextvars import ContextVar, copy_context
from logging import getLogger
from types import TracebackType
from typing import Any, TypeAlias, TypeVar, cast, overload

from sqlalchemy.exc import DBAPIError, IllegalStateChangeError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework._internal.concurrency.uninterrupted import CancelledAfterSuccessError, in_thread, uninterrupted
from app_framework._internal.system.event_loops import has_imported_psycopg, run_in_new_loop
from app_framework.boot.deferred_calls import CURRENT_WORK, make_deferred
from app_framework.errors import RepeatRequestError
from app_framework.sql.checkpoints import Checkpoints, flush
from app_framework.sql.errors import (
    AbortedTransactionError,
    BusyDatabaseError,
    DiscardedChangesError,
    EndedTransactionError,
    TransactionError,
)
from app_framework.sql.savepoints import DATABASE, FollowedSession

F = TypeVar("F", bound=Callable[..., Any])
AnySession: TypeAlias = AsyncSession | Session

_logger = getLogger(__name__)

REPEATABLE = {"40001", "40P01"}
"""The SQLSTATE of errors after which a transaction can be repeated: serialization failure and deadlock."""
READS_ONLY = "__reads_only__"
"""The attribute of a function with `@transactional(read_only=True)`."""
FIRST_PAUSE_S = 0.02
"""The longest pause before the first repetition. It doubles with each one."""
CLOSE_AGAIN_S = 0.01
CLOSED_WITHIN_S = 30.0
"""The time for code that still uses a session after its transaction, such as to open a connection."""


class Transaction:
    """Work that is committed as a whole, or a part of such work that can fail alone.

    Args:
        read_only: whether the databases refuse changes.
        outer: the work that this one is a part of.
        is_unit: whether it is that of a unit of work, in which `session.commit()` is final.

    Attributes:
        is_over: whether code can no longer use it, because it is being committed, or has ended.
        may_write: whether it is expected to write, so that it takes SQLite's write lock before it reads.
        conflict: the error with which SQLite has refused a write.
        has_commits: whether changes were committed while it was running, for example with `new=True`.
        check_commit: called before each commit of the whole, which it can refuse with an error.
    """

    def __init__(self, *, read_only: bool = False, outer: Transaction | None = None, is_unit: bool = False) -> None:
        self.whole: Transaction = outer.whole if outer is not None else self
        self.read_only = read_only
        self.is_over = False
        self.may_write = not read_only
        self.conflict: BusyDatabaseError | None = None
        self.has_commits = False
        self.check_commit: Callable[[Transaction], None] = lambda _: None
        self._enclosing = _running() if outer is None else None  # the transaction around one with `new=True`
        self._owners = (object(), *current_owners()) if outer is None else ()
        self._outer = outer
        self._sessions: dict[object, AnySession] = {}  # of the whole, in the order of their first use
        self._followed: list[FollowedSession] = []  # of the whole: the same, without `AsyncSession` around them
        self._innermost: Transaction = self  # of the whole: the part that is running now
        self.checkpoints: Checkpoints = Checkpoints(self.whole._followed, is_unit=is_unit)
        self._outer_work = CURRENT_WORK.get()
        self._deferred: list[Callable[[], object]] = []
        self._has_ended = False

    def session(self, key: object, opened: Callable[[Transaction], AnySession]) -> AnySession:
        """Return the session of a database. The first call opens it, and it ends with the transaction."""
        sessions = self.whole._sessions
        if key not in sessions:
            sessions[key] = opened(self.whole)
            self.whole._followed.append(followed := blocking_session(sessions[key]))
            followed.commit_with = self.whole._commit_innermost
        return sessions[key]

    def control(self, ending: Callable[[Checkpoints, FollowedSession], None], session: FollowedSession) -> None:
        """Carry out `commit()`, `rollback()` or `close()` of a session for the code in this transaction or part."""
        if self.whole._innermost is not self:
            raise TransactionError("another task is running a part of this transaction. Wait for it first")
        if ending is Checkpoints.commit:
            self.whole.check_commit(self.whole)
        ending(self.checkpoints, session)

    def _commit_innermost(self, session: FollowedSession) -> None:
        if self.is_over:
            raise TransactionError("the transaction of this session has ended")
        self.check_commit(self)
        self._innermost.checkpoints.commit(session)

    def defer(self, call: Callable[[], object]) -> bool:
        """Make a call after the commit. False if there is none to wait for any more."""
        if not self._has_ended:
            self._deferred.append(self.checkpoints.guard(call))
            return True
        outer = self._outer_work() if self._outer is not None else None
        return outer is not None and outer.defer(call)

    async def begin(self) -> None:
        """Begin. A part costs a savepoint only in databases that the transaction has used already.

        Raises:
            TransactionError: when another part is running.
        """
        if self._outer is None:
            return
        if self.whole._innermost is not self._outer:
            raise TransactionError(
                "two parts of one transaction run at the same time, and a database can only undo the later one. Wait "
                "for the first part, or give each its own transaction: @transactional(new=True)"
            )
        self.whole._innermost = self
        try:
            for session in self._usable():
                if session.in_transaction():
                    start = await _run(session, FollowedSession.set_savepoint)
                    self.checkpoints.starts[blocking_session(session)] = start
        except BaseException:
            self.whole._innermost = self._outer
            raise

    async def end(self, error: BaseException | None) -> None:
        """Commit, or roll back after an error. A caller that is cancelled waits for the end.

        Raises:
            TransactionError: when a part is still running. Then nothing is committed.
            CancelledAfterSuccessError: when the caller was cancelled meanwhile.
        """
        if error is None and self.checkpoints.is_rollback_only:
            self.checkpoints.drop_calls()
            error = TransactionError("`rollback_only()` was called")  # it is never raised
        elif error is None and self.checkpoints.discarded_in:
            with suppress(CancelledAfterSuccessError):  # this is not a success
                await self.end(discarded := DiscardedChangesError(self.checkpoints.discarded_in))
            raise discarded
        work = self._end_whole(error) if self._outer is None else self._end_part(self._outer, error)
        if _on_event_loop():
            await uninterrupted(asyncio.create_task(work, name="end of a transaction"))
        else:
            await work

    async def _end_whole(self, error: BaseException | None) -> None:
        self.is_over = True
        failure = error
        if error is None and self._innermost is not self:
            failure = TransactionError(
                "a part of the transaction is still running, so nothing was committed. Wait for the task that runs "
                "it, or give it its own transaction: @transactional(new=True)"
            )
        if failure is None:
            try:
                self.check_commit(self)
                # The commit of a single database finds the same. With several, none may be committed before.
                await self._prepare(list(self._sessions.values()), flushes=len(self._sessions) > 1)
            except BaseException as raised:
                failure = raised
        committed: list[str] = []
        for session in self._sessions.values():
            if failure is None:
                try:
                    await _run(session, Session.commit)
                    committed.append(session.info.get(DATABASE, ""))
                except BaseException as raised:
                    failure = raised
                    if committed:
                        failed = session.info.get(DATABASE, "")
                        _logger.error("the commit in %s has failed; %s committed already", failed, _are(committed))
        for session in self._sessions.values():
            await _close(session)  # this rolls back what was not committed
        self._sessions.clear()
        self._followed.clear()
        self._has_ended = True
        if failure is None:
            await self._make_deferred()
        elif failure is not error:
            raise failure

    async def _end_part(self, outer: Transaction, error: BaseException | None) -> None:
        failure = error
        if error is None and self.whole.is_over:
            failure = TransactionError(
                "the transaction ended before this part of it. Wait for the task that runs the part"
            )
        try:
            if failure is None:
                try:
                    await self._complete()
                except BaseException as raised:
                    failure = raised
            if failure is not None:
                await self._undo()
        finally:
            self.whole._innermost = outer
            self.is_over = self._has_ended = True
        if failure is None:
            calls, self._deferred = self._deferred, []
            self._deferred = [call for call in calls if not self.defer(call)]
            await self._make_deferred()
        elif failure is not error:
            raise failure

    async def _complete(self) -> None:
        """Send all changes of this part to the databases, so that it fails here and not with the whole transaction."""
        await self._prepare(self._usable(), flushes=True)
        for session in self._usable():
            if (savepoint := self.checkpoints.find_outermost(blocking_session(session))) is not None:
                await _run(session, FollowedSession.release, savepoint)

    async def _prepare(self, sessions: list[AnySession], *, flushes: bool) -> None:
        """Check that sessions can be committed, and send their changes if asked to.

        Raises:
            AbortedTransactionError: when one was rolled back, for example because of an error that was caught.
        """
        for session in sessions:
            if not session.is_active or blocking_session(session).is_rolled_back:
                raise AbortedTransactionError(session.info[DATABASE])
            if flushes and session.in_transaction():
                await _run(session, flush)

    async def _undo(self) -> None:
        for session in self._usable():
            await _run(session, FollowedSession.roll_back_to, self.checkpoints.starts.get(blocking_session(session)))

    async def _make_deferred(self) -> None:
        calls, self._deferred = self._deferred, []
        if calls and _on_event_loop():
            await make_deferred(calls)
        elif calls:
            run_in_new_loop(make_deferred(calls), has_imported_psycopg)

    def _usable(self) -> list[AnySession]:
        """Return the sessions that this code can use. An `AsyncSession` needs the event loop."""
        has_loop = _on_event_loop()
        return [each for each in self.whole._sessions.values() if has_loop or isinstance(each, Session)]


_current: ContextVar[Transaction | None] = ContextVar("transaction", default=None)


def current_transaction() -> Transaction | None:
    """Return the transaction of the running code, or the innermost part of it that is running."""
    found = _current.get()
    if found is None or found.whole.is_over:
        return None
    while found.is_over and found._outer is not None:
        found = found._outer
    return found


def current_owners() -> tuple[object, ...]:
    """Return marks for the work of the running code, and for all work that waits for it, from the inside out."""
    runner = weakref.ref((asyncio.current_task() if _on_event_loop() else None) or threading.current_thread())
    running = _running()
    return (runner,) if running is None else (*running._owners, runner)


def may_write() -> bool:
    """Return whether the running code is expected to write."""
    running = _running()
    return running is None or running.may_write


def note_conflict(error: BusyDatabaseError) -> None:
    """Tell the running transaction that SQLite has refused a write, in case its code catches the error."""
    if (running := _running()) is not None:
        running.conflict = error


def note_commit() -> None:
    """Tell the running transactions that changes are being committed, which their repetition would make twice."""
    running = _running()
    while running is not None:
        running.has_commits, running = True, running._enclosing


def _running() -> Transaction | None:
    """Return the whole transaction of the running code, also while it is being committed."""
    found = _current.get()
    running = found.whole if found is not None else None
    while running is not None and running._has_ended:  # calls after the commit of one with `new=True`
        running = running._enclosing
    return running


class TransactionBlock(AbstractAsyncContextManager[None], AbstractContextManager[None]):
    """The block after `async with transaction():`, or after `with transaction():` in a thread."""

    def __init__(self, *, new: bool, read_only: bool) -> None:
        self._new = new
        self._read_only = read_only

    async def __aenter__(self) -> None:
        outer = None if self._new else current_transaction()
        self._before = _current.get(), CURRENT_WORK.get()
        self._transaction = own = Transaction(read_only=self._read_only, outer=outer)
        await own.begin()
        _current.set(own)
        CURRENT_WORK.set(lambda: own)

    async def __aexit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _traceback: TracebackType | None
    ) -> None:
        try:
            await self._transaction.end(error)
        except CancelledAfterSuccessError:
            raise asyncio.CancelledError from None
        finally:
            before, work = self._before
            _current.set(before)
            CURRENT_WORK.set(work)

    def __enter__(self) -> None:
        if _on_event_loop():
            raise TransactionError(
                "a transaction of a function without `async` would block the event loop. Write `async def` and "
                "`async with transaction():`, or call the function with `await asyncio.to_thread(…)`"
            )
        _at_once(self.__aenter__())

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        _at_once(self.__aexit__(kind, error, traceback))


def transaction(*, new: bool = False, read_only: bool = False) -> TransactionBlock:
    """Commit everything in the block, or nothing. Inside of another transaction, it is a part that can fail alone.

        async with transaction():
            session.add(order)

    In a function without `async`, write `with transaction():`.

    Args:
        new: whether it is a transaction of its own also inside of another one. It stays committed if the other fails.
        read_only: whether the database refuses changes. This has no effect on a part of another transaction.
    """
    return TransactionBlock(new=new, read_only=read_only)


def rollback_only() -> None:
    """Let the innermost block, or else the unit of work, end with a rollback instead of a commit, without an error.

    Raises:
        TransactionError: when there is neither.
    """
    if (running := current_transaction()) is None:
        raise TransactionError("`rollback_only()` is called outside of a transaction")
    running.checkpoints.is_rollback_only = True


class RequestTransaction:
    """The transaction of a request or another unit of work. Calls with `@after_commit` wait for the whole unit.

    Args:
        may_write: whether the request is expected to write.
        is_repeatable: whether it can be repeated if it writes against that expectation, and meets another writer.
    """

    _af_begins_unit = True

    def __init__(self, *, may_write: bool = True, is_repeatable: bool = False) -> None:
        self._transaction = Transaction(is_unit=True)
        self._transaction.may_write = may_write
        self._is_repeatable = is_repeatable
        self._request = CURRENT_WORK.get()
        while isinstance(work := self._request(), Transaction):  # one of middleware, which ends by itself
            self._request = work._outer_work

    def begin(self) -> None:
        """Let the request use it."""
        _current.set(self._transaction)
        CURRENT_WORK.set(lambda: self)

    def defer(self, call: Callable[[], object]) -> bool:
        """Make a call when the request has succeeded, unless a savepoint that is open now is rolled back."""
        request = self._request()
        return request is not None and request.defer(
            call if self._transaction.is_over else self._transaction.checkpoints.guard(call)
        )

    async def end(self, error: BaseException | None) -> None:
        """Commit, or roll back after an error.

        Raises:
            RepeatRequestError: when SQLite has refused a write that succeeds if the request begins as a writer.
        """
        transaction = self._transaction
        if self._must_repeat() and isinstance(error, Exception | None):
            await transaction.end(error or transaction.conflict)
            raise RepeatRequestError from error or transaction.conflict
        try:
            await transaction.end(error)
        except BusyDatabaseError as conflict:  # the commit has sent the first write
            if self._must_repeat():
                raise RepeatRequestError from conflict
            raise

    def _must_repeat(self) -> bool:
        has_effects = self._transaction.has_commits or self._transaction.checkpoints.has_committed_calls
        return self._is_repeatable and self._transaction.conflict is not None and not has_effects


@overload
def transactional(method: F, /) -> F: ...
@overload
def transactional(*, new: bool = ..., read_only: bool = ..., retries: int = ...) -> Callable[[F], F]: ...
def transactional(method: Any = None, /, *, new: bool = False, read_only: bool = False, retries: int = 0) -> Any:
    """Run each call of a method or function in a `transaction`.

    Args:
        method: the method, when used without parentheses.
        new: as for `transaction`.
        read_only: as for `transaction`.
        retries: how often the call is repeated when the database could not serialize it, or found a deadlock. This
            implies `new`, because only a whole transaction can be repeated.

    Raises:
        TypeError: when it is a generator, whose body would run after the transaction.
        ValueError: when `retries` is negative.
    """
    if retries < 0:
        raise ValueError(f"`retries` must be 0 or more, not {retries}")
    own = new or retries > 0

    def decorate(function: F) -> F:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function) or isinstance(function, type):
            raise TypeError(f"@transactional is for functions and methods that return a result, not for {function!r}")

        @functools.wraps(function)
        async def run(*args: Any, **kwargs: Any) -> Any:
            for pause_s in _pauses(retries):
                try:
                    async with transaction(new=own, read_only=read_only):
                        return await function(*args, **kwargs)
                except (DBAPIError, EndedTransactionError) as error:
                    if pause_s is None or not _is_repeatable(error):
                        raise
                await asyncio.sleep(pause_s)
            raise AssertionError("the last attempt returns or raises")

        @functools.wraps(function)
        def run_in_thread(*args: Any, **kwargs: Any) -> Any:
            for pause_s in _pauses(retries):
                try:
                    with transaction(new=own, read_only=read_only):
                        return function(*args, **kwargs)
                except (DBAPIError, EndedTransactionError) as error:
                    if pause_s is None or not _is_repeatable(error):
                        raise
                time.sleep(pause_s)
            raise AssertionError("the last attempt returns or raises")

        decorated = run if inspect.iscoroutinefunction(function) else run_in_thread
        setattr(decorated, READS_ONLY, read_only)
        return cast(F, decorated)

    return decorate if method is None else decorate(method)


def _pauses(retries: int) -> Iterator[float | None]:
    """Yield the pause after each attempt; None after the last one."""
    yield from (random.uniform(0, FIRST_PAUSE_S * 2**number) for number in range(retries))  # noqa: S311
    yield None


def _is_repeatable(error: DBAPIError | EndedTransactionError) -> bool:
    cause = error.orig if isinstance(error, DBAPIError) else error.__cause__
    return isinstance(error, BusyDatabaseError) or getattr(cause, "sqlstate", None) in REPEATABLE


def blocking_session(session: AnySession) -> FollowedSession:
    """Return the session of a transaction without the `AsyncSession` around it."""
    return cast(FollowedSession, session.sync_session if isinstance(session, AsyncSession) else session)


def _on_event_loop() -> bool:
    return asyncio._get_running_loop() is not None


async def _call(session: AnySession, method: Callable[[], Any]) -> Any:
    """Call a method of a session. On the event loop, one that blocks runs in a thread."""
    if isinstance(session, AsyncSession):
        return await method()
    return await in_thread(method, copy_context(), "transaction") if _on_event_loop() else method()


async def _run(session: AnySession, work: Callable[..., Any], *arguments: object) -> Any:
    """Call a blocking function with a session of either kind, when no other task is using it."""
    if isinstance(session, AsyncSession):
        async with blocking_session(session).turn:
            return await session.run_sync(work, *arguments)
    return await _call(session, functools.partial(work, session, *arguments))


async def _close(session: AnySession) -> None:
    """Close a session. If a task that a failed request has left behind is using it now, wait for the task."""
    until_s = time.monotonic() + CLOSED_WITHIN_S
    while True:
        try:
            await _call(session, session.close)
        except IllegalStateChangeError:
            if _on_event_loop() and time.monotonic() < until_s:
                await asyncio.sleep(CLOSE_AGAIN_S)
                continue
            _logger.exception("a session could not be closed, because other code is using it")
        except Exception as error:  # the connection is lost, so the database has rolled back
            _logger.debug("a session could not be closed: %s", error)
        return


def _at_once(work: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine that never waits, because everything that it calls blocks."""
    try:
        work.send(None)
    except StopIteration:
        return
    raise AssertionError("a blocking transaction has waited")


def _are(names: list[str]) -> str:
    return f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'}"
