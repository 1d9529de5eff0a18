"""Durable listeners as a job queue on PostgreSQL, against other queues.

A job inserts one row through an `AsyncSession`, in every queue. Its time is the processor time of the worker and of
PostgreSQL together, without publishing and without fsync. Four jobs run at once, with PgQueuer up to 20.
"""

import asyncio
import contextlib
import importlib.util
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from datetime import timedelta
from typing import Any

import psycopg
import sqlalchemy as sa
from pydantic import BaseModel
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

from app_framework import ApplicationContext, after_commit, component
from app_framework.messaging import Messages, message, on_message
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner, fresh_database, postgres
from app_framework.web.autoconfigure import WebAutoConfiguration
from benchmarks.comparison import NOT_INSTALLED, Case, Side, Target

JOBS = 250
UNTIMED = 20
"""The first jobs of a round, in which a worker starts."""
INSERT = sa.text("INSERT INTO done VALUES (:number)")


@message("jobs.wanted")
class Job(BaseModel):
    number: int


@component
class Worker:
    """Runs the same job for every queue, and measures the processor time of this process and the server."""

    def __init__(self, engine: AsyncEngine, messages: Messages) -> None:
        self._engine = engine
        self._messages = messages
        self._marks: list[float] = []
        self._count = 0
        self._done = asyncio.Event()

    @on_message(durable="jobs")
    async def work(self, job: Job, session: AsyncSession) -> None:
        await session.execute(INSERT, dict(job))
        self.count()

    async def work_for_peer(self, number: int) -> None:
        async with AsyncSession(self._engine) as session, session.begin():
            await session.execute(INSERT, {"number": number})
        self.count()

    @after_commit
    def count(self) -> None:
        self._count += 1
        if self._count in (UNTIMED, JOBS):
            self._marks.append(time.process_time() + self._read_server_s())
        if self._count == JOBS:
            self._done.set()

    async def publish(self) -> None:
        async with transaction():
            for number in range(JOBS):
                await self._messages.publish(Job(number=number))

    async def measure_ms(self, run_jobs: Callable[[], Awaitable[None]]) -> float:
        import psutil  # only `make peers` installs it, and the tests import this module

        async with self._engine.connect() as connection:
            self._server = psutil.Process(await connection.scalar(sa.text("SELECT pg_backend_pid()"))).parents()[0]
        self._count = 0
        self._marks = []
        self._done = asyncio.Event()
        await run_jobs()
        await self._done.wait()
        return (self._marks[1] - self._marks[0]) * 1000 / (JOBS - UNTIMED)

    def _read_server_s(self) -> float:
        import psutil

        used_s = 0.0
        for process in (*self._server.children(), self._server):
            with contextlib.suppress(psutil.NoSuchProcess):  # its time has gone to its parent
                used_s += sum(process.cpu_times()[:4])
        return used_s


@contextlib.contextmanager
def compare_job_queues() -> Iterator[Sequence[Case]]:
    with postgres() as server, contextlib.ExitStack() as stack:
        context = _open(stack, server, Worker)
        address = str(context.environment.get("sql.url")).replace("+psycopg", "")
        references = {}
        absent = {}
        for name, install in (("Procrastinate", _install_procrastinate), ("PgQueuer", _install_pgqueuer)):
            if importlib.util.find_spec(name.lower()):
                references[name] = _time_jobs(context, context.call(install(address, context[Worker])))
            else:
                absent[name] = NOT_INSTALLED
        yield [Case("job-insert", "A job with one INSERT", _time_jobs(context), references, Target(1.0), absent)]


def _open(stack: contextlib.ExitStack, server: str, *sources: object) -> ApplicationContext:
    settings = {
        "sql": {"url": stack.enter_context(fresh_database(server)), "slow-statement": "1m"},
        "messaging": {"durable.timeout": "1h", "drain-timeout": "10ms"},
        "server.enabled": False,
    }
    runner = ContextRunner([MessagingAutoConfiguration, SqlAutoConfiguration, WebAutoConfiguration], sources)
    context = stack.enter_context(runner.properties(settings).run())
    with context[sa.Engine].begin() as connection:
        connection.exec_driver_sql("CREATE TABLE done (number integer)")
    return context


def _time_jobs(context: ApplicationContext, run_jobs: Callable[[], Awaitable[None]] | None = None) -> Side:
    return lambda: context.call(context[Worker].measure_ms(run_jobs or context[Worker].publish))


async def _install_procrastinate(address: str, worker: Worker) -> Callable[[], Awaitable[None]]:
    from procrastinate import App, PsycopgConnector

    app = App(connector=PsycopgConnector(conninfo=address))
    task = app.task(name="job")(worker.work_for_peer)
    async with app.open_async():
        await app.schema_manager.apply_schema_async()

    async def run_jobs() -> None:
        async with app.open_async():
            jobs: list[dict[str, Any]] = [{"number": number} for number in range(JOBS)]
            await task.batch_defer_async(*jobs)
            await app.run_worker_async(
                concurrency=4, wait=False, delete_jobs="successful", install_signal_handlers=False
            )

    return run_jobs


async def _install_pgqueuer(address: str, worker: Worker) -> Callable[[], Awaitable[None]]:
    from pgqueuer import Job as PeerJob, PsycopgDriver, Queries, QueueManager
    from pgqueuer.types import QueueExecutionMode

    async with await psycopg.AsyncConnection.connect(address, autocommit=True) as connection:
        await Queries(PsycopgDriver(connection)).install()

    async def work(job: PeerJob) -> None:
        await worker.work_for_peer(int(job.payload or 0))

    async def run_jobs() -> None:
        async with await psycopg.AsyncConnection.connect(address, autocommit=True) as connection:
            manager = QueueManager(queries := Queries(PsycopgDriver(connection)))
            manager.entrypoint("job")(work)
            await queries.enqueue(["job"] * JOBS, [b"%d" % number for number in range(JOBS)], [0] * JOBS)
            await manager.run(
                mode=QueueExecutionMode.drain, max_concurrent_tasks=20, dequeue_timeout=timedelta(milliseconds=20)
            )

    return run_jobs
