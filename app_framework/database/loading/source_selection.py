"""The rows and columns of a source that this node stores, and the problems of their declaration."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Sequence

from app_framework._internal.tabular.sessions import Session
from app_framework.database.errors import ExpressionError
from app_framework.database.loading.load_outcome import LoadOutcome
from app_framework.database.loading.source_rows import (
    number_source_rows,
    rename_source_columns,
    trim_source_columns,
    write_condition,
)
from app_framework.database.loading.stored_parts import check_hashed_columns
from app_framework.database.loading.stored_tables import StoredTables
from app_framework.database.loading.written_values import FREEZE
from app_framework.database.model.parts import PART
from app_framework.database.model.schema import Table
from app_framework.database.model.source import Source
from app_framework.errors import near_matches
from app_framework.files.formats import LAKES
from app_framework.files.renamed_columns import (
    list_renames,
)


class SourceSelection:
    """Applies the declarations of tables to the queries of their sources."""

    def __init__(self, stored: StoredTables, outcome: LoadOutcome) -> None:
        self._stored = stored
        self._outcome = outcome

    def report_unknown_columns(self, table: Table, found: Sequence[str]) -> bool:
        """Report declared columns that the files do not have, and return whether there are any."""
        known = {name.casefold() for name in found}
        known |= {new.casefold() for new, old in list_renames(table.renamed_columns) if old.casefold() in known}
        trimmed = table.source.trimmed_columns if table.source else ()
        declared = dict.fromkeys([*table.columns, *table.renamed_columns, *trimmed])
        unknown = [name for name in declared if name.casefold() not in known]
        for name in unknown:
            text = f"the files of table {table.name!r} have no column {name!r}."
            if table.name in self._stored.values.written and name in self._stored.read_types(table.name):
                text += f" {FREEZE}."
            self._outcome.add_problem(
                (*table.path, "columns", name), "UNKNOWN_COLUMN", text, near_matches(name, found), of_key=True
            )
        return bool(unknown)

    def select_rows(self, table: Table, source: Source, query: str, cursor: Session) -> str | None:
        """Return the query for the rows of a source that this node stores, None if the table has problems."""
        if source.row_column and _has_column(cursor, query, source.row_column):
            text = f"table {table.name!r} has a column {source.row_column!r} already. Choose another name."
            self._outcome.add_problem((*table.path, "source", "row-column"), "INVALID_NAME", text)
            return None
        query = number_source_rows(table, trim_source_columns(table, query, cursor))
        select = self._filter_rows(table, source.where, query, cursor) if source.where else query
        if select is None:
            return None
        select = rename_source_columns(table, select, cursor)
        if (copy := table.whole_copy) is not None and not copy.is_stored:
            return f"FROM ({select}) LIMIT 0"
        if table.parts is None:
            return select
        columns = {column.name: column for column in cursor.describe(select)}
        if PART in columns:
            self._outcome.add_problem(
                table.path, "INVALID_NAME", f"a placed table cannot have a column {PART!r}.", of_key=True
            )
            return None
        if problems := [*check_hashed_columns(table, columns)]:
            self._outcome.problems.extend(problems)
            return None
        is_stream = source.format in LAKES
        if not is_stream:
            self._stored.parts.survey(table, f"({select})", columns)
        own_rows = table.parts.select_loaded(f"({select})", columns, table.key, is_stream=is_stream)
        return f"FROM {own_rows}"

    def _filter_rows(self, table: Table, where: str, select: str, cursor: Session) -> str | None:
        """Return the query for the rows that satisfy a source's condition, None if the condition is invalid."""
        path = (*table.path, "source", "where")
        try:
            condition = write_condition(cursor, table.name, where, select, table.renamed_columns)
        except ExpressionError as error:
            code = "UNKNOWN_COLUMN" if error.word else "INVALID_EXPRESSION"
            self._outcome.add_problem(path, code, str(error), error.near, word=error.word)
            return None
        kind = cursor.describe(f"SELECT {condition} FROM ({select})")[0].type
        if kind.family != "boolean":
            self._outcome.add_problem(
                path, "INVALID_EXPRESSION", f"{where} is {kind.name}, a condition is true or false."
            )
            return None
        return f"SELECT * FROM ({select}) WHERE {condition}"


def _has_column(cursor: Session, query: str, name: str) -> bool:
    return any(column.name.casefold() == name.casefold() for column in cursor.describe(query))
