"""Retention: deletes the rows or files before a period, at the start and every hour.

A wrong clock would delete everything, so each run records its time in the database. A run long after the last one waits
until an operator confirms the date, or the clock returns.
"""

# ruff: noqa: S608 - names are quoted, days are literals

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from typing import override
from zlib import crc32

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.database import Database
from app_framework.database.errors import ModelProblem
from app_framework.database.model.changes import Condition, Delete
from app_framework.database.model.retention_period import TIME_FAMILIES, count_retained_values, parse_retention_period
from app_framework.database.model.schema import Reference
from app_framework.database.versions.receipt import RETAINED_FROM, RETENTION, Receipt
from app_framework.database.versions.row_origins import RowOrigins
from app_framework.errors import FrameworkError, UserError, near_matches, plain_words

_logger = logging.getLogger(__name__)

INTERVAL_S = 3_600.0
RETRY_S = 60.0
LEAP_MAX = timedelta(days=2)
"""The longest time since the last run after which the clock is still believed."""


class BaseRetention(ABC):
    """Deletes old data in the background.

    Args:
        name: the subject of messages: ``table sales``.

    Attributes:
        problem: the reason why nothing is deleted; empty if the last run has succeeded.
    """

    def __init__(self, name: str) -> None:
        self.problem = ""
        self._name = name
        self._tasks = BackgroundTasks(RETENTION.format(name))

    @abstractmethod
    async def could_spoil_start(self) -> bool:
        """Return whether a run could remove data that the previous configuration needs if this start fails."""

    @abstractmethod
    async def start(self) -> None:
        """Run once, and then in the background."""

    async def stop(self) -> None:
        """Begin no further run."""
        await self._tasks.stop()

    def _report_error(self, error: Exception) -> None:
        self._report(plain_words(error), None if isinstance(error, OSError | UserError | FrameworkError) else error)

    def _report(self, reason: str, unexpected: Exception | None = None) -> None:
        problem = f"`keep` of {self._name} deletes nothing: {reason}"
        if problem != self.problem:
            _logger.warning("%s", problem, exc_info=unexpected)
        self.problem = problem


class Retention(BaseRetention):
    """Deletes what is older than a period.

    Args:
        name: the subject of messages, under which the last run is recorded: ``table sales``.
        period: the period that is retained, in words.
        database: has the clock, and the record of the last run.
        confirmed: the date that an operator has confirmed as today's.
    """

    def __init__(self, name: str, period: str, database: Database, confirmed: date | None) -> None:
        super().__init__(name)
        self._period = parse_retention_period(period)
        self._setting = period
        self._database = database
        self._clock = self._database.clock
        self._confirmed = confirmed
        self._source = RETENTION.format(name)

    @override
    async def could_spoil_start(self) -> bool:
        if not self._database.found_version:
            return False
        runs = await self._read_runs()  # a reload has removed those of its table
        return not runs or runs[-1].size != crc32(self._setting.encode())

    @override
    async def start(self) -> None:
        began = await self._run()
        self._tasks.start(self._run_hourly(began), "hourly run")

    @abstractmethod
    async def _find_latest_day(self, today: date) -> date | None:
        """Return the day of the newest row or file that is not in the future."""

    @abstractmethod
    async def _delete_before(self, first: date, receipt: Receipt) -> None:
        """Delete everything before a day, and commit the receipt of the run."""

    async def _read_runs(self) -> list[Receipt]:
        return await self._database.read_receipts(self._source).wait()

    async def _run_hourly(self, began: datetime) -> None:
        while True:
            # Runs begin on the hour, so that all replicas move their boundary together, at midnight.
            due_s = (began.timestamp() // INTERVAL_S + 1) * INTERVAL_S - self._clock.now().timestamp()
            await asyncio.sleep(min(due_s, RETRY_S if self.problem else INTERVAL_S))
            began = await self._run()

    async def _run(self) -> datetime:
        """Delete once, or record why not. Return the time at which the run began."""
        now = self._clock.now().astimezone(UTC)
        try:
            first = self._period.days(now.date())[0]
            if doubt := await self._find_doubt(now, first):
                self._report(
                    f"the clock says {now.date()}, but {doubt}. Correct the clock or, to delete everything before"
                    f" {first}, restart with --database.confirm-date={now.date()}"
                )
            else:
                run = Receipt(self._source, "last run", now.isoformat(), crc32(self._setting.encode()), replaces=True)
                await self._delete_before(first, run)
                self.problem = ""
        except Exception as error:
            self._report_error(error)
        return now

    async def _find_doubt(self, now: datetime, first: date) -> str:
        """Return the reason to suspect that the clock is ahead; empty if there is none."""
        if self._confirmed is not None and abs(now.date() - self._confirmed) < LEAP_MAX:
            return ""
        if runs := await self._read_runs():
            last = datetime.fromisoformat(runs[-1].digest)
            return f"the last run was on {last.date()}" if now - last > LEAP_MAX else ""
        # Before the first run, only the data can contradict the clock.
        latest = await self._find_latest_day(now.date())
        return f"the newest data is from {latest}" if latest is not None and latest < first else ""


class RowRetention(Retention):
    """Deletes the old rows of a table in master, by an ordinary commit. Future and undated rows stay."""

    def __init__(self, table: str, column: str, period: str, database: Database, confirmed: date | None) -> None:
        super().__init__(f"table {table}", period, database, confirmed)
        self._table = table
        self._column = quote(column)
        self._setting = f"{column}: {period}"

    @override
    async def _find_latest_day(self, today: date) -> date | None:
        rows = f"{quote(self._table)} WHERE {self._write_before(today + timedelta(days=1))}"
        ((latest,),) = await self._database.submit_stored(
            f"SELECT CAST(max({self._column}) AS DATE) FROM {rows}"
        ).wait()
        return latest if isinstance(latest, date) else None

    @override
    async def _delete_before(self, first: date, receipt: Receipt) -> None:
        delete = Delete(self._table, Condition(self._write_before(first)))
        boundary = write_boundary(self._table, first.isoformat())
        commit = await self._database.submit_copy(
            [delete], receipt=receipt, positions=boundary, timeout_s=INTERVAL_S
        ).wait()
        if count := commit.rows[0]:
            await self._database.submit_commit_job(
                lambda cursor: RowOrigins(cursor).record_expiry(self._table, count), INTERVAL_S
            ).wait()
            _logger.info("%s: deleted %d rows before %s (`keep`), version %d", self._name, count, first, commit.version)

    def _write_before(self, day: date) -> str:
        return f"{self._column} < '{day}'"  # the text gets the type of the column, and sessions are in UTC


class LoggedRetention(RowRetention):
    """Deletes the old rows of a replicated table for all nodes. Only the preferred appender does that."""

    def __init__(self, table: str, column: str, period: str, database: Database, confirmed: date | None) -> None:
        super().__init__(table, column, period, database, confirmed)
        self._filtered = column

    @override
    async def could_spoil_start(self) -> bool:
        return True

    @override
    async def start(self) -> None:
        async def run() -> None:
            await self._run_hourly(await self._run())

        self._tasks.start(run(), "hourly run")  # the node may not have joined its cluster yet

    @override
    async def _run(self) -> datetime:
        if self._database.log is not None and await self._database.log.is_preferred(self._table):
            return await super()._run()
        self.problem = ""
        return self._clock.now().astimezone(UTC)

    @override
    async def _read_runs(self) -> list[Receipt]:
        return await self._database.receipts(self._source).wait()

    @override
    async def _delete_before(self, first: date, receipt: Receipt) -> None:
        family = self._database.tables[self._table].columns[self._filtered].type.family
        bound = {"date": f"{first}", "timestamp": f"{first}T00:00:00", "zoned": f"{first}T00:00:00Z"}[family]
        condition = Condition(self._write_before(first), where={self._filtered: {"below": bound}})
        commit = await self._database.submit_commit([Delete(self._table, condition)], receipt=receipt).wait()
        if count := commit.rows[0]:
            _logger.info("%s: deleted %d rows before %s (`keep`), version %d", self._name, count, first, commit.version)


def write_boundary(table: str, first: str) -> dict[str, Receipt]:
    """Return the `positions` of a commit that deletes the rows of a table before some value."""
    return {table: Receipt(RETAINED_FROM.format(table), "first", first, replaces=True)}


def check_retention_column(
    table: str, column: str, period: str, types: Mapping[str, DataType] | None, references: Sequence[Reference]
) -> Iterator[ModelProblem]:
    """Yield the reasons why a table cannot have `keep` with a column. `types` is None until its files are read."""
    path = ("database", "tables", table, "keep", column)
    if reference := next((candidate for candidate in references if candidate.target == table), None):
        text = (
            f"table {table!r} cannot have `keep`, because rows of {reference.source!r} would lose the rows that they"
            f" refer to ({reference}). Remove `keep`, and delete unused rows yourself."
        )
        yield ModelProblem(path[:-1], "INVALID_KEEP", text, of_key=True)
    if types is None:
        return
    if column not in types:
        text = f"table {table!r} has no column {column!r}."
        yield ModelProblem(path, "UNKNOWN_COLUMN", text, near_matches(column, types), of_key=True)
    elif count_retained_values(period) is not None:
        if types[column].family not in (*TIME_FAMILIES, "integer"):
            text = f"`{period}` needs a column with dates, timestamps or integers, and {column!r} is {types[column]}."
            yield ModelProblem(path, "INVALID_KEEP", text, of_key=True)
    elif types[column].family not in TIME_FAMILIES:
        text = f"`keep` needs a column with dates or timestamps, and {column!r} is {types[column]}."
        yield ModelProblem(path, "INVALID_KEEP", text, of_key=True)
