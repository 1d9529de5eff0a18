"""A tenant gets at most half of the query threads and of the queue, and its results are bounded in bytes."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.tenants import CURRENT_TENANT, Tenant, TenantTurns, working_for
from app_framework.database import Database, DatabaseLimits, OverloadedError, QueryTimeoutError, ResultTooLargeError
from app_framework.database.engine.result_size import PIECE_BYTES
from app_framework.errors import ServiceUnavailableError

pytestmark = pytest.mark.promise

ALP = Tenant("alp", 1_000)
BAY = Tenant("bay", 1_000)
WAIT_S = 60


class HeldJobs:
    """Jobs that keep their threads until `finish`."""

    def __init__(self, database):
        self.database = database
        self.started = []
        self._has_started = threading.Semaphore(0)
        self._may_end = threading.Event()

    def submit(self, tenant, name="", timeout_s=WAIT_S):
        def job(_):
            self.started.append(name)
            self._has_started.release()
            self._may_end.wait(WAIT_S)

        with working_for(tenant):
            return self.database.submit_job(job, timeout_s)

    def wait_for(self, count):
        assert all(self._has_started.acquire(timeout=WAIT_S) for _ in range(count))

    def fill(self, tenant):
        """Submit jobs until one is refused, and return the others with that error."""
        accepted = []
        while True:
            try:
                accepted.append(self.submit(tenant))
            except OverloadedError as error:
                return accepted, error

    def finish(self):
        self._may_end.set()


@contextmanager
def holding(threads, queue_size):
    with Database.open(limits=DatabaseLimits(threads=1, pool_size=threads, queue_size=queue_size)) as database:
        jobs = HeldJobs(database)
        try:
            yield jobs
        finally:
            jobs.finish()


@pytest.mark.parametrize(("threads", "queue_size", "running", "waiting"), [(4, 6, 2, 3), (3, 1, 1, 1), (2, 0, 1, 0)])
def test_a_tenant_gets_half_of_the_threads_and_of_the_queue(threads, queue_size, running, waiting):
    with holding(threads, queue_size) as jobs:
        accepted, error = jobs.fill(ALP)
        jobs.wait_for(running)
        assert len(accepted) == running + waiting
        assert "half of `database.pool-size`" in str(error)
        with working_for(BAY):
            assert jobs.database.query("SELECT 1") == [(1,)]
        assert len(jobs.started) == running
        jobs.finish()
        assert [pending.result() for pending in accepted] == [None] * len(accepted)


def test_a_tenant_gets_half_of_the_queue_while_others_have_all_threads():
    with holding(8, 4) as jobs:
        for _ in range(8):
            jobs.submit(None)
        jobs.wait_for(8)
        assert [len(jobs.fill(tenant)[0]) for tenant in (ALP, BAY)] == [2, 2]


def test_tenants_take_turns_with_a_single_thread():
    with holding(1, 8) as jobs:
        submitted = [jobs.submit(tenant, tenant.name) for tenant in (ALP, ALP, ALP, BAY)]
        jobs.finish()
        for pending in submitted:
            pending.result()
        assert jobs.started == ["alp", "bay", "alp", "alp"]


def test_a_job_that_times_out_while_it_waits_frees_its_place():
    with holding(2, 2) as jobs:
        first = jobs.submit(ALP)
        for _ in range(3):
            with pytest.raises(QueryTimeoutError):
                jobs.submit(ALP, timeout_s=0.001).result()
        jobs.finish()
        first.result()
    pool = jobs.database.pool
    assert (len(jobs.started), pool.load, pool._by_tenant, pool._turns._tenants) == (1, 0, {}, {})


def test_the_waiting_jobs_of_a_tenant_fail_when_the_database_closes():
    with Database.open(limits=DatabaseLimits(threads=1, pool_size=2)) as database, working_for(ALP):
        submitted = [database.submit("SELECT sum(range) FROM range(1e15::BIGINT)") for _ in range(3)]
    for pending in submitted:
        with pytest.raises(ServiceUnavailableError, match="closing"):
            pending.result()


def test_a_job_of_a_tenant_can_wait_for_another_query():
    with holding(2, 2) as jobs, working_for(ALP):
        assert jobs.database.submit_job(lambda _: jobs.database.query("SELECT 1"), 5).result() == [(1,)]


def test_the_rows_of_a_download_are_computed_within_the_share():
    with holding(2, 2) as jobs, ThreadPoolExecutor(1) as reader:
        with working_for(ALP):
            streams = [jobs.database.submit_stream(lambda stream, _: stream).result() for _ in range(2)]
        jobs.submit(ALP)
        jobs.wait_for(1)
        reading = reader.submit(list, streams[0].rows("SELECT 1"))
        with pytest.raises(TimeoutError):
            reading.result(0.1)
        streams[0].close()
        with pytest.raises(ServiceUnavailableError, match="closed"):
            reading.result(WAIT_S)
        jobs.finish()
        assert [*streams[1].rows("SELECT 1")] == [[(1,)]]


def test_a_turn_that_is_no_longer_wanted_goes_to_nobody():
    def give_up():
        raise TimeoutError

    turns = TenantTurns(4)
    with ExitStack() as taken:
        for name in ("alp", "alp", "bay"):
            taken.enter_context(turns.take(name, give_up))
        with pytest.raises(TimeoutError):
            taken.enter_context(turns.take("alp", give_up))
    assert not turns._tenants


def test_background_work_belongs_to_no_tenant():
    async def find_tenant():
        return CURRENT_TENANT.get()

    async def start():
        with working_for(ALP):
            return await BackgroundTasks("a test").start(find_tenant(), "work"), await find_tenant()

    assert asyncio.run(start()) == (None, ALP)


@pytest.mark.parametrize("method", ["rows", "arrow"])
def test_the_size_is_checked_while_an_endless_result_is_read(method):
    def read(sql):
        return database.submit_job(lambda cursor: getattr(cursor, method)(sql, bytes_max=100_000), 10).result()

    with Database.open() as database:
        with pytest.raises(ResultTooLargeError, match=r"100,000 bytes \(`security.viewers.max-response-size`\)"):
            read("SELECT lpad(range::TEXT, 100, 'x') FROM range(1e15::BIGINT)")
        assert [len(read(f"SELECT lpad(range::TEXT, 100, 'x') FROM range({count})")) for count in (0, 900)] == [0, 900]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["rows", "arrow"])
def test_the_batches_of_a_download_are_bounded_also_if_wide_rows_come_late(form):
    sql = "SELECT range, repeat('x', CASE WHEN range < 5000 THEN 1 ELSE 10000 END) FROM range(9000)"
    with Database.open() as database, working_for(ALP):
        stream = database.submit_stream(lambda stream, _: stream).result()
        if form == "rows":
            batches = [*stream.rows(sql)]
        else:
            batches = [[tuple(row.values()) for row in batch.to_pylist()] for batch in stream.arrow(sql, (), 65_536)]
    assert [number for batch in batches for number, _ in batch] == [*range(9000)]
    assert max(sum(len(text) for _, text in batch) for batch in batches) < 1.2 * PIECE_BYTES
