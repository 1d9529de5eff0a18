"""The rules by which a pool gives out its connections, without a database and on a clock of the test."""

import asyncio
import math
import random
from dataclasses import dataclass

import pytest

from app_framework.boot.deferred_calls import make_deferred
from app_framework.sql.admission import Admission, Ticket
from app_framework.sql.borrowers import Borrower

TIMEOUT_S = 10.0


class Work:
    """A thread that takes connections."""

    def __init__(self, parent: "Work | None" = None, *, holds_up_others: bool = False) -> None:
        self.borrower = Borrower(self, (parent,) if parent else (), holds_up_others=holds_up_others)
        self.tickets: list[Ticket] = []


@dataclass
class Pool:
    size: int
    timeout_s: float = TIMEOUT_S
    now_s: float = 0.0

    def __post_init__(self) -> None:
        self.admission = Admission(self.size, self.timeout_s, lambda: self.now_s)

    def request(self, work: Work, remaining_s: float = math.inf) -> Ticket:
        work.tickets.append(self.admission.request(work.borrower, remaining_s))
        return work.tickets[-1]

    def finish(self, work: Work) -> None:
        while work.tickets:
            self.admission.release(work.tickets.pop())

    def wait(self, seconds: float) -> None:
        self.now_s += seconds
        self.admission.decide()


def state(ticket: Ticket) -> str:
    if ticket.decision is not None and not ticket.decision.done():
        return "waits"
    return "holds" if ticket.decision is None or ticket.decision.result() else "fails"


def run_crowd(size: int, depths: list[int], seed: int) -> int:
    """Let work of some depths take steps in a random order, while no time passes. Return the number of failures."""
    pool = Pool(size)
    choices = random.Random(seed)
    running = {Work(): depth for depth in depths}
    failures = 0
    while running:
        assert sum(state(ticket) == "holds" for work in running for ticket in work.tickets) <= size
        ready = [work for work in running if not work.tickets or state(work.tickets[-1]) != "waits"]
        assert ready, "all are waiting"
        work = choices.choice(ready)
        has_failed = bool(work.tickets) and state(work.tickets[-1]) == "fails"
        if has_failed or len(work.tickets) == running[work]:
            failures += has_failed
            pool.finish(work)
            del running[work]
        else:
            pool.request(work)
    assert not pool.admission._holders
    return failures


@pytest.mark.parametrize(("size", "depth_max"), [(10, 3), (6, 3), (3, 2), (1, 1)])
def test_any_number_of_requests_can_nest_as_deep_as_the_reserve(size: int, depth_max: int) -> None:
    for seed in range(10):
        depths = random.Random(seed).choices(range(1, depth_max + 1), k=30)
        assert run_crowd(size, depths, seed) == 0


@pytest.mark.parametrize("size", [2, 3, 10])
def test_deeper_nesting_never_stalls_and_some_of_it_succeeds(size: int) -> None:
    assert all(run_crowd(size, [size] * 15, seed) < 15 for seed in range(5))


@pytest.mark.parametrize("size", [1, 2, 3, 10])
def test_one_request_can_nest_as_deep_as_the_pool_and_no_deeper(size: int) -> None:
    assert (run_crowd(size, [size], 0), run_crowd(size, [size + 1], 0)) == (0, 1)


def test_only_the_latest_of_a_deadlock_fails() -> None:
    pool = Pool(2)
    works = [Work(), Work()]
    for work in works:
        pool.request(work)
    seconds = [pool.request(work) for work in works]
    assert list(map(state, seconds)) == ["waits", "fails"]
    pool.finish(works[1])
    assert state(seconds[0]) == "holds"


@pytest.mark.parametrize(("waited_s", "states"), [(1, ["holds", "waits"]), (3.5, ["waits", "holds"])])
def test_older_work_overtakes_borrowers_that_have_not_waited_for_long(waited_s: float, states: list[str]) -> None:
    pool = Pool(3)
    older = Work()
    pool.request(older)
    pool.wait(0.1)
    newer = Work()
    pool.request(newer)
    earlier_transaction = pool.request(Work(holds_up_others=True))
    first_to_wait = pool.request(newer)
    pool.wait(waited_s)
    last_to_wait = pool.request(older)
    pool.admission.release(earlier_transaction)
    assert [state(last_to_wait), state(first_to_wait)] == states


@pytest.mark.parametrize(
    ("timeout_s", "remaining_s", "step_s"), [(10, math.inf, 4), (5, math.inf, 2), (3600, 120, 4), (10, 2.5, 1)]
)
def test_holders_that_stay_for_long_lose_the_reserve_before_waiting_work_times_out(
    timeout_s: float, remaining_s: float, step_s: float
) -> None:
    pool = Pool(10, timeout_s)
    tickets = [pool.request(Work(), remaining_s) for _ in range(11)]
    holders = []
    for _ in range(7):
        holders.append(list(map(state, tickets)).count("holds"))
        pool.wait(step_s / 2)
    assert holders == [8, 8, 9, 9, 10, 10, 10]


def test_a_request_beside_long_streams_nests_without_waiting() -> None:
    pool = Pool(10)
    for _ in range(8):
        pool.request(Work())
    pool.wait(60)
    work = Work()
    first = pool.request(work)
    other = pool.request(Work())
    assert [state(first), state(other), state(pool.request(work))] == ["holds", "waits", "holds"]


def create_listener() -> Work:
    """Return work as the pool sees it inside of a call with `@after_commit`."""
    work = Work()

    def listen() -> None:
        work.borrower = Borrower.of_running_code()

    asyncio.run(make_deferred([listen]))
    return work


@pytest.mark.promise
def test_a_call_after_a_commit_does_not_wait_behind_new_requests() -> None:
    pool = Pool(1)
    holder = Work()
    pool.request(holder)
    request = pool.request(Work())
    pool.wait(TIMEOUT_S - 1)
    listener = pool.request(create_listener())
    pool.finish(holder)
    assert [state(listener), state(request)] == ["holds", "waits"]


@pytest.mark.promise
@pytest.mark.parametrize("size", [2, 6])
def test_a_deadlock_ends_a_request_rather_than_a_call_after_a_commit(size: int) -> None:
    pool = Pool(size)
    request = Work()
    listener = create_listener()
    pool.request(listener)
    for _ in range(size):
        pool.request(request)
    waiting = pool.request(listener)
    assert state(request.tickets[-1]) == "fails"
    pool.finish(request)
    assert state(waiting) == "holds"


def test_a_task_that_its_holder_may_not_wait_for_fails_only_after_a_while() -> None:
    pool = Pool(1)
    parent = Work()
    pool.request(parent)
    ticket = pool.request(Work(parent))
    pool.wait(1.9)
    assert state(ticket) == "waits"
    pool.wait(0.2)
    assert state(ticket) == "fails"


def test_tasks_of_one_request_may_be_more_than_the_connections() -> None:
    pool = Pool(3)
    parent = Work()
    pool.request(parent)
    tickets = [pool.request(Work(parent)) for _ in range(4)]
    pool.wait(TIMEOUT_S - 1)
    assert list(map(state, tickets)) == ["holds", "holds", "waits", "waits"]


def test_the_writer_of_sqlite_comes_before_readers() -> None:
    pool = Pool(10)
    for _ in range(12):
        pool.request(Work())
    assert state(pool.request(Work(holds_up_others=True))) == "holds"
