"""A feed of files: commits each finished file of a directory exactly once, even if the node fails in between.

The transaction that commits the rows of a file also stores its name, size, time and digest. If the node is killed
before it moves a committed file, it finds the file again after its restart, and moves it without a second commit.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TYPE_CHECKING, Literal, cast

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.database.database import Database
from app_framework.database.errors import InvalidRowsError, TooManyCommitsError
from app_framework.database.incoming.row_formats import RowFormat, RowFormatError, is_row_format, read_rows
from app_framework.database.model.changes import Commit, Insert, OnError
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.receipt import Receipt
from app_framework.errors import FrameworkError, UserError, plain_words
from app_framework.feeds import defaults
from app_framework.feeds.batch import UNREADABLE_NUMBER
from app_framework.feeds.feed import FeedState
from app_framework.feeds.folder import Folder, ScannedFile
from app_framework.feeds.former_names import FeedLocation, adopt_receipts
from app_framework.feeds.measured_columns import require_columns
from app_framework.files.compression import compression_of
from app_framework.files.formats import FileFormat, format_of
from app_framework.files.settings import RECOGNISED, FileSettings

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_logger = logging.getLogger(__name__)

Afterwards = Literal["move", "keep"]


@dataclass(frozen=True, slots=True)
class DirectoryRules:
    """The settings of a feed of files."""

    format: FileFormat | None = None  # the format of all files; None to derive it from their names
    on_error: OnError = (
        defaults.ON_ERROR
    )  # whether an invalid row refuses the whole file, or is written to the rejected rows
    afterwards: Afterwards = defaults.AFTERWARDS  # whether a committed file is moved to ``done`` or stays
    interval_s: float = defaults.INTERVAL_S  # the time between two scans of the directory
    commit_timeout_s: float = defaults.COMMIT_TIMEOUT_S  # the time limit for the commit of one file
    settings: FileSettings = RECOGNISED  # how to read the files, where their content is ambiguous


class DirectoryFeed:
    """Commits the files of a directory to a table.

    Args:
        name: the name of the feed. With another name, it still recognises the files that it has committed.
        table: the table that receives the rows.
        folder: the directory with the files.
        database: the database with the table.
        rules: the settings.
    """

    def __init__(
        self, name: str, table: TableSchema, folder: Folder, database: Database, rules: DirectoryRules | None = None
    ) -> None:
        self.name = name
        self.table = table.name
        self.state = FeedState()
        self._schema = table
        self.folder = folder
        self.move_to_done = folder.done
        self._database = database
        self._rules = rules or DirectoryRules()
        self._done: dict[str, tuple[int, int]] = {}
        self._refused: dict[str, tuple[int, int]] = {}
        self._first_seen: dict[str, float] = {}
        self._stopping = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Begin to scan the directory.

        Raises:
            DatabaseError: when the records of committed files cannot be read.
        """
        await recognise_renamed_feeds([self], are_all=False)
        # If files are moved, only few committed ones are left, and those are simply read again.
        if self._rules.afterwards == "keep":
            for receipt in await self._database.read_receipts(self.name).wait():
                self._done[receipt.item] = (receipt.size, receipt.changed_ns)
        self._task = asyncio.create_task(self._run(), name=f"feed {self.name}")

    async def stop(self) -> None:
        """Begin no further file, and return after the current commit. Cancelling this call does not wait for it."""
        self._stopping.set()
        if self._task is not None:
            await self._task

    async def _run(self) -> None:
        while not self._stopping.is_set():
            try:
                await self._scan()
                self.state.problem = None
            except TooManyCommitsError as error:
                _logger.debug("feed %s: %s", self.name, error)  # a busy database is not a problem of the feed
            except Exception as error:
                self._report(error)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), self._rules.interval_s)

    def _report(self, error: Exception) -> None:
        """Log a problem once. The next scan tries again."""
        problem = plain_words(error)
        if problem != self.state.problem:
            unexpected = None if isinstance(error, OSError | UserError | FrameworkError) else error
            _logger.warning("feed %s: %s; retrying", self.name, problem, exc_info=unexpected)
        self.state.problem = problem

    async def _scan(self) -> None:
        """Commit the new files in order. A file that cannot be committed now delays those after it."""
        finished = await asyncio.to_thread(self.folder.scan)
        self._report_skipped()
        self._forget_but(self.folder.names)
        self._note_waiting({scanned.name for scanned in finished if not self._is_settled(scanned)})
        scan_error: OSError | None = None
        for scanned in finished:
            if self._stopping.is_set():
                return
            if scanned.name in self._first_seen:
                await self._take(scanned)
                del self._first_seen[scanned.name]
                self._count_waiting()
            if self._rules.afterwards == "move" and self._done.get(scanned.name) == (scanned.size, scanned.changed_ns):
                try:
                    await asyncio.to_thread(self._move_committed, scanned)
                except OSError as error:
                    scan_error = error
        if scan_error is not None:
            raise scan_error

    def _report_skipped(self) -> None:
        """Log each file whose format is unknown, once."""
        for name in sorted(self.folder.skipped - self.state.skipped):
            _logger.warning(
                "feed %s: %s is ignored: its name has no suffix of a readable format (or set `format`)",
                self.name,
                name,
            )
        self.state.skipped = self.folder.skipped

    def _forget_but(self, names: Collection[str]) -> None:
        """Remove the records of files that no longer exist."""
        for known in (self._done, self._refused):
            for name in known.keys() - names:
                del known[name]

    def _is_settled(self, scanned: ScannedFile) -> bool:
        """Return whether this version of a file was committed or refused before, without reading it."""
        return (scanned.size, scanned.changed_ns) in (self._done.get(scanned.name), self._refused.get(scanned.name))

    def _note_waiting(self, names: Set[str]) -> None:
        """Record since when each of these files has been waiting. The oldest is the first."""
        known = {name: seen_s for name, seen_s in self._first_seen.items() if name in names}
        self._first_seen = known | dict.fromkeys(names - known.keys(), time.monotonic())
        self._count_waiting()

    def _count_waiting(self) -> None:
        self.state.waiting = len(self._first_seen)
        self.state.waiting_since_s = next(iter(self._first_seen.values()), None)

    def _move_committed(self, scanned: ScannedFile) -> None:
        """Move a committed file, but not a newer one that has the same name by now."""
        if self.folder.is_unchanged(scanned):
            self.move_to_done(scanned.name)

    async def _take(self, scanned: ScannedFile) -> None:
        """Commit a file, or move it to the failed files."""
        opened = await asyncio.to_thread(self.folder.open, scanned)
        if opened is None:  # it was changed or removed after the scan
            return
        file, digest = opened
        # With a key, a file states values, which may return to earlier ones. Without one, its rows would count twice.
        has_key = bool(self._schema.key)
        receipt = Receipt(self.name, scanned.name, digest, scanned.size, scanned.changed_ns, replaces=has_key)
        with file:
            try:
                try:
                    commit = await self._commit(self._read(scanned, file), receipt)
                except InvalidRowsError:
                    if self._format_of(scanned) not in ("json", "ndjson"):
                        raise
                    # Its texts may be numbers or dates in another notation, which has to be recognised.
                    commit = await self._commit(self._recognise(scanned), receipt)
            except (InvalidRowsError, RowFormatError) as error:
                await self._refuse(scanned, error)
                return
            except ArithmeticError:
                await self._refuse(
                    scanned, RowFormatError(cast("RowFormat", self._format_of(scanned)), UNREADABLE_NUMBER)
                )
                return
        self._count(scanned, commit)
        self._done[scanned.name] = (scanned.size, scanned.changed_ns)

    async def _commit(self, reading: AbstractContextManager[Insert], receipt: Receipt) -> Commit:
        with ExitStack() as stack:
            insert = await asyncio.to_thread(stack.enter_context, reading)
            if not self._rules.settings.over(self._schema.settings).allow_missing_columns:
                insert = require_columns(insert, self._database.list_measured(self.table))
            pending = self._database.submit_commit(
                [insert], on_error=self._rules.on_error, timeout_s=self._rules.commit_timeout_s, receipt=receipt
            )
            return await pending.wait()

    def _format_of(self, scanned: ScannedFile) -> FileFormat:
        return self._rules.format or format_of(scanned.name) or "csv"

    @contextmanager
    def _read(self, scanned: ScannedFile, file: IO[bytes]) -> Iterator[Insert]:
        """Yield the change that inserts the rows of a file."""
        written = self._format_of(scanned)
        path = self.folder.path / scanned.name
        settings = self._rules.settings.over(self._schema.settings)
        if is_row_format(written, settings) and not compression_of(path):
            yield read_rows(file, written, self._schema)
        else:
            with self._recognise(scanned) as insert:
                yield insert

    def _recognise(self, scanned: ScannedFile) -> AbstractContextManager[Insert]:
        """Return the same change as `_read`, but read the file like a source of the table."""
        path = self.folder.path / scanned.name
        return self._database.read_file(path, self._format_of(scanned), self.table, self._rules.settings)

    def _count(self, scanned: ScannedFile, commit: Commit) -> None:
        if commit.repeated:
            _logger.info("feed %s: %s was committed before, as version %d", self.name, scanned.name, commit.version)
            return
        rows = sum(commit.rows)
        self.state.rows += rows
        self.state.rejected += commit.rejected
        self.state.commits += bool(rows)
        left_out = f", {commit.rejected:,} rejected: {commit.rejects}" if commit.rejected else ""
        _logger.info("feed %s: %s is version %d, %d rows%s", self.name, scanned.name, commit.version, rows, left_out)

    async def _refuse(self, scanned: ScannedFile, error: InvalidRowsError | RowFormatError) -> None:
        self.state.refused += 1
        self.state.last_refusal = f"{scanned.name}: {error}"
        self._refused[scanned.name] = (scanned.size, scanned.changed_ns)
        report = await asyncio.to_thread(self._report_refusal, scanned, _describe_problems(error))
        _logger.warning("feed %s: %s is refused, see %s", self.name, scanned.name, report)

    def _report_refusal(self, scanned: ScannedFile, problems: Sequence[Mapping[str, object]]) -> Path:
        move = self._rules.afterwards == "move" and self.folder.is_unchanged(scanned)
        return self.folder.failed(scanned.name, problems, move=move)

    def __repr__(self) -> str:
        return f"<DirectoryFeed {self.name!r}: {self.folder.path}/{self.folder.pattern} into {self.table!r}>"


async def recognise_renamed_feeds(feeds: Sequence[DirectoryFeed], *, are_all: bool) -> None:
    """Give the feeds of a database the receipts of their former names. See `adopt_receipts`."""
    database = feeds[0]._database  # noqa: SLF001

    def adopt(cursor: Cursor) -> None:
        database.snapshots.prepare_ledger()
        locations = [
            FeedLocation(feed.name, feed.table, str(feed.folder.path.resolve()), feed.folder.pattern) for feed in feeds
        ]
        adopt_receipts(cursor, locations, are_all=are_all)

    await database.submit_commit_job(adopt).wait()


def _describe_problems(error: InvalidRowsError | RowFormatError) -> list[Mapping[str, object]]:
    if isinstance(error, RowFormatError):
        return [{"row": None, "column": None, "reason": str(error)}]
    return [_describe_problem(problem) for problem in error.problems]


def _describe_problem(problem: RowProblem) -> Mapping[str, object]:
    return {"row": problem.row or None, "column": problem.column or None, "reason": problem.reason}
