"""Applies the rule for doubts about the files of a source: what can change a number stops the load.

A doubt about a column stops it only if the load itself reads that column. The others stay with the table, also over
restarts, and the builder of a cube refuses to read their columns.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.sessions import Session
from app_framework.database.loading.source_comparison import select_as_declared
from app_framework.database.loading.source_rows import list_condition_columns
from app_framework.database.loading.written_values import write_option
from app_framework.database.model.schema import Table
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.files.errors import join_names
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.load_warning import LoadWarning
from app_framework.files.reading.labelled_sums import doubt_labelled_sum
from app_framework.files.renamed_columns import list_renames
from app_framework.files.source_file import SourceFile

_logger = logging.getLogger("app_framework.database.table_loader")

SHOWN_MAX = 10
"""The most doubts of a table that are logged, or that its listener receives one by one."""
_DOUBTS = "#doubts"


class SourceDoubts:
    """Decides the doubts of the loads of one start. A database in memory stores none."""

    def __init__(self, receipts: Receipts, *, is_new: bool) -> None:
        self._receipts = receipts
        self._is_new = is_new
        self._loaded: dict[str, Sequence[FileDoubt]] = {}  # by table

    def check(self, table: Table, doubts: Sequence[FileDoubt], cursor: Session, rows: str) -> list[LoadWarning]:
        """Refuse the load of some `rows`, or return the questions about them for the table's listener, which asks them.

        Raises:
            FileRefusedError: a doubt stops the load.
        """
        of_rows = [doubt for doubt in doubts if not doubt.column]
        if of_rows and table.load_listener is None:
            raise of_rows[0].to_error()
        of_columns = [doubt for doubt in doubts if doubt.column and doubt.forbids("measure")]
        if of_columns and table.source is not None:
            read = [*table.key, *list_condition_columns(cursor, table, rows)]
            read += [period.rpartition(": ")[0] for period in table.keep.split(", ")]
            present = {_rename(table, name) for name in read}
            if stopping := next((doubt for doubt in of_columns if _rename(table, doubt.column) in present), None):
                raise stopping.to_error()
        return _list_questions(of_rows)

    def check_copies(
        self, table: Table, find_copies: Callable[[], Sequence[Sequence[SourceFile]]], cursor: Session, rows: str
    ) -> None:
        """Refuse files with the same rows. A listener compares the loaded rows itself, and finds overlaps, too.

        Args:
            table: the table.
            find_copies: returns the groups of such files.
            cursor: reads the rows.
            rows: the query for the rows of all files.

        Raises:
            FileRefusedError: the table would have the rows of a file twice.
        """
        source = table.source
        if source is None or table.load_listener or source.settings.over(table.settings).allow_duplicate_files:
            return
        groups = find_copies()
        if groups and source.where and source.file_column:  # the condition may leave out a copy
            loaded = select_as_declared(table, rows, cursor)
            labels = {label for (label,) in cursor.rows(f"SELECT DISTINCT {quote(source.file_column)} FROM {loaded}")}
            groups = [[file for file in group if file.label in labels] for group in groups]
        for group in groups:
            if len(group) > 1:
                reason = "they have the same rows, which would be counted more than once"
                choice = DoubtChoice("count all", {"allow-duplicate-files": True})
                files = join_names(file.name for file in group)
                raise FileDoubt("same-rows", reason, (choice,), "Remove all but one", file=files).to_error()

    def check_totals(self, table: Table, files: Sequence[SourceFile], cursor: Session, rows: str) -> None:
        """Refuse JSON and Parquet files with a total among their `rows`. A listener looks for totals itself.

        Raises:
            FileRefusedError: a row is labelled as a total, and has the sum of the others.
        """
        source = table.source
        if source is None or table.load_listener or source.format not in ("json", "parquet") or not files:
            return
        names = join_names(file.name for file in files)
        if doubt := doubt_labelled_sum(cursor, rows, source.where or "", names):
            raise doubt.to_error()

    def record(self, table: Table, doubts: Sequence[FileDoubt], warnings: Sequence[LoadWarning]) -> None:
        """Retain the doubts about the columns of a loaded table, and log those of which no warning speaks."""
        retained = [doubt for doubt in doubts if doubt.column]
        if not self._is_new and (retained or self._read(table.name)):
            stored = json.dumps([*map(asdict, retained)])
            self._receipts.record(Receipt(_DOUBTS, table.name, stored, replaces=True), [table.name], 0)
        self._loaded[table.name] = retained
        # Drillthroughs and SQL still show these columns.
        warned = {warning.column for warning in warnings if warning.kind == "text-column"}
        for doubt in [doubt for doubt in retained if doubt.column not in warned][:SHOWN_MAX]:
            _logger.warning("table %s: %s", table.name, doubt)

    def find(self, table: Table, columns: Sequence[str]) -> list[FileDoubt]:
        """Return the doubts of a table's last load, each with the present name of its column."""
        if table.source is None:
            return []
        doubts = self._loaded[table.name] if table.name in self._loaded else self._read(table.name)
        if table.source.reload == "never" and table.name not in self._loaded:  # no setting has an effect by itself
            again = f"this table is only loaded again by a start with {write_option([table.name])}"
            doubts = [replace(doubt, reason=f"{doubt.reason}, and {again}") for doubt in doubts]
            if table.source.settings.over(table.settings).allow_missing_columns:
                doubts = [doubt for doubt in doubts if doubt.kind != "missing-column"]
        present = {name.casefold(): name for name in columns}
        names = (present.get(doubt.column.casefold()) or present.get(_rename(table, doubt.column)) for doubt in doubts)
        return [replace(doubt, column=name) for doubt, name in zip(doubts, names, strict=True) if name]

    def _read(self, table: str) -> list[FileDoubt]:
        receipts = [] if self._is_new else self._receipts.of(_DOUBTS)
        stored = [fields for receipt in receipts if receipt.item == table for fields in json.loads(receipt.digest)]
        return [
            FileDoubt(**fields | {"choices": tuple(DoubtChoice(**choice) for choice in fields["choices"])})
            for fields in stored
        ]


def _rename(table: Table, column: str) -> str:
    """Return the name that a table gives to a column of its files, in lower case."""
    new_names = {old.casefold(): new for new, old in list_renames(table.renamed_columns)}
    return new_names.get(column.casefold(), column).casefold()


def _list_questions(doubts: Sequence[FileDoubt]) -> list[LoadWarning]:
    """Return the first doubts. The last one stands for all others, so that accepting it accepts no later one."""
    questions = [LoadWarning("doubtful-row", str(doubt), doubt.facts, doubt=doubt) for doubt in doubts]
    if len(questions) > SHOWN_MAX:
        last, *others = questions[SHOWN_MAX - 1 :]
        text = f"{last.text}. The same holds for {len(others):,} more rows"
        facts = tuple(fact for question in (last, *others) for fact in question.facts)
        questions[SHOWN_MAX - 1 :] = [replace(last, text=text, facts=facts)]
    return questions
