"""The rules by which a pool gives out its connections, without a database and on a clock of the test."""

import asyncio

import pytest

from app_framework.boot.deferred_calls import make_deferred
from app_framework.sql.admission import Admission, Ticket
from app_framework.sql.borrowers import Borrower

pytestmark = pytest.mark.promise


class Pool:
    def __init__(self, size: int, reserve: int = 2) -> None:
        self.now_s = 0.0
        self.admission = Admission(size, reserve, lambda: self.now_s)
        self.release = self.admission.release

    def request(self, task: Borrower | None = None, timeout_s: float = 10.0) -> Ticket:
        self.now_s += 0.001
        return self.admission.request(task or describe_task(), timeout_s)


def describe_task(parent: Ticket | None = None) -> Borrower:
    return Borrower(object(), (parent.borrower.identity,) if parent else ())


def list_states(*tickets: Ticket) -> list[str]:
    return ["holds" if ticket.decision is None or ticket.decision.done() else "waits" for ticket in tickets]


def test_plain_work_has_all_ordinary_connections_and_no_reserved_one() -> None:
    pool = Pool(10)
    assert list_states(*(pool.request() for _ in range(11))) == ["holds"] * 10 + ["waits"]


@pytest.mark.parametrize("reserve", [0, 1, 2, 5])
@pytest.mark.parametrize("size", [1, 2, 10])
def test_one_request_can_nest_as_deep_as_the_pool_with_its_reserve(size: int, reserve: int) -> None:
    pool = Pool(size, reserve)
    task = describe_task()
    tickets = [pool.request(task) for _ in range(size + reserve + 1)]
    assert list_states(*tickets) == ["holds"] * (size + reserve) + ["waits"]


def test_a_second_transaction_leaves_the_other_reserved_connection_to_a_third() -> None:
    pool = Pool(2)
    firsts = [pool.request(), pool.request()]
    seconds = [pool.request(first.borrower) for first in firsts]
    assert list_states(*seconds, pool.request(firsts[0].borrower)) == ["holds", "waits", "holds"]


@pytest.mark.parametrize(
    ("timeout_s", "waited_s", "is_overtaken"),
    [(10, 4.9, True), (10, 5.1, False), (2, 0.9, True), (2, 1.1, False)],
)
def test_a_second_transaction_overtakes_only_work_that_has_half_of_its_time_left(
    timeout_s: float, waited_s: float, is_overtaken: bool
) -> None:
    pool = Pool(2, reserve=0)
    first = pool.request()
    other = pool.request()
    plain = pool.request(timeout_s=timeout_s)
    pool.now_s += waited_s
    second = pool.request(first.borrower)
    pool.release(other)
    assert list_states(second, plain) == (["holds", "waits"] if is_overtaken else ["waits", "holds"])


def test_the_second_transaction_of_older_work_goes_first() -> None:
    pool = Pool(3, reserve=0)
    older, newer, other = (pool.request() for _ in range(3))
    seconds = [pool.request(newer.borrower), pool.request(older.borrower)]
    pool.release(other)
    assert list_states(*seconds) == ["waits", "holds"]


def test_a_batch_overtakes_only_once() -> None:
    pool = Pool(3, reserve=0)
    batch, *others = (pool.request() for _ in range(3))
    plain = pool.request()
    workers = [pool.request(describe_task(batch)) for _ in range(2)]
    for other in others:
        pool.release(other)
    assert list_states(plain, *workers) == ["holds", "holds", "waits"]


def test_a_task_that_hands_out_its_connections_does_not_overtake_for_ever() -> None:
    pool = Pool(2, reserve=0)
    task = describe_task()
    held = [pool.request(task), pool.request(task)]
    plain = pool.request()
    for _ in range(3):
        held.append(pool.request(task))
        pool.release(held.pop(0))
    assert list_states(plain, *held) == ["holds", "holds", "waits"]


def describe_listener() -> Borrower:
    """Return work as the pool sees it inside of a call with `@after_commit`."""
    found = []
    asyncio.run(make_deferred([lambda: found.append(Borrower.of_running_code())]))
    return found[0]


def test_a_call_after_a_commit_comes_before_requests_and_second_transactions() -> None:
    pool = Pool(2, reserve=0)
    batch = pool.request()
    other = pool.request()
    earlier = [pool.request(), pool.request(describe_task(batch))]
    listener = pool.request(describe_listener())
    later = pool.request(describe_task(other))
    pool.release(other)
    assert list_states(listener, later, *earlier) == ["holds", "waits", "waits", "waits"]


def test_only_earlier_listeners_prolong_the_wait_of_a_listener() -> None:
    pool = Pool(2)
    stream = pool.request()
    earlier = pool.request(describe_listener())
    waiting = pool.request(describe_listener())
    plain = pool.request()
    pool.release(pool.request(stream.borrower))
    pool.release(pool.request(earlier.borrower))  # a loop of these must not let it wait for ever
    assert waiting.renewed_s < waiting.arrived_s
    behind = pool.request(describe_listener())
    pool.release(earlier)
    assert behind.renewed_s == pool.now_s
    assert plain.renewed_s < plain.arrived_s


def test_a_task_on_the_reserve_can_nest_after_its_request_has_ended() -> None:
    pool = Pool(1)
    request = pool.request()
    task = pool.request(describe_task(request))
    pool.request()
    pool.release(request)
    assert list_states(task, pool.request(task.borrower)) == ["holds", "holds"]


def test_a_waiting_task_loses_the_reserve_when_its_request_has_ended() -> None:
    pool = Pool(1)
    request = pool.request()
    pool.request()
    pool.now_s += 6
    tasks = [pool.request(describe_task(request)) for _ in range(2)]
    pool.release(request)
    pool.release(tasks[0])
    assert list_states(tasks[1]) == ["waits"]


def test_a_stream_frees_the_reserve_as_soon_as_the_pool_has_room() -> None:
    pool = Pool(2)
    request = pool.request()
    other = pool.request()
    pool.request(describe_task(other))
    pool.release(other)
    assert list_states(pool.request(), pool.request(request.borrower)) == ["waits", "holds"]


def test_work_whose_reserved_connection_is_refused_keeps_its_place_for_an_ordinary_one() -> None:
    pool = Pool(3)
    first, *others = (pool.request() for _ in range(3))
    earlier = pool.request()
    pool.now_s += 6
    refused = pool.request(first.borrower)
    later = pool.request()
    pool.admission.withdraw(refused)
    again = pool.admission.request_again(refused)
    assert list_states(again) == ["waits"]
    pool.release(others[0])
    assert list_states(earlier, again, later) == ["holds", "waits", "waits"]
    pool.release(others[1])
    assert list_states(again, later) == ["holds", "waits"]


def test_a_reserved_connection_that_was_opened_first_does_not_fail_ordinary_work() -> None:
    pool = Pool(2)
    first = pool.request()
    slow = pool.request()
    second = pool.request(first.borrower)
    later = pool.request()
    pool.admission.withdraw(slow)
    assert slow.is_beyond_size
    again = pool.admission.request_again(slow)
    assert list_states(again, later) == ["waits", "waits"]
    pool.release(second)
    assert list_states(again, later) == ["holds", "waits"]
    assert not again.is_beyond_size  # a further failure is that of the database


def test_the_writer_of_sqlite_does_not_wait_for_readers() -> None:
    pool = Pool(10)
    for _ in range(12):
        pool.request()
    assert list_states(pool.request(Borrower(object(), holds_up_others=True))) == ["holds"]
