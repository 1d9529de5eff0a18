"""Reads the files or the lake table of a source into its table, with all checks of their rows."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType
from app_framework.database.lakes.parquet_check import check_parquet_files
from app_framework.database.lakes.rows import streaming
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.loading.load_log import LoadLog, describe_files
from app_framework.database.loading.load_outcome import LoadOutcome
from app_framework.database.loading.row_replacement import RowReplacement
from app_framework.database.loading.row_warnings import RowWarnings
from app_framework.database.loading.source_doubts import SourceDoubts
from app_framework.database.loading.source_rows import (
    fetch_files,
    name_columns,
    parse_files,
    push_down_condition,
)
from app_framework.database.loading.source_selection import SourceSelection
from app_framework.database.loading.stored_parts import hash_files
from app_framework.database.loading.stored_tables import StoredTables
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source, fingerprint
from app_framework.database.versions.load_record import LoadRecord
from app_framework.files.errors import FileRefusedError
from app_framework.files.load_warning import LoadWarning, log_load_warnings
from app_framework.files.reading.load_progress import LoadProgress
from app_framework.files.reading.parquet_query import SourceQuery, convert_columns, parquet_query
from app_framework.files.source_file import SourceFile

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Engine
    from app_framework.files.reading.file_table import FileReader

MISFITS_SHOWN = 5


@dataclass(eq=False, repr=False)
class SourceLoader:
    """Loads sources. The caller ends with `close`."""

    engine: Engine  # the engine, which also reads the files
    open_reader: Callable[[], FileReader]  # returns the reader of other formats than Parquet
    stored: StoredTables  # the tables
    outcome: LoadOutcome  # receives the problems and the reports
    replacement: RowReplacement  # stores the rows
    doubts: SourceDoubts  # refuses doubtful rows, and stores the doubts about columns

    def __post_init__(self) -> None:
        self._cursor = self.stored.cursor
        self._selection = SourceSelection(self.stored, self.outcome)
        self._warnings = RowWarnings(self.stored.receipts, is_new=self.stored.is_new)
        self._progress = LoadLog()

    def close(self) -> None:
        """Report no more progress."""
        self._progress.close()

    def load_files(
        self,
        table: Table,
        source: Source,
        types: Mapping[str, DataType],
        files: Sequence[SourceFile],
        record: LoadRecord,
    ) -> None:
        """Replace the rows of a table by those of files, and record the load."""
        of_lakes: list[LoadWarning] = []
        if source.format == "parquet":
            files = tuple(check_parquet_files(source, files, of_lakes.append))
        with (
            self._progress.track(table.name, describe_files(files)) as bar,
            fetch_files(files, self.engine) as local,
        ):
            if source.format == "parquet":
                query = parquet_query(
                    self._cursor, local, types, name_columns(table), source.settings.over(table.settings)
                )
                is_loaded = self._fill_typed(table, source, query, bar, local)
                if is_loaded:
                    self._warnings.record(table.name, record, query.warnings)
                    _report(table, [*of_lakes, *query.warnings])
            else:
                is_loaded = self._fill_parsed(table, source, types, local, record, bar)
            if not is_loaded:
                return
            if table.placement is not None:
                self.stored.parts.record(table, hash_files(local, source.settings.over(table.settings)))
            self.stored.ledger.set_load(table.name, record, is_first=self.stored.is_new)

    def load_lake(self, table: Table, source: Source, types: Mapping[str, DataType], snapshot: LakeSnapshot) -> None:
        """Replace the rows of a table by those of a lake table's snapshot, and record the load."""
        push_down_condition(self._cursor, table.name, source, snapshot, types)
        shown = f"{source.format.title()} snapshot {snapshot.label}"
        # The rows have no order, and keeping that of their batches would double the time. A failure ends the start.
        self._cursor.execute("SET preserve_insertion_order = false")
        with self._progress.track(table.name, shown) as bar, streaming(self._cursor, source, snapshot) as rows:
            if self._fill_typed(table, source, convert_columns(self._cursor, rows, types), bar):
                self.stored.ledger.set_load(table.name, make_lake_record(source, snapshot), is_first=self.stored.is_new)
                self.stored.receipts.record(snapshot.make_receipt(table.name), [table.name], 0)
                self.stored.parts.record(table, " ".join(snapshot.position))
        self._cursor.execute("RESET preserve_insertion_order")

    def repeat_warnings(self, table: Table, record: LoadRecord) -> None:
        """Report the warnings of the last load, whose cause remains as long as the files are the same."""
        if (warnings := self._warnings.find(table.name, record)) is not None:
            _report(table, warnings)

    def _fill_parsed(
        self,
        table: Table,
        source: Source,
        types: Mapping[str, DataType],
        files: Sequence[SourceFile],
        record: LoadRecord,
        bar: LoadProgress,
    ) -> bool:
        """Load files of other formats than Parquet, and return whether there were no problems."""
        with parse_files(self.open_reader(), table, types, files, bar) as rows:
            if misfits := rows.misfits(MISFITS_SHOWN):
                reason = "\n    ".join(str(misfit).rstrip(".") for misfit in misfits)
                if any(misfit.column not in table.columns for misfit in misfits):
                    reason += ".\n    The type is that of the last load; set another one in `columns` of the table"
                raise FileRefusedError(reason, advice=rows.advise_on_misfits(MISFITS_SHOWN))
            if self._selection.report_unknown_columns(table, [column.name for column in rows.columns]):
                return False
            select = self._selection.select_rows(table, source, rows.query, rows.cursor)
            if select is None:
                return False
            warnings = [*self.doubts.check(table, rows.doubts, rows.cursor, rows.query), *rows.row_warnings]
            self.doubts.check_copies(table, rows.find_copies, rows.cursor, rows.query)
            self.doubts.check_totals(table, files, self._cursor, select)
            with bar.loading(self._cursor):
                doubles = [name.casefold() for name, kind in types.items() if not kind.amount]
                count = self.replacement.replace_rows(table, f"({select})", doubles=doubles)
        self.doubts.record(table, rows.doubts, rows.text_warnings)
        self._warnings.record(table.name, record, warnings)
        is_reloaded = table.name in self.outcome.reloaded
        if is_reloaded:
            self.outcome.reports.append(f"table {table.name}: {rows.report(count)}")
        _report(table, [*warnings, *rows.text_warnings] if is_reloaded else warnings)
        return True

    def _fill_typed(
        self, table: Table, source: Source, query: SourceQuery, bar: LoadProgress, files: Sequence[SourceFile] = ()
    ) -> bool:
        """Load rows that have types of their own, and return whether there were no problems."""
        if self._selection.report_unknown_columns(table, query.columns):
            return False
        select = self._selection.select_rows(table, source, query.sql, self._cursor)
        if select is None:
            return False
        self.doubts.check(table, query.doubts, self._cursor, query.sql)
        self.doubts.check_copies(table, query.find_copies, self._cursor, query.sql)
        self.doubts.check_totals(table, files, self._cursor, select)
        with bar.loading(self._cursor, is_all=True):
            self.replacement.replace_rows(table, f"({select})")
        self.doubts.record(table, query.doubts, query.warnings)
        return True


def make_lake_record(source: Source, snapshot: LakeSnapshot) -> LoadRecord:
    """Return the record that the load of a snapshot gets."""
    return LoadRecord(f"{fingerprint((), source)} {snapshot.identity}")


def _report(table: Table, warnings: Sequence[LoadWarning]) -> None:
    (table.load_listener or log_load_warnings)(table.name, warnings)
