"""Claims the deliveries of one target in batches, and runs their attempts. A slow target holds back no other one."""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter, deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from sqlalchemy.exc import IntegrityError, SQLAlchemyError

from app_framework._internal.concurrency.background import BackgroundTasks, loop_time_s, wait_briefly
from app_framework._internal.error_monitors import report_error
from app_framework._internal.trace import with_traceparent
from app_framework.errors import FrameworkError, UserError
from app_framework.outbox.attempt import Attempt
from app_framework.outbox.limits import HUNG_THREADS_MAX, SharedLimits
from app_framework.outbox.queue import Claim, ClaimLostError, Queue
from app_framework.outbox.sessions import Sessions
from app_framework.outbox.targets import ListenerTarget, Target, UndeliverableError
from app_framework.sql.errors import ReadOnlyDatabaseError

_logger = logging.getLogger(__name__)

BATCH_MAX = 64
WINDOW_MAX = 512
"""The number of ready rows that one claim reads while it finds only those that have to be parked."""
BATCH_S = 0.5
"""A process claims about as many deliveries as it can begin in this time, and leaves the rest to others."""
GATHER_S = 0.05
"""The delay after a claim that has found all there is. Events that arrive in it share the next claim."""
GATHER_FACTOR = 40
"""While events keep arriving, the delay is this many times as long as the claim, up to `BATCH_S`."""
MARGIN_S_MAX = 6.0
"""The longest time for which a claimed delivery waits for a worker, before other processes can have it."""
SUSPECT_S = 1.0
"""The time for which a suspect runs without other suspects after its first crash. After more, it does to its end."""
CHAIN_S = 1.0
"""The time for which a worker stays with one key, before older events of other keys get their turn."""


class Dispatcher:
    """The work of one process for one target.

    Attributes:
        running: the ids of the deliveries whose attempts are running.
        revivable: the ids of refused deliveries that are claimed next.
        outcomes: the number of attempts that have ended as ``delivered``, ``failed`` or ``dead``.
    """

    def __init__(self, target: Target, queue: Queue, sessions: Sessions, limits: SharedLimits, poll_s: float) -> None:
        self.target = target
        self.running: set[int] = set()
        self.outcomes: Counter[str] = Counter()
        self.revivable: list[int] = []
        self._margin_s = min(max(target.timeout_s / 5, 1.0), MARGIN_S_MAX)
        self._queue = replace(queue, lease_s=target.longest_s + self._margin_s)
        self._sessions = sessions
        self._limits = limits
        self._clock = queue.clock
        self._poll_s = poll_s
        self._claimed: deque[Claim] = deque()  # those that wait for a worker
        self._returned: list[Claim] = []  # those that have to be released
        self._in_threads: set[int] = set()  # the ids of those whose threads outlive the stop
        self._tasks = BackgroundTasks(f"durable events for {target.name}")
        self._workers: set[asyncio.Task[None]] = set()
        self._overdue: set[asyncio.Task[None]] = set()  # former workers, which wait for their threads
        self._changed = asyncio.Event()
        self._may_have_work = self._may_take_over = self._is_stopping = False
        self._next_claim_s = -math.inf
        self._attempt_s = BATCH_S  # the moving average of the duration
        self._window = 0

    def wake(self) -> None:
        """Look for ready deliveries soon."""
        if not self._may_have_work:
            self._may_have_work = True
            self._changed.set()

    def look_for_takeovers(self) -> None:
        """Look for the deliveries of dead processes, before any others."""
        self._may_take_over = True
        self.wake()

    def request_stop(self) -> None:
        """Begin no more attempts."""
        self._is_stopping = True
        self._changed.set()

    async def run(self, drain_timeout_s: float) -> None:
        """Deliver until a stop is requested. Then let running attempts finish, and release the other claims."""
        try:
            while not self._is_stopping:
                self._changed.clear()
                while self._claimed and not self._can_begin(self._claimed[0]):
                    self._returned.append(self._claimed.popleft())
                await self.release_claims()
                wait_s = self._poll_s
                if self._may_have_work and self._count_free_places() > 0 and not self._sessions.is_in_test:
                    wait_s = self._next_claim_s - loop_time_s()
                if wait_s > 0:
                    await wait_briefly(self._changed, wait_s)
                else:
                    await self._claim()
            if busy := self._workers | self._overdue:
                await asyncio.wait(busy, timeout=drain_timeout_s)
        finally:
            self._returned += self._claimed
            self._claimed.clear()
            await self._tasks.stop()
        await self.release_claims()

    async def release_claims(self) -> None:
        """Give back the claims that this process will not use. If the database is away, the next call does it."""
        claims, self._returned = self._returned, []
        if claims:
            try:
                await self._sessions.commit(self._queue.release, claims, self._in_threads)
                self.wake()
            except asyncio.CancelledError:
                self._returned += claims
                raise
            except Exception as error:
                self._returned += [claim for claim in claims if claim.claimed_until > self._clock.now_s()]
                _logger.warning("events for %s cannot be released now: %s", self.target.name, describe_error(error))

    async def attempt(self, claim: Claim, *, claims_next: bool = False) -> Claim | None:
        """Try a delivery and record the outcome. Return the next one of its key, if the commit has claimed it."""
        self.running.add(claim.id)
        worker = asyncio.current_task()
        assert worker is not None
        with with_traceparent(claim.traceparent, claim.tracestate):
            try:
                # A task of its own, so that context variables do not reach the next event.
                following = await asyncio.create_task(self._deliver(claim, worker, claims_next=claims_next))
            except ClaimLostError:
                text = "%s: another process has taken over event %s, so this attempt was rolled back"
                _logger.warning(text, self.target.name, claim.event)
            except (Exception, asyncio.CancelledError) as error:
                if worker.cancelling():  # the rollback on a connection that was cut has an error of its own
                    self._returned.append(claim)
                    raise asyncio.CancelledError from None
                cancelled = RuntimeError("the listener awaited something that was cancelled")
                await self._fail(claim, error if isinstance(error, Exception) else cancelled)
            else:
                self.outcomes["delivered"] += self.target.takes(claim.type)
                return following
            finally:
                self.running.discard(claim.id)
        return None

    async def _claim(self) -> None:
        self._may_have_work = False
        try:
            if self._may_take_over:
                await self._take_over()
            elif self.revivable:
                await self._revive()
            else:
                await self._claim_ready()
        except IntegrityError:  # another process has begun one of the keys
            self._may_have_work = True
            self._delay_claims(GATHER_S)
        except Exception as error:
            _logger.warning("events for %s cannot be claimed now: %s", self.target.label, describe_error(error))

    async def _take_over(self) -> None:
        """Retry orphans. Suspects run one at a time, so that one which crashes the process dies alone."""
        self._may_take_over = False
        self._may_have_work = True
        limits = self._limits
        held = list(self.running)

        async def take(count: int, attempts: int | None) -> Sequence[Claim]:
            return await self._sessions.commit(self._queue.take_over, self.target.name, count, held, attempts)

        if claims := await take(self._count_free_places(), self.target.attempts):
            self._may_take_over = True
            self._start_workers(claims)
        elif not limits.has_suspect:
            limits.has_suspect = True
            try:
                claims = await take(1, None)
            finally:
                limits.has_suspect = bool(claims)
            for claim in claims:
                self._workers.add(worker := self._tasks.start(self._work(deque([claim])), "worker"))
                self._tasks.start(self._watch_suspect(claim, worker), "suspect")

    async def _watch_suspect(self, claim: Claim, worker: asyncio.Task[None]) -> None:
        await asyncio.wait([worker], timeout=SUSPECT_S if claim.takeovers == 1 else self.target.timeout_s)
        self._limits.has_suspect = False
        self.look_for_takeovers()

    async def _revive(self) -> None:
        free = self._count_free_places()
        target = self.target
        ids = self.revivable[:free]
        self.revivable = self.revivable[free:]
        self._may_have_work = True
        is_fresh = isinstance(target, ListenerTarget)  # no listener has seen it yet
        self._start_workers(await self._sessions.commit(self._queue.revive, ids, target.is_refused, is_fresh=is_fresh))

    async def _claim_ready(self) -> None:
        free = self._count_free_places()
        count = max(free, min(BATCH_MAX, int(free * BATCH_S / max(self._attempt_s, 1e-3))))
        window = max(count, self._window)
        began_s = loop_time_s()
        claims, read = await self._sessions.commit(self._queue.claim, self.target.name, count, window)
        self._may_have_work |= read == window or len(claims) == count
        self._window = min(2 * window, WINDOW_MAX) if read == window and not claims else 0
        if 0 < read < window and len(claims) < count:
            busy_s = GATHER_FACTOR * (loop_time_s() - began_s) if read > 1 else 0
            self._delay_claims(min(max(GATHER_S, busy_s), BATCH_S))
        elif read and not claims and self._workers:  # parking a backlog leaves time for deliveries
            self._delay_claims(GATHER_S)
        self._start_workers(claims)

    def _count_free_places(self) -> int:
        is_stuck = self._limits.hung.counts[self.target.name] >= HUNG_THREADS_MAX
        return 0 if is_stuck else self.target.concurrency - len(self._workers)

    def _start_workers(self, claims: Sequence[Claim] = ()) -> None:
        self._claimed += claims
        for _ in range(min(len(self._claimed), self._count_free_places())):
            self._workers.add(self._tasks.start(self._work(self._claimed), "worker"))

    async def _work(self, claims: deque[Claim]) -> None:
        worker = asyncio.current_task()
        try:
            while claims and worker in self._workers:
                claim: Claim | None = claims.popleft()
                until_s = loop_time_s() + CHAIN_S / (1 + len(claims))
                while claim is not None and worker in self._workers and self._can_begin(claim):
                    began_s = loop_time_s()
                    claim = await self.attempt(claim, claims_next=began_s < until_s)
                    self._attempt_s += (loop_time_s() - began_s - self._attempt_s) / 4
                    self._may_have_work |= began_s >= until_s  # the next one of its key may be ready
                if claim is not None:
                    self._returned.append(claim)
        finally:
            self._workers.discard(worker)
            self._overdue.discard(worker)
            self._changed.set()

    def _can_begin(self, claim: Claim) -> bool:
        return not self._is_stopping and bool(claim.claimed_until - self._clock.now_s() >= self.target.longest_s)

    def _delay_claims(self, seconds: float) -> None:
        self._next_claim_s = max(self._next_claim_s, loop_time_s() + seconds)

    async def _deliver(self, claim: Claim, worker: asyncio.Task[None], *, claims_next: bool) -> Claim | None:
        target = self.target
        following: Claim | None = None
        timeout_s = target.choose_timeout(claim)
        claimed_s = claim.claimed_until - self._queue.lease_s

        async def complete() -> None:
            nonlocal following
            attempt.skip_budget()
            following = await self._sessions.join(self._queue.complete, claim, claims_next=claims_next)

        async def keep_claim() -> None:
            nonlocal claimed_s
            if self._clock.now_s() - claimed_s > self._margin_s / 2:
                with suppress(SQLAlchemyError):  # at worst, another process takes it over
                    await self._sessions.commit(self._queue.renew, claim)
                claimed_s = self._clock.now_s()

        def free_place() -> None:
            text = "%s: event %s is still running after its timeout of %g s. Events with other keys go on"
            _logger.warning(text, target.label, claim.event, timeout_s)
            if worker in self._workers:
                self._workers.remove(worker)
                self._overdue.add(worker)
                self._start_workers()
                self._changed.set()

        attempt = Attempt(target.name, timeout_s, self._limits, keep_claim, free_place)
        try:
            await attempt.run(partial(target.deliver, claim, attempt, complete))
        finally:
            if self._is_stopping and attempt.has_running_thread:
                self._in_threads.add(claim.id)
        return following

    async def _fail(self, claim: Claim, error: Exception) -> None:
        name = self.target.label
        reason = describe_error(error)
        backoff_s = self.target.choose_backoff(claim, error)
        is_recorded = None
        if not (isinstance(error, ReadOnlyDatabaseError) and error.section == self._sessions.database.settings.section):
            with suppress(Exception):
                is_recorded = await self._sessions.commit(self._queue.fail, claim, reason, backoff_s)
        if is_recorded is None:  # the database is away or switching over, which costs the event no attempt
            _logger.warning("%s: event %s has failed and waits for the database: %s", name, claim.event, reason)
            self._returned.append(claim)
            self._back_off(self._poll_s)
            return
        if not is_recorded:
            _logger.warning("%s: event %s was committed or taken over before this error: %s", name, claim.event, reason)
            return
        self.outcomes["dead" if backoff_s is None else "failed"] += 1
        unexpected = None if isinstance(error, UserError | FrameworkError) else error
        if backoff_s is None and self.target.was_dead(claim, reason):
            _logger.info("%s: dead letter %d was refused again: %s", name, claim.id, reason)
        elif backoff_s is None:
            report_error(error)
            text = "%s: event %s is dead letter %d now: %s. Retry or discard it with `af messages`"
            _logger.error(text, name, claim.event, claim.id, reason, exc_info=unexpected)
        elif self.target.is_absent(error):
            _logger.warning("%s: events wait for their receiver: %s", name, reason)
            self._back_off(min(backoff_s, self._poll_s))
        else:
            text = "%s: attempt %d for event %s has failed, the next is in %.3g s: %s"
            trace = unexpected if claim.error is None else None
            _logger.warning(text, name, claim.attempts, claim.event, backoff_s, reason, exc_info=trace)
        if backoff_s is not None and backoff_s < 10 * self._poll_s:  # for longer delays, polling is exact enough
            asyncio.get_running_loop().call_later(backoff_s, self.wake)

    def _back_off(self, seconds: float) -> None:
        """Stop trying for a while, and then begin with a small batch."""
        self._returned += self._claimed
        self._claimed.clear()
        self._attempt_s = BATCH_S
        self._delay_claims(seconds)


def describe_error(error: Exception) -> str:
    """Return an error as the log and the list of dead letters show it."""
    return (
        str(error) if isinstance(error, UndeliverableError) else f"{type(error).__name__}: {error}".removesuffix(": ")
    )
