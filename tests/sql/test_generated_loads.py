"""Generated loads on the admission of a pool, beside a plain first-come queue, in simulated time."""

import heapq
import itertools
import random
from collections.abc import Callable, Generator
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pytest

from app_framework.sql.admission import Admission, Ticket
from app_framework.sql.borrowers import Borrower

TIMEOUT_S = 10.0
OVERTAKE_SHARE = 0.5
HOLD_S_MAX = 1.0
MARGIN_S = 2.0
"""The time that the plain queue must have left. A request overtakes at most twice, so this is enough for short work."""
STREAM_S = 40.0

Steps = Generator[float | Future[Any]]
"""A task, which yields the seconds that it sleeps, or the future that it waits for."""


class FirstComeQueue:
    """The pool of SQLAlchemy."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._tickets: list[Ticket] = []

    def request(self, borrower: Borrower, _timeout_s: float) -> Ticket:
        ticket = Ticket(borrower, 0, 0, decision=Future())
        self._tickets.append(ticket)
        self._admit()
        return ticket

    def release(self, ticket: Ticket) -> None:
        self._tickets.remove(ticket)
        self._admit()

    def _admit(self) -> None:
        for ticket in self._tickets[: self._size]:
            if ticket.decision is not None and not ticket.decision.done():
                ticket.decision.set_result(None)


class NoConnectionError(Exception):
    pass


@dataclass(eq=False)
class Wait:
    borrower: Borrower
    begun_s: float
    is_second: bool
    ticket: Ticket

    @property
    def is_admitted(self) -> bool:
        return self.ticket.decision is None or self.ticket.decision.done()


@dataclass
class Simulation:
    """Runs tasks, and checks after each of their steps what must hold under any load."""

    size: int
    reserve: int | None  # None for the plain queue
    timeout_s: float = TIMEOUT_S
    now_s: float = 0.0
    failures: int = 0
    waiting: list[Wait] = field(default_factory=list)
    holding: list[Wait] = field(default_factory=list)
    events: list[tuple[float, int, Callable[[], object]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.numbers = itertools.count()
        self.pool = FirstComeQueue(self.size)
        if self.reserve is not None:
            self.pool = Admission(self.size, self.reserve, lambda: self.now_s)

    def run(self, load: list[tuple[float, Callable[[Simulation], Steps]]]) -> int:
        """Return the number of waits that have timed out."""
        for arrival_s, work in load:
            self.call_later(arrival_s, partial(self.start, work(self)))
        while self.events:
            self.now_s, _, call = heapq.heappop(self.events)
            call()
        assert not self.holding
        assert not self.waiting
        return self.failures

    def call_later(self, delay_s: float, call: Callable[[], object]) -> None:
        heapq.heappush(self.events, (self.now_s + delay_s, next(self.numbers), call))

    def start(self, steps: Steps) -> Future[None]:
        ended: Future[None] = Future()

        def step() -> None:
            try:
                awaited = next(steps)
            except StopIteration, NoConnectionError:
                ended.set_result(None)
                return
            if isinstance(awaited, Future):
                awaited.add_done_callback(lambda _: self.call_later(0, step))
            else:
                self.call_later(awaited, step)

        self.call_later(0, step)
        return ended

    def take(self, borrower: Borrower) -> Generator[Future[Any], None, Wait]:
        is_second = any(borrower.may_block(holder.borrower) for holder in self.holding)
        wait = Wait(borrower, self.now_s, is_second, self.pool.request(borrower, self.timeout_s))
        self.waiting.append(wait)
        self.check()
        if wait.ticket.decision is not None and not wait.is_admitted:
            woken: Future[None] = Future()

            def wake(*_: object) -> None:
                if not woken.done():
                    woken.set_result(None)

            def time_out() -> None:
                if (left_s := wait.ticket.renewed_s + self.timeout_s - self.now_s) > 1e-9:
                    self.call_later(left_s, time_out)
                else:
                    wake()

            wait.ticket.decision.add_done_callback(wake)
            self.call_later(self.timeout_s, time_out)
            yield woken
        if not wait.is_admitted:
            self.failures += 1
            self.give_back(wait)
            raise NoConnectionError
        return wait

    def give_back(self, wait: Wait) -> None:
        (self.holding if wait.is_admitted else self.waiting).remove(wait)
        self.pool.release(wait.ticket)
        self.check()

    def check(self) -> None:
        admitted = [wait for wait in self.waiting if wait.is_admitted]
        passed: list[Wait] = []
        for wait in self.waiting:
            if not wait.is_admitted:
                passed.append(wait)
            elif wait.ticket.reserve:
                is_entitled = wait.is_second or (wait.borrower.is_after_commit and wait.ticket.reserve == 1)
                assert is_entitled, "the first transaction of a request has a reserved connection"
            elif wait.borrower.is_after_commit:
                assert not any(other.borrower.is_after_commit for other in passed)
            elif passed:
                assert wait.is_second, "a first transaction has overtaken"
                assert self.now_s < passed[0].begun_s + OVERTAKE_SHARE * self.timeout_s, "overtaken too late"
        if self.reserve is not None and any(wait.borrower.is_after_commit for wait in passed):
            assert all(wait.borrower.is_after_commit or wait.ticket.reserve for wait in admitted)
        self.waiting = passed
        self.holding += admitted
        ordinary = sum(not wait.ticket.reserve for wait in self.holding)
        assert len(self.holding) <= self.size + (self.reserve or 0)
        assert ordinary == self.size or (ordinary < self.size and not self.waiting), "a free connection is not used"


def describe_task(parent: Borrower | None = None, *, is_after_commit: bool = False) -> Borrower:
    ancestors = () if parent is None else (parent.identity, *parent.ancestors)
    return Borrower(object(), ancestors, is_after_commit=is_after_commit)


def nest(holds_s: list[float], pool: Simulation, task: Borrower | None = None) -> Steps:
    """One transaction inside the other. With one, this is a plain request or a stream."""
    task = task or describe_task()
    held = yield from pool.take(task)
    try:
        yield holds_s[0]
        if holds_s[1:]:
            yield from nest(holds_s[1:], pool, task)
    finally:
        pool.give_back(held)


def run_batch(workers: int, items_s: list[float], pool: Simulation) -> Steps:
    parent = describe_task()
    remaining_s = list(items_s)

    def work() -> Steps:
        task = describe_task(parent)
        while remaining_s:
            yield from nest([remaining_s.pop()], pool, task)

    held = yield from pool.take(parent)
    yield from [pool.start(work()) for _ in range(workers)]
    pool.give_back(held)


def leave_task(hold_s: float, task_s: float, pool: Simulation) -> Steps:
    parent = describe_task()
    held = yield from pool.take(parent)
    pool.start(nest([task_s], pool, describe_task(parent)))
    yield hold_s
    pool.give_back(held)


def hand_out(jobs_s: list[float], pool: Simulation) -> Steps:
    task = describe_task()
    for job_s in jobs_s:
        held = yield from pool.take(task)
        pool.call_later(job_s, partial(pool.give_back, held))


def call_listener(hold_s: float, listener_s: float, pool: Simulation) -> Steps:
    yield from nest([hold_s], pool)
    yield from nest([listener_s], pool, describe_task(is_after_commit=True))


def draw_load(choices: random.Random, size: int, kinds: list[str]) -> list[tuple[float, Any]]:
    def draw_holds(count: int) -> list[float]:
        return [choices.uniform(0, HOLD_S_MAX) for _ in range(count)]

    draw_work = {
        "plain": lambda: partial(nest, draw_holds(1)),
        "nested": lambda: partial(nest, draw_holds(choices.randint(2, 3))),
        "unawaited": lambda: partial(leave_task, *draw_holds(2)),
        "listener": lambda: partial(call_listener, *draw_holds(2)),
    }
    period_s = choices.choice([0.1, 3, 20])
    kinds = [*choices.sample(kinds, choices.randint(1, len(kinds))), "plain"]
    requests = choices.choices([kind for kind in kinds if kind in draw_work], k=choices.randint(1, 12 * size))
    works = [draw_work[kind]() for kind in requests]
    if "stream" in kinds:
        works += [partial(nest, [STREAM_S]) for _ in range(choices.randint(1, size) - 1)]
    if "batch" in kinds:
        works.append(partial(run_batch, choices.randint(1, 20), draw_holds(30 * size)))
    if "handed out" in kinds:
        works.append(partial(hand_out, draw_holds(10 * size)))
    return [(choices.uniform(0, period_s), work) for work in works]


def compare_with_plain_queue(seed: int) -> bool:
    """Run one load, and return whether the plain queue has served it."""
    choices = random.Random(seed)
    size = seed % 10 + 1
    load = draw_load(choices, size, ["nested", "unawaited", "stream", "batch", "handed out"])
    is_servable = not Simulation(size, None, TIMEOUT_S - MARGIN_S).run(load)
    failures = Simulation(size, 2).run(load)
    assert not (is_servable and failures), f"seed {seed}"
    return is_servable


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(10), marks=pytest.mark.promise, id="few"),
        pytest.param(range(10, 100), marks=pytest.mark.slow, id="more"),
        pytest.param(range(100, 3_000), marks=pytest.mark.acceptance, id="many"),
    ],
)
def test_a_load_that_a_plain_queue_serves_in_time_is_served(seeds: range) -> None:
    served = sum(map(compare_with_plain_queue, seeds))
    assert len(seeds) / 5 <= served < len(seeds), "the loads are too easy or too hard to prove anything"


@pytest.mark.slow
@pytest.mark.parametrize("reserve", [0, 1, 3])
def test_the_order_and_the_maximum_hold_with_listeners_and_any_reserve(reserve: int) -> None:
    for seed in range(10):
        size = seed + 1
        kinds = ["nested", "unawaited", "listener", "stream", "batch"]
        Simulation(size, reserve).run(draw_load(random.Random(seed), size, kinds))


@pytest.mark.promise
@pytest.mark.parametrize("reserve", [1, 2, 3])
def test_any_number_of_requests_can_nest_one_deeper_than_the_reserve(reserve: int) -> None:
    for size in range(1, 11):
        choices = random.Random(size)
        load = []
        for _ in range(25):
            holds_s = [choices.random() for _ in range(choices.randint(2, reserve + 1))]
            load.append((choices.random(), partial(nest, holds_s)))
        assert Simulation(size, reserve, timeout_s=1_000).run(load) == 0


@pytest.mark.promise
@pytest.mark.parametrize("size", [2, 10, 20])
def test_an_overload_refuses_requests_and_loses_no_write_of_a_nesting_listener(size: int) -> None:
    committed = []
    written = []

    def serve(holds_s: list[float], pool: Simulation) -> Steps:
        yield from nest(holds_s[:1], pool)
        committed.append(holds_s)
        yield from nest(holds_s[1:], pool, describe_task(is_after_commit=True))
        written.append(holds_s)

    load = [(number / 100_000, partial(serve, [0.3, 0.1, 2.5])) for number in range(120)]
    Simulation(size, 2, timeout_s=4).run(load)
    assert size <= len(written) == len(committed) < len(load)


@pytest.mark.promise
@pytest.mark.parametrize("depth", [1, 2])
@pytest.mark.parametrize("size", [1, 10])
def test_listeners_write_while_slow_reports_have_every_ordinary_connection(size: int, depth: int) -> None:
    def listen(pool: Simulation) -> Steps:
        yield from nest([1.0] * depth, pool, describe_task(is_after_commit=True))

    reports = [(0.0, partial(nest, [1_000.0]))] * size
    assert Simulation(size, 2).run([*reports, *[(1.0, listen)] * 20]) == 0


@pytest.mark.promise
@pytest.mark.parametrize(("request_depth", "listener_depth"), [(1, 3), (3, 2)])
def test_listeners_on_the_reserve_cause_no_deadlock(request_depth: int, listener_depth: int) -> None:
    def serve(choices: random.Random, pool: Simulation) -> Steps:
        yield from nest([choices.random() for _ in range(choices.randint(1, request_depth))], pool)
        holds_s = [choices.random() for _ in range(choices.randint(1, listener_depth))]
        yield from nest(holds_s, pool, describe_task(is_after_commit=True))

    for seed in range(30):
        choices = random.Random(seed)
        load = [(choices.random(), partial(serve, choices)) for _ in range(20)]
        assert Simulation(seed % 5 + 1, 2, timeout_s=1_000).run(load) == 0, f"seed {seed}"


@pytest.mark.promise
def test_second_transactions_of_a_crowd_do_not_run_one_by_one() -> None:
    load = [(number / 1_000, partial(nest, [0.01, 0.2])) for number in range(100)]
    assert Simulation(10, 2).run(load) == 0
