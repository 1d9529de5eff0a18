"""Decides whether a start loads the source of a table, or leaves it the rows that it has."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from functools import partial

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.sessions import Session
from app_framework.database.lakes.snapshot import LakeSnapshot, open_snapshot
from app_framework.database.loading.amount_columns import mark_amounts
from app_framework.database.loading.conversions import is_widening
from app_framework.database.loading.load_outcome import LoadOutcome
from app_framework.database.loading.load_stamps import LoadStamp, UnreachedSource, identify_source
from app_framework.database.loading.setting_checks import missing_file
from app_framework.database.loading.source_comparison import COMPARED_BYTES_MAX, SourceComparison
from app_framework.database.loading.source_loader import SourceLoader, make_lake_record
from app_framework.database.loading.source_rows import (
    add_former_names,
    count_bytes,
)
from app_framework.database.loading.stored_tables import StoredTables
from app_framework.database.loading.written_values import write_option
from app_framework.database.model.schema import Table
from app_framework.database.model.source import MissingFileError, Source, fingerprint
from app_framework.database.versions.load_record import READER, LoadRecord
from app_framework.files.errors import FetchError, FileRefusedError
from app_framework.files.formats import LAKES
from app_framework.files.source_file import SourceFile

_logger = logging.getLogger("app_framework.database.table_loader")


@dataclass(eq=False, repr=False)
class SourceFollowing:
    """Keeps tables equal to their files and lake tables, as far as `reload` and their written values allow."""

    stored: StoredTables  # the tables
    outcome: LoadOutcome  # receives the problems, and the sources that cannot be reached
    comparison: SourceComparison  # recognises the rows of the last load
    loader: SourceLoader  # loads the sources
    now_ms: int  # the time of the start

    def update(self, table: Table, source: Source, types: Mapping[str, DataType]) -> None:
        """Load a table if it is new, or if its source requires it."""
        is_stored = table.name in self.stored.names
        last = self.stored.ledger.load(table.name) if is_stored else None
        is_unconfirmed = last is not None and not last.is_confirmed
        is_required = not is_stored or is_unconfirmed or self.stored.is_load_forced(table)
        if self.stored.becomes_mirror(table):
            self.stored.discard_for_source(table)
            last = None
            is_required = True
        if source.reload == "never" and not is_required:
            self._keep_frozen(table, source, types, last)
        else:
            self._follow_source(table, source, types, last, is_required=is_required)
        is_recorded = self.stored.stamps.is_discard_used(table.name) and table.name not in self.outcome.reloaded
        if self.stored.values.is_given_up(table.name) and not (
            self.stored.is_new or self.outcome.problems or is_recorded
        ):
            self.stored.savepoint.save_records(table.name)
            self.stored.stamps.record_discard(table.name)

    def _keep_frozen(
        self, table: Table, source: Source, types: Mapping[str, DataType], last: LoadRecord | None
    ) -> None:
        """Leave the rows of a table with `reload: never` alone, and log a warning if its source has others."""
        if last is None:
            text = "table %s keeps the rows that it had before it got a source. Start once with %s to replace them.%s"
            _logger.warning(text, table.name, write_option([table.name]), self.stored.values.warn_of_reload(table.name))
            return
        if source.is_remote or source.catalog is not None:
            return  # a warning about changed files is not worth a request over the network
        with suppress(FileRefusedError, MissingFileError):
            if source.format in LAKES:
                snapshot = open_snapshot(source)
                if is_same := self._has_snapshot(table, source, snapshot, last):
                    read = partial(self.comparison.read_lake, source, snapshot, add_former_names(table, types))
                    self.comparison.record_missing(table, read)
            else:
                files = source.found()
                record = LoadRecord(fingerprint(files, source, table.settings))
                types = self._choose_types(table, source, types, last, keeps_stored=True)
                read = partial(self.comparison.read_files, table, source, types, files)
                if is_same := last.files == record.files:
                    self.comparison.record_missing(table, read)
                elif last.reader == READER and count_bytes(files) <= COMPARED_BYTES_MAX:
                    is_same = self.comparison.compare_unloaded(table, record, read)
            self._warn_if_outdated(table, source, last, is_same=is_same)

    def _follow_source(
        self, table: Table, source: Source, types: Mapping[str, DataType], last: LoadRecord | None, *, is_required: bool
    ) -> None:
        """Give a table the present rows of its source. Unless that `is_required`, stored rows survive an outage."""
        try:
            found = open_snapshot(source) if source.format in LAKES else source.found()
        except (FileRefusedError, MissingFileError) as error:
            self._handle_unreached(table, source, error, may_keep=last is not None and not is_required)
            return
        stamp = LoadStamp.of(table, source, types, found if isinstance(found, tuple) else (), self.now_ms)
        stored = self.stored.stamps.find(table.name)
        if stored is not None and stored.types != stamp.types and self.stored.has_written_values(table):
            stamp = replace(stamp, types=stored.types)  # the columns are migrated, and loaded when nothing is lost
        if stored is not None and stored.keep and self.stored.has_precious_rows(table):
            stamp = replace(stamp, keep=stored.keep)  # expired rows return when no written one is lost for them
        is_due = is_required or source.reload == "on-start" or self._is_outdated(table, stamp)
        is_due = is_due or self.stored.may_lack_expired_rows(table)
        try:
            if isinstance(found, tuple):
                is_read = self._reload_files(table, source, types, found, last, is_due=is_due)
            else:
                is_read = self._reload_lake(table, source, types, found, last, is_due=is_due)
        except FetchError as error:
            self._handle_unreached(table, source, error, may_keep=last is not None and not is_required)
        except FileRefusedError as error:
            self._refuse_file(table, source, error)
        except PermissionError as error:
            self._refuse_file(table, source, FileRefusedError("this user may not open it", file=str(error.filename)))
        else:
            if not self.outcome.problems and (is_read or stamp != stored):
                self.stored.stamps.record(table.name, stamp)

    def _is_outdated(self, table: Table, stamp: LoadStamp) -> bool:
        """Return whether a source has to be read although its fingerprint may be that of the last load."""
        if (stored := self.stored.stamps.find(table.name)) is not None:
            return (stored.files, stored.types) != (stamp.files, stamp.types)
        # The files may have been replaced by a copy with their size and time. Only a digest can show that.
        content = self.stored.contents.find(table.name)
        return content is not None and bool(content.digest)

    def _handle_unreached(
        self, table: Table, source: Source, error: FileRefusedError | MissingFileError, *, may_keep: bool
    ) -> None:
        """Let a table keep the rows that it has from this very source, or refuse the start."""
        stamp = self.stored.stamps.find(table.name)
        if may_keep and (stamp is None or stamp.source == identify_source(table, source)):
            checked_ms = stamp.checked_ms if stamp else self.stored.ledger.version()  # a version begins as a time
            self.outcome.unreached[table.name] = UnreachedSource(str(error).rstrip("."), checked_ms)
        elif isinstance(error, MissingFileError):
            self.outcome.problems.append(missing_file(table, source, error))
        else:
            self._refuse_file(table, source, error)

    def _reload_files(
        self,
        table: Table,
        source: Source,
        declared: Mapping[str, DataType],
        files: Sequence[SourceFile],
        last: LoadRecord | None,
        *,
        is_due: bool,
    ) -> bool:
        """Load the files of a source, unless the table has these already. Return whether they were read."""
        record = LoadRecord(fingerprint(files, source, table.settings))
        is_same = last is not None and last.is_confirmed and last.files == record.files
        is_retyped = is_same and self._has_converted_columns(table, declared)
        # The source has 007 where the table has only 7.
        is_due = is_due or (is_retyped and table.name not in self.stored.values.written)
        if last is None or is_due or not is_same:
            types = self._choose_types(
                table, source, declared, last, keeps_stored=self.stored.has_written_values(table)
            )
            self.loader.load_files(table, source, types, files, record)
            return True

        def read() -> AbstractContextManager[tuple[Session, str]]:
            types = self._choose_types(table, source, declared, last, keeps_stored=True)
            return self.comparison.read_files(table, source, types, files)

        if is_retyped:
            self.stored.savepoint.save_records(table.name)
            self.comparison.record_retyped(table, read)
        else:
            self.comparison.record_missing(table, read)
        self._warn_if_outdated(table, source, last, is_same=True)
        self.loader.repeat_warnings(table, record)
        return False

    def _reload_lake(
        self,
        table: Table,
        source: Source,
        declared: Mapping[str, DataType],
        snapshot: LakeSnapshot,
        last: LoadRecord | None,
        *,
        is_due: bool,
    ) -> bool:
        """Load the snapshot of a lake table, unless the table has it already. Return whether it was read."""
        types = add_former_names(table, declared)
        if not is_due and self._has_snapshot(table, source, snapshot, last):
            self.comparison.record_missing(table, partial(self.comparison.read_lake, source, snapshot, types))
            return False
        self.loader.load_lake(table, source, types, snapshot)
        return True

    def _choose_types(
        self,
        table: Table,
        source: Source,
        declared: Mapping[str, DataType],
        last: LoadRecord | None,
        *,
        keeps_stored: bool,
    ) -> Mapping[str, DataType]:
        """Return the types with which files are read: the declared ones, and possibly those of the last load."""
        is_known = source.format != "parquet" and last is not None and last.is_confirmed and last.reader == READER
        columns = mark_amounts(table, self.stored.read_columns(table.name)) if keeps_stored and is_known else {}
        stored = {name: column.type for name, column in columns.items()}  # amounts are read as doubles
        return add_former_names(table, {**stored, **declared})

    def _has_converted_columns(self, table: Table, types: Mapping[str, DataType]) -> bool:
        """Return whether a stored column gets a type that is not just a wider one."""
        if not types:
            return False
        stored = {name.casefold(): kind for name, kind in self.stored.read_types(table.name).items()}
        changes = [(stored.get(name.casefold(), kind), kind) for name, kind in types.items()]
        return any(old != new and not is_widening(old, new) for old, new in changes)

    def _has_snapshot(self, table: Table, source: Source, snapshot: LakeSnapshot, last: LoadRecord | None) -> bool:
        """Return whether a stored table has the rows of a snapshot."""
        is_same = last == make_lake_record(source, snapshot)
        return is_same and self.stored.receipts.version(snapshot.make_receipt(table.name)) is not None

    def _warn_if_outdated(self, table: Table, source: Source, last: LoadRecord, *, is_same: bool) -> None:
        """Log a warning if a table keeps its rows although a user may expect a new load."""
        again = write_option([table.name])
        if last.reader == 0 and source.format != "parquet":
            _logger.warning(
                "table %s was loaded by an earlier version, which guessed types and formats."
                " Start once with %s to load it again.%s",
                table.name,
                again,
                self.stored.values.warn_of_reload(table.name),
            )
            self.stored.ledger.set_load(table.name, replace(last, reader=1))
        elif not is_same:
            _logger.warning(
                "table %s keeps its rows although its files have changed."
                " Start once with %s to load them, or remove `reload: never`.%s",
                table.name,
                again,
                self.stored.values.warn_of_reload(table.name),
            )

    def _refuse_file(self, table: Table, source: Source, error: FileRefusedError) -> None:
        text = f"table {table.name!r} cannot be loaded: {str(error).rstrip('.')}"
        self.outcome.add_problem((*table.path, "source", source.format), "SOURCE_UNREADABLE", text)
