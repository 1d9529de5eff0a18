"""The database: tables loaded from files, references between them, and bounded, interruptible queries."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, TypeVar

from app_framework._internal.clock import Clock, SystemClock
from app_framework._internal.engine_reuse import REUSES_ENGINES
from app_framework.database.commits.checkpoints import Checkpoints
from app_framework.database.commits.commit_listener import CommitListener, CommitNews
from app_framework.database.commits.commit_queue import CommitQueue, InlineCommitQueue
from app_framework.database.commits.history_check import HistoryCheck
from app_framework.database.commits.integrity import ReferenceCheck, check_rows
from app_framework.database.commits.key_index import KeyIndexes
from app_framework.database.commits.request import CommitRequest, RejectsRecorder, check_few_rows
from app_framework.database.commits.writer import Writer
from app_framework.database.engine.absent_tables import refuse_absent_tables
from app_framework.database.engine.inline import InlinePool
from app_framework.database.engine.postponed import PostponedStatements
from app_framework.database.engine.query_pool import PendingResult, QueryPool
from app_framework.database.engine.scratch import Scratch, ScratchTable
from app_framework.database.engine.stream import RowStream
from app_framework.database.errors import (
    DatabaseError,
    EngineLostError,
    FailedCopyError,
    IncompleteTableError,
    MemoryLimitError,
    ModelError,
    ResultTooLargeError,
    TooManyStreamsError,
    UnknownTableError,
)
from app_framework.database.expressions.parser import ExpressionParser
from app_framework.database.feeding.source_status import FollowedTables, SourceStatuses
from app_framework.database.files.settings import RECOGNISED, FileSettings
from app_framework.database.loading.start import start_tables, undo_upgrade
from app_framework.database.loading.widening import Widening
from app_framework.database.model.changes import Change, Commit, Insert, OnError
from app_framework.database.model.model_constraint import ModelConstraint
from app_framework.database.model.rejected_rows import Rejects
from app_framework.database.model.rows import Row
from app_framework.database.model.schema import Column, Reference, Table, TableSchema
from app_framework.database.reading.file_rows import read_rows
from app_framework.database.reading.small_file import plain_rows
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.database_copy import DatabaseCopy, write_copy
from app_framework.database.versions.history import UNCHANGED, DataView, LastChanges
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.snapshot import Snapshots
from app_framework.database.versions.version import Branch, milliseconds
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine
    from app_framework.database.files.formats import FileFormat
    from app_framework.database.reading.file_table import FileReader

T = TypeVar("T")
_logger = logging.getLogger(__name__)
BACKGROUND_JOBS_MAX = 64
BACKGROUND_TIMEOUT_S = 3_600.0
READER_SHARE = 4
"""Reading files that arrive later takes the memory of the database divided by this number."""


@dataclass(frozen=True, slots=True)
class DatabaseLimits:
    """The limits of one database.

    Args:
        threads: the number of threads that queries use together; None for one per processor.
        memory_limit: the memory in bytes above which queries use the disk; None for `data_memory_bytes`.
        pool_size: the number of queries that run at once.
        queue_size: the number of waiting queries above which more are refused.
        query_timeout_s: the default time for a query, including waiting.
        streams_max: the number of answers that can be read row by row at once.
        commit_queue_size: the number of commits that can wait for the running one.
        commit_timeout_s: the default time for a commit, including waiting.
        versions_kept: the number of versions that can be read, including the newest.
        branches_max: the largest number of branches beside master.
        rejects_bytes_max: the total size of the files of rejected rows.
        rejected_rows_max: the number of rows that one commit may reject.
        log_bytes_max: the size of a file's log above which a commit writes it into the tables.
    """

    threads: int | None = None
    memory_limit: int | None = None
    pool_size: int = 2
    queue_size: int = 64
    query_timeout_s: float = 30.0
    streams_max: int = 16
    commit_queue_size: int = 256
    commit_timeout_s: float = 120.0
    versions_kept: int = 10
    branches_max: int = 16
    rejects_bytes_max: int = 1 << 30
    rejected_rows_max: int = 100_000
    log_bytes_max: int = 256_000_000


class Database:
    """Tables that cubes read, in memory or in one file.

    >>> with Database.open(tables=[Table("t", columns={"x": "bigint"})]) as database:
    ...     database.query("SELECT count(*) FROM t")
    [(0,)]
    """

    _af_companion = "app_framework.database.http.autoconfigure:DatabaseHttpAutoConfiguration"

    def __init__(
        self,
        engine: Engine,
        tables: Mapping[str, TableSchema],
        references: tuple[Reference, ...],
        versions: tuple[int, ...],
        branches: Mapping[str, Branch],
        limits: DatabaseLimits,
        clock: Clock,
        rejects: Path | None,
        pool: type[QueryPool] = QueryPool,
    ) -> None:
        self.tables: Mapping[str, TableSchema] = MappingProxyType(dict(tables))
        self.references = references
        self.limits = limits
        self._engine = engine
        self._clock = clock
        self._reports: list[str] = []
        self._widenings: list[Widening] = []  # the cubes of this start must not compare these columns
        self._snapshots = Snapshots(versions, branches, self.tables, clock)
        self._scratch = Scratch()
        builder = pool(engine, threads=1, queue_size=BACKGROUND_JOBS_MAX, name="key index")
        self._indexes = KeyIndexes(engine, self._scratch, builder)
        self._sources = SourceStatuses(self._snapshots, clock, self._tell_listeners)
        self._writer = Writer(
            self.tables,
            references,
            self._snapshots,
            clock,
            self._indexes,
            Checkpoints(engine, limits.log_bytes_max),
            followed=FollowedTables(self._sources),
            keep=limits.versions_kept,
            branches_max=limits.branches_max,
            rejects=Rejects(rejects, limits.rejects_bytes_max, limits.rejected_rows_max) if rejects else None,
        )
        self._pool = pool(engine, threads=limits.pool_size, queue_size=limits.queue_size, repeating=True)
        self._streams: set[RowStream] = set()
        self._commits = (
            InlineCommitQueue(engine, self._writer)
            if pool is InlinePool
            else CommitQueue(
                engine, self._writer, queue_size=limits.commit_queue_size, timeout_s=limits.commit_timeout_s
            )
        )
        self._background = pool(engine, threads=1, queue_size=BACKGROUND_JOBS_MAX, name="background", repeating=True)
        self._files: FileReader | None = None
        self._catalog: Cursor | None = None
        self._catalog_lock = threading.Lock()
        self._reopened: list[Callable[[], None]] = []
        self._found_version = 0  # the newest version of the file before it was opened
        self._written: set[str] = set()  # the tables with commits that no source has
        self._file_id = ""  # the id in the inventory of the node, if it is listed there
        self._is_derived = True  # whether sources hold all rows, also those of branches
        self._before_commit: Callable[[], None] | None = None  # called before commits that no source has
        self.published: set[str] = set()
        """The tables of data cubes, whose cells other nodes can query."""
        engine.reopening = self._reopening
        engine.checkpointing = self._writer.checkpointing

    @classmethod
    def open(
        cls,
        path: str | Path = ":memory:",
        *,
        tables: Iterable[Table] = (),
        references: Sequence[str | Reference] = (),
        limits: DatabaseLimits | None = None,
        clock: Clock | None = None,
        rejects: str | Path | None = None,
        inline: bool = False,
        provisional: bool = False,
        copies: str | Path | None = None,
    ) -> Database:
        """Open or create a database, and load its tables from their sources in one commit.

        Args:
            path: the file, or ``:memory:``.
            tables: the tables that the model declares.
            references: the references between them.
            limits: the limits of the database.
            clock: the time of commits.
            rejects: the folder for rows that commits reject.
            inline: whether every job runs immediately in the calling thread, which tests in virtual time need.
            provisional: whether the next start undoes the changes of this one, unless `confirm` is called.
            copies: the folder for copies of the database; None if there are none, see `copy_to`.

        Raises:
            ModelError: the model has mistakes; nothing was changed.
            DatabaseLockedError: another process, or another database of this process, has the file open.
            DatabaseError: the file cannot be opened.
        """
        # Importing DuckDB takes a tenth of a second, which only programs with a database should spend.
        from app_framework.database.engine.deferred_engine import can_defer
        from app_framework.database.engine.duckdb import Engine

        limits, clock = limits or DatabaseLimits(), clock or SystemClock()
        if str(path) != ":memory:":
            _make_folder(Path(path))
        tables = tuple(tables)
        if provisional and not (inline or tables or references) and str(path) == ":memory:":
            deferred = cls._open_later(limits, clock, rejects, copies)
            if deferred is not None:
                return deferred
        folder = Path(copies) if copies is not None else None
        is_light = str(path) == ":memory:" and can_defer(limits.threads, limits.memory_limit)

        def open_on(engine: Engine) -> Database:
            try:
                opened_ms = milliseconds(clock)
                ledger = PostponedStatements(engine) if is_light else None
                start = start_tables(
                    engine, tables, references, clock, limits.versions_kept, ledger, provisional=provisional
                )
                loaded = start.tables, start.references, start.versions, start.branches
                engine.seal()
                pool = InlinePool if inline else QueryPool
                database = cls(engine, *loaded, limits, clock, Path(rejects) if rejects else None, pool)
                if ledger is not None:
                    database._snapshots.prepare_ledger = ledger.run
                database._writer.opened_ms = opened_ms
                database._reports, database._widenings = start.reports, start.widenings
                database._found_version, database._written = start.found_version, start.written
                database._is_derived = not (start.written or database.branches)
                database._writer.is_provisional = start.is_provisional
                if not provisional:
                    database._log_loads()
                return database
            except BaseException as error:
                undo_upgrade(engine, clock)
                engine.close()
                if engine.damage is not None and isinstance(error, ModelError):  # which would blame the source
                    raise engine.damage from None
                if isinstance(error, ResultTooLargeError):
                    raise MemoryLimitError(None, "start") from error
                raise

        if is_light and (spare := _take_spare_engine(tables, limits, folder, inline=inline)):
            try:
                return open_on(spare)
            except ModelError as error:
                # A spare engine reads copies of the files, but messages have to name the originals.
                if all(problem.code != "SOURCE_UNREADABLE" for problem in error.problems):
                    raise
        return open_on(Engine(str(path), threads=limits.threads, memory_limit=limits.memory_limit, copies=folder))

    @classmethod
    def _open_later(
        cls, limits: DatabaseLimits, clock: Clock, rejects: str | Path | None, copies: str | Path | None
    ) -> Database | None:
        """Return an empty database in memory that connects with its first use, unless connecting might fail."""
        from app_framework.database.engine.deferred_engine import DeferredEngine, can_defer

        if not can_defer(limits.threads, limits.memory_limit):
            return None
        opened = _StoppedClock(clock.now(), clock.monotonic_s())

        def prepare(engine: Engine) -> None:
            start_tables(engine, (), (), opened, limits.versions_kept, provisional=False)
            engine.seal()

        folder = Path(copies) if copies is not None else None
        engine = DeferredEngine(prepare, threads=limits.threads, memory_limit=limits.memory_limit, copies=folder)
        versions = (milliseconds(opened) + 1,)  # the first one of a `Ledger`
        database = cls(engine, {}, (), versions, {}, limits, clock, Path(rejects) if rejects else None)
        database._writer.opened_ms = milliseconds(opened)
        return database

    def confirm(self) -> PendingResult[None]:
        """Record that the application has started with the loaded tables. Wait for the result."""
        self._log_loads()
        return self._commit_job(self._confirm, BACKGROUND_TIMEOUT_S)  # a feed may be committing a large file

    @property
    def path(self) -> str:
        """The database file, or ``:memory:``."""
        return self._engine.path

    @property
    def engine_version(self) -> str:
        """The version of DuckDB."""
        return self._engine.version

    def submit(
        self,
        sql: str,
        parameters: Sequence[object] = (),
        *,
        timeout_s: float | None = None,
        rows_max: int | None = None,
    ) -> PendingResult[list[Row]]:
        """Put a query into the queue. Wait for its rows with ``.result()`` or ``await .wait()``.

        Raises:
            OverloadedError: too many queries are running or waiting.
        """

        def run(cursor: Cursor) -> list[Row]:
            refuse_absent_tables(cursor, sql, self.tables.values())
            return cursor.rows(sql, parameters, rows_max)

        return self.submit_job(run, timeout_s)

    def _submit_stored(self, sql: str) -> PendingResult[list[Row]]:
        """Queue a query for which a table is empty if only other nodes have a copy."""
        return self.submit_job(lambda cursor: cursor.rows(sql))

    def submit_job(self, job: Callable[[Cursor], T], timeout_s: float | None = None) -> PendingResult[T]:
        """Put a job into the queue that runs one or more statements with a cursor of its own."""
        return self._pool.submit(job, timeout_s or self.limits.query_timeout_s)

    def submit_stream(
        self,
        opened: Callable[[RowStream, DataView], T],
        timeout_s: float | None = None,
        version: int | None = None,
        branch: str = MASTER,
    ) -> PendingResult[T]:
        """Put a job into the queue that opens a stream. The stream outlives the job, and the caller closes it.

        Args:
            opened: receives the stream, and the sources of the tables in the version that it reads.
            timeout_s: the time after which the stream is closed.
            version: the version to read; by default the newest one.
            branch: the branch to read.

        Raises:
            OverloadedError: too many queries are running or waiting. The result raises it if too many streams are open.
            VersionGoneError: raised by the result if the version is not kept.
        """
        seconds = timeout_s or self.limits.query_timeout_s

        def job(cursor: Cursor) -> T:
            self._snapshots.prepare_ledger()
            stream = RowStream(cursor, self._pool.limit_s(seconds))
            try:
                result = opened(stream, self._snapshots.view(cursor, version, branch))
                self._keep(stream)
            except BaseException:
                stream.close()
                raise
            return result

        return self._pool.submit(job, seconds, own_cursor=True)

    def refuse_reads(self, table: str, reason: str) -> None:
        """Refuse queries of cubes that need a table, because it has only a part of its rows."""
        status = self._sources.get(table)
        status.refusal = reason
        self._sources.put(table, status)

    def allow_reads(self, table: str) -> None:
        """Answer queries of cubes that need a table again."""
        self._sources.get(table).refusal = None

    @property
    def left_out(self) -> Mapping[str, Mapping[str, int]]:
        """For each table, the number of documents or entries that are in conflict or do not fit, by their source."""
        return {each.table: {each.source: each.count} for each in self._sources.list_left_out(self.tables)}

    @property
    def behind(self) -> Mapping[str, str]:
        """The tables that are behind their source, each with the last time at which it was current, in ISO 8601."""
        return self._sources.list_behind()

    def _tell_listeners(self, news: Iterable[CommitNews]) -> None:
        self._writer.feed.tell(news)

    def require_complete(self, tables: Iterable[str]) -> None:
        """Check that tables have all their rows.

        Raises:
            IncompleteTableError: one of them has only a part of its rows.
        """
        if statuses := self._sources.by_table:
            for table in tables:
                if (status := statuses.get(table)) and (reason := status.uncommitted or status.refusal) is not None:
                    if (queue := status.refreshes) and queue.obstacle:
                        raise FailedCopyError(table, queue.obstacle)
                    raise IncompleteTableError(table, reason)

    @property
    def version(self) -> int:
        """The newest data version."""
        return self._snapshots.newest

    @property
    def versions(self) -> tuple[int, ...]:
        """The data versions that can be read, newest last."""
        return self._snapshots.kept

    @property
    def branches(self) -> Mapping[str, Branch]:
        """The branches beside master, by name."""
        return self._snapshots.branches

    def create_branch(self, name: str, base: int | None = None, *, follow: bool = False) -> PendingResult[Branch]:
        """Create a branch based on a version of master, by default the newest one. Wait for the result.

        With `follow`, it always has the newest rows of master, except for the keys that it has written or deleted.

        Raises:
            BranchConflictError, VersionGoneError: raised by the result if the branch cannot be created.
        """
        return self._commit_job(lambda cursor: self._writer.create_branch(cursor, name, base, follow=follow))

    def delete_branch(self, name: str) -> PendingResult[Branch]:
        """Remove a branch. Wait for the result.

        Raises:
            NoSuchBranchError: raised by the result if there is no such branch.
        """
        return self._commit_job(lambda cursor: self._writer.delete_branch(cursor, name))

    def fast_forward(self, name: str, expected: int | None = None) -> PendingResult[Branch]:
        """Apply the changes of a branch to master in one commit. Wait for the result.

        Args:
            name: the branch.
            expected: the version that the branch must have; None for any version.

        Raises:
            BranchConflictError: raised by the result if master has changed since the branch was created, or the branch
                has another version.
        """
        return self._commit_job(lambda cursor: self._writer.fast_forward(cursor, name, expected))

    def read(self, cursor: Cursor, job: Callable[[DataView], T], version: int | None = None, branch: str = MASTER) -> T:
        """Run statements that all read one version, while commits go on. Call this inside a job.

        Args:
            cursor: the cursor of the job.
            job: receives the sources of the tables in that version. It may run twice, but not after an error.
            version: the version to read; by default the newest one.
            branch: the branch to read.

        Raises:
            VersionGoneError, NoSuchBranchError: the version or branch cannot be read.
        """
        return self._snapshots.read(cursor, job, version, branch)

    def read_changes(self, cursor: Cursor, job: Callable[[DataView], T], since: int) -> T:
        """Run statements over the rows of master added or removed since a version. Call this inside a job.

        Args:
            cursor: the cursor of the job.
            job: receives the sources of such rows for tables that were ever written to. Other tables have no such rows.
            since: the version.

        Raises:
            VersionGoneError: the version is not kept.
        """
        return self._snapshots.read_changes(cursor, job, since)

    def listen(self) -> CommitListener:
        """Return a listener for all commits from now on, with their version, branch and changed tables."""
        return self._writer.feed.listen()

    def changes(self, table: str) -> LastChanges:
        """Return the changes of a table of master since the database was opened, including those of running commits."""
        return self._snapshots.changes.get(table, UNCHANGED)

    def _find_last_write(self, tables: Iterable[str]) -> int:
        """Return a version with all commits to some tables that no source could repeat; 0 if there were none."""
        versions = (self.changes(name).last or self._found_version for name in tables if name in self._written)
        return min(max(versions, default=0), self.version)

    def copy_to(self, path: Path) -> PendingResult[DatabaseCopy]:
        """Write a copy of one version into a new file, with its branches and its history. Wait for the result.

        Readers and commits do not wait for it.

        Args:
            path: a file in the folder that was given to `open` as `copies`.
        """

        def copy(cursor: Cursor) -> DatabaseCopy:
            self._snapshots.prepare_ledger()
            with self._engine.writable_path(path) as writable:
                return write_copy(cursor, writable)

        return self.submit_background(copy)

    def submit_background(self, job: Callable[[Cursor], T]) -> PendingResult[T]:
        """Put a job into the background queue. It runs one job at a time, and delays neither queries nor commits.

        Raises:
            OverloadedError: too many jobs are waiting.
        """
        return self._background.submit(job, BACKGROUND_TIMEOUT_S)

    @contextmanager
    def scratch(self, cursor: Cursor) -> Iterator[ScratchTable]:
        """Read the newest version in a background job, which may create a temporary table from it.

        All cursors can read the table after the block has ended without an error. The caller drops the table.
        """
        name = self._scratch.new_table(cursor)
        with self._snapshots.pinned(cursor) as kept:
            yield ScratchTable(name, kept[-1], kept[0])

    def submit_commit(
        self,
        changes: Sequence[Change],
        *,
        branch: str = MASTER,
        on_error: OnError = "refuse",
        timeout_s: float | None = None,
        receipt: Receipt | None = None,
        new_version: bool = False,
    ) -> PendingResult[Commit]:
        """Put a commit into the writer's queue. See `commit`.

        If `new_version`, it becomes a version even if no row has changed.
        """
        changes = tuple(changes)
        self._writer.check_writable((change.table for change in changes), branch)
        self._written.update({change.table for change in changes} & self.tables.keys() - self._writer.read_only.keys())
        self._is_derived = False
        if (notify := self._before_commit) is not None:
            notify()
        return self._submit_copy(
            changes, branch=branch, on_error=on_error, timeout_s=timeout_s, receipt=receipt, new_version=new_version
        )

    def _submit_copy(
        self,
        changes: Sequence[Change],
        *,
        branch: str = MASTER,
        on_error: OnError = "refuse",
        timeout_s: float | None = None,
        receipt: Receipt | None = None,
        new_version: bool = False,
        record_rejects: RejectsRecorder | None = None,
    ) -> PendingResult[Commit]:
        """Submit changes that every copy of a table gets, such as those of its source. The table may be read-only."""
        self._writer.check(changes, on_error)
        checked = check_few_rows(self.tables, changes)
        request = CommitRequest(checked, on_error, branch, receipt, new_version, record_rejects)
        return self._commits.submit_commit(request, timeout_s or self.limits.commit_timeout_s)

    def commit(
        self,
        changes: Sequence[Change],
        *,
        branch: str = MASTER,
        on_error: OnError = "refuse",
        timeout_s: float | None = None,
        receipt: Receipt | None = None,
    ) -> Commit:
        """Change tables in one transaction, which becomes a version. This blocks the calling thread.

        Readers are never delayed. They see all changes of a commit or none.

        Args:
            changes: the changes, in their order.
            branch: the branch to change.
            on_error: whether a row with a problem refuses the commit, or is left out and written to a file.
            timeout_s: the time for the commit, including waiting.
            receipt: identifies the source of the rows. If an earlier commit has the same receipt, nothing is done.

        Raises:
            UnknownTableError, InvalidRowsError: the changes have mistakes; nothing was changed.
            TooManyCommitsError, QueryTimeoutError: too many commits are waiting, or the commit took too long.
        """
        pending = self.submit_commit(changes, branch=branch, on_error=on_error, timeout_s=timeout_s, receipt=receipt)
        return pending.result()

    @contextmanager
    def read_file(
        self,
        path: Path,
        format: FileFormat,  # noqa: A002 - the word of the YAML
        table: str,
        settings: FileSettings = RECOGNISED,
    ) -> Iterator[Insert]:
        """Read a file and yield the change that inserts its rows. Commit it inside the block.

        Args:
            path: the file.
            format: its format.
            table: the table. Its own settings apply where `settings` has none.
            settings: the notation of values, if it cannot be recognised.

        Raises:
            InvalidRowsError: the file cannot be read with these settings, or does not have the columns of the table.
            UnknownTableError: there is no such table.
        """
        schema = self.tables.get(table)
        if schema is None:
            raise UnknownTableError(table, near_matches(table, self.tables))
        schema = schema._of_source
        is_plain = format == "csv" and settings.over(schema.settings) == RECOGNISED
        if is_plain and (rows_there := plain_rows(path, schema)) is not None:
            yield Insert(table, rows_there, texts=True)
            return
        bad_max = self.limits.rejected_rows_max
        with read_rows(self._file_reader(), path, format, schema, settings, bad_max=bad_max) as rows:
            yield Insert(table, rows)

    def receipts(self, source: str) -> PendingResult[list[Receipt]]:
        """Return the receipts of commits from a source. Wait for the result."""

        def read(cursor: Cursor) -> list[Receipt]:
            self._snapshots.prepare_ledger()
            return Receipts(cursor).of(source)

        return self.submit_job(read)

    def exchange_promises(self, old: Set[ModelConstraint], new: Set[ModelConstraint], version: int) -> bool:
        """Replace constraints of the model. Commits that violate the new ones are refused from now on.

        Args:
            old: the constraints that no longer apply, unless they are among the new ones.
            new: the constraints that apply from now on.
            version: a version that satisfies the new constraints.

        Returns:
            True if the newest version satisfies them too. Otherwise nothing was changed.

        Raises:
            EngineError, QueryTimeoutError, TooManyCommitsError: the constraints cannot be checked.
        """
        if not old and not new:
            return True

        def exchange(cursor: Cursor) -> bool:
            if self.version != version and any(cursor.rows(constraint.sql) for constraint in new):
                return False
            self._writer.constraints.exchange(old, new)
            return True

        return self._commit_job(exchange).result()

    def query(self, sql: str, parameters: Sequence[object] = ()) -> list[Row]:
        """Return the rows of a query. This blocks the calling thread."""
        return self.submit(sql, parameters).result()

    def ping(self) -> None:
        """Run an empty query outside of the queue.

        Raises:
            DatabaseError: the engine does not answer.
        """
        self._look_up(lambda cursor: cursor.rows("SELECT 1"))

    def describe(self, sql: str) -> tuple[Column, ...]:
        """Return the columns a query would have, without running it."""
        return self._look_up(lambda cursor: cursor.describe(sql))

    def when_lost(self, told: Callable[[str], None]) -> None:
        """Call `told` with the reason when the engine stops working and the process must be restarted."""
        self._engine.when_lost = told

    def when_reopened(self, told: Callable[[], None]) -> Callable[[], None]:
        """Call `told` when the file was opened again after a failure. All tables made with `scratch` are then lost.

        Returns:
            a function that removes the callback.
        """
        self._reopened.append(told)
        return lambda: self._reopened.remove(told) if told in self._reopened else None

    def add_references(self, references: Sequence[str | Reference]) -> PendingResult[None]:
        """Add references between the tables, for cubes that are built from now on. Wait for the result.

        Raises:
            ModelError: raised by the result if one of them has mistakes; none was added.
        """

        def add(cursor: Cursor) -> None:
            check = ReferenceCheck(self.tables, self.tables)
            checked = check.read([*self.references, *references])
            if problems := [*check.problems, *check_rows(cursor, self.tables, (), check.references)]:
                raise ModelError(problems)
            history = HistoryCheck(cursor, self.tables, (), check.references[len(self.references) :])
            if problems := [*history.check_branches(self.branches.values())]:
                raise ModelError(problems)
            last, reason = history.find_last_violation(self.versions)
            if last:
                self._writer.drop_versions(cursor, last)
                _logger.info("the versions up to %d are no longer kept, because %s", last, reason)
            self.references = self._writer.references = checked

        return self._commit_job(add)

    @property
    def expressions(self) -> ExpressionParser:
        """The parser of scalar expressions, which uses the engine's grammar."""
        return ExpressionParser(self._parse, self._render)

    @property
    def load(self) -> tuple[int, int]:
        """The number of queries that are running or waiting, and its maximum."""
        return self._pool.load, self._pool.capacity

    def close(self) -> None:
        """Interrupt running queries, finish writing and close the file."""
        self._background.close()
        self._commits.close()
        self._indexes.close()
        self._writer.feed.close()
        self._pool.close()
        for stream in tuple(self._streams):
            stream.close()
        if self._catalog is not None:
            with suppress(DatabaseError):
                self._catalog.close()
        # Another thread may be opening the reader. The file is released even if the reader hangs in its source.
        with self._catalog_lock, closing(self._engine):
            if self._writer.is_provisional:
                undo_upgrade(self._engine, self._clock)
            if self._files is not None:
                with self._files:
                    self._files.engine.close()

    def _file_reader(self) -> FileReader:
        with self._catalog_lock:
            if self._files is None:
                from app_framework.database.reading.file_table import FileReader  # not needed before the first file

                # The engine of the database cannot read files any more.
                self._files = FileReader(self._engine.beside(READER_SHARE))
            return self._files

    def _keep(self, stream: RowStream) -> None:
        """Count a stream that stays open. Answers that are already complete do not count."""
        if not stream.is_open:
            return
        with self._catalog_lock:
            if len(self._streams) >= self.limits.streams_max:
                raise TooManyStreamsError(self.limits.streams_max)
            self._streams.add(stream)
        stream.when_closed(lambda: self._streams.discard(stream))

    def _confirm(self, cursor: Cursor) -> None:
        if self._writer.is_provisional:
            self._writer.confirm_loads(cursor)
        self._widenings = []

    def _log_loads(self) -> None:
        """Log how the files of the tables were read. If the start fails, only its reason is logged."""
        for report in self._reports:
            _logger.info("%s", report)
        self._reports = []

    def _commit_job(self, job: Callable[[Cursor], T], timeout_s: float | None = None) -> PendingResult[T]:
        return self._commits.submit(job, timeout_s or self.limits.commit_timeout_s)

    def _parse(self, sql: str) -> dict[str, object]:
        return self._look_up(lambda cursor: cursor.parse(sql))

    def _render(self, tree: dict[str, object]) -> str:
        return self._look_up(lambda cursor: cursor.render(tree))

    def _look_up(self, job: Callable[[Cursor], T]) -> T:
        """Run a short job with the reserved cursor, or with a new one if that is no longer usable."""
        with self._catalog_lock:
            self._catalog = self._catalog or self._engine.cursor()
            try:
                return job(self._catalog)
            except EngineLostError:
                self._catalog = self._engine.cursor()
            return job(self._catalog)

    @contextmanager
    def _reopening(self) -> Iterator[None]:
        """Release everything that uses the lost database, and read the versions again after the file was opened."""
        for stream in tuple(self._streams):
            stream.close()
        self._scratch.forget()
        self._indexes.forget()
        yield
        self._snapshots.refresh(self._engine.cursor())
        for told in tuple(self._reopened):
            told()

    def __enter__(self) -> Database:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Database {self.path} {len(self.tables)} tables, version {self.version}>"


@dataclass(frozen=True, slots=True)
class _StoppedClock:
    at: datetime
    at_s: float

    def now(self) -> datetime:
        return self.at

    def monotonic_s(self) -> float:
        return self.at_s


def _take_spare_engine(
    tables: Sequence[Table], limits: DatabaseLimits, copies: Path | None, *, inline: bool
) -> Engine | None:
    if not (inline or REUSES_ENGINES.get(False)):
        return None
    from app_framework.database.engine.engine_pool import take_spare_engine  # only tests need it

    return take_spare_engine(tables, limits, copies, inline=inline)


def _make_folder(path: Path) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise DatabaseError(str(path), f"its folder cannot be created: {error.strerror}") from error
