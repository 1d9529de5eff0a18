"""Claims the deliveries of one target in batches, and runs their attempts. A slow target holds back no other one."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import Counter, deque

from sqlalchemy.exc import IntegrityError

from app_framework._internal.background import BackgroundTasks, loop_time_s, wait_briefly
from app_framework._internal.error_monitors import report_error
from app_framework._internal.trace import with_traceparent
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging.properties import DurableProperties
from app_framework.outbox.queue import Claim, ClaimLostError, Queue
from app_framework.outbox.sessions import Sessions
from app_framework.outbox.targets import Target, UndeliverableError

_logger = logging.getLogger(__name__)

BATCH_MAX = 64
WINDOW_MAX = 512
"""The number of ready rows that one claim reads while it finds only those that have to be parked."""
BATCH_S = 0.5
"""A process claims about as many deliveries as it can begin in this time, and leaves the rest to others."""
GATHER_S = 0.05
"""The pause after a claim that has found all there is. Events that arrive in it share the next claim."""
GATHER_FACTOR = 40
"""While events keep arriving, the pause is this many times as long as the claim, up to `BATCH_S`."""
CHAIN_S = 1.0
"""The time for which a worker stays with one key, before older events of other keys get their turn."""


class Dispatcher:
    """The work of one process for one target.

    Attributes:
        running: the ids of the deliveries whose attempts are running.
        outcomes: the number of attempts that have ended as ``delivered``, ``failed`` or ``dead``.
    """

    def __init__(self, target: Target, queue: Queue, sessions: Sessions, properties: DurableProperties) -> None:
        self.target = target
        self.running: set[int] = set()
        self.outcomes: Counter[str] = Counter()
        self._queue, self._sessions = queue, sessions
        self._concurrency = properties.concurrency
        self._timeout_s, self._poll_s = properties.timeout.total_seconds(), properties.poll_interval.total_seconds()
        self._claimed: deque[Claim] = deque()  # those that wait for a worker
        self._returned: list[Claim] = []  # those that have to be released
        self._tasks = BackgroundTasks(f"durable events for {target.name}")
        self._workers: set[asyncio.Task[None]] = set()
        self._changed = asyncio.Event()
        self._may_have_work = self._is_stopping = False
        self._next_claim_s = -math.inf
        self._attempt_s = BATCH_S  # the moving average of the duration
        self._window = 0

    def wake(self) -> None:
        """Look for ready deliveries soon."""
        if not self._may_have_work:
            self._may_have_work = True
            self._changed.set()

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
                if self._may_have_work and len(self._workers) < self._concurrency and not self._sessions.is_in_test:
                    wait_s = self._next_claim_s - loop_time_s()
                if wait_s > 0:
                    await wait_briefly(self._changed, wait_s)
                else:
                    await self._claim()
            if self._workers:
                await asyncio.wait(self._workers, timeout=drain_timeout_s)
        finally:
            await self._tasks.stop()
        self._returned += self._claimed
        await self.release_claims()

    async def release_claims(self) -> None:
        """Give back the claims that this process will not use. If the database is away, the next call does it."""
        claims, self._returned = self._returned, []
        if claims:
            try:
                await self._sessions.commit(self._queue.release, claims)
                self.wake()
            except Exception as error:
                self._returned += [each for each in claims if each.claimed_until > time.time()]
                _logger.warning("events for %s cannot be released now: %s", self.target.name, describe_error(error))

    async def attempt(self, claim: Claim, *, claims_next: bool = False) -> Claim | None:
        """Try a delivery and record the outcome. Return the next one of its key, if the commit has claimed it."""
        self.running.add(claim.id)
        with with_traceparent(claim.traceparent, claim.tracestate):
            try:
                # A task of its own, so that context variables do not reach the next event.
                following = await asyncio.create_task(self._deliver(claim, claims_next=claims_next))
            except ClaimLostError:
                text = "%s: another process has taken over event %s, so this attempt was rolled back"
                _logger.warning(text, self.target.name, claim.event)
            except asyncio.CancelledError:
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    self._returned.append(claim)
                    raise
                await self._fail(claim, RuntimeError("the listener awaited something that was cancelled"))
            except Exception as error:
                await self._fail(claim, error)
            else:
                self.outcomes["delivered"] += 1
                return following
            finally:
                self.running.discard(claim.id)
        return None

    async def _claim(self) -> None:
        free = self._concurrency - len(self._workers)
        count = max(free, min(BATCH_MAX, int(free * BATCH_S / max(self._attempt_s, 1e-3))))
        window, self._may_have_work = max(count, self._window), False
        began_s = loop_time_s()
        try:
            claims, read = await self._sessions.commit(self._queue.claim, self.target.name, count, window)
        except IntegrityError:  # another process has begun one of the keys
            self._may_have_work = True
            self._pause(GATHER_S)
            return
        except Exception as error:
            _logger.warning("events for %s cannot be claimed now: %s", self.target.name, describe_error(error))
            return
        self._may_have_work |= read == window or len(claims) == count
        self._window = min(2 * window, WINDOW_MAX) if read == window and not claims else 0
        if 0 < read < window and len(claims) < count:
            busy_s = GATHER_FACTOR * (loop_time_s() - began_s) if read > 1 else 0
            self._pause(min(max(GATHER_S, busy_s), BATCH_S))
        elif read and not claims and self._workers:  # parking a backlog leaves time for deliveries
            self._pause(GATHER_S)
        self._claimed += claims
        for _ in range(min(len(self._claimed), self._concurrency - len(self._workers))):
            self._workers.add(self._tasks.start(self._work(), "worker"))

    async def _work(self) -> None:
        try:
            while self._claimed:
                claim: Claim | None = self._claimed.popleft()
                until_s = loop_time_s() + CHAIN_S / (1 + len(self._claimed))
                while claim is not None and self._can_begin(claim):
                    began_s = loop_time_s()
                    claim = await self.attempt(claim, claims_next=began_s < until_s)
                    self._attempt_s += (loop_time_s() - began_s - self._attempt_s) / 4
                    self._may_have_work |= began_s >= until_s  # the next one of its key may be ready
                if claim is not None:
                    self._returned.append(claim)
        finally:
            self._workers.discard(asyncio.current_task())
            self._changed.set()

    def _can_begin(self, claim: Claim) -> bool:
        return not self._is_stopping and bool(claim.claimed_until - time.time() >= self._timeout_s)

    def _pause(self, seconds: float) -> None:
        self._next_claim_s = max(self._next_claim_s, loop_time_s() + seconds)

    async def _deliver(self, claim: Claim, *, claims_next: bool) -> Claim | None:
        following = None

        async def complete() -> None:
            nonlocal following
            following = await self._sessions.join(self._queue.complete, claim, claims_next=claims_next)

        try:
            async with asyncio.timeout(self._timeout_s) as limit:
                await self.target.deliver(claim, complete)
        except TimeoutError:
            if not limit.expired():
                raise
            raise TimeoutError(f"it took longer than {self._timeout_s:g} s (messaging.durable.timeout)") from None
        return following

    async def _fail(self, claim: Claim, error: Exception) -> None:
        name, reason = self.target.name, describe_error(error)
        pause_s = self.target.choose_pause(claim, error)
        try:
            is_recorded = await self._sessions.commit(self._queue.fail, claim, reason, pause_s)
        except Exception:  # the database is away, which is not the fault of the event and costs it no attempt
            _logger.warning("%s: event %s has failed and waits for the database: %s", name, claim.event, reason)
            self._returned.append(claim)
            self._rest(self._poll_s)
            return
        if not is_recorded:
            _logger.warning("%s: event %s was committed or taken over before this error: %s", name, claim.event, reason)
            return
        self.outcomes["dead" if pause_s is None else "failed"] += 1
        unexpected = None if isinstance(error, UserError | FrameworkError) else error
        if pause_s is None:
            report_error(error)
            text = "%s: event %s is dead letter %d now: %s. Retry or discard it with `af messages`"
            _logger.error(text, name, claim.event, claim.id, reason, exc_info=unexpected)
        elif self.target.is_absent(error):
            _logger.warning("%s: events wait for their receiver: %s", name, reason)
            self._rest(min(pause_s, self._poll_s))
        else:
            text = "%s: attempt %d for event %s has failed, the next is in %.3g s: %s"
            trace = unexpected if claim.error is None else None
            _logger.warning(text, name, claim.attempts, claim.event, pause_s, reason, exc_info=trace)
        if pause_s is not None and pause_s < 10 * self._poll_s:  # for longer pauses, polling is exact enough
            asyncio.get_running_loop().call_later(pause_s, self.wake)

    def _rest(self, seconds: float) -> None:
        """Stop trying for a while, and then begin with a small batch."""
        self._returned += self._claimed
        self._claimed.clear()
        self._attempt_s = BATCH_S
        self._pause(seconds)


def describe_error(error: Exception) -> str:
    """Return an error as the log and the list of dead letters show it."""
    return (
        str(error) if isinstance(error, UndeliverableError) else f"{type(error).__name__}: {error}".removesuffix(": ")
    )
